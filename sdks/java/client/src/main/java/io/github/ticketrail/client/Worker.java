package io.github.ticketrail.client;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.function.BiFunction;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * A running worker: it calls a handler for each message, keeps the leases, and sends the acks in batches. It waits for a cluster
 * that is down. It ends if it is stopped, if it is refused, as for a wrong token, or if it can no longer work: all its handlers
 * hang, or one of its own threads has failed.
 */
public final class Worker implements AutoCloseable {
    /** What a worker does, for a health check. Later releases may add states. */
    public enum State {
        /** It receives and handles messages. */
        WORKING,
        /** Its receives fail, and it keeps trying. */
        DISCONNECTED,
        /**
         * All its handlers are past their timeout. If that lasts for five timeouts, and at least 5 s, the worker ends. It is also
         * stalled, but goes on, while one handler whose lease a limit counts has been overdue for that long.
         */
        STALLED,
        /** It receives no more, and waits for its handlers. */
        DRAINING,
        /** It has ended. */
        STOPPED
    }

    final WorkLoop loop;
    private final CompletableFuture<@Nullable Void> ended = new CompletableFuture<>();
    private volatile @Nullable Throwable failure;

    private Worker(WorkLoop loop) {
        this.loop = loop;
    }

    static Worker start(WorkerBuilder<?> options) {
        Worker worker = new Worker(new WorkLoop(options));
        Set<Worker> running = options.client.workers;
        Thread hook = new Thread(worker::close, "ticketrail-shutdown");
        if (options.stopOnShutdown) {
            Runtime.getRuntime().addShutdownHook(hook);
        }
        running.add(worker);
        Thread receiver = Threads.daemon("ticketrail-receiver-" + options.queues.iterator().next(), () -> worker.run(running, hook));
        receiver.setDaemon(false);
        worker.loop.announce();
        try {
            receiver.start();
        } catch (RuntimeException | Error error) {
            worker.stop();
            throw error;
        }
        return worker;
    }

    private void run(Set<Worker> running, Thread hook) {
        try {
            loop.run();
        } catch (RuntimeException | Error error) {
            failure = error;
        }
        // Not a lambda, which could need memory.
        while (true) {
            try {
                end(running, hook);
                return;
            } catch (OutOfMemoryError full) {
                Time.sleep(WorkLoop.RETRY_DELAY);
            }
        }
    }

    private void end(Set<Worker> running, Thread hook) {
        running.remove(this);
        try {
            Runtime.getRuntime().removeShutdownHook(hook);
        } catch (IllegalStateException shuttingDown) {
            // The hook is running, and waits for the next lines.
        }
        if (failure == null) {
            ended.complete(null);
            return;
        }
        try {
            Log.LOG.log(Level.ERROR, "the worker has ended", failure);
        } finally {
            ended.completeExceptionally(failure);
        }
    }

    /** Returns what the worker does. */
    public State state() {
        return ended.isDone() ? State.STOPPED : loop.state();
    }

    /** Returns whether the worker receives messages, or waits for the cluster: it was neither stopped nor refused. */
    public boolean isRunning() {
        return !loop.isStopping();
    }

    /** Returns the error with which the worker has ended, if it has. */
    public Optional<Throwable> failure() {
        return Optional.ofNullable(failure);
    }

    /** Returns a future that completes when the worker has ended; exceptionally if it has failed. */
    public CompletableFuture<@Nullable Void> ended() {
        return ended.copy();
    }

    /**
     * Begins a graceful stop, and returns at once. The worker receives no more, and gives running handlers the drain time. It
     * then tells them to stop, and releases their messages. No failure is counted. A lease that a limit counts is kept until its
     * handler returns, the client is closed, or the JVM exits.
     */
    public void stop() {
        loop.stop();
    }

    /**
     * Waits until the worker has ended. If this thread is interrupted, it closes the worker, and keeps its interrupt flag.
     *
     * @throws TicketrailException if the server refused the worker
     * @throws IllegalStateException if all its handlers hang
     */
    public void await() {
        try {
            ended.get();
        } catch (InterruptedException interrupted) {
            close();
            Thread.currentThread().interrupt();
        } catch (ExecutionException failed) {
            if (failed.getCause() instanceof Error error) {
                throw error;
            }
            throw (RuntimeException) failed.getCause();
        }
    }

    /** Stops the worker, and waits until it has ended: for the drain time and 10 s at most. It does not throw its failure. */
    @Override
    public void close() {
        stop();
        ended.exceptionally(error -> null).join();
    }

    /** A worker that has not started yet: see {@link Queue#worker(Class, Handler)}. */
    public static final class Builder extends WorkerBuilder<Builder> {
        /** Handles a message within a timeout, if there is one. */
        private final BiFunction<Task, @Nullable Duration, Verdict> handling;
        private @Nullable Runnable upkeep;
        private @Nullable Transactions ofInbox;
        private @Nullable Duration timeout;

        <T> Builder(TicketrailClient client, String queue, TypeRef<T> type, Handler<T> handler) {
            super(client);
            queues.add(queue);
            handling = (task, limit) -> {
                T body = task.body(type);
                return limited(task, limit, () -> Returned.finished(task, handler.handle(body, task)));
            };
        }

        <T> Builder(TicketrailClient client, String queue, PostgresInbox inbox, TypeRef<T> type, DatabaseHandler<T> handler) {
            super(client);
            queues.add(queue);
            timeout = Markers.TIMEOUT;
            upkeep = inbox::keepPruningMarkers;
            ofInbox = inbox.transactions;
            HandlerTransactions transactions = inbox.transactionsOf(handler);
            handling = (task, limit) -> transactions.run(task, limit, db -> Markers.once(db, task, () -> {
                // For each run, since an earlier one may have changed it.
                T body = task.body(type);
                return limited(task, limit,
                        () -> db.guarded(task, () -> Returned.finished(task, handler.handle(body, task, db.connection()))));
            }));
        }

        /** Works on another queue too; at most 15 more. The messages of earlier queues come first. */
        public Builder also(String queue) {
            queues.add(queue);
            return this;
        }

        /**
         * Sets the longest time for a handler. It is then told to stop, and its message is retried with the code {@code TIMEOUT},
         * or held if its queue names a dependency. The handler keeps its slot until it returns, and its lease too if a limit
         * counts that. Default: no limit, and 60 s in a transaction.
         */
        public Builder timeout(Duration timeout) {
            this.timeout = Settings.positive("a timeout", timeout);
            return this;
        }

        @Override
        Builder self() {
            return this;
        }

        @Override
        Function<Task, Verdict> work() {
            Duration limit = timeout;
            return task -> handling.apply(task, limit);
        }

        @Override
        @Nullable Runnable upkeep() {
            return upkeep;
        }

        @Override
        @Nullable Transactions transactions() {
            return ofInbox;
        }

        private static Verdict limited(Task task, @Nullable Duration limit, Callable<@Nullable Object> handler) {
            return Verdict.returned(task.cancellation.run(limit == null ? null : overdue(task, limit), handler), task);
        }

        private static Cancellation.Limit overdue(Task task, Duration timeout) {
            return new Cancellation.Limit(System.nanoTime() + Time.nanos(timeout), () -> {
                String text = "the handler gave no answer within " + Time.text(timeout);
                // Without a breaker, nothing would ever end the holds of a message that always hangs.
                return Job.hasDependency(task.delivery) ? TaskException.unavailable(text) : TaskException.retry("TIMEOUT", text);
            });
        }
    }
}
