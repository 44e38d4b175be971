package io.github.ticketrail.client;

import io.github.ticketrail.client.internal.Hosting;
import io.github.ticketrail.client.internal.Rehearsal;
import java.time.Duration;
import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.ThreadFactory;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * The options that workers and participants share. Each option changes and returns this builder; a wrong one throws
 * {@link IllegalArgumentException}.
 *
 * @param <B> the type of the builder
 */
public abstract sealed class WorkerBuilder<B extends WorkerBuilder<B>> permits Worker.Builder, Participant {
    static {
        Rehearsal.install(BuilderRehearsal::new);
        Hosting.install(new WorkerHosting());
    }

    final TicketrailClient client;
    final Set<String> queues = new LinkedHashSet<>();
    int concurrency = 8;
    int maxOverdue;
    @Nullable Duration lease;
    Duration drain = Duration.ofSeconds(20);
    @Nullable String name;
    @Nullable ThreadFactory threads;
    /** The database connections, if it shares them with other workers. */
    @Nullable SharedPool pool;
    /** Whether a framework closes the client at the end of its own shutdown. */
    boolean hostClosesClient;
    boolean reuseThreads;
    boolean stopOnShutdown;

    WorkerBuilder(TicketrailClient client) {
        this.client = client;
    }

    abstract B self();

    /** What to do for each message, with the options as they are now. */
    abstract Function<Task, Verdict> work();

    /** The inbox's transactions, if all handlers run in them. */
    abstract @Nullable Transactions transactions();

    /** What runs beside the handlers until its thread is interrupted, if anything. */
    @Nullable Runnable upkeep() {
        return null;
    }

    /** Sets how many handlers run at a time, 1 to 5,000. Default: 8. */
    public B concurrency(int handlers) {
        concurrency = Settings.within("a concurrency", handlers, 1, 5_000);
        return self();
    }

    /**
     * Sets how many handlers that are past their timeout do not count towards the concurrency, 0 to 5,000. They keep their counted
     * leases. Default: 0.
     */
    public B maxOverdue(int handlers) {
        maxOverdue = Settings.within("a maxOverdue", handlers, 0, 5_000);
        return self();
    }

    /** Sets the lease, 1 s to 12 h. The worker extends it while a handler runs. Default: the queue's. */
    public B lease(Duration lease) {
        this.lease = Settings.within("a lease", lease, Duration.ofSeconds(1), Duration.ofHours(12));
        return self();
    }

    /** Sets how long running handlers may go on after the worker is asked to stop. Default: 20 s. */
    public B drain(Duration drain) {
        this.drain = Settings.within("a drain time", drain, Duration.ZERO, Duration.ofHours(12));
        return self();
    }

    /** Sets the worker's name in the histories of messages. Default: the name of this machine and the process id. */
    public B name(String name) {
        this.name = name;
        return self();
    }

    /**
     * Sets where the handlers' threads come from, such as {@code Thread.ofPlatform().daemon().factory()}. Default: virtual threads,
     * with a carrier for each that needs one.
     */
    public B threadFactory(ThreadFactory threads) {
        this.threads = threads;
        return self();
    }

    /**
     * Sets whether a thread runs one handler after another. The threads are then platform threads, unless {@link #threadFactory}
     * makes others. What one handler leaves in a thread local or in the MDC reaches the next. Default: each message has a new thread.
     */
    public B reuseThreads(boolean reuse) {
        reuseThreads = reuse;
        return self();
    }

    /** Stops the worker gracefully when the JVM shuts down, as it does after Ctrl-C or SIGTERM. */
    public B stopOnShutdown() {
        stopOnShutdown = true;
        return self();
    }

    /** Starts the worker, and returns at once. It keeps the JVM alive until it has ended. */
    public Worker start() {
        return Worker.start(this);
    }

    /**
     * Starts the worker, and waits until it has ended.
     *
     * @throws TicketrailException as {@link Worker#await} does
     */
    public void run() {
        start().await();
    }
}
