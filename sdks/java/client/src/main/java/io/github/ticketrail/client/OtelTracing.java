package io.github.ticketrail.client;

import io.opentelemetry.api.GlobalOpenTelemetry;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import java.util.HashMap;
import java.util.Map;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** Only this class and its hook need OpenTelemetry to be loaded. */
final class OtelTracing extends Tracing {
    private final Hook hook;

    private OtelTracing(Supplier<OpenTelemetry> openTelemetry) {
        hook = new OtelHook(openTelemetry);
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
    Stream<Hook> hooks() {
        return Stream.of(hook);
    }
}
