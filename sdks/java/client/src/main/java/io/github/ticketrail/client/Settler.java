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
import java.util.function.Supplier;

/** Sends a worker's verdicts: in batches, and each until it is answered or the worker has ended. */
final class Settler implements Runnable {
    static final int BATCH = 1_000;
    private static final int BATCH_BYTES = 1 << 20;
    private static final long RETRY_DELAY = 100 * Time.MILLISECOND;

    private final Calls calls;
    private final Slots slots;
    private final Executor background;
    private final BlockingQueue<Job> waiting = new LinkedBlockingQueue<>();

    Settler(Calls calls, Slots slots, Executor background) {
        this.calls = calls;
        this.slots = slots;
        this.background = background;
    }

    /** Settles a message, unless it has a verdict already. */
    void conclude(Job job, Verdict verdict) {
        if (!job.conclude(verdict)) {
            return;
        }
        if (verdict.commit() != null) {
            background.execute(() -> commit(job, verdict.commit()));
        } else if (verdict.settlement().getReject().getNoEffect()) {
            // An older cluster refuses the whole request for it.
            background.execute(() -> settle(List.of(job)));
        } else {
            waiting.add(job);
        }
    }

    /** One batch is on its way at a time, and the next one gathers meanwhile. */
    @Override
    public void run() {
        try {
            while (true) {
                List<Job> batch = new ArrayList<>();
                int bytes = 0;
                Job job = waiting.take();
                while (job != null) {
                    batch.add(job);
                    bytes += job.verdict().settlement().getSerializedSize();
                    job = batch.size() < BATCH && bytes < BATCH_BYTES ? waiting.poll() : null;
                }
                settle(batch);
            }
        } catch (InterruptedException ended) {
            Thread.currentThread().interrupt();
        }
    }

    private void settle(List<Job> jobs) {
        var exchange = calls.settling(jobs.stream().map(Job::settlement).toList());
        SettleResponse reply;
        try {
            reply = persist(() -> exchange.run(calls.timeout, 0));
        } catch (TicketrailException error) {
            if (jobs.size() == 1) {
                refused(jobs.get(0), error.reason(), error.getMessage());
            } else {
                // One of them may be at fault.
                background.execute(() -> settle(jobs.subList(0, jobs.size() / 2)));
                background.execute(() -> settle(jobs.subList(jobs.size() / 2, jobs.size())));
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
            persist(() -> {
                calls.checkFormat(parts);
                return exchange.run(calls.timeout, 0);
            });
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
    private static <R> R persist(Supplier<R> call) {
        while (true) {
            try {
                return call.get();
            } catch (UnavailableException | UnknownOutcomeException error) {
                if (error.reason().equals("UPGRADING") || !Time.sleep(RETRY_DELAY)) {
                    throw error;
                }
            }
        }
    }

    private void refused(Job job, String reason, String text) {
        Settlement sent = job.verdict().settlement();
        if (Thread.currentThread().isInterrupted()) {
            return;
        }
        if (reason.equals("RATE_LIMITED") || reason.equals("TOO_MANY_REQUEST_IDS")) {
            waiting.add(job);
        } else if (reason.equals("UPGRADING") && sent.getReject().getNoEffect()) {
            instead(job, TaskException.permanent(sent.getReject().getCode(), sent.getReject().getText()));
        } else if (!reason.equals("LEASE_LOST") && (sent.hasAck() || sent.hasUnavailable())) {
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
