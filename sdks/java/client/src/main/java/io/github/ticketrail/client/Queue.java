package io.github.ticketrail.client;

import io.github.ticketrail.client.Outgoing.Operation;
import io.github.ticketrail.v1.DedupRef;
import io.github.ticketrail.v1.EnqueueRequest;
import io.github.ticketrail.v1.EnqueueResult;
import io.github.ticketrail.v1.Enqueued;
import io.github.ticketrail.v1.FirstMessage;
import io.github.ticketrail.v1.GetQueueRequest;
import io.github.ticketrail.v1.MessageRef;
import io.github.ticketrail.v1.QueueStats;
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
        return client.wire.hooks.direct(Operation.SEND, name, 1,
                headers -> sent(client.sharing.enqueue(request(List.of(message), headers)).getEnqueued()));
    }

    /**
     * Sends up to 1,000 bodies or {@link Message}s in one request, of 4 MiB at most. Each has its own result, in order: look at
     * them, since a refused message does not fail the call.
     */
    public List<SendResult> sendMany(List<?> messages) {
        if (messages.isEmpty()) {
            return List.of();
        }
        return client.wire.hooks.direct(Operation.SEND, name, messages.size(),
                headers -> client.calls.enqueue(request(messages, headers)).stream().map(Queue::result).toList());
    }

    /** Returns the message that was sent to this queue with this dedup id. Nothing is sent. */
    public QueuedMessage messageWithDedupId(String dedupId) {
        DedupRef.Builder dedup = DedupRef.newBuilder().setQueue(name).setDedupId(Wire.distinct("a dedup id", dedupId));
        return new QueuedMessage(client, MessageRef.newBuilder().setDedup(dedup).build());
    }

    /** Returns how many messages the queue has now. If there is no such queue, it is refused with {@code QUEUE_NOT_FOUND}. */
    public QueueCounts counts() {
        record Counts(long ready, long delayed, long blocked, long leased) implements QueueCounts {}
        GetQueueRequest request = GetQueueRequest.newBuilder().setNamespace(client.namespace()).setQueue(name).build();
        QueueStats stats = client.calls.getQueue(request).getQueue().getStats();
        return new Counts(stats.getReady(), stats.getDelayed(), stats.getBlocked(), stats.getLeased());
    }

    /** Returns the builder of a worker that decodes each body as {@code type}, and calls {@code handler}. */
    public <T> Worker.Builder worker(Class<T> type, Handler<T> handler) {
        return worker(TypeRef.of(type), handler);
    }

    /** As {@link #worker(Class, Handler)}, for a generic type. */
    public <T> Worker.Builder worker(TypeRef<T> type, Handler<T> handler) {
        return new Worker.Builder(client, name, type, handler);
    }

    /**
     * As {@link #worker(Class, Handler)}, but the handler's changes in the database and the marker that its message is done are one
     * transaction. A message that comes again is acked with its first output and commit, and the handler does not run. The
     * timeout is 60 s unless you set one. The worker deletes {@linkplain PostgresInbox#keepMarkers old markers}.
     */
    public <T> Worker.Builder workerInTransaction(PostgresInbox inbox, Class<T> type, DatabaseHandler<T> handler) {
        return workerInTransaction(inbox, TypeRef.of(type), handler);
    }

    /** As {@link #workerInTransaction(PostgresInbox, Class, DatabaseHandler)}, for a generic type. */
    public <T> Worker.Builder workerInTransaction(PostgresInbox inbox, TypeRef<T> type, DatabaseHandler<T> handler) {
        return new Worker.Builder(client, name, inbox, type, handler);
    }

    private EnqueueRequest request(List<?> messages, Headers headers) {
        EnqueueRequest.Builder request = EnqueueRequest.newBuilder().setNamespace(client.namespace()).setQueue(name);
        messages.forEach(message -> request.addMessages(headers.addTo(Message.from(message).toWire(client.wire))));
        return request.build();
    }

    private static Sent sent(Enqueued enqueued) {
        record Result(String id, boolean isDuplicate, Optional<Sent.First> first) implements Sent {}
        return new Result(enqueued.getMessageId(), enqueued.getDuplicate(),
                enqueued.getDuplicate() ? Optional.of(first(enqueued.getFirst())) : Optional.empty());
    }

    private static Sent.First first(FirstMessage first) {
        record Result(Sent.First.State state, String deadLetterQueue, String deadLetterReason) implements Sent.First {}
        Sent.First.State state = switch (first.getState()) {
            case FIRST_STATE_DELAYED -> Sent.First.State.DELAYED;
            case FIRST_STATE_READY -> Sent.First.State.READY;
            case FIRST_STATE_BLOCKED -> Sent.First.State.BLOCKED;
            case FIRST_STATE_LEASED -> Sent.First.State.LEASED;
            case FIRST_STATE_ACKED -> Sent.First.State.ACKED;
            case FIRST_STATE_DEAD_LETTERED -> Sent.First.State.DEAD_LETTERED;
            case FIRST_STATE_EXPIRED -> Sent.First.State.EXPIRED;
            case FIRST_STATE_DROPPED -> Sent.First.State.DROPPED;
            case FIRST_STATE_UNSPECIFIED, UNRECOGNIZED -> Sent.First.State.UNKNOWN;
        };
        String reason = switch (first.getDeadLetterReason()) {
            case DEAD_LETTER_REASON_ATTEMPTS -> "attempts";
            case DEAD_LETTER_REASON_REJECTED -> "rejected";
            case DEAD_LETTER_REASON_EXPIRED -> "expired";
            case DEAD_LETTER_REASON_GROUP -> "group";
            case DEAD_LETTER_REASON_HELD -> "held";
            case DEAD_LETTER_REASON_UNSPECIFIED, UNRECOGNIZED -> "";
        };
        return new Result(state, first.getDeadLetterQueue(), reason);
    }

    private static SendResult result(EnqueueResult item) {
        record Result(Optional<Sent> sent, Optional<RefusedException> refusal) implements SendResult {}
        return item.hasEnqueued()
                ? new Result(Optional.of(sent(item.getEnqueued())), Optional.empty())
                : new Result(Optional.empty(), Optional.of(Refusal.of(item.getError()).exception()));
    }
}
