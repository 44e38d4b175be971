package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.ticketrail.client.testing.Outcome;
import io.github.ticketrail.client.testing.TestTask;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.postgresql.ds.PGSimpleDataSource;

@Timeout(60)
class PostgresInboxTest {
    private static final PGSimpleDataSource DATABASE = new PGSimpleDataSource();
    private static final TestTask STEP = TestTask.of("kettle").step("order", "o-1", "reserve");

    @TempDir
    static Path directory;

    private final PostgresInbox inbox = PostgresInbox.of(DATABASE);
    private final Participant participant = TicketrailClient.builder().environment(Map.of()).build().participant(inbox);

    @BeforeAll
    static void start() throws Exception {
        int port;
        try (ServerSocket free = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            port = free.getLocalPort();
        }
        if (isRoot()) {
            Files.setOwner(
                    directory, directory.getFileSystem().getUserPrincipalLookupService().lookupPrincipalByName("postgres"));
        }
        // This encoding lacks most characters, and the inbox must override these defaults.
        postgres("initdb", "--no-sync", "--auth=trust", "--username=test", "--encoding=LATIN1", "--locale=C");
        postgres("pg_ctl", "start", "--wait", "--log=" + directory.resolve("log"), "-o",
                "-h 127.0.0.1 -p " + port + " -k '' -c synchronous_commit=off -c default_transaction_isolation=serializable");
        DATABASE.setUrl("jdbc:postgresql://127.0.0.1:" + port + "/postgres?user=test&sslmode=disable");
    }

    @AfterAll
    static void stop() throws Exception {
        postgres("pg_ctl", "stop", "--wait", "--mode=immediate");
    }

    private static boolean isRoot() {
        return System.getProperty("user.name").equals("root");
    }

    private static void postgres(String program, String... arguments) throws Exception {
        Path debian = Path.of("/usr/lib/postgresql");
        try (Stream<Path> versions = Files.isDirectory(debian) ? Files.list(debian) : Stream.empty()) {
            List<String> line = new ArrayList<>(isRoot() ? List.of("runuser", "-u", "postgres", "--") : List.of());
            line.add(versions.map(version -> version.resolve("bin").resolve(program)).filter(Files::exists)
                    .max(Comparator.naturalOrder()).map(Path::toString).orElse(program));
            line.addAll(List.of("--pgdata", directory.resolve("data").toString()));
            line.addAll(List.of(arguments));
            Process process = new ProcessBuilder(line).directory(directory.toFile()).redirectErrorStream(true).start();
            String printed = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
            assertEquals(0, process.waitFor(), printed);
        }
    }

    private static String sql(Connection db, String sql) throws SQLException {
        try (Statement statement = db.createStatement()) {
            return statement.execute(sql) && statement.getResultSet().next() ? statement.getResultSet().getString(1) : "";
        }
    }

    private static String sql(String sql) throws SQLException {
        try (Connection db = DATABASE.getConnection()) {
            return sql(db, sql);
        }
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
        assertEquals(Optional.of("read committed, on"), STEP.run(participant).output(String.class));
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
    void onlyOldRecordsThatHaveEndedAreForgotten() throws SQLException {
        sql("INSERT INTO ticketrail_inbox (key, state, changed_at) VALUES ('new', 'done', now()), "
                + "('old', 'done', now() - interval '31 days'), ('open', 'begun', now() - interval '31 days')");
        assertEquals(1, inbox.forget(Duration.ofDays(30)));
        assertEquals("new open", sql("SELECT string_agg(key, ' ' ORDER BY key) FROM ticketrail_inbox"));
    }
}
