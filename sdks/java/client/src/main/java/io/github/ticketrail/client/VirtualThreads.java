package io.github.ticketrail.client;

import java.lang.System.Logger.Level;
import java.lang.reflect.Method;
import java.util.concurrent.Executor;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.ForkJoinWorkerThread;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.atomic.AtomicInteger;
import org.jspecify.annotations.Nullable;

/**
 * Runs each handler on a new virtual thread. One that computes, or blocks inside {@code synchronized}, occupies a carrier thread, and
 * the JVM has only one of those for each processor. So the scheduler is allowed one more for each running handler, and starts it
 * only when it has work for it. All of these methods are public; they are called by reflection because Java 17 lacks them.
 */
final class VirtualThreads implements Executor {
    /** The limit of {@link ForkJoinPool}. */
    private static final int MOST_CARRIERS = 32_767;
    /** Carriers for handlers that have not begun. With one for each, a batch of quick handlers would wake hundreds. */
    private static final int SPARE_CARRIERS = 2;

    private final ThreadFactory threads;
    private final ForkJoinPool scheduler;
    private final Method setParallelism;
    private final AtomicInteger running = new AtomicInteger();
    private final AtomicInteger queued = new AtomicInteger();
    /** What this worker has added to the scheduler's parallelism. It grows at once, and shrinks at a tick. */
    private volatile int added;
    private volatile boolean isClosed;
    private Thread probe;

    private VirtualThreads(String prefix) throws ReflectiveOperationException {
        Class<?> type = Class.forName("java.lang.Thread$Builder");
        Object builder = Thread.class.getMethod("ofVirtual").invoke(null);
        type.getMethod("name", String.class, long.class).invoke(builder, prefix, 0L);
        type.getMethod("inheritInheritableThreadLocals", boolean.class).invoke(builder, false);
        threads = Threads.withCallersLoader((ThreadFactory) type.getMethod("factory").invoke(builder));
        setParallelism = ForkJoinPool.class.getMethod("setParallelism", int.class);
        // After this, the scheduler has a carrier.
        probe = startProbe();
        scheduler = scheduler();
        resize();
    }

    /** Null if this JVM has no virtual threads, or cannot promise each of them a carrier. */
    static @Nullable VirtualThreads ifAvailable(String prefix) {
        if (Runtime.version().feature() < 21 || System.getProperty("jdk.virtualThreadScheduler.maxPoolSize") != null) {
            return null;
        }
        try {
            return new VirtualThreads(prefix);
        } catch (ReflectiveOperationException | RuntimeException error) {
            Log.LOG.log(Level.DEBUG, "handlers run on platform threads", error);
            return null;
        }
    }

    private static ForkJoinPool scheduler() {
        ThreadGroup root = Thread.currentThread().getThreadGroup();
        while (root.getParent() != null) {
            root = root.getParent();
        }
        Thread[] all = new Thread[2 * root.activeCount()];
        root.enumerate(all);
        for (Thread thread : all) {
            if (thread instanceof ForkJoinWorkerThread carrier && thread.getClass().getName().equals("jdk.internal.misc.CarrierThread")) {
                return carrier.getPool();
            }
        }
        throw new IllegalStateException("expected a carrier of virtual threads, but there is none");
    }

    @Override
    public void execute(Runnable handler) {
        queued.incrementAndGet();
        grow();
        threads.newThread(() -> run(handler)).start();
    }

    private void run(Runnable handler) {
        running.incrementAndGet();
        queued.decrementAndGet();
        try {
            if (grow()) {
                // A larger scheduler starts a carrier only for a new task.
                startProbe();
            }
            handler.run();
        } finally {
            running.decrementAndGet();
            if (isClosed) {
                resize();
            }
        }
    }

    private int needed() {
        return Math.min(queued.get(), SPARE_CARRIERS) + running.get();
    }

    private boolean grow() {
        boolean isShort = needed() > added;
        if (isShort) {
            resize();
        }
        return isShort;
    }

    /** Locks the scheduler itself, because other workers resize it too, even from other class loaders. */
    private void resize() {
        synchronized (scheduler) {
            int before = scheduler.getParallelism();
            int after = Math.max(1, Math.min(before - added + needed(), MOST_CARRIERS));
            try {
                setParallelism.invoke(scheduler, after);
            } catch (ReflectiveOperationException error) {
                throw new IllegalStateException("expected to resize the scheduler of virtual threads, but it refused", error);
            }
            added += after - before;
        }
    }

    /**
     * The scheduler expects busy carriers to come back soon, so it can leave a thread queued behind one that blocks. A new task wakes
     * an idle carrier, but only if its own queue was empty. Which queue that is depends on the thread that submits it.
     */
    void tick() {
        resize();
        if (needed() == 0) {
            return;
        }
        if (probe.isAlive()) {
            Threads.daemon("ticketrail-probe", this::startProbe).start();
        } else {
            probe = startProbe();
        }
    }

    /** There may be no more ticks, so each handler that still runs gives its own carrier back. */
    void close() {
        isClosed = true;
        resize();
    }

    private Thread startProbe() {
        Thread thread = threads.newThread(() -> {});
        thread.start();
        return thread;
    }
}
