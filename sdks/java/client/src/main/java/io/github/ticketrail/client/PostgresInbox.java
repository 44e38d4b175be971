package io.github.ticketrail.client;

import java.sql.SQLException;
import java.time.Duration;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import javax.sql.DataSource;

/**
 * An inbox in the table {@code ticketrail_inbox} of a PostgreSQL database. Any number of workers can share it, in any language.
 * Your program brings the JDBC driver, and a pool with a connection for each handler.
 *
 * <p>It works through a pooler in transaction mode. If that keeps no prepared statements, give the driver
 * {@code prepareThreshold=0}. Its transactions are {@code READ COMMITTED}, and are on disk when they end, whatever the defaults
 * of the database say.
 */
public final class PostgresInbox extends Inbox {
    /** How long the inbox may stand still between two statements of its own. */
    private static final Duration IDLE = Duration.ofSeconds(60);

    private final Transactions transactions;
    private volatile Duration keepMarkers = Duration.ofDays(30);

    private PostgresInbox(Transactions transactions) {
        this.transactions = transactions;
    }

    /** Returns an inbox that takes a connection from {@code database} for each transaction. */
    public static PostgresInbox of(DataSource database) {
        return of(new JdbcTransactions(database));
    }

    /** Returns an inbox whose transactions are begun and ended by {@code transactions}. */
    public static PostgresInbox of(Transactions transactions) {
        return new PostgresInbox(transactions);
    }

    /**
     * Returns the SQL that creates the table, for your own migrations. It is also the resource
     * {@code io/github/ticketrail/client/postgres.sql}.
     */
    public static String schema() {
        return Schemas.INBOX.sql();
    }

    /**
     * Sets how long {@linkplain Queue#workerInTransaction(PostgresInbox, Class, DatabaseHandler) workers} keep the marker of a
     * message, and returns this inbox. Make it longer than a message can wait, also as a dead letter, and the same in all programs
     * that share the table. Default: 30 days.
     */
    public PostgresInbox keepMarkers(Duration keep) {
        keepMarkers = Settings.within("a time to keep markers", keep, Duration.ofSeconds(1), Duration.ofDays(36_500));
        return this;
    }

    /**
     * Creates the table, unless it exists. Several workers may call this at once.
     *
     * @throws IllegalStateException if the database refuses it, or does not answer
     */
    public void createTable() {
        administer("create", db -> db.createTable(schema()));
    }

    /**
     * Forgets the records that last changed longer than {@code keep} ago, and returns how many. Call it about once a day, with
     * more than the longest saga takes, such as 30 days. Records of calls that did not end are kept for at least 400 days.
     * Processed markers stay: their workers delete them.
     *
     * @throws IllegalStateException if the database refuses it, or does not answer
     */
    public long forget(Duration keep) {
        Settings.within("a time to keep records", keep, Duration.ZERO, Duration.ofDays(36_500));
        return administer("clean", db -> db.forget(keep));
    }

    int pruneMarkers(int most) {
        return administer("clean", db -> db.pruneMarkers(keepMarkers, most));
    }

    private interface Work<T> {
        T run(InboxTable db) throws SQLException;
    }

    private <T> T administer(String what, Work<T> work) {
        try {
            return transactions.run(db -> work.run(InboxTable.begin(db, IDLE)));
        } catch (Exception error) {
            throw new IllegalStateException(
                    "expected to " + what + " the table ticketrail_inbox, but " + error.getMessage(), error);
        }
    }

    @Override
    StepRecord.Changed change(String key, StepRecord.Change change) {
        return inTransaction(IDLE, db -> db.change(key, change));
    }

    /** Commits what returns, and rolls back what throws. PostgreSQL ends a transaction that stands still for {@code idle}. */
    <T> T inTransaction(Duration idle, Function<InboxTable, T> work) {
        AtomicBoolean isCommitting = new AtomicBoolean();
        try {
            return transactions.run(db -> {
                try {
                    T result = work.apply(InboxTable.begin(db, idle));
                    isCommitting.set(true);
                    return result;
                } catch (TaskException error) {
                    // A pool would keep a connection to a former primary, which answers but is read-only.
                    if (InboxTable.isReadOnly(error) && !InboxTable.isWritable(db)) {
                        db.abort(Runnable::run);
                    }
                    throw error;
                }
            });
        } catch (TaskException verdict) {
            // The inbox has just written, so "read-only" is then of another transaction, in a framework's callback.
            boolean isOutage = isCommitting.get() && InboxTable.isOutage(verdict) && !InboxTable.isReadOnly(verdict);
            throw isOutage ? InboxTable.failed(verdict) : verdict;
        } catch (Exception error) {
            throw isCommitting.get() ? InboxTable.commitFailed(error) : InboxTable.failed(error);
        }
    }
}
