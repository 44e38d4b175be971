package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import java.util.concurrent.TimeUnit;

/** One attempt of a {@link Participant} to carry out a step of a saga, or to undo it. */
public final class Call extends SagaDelivery {
    private final long epoch;
    private final boolean inDoubt;
    private final ByteString ownOutput;
    private final Instant deadline;
    final long until;

    Call(Task task, long epoch, boolean inDoubt, ByteString ownOutput, long until) {
        super(task);
        this.epoch = epoch;
        this.inDoubt = inDoubt;
        this.ownOutput = ownOutput;
        this.until = until;
        deadline = Time.instant(until);
    }

    /** Returns the message, and whether the handler was told to stop. */
    public Task task() {
        return task;
    }

    /**
     * Returns a number that grows with each attempt of the step and of its undo. Pass it to your own database as a fencing token:
     * a change with a lower one comes from a worker that has lost its lease.
     */
    public long epoch() {
        return epoch;
    }

    /** Returns, in an undo, whether the call may have had no effect. Then look for one under {@link #forwardKey}. */
    public boolean isInDoubt() {
        return inDoubt;
    }

    /** Returns, in an undo, the output of the call that is undone; empty if it has none, or did not end. */
    public <T> Optional<T> ownOutput(Class<T> type) {
        return ownOutput(TypeRef.of(type));
    }

    /** As {@link #ownOutput(Class)}, for a generic type. */
    public <T> Optional<T> ownOutput(TypeRef<T> type) {
        return decode(ownOutput, step(), type);
    }

    /** Returns when the participant's timeout is over. The call must have no effect after that. */
    public Instant deadline() {
        return deadline;
    }

    /** Returns the time until {@link #deadline}, as the timeout of a request. It is at least 1 ms, since 0 often means "none". */
    public Duration remaining() {
        return Duration.ofMillis(Math.max(1, TimeUnit.NANOSECONDS.toMillis(Time.left(until))));
    }
}
