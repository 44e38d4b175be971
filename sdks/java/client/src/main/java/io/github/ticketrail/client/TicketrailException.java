package io.github.ticketrail.client;

/** A call failed. The subclass says whether it took effect. */
public abstract sealed class TicketrailException extends RuntimeException
        permits RefusedException, UnavailableException, UnknownOutcomeException {
    private static final long serialVersionUID = 1L;

    private final String reason;

    TicketrailException(String text, String reason) {
        super(text);
        this.reason = reason;
    }

    /** Returns the server's reason, such as {@code QUEUE_FULL}; empty if it gave none. Newer servers may add reasons. */
    public String reason() {
        return reason;
    }
}
