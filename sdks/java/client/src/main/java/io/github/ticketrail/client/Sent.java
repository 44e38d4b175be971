package io.github.ticketrail.client;

import java.util.Optional;

/** A message that is in its queue, on the disks of a majority. Only the SDK implements this. */
public interface Sent {
    /** Returns the message's id; for a duplicate, that of the first message. */
    String id();

    /** Returns whether the queue remembered the dedup id, and added nothing. */
    boolean isDuplicate();

    /** Returns what became of the first message, if this one is a duplicate. */
    Optional<First> first();

    /**
     * Returns whether the work will not be done: the first message is a dead letter, has expired or was dropped. To free the dedup
     * id of a dead letter, {@linkplain QueuedMessage#cancel cancel} it by its id.
     */
    default boolean isDead() {
        return first().map(First::state)
                .filter(state -> state == First.State.DEAD_LETTERED || state == First.State.EXPIRED || state == First.State.DROPPED)
                .isPresent();
    }

    /** What became of the first message with a dedup id. Only the SDK implements this. */
    interface First {
        /** The state of a message, or how it ended. */
        enum State {
            /** It waits for its time. */
            DELAYED,
            /** It waits for a worker. */
            READY,
            /** It waits for an earlier message of its group. */
            BLOCKED,
            /** A worker has it. */
            LEASED,
            /** It was acked. */
            ACKED,
            /** It is a dead letter. */
            DEAD_LETTERED,
            /** It expired before it was acked. */
            EXPIRED,
            /** Its attempts were used up, and its queue drops such messages. */
            DROPPED,
            /** A state of a newer server. */
            UNKNOWN
        }

        /** Returns its state. */
        State state();

        /** Returns where a dead letter is now; otherwise it is empty. */
        String deadLetterQueue();

        /**
         * Returns why it is a dead letter: {@code attempts}, {@code rejected}, {@code expired}, {@code group} or {@code held}.
         * Otherwise it is empty.
         */
        String deadLetterReason();
    }
}
