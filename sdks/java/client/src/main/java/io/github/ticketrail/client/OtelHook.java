package io.github.ticketrail.client;

import io.github.ticketrail.client.internal.ErrorTypes;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.common.Attributes;
import io.opentelemetry.api.common.AttributesBuilder;
import io.opentelemetry.api.metrics.DoubleHistogram;
import io.opentelemetry.api.metrics.LongCounter;
import io.opentelemetry.api.metrics.Meter;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanBuilder;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.Tracer;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.Scope;
import io.opentelemetry.context.propagation.TextMapGetter;
import java.util.List;
import java.util.Map;
import java.util.function.ObjDoubleConsumer;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** Makes OpenTelemetry's messaging spans and metrics. */
final class OtelHook implements Hook {
    private static final String SCOPE = "ticketrail-client";
    /** The buckets that the semantic conventions advise, in seconds. */
    private static final List<Double> BUCKETS =
            List.of(0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0);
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

    private record Instruments(
            OpenTelemetry owner, Tracer tracer, LongCounter sent, DoubleHistogram sending, LongCounter consumed,
            DoubleHistogram processing) {}

    private final Supplier<OpenTelemetry> openTelemetry;
    private volatile @Nullable Instruments instruments;

    OtelHook(Supplier<OpenTelemetry> openTelemetry) {
        this.openTelemetry = openTelemetry;
    }

    @Override
    public void send(Outgoing outgoing, Runnable next) {
        // Nothing is sent yet, or nothing at all.
        if (outgoing.via() == Outgoing.Via.ACK || outgoing.count() == 0) {
            next.run();
            return;
        }
        Instruments otel = instruments();
        Attributes shared = attributes("send", outgoing.operation().toString(), outgoing.destination());
        SpanBuilder span = otel.tracer.spanBuilder((outgoing.operation() + " " + outgoing.destination()).strip())
                .setSpanKind(SpanKind.PRODUCER);
        if (outgoing.count() > 1) {
            span.setAttribute("messaging.batch.message_count", outgoing.count());
        }
        if (outgoing.via() == Outgoing.Via.OUTBOX) {
            span.setAttribute("ticketrail.outbox", true);
        }
        Supplier<@Nullable Void> call = () -> {
            next.run();
            return null;
        };
        within(Context.current(), span, shared, call, (attributes, seconds) -> {
            otel.sent.add(outgoing.count(), attributes);
            otel.sending.record(seconds, attributes);
        });
    }

    @Override
    public Output handle(Task task, Supplier<Output> next) {
        Instruments otel = instruments();
        Attributes shared = attributes("process", "process", task.queue());
        SpanBuilder span = otel.tracer.spanBuilder("process " + task.queue())
                .setSpanKind(SpanKind.CONSUMER)
                .setAttribute("messaging.message.id", task.id());
        task.saga().ifPresent(saga -> span.setAttribute("ticketrail.saga.definition", saga.definition())
                .setAttribute("ticketrail.saga.id", saga.sagaId())
                .setAttribute("ticketrail.saga.step", saga.step()));
        otel.consumed.add(1, shared);
        Context parent = W3CTraceContextPropagator.getInstance().extract(Context.current(), task.headers(), HEADERS);
        return within(parent, span, shared, next, (attributes, seconds) -> otel.processing.record(seconds, attributes));
    }

    @SuppressWarnings("MustBeClosedChecker") // The scope is closed after the measurement, whose exemplar needs the span.
    private static <T extends @Nullable Object> T within(
            Context parent, SpanBuilder builder, Attributes shared, Supplier<T> work, ObjDoubleConsumer<Attributes> measured) {
        Span span = builder.setParent(parent).setAllAttributes(shared).startSpan();
        Scope scope = parent.with(span).makeCurrent();
        Attributes attributes = shared;
        long began = System.nanoTime();
        try {
            return work.get();
        } catch (RuntimeException | Error error) {
            String type = ErrorTypes.of(error);
            span.setAttribute("error.type", type).setStatus(StatusCode.ERROR, type);
            attributes = shared.toBuilder().put("error.type", type).build();
            throw error;
        } finally {
            measured.accept(attributes, (double) (System.nanoTime() - began) / Time.SECOND);
            scope.close();
            span.end();
        }
    }

    private static Attributes attributes(String type, String name, String destination) {
        AttributesBuilder attributes = Attributes.builder()
                .put("messaging.system", "ticketrail")
                .put("messaging.operation.type", type)
                .put("messaging.operation.name", name);
        return (destination.isEmpty() ? attributes : attributes.put("messaging.destination.name", destination)).build();
    }

    /** A program may set the global instance after it has made its client. */
    @SuppressWarnings("ReferenceEquality") // Instruments belong to one instance of OpenTelemetry.
    private Instruments instruments() {
        OpenTelemetry current = openTelemetry.get();
        Instruments known = instruments;
        if (known == null || known.owner != current) {
            Meter meter = current.getMeter(SCOPE);
            known = new Instruments(current, current.getTracer(SCOPE),
                    counter(meter, "messaging.client.sent.messages"), histogram(meter, "messaging.client.operation.duration"),
                    counter(meter, "messaging.client.consumed.messages"), histogram(meter, "messaging.process.duration"));
            instruments = known;
        }
        return known;
    }

    private static LongCounter counter(Meter meter, String name) {
        return meter.counterBuilder(name).setUnit("{message}").build();
    }

    private static DoubleHistogram histogram(Meter meter, String name) {
        return meter.histogramBuilder(name).setUnit("s").setExplicitBucketBoundariesAdvice(BUCKETS).build();
    }
}
