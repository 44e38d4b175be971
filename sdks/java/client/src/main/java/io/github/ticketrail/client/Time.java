package io.github.ticketrail.client;

import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.TimeUnit;

/** Points in time on the monotonic clock, as {@link System#nanoTime} counts them. */
final class Time {
    static final long MILLISECOND = 1_000_000;
    static final long SECOND = 1_000 * MILLISECOND;
    /** Longer than any wait, and short enough for sums not to overflow. */
    private static final Duration FOREVER = Duration.ofDays(36_500);

    private Time() {}

    static long nanos(Duration duration) {
        return duration.isNegative() ? 0 : (duration.compareTo(FOREVER) > 0 ? FOREVER : duration).toNanos();
    }

    static long left(long until) {
        return Math.max(0, until - System.nanoTime());
    }

    static boolean isOver(long until) {
        return left(until) == 0;
    }

    static Instant instant(long until) {
        return Instant.now().plusNanos(until - System.nanoTime());
    }

    static String text(Duration duration) {
        return duration.getNano() == 0 ? duration.getSeconds() + " s" : duration.toMillis() + " ms";
    }

    /** Returns false if the thread is interrupted; it keeps its flag. */
    static boolean sleep(long nanos) {
        try {
            TimeUnit.NANOSECONDS.sleep(nanos);
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
        return !Thread.currentThread().isInterrupted();
    }
}
