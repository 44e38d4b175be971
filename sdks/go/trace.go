package ticketrail

import (
	"context"
	"maps"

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
