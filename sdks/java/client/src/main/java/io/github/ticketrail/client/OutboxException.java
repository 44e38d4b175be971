package io.github.ticketrail.client;

/** The database has refused a row of the {@link Outbox} or its tables, or did not answer. The cause is the driver's exception. */
public final class OutboxException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    OutboxException(String text, Throwable cause) {
        super(text, cause);
    }
}
