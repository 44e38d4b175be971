package io.github.ticketrail.client;

/** An event that was published. Only the SDK implements this. */
public interface Published {
    /** Returns how many queues have a copy. This may be 0. */
    int copies();

    /** Returns whether the topic remembered the event's id, and made no copies. */
    boolean isDuplicate();
}
