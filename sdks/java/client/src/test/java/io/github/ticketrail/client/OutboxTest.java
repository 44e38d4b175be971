package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.ticketrail.client.testing.TestServer;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

/** The conformance suite has the rows and their options. */
@Timeout(120)
class OutboxTest {
    private static DataSource database;

    private final TicketrailClient client = TicketrailClient.builder().environment(Map.of()).build();
    private Connection db;
    private Outbox outbox;

    @BeforeAll
    static void install() throws Exception {
        database = Postgres.create("outbox");
        Stream.generate(() -> CompletableFuture.runAsync(() -> Outbox.install(database), work -> new Thread(work).start()))
                .limit(3).toList().forEach(CompletableFuture::join);
    }

    @BeforeEach
    void begin() throws SQLException {
        db = database.getConnection();
        db.setAutoCommit(false);
        outbox = client.outbox(db);
    }

    @AfterEach
    void rollBack() throws SQLException {
        db.close();
    }

    @Test
    void theRelayOfATestServerForwardsOnlyWhatCommits() throws Exception {
        try (Connection own = Postgres.create("relayed").getConnection();
                TestServer server = TestServer.start(Postgres.url("relayed"))) {
            server.apply("saga: order\ndeadline: 15m\nsteps: [{ name: paid, signal: true }]");
            Outbox relayed = server.client().outbox(own);
            own.setAutoCommit(false);
            relayed.saga("order").start("never", "mug");
            own.rollback();
            relayed.saga("order").start("o-1", "mug");
            relayed.saga("order").fail("o-1", "paid", "DECLINED", "no funds");
            own.commit();
            server.advance(Duration.ZERO, Duration.ofSeconds(60));

            Saga orders = server.client().saga("order");
            SagaInfo.Failure why = orders.get("o-1").failure().orElseThrow();
            assertEquals(List.of("paid", "DECLINED", "no funds"), List.of(why.step(), why.code(), why.text()));
            assertEquals("SAGA_NOT_FOUND", assertThrows(RefusedException.class, () -> orders.get("never")).reason());
        }
    }

    @Test
    void theTestServersOfOneDatabaseShareANodeUntilTheLastIsClosed() throws Exception {
        try (Connection own = Postgres.create("shared").getConnection(); TestServer first = TestServer.start(Postgres.url("shared"))) {
            try (TestServer second = TestServer.start(Postgres.url("shared").replace("user=test&", ""), "test", null)) {
                assertEquals(first.address(), second.address());
            }
            own.setAutoCommit(false);
            first.client().outbox(own).queue("mail").send("a");
            own.commit();
            first.advance(Duration.ZERO, Duration.ofSeconds(60));
            assertEquals(1, first.client().queue("mail").counts().ready());
        }
        try (TestServer next = TestServer.start(Postgres.url("shared"))) {
            assertThrows(RefusedException.class, () -> next.client().queue("mail").counts());
        }
    }

    @Test
    void anInstallFailsWithoutThePrivilegeOnlyIfATableIsMissing() throws SQLException {
        Postgres.sql(db, "CREATE ROLE clerk; REVOKE CREATE ON SCHEMA public FROM PUBLIC; SET LOCAL ROLE clerk");
        Outbox.install(db);
        Postgres.sql(db, "RESET ROLE; DROP TABLE ticketrail_inbox; SET LOCAL ROLE clerk");
        assertTrue(assertThrows(OutboxException.class, () -> Outbox.install(db)).getMessage().contains("permission denied"));
    }

    @Test
    void aConnectionWithoutATransactionIsRefused() throws SQLException {
        Executable send = () -> outbox.queue("mail").send("a");
        db.setAutoCommit(true);
        assertTrue(assertThrows(IllegalStateException.class, send).getMessage().contains("auto-commit"));
        db.close();
        assertTrue(assertThrows(IllegalStateException.class, send).getMessage().contains("is closed"));
        assertEquals("0", Postgres.sql(database, "SELECT count(*) FROM ticketrail_outbox"));
    }

    @Test
    void aMissingTableIsNamedAndItsSchemaCreatesIt() throws SQLException {
        String elsewhere = "CREATE SCHEMA own; SET LOCAL search_path = own";
        Postgres.sql(db, elsewhere);
        OutboxException missing = assertThrows(OutboxException.class, () -> outbox.queue("mail").send("a"));
        assertTrue(missing.getMessage().contains("Outbox.install"), missing.getMessage());
        assertEquals("42P01", assertInstanceOf(SQLException.class, missing.getCause()).getSQLState());

        db.rollback();
        Postgres.sql(db, elsewhere + ";" + Outbox.schema());
        outbox.queue("mail").send("a");
        assertEquals("@queue mail", Postgres.sql(db, "SELECT queue FROM own.ticketrail_outbox"));
    }

    private static void assertRefused(String field, Executable call) {
        RefusedException refused = assertThrows(RefusedException.class, call);
        assertEquals(List.of("INVALID", field), List.of(refused.reason(), refused.metadata().get("field")));
        assertTrue(refused.getMessage().contains(field), refused.getMessage());
    }

    @Test
    void idsAndKeysHaveNoControlCharacters() throws SQLException {
        Outbox.Saga orders = outbox.saga("order");
        for (String bad : List.of("a\nb", "\0", "\177", "\205")) {
            assertRefused("group", () -> outbox.queue("q").send(Message.of("a").group(bad)));
            assertRefused("dedup_id", () -> outbox.queue("q").send(Message.of("a").dedupId(bad)));
            assertRefused("event_id", () -> outbox.topic("t").publish(Event.of("placed", "a").id(bad)));
            assertRefused("aggregate_id", () -> outbox.topic("t").publish(Event.of("placed", "a").aggregateId(bad)));
            assertRefused("search_keys", () -> orders.start("o-1", "a", StartOptions.create().searchKey(bad)));
            assertRefused("id", () -> orders.start(bad, "a"));
        }
        assertRefused("search_keys", () -> orders.start("o-1", "a", StartOptions.create().searchKey("")));
        assertEquals("0", Postgres.sql(db, "SELECT count(*) FROM ticketrail_outbox"));
    }

    @Test
    void aValueAtItsLimitIsWrittenAndOneBeyondIsRefused() throws SQLException {
        Outbox.Saga orders = outbox.saga("order");
        outbox.queue("q".repeat(200)).send(Message.of(new byte[1 << 20]).group("é".repeat(128)).delay(Duration.ofDays(366)));
        outbox.withMaxBodyBytes(2 << 20).topic("a.b/c:d-e_f").publish(Event.of("placed", new byte[2 << 20]));
        orders.cancel("x".repeat(200), "x".repeat(512));

        for (String name : List.of("", ".mail", "mail.", "é", "mail\n", "q".repeat(201))) {
            assertRefused("queue", () -> outbox.queue(name).send("a"));
        }
        assertRefused("body", () -> outbox.topic("t").publish(Event.of("placed", new byte[(1 << 20) + 1])));
        assertRefused("tags", () -> outbox.topic("t").publish(Event.of("placed", "a").tag("", "a")));
        assertRefused("headers", () -> outbox.queue("q").send(Message.of("a").header("", "a")));
        assertRefused("id", () -> orders.start("", "a"));
        assertRefused("input", () -> outbox.withMaxBodyBytes(2 << 20).saga("order").start("o-1", new byte[(1 << 20) + 1]));
        assertRefused("search_keys",
                () -> orders.start("o-1", "a", StartOptions.create().searchKey("a").searchKey("b").searchKey("c").searchKey("d")));
        assertRefused("deadline",
                () -> orders.start("o-1", "a", StartOptions.create().deadline(Instant.now().plus(Duration.ofDays(400)))));
        assertRefused("text", () -> orders.fail("o-1", "paid", "NO", "x".repeat(513)));
        assertEquals("3", Postgres.sql(db, "SELECT count(*) FROM ticketrail_outbox"));
    }
}
