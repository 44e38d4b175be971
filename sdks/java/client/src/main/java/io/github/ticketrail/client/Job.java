package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import io.github.ticketrail.v1.Delivery;
import io.github.ticketrail.v1.Extension;
import io.github.ticketrail.v1.Settlement;
import java.util.Objects;
import org.jspecify.annotations.Nullable;

/** One delivery, from its arrival until it is settled and its handler has returned. */
final class Job {
    /** The shortest time between two extensions. */
    private static final long LEAST = 100 * Time.MILLISECOND;
    /** The shortest time between two reports of progress. Later values replace one that waits. */
    private static final long REPORT_EVERY = Time.SECOND;
    /** How long the lease of a step lasts at most once its saga is being undone, or its window is over. */
    private static final long LAST_MINUTE = 60 * Time.SECOND;
    /** The longest time between two extensions of a step's counted lease: a cancel cuts it to its last minute unannounced. */
    private static final long STEP_EXTEND_EVERY = LAST_MINUTE / 3;
    /** How long a handler may keep its lease past its timeout without a warning. */
    private static final long WARN_AFTER = Time.SECOND;

    final Task task;
    /** Written by the handler's thread. */
    volatile boolean isRunning;
    /** Cancels the handler's outermost transaction in a {@link SharedPool}. Written by the handler's thread. */
    volatile @Nullable StatementCanceller transaction;
    private volatile @Nullable Verdict verdict;
    /** The verdict of a timeout, which stands whatever the handler returns. */
    private @Nullable Verdict timeout;
    private long warnAt;
    private boolean hasWarned;
    private boolean concluded;
    private long leaseEnds;
    private long third;
    private long extendAt;
    private boolean extendable = true;
    /** When the saga stops waiting for the result; null unless it has refused to extend a counted lease. */
    private @Nullable Long abandonedAt;
    /** The progress that the server has. */
    private ByteString reported = ByteString.EMPTY;
    private long reportAt = System.nanoTime() + REPORT_EVERY;
    /** Only one report is on its way at a time, or an older one could overtake it. */
    private boolean isReporting;

    /** The lease is counted from {@code since}. */
    Job(Delivery delivery, Wire wire, long since) {
        task = new Task(delivery, new Cancellation(), wire);
        leaseEnds = since;
        leased(since, Wire.nanos(delivery.getLeaseRemaining()));
    }

    static boolean hasDependency(Delivery delivery) {
        return delivery.getLimited() && !delivery.getOwnLimitsOnly();
    }

    /** Whether a limit counts the lease, which must then last as long as the work. */
    static boolean isCounted(Delivery delivery) {
        return delivery.getLeaseCounted();
    }

    /** Whether its slot stays taken until it is settled: its queue has limits, or its saga's next step must precede new ones. */
    boolean keepsSlot() {
        return task.delivery.getLimited() || task.delivery.hasSaga();
    }

    /** Whether the message must not be settled until its handler returns. */
    synchronized boolean keepsLease() {
        return isRunning && !concluded && isCounted(task.delivery);
    }

    synchronized boolean hasTimedOut() {
        return timeout != null;
    }

    synchronized void timeOut(Verdict failure) {
        timeout = failure;
        warnAt = System.nanoTime() + WARN_AFTER;
        if (keepsLease()) {
            // The queue's breakers hear of the hang through this extension.
            extendAt = System.nanoTime();
        }
    }

    /** Whether the lease is extended only to keep its slot of a limit. */
    synchronized boolean isOverdue() {
        return abandonedAt != null || (timeout != null && isCounted(task.delivery));
    }

    private boolean isAbandoned() {
        return abandonedAt != null && Time.isOver(abandonedAt);
    }

    /** Returns true once, if the lease is still kept a while after the timeout. */
    synchronized boolean takeWarning() {
        boolean isDue = timeout != null && !hasWarned && Time.isOver(warnAt) && keepsLease();
        hasWarned |= isDue;
        return isDue;
    }

    /** Returns true for the first caller only: a message has one verdict. Null: there is nothing to send. */
    synchronized boolean conclude(@Nullable Verdict first) {
        if (concluded) {
            return false;
        }
        concluded = true;
        if (extendable && isAbandoned()) {
            verdict = Verdict.RELEASE;
        } else {
            verdict = timeout == null ? first : timeout;
        }
        return true;
    }

    Verdict verdict() {
        return Objects.requireNonNull(verdict);
    }

    /** Replaces a verdict that the server refused. */
    void revise(Verdict instead) {
        verdict = instead;
    }

    Settlement settlement() {
        return verdict().withProgress(task.progress).toBuilder().setLeaseToken(task.delivery.getLeaseToken()).build();
    }

    synchronized void extended(Extension extension, long since, long remaining) {
        // The late answer to an earlier extension must not postpone the first overdue one.
        if (extension.getOverdue() == isOverdue()) {
            leased(since, remaining);
        }
    }

    private void leased(long since, long remaining) {
        // Answers may overtake each other.
        if (extendable && since + remaining - leaseEnds >= 0) {
            leaseEnds = since + remaining;
            third = Math.max(remaining / 3, LEAST);
            if (task.delivery.hasSaga() && isCounted(task.delivery)) {
                third = Math.min(third, STEP_EXTEND_EVERY);
            }
            extendAt = since + third;
        }
    }

    /**
     * The extension to send now, because the lease needs it or for a new progress; otherwise null. One that gets no answer is
     * followed by another, before the lease is over.
     */
    synchronized Extension.@Nullable Builder takeExtension() {
        ByteString progress = task.progress;
        boolean reports = !concluded && !isReporting && Time.isOver(reportAt) && !progress.equals(reported);
        if (!extendable || !(reports || Time.isOver(extendAt))) {
            return null;
        }
        if (Time.isOver(extendAt)) {
            extendAt = System.nanoTime() + Math.max(third / 2, 2 * LEAST);
        }
        if (reports) {
            isReporting = true;
            reportAt = System.nanoTime() + REPORT_EVERY;
        }
        return Extension.newBuilder().setLeaseToken(task.delivery.getLeaseToken()).setOverdue(isOverdue())
                .setProgress(reports ? progress : ByteString.EMPTY);
    }

    /** An extension has ended. Without an answer, nobody knows which progress the server has, so the latest is sent again. */
    synchronized void extensionEnded(Extension extension, boolean hasArrived) {
        if (!extension.getProgress().isEmpty()) {
            isReporting = false;
            reported = hasArrived ? extension.getProgress() : ByteString.EMPTY;
        }
    }

    /** The saga has withdrawn the step. A counted lease goes on as overdue, which a saga does not refuse. */
    synchronized void refusedBySaga() {
        leaseEnds = System.nanoTime() + Math.min(Time.left(leaseEnds), LAST_MINUTE);
        if (concluded || !isCounted(task.delivery)) {
            stopExtending();
        } else if (abandonedAt == null) {
            abandonedAt = leaseEnds;
            extendAt = System.nanoTime();
        }
    }

    synchronized void stopExtending() {
        extendable = false;
    }

    /** Whether the lease or the saga's wait is over, by the local clock. That of the cluster stands still while it has no leader. */
    synchronized boolean isTooLate() {
        return Time.isOver(leaseEnds) || isAbandoned();
    }
}
