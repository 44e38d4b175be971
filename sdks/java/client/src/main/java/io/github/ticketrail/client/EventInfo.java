package io.github.ticketrail.client;

/** What the copy of an event says of the event. Only the SDK implements this. */
public interface EventInfo {
    /** Returns the topic that it was published to. */
    String topic();

    /** Returns the publisher's id of the event; empty if it has none. */
    String id();

    /** Returns the version of the aggregate after the event; 0 if it has none. */
    long version();

    /** Returns its sequence number in the topic; 0 if the topic has no retention. */
    long sequence();

    /** Returns whether it was published before the subscription or the replay that made this copy. */
    boolean isReplayed();
}
