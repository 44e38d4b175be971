package io.github.ticketrail.client;

import io.github.ticketrail.client.internal.Hosting;
import java.time.Duration;
import java.util.Optional;
import java.util.function.LongFunction;

/** Waits with calls that the server holds. */
final class LongWait {
    /** Proxies cut calls that are silent for a minute. */
    private static final long HOLD = 30 * Time.SECOND;
    private static final long FIRST_PAUSE = 50 * Time.MILLISECOND;
    private static final long LONGEST_PAUSE = Time.SECOND;

    private LongWait() {}

    /** Calls {@code look} with the time for which the server may hold it, until it finds something or the time is over. */
    static <T> Optional<T> until(String what, Duration timeout, LongFunction<Optional<T>> look) {
        Optional.ofNullable(Hosting.BEFORE_AWAIT.get()).ifPresent(Runnable::run);
        long until = System.nanoTime() + Time.nanos(timeout);
        for (long pause = FIRST_PAUSE; ; pause = Math.min(pause * 3 / 2, LONGEST_PAUSE)) {
            long asked = System.nanoTime();
            Optional<T> found = look.apply(Math.min(Time.left(until), HOLD));
            if (found.isPresent() || Time.isOver(until)) {
                return found;
            }
            // An older server does not hold the call.
            if (!Time.sleep(Math.min(Time.left(asked + pause), Time.left(until)))) {
                throw new UnavailableException("expected to wait for " + what + ", but the thread was interrupted", "");
            }
        }
    }
}
