package io.github.ticketrail.client;

import io.github.ticketrail.v1.ExtendResponse;
import io.github.ticketrail.v1.ExtendResult;
import io.github.ticketrail.v1.Extension;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Executor;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * Extends a worker's leases, sends its handlers' progress, and watches their time. It has a thread of its own, which never waits
 * for a call.
 */
final class Keeper implements Runnable {
    private static final long TICK = 50 * Time.MILLISECOND;
    private static final long TIMEOUT = 5 * Time.SECOND;

    private final Calls calls;
    private final Slots slots;
    private final Settler settler;
    private final Executor background;
    private final Runnable afterTick;
    private final Consumer<Throwable> failed;
    private final @Nullable Duration lease;

    private record Due(Job job, Extension extension) {}

    Keeper(Calls calls, Slots slots, Settler settler, Executor background, @Nullable Duration lease, Runnable afterTick,
            Consumer<Throwable> failed) {
        this.calls = calls;
        this.slots = slots;
        this.settler = settler;
        this.background = background;
        this.afterTick = afterTick;
        this.failed = failed;
        this.lease = lease;
    }

    /** It goes on after an error, because handlers that drain still need their leases. */
    @Override
    public void run() {
        while (Time.sleep(TICK)) {
            try {
                tick();
                afterTick.run();
            } catch (RuntimeException | Error error) {
                failed.accept(error);
            }
        }
    }

    private void tick() {
        List<Due> due = new ArrayList<>();
        for (Job job : slots.unsettled()) {
            TaskException overdue = job.hasTimedOut() ? null : job.task.cancellation.overdue();
            if (overdue != null) {
                timeOut(job, overdue);
            } else if (job.isTooLate()) {
                job.task.cancellation.cancel();
            }
            if (job.takeWarning()) {
                String text = "a handler of " + job.task.queue() + " has not stopped, and keeps its lease until it returns"
                        + ", because a limit counts it; maxOverdue lets other messages use its slot";
                Log.LOG.log(Level.WARNING, Log.withIds(text, job.task));
            }
            Extension.Builder extension = job.takeExtension();
            if (extension != null) {
                due.add(new Due(job, (lease == null ? extension : extension.setLease(Wire.duration(lease))).build()));
            }
        }
        Batches.of(due, Due::extension).forEach(batch -> background.execute(() -> extend(batch)));
    }

    private void timeOut(Job job, TaskException failure) {
        String hangsAt = "";
        if (!job.task.isStopRequested()) {
            hangsAt = StackTraces.of("the handler at its timeout", job.task.cancellation.frames());
            Log.LOG.log(Level.WARNING, Log.withIds("a handler of " + job.task.queue() + " is past its timeout", job.task));
        }
        Verdict verdict = Verdict.failed(failure, hangsAt);
        job.timeOut(verdict);
        if (!job.keepsLease()) {
            settler.conclude(job, verdict);
        }
        job.task.cancellation.cancel();
    }

    private void extend(List<Due> batch) {
        // A repeat may get the answer of the first attempt, so the lease counts from that.
        long since = System.nanoTime();
        var exchange = calls.extending(batch.stream().map(Due::extension).toList())
                .givingUpAt(setback -> batch.size() > 1 && setback.is(Refusal::mayBeOfOneItem));
        ExtendResponse reply;
        try {
            reply = exchange.run(TIMEOUT, 0);
        } catch (TicketrailException error) {
            if (batch.size() > 1 && (exchange.setback() != null || exchange.isRefusedForGood())) {
                Batches.halves(batch).forEach(half -> background.execute(() -> extend(half)));
                return;
            }
            Log.LOG.log(error instanceof RefusedException ? Level.WARNING : Level.DEBUG, "leases are not extended yet", error);
            batch.forEach(due -> due.job.extensionEnded(due.extension, false));
            return;
        }
        for (int index = 0; index < batch.size(); index++) {
            Job job = batch.get(index).job;
            Extension extension = batch.get(index).extension;
            ExtendResult result = reply.getResults(index);
            job.extensionEnded(extension, result.hasExtended());
            String reason = result.getError().getReason();
            if (result.hasExtended()) {
                job.extended(extension, since, Wire.nanos(result.getExtended().getLeaseRemaining()));
            } else if (reason.equals("SAGA_CANCELLING") || reason.equals("STEP_OVERDUE")) {
                job.refusedBySaga();
            } else if (reason.equals("LEASE_LOST")) {
                lost(job);
            }
        }
    }

    private void lost(Job job) {
        job.stopExtending();
        // Otherwise its own settlement may have ended the lease.
        if (job.conclude(null)) {
            job.task.cancellation.cancel();
            slots.settled(List.of(job));
            Log.LOG.log(Level.WARNING, "the lease of " + job.task.id() + " is lost: another worker may have the message");
        }
    }
}
