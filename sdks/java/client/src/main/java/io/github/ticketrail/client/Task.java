package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import io.github.ticketrail.v1.Delivery;
import io.github.ticketrail.v1.EventHeader;
import java.time.Instant;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/** What a handler gets beside the decoded body: the message, its counters, and whether to stop. */
public final class Task {
    private static final int PROGRESS_BYTES = 1 << 10;
    /** The relay names a row of the outbox in it: its UUID, a space, and its queue or topic. */
    private static final String ROW_HEADER = "ticketrail-row";

    final Delivery delivery;
    final Cancellation cancellation;
    final Wire wire;
    /** The UUID of the outbox's row that has sent the message to this queue. */
    final @Nullable String outboxRow;
    /** Completes when the handler holds no database connection any more. */
    final CompletableFuture<@Nullable Void> connectionFreed = new CompletableFuture<>();
    /** What tells the keys of this saga from those of an earlier one with its id. {@link Owner} sets it. */
    volatile String keySuffix = "";
    /** The last progress of this attempt; empty if there is none. */
    volatile ByteString progress = ByteString.EMPTY;
    private volatile boolean hidesEarlierProgress;

    Task(Delivery delivery, Cancellation cancellation, Wire wire) {
        var message = delivery.getMessage();
        String[] row = message.getHeadersOrDefault(ROW_HEADER, "").split(" ", 2);
        boolean isItsOwn = row.length == 2 && (message.hasEvent()
                ? row[1].equals(message.getEvent().getTopic()) && !message.getEvent().getReplayed()
                : row[1].equals(message.getQueue()));
        outboxRow = isItsOwn ? row[0] : null;
        // No handler may pass the header on.
        this.delivery = message.containsHeaders(ROW_HEADER)
                ? delivery.toBuilder().setMessage(message.toBuilder().removeHeaders(ROW_HEADER)).build() : delivery;
        this.cancellation = cancellation;
        this.wire = wire;
    }

    /** Returns the message's id. It is the same in each attempt. */
    public String id() {
        return delivery.getMessage().getId();
    }

    /** Returns the queue that the message came from. */
    public String queue() {
        return delivery.getMessage().getQueue();
    }

    /** Returns the type of the message or event; empty if it has none. */
    public String type() {
        return delivery.getMessage().getType();
    }

    /** Returns the body's media type; empty if it has none. */
    public String contentType() {
        return delivery.getMessage().getContentType();
    }

    /** Returns the headers. */
    public Map<String, String> headers() {
        return delivery.getMessage().getHeadersMap();
    }

    /** Returns the tags. */
    public Map<String, String> tags() {
        return delivery.getMessage().getTagsMap();
    }

    /** Returns the group, or the aggregate id of an event; empty if there is none. */
    public String group() {
        return delivery.getMessage().getGroup();
    }

    /** Returns the priority, 0 to 9. */
    public int priority() {
        return delivery.getMessage().getPriority();
    }

    /** Returns when the message was added to its queue, in cluster time. */
    public Instant enqueuedAt() {
        return Wire.instant(delivery.getMessage().getEnqueuedAt());
    }

    /** Returns how often the message was leased, this lease included. It can serve as a fencing token. */
    public int receiveCount() {
        return delivery.getReceiveCount();
    }

    /** Returns the failures counted in the queue's current failure window. */
    public int failures() {
        return delivery.getFailures();
    }

    /** Returns the event that the message is a copy of, if it was published to a topic. */
    public Optional<EventInfo> event() {
        record Header(String topic, String id, long version, long sequence, boolean isReplayed) implements EventInfo {}
        if (!delivery.getMessage().hasEvent()) {
            return Optional.empty();
        }
        EventHeader event = delivery.getMessage().getEvent();
        return Optional.of(
                new Header(event.getTopic(), event.getEventId(), event.getVersion(), event.getSequence(), event.getReplayed()));
    }

    /** Returns the step that the message is for, if it belongs to a saga. */
    public Optional<SagaDelivery> saga() {
        return delivery.hasSaga() ? Optional.of(new SagaDelivery(this)) : Optional.empty();
    }

    /**
     * Returns whether the handler was told to stop: its lease is lost, or its timeout or the worker's drain time is over. Its
     * thread is also interrupted then.
     */
    public boolean isStopRequested() {
        return cancellation.isCancelled();
    }

    /** Returns when the handler's timeout is over, if it has one. */
    public Optional<Instant> deadline() {
        return cancellation.deadline();
    }

    /**
     * Reports how far the work has come, and returns at once. The worker sends the latest value within about a second, and with a
     * failure, a hold or a release. Later attempts get it from {@link #earlierProgress}, and {@code rail msg get} shows it.
     *
     * @throws IllegalArgumentException unless it has 1 to 1,024 bytes when it is encoded like an output
     */
    public void reportProgress(Object progress) {
        ByteString bytes = wire.bodies.encode(progress);
        Settings.within("a progress with a size in bytes", bytes.size(), 1, PROGRESS_BYTES);
        this.progress = bytes;
    }

    /**
     * Returns the last progress that an earlier attempt has reported. What it reported just before a crash may be missing.
     * A handler in the inbox's transaction gets none, because the writes of its earlier attempts were rolled back.
     *
     * @throws TaskException a retry with the code {@code DECODE}, if the progress is no such type
     */
    public <T> Optional<T> earlierProgress(Class<T> type) {
        return earlierProgress(TypeRef.of(type));
    }

    /** As {@link #earlierProgress(Class)}, for a generic type. */
    public <T> Optional<T> earlierProgress(TypeRef<T> type) {
        try {
            return wire.bodies.output(hidesEarlierProgress ? ByteString.EMPTY : delivery.getProgress(), type);
        } catch (IllegalArgumentException error) {
            throw TaskException.retry("DECODE", "the earlier progress: " + error.getMessage());
        }
    }

    /** For a handler in the inbox's transaction, which would otherwise skip work that was rolled back. */
    void hideEarlierProgress() {
        hidesEarlierProgress = true;
    }

    /** The decoded body. One that cannot be decoded never will be. */
    <T> T body(TypeRef<T> type) {
        try {
            return wire.bodies.decode(delivery.getMessage().getBody(), contentType(), type);
        } catch (IllegalArgumentException error) {
            throw TaskException.permanent("DECODE", error.getMessage());
        }
    }
}
