package io.github.ticketrail.client.testing;

import io.github.ticketrail.client.TicketrailClient;
import io.github.ticketrail.client.internal.Advances;
import io.github.ticketrail.client.internal.StartingWorkers;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/**
 * A real server for tests: a {@code rail} process with its own directory, on a free port of 127.0.0.1. The program is the file in
 * {@code TICKETRAIL_TEST_RAIL_BIN}, or else {@code rail} on the {@code PATH}. It ends with the JVM, even if that is killed.
 *
 * <p>An outbox can have only one relay. So the test servers of one JVM that have the same database share a node, which ends when the
 * last of them is closed.
 */
public final class TestServer implements AutoCloseable {
    private static final Duration PATIENCE = Duration.ofSeconds(30);
    /** Each due event costs the node a few milliseconds, and each handler its real time. */
    private static final Duration LONGEST_ADVANCE = Duration.ofHours(1);
    private static final Pattern NOW = Pattern.compile("\"now\":\\s*\"([^\"]+)\"");

    private static final Map<String, Node> SHARED = new HashMap<>();

    /** A process, and the test servers that keep it running. */
    private record Node(Path directory, Process process, String address, Set<TestServer> users) {}

    private final Node node;
    private @Nullable TicketrailClient client;

    private TestServer(Node node) {
        this.node = node;
        node.users.add(this);
    }

    /**
     * Starts one node without data, and waits until it serves.
     *
     * @throws IllegalStateException if there is no program, or if the server does not get ready; then with its log
     */
    public static TestServer start() {
        return new TestServer(startNode(List.of(), Map.of()));
    }

    /** As {@link #start()}, but all callers in this JVM share one node, which ends when the last of them has closed its server. */
    public static TestServer startShared() {
        return share(List.of(), Map.of());
    }

    /**
     * As {@link #start()}, and the node runs the relay for the {@link io.github.ticketrail.client.Outbox} of this PostgreSQL
     * database. It creates the outbox if that is missing. If this JVM has a node for that URL already, the server shares it.
     *
     * @param databaseUrl such as {@code jdbc:postgresql://localhost/shop?user=shop} or {@code postgres://shop@localhost/shop}
     */
    public static TestServer start(String databaseUrl) {
        return start(databaseUrl, null, null);
    }

    /** As {@link #start(String)}, with a user and a password for a URL that has none. */
    public static TestServer start(String databaseUrl, @Nullable String user, @Nullable String password) {
        Map<String, String> variables = new HashMap<>();
        Optional.ofNullable(user).ifPresent(value -> variables.put("PGUSER", value));
        Optional.ofNullable(password).ifPresent(value -> variables.put("PGPASSWORD", value));
        return share(List.of("--database-url", DatabaseUrls.forRail(databaseUrl)), variables);
    }

    private static TestServer share(List<String> relay, Map<String, String> variables) {
        String database = relay.isEmpty() ? "" : DatabaseUrls.withoutLogin(relay.get(1));
        synchronized (SHARED) {
            return new TestServer(SHARED.compute(
                    database, (same, node) -> node != null && node.process.isAlive() ? node : startNode(relay, variables)));
        }
    }

    private static Node startNode(List<String> relay, Map<String, String> variables) {
        Path directory = unchecked(() -> Files.createTempDirectory("ticketrail-test-"));
        Process process = null;
        try {
            List<String> serve = new ArrayList<>(List.of("dev", "--for-tests"));
            serve.addAll(relay);
            serve.addAll(List.of("--stop-with-stdin", "--listen", "127.0.0.1:0", "--http-listen", "none",
                    "--disk-low-bytes", "64MiB", "--disk-critical-bytes", "0", "--ballast-bytes", "0",
                    "--data-dir", directory.resolve("data").toString(), "--ready-file", directory.resolve("ready").toString()));
            process = launch(serve, variables, directory.resolve("server.log"));
            return new Node(directory, process, awaitAddress(directory, process), new HashSet<>());
        } catch (RuntimeException error) {
            if (process != null) {
                process.destroyForcibly().onExit().join();
            }
            delete(directory);
            throw error;
        }
    }

    /** Returns the server's address, {@code 127.0.0.1:PORT}. */
    public String address() {
        return node.address;
    }

    /** Returns a client for this server. It is the same each time, and is closed with the server. */
    public synchronized TicketrailClient client() {
        if (client == null) {
            client = clientBuilder().build();
        }
        return client;
    }

    /** Returns the builder of another client for this server. It takes nothing from the environment. */
    public TicketrailClient.Builder clientBuilder() {
        return TicketrailClient.builder().environment(Map.of()).addresses(node.address);
    }

    /** Runs {@code rail apply} on a file in YAML, JSON or TOML: queues, topics, sagas and schedules, or a single saga. */
    public void apply(Path file) {
        rail("apply", "--yes", "--file", file.toString());
    }

    /** As {@link #apply(Path)}, with the text of the file. */
    public void apply(String text) {
        apply(unchecked(() -> Files.writeString(Files.createTempFile(node.directory, "apply-", ""), text)));
    }

    /**
     * Skips time, at most 366 days, and returns the node's time. The node first waits until the outbox is empty and workers are
     * idle. Then what falls due happens in order, and it waits for workers in between. So start your workers first.
     *
     * <p>Before that, it waits until each worker that this JVM has started for this server has sent its first receive.
     *
     * @throws IllegalStateException if a worker has sent none within 30 s
     */
    public Instant advance(Duration by) {
        return advance(by, Duration.ofSeconds(3));
    }

    /** As {@link #advance(Duration)}, which waits 3 s for a handler that makes no progress, with another such time. */
    public Instant advance(Duration by, Duration patience) {
        String[] command = {"clock", "advance", millis(by), "--patience", millis(patience), "-o", "json"};
        List<String> addresses = List.of(node.address, node.address.replace("127.0.0.1", "localhost"));
        awaitWorkers(addresses);
        String printed =
                Advances.during(addresses, () -> run(node.directory, Map.of("TICKETRAIL_ADDR", node.address), LONGEST_ADVANCE, command));
        Advances.check(this);
        return NOW.matcher(printed).results().findFirst().map(now -> Instant.parse(now.group(1))).orElseThrow(
                () -> new IllegalStateException("expected the node's time, but `rail clock advance` printed:\n" + printed));
    }

    /** The node gives a worker that it has never heard of less time than a cold JVM needs to connect. */
    private static void awaitWorkers(List<String> addresses) {
        unchecked(() -> {
            StartingWorkers.await(addresses, PATIENCE);
            return addresses;
        });
    }

    private static String millis(Duration duration) {
        if (duration.isNegative()) {
            throw new IllegalArgumentException("expected a time of at least 0, but it is " + duration);
        }
        return duration.plusNanos(999_999).toMillis() + "ms";
    }

    /**
     * Runs a command of {@code rail} against this server, and returns what it printed.
     *
     * @throws IllegalStateException if it fails, or takes more than 30 s
     */
    public String rail(String... arguments) {
        return run(node.directory, Map.of("TICKETRAIL_ADDR", node.address), PATIENCE, arguments);
    }

    private static String run(Path directory, Map<String, String> variables, Duration limit, String... arguments) {
        return unchecked(() -> {
            Path printed = Files.createTempFile(directory, "rail-", ".log");
            Process command = launch(List.of(arguments), variables, printed);
            try {
                command.getOutputStream().close();
                if (!command.waitFor(limit.toSeconds(), TimeUnit.SECONDS) || command.exitValue() != 0) {
                    throw new IllegalStateException(
                            "expected `rail " + String.join(" ", arguments) + "` to succeed, but it printed:\n" + read(printed));
                }
                return read(printed);
            } finally {
                command.destroyForcibly();
            }
        });
    }

    /** Returns the server's log so far. */
    public String log() {
        return read(node.directory.resolve("server.log"));
    }

    /** Closes the client and its workers. Unless others share the node, it ends that and removes its directory. */
    @Override
    public synchronized void close() {
        if (client != null) {
            client.close();
        }
        synchronized (SHARED) {
            if (node.users.remove(this) && node.users.isEmpty()) {
                SHARED.values().remove(node);
                node.process.destroyForcibly().onExit().join();
                delete(node.directory);
            }
        }
    }

    private static String awaitAddress(Path directory, Process process) {
        Path ready = directory.resolve("ready");
        long until = System.nanoTime() + PATIENCE.toNanos();
        while (!unchecked(() -> process.waitFor(5, TimeUnit.MILLISECONDS)) && System.nanoTime() - until < 0) {
            String written = Files.exists(ready) ? read(ready).strip() : "";
            if (written.contains(":")) {
                return written;
            }
        }
        String why = process.isAlive() ? "it does not serve in time" : "it ended with the code " + process.exitValue();
        throw new IllegalStateException("expected a server, but " + why + "; it logged:\n" + read(directory.resolve("server.log")));
    }

    private static Process launch(List<String> arguments, Map<String, String> variables, Path output) {
        String program = System.getenv().getOrDefault("TICKETRAIL_TEST_RAIL_BIN", "rail");
        ProcessBuilder command = new ProcessBuilder(Stream.concat(Stream.of(program), arguments.stream()).toList());
        command.environment().keySet().removeIf(name -> name.startsWith("TICKETRAIL_"));
        command.environment().putAll(variables);
        try {
            return command.redirectErrorStream(true).redirectOutput(output.toFile()).start();
        } catch (IOException error) {
            throw new IllegalStateException("expected to run " + program + ", but " + error.getMessage()
                    + "; put `rail` on the PATH, or its path into TICKETRAIL_TEST_RAIL_BIN", error);
        }
    }

    private static String read(Path file) {
        return new String(unchecked(() -> Files.readAllBytes(file)), StandardCharsets.UTF_8);
    }

    @SuppressWarnings("StreamResourceLeak") // The lambda returns the stream to the try that closes it.
    private static void delete(Path directory) {
        if (Files.exists(directory)) {
            try (Stream<Path> files = unchecked(() -> Files.walk(directory))) {
                files.sorted(Comparator.reverseOrder()).forEach(file -> unchecked(() -> Files.deleteIfExists(file)));
            }
        }
    }

    private interface Action<T> {
        T run() throws IOException, InterruptedException;
    }

    private static <T> T unchecked(Action<T> action) {
        try {
            return action.run();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            throw new IllegalStateException("expected to wait for `rail`, but the thread was interrupted", interrupted);
        }
    }
}
