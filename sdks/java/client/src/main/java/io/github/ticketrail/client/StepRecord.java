package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import java.time.Duration;
import java.time.Instant;
import org.jspecify.annotations.Nullable;

/**
 * What an inbox knows of one step, and how that changes. Workers of all languages share these records, so the transitions are
 * those of the Rust SDK's {@code saga/inbox/record.rs}.
 *
 * @param repeated of a call that began: whether an earlier one had begun too, and did not end
 * @param epoch how many attempts have begun, calls and undos together
 * @param result what the worker told the saga; while undoing, null if the call may have had no effect
 */
record StepRecord(
        State state, boolean repeated, long epoch, @Nullable ByteString result,
        @Nullable Instant undoingSince, Instant changedAt) {

    enum State { NEW, BEGUN, FAILED, DONE, UNDOING, UNDONE }

    /** Makes the next record. All workers take {@code now} from the inbox's clock. */
    interface Change {
        StepRecord apply(StepRecord before, Instant now);
    }

    /** An inbox, or one of its transactions. */
    interface Store {
        Changed change(String key, Change change);
    }

    /** A record after a change, and the inbox's time of that. */
    record Changed(StepRecord record, Instant now) {}

    /** How long PostgreSQL keeps a record: a month longer than a saga's longest deadline. */
    static final Duration LONGEST_KEPT = Duration.ofDays(400);
    static final StepRecord NONE = new StepRecord(State.NEW, false, 0, null, null, Instant.EPOCH);

    private static StepRecord plain(State state, long epoch, Instant now) {
        return new StepRecord(state, false, epoch, null, null, now);
    }

    private long nextEpoch(int receiveCount) {
        return Math.max(epoch + 1, receiveCount);
    }

    /** A worker wants to make the call. It may if the state is then BEGUN. */
    StepRecord begin(int receiveCount, Instant now) {
        return switch (state) {
            case NEW, FAILED, BEGUN ->
                    new StepRecord(State.BEGUN, state == State.BEGUN, nextEpoch(receiveCount), null, null, now);
            case DONE, UNDOING, UNDONE -> this;
        };
    }

    /** A call took effect. The first result stays. */
    StepRecord succeed(ByteString ended, Instant now) {
        return switch (state) {
            case NEW, BEGUN, FAILED -> new StepRecord(State.DONE, false, state == State.NEW ? 1 : epoch, ended, null, now);
            // Now it is known that there is something to undo.
            case UNDOING -> result == null ? new StepRecord(state, false, epoch, ended, undoingSince, now) : this;
            case DONE, UNDONE -> this;
        };
    }

    /** The call with this epoch certainly had no effect. An earlier one may have had one all the same. */
    StepRecord fail(long call, Instant now) {
        return state == State.NEW || (state == State.BEGUN && !repeated && epoch == call) ? plain(State.FAILED, call, now) : this;
    }

    /** The record that an undo goes by. That of a saga which started long ago may have been pruned, so none is no proof there. */
    StepRecord orPruned(@Nullable Instant startedAt, Instant now) {
        boolean isInDoubt = state == State.NEW && startedAt != null && now.isAfter(startedAt.plus(LONGEST_KEPT));
        return isInDoubt ? new StepRecord(State.BEGUN, true, 0, null, null, now) : this;
    }

    /**
     * The record that an undo goes by if its step may have used another inbox. One that is missing or has failed is no proof then.
     *
     * @param known the step's result as its saga has it; null if the step ended without an answer
     */
    StepRecord orAssumed(@Nullable ByteString known, Instant now) {
        return switch (state) {
            case NEW, FAILED -> new StepRecord(known == null ? State.BEGUN : State.DONE, false, epoch, known, null, now);
            case BEGUN, DONE, UNDOING, UNDONE -> this;
        };
    }

    /** A worker wants to undo the step. From now on, calls are refused, even if none was made. */
    StepRecord beginUndo(int receiveCount, Instant now) {
        long next = nextEpoch(receiveCount);
        return switch (state) {
            case NEW, FAILED, UNDONE -> plain(State.UNDONE, next, now);
            case BEGUN -> new StepRecord(State.UNDOING, false, next, null, now, now);
            case DONE -> new StepRecord(State.UNDOING, false, next, result, now, now);
            case UNDOING -> new StepRecord(State.UNDOING, false, next, result, undoingSince, now);
        };
    }

    /** Changes nothing, for a check. An inbox must store some record, so a missing one becomes FAILED, which means the same. */
    StepRecord check(Instant now) {
        return state == State.NEW ? plain(State.FAILED, 0, now) : this;
    }

    /** Only locks the record of an undo. */
    StepRecord touch(Instant now) {
        return state == State.NEW ? endUndo(now) : this;
    }

    /** There is nothing more to undo. */
    StepRecord endUndo(Instant now) {
        return plain(State.UNDONE, state == State.NEW ? 1 : epoch, now);
    }
}
