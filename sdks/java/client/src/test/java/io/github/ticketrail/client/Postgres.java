package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.File;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.postgresql.ds.PGSimpleDataSource;

/** The PostgreSQL server that all tests share. It ends with the JVM. */
final class Postgres {
    private static final boolean IS_ROOT = System.getProperty("user.name").equals("root");
    private static Path directory;
    private static int port;

    private Postgres() {}

    /** Creates an empty database. */
    static synchronized DataSource create(String name) throws Exception {
        if (directory == null) {
            start();
        }
        sql(database("postgres"), "CREATE DATABASE " + name);
        return database(name);
    }

    static String url(String name) {
        return "jdbc:postgresql://127.0.0.1:" + port + "/" + name + "?user=test&sslmode=disable&prepareThreshold=0";
    }

    /** Returns the first value of the result, if there is one. */
    static String sql(Connection db, String sql) throws SQLException {
        try (Statement statement = db.createStatement()) {
            return statement.execute(sql) && statement.getResultSet().next() ? statement.getResultSet().getString(1) : "";
        }
    }

    static String sql(DataSource database, String sql) throws SQLException {
        try (Connection db = database.getConnection()) {
            return sql(db, sql);
        }
    }

    private static DataSource database(String name) {
        PGSimpleDataSource database = new PGSimpleDataSource();
        database.setUrl(url(name));
        return database;
    }

    private static void start() throws Exception {
        try (ServerSocket free = new ServerSocket(0, 1, InetAddress.ofLiteral("127.0.0.1"))) {
            port = free.getLocalPort();
        }
        directory = Files.createTempDirectory("ticketrail-postgres-");
        Runtime.getRuntime().addShutdownHook(new Thread(Postgres::stop));
        if (IS_ROOT) {
            Files.setOwner(
                    directory, directory.getFileSystem().getUserPrincipalLookupService().lookupPrincipalByName("postgres"));
        }
        // This encoding lacks most characters, and the inbox must override these defaults.
        run("initdb", "--no-sync", "--auth=trust", "--username=test", "--encoding=LATIN1", "--locale=C");
        run("pg_ctl", "start", "--wait", "--log=" + directory.resolve("log"), "-o",
                "-h 127.0.0.1 -p " + port + " -k '' -F -c synchronous_commit=off -c default_transaction_isolation=serializable");
    }

    private static void stop() {
        try {
            run("pg_ctl", "stop", "--wait", "--mode=immediate");
            try (Stream<Path> files = Files.walk(directory)) {
                files.sorted(Comparator.reverseOrder()).map(Path::toFile).forEach(File::delete);
            }
        } catch (Exception error) {
            throw new IllegalStateException(error);
        }
    }

    private static void run(String program, String... arguments) throws Exception {
        Path debian = Path.of("/usr/lib/postgresql");
        try (Stream<Path> versions = Files.isDirectory(debian) ? Files.list(debian) : Stream.empty()) {
            List<String> line = new ArrayList<>(IS_ROOT ? List.of("runuser", "-u", "postgres", "--") : List.of());
            line.add(versions.map(version -> version.resolve("bin").resolve(program)).filter(Files::exists)
                    .max(Comparator.naturalOrder()).map(Path::toString).orElse(program));
            line.addAll(List.of("--pgdata", directory.resolve("data").toString()));
            line.addAll(List.of(arguments));
            Process process = new ProcessBuilder(line).directory(directory.toFile()).redirectErrorStream(true).start();
            String printed = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
            assertEquals(0, process.waitFor(), printed);
        }
    }
}
