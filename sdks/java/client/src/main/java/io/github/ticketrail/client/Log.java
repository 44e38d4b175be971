package io.github.ticketrail.client;

import java.lang.System.Logger.Level;
import java.util.Set;

/** The SDK's logger. */
final class Log {
    static final System.Logger LOG = System.getLogger("io.github.ticketrail.client");

    /** The codes of the SDK's own failures, which no handler has chosen. */
    private static final Set<String> OWN_CODES = Set.of("DECODE", "OUTPUT", "COMMIT", "ROLLED_BACK", "NO_SAGA", "NO_HANDLER");

    private Log() {}

    static void failure(Task task, TaskException error) {
        boolean held = error.kind == TaskException.Kind.UNAVAILABLE;
        String what = held ? " is held: " : " failed with " + error.code + ": ";
        // A verdict that the handler chose is no surprise.
        Level level = held || error.getCause() != null || OWN_CODES.contains(error.code) ? Level.WARNING : Level.DEBUG;
        String text = task.id() + " of " + task.queue() + what + Causes.text(error);
        LOG.log(level, withIds(text, task), held ? null : error.getCause());
    }

    /** The JDK's logger has no fields, so the ids are {@code name=value} pairs on the first line. */
    static String withIds(String text, Task task) {
        StringBuilder line = new StringBuilder(text.replace('\n', ' ')).append(" message_id=").append(task.id());
        task.saga().ifPresent(saga -> line.append(" saga_id=").append(saga.sagaId()));
        String[] trace = task.headers().getOrDefault("traceparent", "").split("-", -1);
        return (trace.length >= 4 ? line.append(" trace_id=").append(trace[1]) : line).toString();
    }
}
