package io.github.ticketrail.client;

import io.opentelemetry.api.OpenTelemetry;
import java.util.Map;
import java.util.function.Supplier;

/**
 * Traces with OpenTelemetry. Messages, events and saga starts carry the current span in the header {@code traceparent}, and each
 * handler runs in a span {@code process QUEUE} that continues it.
 */
public sealed class Tracing permits OtelTracing {
    private static final Tracing NONE = new Tracing();

    Tracing() {}

    /** Uses the global {@code OpenTelemetry}, if its API is on the class path. */
    public static Tracing global() {
        try {
            Class.forName("io.opentelemetry.api.OpenTelemetry", false, Tracing.class.getClassLoader());
        } catch (ClassNotFoundException absent) {
            return NONE;
        }
        return OtelTracing.ofGlobal();
    }

    /** Uses this instance, such as a bean of Spring. */
    public static Tracing of(OpenTelemetry openTelemetry) {
        return OtelTracing.ofInstance(openTelemetry);
    }

    /** Writes no headers, and makes no spans. */
    public static Tracing none() {
        return NONE;
    }

    /** The headers to add to those of a message. */
    Map<String, String> headersFor(Map<String, String> own) {
        return Map.of();
    }

    /** Runs a handler in its span. */
    <T> T process(Task task, Supplier<T> handler) {
        return handler.get();
    }
}
