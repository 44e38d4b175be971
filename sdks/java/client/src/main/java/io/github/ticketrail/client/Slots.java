package io.github.ticketrail.client;

import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.function.Predicate;

/** Counts a worker's free handlers and unsettled messages, and lets its receiver wait for them. */
final class Slots {
    private static final int RECEIVE_MAX = 1_000;
    /** For each handler: its message, one whose ack is on its way, and one whose ack waits for that. */
    private static final int UNSETTLED_PER_HANDLER = 3;

    private final int concurrency;
    private final int maxOverdue;
    private final Set<Job> unsettled = new LinkedHashSet<>();
    private int taken;
    private final Set<Job> running = new HashSet<>();
    /** Those of the running jobs that are past their timeout. */
    private final Set<Job> overdue = new HashSet<>();
    /** What the receiver waits for. It is woken only when that is so, not for each message. */
    private BooleanSupplier awaited = () -> false;

    Slots(int concurrency, int maxOverdue) {
        this.concurrency = concurrency;
        this.maxOverdue = maxOverdue;
    }

    /** Returns how many messages to ask for; 0 after an interrupt. */
    synchronized int awaitRoom() {
        // Quick handlers free all slots within a moment, and one large receive is cheaper than two small ones.
        await(() -> room() == Math.min(concurrency, RECEIVE_MAX), Time.MILLISECOND);
        return await(() -> room() > 0, Long.MAX_VALUE / 2) ? room() : 0;
    }

    synchronized int room() {
        int free = Math.min(concurrency - taken, UNSETTLED_PER_HANDLER * concurrency - unsettled.size());
        return Math.clamp(free + Math.min(overdue.size(), maxOverdue), 0, RECEIVE_MAX);
    }

    synchronized void noteOverdue() {
        running.stream().filter(job -> job.task.cancellation.isOverdue()).forEach(overdue::add);
        wake();
    }

    synchronized boolean awaitReturned(long nanos) {
        return await(running::isEmpty, nanos);
    }

    synchronized boolean hasRunning() {
        return !running.isEmpty();
    }

    /** It does not wait for the messages whose handlers keep their leases. */
    synchronized boolean awaitSettled(long nanos) {
        return await(() -> unsettled.stream().allMatch(Job::keepsLease), nanos);
    }

    private boolean await(BooleanSupplier condition, long nanos) {
        long until = System.nanoTime() + nanos;
        awaited = condition;
        try {
            while (!condition.getAsBoolean() && !Time.isOver(until)) {
                TimeUnit.NANOSECONDS.timedWait(this, Time.left(until));
            }
            return condition.getAsBoolean();
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            return false;
        } finally {
            awaited = () -> false;
        }
    }

    synchronized void admit(List<Job> jobs) {
        unsettled.addAll(jobs);
        taken += jobs.size();
        running.addAll(jobs);
    }

    /** The handler has returned, or will not run. The limits of a queue count leases, so there the slot waits for the ack. */
    synchronized void returned(Job job) {
        if (!running.remove(job)) {
            return;
        }
        overdue.remove(job);
        if (!job.keepsSlot() || !unsettled.contains(job)) {
            taken--;
        }
        wake();
    }

    synchronized void settled(List<Job> jobs) {
        for (Job job : jobs) {
            if (unsettled.remove(job) && job.keepsSlot() && !running.contains(job)) {
                taken--;
            }
        }
        wake();
    }

    synchronized List<Job> unsettled() {
        return List.copyOf(unsettled);
    }

    /** Whether each slot has a handler of which this is true. */
    synchronized boolean areAll(Predicate<Cancellation> test) {
        return running.size() >= concurrency + maxOverdue && running.stream().allMatch(job -> test.test(job.task.cancellation));
    }

    private void wake() {
        if (awaited.getAsBoolean()) {
            notifyAll();
        }
    }
}
