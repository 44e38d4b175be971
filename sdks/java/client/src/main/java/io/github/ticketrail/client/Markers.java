package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import io.github.ticketrail.v1.Delivery;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** Processed markers: a plain handler and the record that its message is done, in one transaction. */
final class Markers {
    /** The timeout of a handler, unless its worker has one. It bounds how long a transaction stays open. */
    static final Duration TIMEOUT = Duration.ofSeconds(60);

    private Markers() {}

    /** Locks the markers, and runs the handler unless one says done. */
    static Verdict once(InboxTable db, Task task, Supplier<Verdict> handler) {
        List<String> begun = new ArrayList<>();
        ByteString first = null;
        for (String key : keys(task)) {
            StepRecord marker = db.change(key, (before, now) -> before.begin(task.receiveCount(), now)).record();
            if (marker.state() == StepRecord.State.DONE) {
                first = marker.result();
                break;
            }
            begun.add(key);
        }
        ByteString result = first == null ? handler.get().toResult(task.delivery.hasSaga()) : first;
        begun.forEach(key -> db.change(key, (before, now) -> before.succeed(result, now)));
        return Verdict.fromResult(result);
    }

    /**
     * No namespace is empty, so these are no step's keys. Another cluster gives out the same ids, but at other times. A row of the
     * outbox that is resent arrives as a new message, so it has a marker of its own.
     */
    private static List<String> keys(Task task) {
        Delivery delivery = task.delivery;
        var first = delivery.hasFirstEnqueuedAt() ? delivery.getFirstEnqueuedAt() : delivery.getMessage().getEnqueuedAt();
        return Stream.concat(Stream.of(task.id() + "|" + Wire.instant(first).toEpochMilli()), Stream.ofNullable(task.outboxRow))
                .map(name -> "|" + task.wire.namespace + "|" + task.queue() + "|" + name).toList();
    }
}
