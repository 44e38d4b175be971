package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import io.github.ticketrail.client.StepRecord.State;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * The contract of participants, which keeps a late worker from charging after its undo.
 *
 * <ul>
 *   <li>A call whose step is undone, or is being undone, is refused.
 *   <li>The undo of a step that was never called succeeds, and is recorded, so that a late call is refused.
 *   <li>The undo of a call that did not end finds out what became of it, or waits until it cannot have an effect any more.
 *   <li>An undo that a migration has added or moved believes its saga, unless the inbox knows of an effect or of an undo.
 * </ul>
 */
record Contract(Inbox inbox, Duration timeout, Map<String, AskHandler> asks) {
    /** The shortest time until an undo in doubt is tried again. */
    private static final Duration LEAST = Duration.ofMillis(100);

    /** The handler of a step or an undo. */
    sealed interface Step<T> {}

    record Plain<T>(TypeRef<T> type, StepHandler<T> handler) implements Step<T> {
        Verdict run(Call call) {
            T input = call.task.body(type);
            return Verdict.returned(limited(call, () -> Returned.finished(call.task, handler.handle(input, call))), call.task);
        }
    }

    record InTransaction<T>(TypeRef<T> type, TransactionHandler<T> handler, HandlerTransactions transactions) implements Step<T> {
        Plain<T> on(InboxTable db) {
            return new Plain<>(type, (input, call) ->
                    db.guarded(call.task, () -> Returned.finished(call.task, handler.handle(input, call, db.connection()))));
        }
    }

    /** Carries out a step: at most one call takes effect, and none after the undo. */
    Verdict step(SagaDelivery saga, Step<?> step) {
        if (step instanceof InTransaction<?> own) {
            return own.transactions.run(saga.task, timeout, db -> call(db::change, saga, own.on(db), false));
        }
        return call(inbox::change, saga, (Plain<?>) step, true);
    }

    /** A failure in a transaction is not recorded, but rolled back. */
    private Verdict call(StepRecord.Store records, SagaDelivery saga, Plain<?> step, boolean recordsFailure) {
        // The timeout counts from before the record: an undo takes the call for over when this time has passed since.
        long until = deadline();
        StepRecord begun = Owner.changeOwn(records, saga, (before, now) -> before.begin(saga.task.receiveCount(), now)).record();
        String key = saga.forwardKey();
        if (begun.state() == State.DONE) {
            return Verdict.fromResult(begun.result());
        }
        if (begun.state() != State.BEGUN) {
            throw TaskException.permanent(
                    "STEP_UNDONE", "expected a step to carry out, but " + saga.step() + " is undone, or is being undone");
        }
        ByteString result;
        try {
            result = step.run(new Call(saga.task, begun.epoch(), false, ByteString.EMPTY, until)).toResult(true);
        } catch (TaskException error) {
            if (recordsFailure && (error.kind == TaskException.Kind.PERMANENT || error.kind == TaskException.Kind.NO_EFFECT)) {
                recordFailure(key, begun.epoch());
            }
            throw error;
        }
        StepRecord ended = records.change(key, (before, now) -> before.succeed(result, now)).record();
        if (ended.state() != State.DONE) {
            Log.LOG.log(Level.ERROR, key + " took effect while its step was undone: is the participant's timeout too short?");
            throw TaskException.retry("STEP_UNDONE", "expected to end before the undo, but the step is undone");
        }
        return Verdict.fromResult(ended.result());
    }

    private void recordFailure(String key, long epoch) {
        try {
            inbox.change(key, (before, now) -> before.fail(epoch, now));
        } catch (TaskException down) {
            // Without this record, an undo takes the call for one that did not end. That is safe.
            Log.LOG.log(Level.WARNING, "the failure of " + key + " is not recorded: " + down.getMessage());
        }
    }

    /** Tells a restored saga whether a step is still done. The saga has its result already, so the ack carries nothing. */
    Verdict check(SagaDelivery saga) {
        StepRecord.Change read = (before, now) -> before.orPruned(startOf(saga), now).check(now);
        String expected = "expected " + saga.step() + " to be done, but ";
        return switch (Owner.changeOwn(inbox::change, saga, read).record().state()) {
            case DONE -> Verdict.DONE;
            case UNDOING, UNDONE -> throw TaskException.permanent("STEP_UNDONE", expected + "it is undone, or is being undone");
            case NEW, BEGUN, FAILED -> throw TaskException.permanent("NO_RECORD", expected + "the inbox has no record of that");
        };
    }

    private static @Nullable Instant startOf(SagaDelivery saga) {
        var work = saga.task.delivery.getSaga();
        return work.hasStartedAt() ? Wire.instant(work.getStartedAt()) : null;
    }

    /** The record that an undo goes by. */
    private static StepRecord toUndo(SagaDelivery saga, StepRecord found, Instant now) {
        var work = saga.task.delivery.getSaga();
        if (!work.getNewUndo()) {
            return found.orPruned(startOf(saga), now);
        }
        ByteString output = work.getOutputsOrDefault(saga.step(), ByteString.EMPTY);
        return found.orAssumed(work.getStepUnknown() ? null : Verdict.ack(output, null).toResult(true), now);
    }

    /** Bars all further calls of a step, and undoes what there is to undo. */
    Verdict undo(SagaDelivery saga, Step<?> step) {
        long skipped = Wire.nanos(saga.task.delivery.getSaga().getSkipped());
        // That calls are refused must last even if the handler fails. So this is never in the handler's transaction.
        StepRecord.Changed begun = Owner.changeOwn(inbox::change, saga,
                (before, now) -> toUndo(saga, before, now).beginUndo(saga.task.receiveCount(), now.plusNanos(skipped)));
        StepRecord record = begun.record();
        if (record.state() == State.UNDONE) {
            return firstResult(inbox::change, saga, Verdict.DONE);
        }
        Effect effect = record.result() == null ? effect(saga, record, begun.now().plusNanos(skipped)) : Effect.CERTAIN;
        if (effect == Effect.NONE) {
            return endUndo(inbox::change, saga, Verdict.DONE);
        }
        Verdict forward = record.result() == null ? Verdict.DONE : Verdict.fromResult(record.result());
        ByteString output = forward.settlement().getAck().getOutput();
        Supplier<Call> call = () -> new Call(saga.task, record.epoch(), effect == Effect.IN_DOUBT, output, deadline());
        if (step instanceof InTransaction<?> own) {
            // Such a handler counts on the inbox to know, and would undo what may never have happened.
            if (effect == Effect.IN_DOUBT && saga.task.delivery.getSaga().getStepUnknown()) {
                throw TaskException.permanent("NO_RECORD", "expected a record of how " + saga.step()
                        + " ended, but it gave no answer and its undo comes from a migration; "
                        + "check whether it took effect, undo that by hand, and complete the undo");
            }
            // Two workers may have come this far. The second one waits for the lock, and finds the step undone.
            return own.transactions.run(saga.task, timeout, db -> {
                boolean isOpen = db.change(saga.forwardKey(), StepRecord::touch).record().state() == State.UNDOING;
                return endUndo(db::change, saga, isOpen ? own.on(db).run(call.get()) : Verdict.DONE);
            });
        }
        return endUndo(inbox::change, saga, ((Plain<?>) step).run(call.get()));
    }

    /** Records the result of an undo, and only then that there is nothing more to undo. */
    private static Verdict endUndo(StepRecord.Store records, SagaDelivery saga, Verdict verdict) {
        Verdict first = firstResult(records, saga, verdict);
        records.change(saga.forwardKey(), StepRecord::endUndo);
        return first;
    }

    /** Stores the result of an undo under its own key, unless an earlier attempt has. Returns the one that is stored. */
    private static Verdict firstResult(StepRecord.Store records, SagaDelivery saga, Verdict verdict) {
        ByteString result = verdict.toUndoResult();
        StepRecord stored = records.change(saga.idempotencyKey(), (before, now) -> before.succeed(result, now)).record();
        return Verdict.fromResult(Objects.requireNonNullElse(stored.result(), ByteString.EMPTY));
    }

    private enum Effect { CERTAIN, IN_DOUBT, NONE }

    /** What became of a call that did not end. Throws a retry if that cannot be known yet. */
    private Effect effect(SagaDelivery saga, StepRecord record, Instant now) {
        // No call has begun for as long as calls have been refused, and each call ends within the timeout.
        Duration refusedFor = Duration.between(record.undoingSince(), now);
        Duration left = refusedFor.isNegative() ? timeout : timeout.minus(refusedFor);
        AskHandler ask = asks.get(saga.task.queue());
        if (ask != null) {
            Call call = new Call(saga.task, record.epoch(), true, ByteString.EMPTY, deadline());
            if (limited(call, () -> ask.hadEffect(call))) {
                return Effect.CERTAIN;
            }
        }
        if (left.compareTo(Duration.ZERO) > 0) {
            String text = "expected the call to have ended, but it may still take effect for " + Time.text(left);
            throw TaskException.retry("CALL_OPEN", text, left.compareTo(LEAST) > 0 ? left : LEAST);
        }
        return ask == null ? Effect.IN_DOUBT : Effect.NONE;
    }

    private long deadline() {
        return System.nanoTime() + Time.nanos(timeout);
    }

    private static <T extends @Nullable Object> T limited(Call call, Callable<T> handler) {
        Supplier<TaskException> late = () -> TaskException.retry(
                "TIMEOUT", "expected the handler to end within the participant's timeout, but it did not");
        return call.task.cancellation.run(new Cancellation.Limit(call.until, late), handler);
    }
}
