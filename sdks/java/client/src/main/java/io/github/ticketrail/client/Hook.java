package io.github.ticketrail.client;

import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * Code that runs around a client's sends and handlers: for metrics, logs, or a header that every message must have. The hook that
 * was {@linkplain TicketrailClient.Builder#hook added} first is the outermost. Several threads call it at once.
 */
public interface Hook {
    /**
     * Runs around a send, a publish, a commit, or the start, signal or cancel of a saga, with all its retries. It must run
     * {@code next} once, or throw to refuse the call. It cannot hide the call's failure. If it throws after a direct call has
     * succeeded, the caller gets an {@link UnknownOutcomeException} with that cause.
     */
    default void send(Outgoing outgoing, Runnable next) {
        next.run();
    }

    /**
     * Runs around decoding, the inbox's transaction and the handler, on the handler's thread. What it returns or throws settles
     * the message, as for a {@link Handler}.
     *
     * @param next returns the handler's result, or throws its failure as a {@link TaskException}
     */
    default @Nullable Object handle(Task task, Supplier<Output> next) throws Exception {
        return next.get();
    }
}
