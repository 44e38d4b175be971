package io.github.ticketrail.client;

import io.github.ticketrail.v1.GetResponse;
import io.github.ticketrail.v1.MessageInfo;
import java.util.Optional;

/** How a message has ended: with an ack and its output, or as a dead letter. */
public final class MessageResult {
    /** Why a message is a dead letter. Only the SDK implements this. */
    public interface Failure {
        /** Returns the code of its last failure. If it never failed, this is the server's reason, such as {@code EXPIRED}. */
        String code();

        /** Returns the text of that failure. */
        String text();
    }

    private final GetResponse found;
    private final Bodies bodies;

    MessageResult(GetResponse found, Bodies bodies) {
        this.found = found;
        this.bodies = bodies;
    }

    /** Returns the failure of a dead letter; empty if the message was acked. */
    public Optional<Failure> failure() {
        record Last(String code, String text) implements Failure {}
        MessageInfo info = found.getMessage();
        if (found.hasOutcome()) {
            return Optional.empty();
        } else if (info.getHistoryCount() == 0) {
            String reason = info.getMessage().getDeadLetter().getReason().name();
            return Optional.of(new Last(reason.replace("DEAD_LETTER_REASON_", ""), ""));
        }
        var last = info.getHistory(info.getHistoryCount() - 1);
        return Optional.of(new Last(last.getCode(), last.getText()));
    }

    /**
     * Returns the handler's output, if it has one.
     *
     * @throws IllegalStateException if the message is a dead letter
     * @throws IllegalArgumentException if the output is no such type
     */
    public <T> Optional<T> output(Class<T> type) {
        return output(TypeRef.of(type));
    }

    /** As {@link #output(Class)}, for a generic type. */
    public <T> Optional<T> output(TypeRef<T> type) {
        if (!found.hasOutcome()) {
            throw new IllegalStateException("expected a message that was acked, but it is " + this);
        }
        return bodies.output(found.getOutcome().getOutput(), type);
    }

    @Override
    public String toString() {
        return failure().map(failure -> "dead-lettered with " + failure.code() + ": " + failure.text()).orElse("acked");
    }
}
