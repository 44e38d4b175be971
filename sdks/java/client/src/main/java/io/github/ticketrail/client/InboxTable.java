package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import io.github.ticketrail.client.StepRecord.State;
import io.github.ticketrail.client.internal.DirectCalls;
import java.io.Flushable;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.sql.Types;
import java.time.Duration;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.time.ZoneOffset;
import java.util.Locale;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/** The inbox's statements, in one transaction. They are those of the other SDKs. */
record InboxTable(Connection connection, Duration lockWait, Flushable pending, AtomicReference<@Nullable Scope> handlersScope) {
    /** How long the database may take for a statement that waits for no lock. A firewall can forget a connection. */
    static final Duration SILENCE = Duration.ofSeconds(15);
    /** The rows of processed markers and those of sagas, as the index {@code ticketrail_inbox_age} names them. */
    static final String MARKERS = "starts_with(key, '|')";
    static final String SAGAS = "NOT " + MARKERS;

    /** How long the inbox may stand still between two statements of its own. */
    private static final Duration IDLE = Duration.ofSeconds(60);
    /** Locks the record, and returns it. A new one has the state {@code new}. */
    private static final String LOCK = """
            INSERT INTO ticketrail_inbox AS inbox (key, state) VALUES (?, 'new')
            ON CONFLICT (key) DO UPDATE SET epoch = inbox.epoch
            RETURNING state, repeated, epoch, result, undoing_since, changed_at, clock_timestamp()""";
    /** The row exists. But an UPDATE would search for it, which makes unrelated SERIALIZABLE transactions conflict. */
    private static final String WRITE = """
            INSERT INTO ticketrail_inbox (state, repeated, epoch, result, undoing_since, changed_at, key)
            VALUES (?, ?, ?, ?, ?, ?, ?)
            ON CONFLICT (key) DO UPDATE SET (state, repeated, epoch, result, undoing_since, changed_at) =
            (excluded.state, excluded.repeated, excluded.epoch, excluded.result, excluded.undoing_since, excluded.changed_at)""";
    private static final String FORGET = """
            WITH deleted AS (DELETE FROM ticketrail_inbox WHERE NOT starts_with(key, '|') AND changed_at < now() - make_interval(secs => ?)
            AND (state IN ('failed', 'done', 'undone') OR changed_at < now() - interval '400 days') RETURNING key)
            SELECT count(*) FROM deleted WHERE split_part(key, '|', 4) !~ '^(saga|undo)'""";
    @SuppressWarnings("InlineFormatString") // The SQL statements are kept together.
    private static final String PRUNE = """
            DELETE FROM ticketrail_inbox WHERE key = ANY (ARRAY(SELECT key FROM ticketrail_inbox
            WHERE %s AND changed_at < now() - make_interval(secs => ?) LIMIT %s FOR UPDATE SKIP LOCKED))""";
    private static final String ROLLED_BACK = "expected a handler that throws the error of its failed statement, "
            + "but it went on, and its changes are rolled back; give a statement that may fail a savepoint";
    private static final String ENDED = "expected a handler that leaves its transaction open, but it has ended it";
    private static final String CLOSED = "expected a handler that leaves its connection open, but it is closed";
    /**
     * Makes a handler's own COMMIT fail and roll back: PostgreSQL runs the query of such a cursor when it commits, and this one
     * fails. The cursor ends with its transaction, so closing it also shows that the transaction is still the same.
     */
    private static final String OPEN_GUARD = """
            DECLARE ticketrail_guard NO SCROLL CURSOR WITH HOLD FOR
            SELECT current_setting('a handler must not commit the transaction of the Ticketrail inbox')""";
    private static final String CLOSE_GUARD = "CLOSE ticketrail_guard";
    /** A handler may set another search path or role. The inbox writes under its own. */
    private static final String SAVE_SETTINGS = """
            SELECT set_config('ticketrail.search_path', current_setting('search_path'), true),
            set_config('ticketrail.role', current_setting('role'), true)""";
    private static final String CHANGED_SETTINGS = """
            SELECT current_setting('search_path'), current_setting('role') WHERE (current_setting('search_path'), current_setting('role'))
            <> (current_setting('ticketrail.search_path'), current_setting('ticketrail.role'))""";
    private static final String AFTER_HANDLER = Schemas.read("after-handler.sql");
    private static final String SET_SETTINGS = "SELECT set_config('search_path', ?, true), set_config('role', ?, true)";
    private static final String READ_ONLY = "25006";
    /**
     * The beginnings of the SQLSTATEs that no message is to blame for. All SDKs have this table. It lacks 53200 and 53400, since one
     * statement can use up the locks, the memory or the temporary files, and would do so at each attempt.
     */
    private static final Set<String> OUTAGES = Set.of("080", READ_ONLY, "530", "531", "533", "57P", "58", "XX");
    private static final String CONNECTION_CLOSED = "08003";
    private static final String IN_FAILED_TRANSACTION = "25P02";
    private static final String NO_SUCH_CURSOR = "34000";
    /** A prepared statement is missing, or exists already. */
    private static final Set<String> UNPREPARED = Set.of("26000", "42P05");
    /** The database's encoding lacks a character, or the text has a NUL. */
    private static final Set<String> NOT_STORABLE = Set.of("22P05", "22021");

    interface Sql<T extends @Nullable Object> {
        T run() throws SQLException;
    }

    /** The settings that decide which tables a statement finds, and may change. */
    record Scope(String searchPath, String role) {}

    /** Commits what returns, and rolls back what throws. Each failure comes out as a {@link TaskException}. */
    static <T> T inTransaction(Transactions transactions, Transactions.Work<T> work) {
        AtomicBoolean isCommitting = new AtomicBoolean();
        try {
            return transactions.run(db -> {
                try {
                    T result = work.run(db);
                    isCommitting.set(true);
                    return result;
                } catch (TaskException error) {
                    // A pool would keep a connection to a former primary, which answers but is read-only.
                    if (isReadOnly(error) && !isWritable(db)) {
                        db.abort(Runnable::run);
                    }
                    throw error;
                }
            });
        } catch (TaskException verdict) {
            // The inbox has just written, so "read-only" is then of another transaction, in a framework's callback.
            throw isCommitting.get() && isOutage(verdict) && !isReadOnly(verdict) ? failed(verdict) : verdict;
        } catch (Exception error) {
            throw isCommitting.get() ? commitFailed(error) : failed(error);
        }
    }

    /**
     * Sets up a new transaction for a handler. PostgreSQL ends it after {@code idle} without a statement, which frees its records.
     * {@code pending} writes the changes that a framework holds back.
     */
    static InboxTable begin(Connection connection, Duration idle, Flushable pending) throws SQLException {
        return begin(connection, "", idle, pending);
    }

    /** Sets up a new transaction in which only the inbox works. It never has a serialization failure. */
    static InboxTable beginOwn(Connection connection) throws SQLException {
        return begin(connection, "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; ", IDLE, () -> {});
    }

    private static InboxTable begin(Connection connection, String level, Duration idle, Flushable pending) throws SQLException {
        InboxTable db = new InboxTable(connection, idle.plus(SILENCE), pending, new AtomicReference<>());
        // A record that PostgreSQL forgets in a crash would have a step carried out twice, or not undone.
        db.execute(SILENCE, level + "SET LOCAL idle_in_transaction_session_timeout = " + millis(idle) + "; "
                + "SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'");
        return db;
    }

    long forget(Duration keep) throws SQLException {
        try (PreparedStatement delete = connection.prepareStatement(FORGET)) {
            delete.setDouble(1, keep.toMillis() / 1e3);
            try (ResultSet steps = delete.executeQuery()) {
                steps.next();
                return steps.getLong(1);
            }
        }
    }

    int prune(String rows, Duration keep, int most) throws SQLException {
        try (PreparedStatement delete = connection.prepareStatement(PRUNE.formatted(rows, most))) {
            delete.setDouble(1, keep.toMillis() / 1e3);
            return within(connection, lockWait, delete::executeUpdate);
        }
    }

    StepRecord.Changed change(String key, StepRecord.Change change) {
        try {
            String stored = storable(key);
            StepRecord.Changed locked = within(connection, lockWait, () -> lock(stored));
            StepRecord record = change.apply(locked.record(), locked.now());
            within(connection, SILENCE, () -> write(stored, record));
            return new StepRecord.Changed(record, locked.now());
        } catch (SQLException error) {
            throw failed(error);
        }
    }

    /** Runs a handler, and makes sure that it leaves the transaction open. */
    @Nullable Object guarded(Task task, Callable<@Nullable Object> handler) throws Exception {
        try (StatementCanceller statements = new StatementCanceller(connection, task)) {
            task.cancellation.include(statements);
            task.hideEarlierProgress();
            return withGuard(handler);
        }
    }

    private @Nullable Object withGuard(Callable<@Nullable Object> handler) throws Exception {
        guard(OPEN_GUARD + "; " + SAVE_SETTINGS);
        Object result;
        try {
            result = DirectCalls.inInbox(handler);
        } catch (Exception error) {
            if (TaskException.within(error) != null || !isOutage(error) || isOfAnotherTransaction(error)) {
                throw error;
            }
            // The statement that finds a connection lost has another state. So the handler has closed it, or has ignored that error.
            boolean usedClosed = Causes.sqlState(error).equals(CONNECTION_CLOSED) && connection.isClosed();
            throw usedClosed ? TaskException.retry("ROLLED_BACK", CLOSED).because(error) : failed(error);
        }
        if (connection.isClosed()) {
            throw TaskException.retry("ROLLED_BACK", CLOSED);
        }
        handlersScope.set(closeGuard());
        if (handlersScope.get() != null) {
            // The next statement runs the deferred checks, which must see all of the handler's changes.
            pending.flush();
        }
        try {
            execute(lockWait, AFTER_HANDLER);
        } catch (SQLException error) {
            throw commitFailed(error);
        }
        return result;
    }

    /** Returns the handler's settings, if it has changed one. */
    private @Nullable Scope closeGuard() {
        try (Statement statement = connection.createStatement()) {
            within(connection, SILENCE, () -> statement.execute(CLOSE_GUARD + "; " + CHANGED_SETTINGS));
            statement.getMoreResults();
            ResultSet changed = statement.getResultSet();
            return changed.next() ? new Scope(changed.getString(1), changed.getString(2)) : null;
        } catch (SQLException error) {
            throw failed(error);
        }
    }

    /** Follows the inbox's last statement. A framework's callbacks before the commit belong to the handler, and get its settings. */
    void end() throws SQLException {
        Scope scope = handlersScope.get();
        if (scope != null) {
            try (PreparedStatement set = connection.prepareStatement(SET_SETTINGS)) {
                set.setString(1, scope.searchPath);
                set.setString(2, scope.role);
                within(connection, SILENCE, set::execute);
            }
        }
    }

    /** Whether a "read-only" error is not of this transaction, which it would have aborted, but of one that the handler began. */
    private boolean isOfAnotherTransaction(Exception error) {
        return isReadOnly(error) && isWritable(connection);
    }

    private static boolean isReadOnly(Throwable error) {
        return Causes.sqlState(error).equals(READ_ONLY);
    }

    /** False also if the transaction is aborted, or does not answer. */
    private static boolean isWritable(Connection connection) {
        try (Statement statement = connection.createStatement();
                ResultSet readOnly = within(connection, SILENCE, () -> statement.executeQuery("SHOW transaction_read_only"))) {
            return readOnly.next() && readOnly.getString(1).equals("off");
        } catch (SQLException aborted) {
            return false;
        }
    }

    private void guard(String sql) {
        try {
            execute(SILENCE, sql);
        } catch (SQLException error) {
            throw failed(error);
        }
    }

    private StepRecord.Changed lock(String key) throws SQLException {
        try (PreparedStatement lock = connection.prepareStatement(LOCK)) {
            lock.setString(1, key);
            try (ResultSet row = lock.executeQuery()) {
                row.next();
                State state = state(row.getString(1));
                byte[] bytes = row.getBytes(4);
                ByteString result = bytes != null ? ByteString.copyFrom(bytes) : state == State.DONE ? ByteString.EMPTY : null;
                Instant since = state == State.UNDOING ? instant(row, 5) : null;
                StepRecord record = new StepRecord(state, row.getBoolean(2), row.getLong(3), result, since, instant(row, 6));
                return new StepRecord.Changed(record, instant(row, 7));
            }
        }
    }

    private static State state(String name) throws SQLException {
        try {
            return State.valueOf(name.toUpperCase(Locale.ROOT));
        } catch (IllegalArgumentException newer) {
            throw new SQLException("it has a record with the unknown state " + name, newer);
        }
    }

    private static Instant instant(ResultSet row, int column) throws SQLException {
        OffsetDateTime time = row.getObject(column, OffsetDateTime.class);
        return time == null ? Instant.EPOCH : time.toInstant();
    }

    private int write(String key, StepRecord record) throws SQLException {
        try (PreparedStatement write = connection.prepareStatement(WRITE)) {
            Instant since = record.undoingSince();
            write.setString(1, record.state().name().toLowerCase(Locale.ROOT));
            write.setBoolean(2, record.repeated());
            write.setLong(3, record.epoch());
            write.setBytes(4, record.result() == null ? null : record.result().toByteArray());
            write.setObject(5, since == null ? null : since.atOffset(ZoneOffset.UTC), Types.TIMESTAMP_WITH_TIMEZONE);
            write.setObject(6, record.changedAt().atOffset(ZoneOffset.UTC));
            write.setString(7, key);
            return write.executeUpdate();
        }
    }

    /** The key as it is stored: with escapes, if the encoding of the database lacks one of its characters. */
    private String storable(String key) throws SQLException {
        if (key.chars().allMatch(unit -> unit > 0 && unit < 0x80)) {
            return key;
        }
        String stored = key;
        execute(SILENCE, "SAVEPOINT ticketrail_key");
        try (PreparedStatement select = connection.prepareStatement("SELECT ?::text")) {
            select.setString(1, key);
            within(connection, SILENCE, select::execute);
        } catch (SQLException error) {
            if (!NOT_STORABLE.contains(String.valueOf(error.getSQLState()))) {
                throw error;
            }
            stored = escape(key);
        }
        execute(SILENCE, "ROLLBACK TO ticketrail_key; RELEASE ticketrail_key");
        return stored;
    }

    /** A backslash, which no namespace has, and then the key as Rust's {@code str::escape_default} writes it. */
    static String escape(String key) {
        return key.codePoints().mapToObj(point -> switch (point) {
            case '\t' -> "\\t";
            case '\r' -> "\\r";
            case '\n' -> "\\n";
            case '\\', '\'', '"' -> "\\" + (char) point;
            default -> point >= ' ' && point <= '~' ? Character.toString(point) : "\\u{" + Integer.toHexString(point) + "}";
        }).collect(Collectors.joining("", "\\", ""));
    }

    private boolean execute(Duration limit, String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            return within(connection, limit, () -> statement.execute(sql));
        }
    }

    /** Waits for the database, but not for ever. The handler's statements keep the connection's own timeout. */
    static <T extends @Nullable Object> T within(Connection connection, Duration limit, Sql<T> sql) throws SQLException {
        int own = connection.getNetworkTimeout();
        connection.setNetworkTimeout(Runnable::run, millis(limit));
        try {
            return sql.run();
        } finally {
            if (!connection.isClosed()) {
                connection.setNetworkTimeout(Runnable::run, own);
            }
        }
    }

    /** 0 would mean "never". */
    private static int millis(Duration duration) {
        return Math.clamp(Time.nanos(duration) / Time.MILLISECOND, 1, Integer.MAX_VALUE);
    }

    /** An error of the inbox counts no failure, unless the handler has caused it: nothing is wrong with the message. */
    private static TaskException failed(Exception error) {
        String state = Causes.sqlState(error);
        if (state.equals(IN_FAILED_TRANSACTION) || state.equals(NO_SUCH_CURSOR)) {
            return TaskException.retry("ROLLED_BACK", state.equals(NO_SUCH_CURSOR) ? ENDED : ROLLED_BACK);
        }
        String hint = UNPREPARED.contains(state) ? "; behind a pooler, give the driver prepareThreshold=0" : "";
        return TaskException.unavailable("expected the store of the inbox to answer, but " + error.getMessage() + hint)
                .because(error);
    }

    /** Deferred checks, a lock that came too late, and the changes that a framework writes at the commit are the handler's. */
    private static TaskException commitFailed(Exception error) {
        String state = Causes.sqlState(error);
        if (state.isEmpty() || isOutage(error) || state.equals(IN_FAILED_TRANSACTION) || UNPREPARED.contains(state)) {
            return failed(error);
        }
        return TaskException.retry(state, String.valueOf(error.getMessage())).because(error);
    }

    private static boolean isOutage(Throwable error) {
        return OUTAGES.stream().anyMatch(Causes.sqlState(error)::startsWith);
    }
}
