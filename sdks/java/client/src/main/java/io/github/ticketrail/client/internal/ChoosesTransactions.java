package io.github.ticketrail.client.internal;

import io.github.ticketrail.client.Transactions;

/** A handler whose transaction has attributes of its own, such as an isolation level. */
public interface ChoosesTransactions {
    /**
     * Returns the transactions for this handler, given those of the inbox. It is called once, when the handler is registered.
     *
     * @throws IllegalArgumentException if those cannot have the handler's attributes
     */
    Transactions choose(Transactions ofInbox);
}
