package io.github.ticketrail.client;

import io.opentelemetry.api.OpenTelemetry;
import java.util.Map;
import java.util.stream.Stream;

/**
 * Spans and metrics with OpenTelemetry. Each send has a span such as {@code send QUEUE}, which messages, events and saga starts
 * carry in the header {@code traceparent}. Each handler runs in a span {@code process QUEUE} that continues it.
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

    /** Writes no headers, and makes no spans or metrics. */
    public static Tracing none() {
        return NONE;
    }

    /** The headers to add to those of a message. */
    Map<String, String> headersFor(Map<String, String> own) {
        return Map.of();
    }

    /** The hook that makes the spans and metrics, if there is one. */
    Stream<Hook> hooks() {
        return Stream.empty();
    }
}
