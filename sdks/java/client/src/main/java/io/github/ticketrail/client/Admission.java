package io.github.ticketrail.client;

import io.github.ticketrail.client.Renewable.Version;
import java.lang.System.Logger.Level;
import org.jspecify.annotations.Nullable;

/** Whether the server has let a worker in. From then on, the worker waits out a token that is late. Only its receiver uses this. */
final class Admission {
    private boolean isAdmitted;
    private boolean hasWarned;
    private @Nullable Version<String> denied;

    boolean isAdmitted() {
        return isAdmitted;
    }

    void onAccepted() {
        if (hasWarned) {
            Log.LOG.log(Level.WARNING, "the worker's token is accepted again");
        }
        isAdmitted = true;
        hasWarned = false;
        denied = null;
    }

    boolean outlasts(Refusal refusal, Version<String> token, boolean isLatest) {
        if (refusal.isDenied()) {
            // That also ends a long poll whose token was revoked meanwhile. A repeat tells the two apart.
            boolean isFirst = !token.equals(denied);
            isAdmitted = true;
            denied = token;
            return isFirst;
        }
        if (isAdmitted && isLatest && !hasWarned) {
            hasWarned = true;
            Log.LOG.log(Level.WARNING, "the worker's token is refused, so it waits for a new one: " + refusal.text());
        }
        return isAdmitted;
    }
}
