package io.github.ticketrail.client;

/** A saga that has started. Only the SDK implements this. */
public interface Started {
    /** Returns whether it had started before, with the same id and input. */
    boolean isAlreadyStarted();

    /** Returns its phase: {@link SagaInfo.Phase#COMPENSATED} if it was cancelled before it could start, or has failed at once. */
    SagaInfo.Phase phase();
}
