package io.github.ticketrail.client.internal;

import io.github.ticketrail.client.RefusedException;
import io.github.ticketrail.client.TaskException;
import io.github.ticketrail.client.UnavailableException;
import io.github.ticketrail.client.UnknownOutcomeException;

/** Names a failure in spans and metrics. */
public final class ErrorTypes {
    private ErrorTypes() {}

    /** Returns the handler's code, the refusal's reason, or else the name of the exception's class. */
    public static String of(Throwable error) {
        if (error instanceof TaskException failure) {
            return failure.code().isEmpty() ? "UNAVAILABLE" : failure.code();
        } else if (error instanceof RefusedException refused && !refused.reason().isEmpty()) {
            return refused.reason();
        } else if (error instanceof UnavailableException) {
            return "UNAVAILABLE";
        } else if (error instanceof UnknownOutcomeException) {
            return "UNKNOWN_OUTCOME";
        }
        String name = error.getClass().getName();
        return name.substring(name.lastIndexOf('.') + 1);
    }
}
