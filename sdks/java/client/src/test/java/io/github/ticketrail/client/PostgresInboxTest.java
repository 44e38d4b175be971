package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.ticketrail.client.internal.DirectCalls;
import io.github.ticketrail.client.testing.Outcome;
import io.github.ticketrail.client.testing.TestTask;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BiFunction;
import java.util.function.Function;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(60)
class PostgresInboxTest {
    private static final TestTask STEP = TestTask.of("kettle").step("order", "o-1", "reserve");

    private static DataSource database;

    private final PostgresInbox inbox = PostgresInbox.of(database);
    private final TicketrailClient client = TicketrailClient.builder().environment(Map.of()).build();
    private final Participant participant = client.participant(inbox);

    @BeforeAll
    static void start() throws Exception {
        database = Postgres.create("inbox");
    }

    private static String sql(Connection db, String sql) throws SQLException {
        return Postgres.sql(db, sql);
    }

    private static String sql(String sql) throws SQLException {
        return Postgres.sql(database, sql);
    }

    @BeforeEach
    void createTables() throws SQLException {
        sql("DROP TABLE IF EXISTS ticketrail_inbox, stock; CREATE TABLE stock (item text UNIQUE DEFERRABLE INITIALLY DEFERRED)");
        Stream.generate(() -> CompletableFuture.runAsync(inbox::createTable, work -> new Thread(work).start()))
                .limit(3).toList().forEach(CompletableFuture::join);
    }

    @Test
    void aStepCommitsWithItsRecordOnceAndDurably() throws SQLException {
        participant.stepInTransaction("reserve", String.class, (item, call, db) -> {
            sql(db, "INSERT INTO stock VALUES ('kettle')");
            return sql(db, "SHOW transaction_isolation") + ", " + sql(db, "SHOW synchronous_commit");
        });
        STEP.run(participant);
        assertEquals(Optional.of("serializable, on"), STEP.run(participant).output(String.class));
        assertEquals(List.of("1", "done"), List.of(sql("SELECT count(*) FROM stock"), sql("SELECT state FROM ticketrail_inbox")));
    }

    @Test
    void aFailedStepLeavesNothing() throws SQLException {
        participant.stepInTransaction("reserve", String.class, (item, call, db) -> {
            sql(db, "INSERT INTO stock VALUES ('kettle')");
            throw TaskException.permanent("SOLD_OUT", item);
        });
        assertEquals("SOLD_OUT", STEP.run(participant).code());
        assertEquals("0", sql("SELECT (SELECT count(*) FROM stock) + (SELECT count(*) FROM ticketrail_inbox)"));
    }

    @Test
    void aSwallowedErrorIsAFailureOfTheHandler() {
        participant.stepInTransaction("reserve", String.class, (item, call, db) -> {
            assertThrows(SQLException.class, () -> sql(db, "SELECT 1 / 0"));
            return null;
        });
        assertEquals("ROLLED_BACK", STEP.run(participant).code());
    }

    @Test
    void aClosedConnectionIsAFailureOfTheHandler() throws SQLException {
        participant.stepInTransaction("reserve", String.class, (item, call, db) -> {
            sql(db, "INSERT INTO stock VALUES ('kettle')");
            db.close();
            return null;
        });
        assertEquals(
                "RETRY ROLLED_BACK expected a handler that leaves its connection open, but it is closed",
                STEP.run(participant).toString());
        assertEquals("0", sql("SELECT (SELECT count(*) FROM stock) + (SELECT count(*) FROM ticketrail_inbox)"));
    }

    @Test
    void aHandlerThatEndsItsTransactionIsNeitherAckedNorHeld() throws SQLException {
        Worker.Builder worker = client.queue("stock").workerInTransaction(inbox, String.class, (how, task, db) -> {
            sql(db, "INSERT INTO stock VALUES ('kettle')");
            switch (how) {
                case "close" -> db.close();
                case "abort" -> db.abort(Runnable::run);
                case "roll back" -> db.rollback();
                default -> assertThrows(SQLException.class, db::commit);
            }
            return sql(db, "INSERT INTO stock VALUES ('mug')");
        });
        for (String how : List.of("close", "abort", "roll back", "commit")) {
            Outcome outcome = TestTask.of(how).run(worker);
            assertEquals(List.of(Outcome.Verdict.RETRY, "ROLLED_BACK"), List.of(outcome.verdict(), outcome.code()), how);
        }
        assertEquals("0", sql("SELECT (SELECT count(*) FROM stock) + (SELECT count(*) FROM ticketrail_inbox)"));
    }

    @Test
    void aLostConnectionIsAnOutage() {
        participant.stepInTransaction(
                "reserve", String.class, (item, call, db) -> sql(db, "SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(30)"));
        assertEquals(Outcome.Verdict.UNAVAILABLE, STEP.run(participant).verdict());
    }

    @Test
    void aHandlerInTheTransactionGetsNoEarlierProgress() {
        List<Integer> seen = new CopyOnWriteArrayList<>();
        Function<Task, Boolean> resume = task -> seen.add(task.earlierProgress(Integer.class).orElse(0));
        TestTask.of("a").earlierProgress(7)
                .run(client.queue("stock").workerInTransaction(inbox, String.class, (item, task, db) -> resume.apply(task)));
        participant.stepInTransaction("reserve", String.class, (item, call, db) -> resume.apply(call.task))
                .undoInTransaction("release", String.class, (item, call, db) -> resume.apply(call.task))
                .step("charge", String.class, (item, call) -> resume.apply(call.task));
        TestTask.of("a").earlierProgress(7).queue("reserve").step("order", "o-1", "reserve").run(participant);
        TestTask.of("a").earlierProgress(7).queue("release").undo("order", "o-1", "reserve").run(participant);
        TestTask.of("a").earlierProgress(7).queue("charge").step("order", "o-1", "charge").run(participant);
        assertEquals(List.of(0, 0, 0, 7), seen);
    }

    @Test
    void aConstraintThatFailsAtTheCommitIsAFailureOfTheHandler() {
        participant.stepInTransaction(
                "reserve", String.class, (item, call, db) -> sql(db, "INSERT INTO stock VALUES ('a'), ('a')"));
        assertEquals("23505", STEP.run(participant).code());
    }

    @Test
    void anInboxWithoutItsTableIsUnavailable() throws SQLException {
        sql("DROP TABLE ticketrail_inbox");
        assertEquals(
                Outcome.Verdict.UNAVAILABLE, STEP.run(participant.step("reserve", String.class, (item, call) -> null)).verdict());
    }

    @Test
    void aKeyIsEscapedOnlyIfTheEncodingLacksACharacter() throws SQLException {
        participant.step("reserve", String.class, (item, call) -> null);
        TestTask.of("a").step("order", "é", "s").run(participant);
        TestTask.of("a").step("order", "é'🧀\\", "s").run(participant);
        assertEquals("\\default|order|s|do|\\u{e9}\\'\\u{1f9c0}\\\\ default|order|s|do|é",
                sql("SELECT string_agg(key, ' ' ORDER BY key) FROM ticketrail_inbox"));
    }

    @Test
    void aPlainHandlerCommitsWithItsMarkerOnce() throws SQLException {
        Worker.Builder worker = client.queue("stock").workerInTransaction(inbox, String.class, (item, task, db) -> {
            sql(db, "INSERT INTO stock VALUES ('" + item + "')");
            assertTrue(task.deadline().isPresent());
            String refusal = assertThrows(IllegalStateException.class, () -> client.queue("mail").send(item)).getMessage();
            assertTrue(refusal.startsWith("a direct send inside a transaction"), refusal);
            return item.equals("huge") ? Commit.create().enqueue("mail", new byte[1 << 20]) : task.receiveCount();
        });
        TestTask.of("kettle").run(worker);
        assertEquals(Optional.of(1), TestTask.of("kettle").receiveCount(2).run(worker).output(Integer.class));
        Outcome tooLarge = TestTask.of("huge").id("other").run(worker);
        assertEquals(List.of(Outcome.Verdict.PERMANENT, "COMMIT"), List.of(tooLarge.verdict(), tooLarge.code()));
        assertEquals("kettle |default|stock|test|0",
                sql("SELECT (SELECT item FROM stock) || ' ' || (SELECT key FROM ticketrail_inbox)"));
        assertDoesNotThrow(() -> DirectCalls.requireNoTransaction("send"));
    }

    @Test
    void aResentRowMeetsItsMarkerAndNoHandlerSeesItsHeader() {
        List<Map<String, String>> seen = new CopyOnWriteArrayList<>();
        Worker.Builder worker = client.queue("stock").workerInTransaction(inbox, String.class, (item, task, db) -> {
            seen.add(task.headers());
            return task.id();
        });
        BiFunction<String, String, String> deliver =
                (id, row) -> TestTask.of("a").id(id).header("ticketrail-row", row).run(worker).output(String.class).orElseThrow();
        assertEquals(List.of("m1", "m1", "m3"),
                List.of(deliver.apply("m1", "u-1 stock"), deliver.apply("m2", "u-1 stock"), deliver.apply("m3", "u-1 elsewhere")));
        assertEquals(List.of(Map.of(), Map.of()), seen);
    }

    @Test
    void aParticipantPrunesTheRecordsOfSagas() throws Exception {
        sql("INSERT INTO ticketrail_inbox (key, state, changed_at) SELECT key, 'begun', now() - days * interval '1 day' "
                + "FROM (VALUES ('|marker', 401), ('old', 401), ('young', 399)) AS rows (key, days)");
        Thread upkeep = new Thread(participant.upkeep());
        upkeep.start();
        try {
            Poll.until("the next hour's wait", () -> upkeep.getState() == Thread.State.TIMED_WAITING
                    && Stream.of(upkeep.getStackTrace()).anyMatch(frame -> frame.getClassName().equals(Time.class.getName())));
            assertEquals("young |marker", sql("SELECT string_agg(key, ' ' ORDER BY key) FROM ticketrail_inbox"));
        } finally {
            upkeep.interrupt();
            upkeep.join();
        }
    }

    @Test
    void markersHaveTheirOwnRetention() throws SQLException {
        sql("INSERT INTO ticketrail_inbox (key, state, changed_at) SELECT key, 'done', now() - days * interval '1 day' "
                + "FROM (VALUES ('|young', 6), ('|old', 8), ('|older', 9), ('step', 8)) AS rows (key, days)");
        inbox.keepMarkers(Duration.ofDays(7));
        assertEquals(List.of(1, 1, 0), List.of(inbox.pruneMarkers(1), inbox.pruneMarkers(9), inbox.pruneMarkers(9)));
        assertEquals(1, inbox.forget(Duration.ZERO));
        assertEquals("|young", sql("SELECT string_agg(key, ' ') FROM ticketrail_inbox"));
    }

    @Test
    void onlyOldRecordsThatHaveEndedAreForgotten() throws SQLException {
        sql("INSERT INTO ticketrail_inbox (key, state, changed_at) VALUES ('new', 'done', now()), "
                + "('old', 'done', now() - interval '31 days'), ('open', 'begun', now() - interval '31 days'), "
                + "('a|b|c|saga|d', 'done', now() - interval '31 days'), ('a|b|c|undo@1|d', 'done', now() - interval '31 days')");
        assertEquals(1, inbox.forget(Duration.ofDays(30)));
        assertEquals("new open", sql("SELECT string_agg(key, ' ' ORDER BY key) FROM ticketrail_inbox"));
    }
}
