package io.github.ticketrail.client;

import io.opentelemetry.api.GlobalOpenTelemetry;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanBuilder;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.Scope;
import io.opentelemetry.context.propagation.TextMapGetter;
import java.util.HashMap;
import java.util.Map;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** The only class that needs OpenTelemetry to be loaded. */
final class OtelTracing extends Tracing {
    private static final TextMapGetter<Map<String, String>> HEADERS = new TextMapGetter<>() {
        @Override
        @SuppressWarnings("deprecation") // Older versions of the API have no default for it.
        public Iterable<String> keys(Map<String, String> headers) {
            return headers.keySet();
        }

        @Override
        public @Nullable String get(@Nullable Map<String, String> headers, String name) {
            return headers == null ? null : headers.get(name);
        }
    };

    private final Supplier<OpenTelemetry> openTelemetry;

    private OtelTracing(Supplier<OpenTelemetry> openTelemetry) {
        this.openTelemetry = openTelemetry;
    }

    static Tracing ofInstance(OpenTelemetry openTelemetry) {
        return new OtelTracing(() -> openTelemetry);
    }

    static Tracing ofGlobal() {
        // get() installs a no-op for good if the program has set nothing yet. Older versions of the API have nothing else.
        boolean canPeek =
                Stream.of(GlobalOpenTelemetry.class.getMethods()).anyMatch(method -> method.getName().equals("getOrNoop"));
        return new OtelTracing(() -> canPeek ? GlobalOpenTelemetry.getOrNoop() : GlobalOpenTelemetry.get());
    }

    @Override
    Map<String, String> headersFor(Map<String, String> own) {
        Map<String, String> headers = new HashMap<>();
        if (!own.containsKey("traceparent")) {
            W3CTraceContextPropagator.getInstance().inject(Context.current(), headers, Map::put);
        }
        return headers;
    }

    @Override
    <T> T process(Task task, Supplier<T> handler) {
        Context parent = W3CTraceContextPropagator.getInstance().extract(Context.current(), task.headers(), HEADERS);
        SpanBuilder builder = openTelemetry.get().getTracer("ticketrail-client").spanBuilder("process " + task.queue())
                .setParent(parent)
                .setSpanKind(SpanKind.CONSUMER)
                .setAttribute("messaging.system", "ticketrail")
                .setAttribute("messaging.operation.type", "process")
                .setAttribute("messaging.operation.name", "process")
                .setAttribute("messaging.destination.name", task.queue())
                .setAttribute("messaging.message.id", task.id());
        task.saga().ifPresent(saga -> builder.setAttribute("ticketrail.saga.definition", saga.definition())
                .setAttribute("ticketrail.saga.id", saga.sagaId())
                .setAttribute("ticketrail.saga.step", saga.step()));
        Span span = builder.startSpan();
        Scope scope = parent.with(span).makeCurrent();
        try {
            return handler.get();
        } catch (TaskException error) {
            String code = error.kind == TaskException.Kind.UNAVAILABLE ? "UNAVAILABLE" : error.code;
            span.setAttribute("error.type", code).setStatus(StatusCode.ERROR, code);
            throw error;
        } finally {
            scope.close();
            span.end();
        }
    }
}
