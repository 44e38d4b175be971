package io.github.ticketrail.client;

import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;

/** A call, as a {@link Hook} sees it. */
public final class Outgoing {
    /** What a call does. Its text is in lower case. */
    public enum Operation {
        /** Sends messages to a queue. */
        SEND,
        /** Publishes an event. */
        PUBLISH,
        /** Starts a saga. */
        START,
        /** Completes or fails a step of a saga. */
        SIGNAL,
        /** Cancels a saga. */
        CANCEL,
        /** Makes several changes at once. */
        COMMIT;

        @Override
        public String toString() {
            return name().toLowerCase(Locale.ROOT);
        }
    }

    /** How a change reaches the cluster. Its text is in lower case. */
    public enum Via {
        /** By a call. */
        DIRECT,
        /** As a row of the {@link Outbox}. */
        OUTBOX,
        /** Later, with the ack of the handler that has returned it. */
        ACK;

        @Override
        public String toString() {
            return name().toLowerCase(Locale.ROOT);
        }
    }

    private final Operation operation;
    private final String destination;
    private final int count;
    private final Via via;
    final Map<String, String> headers = new HashMap<>();

    Outgoing(Operation operation, String destination, int count, Via via) {
        this.operation = operation;
        this.destination = destination;
        this.count = count;
        this.via = via;
    }

    /** Returns what the call does. */
    public Operation operation() {
        return operation;
    }

    /** Returns the queue, the topic or the saga's definition; empty for a commit. */
    public String destination() {
        return destination;
    }

    /** Returns how many messages, events and changes of sagas it has. */
    public int count() {
        return count;
    }

    /** Returns how it reaches the cluster. */
    public Via via() {
        return via;
    }

    /** Adds a header to each of its messages, events and starts. One that the caller has set stays. Call it before {@code next}. */
    public void header(String name, String value) {
        headers.put(Objects.requireNonNull(name, "expected the name of a header, but it is null"),
                Objects.requireNonNull(value, "expected the value of a header, but it is null"));
    }
}
