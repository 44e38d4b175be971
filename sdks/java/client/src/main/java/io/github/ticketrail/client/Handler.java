package io.github.ticketrail.client;

import org.jspecify.annotations.Nullable;

/**
 * Works on one message. Messages come at least once, so make it idempotent.
 *
 * @param <T> the type of the body: {@code byte[]}, {@code String}, or a type that is decoded from JSON
 */
@FunctionalInterface
public interface Handler<T> {
    /**
     * Does the work. To return acks the message, and to throw retries it. The thread is interrupted if the handler is told to
     * stop.
     *
     * @return {@code null} (or Kotlin's {@code Unit}), an output, a {@link Commit} to make with the ack, or an {@link Output}
     *     with both
     * @throws Exception for a retry; a {@link TaskException} for other verdicts
     */
    @Nullable Object handle(T body, Task task) throws Exception;
}
