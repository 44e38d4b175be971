package io.github.ticketrail.client;

/** What a {@link Participant} remembers of its calls: one record for each step of each saga. */
public abstract sealed class Inbox permits MemoryInbox, PostgresInbox {
    Inbox() {}

    /**
     * Returns an inbox in memory, for tests. It forgets everything when the process ends: a step may then run twice, and the undo
     * of an earlier step is skipped. In production, use a {@link PostgresInbox}.
     */
    public static Inbox memory() {
        return new MemoryInbox();
    }

    /** Replaces a record in one durable step, and returns the new one. An inbox that is down throws a {@link TaskException}. */
    abstract StepRecord.Changed change(String key, StepRecord.Change change);
}
