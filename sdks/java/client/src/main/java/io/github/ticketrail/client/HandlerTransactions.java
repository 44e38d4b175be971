package io.github.ticketrail.client;

import java.io.Flushable;
import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Function;

/** The transactions in which a handler runs together with the inbox's statements. Their isolation level is the user's. */
record HandlerTransactions(Transactions transactions) {
    private static final String SERIALIZATION_FAILURE = "40001";
    /** How often a transaction runs at most, before a serialization failure counts as a failure of the message. */
    private static final int RUNS = 20;
    /** The longest pause between two runs. */
    private static final long RERUN_DELAY = 250 * Time.MILLISECOND;

    /** Commits what returns, and rolls back what throws. PostgreSQL ends a transaction that stands still for the timeout. */
    Verdict run(Task task, Duration timeout, Function<InboxTable, Verdict> work) {
        long until = System.nanoTime() + Time.nanos(timeout);
        Flushable pending = transactions instanceof Flushable own ? own : () -> {};
        for (int runs = 1; ; runs++) {
            try {
                return InboxTable.inTransaction(transactions, db -> {
                    InboxTable table = InboxTable.begin(db, timeout, pending);
                    Verdict verdict = work.apply(table);
                    table.end();
                    return verdict;
                });
            } catch (TaskException error) {
                if (!Causes.hasSqlState(error, SERIALIZATION_FAILURE)) {
                    throw error;
                }
                long delay = ThreadLocalRandom.current().nextLong(Math.min(RERUN_DELAY, (5 * Time.MILLISECOND) << runs));
                if (runs == RUNS || task.isStopRequested() || Time.left(until) <= delay || !Time.sleep(delay)) {
                    String text = "expected a transaction without a serialization failure, but each of " + runs + " runs had one";
                    throw TaskException.retry(SERIALIZATION_FAILURE, text).because(error);
                }
            }
        }
    }
}
