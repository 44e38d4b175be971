package io.github.ticketrail.client;

import io.github.ticketrail.v1.StartSagaRequest;
import java.time.Instant;

/** Options for the start of a saga. Each method changes and returns these options. */
public final class StartOptions {
    private final StartSagaRequest.Builder options = StartSagaRequest.newBuilder();

    private StartOptions() {}

    /** Returns the default options. */
    public static StartOptions create() {
        return new StartOptions();
    }

    /** Sets a header on every message of the saga. */
    public StartOptions header(String name, String value) {
        options.putHeaders(name, value);
        return this;
    }

    /** Sets the priority of the saga's messages, 0 to 9; 9 is the highest. Default: 4. */
    public StartOptions priority(int priority) {
        options.setPriority(Settings.within("a priority", priority, 0, 9));
        return this;
    }

    /** Adds a key by which the saga can be found, such as a customer's number; at most three. */
    public StartOptions searchKey(String key) {
        options.addSearchKeys(key);
        return this;
    }

    /** Cancels the saga if it has not reached its pivot by then. Default: the deadline of its definition. */
    public StartOptions deadline(Instant deadline) {
        options.setDeadline(Wire.timestamp(deadline));
        return this;
    }

    StartSagaRequest toWire(Wire wire, String definition, String id, Object input) {
        return options.clone()
                .setSaga(wire.key(definition, id))
                .setInput(wire.bodies.encode(input))
                .setContentType(Bodies.contentType("", input))
                .putAllHeaders(wire.tracing.headersFor(options.getHeadersMap()))
                .build();
    }
}
