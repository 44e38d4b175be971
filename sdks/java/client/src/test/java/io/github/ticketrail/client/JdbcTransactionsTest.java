package io.github.ticketrail.client;

import static io.github.ticketrail.client.Postgres.sql;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.ticketrail.client.testing.Outcome;
import io.github.ticketrail.client.testing.TestTask;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.postgresql.ds.PGSimpleDataSource;

/** The attributes of a JDBC transaction, for the outbox and each kind of handler. */
@Timeout(120)
class JdbcTransactionsTest {
    enum Kind { MARKED, STEP, UNDO }

    private interface SqlHandler {
        Object run(List<String> body, Connection db) throws Exception;
    }

    private static final String CONFLICT = "DO 'BEGIN RAISE serialization_failure; END'";
    private static final TypeRef<List<String>> BODY = new TypeRef<>() {};
    private static DataSource database;

    private final TicketrailClient client = TicketrailClient.builder().environment(Map.of()).build();

    @BeforeAll
    static void install() throws Exception {
        database = Postgres.create("attributes");
        Outbox.install(database);
        sql(database, """
                CREATE TABLE seats (name text);
                CREATE SEQUENCE commits;
                CREATE FUNCTION conflict() RETURNS trigger LANGUAGE plpgsql AS $$
                BEGIN IF nextval('commits') % 2 = 1 THEN RAISE serialization_failure; END IF; RETURN NULL; END $$;
                CREATE CONSTRAINT TRIGGER late AFTER INSERT ON seats INITIALLY DEFERRED
                FOR EACH ROW WHEN (NEW.name = 'late') EXECUTE FUNCTION conflict()""");
    }

    @BeforeEach
    void empty() throws SQLException {
        sql(database, "DELETE FROM seats; DELETE FROM ticketrail_outbox");
    }

    /** The same database, whose connections have this setting, as a pool gives them one. */
    private static DataSource with(String setting) {
        PGSimpleDataSource pool = new PGSimpleDataSource();
        pool.setUrl(Postgres.url("attributes"));
        pool.setOptions("-c " + setting.replace(" ", "\\ "));
        return pool;
    }

    private Outcome run(Kind kind, DataSource pool, SqlHandler work) {
        String id = UUID.randomUUID().toString();
        TestTask task = TestTask.of(List.of("mug")).id(id);
        PostgresInbox inbox = PostgresInbox.of(pool);
        TransactionHandler<List<String>> handler = (body, call, db) -> work.run(body, db);
        if (kind == Kind.UNDO) {
            task.step("order", id, "s").run(client.participant(PostgresInbox.of(database)).step("q", BODY, (body, call) -> null));
        }
        return switch (kind) {
            case MARKED -> task.run(client.queue("q").workerInTransaction(inbox, BODY, (body, same, db) -> work.run(body, db)));
            case STEP -> task.step("order", id, "s").run(client.participant(inbox).stepInTransaction("q", BODY, handler));
            case UNDO -> task.undo("order", id, "s").run(client.participant(inbox).undoInTransaction("q", BODY, handler));
        };
    }

    private static String written() throws SQLException {
        return sql(database, "SELECT (SELECT count(*) FROM seats) || ' seats, ' || (SELECT count(*) FROM ticketrail_outbox) || ' rows'");
    }

    private String sell(Connection db) throws SQLException {
        client.outbox(db).queue("mail").send("sold");
        return sql(db, "INSERT INTO seats VALUES ('a') RETURNING current_setting('transaction_isolation')");
    }

    @ParameterizedTest
    @EnumSource
    void theIsolationLevelIsThatOfTheConnection(Kind kind) throws SQLException {
        for (String level : List.of("read committed", "repeatable read", "serializable")) {
            Outcome outcome = run(kind, with("default_transaction_isolation=" + level), (body, db) -> sell(db));
            assertEquals(level, outcome.output(String.class).orElseThrow());
        }
        assertEquals("3 seats, 3 rows", written());
    }

    @ParameterizedTest
    @EnumSource
    void aTableLockThatIsYoungerThanTheSnapshotIsRefused(Kind kind) throws SQLException {
        DataSource repeatable = with("default_transaction_isolation=repeatable read");
        SqlHandler locking = (body, db) -> sql(db, "LOCK TABLE seats") + sell(db);
        Outcome outcome = run(kind, repeatable, locking);
        assertEquals(List.of(Outcome.Verdict.RETRY, "25001"), List.of(outcome.verdict(), outcome.code()));
        assertTrue(outcome.text().contains("expected no LOCK TABLE"), outcome.text());
        assertEquals("0 seats, 0 rows", written());

        assertEquals(Outcome.Verdict.ACK, run(kind, repeatable, (body, db) -> sql(db, "TRUNCATE seats")).verdict());
        for (String level : List.of("read committed", "serializable")) {
            assertEquals(Outcome.Verdict.ACK, run(kind, with("default_transaction_isolation=" + level), locking).verdict());
        }
    }

    @Test
    void aHandlerThatChangesItsPathLeavesEachMarkerInTheSameInbox() throws Exception {
        DataSource tenants = Postgres.create("tenants");
        Outbox.install(tenants);
        sql(tenants, "CREATE SCHEMA tenant; SET search_path = tenant; " + PostgresInbox.schema());
        String markers = "SELECT (SELECT count(*) FROM public.ticketrail_inbox WHERE state = 'done') || ' and ' "
                + "|| (SELECT count(*) FROM tenant.ticketrail_inbox)";
        // One connection serves all messages.
        try (Connection only = tenants.getConnection()) {
            only.setAutoCommit(false);
            PostgresInbox inbox = PostgresInbox.of(new Transactions() {
                @Override
                public <T> T run(Work<T> work) throws Exception {
                    T result = work.run(only);
                    only.commit();
                    return result;
                }
            });
            Worker.Builder worker = client.queue("q").workerInTransaction(inbox, String.class, (change, task, db) -> sql(db, change));
            int handled = 0;
            for (String change : List.of("SET LOCAL search_path = tenant", "SET search_path = tenant",
                    "RESET ALL; SET search_path = tenant", "SELECT 1")) {
                assertEquals(Outcome.Verdict.ACK, TestTask.of(change).id("m" + ++handled).run(worker).verdict(), change);
                assertEquals(handled + " and 0", sql(tenants, markers), change);
            }
            // A path that the pool has set may be a local one, so it cannot be restored for the session.
            sql(only, "SET search_path = public");
            only.commit();
            assertEquals("55000", TestTask.of("SET search_path = tenant").id("refused").run(worker).code());
            only.rollback();
            assertEquals(Outcome.Verdict.ACK, TestTask.of("SET LOCAL search_path = without_inbox").id("next").run(worker).verdict());
            assertEquals(handled + 1 + " and 0", sql(tenants, markers));
        }
    }

    @Test
    void anInstallHidesNoInboxAndLeavesOneThatIsInUseAsItIs() throws Exception {
        DataSource old = Postgres.create("upgraded");
        sql(old, Files.readString(Path.of("../../../cluster-tests/fixtures/schemas/inbox-0.3.0.sql")) + "; CREATE SCHEMA app");
        PGSimpleDataSource pool = new PGSimpleDataSource();
        pool.setUrl(Postgres.url("upgraded"));
        pool.setOptions("-c search_path=app,public -c lock_timeout=100ms");
        String parts = "SELECT string_agg(relnamespace::regnamespace::text, ' ') FROM pg_class "
                + "WHERE relname IN ('ticketrail_inbox', 'ticketrail_inbox_age')";
        try (Connection handler = old.getConnection()) {
            handler.setAutoCommit(false);
            sql(handler, "DELETE FROM ticketrail_inbox");
            PostgresInbox.of(pool).createTable();
            assertEquals("public", sql(old, parts));
            handler.rollback();
        }
        PostgresInbox.of(pool).createTable();
        assertEquals("public public", sql(old, parts));
    }

    @ParameterizedTest
    @EnumSource
    void aSerializationFailureRunsAllAgainWithAFreshBody(Kind kind) throws SQLException {
        List<String> seen = new ArrayList<>();
        Outcome outcome = run(kind, database, (body, db) -> {
            seen.add(body.remove(0));
            client.outbox(db).queue("mail").send("sold");
            try {
                return sql(db, seen.size() == 1 ? CONFLICT : "INSERT INTO seats VALUES ('late')");
            } catch (SQLException error) {
                throw new IllegalStateException("no seat", error);
            }
        });
        assertEquals(Outcome.Verdict.ACK, outcome.verdict(), outcome.toString());
        assertEquals(List.of("mug", "mug", "mug"), seen, "a failed statement, a failed commit, and a success");
        assertEquals("1 seats, 1 rows", written());
    }

    @Test
    void serializationFailuresCountAfterTwentyRunsOrTheTimeout() {
        AtomicInteger runs = new AtomicInteger();
        SqlHandler conflict = (body, db) -> runs.incrementAndGet() + sql(db, CONFLICT);
        Outcome outcome = run(Kind.STEP, database, conflict);
        assertEquals(List.of(Outcome.Verdict.RETRY, "40001", 20), List.of(outcome.verdict(), outcome.code(), runs.getAndSet(0)));

        Worker.Builder hurried = client.queue("q")
                .workerInTransaction(PostgresInbox.of(database), BODY, (body, task, db) -> conflict.run(body, db) + "")
                .timeout(Duration.ofMillis(700));
        assertEquals("40001", TestTask.of(List.of()).id("hurried").run(hurried).code());
        assertTrue(runs.get() < 20, runs + " runs");
    }

    @ParameterizedTest
    @EnumSource
    void aReadOnlyConnectionIsRefused(Kind kind) throws SQLException {
        DataSource readOnly = with("default_transaction_read_only=on");
        Outcome outcome = run(kind, readOnly, (body, db) -> sell(db));
        assertEquals(Outcome.Verdict.UNAVAILABLE, outcome.verdict());
        assertTrue(outcome.text().contains("read-only"), outcome.text());
        try (Connection db = readOnly.getConnection()) {
            db.setAutoCommit(false);
            assertTrue(assertThrows(OutboxException.class, () -> sell(db)).getMessage().contains("read-only"));
        }
    }

    @ParameterizedTest
    @EnumSource
    void theStatementTimeoutOfTheConnectionHolds(Kind kind) throws SQLException {
        Outcome outcome = run(kind, with("statement_timeout=1s"), (body, db) -> {
            try (Connection other = database.getConnection()) {
                other.setAutoCommit(false);
                sql(other, "LOCK ticketrail_outbox");
                return sell(db);
            }
        });
        assertEquals(List.of(Outcome.Verdict.RETRY, "OutboxException"), List.of(outcome.verdict(), outcome.code()));
        assertTrue(outcome.text().contains("statement timeout"), outcome.text());
        assertEquals("0 seats, 0 rows", written());
    }

    @ParameterizedTest
    @EnumSource
    void aSavepointTakesItsRowsWithIt(Kind kind) throws SQLException {
        run(kind, database, (body, db) -> {
            Savepoint before = db.setSavepoint();
            sell(db);
            db.rollback(before);
            return sell(db);
        });
        assertEquals("1 seats, 1 rows", written());
    }

    @ParameterizedTest
    @EnumSource
    void aRowBelongsToTheDatabaseOfItsConnection(Kind kind) throws Exception {
        DataSource billing = Postgres.create("billing_" + kind.name().toLowerCase(Locale.ROOT));
        Outbox.install(billing);
        run(kind, database, (body, db) -> {
            try (Connection other = billing.getConnection()) {
                other.setAutoCommit(false);
                client.outbox(other).queue("mail").send("invoice");
                other.rollback();
            }
            return sell(db);
        });
        assertEquals(List.of("1 seats, 1 rows", "0"), List.of(written(), sql(billing, "SELECT count(*) FROM ticketrail_outbox")));
    }

    @ParameterizedTest
    @EnumSource
    void nothingOutlivesATransactionThatWasEndedAsSql(Kind kind) throws SQLException {
        assertEquals("ROLLED_BACK", run(kind, database, (body, db) -> sql(db, "ROLLBACK") + sell(db)).code());
        for (String end : List.of("ROLLBACK", "COMMIT")) {
            try (Connection db = database.getConnection()) {
                db.setAutoCommit(false);
                sql(db, end);
                sell(db);
                db.rollback();
            }
        }
        assertEquals("0 seats, 0 rows", written());
    }

    @Test
    void onlyWhatNoStatementCanCauseIsAnOutage() {
        Map.of("53100", true, "53300", true, "53200", false, "53400", false).forEach((state, isOutage) -> {
            Outcome outcome = run(Kind.MARKED, database, (body, db) -> sql(db, "DO $$ BEGIN RAISE SQLSTATE '" + state + "'; END $$"));
            assertEquals(isOutage ? Outcome.Verdict.UNAVAILABLE : Outcome.Verdict.RETRY, outcome.verdict(), state);
        });
    }
}
