package ticketrail

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

const scope = "github.com/ticketrail/ticketrail/sdks/go"

// The buckets that the semantic conventions advise, in seconds.
var buckets = []float64{0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10}

// telemetry makes OpenTelemetry's messaging spans and metrics.
type telemetry struct {
	tracer                             trace.Tracer
	sent, consumed                     metric.Int64Counter
	operationDuration, processDuration metric.Float64Histogram
}

// telemetryHooks returns the outermost hooks of each client. They record nothing until the program sets global providers.
func telemetryHooks() hooks {
	meter := otel.Meter(scope, metric.WithInstrumentationVersion(Version))
	counter := func(name string) metric.Int64Counter {
		counter, err := meter.Int64Counter(name, metric.WithUnit("{message}"))
		if err != nil {
			otel.Handle(err)
			return noop.Int64Counter{}
		}
		return counter
	}
	histogram := func(name string) metric.Float64Histogram {
		histogram, err := meter.Float64Histogram(name, metric.WithUnit("s"), metric.WithExplicitBucketBoundaries(buckets...))
		if err != nil {
			otel.Handle(err)
			return noop.Float64Histogram{}
		}
		return histogram
	}
	t := &telemetry{
		tracer:            otel.Tracer(scope, trace.WithInstrumentationVersion(Version)),
		sent:              counter("messaging.client.sent.messages"),
		consumed:          counter("messaging.client.consumed.messages"),
		operationDuration: histogram("messaging.client.operation.duration"),
		processDuration:   histogram("messaging.process.duration"),
	}
	return hooks{send: []SendHook{t.send}, handler: []HandlerHook{t.process}}
}

func (t *telemetry) send(ctx context.Context, outgoing *Outgoing, next func(context.Context) error) error {
	if outgoing.Via == ViaAck {
		// Nothing is sent yet.
		return next(ctx)
	}
	name, count := string(outgoing.Operation), outgoing.Count
	shared := sharedAttributes("send", name, outgoing.Destination)
	var own []attribute.KeyValue
	if count > 1 {
		own = append(own, attribute.Int("messaging.batch.message_count", count))
	}
	if outgoing.Via == ViaOutbox {
		own = append(own, attribute.Bool("ticketrail.outbox", true))
	}
	ctx, span := t.tracer.Start(ctx, strings.TrimSpace(name+" "+outgoing.Destination),
		trace.WithSpanKind(trace.SpanKindProducer), trace.WithAttributes(shared...), trace.WithAttributes(own...))
	defer span.End()
	began := time.Now()
	err := next(ctx)
	if err != nil {
		shared = append(shared, markFailed(span, errorType(err)))
	}
	attributes := metric.WithAttributeSet(attribute.NewSet(shared...))
	t.sent.Add(ctx, int64(count), attributes)
	t.operationDuration.Record(ctx, time.Since(began).Seconds(), attributes)
	return err
}

// process runs a handler in a span that continues the trace of its message.
func (t *telemetry) process(ctx context.Context, task *Task, next func(context.Context) error) (err error) {
	shared := sharedAttributes("process", "process", task.Queue)
	own := []attribute.KeyValue{attribute.String("messaging.message.id", task.ID)}
	if step := task.Saga; step != nil {
		own = append(own,
			attribute.String("ticketrail.saga.definition", step.Definition),
			attribute.String("ticketrail.saga.id", step.SagaID),
			attribute.String("ticketrail.saga.step", step.Step))
	}
	ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier(task.Headers))
	ctx, span := t.tracer.Start(ctx, "process "+task.Queue,
		trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(shared...), trace.WithAttributes(own...))
	t.consumed.Add(ctx, 1, metric.WithAttributes(shared...))
	began := time.Now()
	err = errExited
	// This is deferred so that it also runs after runtime.Goexit.
	defer func() {
		if err != nil {
			shared = append(shared, markFailed(span, describe(err).code))
		}
		t.processDuration.Record(ctx, time.Since(began).Seconds(), metric.WithAttributes(shared...))
		span.End()
	}()
	return next(ctx)
}

// sharedAttributes returns those of both spans and metrics.
func sharedAttributes(operationType, name, destination string) []attribute.KeyValue {
	attributes := []attribute.KeyValue{
		attribute.String("messaging.system", "ticketrail"),
		attribute.String("messaging.operation.type", operationType),
		attribute.String("messaging.operation.name", name),
	}
	if destination != "" {
		attributes = append(attributes, attribute.String("messaging.destination.name", destination))
	}
	return attributes
}

// markFailed marks a span as failed, and returns the attribute that says how.
func markFailed(span trace.Span, code string) attribute.KeyValue {
	how := attribute.String("error.type", code)
	span.SetAttributes(how)
	span.SetStatus(codes.Error, code)
	return how
}

func errorType(err error) string {
	switch {
	case errors.Is(err, ErrUnknown):
		return "UNKNOWN_OUTCOME"
	case errors.Is(err, ErrUnavailable):
		return "UNAVAILABLE"
	}
	return cmp.Or(Reason(err), "_OTHER")
}
