package io.github.ticketrail.client;

import io.github.ticketrail.client.internal.ChoosesTransactions;
import java.sql.SQLException;
import java.time.Duration;
import javax.sql.DataSource;

/**
 * An inbox in the table {@code ticketrail_inbox} of a PostgreSQL database. Any number of workers can share it, in any language.
 * Your program brings the JDBC driver, and a pool with a connection for each handler.
 *
 * <p>It works through a pooler in transaction mode. If that keeps no prepared statements, give the driver
 * {@code prepareThreshold=0}. Its transactions are on disk when they end, whatever the defaults of the database say.
 *
 * <p>A handler's transaction has the isolation level of its connection: that of your pool, or else the database's default. After a
 * serialization failure, the transaction and its handler run again, up to 20 times within the timeout.
 */
public final class PostgresInbox extends Inbox {
    final Transactions transactions;
    private final Pruning pruning = new Pruning();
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
     * Returns the SQL that creates or upgrades the table, for your own migrations. It is one statement, which Spring's scripts can
     * run too. The resource {@code io/github/ticketrail/client/install-inbox.sql} has the same one in dollar quotes.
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
     * Creates the table, or what it lacks. Several workers may call this at once.
     *
     * @throws IllegalStateException if the database refuses it, or does not answer
     */
    public void createTable() {
        administer("create", db -> Schemas.INBOX.install(db.connection()));
    }

    /**
     * Forgets the steps that last changed longer than {@code keep} ago, and returns how many. A participant does that by itself after
     * 400 days. To keep the table smaller, call this about once a day, with more than your longest saga plus the age of the oldest
     * backup that you would restore. Records of calls that did not end are kept for at least 400 days. Processed markers stay.
     *
     * @throws IllegalStateException if the database refuses it, or does not answer
     */
    public long forget(Duration keep) {
        Settings.within("a time to keep records", keep, Duration.ZERO, Duration.ofDays(36_500));
        return administer("clean", db -> db.forget(keep));
    }

    int pruneMarkers(int most) {
        return administer("clean", db -> db.prune(InboxTable.MARKERS, keepMarkers, most));
    }

    void keepPruningMarkers() {
        pruning.keepRunning(this::pruneMarkers);
    }

    void keepPruningSagas() {
        pruning.keepRunning(most -> administer("clean", db -> db.prune(InboxTable.SAGAS, StepRecord.LONGEST_KEPT, most)));
    }

    HandlerTransactions transactionsOf(Object handler) {
        return new HandlerTransactions(handler instanceof ChoosesTransactions own ? own.choose(transactions) : transactions);
    }

    private interface Work<T> {
        T run(InboxTable db) throws SQLException;
    }

    private <T> T administer(String what, Work<T> work) {
        try {
            return transactions.run(db -> work.run(InboxTable.beginOwn(db)));
        } catch (Exception error) {
            throw new IllegalStateException(
                    "expected to " + what + " the table ticketrail_inbox, but " + error.getMessage(), error);
        }
    }

    @Override
    StepRecord.Changed change(String key, StepRecord.Change change) {
        return InboxTable.inTransaction(transactions, db -> InboxTable.beginOwn(db).change(key, change));
    }
}
