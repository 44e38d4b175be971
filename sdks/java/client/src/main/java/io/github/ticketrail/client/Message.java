package io.github.ticketrail.client;

import io.github.ticketrail.v1.NewMessage;
import java.time.Duration;
import java.util.Objects;

/** A body with options, for {@link Queue#send} and {@link Commit#enqueue}. Each option changes and returns this message. */
public final class Message {
    private final Object body;
    private final NewMessage.Builder options = NewMessage.newBuilder();

    private Message(Object body) {
        this.body = Objects.requireNonNull(body, "expected a body, but it is null");
    }

    /** Returns a message with this body. A {@code byte[]} is sent as it is, and anything else as JSON. */
    public static Message of(Object body) {
        return new Message(body);
    }

    /** Makes the message ready only after this time, at most 366 days. */
    public Message delay(Duration delay) {
        options.setDelay(Wire.duration(delay));
        return this;
    }

    /** Sets the group. The messages of a group are delivered one at a time, in order. */
    public Message group(String group) {
        options.setGroup(Wire.optionalId("a group", group));
        return this;
    }

    /** Sets an idempotency key. While the queue remembers it, another message with the same one is not added. */
    public Message dedupId(String dedupId) {
        options.setDedupId(Wire.optionalId("a dedup id", dedupId));
        return this;
    }

    /** Sets the priority, 0 to 9; 9 is the highest. Default: 4. */
    public Message priority(int priority) {
        options.setPriority(Settings.within("a priority", priority, 0, 9));
        return this;
    }

    /** Sets after how many failures the message is dead-lettered, 1 to 100; 0 means never. Default: the queue's. */
    public Message maxAttempts(int attempts) {
        options.setRetry(options.getRetry().toBuilder().setMaxAttempts(Settings.within("a number of attempts", attempts, 0, 100)));
        return this;
    }

    /** Sets the backoff, which doubles from {@code base} up to {@code cap}; both are 1 ms to 1 day. Default: the queue's. */
    public Message backoff(Duration base, Duration cap) {
        Settings.within("a backoff", base, Duration.ofMillis(1), Duration.ofDays(1));
        Settings.within("a longest backoff", cap, base, Duration.ofDays(1));
        options.setRetry(options.getRetry().toBuilder().setBackoffBase(Wire.duration(base)).setBackoffCap(Wire.duration(cap)));
        return this;
    }

    /** Sets a header. */
    public Message header(String name, String value) {
        options.putHeaders(name, value);
        return this;
    }

    /** Sets the message's type, such as {@code order.placed}. */
    public Message type(String type) {
        options.setType(type);
        return this;
    }

    /** Sets the body's media type. Default: {@code application/json}, and none for a {@code byte[]}. */
    public Message contentType(String contentType) {
        options.setContentType(contentType);
        return this;
    }

    static Message from(Object messageOrBody) {
        return messageOrBody instanceof Message message ? message : of(messageOrBody);
    }

    NewMessage toWire(Wire wire) {
        return options.clone()
                .setBody(wire.bodies.encode(body))
                .setContentType(Bodies.contentType(options.getContentType(), body))
                .putAllHeaders(wire.tracing.headersFor(options.getHeadersMap()))
                .build();
    }
}
