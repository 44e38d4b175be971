package io.github.ticketrail.client;

/** No node accepted a call before its deadline, or before its thread was interrupted. Nothing happened: try again later. */
public final class UnavailableException extends TicketrailException {
    private static final long serialVersionUID = 1L;

    UnavailableException(String text, String reason) {
        super(text, reason);
    }
}
