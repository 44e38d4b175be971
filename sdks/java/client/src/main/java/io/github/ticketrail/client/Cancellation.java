package io.github.ticketrail.client;

import java.time.Instant;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/**
 * Runs the user's code for one message, and tells it to stop. Only that code is interrupted: the inbox must still be able to
 * record what it did.
 */
final class Cancellation {
    /** When a handler's time is over, and what then becomes of its message. */
    record Limit(long until, Supplier<TaskException> error) {}

    /** A handler hangs when it is overdue for so many timeouts, and at least for so long. */
    private static final int HUNG_TIMEOUTS = 5;
    private static final long HUNG_LEAST = 5 * Time.SECOND;
    private static final long INTERRUPT_RETRY = 20 * Time.MILLISECOND;
    /** I/O in these classes ignores the interrupt of a platform thread. That of a virtual thread closes the socket. */
    private static final Set<String> SOCKETS = Set.of("sun.nio.ch.NioSocketImpl", "java.net.DatagramSocket");

    /** Whether the interrupt waits for the end of socket I/O: the socket may be shared, and the work at its other end would go on. */
    volatile boolean sparesSockets;
    private @Nullable Thread thread;
    private @Nullable StatementCanceller statements;
    private volatile @Nullable Limit limit;
    private volatile long hungAt;
    private volatile boolean cancelled;

    /**
     * Whatever the handler throws comes out as a {@link TaskException}. So does a return after it was told to stop, because its work
     * may be unfinished.
     */
    <T extends @Nullable Object> T run(@Nullable Limit within, Callable<T> handler) {
        synchronized (this) {
            // The process may have stood still.
            if (within != null && Time.isOver(within.until)) {
                throw within.error.get();
            }
            if (cancelled) {
                throw TaskException.retry("STOPPED", "the handler was told to stop before it began");
            }
            thread = Thread.currentThread();
            if (within != null) {
                long timeout = Math.min(Time.left(within.until), Long.MAX_VALUE / 16);
                hungAt = within.until + Math.max(HUNG_TIMEOUTS * timeout, HUNG_LEAST);
            }
            limit = within;
        }
        try {
            T returned = handler.call();
            if (cancelled) {
                throw TaskException.retry("STOPPED", "the handler was told to stop");
            }
            return returned;
        } catch (Throwable thrown) {
            throw TaskException.of(thrown);
        } finally {
            synchronized (this) {
                thread = null;
                statements = null;
                limit = null;
            }
            Thread.interrupted();
        }
    }

    synchronized void cancel() {
        if (!cancelled) {
            cancelled = true;
            if (statements == null) {
                interrupt();
            } else {
                statements.start(this::interrupt);
            }
        }
    }

    private void interrupt() {
        if (!tryInterrupt()) {
            Threads.daemon("ticketrail-interrupt", () -> {
                boolean isDone = false;
                while (!isDone && Time.sleep(INTERRUPT_RETRY)) {
                    isDone = tryInterrupt();
                }
            }).start();
        }
    }

    private synchronized boolean tryInterrupt() {
        if (sparesSockets && Stream.of(frames()).anyMatch(frame -> SOCKETS.contains(frame.getClassName()))) {
            return false;
        }
        if (thread != null) {
            thread.interrupt();
        }
        return true;
    }

    /** Makes a cancellation of the running handler reach its database too. */
    synchronized void include(StatementCanceller canceller) {
        statements = canceller;
        if (cancelled) {
            canceller.start(() -> {});
        }
    }

    synchronized void includeIfFirst(StatementCanceller canceller) {
        if (thread != null && statements == null) {
            include(canceller);
        }
    }

    boolean isCancelled() {
        return cancelled;
    }

    Optional<Instant> deadline() {
        return Optional.ofNullable(limit).map(within -> Time.instant(within.until));
    }

    boolean isOverdue() {
        Limit within = limit;
        return within != null && Time.isOver(within.until);
    }

    boolean isHung() {
        return limit != null && Time.isOver(hungAt);
    }

    /** Whether the handler has called {@link System#exit}, which waits for the shutdown hooks and never returns. */
    synchronized boolean isExiting() {
        return thread != null && Stream.of(thread.getStackTrace())
                .anyMatch(frame -> frame.getClassName().equals("java.lang.Runtime") && frame.getMethodName().equals("exit"));
    }

    /** Where the handler is; empty if it does not run. */
    synchronized StackTraceElement[] frames() {
        return thread == null ? new StackTraceElement[0] : thread.getStackTrace();
    }

    /** The failure of a handler that is still running after its time; otherwise null. */
    @Nullable TaskException overdue() {
        Limit within = limit;
        return within != null && Time.isOver(within.until) ? within.error.get() : null;
    }
}
