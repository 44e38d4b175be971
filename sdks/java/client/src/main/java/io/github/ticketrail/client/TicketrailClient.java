package io.github.ticketrail.client;

import io.github.ticketrail.client.Outgoing.Operation;
import io.github.ticketrail.v1.MessageRef;
import java.nio.file.Path;
import java.sql.Connection;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * The connection to one cluster, for one namespace. Make one for the program, and share it. It connects when it is first used.
 *
 * <pre>{@code
 * try (TicketrailClient client = TicketrailClient.create()) {
 *     client.queue("orders").send(new Order("espresso"));
 * }
 * }</pre>
 *
 * <p>Each write is retried under one request id until its deadline, so it takes effect once. A call that fails throws a
 * {@link TicketrailException}, whose class says whether anything happened.
 */
public final class TicketrailClient implements AutoCloseable {
    final Calls calls;
    final Sharing sharing;
    final Wire wire;
    final Set<Worker> workers = ConcurrentHashMap.newKeySet();
    /** The counted leases of handlers that have outlasted their workers. */
    final Set<KeptLeases> keptLeases = ConcurrentHashMap.newKeySet();
    private final Routes routes;

    private TicketrailClient(Builder builder) {
        Settings settings = builder.settings;
        routes = settings.routes();
        wire = new Wire(settings.namespace(), new Bodies(builder.codec), builder.tracing, builder.hooks);
        calls = new Calls(routes, builder.timeout);
        sharing = new Sharing(routes, calls, builder.longestWait);
    }

    /** Returns a client with the settings of the environment: {@code TICKETRAIL_ADDR} and the others, as for {@code rail}. */
    public static TicketrailClient create() {
        return builder().build();
    }

    /** Returns a builder. What it is not given comes from the environment. */
    public static Builder builder() {
        return new Builder();
    }

    /** Returns the namespace of all queues, topics and sagas of this client. */
    public String namespace() {
        return wire.namespace;
    }

    /** Returns the queue with this name. Nothing is sent. */
    public Queue queue(String name) {
        return new Queue(this, name);
    }

    /** Returns the topic with this name. Nothing is sent. */
    public Topic topic(String name) {
        return new Topic(this, name);
    }

    /** Returns the sagas of the definition with this name. Nothing is sent. */
    public Saga saga(String definition) {
        return new Saga(this, definition);
    }

    /**
     * Returns the outbox in the open transaction of a PostgreSQL connection, whose auto-commit is off. Its calls take effect if and
     * only if that transaction commits.
     */
    public Outbox outbox(Connection transaction) {
        Objects.requireNonNull(transaction, "expected a connection, but it is null");
        return outbox(work -> work.run(transaction));
    }

    /** Returns an outbox that finds the caller's transaction at each call. It can be kept, and shared among threads. */
    public Outbox outbox(Outbox.Transaction transaction) {
        return new Outbox(wire, transaction, Limits.BODY);
    }

    /** Returns the message with this {@linkplain Sent#id id}, in whichever queue it is. Nothing is sent. */
    public QueuedMessage message(String id) {
        return new QueuedMessage(this, MessageRef.newBuilder().setMessageId(id).build());
    }

    /** Returns the schedule with this name. Nothing is sent. */
    public Schedule schedule(String name) {
        return new Schedule(this, name);
    }

    /** Returns all schedules of the namespace, by name. */
    public List<ScheduleInfo> schedules() {
        return Schedule.list(this);
    }

    /** Returns a participant without steps. All workers of a step and of its undo must share one inbox. */
    public Participant participant(Inbox inbox) {
        return new Participant(this, inbox);
    }

    /** Makes all changes in one atomic step. If one is refused, none happens. */
    public void commit(Commit commit) {
        wire.hooks.direct(Operation.COMMIT, "", commit.size(), headers -> calls.commit(headers.addTo(commit.toWire(wire))));
    }

    /**
     * Checks that a node answers, accepts this client's credentials and knows a leader. It needs no permission.
     *
     * @throws TicketrailException if that is not so within {@code timeout}
     */
    public void ping(Duration timeout) {
        calls.ping(Settings.positive("a timeout", timeout));
    }

    /** Stops this client's workers gracefully, waits for them, releases the leases that they still keep, and closes its connections. */
    @Override
    public void close() {
        List<Worker> running = List.copyOf(workers);
        running.forEach(Worker::stop);
        running.forEach(Worker::close);
        KeptLeases.release(List.copyOf(keptLeases));
        sharing.close();
        routes.close();
    }

    /**
     * The settings of a client. A wrong or empty one throws {@link IllegalArgumentException}, at the latest in {@link #build}, and so
     * does an empty variable. For a token or a file, {@code none} means that there is none.
     */
    public static final class Builder {
        private final Settings settings = new Settings();
        private Duration timeout = Duration.ofSeconds(30);
        private @Nullable JsonCodec codec;
        private Tracing tracing = Tracing.global();
        private final List<Hook> hooks = new ArrayList<>();
        /** Only the SDK's tests change this. */
        long longestWait = Sharing.LONGEST_WAIT;

        private Builder() {}

        /**
         * Sets the nodes, each as {@code HOST:PORT} or {@code https://HOST:PORT}. Default: {@code TICKETRAIL_ADDR}, or
         * {@code 127.0.0.1:50000}.
         */
        public Builder addresses(String... addresses) {
            return addresses(List.of(addresses));
        }

        /** Sets the nodes, as {@link #addresses(String...)} does. */
        public Builder addresses(List<String> addresses) {
            settings.addresses = String.join(",", addresses);
            return this;
        }

        /**
         * Sets whether calls go to the leader that a node names, once its address has shown the same cluster id. If not, they go
         * only to the given addresses, and nodes forward them. Default: {@code TICKETRAIL_FOLLOW_HINTS}, or true.
         */
        public Builder followHints(boolean follow) {
            settings.followHints = follow;
            return this;
        }

        /** Sets the namespace. Default: {@code TICKETRAIL_NAMESPACE}, or {@code default}. */
        public Builder namespace(String namespace) {
            settings.namespace = Objects.requireNonNull(namespace, "expected a namespace, but it is null");
            return this;
        }

        /** Sets the token. Default: {@code TICKETRAIL_TOKEN}, or the file in {@code TICKETRAIL_TOKEN_FILE}. */
        public Builder token(String token) {
            settings.token = Objects.requireNonNull(token, "expected a token, but it is null");
            settings.tokenFile = null;
            settings.tokenProvider = null;
            return this;
        }

        /** Reads the token from a file: when the client is built, then at most once a second, and when it is refused. */
        public Builder tokenFile(Path file) {
            settings.token = null;
            settings.tokenFile = Objects.requireNonNull(file, "expected a token file, but it is null");
            settings.tokenProvider = null;
            return this;
        }

        /**
         * Asks {@code provider} for the token, as often as a {@link #tokenFile} is read, so it should cache. After the first time it
         * runs on a thread of its own, and the last token serves while it hangs or throws. It is told when its token was refused. If
         * it returns that token again, the refusal stands at once.
         */
        public Builder tokenProvider(Function<TokenRequest, String> provider) {
            settings.tokenProvider = Objects.requireNonNull(provider, "expected a token provider, but it is null");
            return this;
        }

        /** Turns TLS on, and trusts only the CAs in this PEM file. Default: {@code TICKETRAIL_TLS_CA}, or the JVM's CAs. */
        public Builder caFile(Path file) {
            settings.caFile = Objects.requireNonNull(file, "expected a CA file, but it is null");
            return this;
        }

        /**
         * Turns TLS on, and identifies the client by a certificate. Both files are PEM, and the key is PKCS #8. Default:
         * {@code TICKETRAIL_TLS_CERT} and {@code TICKETRAIL_TLS_KEY}.
         */
        public Builder clientCertificate(Path certificate, Path key) {
            settings.certificate = Objects.requireNonNull(certificate, "expected a client certificate, but it is null");
            settings.key = Objects.requireNonNull(key, "expected a client key, but it is null");
            return this;
        }

        /** Sets the deadline of a call, over all its attempts; at most 5 minutes. Default: 30 s. */
        public Builder timeout(Duration timeout) {
            this.timeout = Settings.within("a timeout", timeout, Duration.ofMillis(1), Duration.ofMinutes(5));
            return this;
        }

        /** Sets how values become JSON, and back. Default: {@link JacksonCodec#create}. */
        public Builder codec(JsonCodec codec) {
            this.codec = codec;
            return this;
        }

        /** Sets where spans and metrics go. Default: {@link Tracing#global}. */
        public Builder tracing(Tracing tracing) {
            this.tracing = tracing;
            return this;
        }

        /** Adds a hook around sends and handlers. The first one is the outermost, inside the span of {@link #tracing}. */
        public Builder hook(Hook hook) {
            hooks.add(Objects.requireNonNull(hook, "expected a hook, but it is null"));
            return this;
        }

        /** Takes the defaults from these variables instead of the process's. An empty map leaves the built-in ones. */
        public Builder environment(Map<String, String> variables) {
            settings.environment = Map.copyOf(variables);
            return this;
        }

        /** Returns the client. It reads its files now, and connects when it is first used. */
        public TicketrailClient build() {
            return new TicketrailClient(this);
        }
    }
}
