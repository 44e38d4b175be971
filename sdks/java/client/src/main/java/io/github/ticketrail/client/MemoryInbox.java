package io.github.ticketrail.client;

import java.time.Instant;
import java.util.HashMap;
import java.util.Map;

/** An inbox in a map. It keeps its records until the process ends. */
final class MemoryInbox extends Inbox {
    private final Map<String, StepRecord> records = new HashMap<>();

    @Override
    synchronized StepRecord.Changed change(String key, StepRecord.Change change) {
        Instant now = Instant.now();
        StepRecord record = change.apply(records.getOrDefault(key, StepRecord.NONE), now);
        records.put(key, record);
        return new StepRecord.Changed(record, now);
    }
}
