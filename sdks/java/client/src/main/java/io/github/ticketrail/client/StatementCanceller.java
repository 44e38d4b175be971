package io.github.ticketrail.client;

import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;

/** Cancels the statements of a handler in the inbox's transaction once it is told to stop. An interrupt does not reach the database. */
final class StatementCanceller implements AutoCloseable {
    /** The handler may begin another statement. */
    private static final long CANCEL_EVERY = Time.SECOND;
    private static final String DRIVER = "org.postgresql.PGConnection";

    private final Connection connection;
    private final Task task;
    private boolean isClosed;

    StatementCanceller(Connection connection, Task task) {
        this.connection = connection;
        this.task = task;
    }

    /** Returns at once. The interrupt comes second: on a virtual thread it closes the socket, and the driver then cancels nothing. */
    void start(Runnable interrupt) {
        Threads.daemon("ticketrail-cancel", () -> {
            boolean isInUse = cancel();
            interrupt.run();
            while (isInUse && Time.sleep(CANCEL_EVERY)) {
                isInUse = cancel();
            }
        }).start();
    }

    /** Returns whether the handler still has the connection. */
    private synchronized boolean cancel() {
        if (isClosed) {
            return false;
        }
        try {
            try {
                Class<?> driver = driver();
                driver.getMethod("cancelQuery").invoke(connection.unwrap(driver));
            } finally {
                if (task.cancellation.isHung()) {
                    discard();
                }
            }
        } catch (ReflectiveOperationException | SQLException | RuntimeException error) {
            Log.LOG.log(Level.DEBUG, "the statement of " + task.id() + " is not cancelled", error);
        }
        return !isClosed;
    }

    /** A handler that hangs may never give its connection back, so the pool gets its place now. */
    private void discard() throws SQLException {
        isClosed = true;
        connection.abort(Runnable::run);
        try {
            connection.close();
        } finally {
            task.connectionFreed.complete(null);
        }
    }

    private static Class<?> driver() throws ClassNotFoundException {
        try {
            return Class.forName(DRIVER);
        } catch (ClassNotFoundException elsewhere) {
            return Class.forName(DRIVER, false, Thread.currentThread().getContextClassLoader());
        }
    }

    /** Waits for a cancellation on its way, which could otherwise hit the next user of the connection. */
    @Override
    public synchronized void close() {
        isClosed = true;
    }
}
