package io.github.ticketrail.client;

/** How many messages a queue had when it was read. Only the SDK implements this. */
public interface QueueCounts {
    /** Returns how many a worker could receive. */
    long ready();

    /** Returns how many wait for their delay or backoff. */
    long delayed();

    /** Returns how many wait for an earlier message of their group. */
    long blocked();

    /** Returns how many are with workers. */
    long leased();
}
