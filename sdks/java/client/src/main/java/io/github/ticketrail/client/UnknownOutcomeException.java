package io.github.ticketrail.client;

/** A call may have taken effect. Send again with the same dedup id, or start the saga with the same id. */
public final class UnknownOutcomeException extends TicketrailException {
    private static final long serialVersionUID = 1L;

    UnknownOutcomeException(String text) {
        super(text, "");
    }
}
