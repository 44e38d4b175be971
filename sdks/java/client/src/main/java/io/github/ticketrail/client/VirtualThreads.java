package io.github.ticketrail.client;

import java.lang.System.Logger.Level;
import java.lang.management.ManagementFactory;
import java.util.concurrent.Executor;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.atomic.AtomicInteger;
import jdk.management.VirtualThreadSchedulerMXBean;
import org.jspecify.annotations.Nullable;

/**
 * Runs each handler on a new virtual thread. One that computes, or blocks in native code or a class's initializer, occupies a carrier
 * thread, and the JVM has only one of those for each processor. So the scheduler is allowed one more for each running handler, and
 * starts it only when it has work for it.
 */
final class VirtualThreads implements Executor {
    /** The limit of {@link ForkJoinPool}. */
    private static final int MOST_CARRIERS = 32_767;
    /** Carriers for handlers that have not begun. With one for each, a batch of quick handlers would wake hundreds. */
    private static final int SPARE_CARRIERS = 2;

    private final ThreadFactory threads;
    private final VirtualThreadSchedulerMXBean scheduler = ManagementFactory.getPlatformMXBean(VirtualThreadSchedulerMXBean.class);
    private final AtomicInteger running = new AtomicInteger();
    private final AtomicInteger queued = new AtomicInteger();
    /** What this worker has added to the scheduler's parallelism. It grows at once, and shrinks at a tick. */
    private volatile int added;
    private volatile boolean isClosed;
    private Thread probe;

    private VirtualThreads(String prefix) {
        threads = Threads.withCallersLoader(Thread.ofVirtual().name(prefix, 0).inheritInheritableThreadLocals(false).factory());
        probe = startProbe();
        // This throws if the scheduler cannot be resized.
        resize();
    }

    /** Null if this JVM cannot promise each virtual thread a carrier, as when it lacks the module jdk.management. */
    static @Nullable VirtualThreads ifAvailable(String prefix) {
        if (System.getProperty("jdk.virtualThreadScheduler.maxPoolSize") != null) {
            return null;
        }
        try {
            return new VirtualThreads(prefix);
        } catch (LinkageError | RuntimeException error) {
            Log.LOG.log(Level.DEBUG, "handlers run on platform threads", error);
            return null;
        }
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

    /** Locks a class of the JDK, because other workers resize the scheduler too, even from other class loaders. */
    @SuppressWarnings("LockOnNonEnclosingClassLiteral") // Each class loader has its own copy of this class.
    private void resize() {
        synchronized (VirtualThreadSchedulerMXBean.class) {
            int before = scheduler.getParallelism();
            int after = Math.clamp(before - added + needed(), 1, MOST_CARRIERS);
            // Each call may start a thread, which an idle worker should not do at every tick.
            if (after != before) {
                scheduler.setParallelism(after);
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
