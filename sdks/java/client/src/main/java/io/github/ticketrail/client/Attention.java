package io.github.ticketrail.client;

import java.time.Instant;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * Runs the user's code for one message, and tells it to stop. Only that code is interrupted: the inbox must still be able to
 * record what it did.
 */
final class Attention {
    /** When a handler's time is over, and what then becomes of its message. */
    record Limit(long until, Supplier<TaskException> error) {}

    private @Nullable Thread thread;
    private volatile @Nullable Limit limit;
    private volatile boolean told;

    /** Whatever the handler throws comes out as a {@link TaskException}. */
    <T extends @Nullable Object> T run(@Nullable Limit within, Callable<T> handler) {
        synchronized (this) {
            // The process may have stood still.
            if (within != null && Time.isOver(within.until)) {
                throw within.error.get();
            }
            if (told) {
                throw TaskException.retry("STOPPED", "the handler was told to stop before it began");
            }
            thread = Thread.currentThread();
            limit = within;
        }
        try {
            return handler.call();
        } catch (Throwable thrown) {
            throw TaskException.of(thrown);
        } finally {
            synchronized (this) {
                thread = null;
                limit = null;
            }
            Thread.interrupted();
        }
    }

    synchronized void tell() {
        if (!told) {
            told = true;
            if (thread != null) {
                thread.interrupt();
            }
        }
    }

    boolean isTold() {
        return told;
    }

    Optional<Instant> deadline() {
        return Optional.ofNullable(limit).map(within -> Time.instant(within.until));
    }

    /** The failure of a handler that is still running after its time; otherwise null. */
    @Nullable TaskException overdue() {
        Limit within = limit;
        return within != null && Time.isOver(within.until) ? within.error.get() : null;
    }
}
