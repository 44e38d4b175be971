package io.github.ticketrail.client;

import io.github.ticketrail.v1.EnqueueRequest;
import io.github.ticketrail.v1.EnqueueResult;
import io.github.ticketrail.v1.Enqueued;
import java.util.List;
import java.util.Optional;

/** A queue. It is created with its first message, unless its namespace forbids that. */
public final class Queue {
    private final TicketrailClient client;
    private final String name;

    Queue(TicketrailClient client, String name) {
        this.client = client;
        this.name = name;
    }

    /** Returns the queue's name. */
    public String name() {
        return name;
    }

    /**
     * Sends a body, or a {@link Message} with options. A {@code byte[]} is sent as it is, and any other body as JSON. If the
     * queue is full, this waits for room until the client's deadline.
     */
    public Sent send(Object message) {
        return sent(client.calls.enqueueOne(request(List.of(message))).getEnqueued());
    }

    /**
     * Sends up to 1,000 bodies or {@link Message}s in one request, of 4 MiB at most. Each has its own result, in order: look at
     * them, since a refused message does not fail the call.
     */
    public List<SendResult> sendMany(List<?> messages) {
        if (messages.isEmpty()) {
            return List.of();
        }
        return client.calls.enqueue(request(messages)).stream().map(Queue::result).toList();
    }

    /** Returns the builder of a worker that decodes each body as {@code type}, and calls {@code handler}. */
    public <T> Worker.Builder worker(Class<T> type, Handler<T> handler) {
        return worker(TypeRef.of(type), handler);
    }

    /** As {@link #worker(Class, Handler)}, for a generic type. */
    public <T> Worker.Builder worker(TypeRef<T> type, Handler<T> handler) {
        return new Worker.Builder(client, name, type, handler);
    }

    private EnqueueRequest request(List<?> messages) {
        EnqueueRequest.Builder request = EnqueueRequest.newBuilder().setNamespace(client.namespace()).setQueue(name);
        messages.forEach(message -> request.addMessages(Message.from(message).toWire(client.wire)));
        return request.build();
    }

    private static Sent sent(Enqueued enqueued) {
        record Result(String id, boolean isDuplicate) implements Sent {}
        return new Result(enqueued.getMessageId(), enqueued.getDuplicate());
    }

    private static SendResult result(EnqueueResult item) {
        record Result(Optional<Sent> sent, Optional<RefusedException> refusal) implements SendResult {}
        return item.hasEnqueued()
                ? new Result(Optional.of(sent(item.getEnqueued())), Optional.empty())
                : new Result(Optional.empty(), Optional.of(Refusal.of(item.getError()).exception()));
    }
}
