package ticketrail

import (
	"context"
	"maps"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

const (
	traceParent = "traceparent"
	traceState  = "tracestate"
)

// withSpan returns the headers with the span of ctx, unless they name one already. It does not change its argument.
func withSpan(ctx context.Context, headers map[string]string) map[string]string {
	if _, named := headers[traceParent]; named || !trace.SpanContextFromContext(ctx).IsValid() {
		return headers
	}
	carrier := propagation.MapCarrier{}
	maps.Copy(carrier, headers)
	propagation.TraceContext{}.Inject(ctx, carrier)
	return carrier
}

func newTracer() trace.Tracer {
	return otel.Tracer("github.com/ticketrail/ticketrail/sdks/go", trace.WithInstrumentationVersion(Version))
}

// startSpan starts the span of a handler, which continues the trace of its message.
func startSpan(ctx context.Context, tracer trace.Tracer, task *Task) (context.Context, trace.Span) {
	attributes := []attribute.KeyValue{
		attribute.String("messaging.system", "ticketrail"),
		attribute.String("messaging.operation.type", "process"),
		attribute.String("messaging.operation.name", "process"),
		attribute.String("messaging.destination.name", task.Queue),
		attribute.String("messaging.message.id", task.ID),
	}
	if step := task.Saga; step != nil {
		attributes = append(attributes,
			attribute.String("ticketrail.saga.definition", step.Definition),
			attribute.String("ticketrail.saga.id", step.SagaID),
			attribute.String("ticketrail.saga.step", step.Step))
	}
	ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier(task.Headers))
	return tracer.Start(ctx, "process "+task.Queue,
		trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(attributes...))
}

func endSpan(span trace.Span, err error) {
	if err != nil {
		code := describe(err).code
		span.SetAttributes(attribute.String("error.type", code))
		span.SetStatus(codes.Error, code)
	}
	span.End()
}
