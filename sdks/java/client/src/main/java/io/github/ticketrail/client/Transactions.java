package io.github.ticketrail.client;

import java.sql.Connection;

/**
 * Begins and ends the transactions of a {@link PostgresInbox}. Implement it to have a framework's transactions, such as Spring's,
 * carry the inbox's record together with a step's changes.
 */
public interface Transactions {
    /**
     * Begins a new transaction, and calls {@code work} on this thread before any query. Commits if it returns. If it throws,
     * rolls back and throws the same exception.
     *
     * <p>The inbox does not commit, roll back or close the connection; it aborts one that has become read-only. A
     * {@link TaskException} from here decides what becomes of the message. A commit that fails counts as a failure of the handler,
     * unless its SQLSTATE is that of an outage.
     */
    <T> T run(Work<T> work) throws Exception;

    /**
     * What happens in a transaction.
     *
     * @param <T> its result
     */
    @FunctionalInterface
    interface Work<T> {
        /** Works on the transaction's connection. */
        T run(Connection db) throws Exception;
    }
}
