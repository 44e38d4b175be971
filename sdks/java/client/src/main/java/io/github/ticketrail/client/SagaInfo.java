package io.github.ticketrail.client;

import io.github.ticketrail.v1.SagaPhase;
import io.github.ticketrail.v1.SagaStepStatus;
import java.util.List;
import java.util.Optional;

/** Where a saga was when it was read. */
public final class SagaInfo {
    /** The phases of a saga. */
    public enum Phase {
        /** Its steps are carried out. */
        RUNNING,
        /** Its steps are undone. */
        COMPENSATING,
        /** All steps are done. */
        COMPLETED,
        /** All steps that were done are undone. */
        COMPENSATED,
        /** A phase that this version does not know. */
        OTHER;

        static Phase of(SagaPhase phase) {
            return switch (phase) {
                case SAGA_PHASE_RUNNING -> RUNNING;
                case SAGA_PHASE_COMPENSATING -> COMPENSATING;
                case SAGA_PHASE_COMPLETED -> COMPLETED;
                case SAGA_PHASE_COMPENSATED -> COMPENSATED;
                default -> OTHER;
            };
        }
    }

    /** What has made a saga compensate. Only the SDK implements this. */
    public interface Failure {
        /** Returns the step that failed; empty if the saga was cancelled, or its deadline passed. */
        String step();

        /** Returns the code of the step's failure. Without a step, it is {@code cancelled} or {@code deadline}. */
        String code();

        /** Returns the text of the step's failure, or the reason of the cancel. */
        String text();
    }

    private final io.github.ticketrail.v1.Saga saga;
    private final Bodies bodies;

    SagaInfo(io.github.ticketrail.v1.Saga saga, Bodies bodies) {
        this.saga = saga;
        this.bodies = bodies;
    }

    /** Returns the saga's id. */
    public String id() {
        return saga.getKey().getId();
    }

    /** Returns its phase. */
    public Phase phase() {
        return Phase.of(saga.getPhase());
    }

    /** Returns whether it is completed or compensated. */
    public boolean isFinished() {
        return phase() == Phase.COMPLETED || phase() == Phase.COMPENSATED;
    }

    /** Returns its status, in the words of its definition; empty if it has none. */
    public String status() {
        return saga.getStatus();
    }

    /** Returns why it is being undone, or was; empty if it is not. */
    public Optional<Failure> failure() {
        record Why(String step, String code, String text) implements Failure {}
        var why = saga.getFailure();
        return saga.hasFailure() ? Optional.of(new Why(why.getStep(), why.getCode(), why.getText())) : Optional.empty();
    }

    /** Returns the names of its steps, in the order of the definition. */
    public List<String> steps() {
        return saga.getStepsList().stream().map(SagaStepStatus::getName).toList();
    }

    /**
     * Returns the output of a step, if it has one.
     *
     * @throws IllegalArgumentException if the output is no such type
     */
    public <T> Optional<T> output(String step, Class<T> type) {
        return output(step, TypeRef.of(type));
    }

    /** As {@link #output(String, Class)}, for a generic type. */
    public <T> Optional<T> output(String step, TypeRef<T> type) {
        Optional<SagaStepStatus> found = saga.getStepsList().stream().filter(each -> each.getName().equals(step)).findFirst();
        return found.flatMap(each -> bodies.output(each.getOutput(), type));
    }

    @Override
    public String toString() {
        return id() + ": " + phase() + (status().isEmpty() ? "" : ", " + status());
    }
}
