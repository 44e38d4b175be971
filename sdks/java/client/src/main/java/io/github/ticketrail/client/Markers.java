package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import io.github.ticketrail.v1.Delivery;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.function.Function;

/** Processed markers: a plain handler and the record that its message is done, in one transaction. */
record Markers(PostgresInbox inbox) {
    /** The timeout of a handler, unless its worker has one. It bounds how long a transaction stays open. */
    static final Duration TIMEOUT = Duration.ofSeconds(60);

    private static final long PRUNE_EVERY = 3_600 * Time.SECOND;
    /** The most markers that one transaction deletes. */
    private static final int PRUNED = 10_000;

    /** Locks the marker, and runs the handler unless that says done. */
    Verdict once(Task task, Duration timeout, Function<InboxTable, Verdict> handler) {
        String key = key(task);
        return inbox.inTransaction(timeout, db -> {
            StepRecord marker = db.change(key, (before, now) -> before.begin(task.receiveCount(), now)).record();
            if (marker.state() == StepRecord.State.DONE) {
                return Verdict.fromResult(marker.result());
            }
            Verdict verdict = handler.apply(db);
            ByteString result = verdict.toResult(task.delivery.hasSaga());
            db.change(key, (before, now) -> before.succeed(result, now));
            return verdict;
        });
    }

    /** No namespace is empty, so it is no step's key. Another cluster gives out the same ids, but at other times. */
    private static String key(Task task) {
        Delivery delivery = task.delivery;
        var first = delivery.hasFirstEnqueuedAt() ? delivery.getFirstEnqueuedAt() : delivery.getMessage().getEnqueuedAt();
        return "|" + task.wire.namespace + "|" + task.queue() + "|" + task.id() + "|" + Wire.instant(first).toEpochMilli();
    }

    /** Deletes old markers now, and then every hour, until the thread is interrupted. */
    void keepPruning() {
        long pause;
        do {
            pause = PRUNE_EVERY;
            try {
                pause = inbox.pruneMarkers(PRUNED) == PRUNED ? 0 : pause;
            } catch (IllegalStateException error) {
                Level level = Thread.currentThread().isInterrupted() ? Level.DEBUG : Level.WARNING;
                Log.LOG.log(level, "old processed markers are not deleted yet: " + error.getMessage());
            }
        } while (Time.sleep(pause));
    }
}
