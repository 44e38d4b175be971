package io.github.ticketrail.client;

/** A message that is in its queue, on the disks of a majority. Only the SDK implements this. */
public interface Sent {
    /** Returns the message's id; for a duplicate, that of the first message. */
    String id();

    /** Returns whether the queue remembered the dedup id, and added nothing. */
    boolean isDuplicate();
}
