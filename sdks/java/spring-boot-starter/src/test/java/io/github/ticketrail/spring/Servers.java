package io.github.ticketrail.spring;

import io.github.ticketrail.client.testing.TestServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.stream.Stream;
import org.awaitility.Awaitility;
import org.awaitility.core.ConditionFactory;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.util.FileSystemUtils;

/** The node and the PostgreSQL server that all tests share. Both end with the JVM. */
final class Servers {
    static final Duration PATIENCE = Duration.ofSeconds(60);
    static final TestServer RAIL = TestServer.start();

    private static final boolean IS_ROOT = System.getProperty("user.name").equals("root");
    private static String postgres;

    static {
        Runtime.getRuntime().addShutdownHook(new Thread(RAIL::close));
    }

    private Servers() {}

    /** An application with only the starter, for the node. */
    static ApplicationContextRunner application() {
        return new ApplicationContextRunner()
                .withConfiguration(AutoConfigurations.of(TicketrailAutoConfiguration.class))
                .withPropertyValues("ticketrail.addr=" + RAIL.address());
    }

    static ConditionFactory eventually() {
        return Awaitility.await().atMost(PATIENCE).pollInterval(Duration.ofMillis(10)).pollInSameThread();
    }

    /** Creates an empty database, and returns its URL. */
    static synchronized String database(String name) throws Exception {
        if (postgres == null) {
            postgres = startPostgres();
        }
        sql(postgres.formatted("postgres")).execute("CREATE DATABASE " + name);
        return postgres.formatted(name);
    }

    static JdbcTemplate sql(String url) {
        return new JdbcTemplate(new DriverManagerDataSource(url));
    }

    private static String startPostgres() throws Exception {
        Path folder = Files.createTempDirectory("ticketrail-spring-");
        if (IS_ROOT) {
            Files.setOwner(folder, folder.getFileSystem().getUserPrincipalLookupService().lookupPrincipalByName("postgres"));
        }
        if (run(folder, "initdb", "-D", "data", "-U", "shop", "-A", "trust", "-E", "UTF8", "--no-sync").waitFor() != 0) {
            throw new IllegalStateException("expected a database, but initdb said: " + Files.readString(folder.resolve("log")));
        }
        int port;
        try (ServerSocket free = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            port = free.getLocalPort();
        }
        Process server = run(folder, "postgres", "-D", "data", "-h", "127.0.0.1", "-p", "" + port, "-k", "", "-F");
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            server.destroy();
            server.onExit().join();
            FileSystemUtils.deleteRecursively(folder.toFile());
        }));
        eventually().until(() -> !server.isAlive() || Files.readString(folder.resolve("log")).contains("ready to accept"));
        if (!server.isAlive()) {
            throw new IllegalStateException("expected a database, but it said: " + Files.readString(folder.resolve("log")));
        }
        return "jdbc:postgresql://127.0.0.1:" + port + "/%s?user=shop";
    }

    /** PostgreSQL refuses to run as root. */
    private static Process run(Path folder, String program, String... arguments) throws IOException {
        List<String> command = new ArrayList<>(List.of("setpriv", "--pdeathsig", "INT"));
        if (IS_ROOT) {
            command.addAll(List.of("--reuid", "postgres", "--regid", "postgres", "--clear-groups"));
        }
        try (Stream<Path> versions = Files.list(Path.of("/usr/lib/postgresql"))) {
            Path newest = versions.filter(version -> Files.exists(version.resolve("bin/initdb")))
                    .max(Comparator.comparing(version -> Double.valueOf(version.getFileName().toString())))
                    .orElseThrow();
            command.addAll(List.of("--", newest.resolve("bin").resolve(program).toString()));
        }
        command.addAll(List.of(arguments));
        ProcessBuilder builder = new ProcessBuilder(command).directory(folder.toFile()).redirectErrorStream(true);
        builder.environment().put("LC_ALL", "C");
        return builder.redirectOutput(folder.resolve("log").toFile()).start();
    }
}
