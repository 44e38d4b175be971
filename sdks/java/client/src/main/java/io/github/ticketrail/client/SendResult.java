package io.github.ticketrail.client;

import java.util.Optional;

/** What became of one message of {@link Queue#sendMany}: it was sent or refused. Only the SDK implements this. */
public interface SendResult {
    /** Returns the message, unless it was refused. */
    Optional<Sent> sent();

    /** Returns why the message was refused, if it was. */
    Optional<RefusedException> refusal();

    /** Returns the message, or throws its refusal. */
    default Sent orThrow() {
        return sent().orElseThrow(() -> refusal().orElseThrow());
    }
}
