package io.github.ticketrail.client;

import java.util.List;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import java.util.function.UnaryOperator;
import org.jspecify.annotations.Nullable;

/** Gives each job of a worker a thread, at once. */
final class HandlerThreads {
    private final Consumer<Job> handle;
    private final UnaryOperator<Runnable> watched;
    private final ThreadFactory threads;
    private final @Nullable VirtualThreads virtual;
    /** Null if each message has a new thread. */
    private final @Nullable ExecutorService reused;
    private final ConcurrentLinkedQueue<Job> waiting = new ConcurrentLinkedQueue<>();
    private final AtomicBoolean isWaking = new AtomicBoolean();

    HandlerThreads(WorkerBuilder<?> options, Consumer<Job> handle, UnaryOperator<Runnable> watched) {
        this.handle = handle;
        this.watched = watched;
        String prefix = "ticketrail-" + options.queues.iterator().next() + "-";
        threads = options.threads == null ? Threads.daemons(prefix) : options.threads;
        virtual = options.threads == null && !options.reuseThreads ? VirtualThreads.ifAvailable(prefix) : null;
        reused = options.reuseThreads ? Threads.pool(threads) : null;
    }

    void start(List<Job> jobs) {
        if (reused != null) {
            waiting.addAll(jobs);
            wake(reused);
        } else {
            Executor fresh = virtual != null ? virtual : work -> threads.newThread(work).start();
            jobs.forEach(job -> job.task.cancellation.sparesSockets = virtual != null);
            jobs.forEach(job -> fresh.execute(watched.apply(() -> handle.accept(job))));
        }
    }

    /**
     * Wakes one more thread if messages wait and none is on its way. Each does the same before it runs a handler. So handlers
     * that block get a thread each, and a batch of quick ones costs few wake-ups.
     */
    private void wake(Executor pool) {
        if (!waiting.isEmpty() && isWaking.compareAndSet(false, true)) {
            pool.execute(watched.apply(() -> {
                isWaking.set(false);
                for (Job job = waiting.poll(); job != null; job = waiting.poll()) {
                    wake(pool);
                    handle.accept(job);
                }
            }));
        }
    }

    /** The keeper calls this several times a second. */
    void tick() {
        if (virtual != null) {
            virtual.tick();
        }
    }

    /** Running handlers go on. */
    void close() {
        if (reused != null) {
            reused.shutdown();
        } else if (virtual != null) {
            virtual.close();
        }
    }
}
