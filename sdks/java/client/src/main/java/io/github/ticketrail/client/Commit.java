package io.github.ticketrail.client;

import io.github.ticketrail.v1.CommitRequest;
import io.github.ticketrail.v1.Enqueue;
import io.github.ticketrail.v1.Publish;
import io.github.ticketrail.v1.SagaPart;
import java.util.ArrayList;
import java.util.List;
import java.util.function.BiConsumer;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * Changes that happen together or not at all. Pass it to {@link TicketrailClient#commit}, or return it from a handler to make the
 * changes together with the ack. Each method adds to this commit and returns it. Bodies are encoded when it is sent.
 */
public final class Commit {
    private final List<BiConsumer<Wire, CommitRequest.Builder>> parts = new ArrayList<>();

    private Commit() {}

    /** Returns an empty commit. */
    public static Commit create() {
        return new Commit();
    }

    /** Sends a body or a {@link Message}, as {@link Queue#send} does. */
    public Commit enqueue(String queue, Object message) {
        Message part = Message.from(message);
        parts.add((wire, commit) -> commit.addEnqueue(Enqueue.newBuilder().setQueue(queue).setMessage(part.toWire(wire))));
        return this;
    }

    /** Publishes an event, as {@link Topic#publish} does. */
    public Commit publish(String topic, Event event) {
        parts.add((wire, commit) -> commit.addPublish(Publish.newBuilder().setTopic(topic).setEvent(event.toWire(wire))));
        return this;
    }

    /** Starts a saga, as {@link Saga#start(String, Object)} does. */
    public Commit start(String definition, String id, Object input) {
        return start(definition, id, input, StartOptions.create());
    }

    /** Starts a saga, as {@link Saga#start(String, Object, StartOptions)} does. */
    public Commit start(String definition, String id, Object input, StartOptions options) {
        return saga(wire -> SagaPart.newBuilder().setStart(options.toWire(wire, definition, id, input)));
    }

    /** Completes a step, as {@link Saga#signal(String, String, Object)} does. */
    public Commit signal(String definition, String id, String step, @Nullable Object output) {
        return saga(wire -> SagaPart.newBuilder().setComplete(wire.signal(definition, id, step, output)));
    }

    /** Fails a step, as {@link Saga#fail} does. */
    public Commit fail(String definition, String id, String step, String code, String text) {
        return saga(wire -> SagaPart.newBuilder().setComplete(wire.fail(definition, id, step, code, text)));
    }

    /** Cancels a saga, as {@link Saga#cancel} does. */
    public Commit cancel(String definition, String id, String reason) {
        return saga(wire -> SagaPart.newBuilder().setCancel(wire.cancel(definition, id, reason)));
    }

    private Commit saga(Function<Wire, SagaPart.Builder> part) {
        parts.add((wire, commit) -> commit.addSaga(part.apply(wire)));
        return this;
    }

    int size() {
        return parts.size();
    }

    CommitRequest toWire(Wire wire) {
        CommitRequest.Builder commit = CommitRequest.newBuilder().setNamespace(wire.namespace);
        parts.forEach(part -> part.accept(wire, commit));
        return commit.build();
    }
}
