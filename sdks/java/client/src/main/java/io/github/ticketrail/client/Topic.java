package io.github.ticketrail.client;

import io.github.ticketrail.client.Outgoing.Operation;
import io.github.ticketrail.v1.PublishRequest;

/** A topic. It copies each event to the queues that subscribe to it. Topics are created with {@code rail apply}. */
public final class Topic {
    private final TicketrailClient client;
    private final String name;

    Topic(TicketrailClient client, String name) {
        this.client = client;
        this.name = name;
    }

    /** Returns the topic's name. */
    public String name() {
        return name;
    }

    /** Publishes an event. */
    public Published publish(Event event) {
        record Result(int copies, boolean isDuplicate) implements Published {}
        PublishRequest.Builder request = PublishRequest.newBuilder().setNamespace(client.namespace()).setTopic(name);
        var published = client.wire.hooks.direct(Operation.PUBLISH, name, 1,
                headers -> client.sharing.publish(request.addEvents(headers.addTo(event.toWire(client.wire))).build()).getPublished());
        return new Result(published.getCopies(), published.getDuplicate());
    }
}
