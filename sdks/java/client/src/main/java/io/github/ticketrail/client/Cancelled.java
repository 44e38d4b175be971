package io.github.ticketrail.client;

/** The result of a saga's cancel. Only the SDK implements this. */
public interface Cancelled {
    /** Returns whether no saga with this id has started. A later start does nothing. */
    boolean isNeverStarted();

    /**
     * Returns the saga's phase: {@link SagaInfo.Phase#RUNNING} if it is marked after a restore. It is then stuck, and nothing is undone
     * until an operator decides.
     */
    SagaInfo.Phase phase();
}
