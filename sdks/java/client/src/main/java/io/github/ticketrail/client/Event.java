package io.github.ticketrail.client;

import io.github.ticketrail.v1.NewEvent;
import java.util.Objects;

/** An event, for {@link Topic#publish} and {@link Commit#publish}. Each option changes and returns this event. */
public final class Event {
    private final Object body;
    private final NewEvent.Builder options = NewEvent.newBuilder();

    private Event(String type, Object body) {
        this.body = Objects.requireNonNull(body, "expected a body, but it is null");
        options.setType(type);
    }

    /** Returns an event of a type such as {@code order.placed}. A {@code byte[]} is sent as it is, and any other body as JSON. */
    public static Event of(String type, Object body) {
        return new Event(type, body);
    }

    /** Sets your own id. While the topic remembers it, another event with the same one is not published. */
    public Event id(String id) {
        options.setEventId(Wire.optionalId("the id of an event", id));
        return this;
    }

    /** Says what the event is about, such as an order number. Each queue delivers the events of one aggregate in order. */
    public Event aggregateId(String aggregateId) {
        options.setAggregateId(Wire.optionalId("an aggregate id", aggregateId));
        return this;
    }

    /** Sets the version of the aggregate after this event, as you count it. */
    public Event version(long version) {
        options.setVersion(version);
        return this;
    }

    /** Sets a tag, which subscriptions can filter by. */
    public Event tag(String name, String value) {
        options.putTags(name, value);
        return this;
    }

    /** Sets a header. */
    public Event header(String name, String value) {
        options.putHeaders(name, value);
        return this;
    }

    /** Sets the body's media type. Default: {@code application/json}, and none for a {@code byte[]}. */
    public Event contentType(String contentType) {
        options.setContentType(contentType);
        return this;
    }

    NewEvent toWire(Wire wire) {
        return options.clone()
                .setBody(wire.bodies.encode(body))
                .setContentType(Bodies.contentType(options.getContentType(), body))
                .putAllHeaders(wire.tracing.headersFor(options.getHeadersMap()))
                .build();
    }
}
