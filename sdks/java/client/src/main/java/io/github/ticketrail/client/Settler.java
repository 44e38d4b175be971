package io.github.ticketrail.client;

import io.github.ticketrail.v1.CommitRequest;
import io.github.ticketrail.v1.SettleResponse;
import io.github.ticketrail.v1.SettleResult;
import io.github.ticketrail.v1.Settlement;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicLong;

/** Sends a worker's verdicts: in batches, and each until it is answered or the worker has ended. */
final class Settler implements Runnable {
    private static final long RETRY_DELAY = 100 * Time.MILLISECOND;
    /** How long a call fails before the worker warns, and the shortest time between two warnings. */
    private static final long WARN_AFTER = 2 * Time.SECOND;
    private static final long WARN_EVERY = 10 * Time.SECOND;

    private final Calls calls;
    private final Slots slots;
    private final Executor background;
    private final BlockingQueue<Job> waiting = new LinkedBlockingQueue<>();
    private final AtomicLong warnAt = new AtomicLong(System.nanoTime());

    Settler(Calls calls, Slots slots, Executor background) {
        this.calls = calls;
        this.slots = slots;
        this.background = background;
    }

    /** Settles a message, unless it has a verdict already. */
    void conclude(Job job, Verdict result) {
        if (!job.conclude(result)) {
            return;
        }
        Verdict verdict = job.verdict();
        if (verdict.commit() != null) {
            background.execute(() -> commit(job, verdict.commit()));
        } else {
            waiting.add(job);
        }
    }

    /** One batch is on its way at a time, and the next one gathers meanwhile. */
    @Override
    public void run() {
        try {
            while (true) {
                List<Job> jobs = new ArrayList<>(List.of(waiting.take()));
                waiting.drainTo(jobs);
                Batches.of(jobs, Job::settlement).forEach(batch -> settle(batch, false));
            }
        } catch (InterruptedException ended) {
            Thread.currentThread().interrupt();
        }
    }

    /** {@code isApart}: it is one job on a thread of its own, so it delays no other while it waits for a refusal to pass. */
    private void settle(List<Job> jobs, boolean isApart) {
        var exchange = calls.settling(jobs.stream().map(Job::settlement).toList())
                .givingUpAt(setback -> !isApart && setback.is(Refusal::mayBeOfOneItem));
        SettleResponse reply;
        try {
            reply = persist(exchange);
        } catch (TicketrailException error) {
            if (jobs.size() > 1) {
                // One of them may be at fault.
                Batches.halves(jobs).forEach(half -> background.execute(() -> settle(half, half.size() == 1)));
            } else if (exchange.setback() != null) {
                background.execute(() -> settle(jobs, true));
            } else {
                refused(jobs.get(0), error.reason(), error.getMessage());
            }
            return;
        }
        List<Job> done = new ArrayList<>();
        for (int index = 0; index < jobs.size(); index++) {
            SettleResult result = reply.getResults(index);
            if (result.hasError()) {
                refused(jobs.get(index), result.getError().getReason(), result.getError().getMessage());
            } else {
                done.add(jobs.get(index));
            }
        }
        slots.settled(done);
    }

    private void commit(Job job, CommitRequest parts) {
        var exchange = calls.committing(parts.toBuilder().addSettle(job.settlement()).build()).ofWorker();
        try {
            persist(exchange);
            slots.settled(List.of(job));
        } catch (TicketrailException error) {
            if (error.reason().equals("LEASE_LOST")) {
                refused(job, error.reason(), error.getMessage());
            } else {
                TaskException failure = commitFailure(job.task, error);
                Log.failure(job.task, failure);
                instead(job, failure);
            }
        }
    }

    /** An invalid commit can never succeed. One that is too large to be sent has that reason too. */
    private static TaskException commitFailure(Task task, TicketrailException error) {
        if (error.reason().equals("INVALID")) {
            return Verdict.afterWork("COMMIT", error.getMessage(), task.delivery.hasSaga());
        }
        return TaskException.retry(error.reason().isEmpty() ? "COMMIT" : error.reason(), error.getMessage());
    }

    /**
     * Goes on until there is an answer. The cluster's lease clock stands still while it has no leader, so only it can say that a
     * verdict is too late. None takes effect twice: the first ends the lease.
     */
    private <R> R persist(Exchange<?, R> exchange) {
        long quietUntil = System.nanoTime() + WARN_AFTER;
        exchange.whenSetBack(setback -> {
            if (Time.isOver(quietUntil) && !Thread.currentThread().isInterrupted()) {
                warn(setback.text());
            }
        });
        while (true) {
            try {
                return exchange.run(calls.timeout, 0);
            } catch (UnavailableException | UnknownOutcomeException error) {
                if (exchange.setback() != null || error.reason().equals("UPGRADING") || !Time.sleep(RETRY_DELAY)) {
                    throw error;
                }
            }
        }
    }

    private void warn(String cause) {
        long due = warnAt.get();
        if (Time.isOver(due) && warnAt.compareAndSet(due, System.nanoTime() + WARN_EVERY)) {
            Log.LOG.log(Level.WARNING, "the worker cannot settle its messages, and keeps trying: " + cause);
        }
    }

    private void refused(Job job, String reason, String text) {
        Settlement sent = job.verdict().settlement();
        if (Thread.currentThread().isInterrupted()) {
            return;
        }
        if (reason.equals("RATE_LIMITED") || reason.equals("TOO_MANY_REQUEST_IDS")) {
            waiting.add(job);
        } else if (reason.equals("LEASE_LOST") && sent.hasAck() && job.isOverdue()) {
            // The saga has stopped waiting, but the lease still takes a slot of its limit.
            job.revise(Verdict.RELEASE);
            waiting.add(job);
        } else if (!reason.equals("LEASE_LOST") && (sent.hasAck() || sent.hasUnavailable())) {
            Log.LOG.log(Level.WARNING, job.task.id() + " is not settled as its handler said, and is retried: " + text);
            // This puts the reason into the message's history, which the end of its lease would not.
            instead(job, TaskException.retry(reason, text));
        } else {
            Log.LOG.log(Level.WARNING, job.task.id() + " is not settled, and may be delivered again: " + text);
            slots.settled(List.of(job));
        }
    }

    private void instead(Job job, TaskException failure) {
        job.revise(Verdict.failed(failure));
        waiting.add(job);
    }
}
