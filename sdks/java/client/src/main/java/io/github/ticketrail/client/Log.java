package io.github.ticketrail.client;

/** The SDK's logger. */
final class Log {
    static final System.Logger LOG = System.getLogger("io.github.ticketrail.client");

    private Log() {}

    /** The JDK's logger has no fields, so the ids are {@code name=value} pairs on the first line. */
    static String withIds(String text, Task task) {
        StringBuilder line = new StringBuilder(text.replace('\n', ' ')).append(" message_id=").append(task.id());
        task.saga().ifPresent(saga -> line.append(" saga_id=").append(saga.sagaId()));
        String[] trace = task.headers().getOrDefault("traceparent", "").split("-");
        return (trace.length >= 4 ? line.append(" trace_id=").append(trace[1]) : line).toString();
    }
}
