package io.github.ticketrail.client;

import java.sql.Connection;
import org.jspecify.annotations.Nullable;

/**
 * Works on one message, in the transaction of the marker that says it is done.
 *
 * @param <T> the type of the body
 */
@FunctionalInterface
public interface DatabaseHandler<T> {
    /**
     * Does the work on {@code db}, and ends as a {@link Handler} does. The transaction is committed if this returns, and rolled
     * back if it throws. So do not commit, close or keep the connection.
     */
    @Nullable Object handle(T body, Task task, Connection db) throws Exception;
}
