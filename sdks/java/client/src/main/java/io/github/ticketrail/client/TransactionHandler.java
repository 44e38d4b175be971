package io.github.ticketrail.client;

import java.sql.Connection;
import org.jspecify.annotations.Nullable;

/**
 * Carries out a step of a saga, or undoes it, in the transaction of a {@link PostgresInbox}.
 *
 * @param <T> the type of the saga's input, or of the item in a step with {@code each}
 */
@FunctionalInterface
public interface TransactionHandler<T> {
    /**
     * Does the work on {@code db}, and ends as a {@link Handler} does. The transaction is committed if this returns, and rolled
     * back if it throws. So do not commit, close or keep the connection.
     */
    @Nullable Object handle(T input, Call call, Connection db) throws Exception;
}
