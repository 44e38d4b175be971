package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import io.github.ticketrail.client.StepRecord.State;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.function.BiFunction;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * The contract of participants, which keeps a late worker from charging after its undo.
 *
 * <ul>
 *   <li>A call whose step is undone, or is being undone, is refused.
 *   <li>The undo of a step that was never called succeeds, and is recorded, so that a late call is refused.
 *   <li>The undo of a call that did not end finds out what became of it, or waits until it cannot have an effect any more.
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
            return Verdict.returned(limited(call, () -> Returned.finished(handler.handle(input, call))), call.task);
        }
    }

    record InTransaction<T>(TypeRef<T> type, TransactionHandler<T> handler, PostgresInbox inbox) implements Step<T> {
        Plain<T> on(InboxTable db) {
            return new Plain<>(type, (input, call) ->
                    db.guarded(call.task, () -> Returned.finished(handler.handle(input, call, db.connection()))));
        }
    }

    /** An inbox, or one of its transactions. */
    private interface Records {
        StepRecord.Changed change(String key, StepRecord.Change change);
    }

    /** Carries out a step: at most one call takes effect, and none after the undo. */
    Verdict step(SagaDelivery saga, Step<?> step) {
        if (step instanceof InTransaction<?> own) {
            return own.inbox.inTransaction(timeout, db -> call(db::change, saga, own.on(db), false));
        }
        return call(inbox::change, saga, (Plain<?>) step, true);
    }

    /** A failure in a transaction is not recorded, but rolled back. */
    private Verdict call(Records records, SagaDelivery saga, Plain<?> step, boolean recordsFailure) {
        String key = saga.forwardKey();
        // The timeout counts from before the record: an undo takes the call for over when this time has passed since.
        long until = deadline();
        StepRecord begun = records.change(key, (before, now) -> before.begin(saga.task.receiveCount(), now)).record();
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

    /** Bars all further calls of a step, and undoes what there is to undo. */
    Verdict undo(SagaDelivery saga, Step<?> step) {
        String key = saga.forwardKey();
        // That calls are refused must last even if the handler fails. So this is never in the handler's transaction.
        StepRecord.Changed begun = inbox.change(key, (before, now) -> before.beginUndo(saga.task.receiveCount(), now));
        StepRecord record = begun.record();
        if (record.state() == State.UNDONE) {
            return Verdict.DONE;
        }
        Effect effect = record.result() == null ? effect(saga, begun) : Effect.CERTAIN;
        if (effect == Effect.NONE) {
            inbox.change(key, StepRecord::endUndo);
            return Verdict.DONE;
        }
        Verdict forward = record.result() == null ? Verdict.DONE : Verdict.fromResult(record.result());
        ByteString output = forward.settlement().getAck().getOutput();
        BiFunction<Records, Plain<?>, Verdict> undo = (records, handler) -> {
            Verdict verdict = handler.run(new Call(saga.task, record.epoch(), effect == Effect.IN_DOUBT, output, deadline()));
            records.change(key, StepRecord::endUndo);
            return verdict;
        };
        if (step instanceof InTransaction<?> own) {
            // Two workers may have come this far. The second one waits for the lock, and finds the step undone.
            return own.inbox.inTransaction(timeout, db -> {
                boolean isOpen = db.change(key, StepRecord::touch).record().state() == State.UNDOING;
                return isOpen ? undo.apply(db::change, own.on(db)) : Verdict.DONE;
            });
        }
        return undo.apply(inbox::change, (Plain<?>) step);
    }

    private enum Effect { CERTAIN, IN_DOUBT, NONE }

    /** What became of a call that did not end. Throws a retry if that cannot be known yet. */
    private Effect effect(SagaDelivery saga, StepRecord.Changed begun) {
        // No call has begun for as long as calls have been refused, and each call ends within the timeout.
        Duration refusedFor = Duration.between(begun.record().undoingSince(), begun.now());
        Duration left = refusedFor.isNegative() ? timeout : timeout.minus(refusedFor);
        AskHandler ask = asks.get(saga.task.queue());
        if (ask != null) {
            Call call = new Call(saga.task, begun.record().epoch(), true, ByteString.EMPTY, deadline());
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
