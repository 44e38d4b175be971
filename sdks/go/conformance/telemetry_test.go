package main

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
	"github.com/ticketrail/ticketrail/sdks/go/ticketrailtest"
)

// anyRow is a transaction that takes every row.
type anyRow struct{}

func (anyRow) ExecContext(context.Context, string, ...any) (sql.Result, error) { return nil, nil }

// values returns those of the attributes that a set has.
func values(set attribute.Set, keys ...attribute.Key) string {
	var found []string
	for _, key := range keys {
		if value, ok := set.Value(key); ok {
			found = append(found, value.String())
		}
	}
	return strings.Join(found, " ")
}

func sameLines(t *testing.T, got []string, want ...string) {
	t.Helper()
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("expected:\n%s\nbut got:\n%s", strings.Join(want, "\n"), strings.Join(got, "\n"))
	}
}

// The providers are global, so this test does not run beside others.
func TestSpansAndMetrics(t *testing.T) {
	server := ticketrailtest.StartServer(t)
	server.Apply("queues: { orders: { outcome_retention: 1h } }")
	// A program may set its providers after it has made its client.
	client := server.Client(ticketrail.WithLogger(slog.New(slog.DiscardHandler)))
	spans, reader := tracetest.NewSpanRecorder(), metric.NewManualReader()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSpanProcessor(spans)))
	otel.SetMeterProvider(metric.NewMeterProvider(metric.WithReader(reader)))

	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	sent, err := client.SendMany(ctx, "orders", []ticketrail.Message{{Body: true}, {Body: false}})
	check(t, err)
	check(t, client.Outbox(anyRow{}).StartSaga(ctx, ticketrail.Start{Definition: "order", ID: "o-1"}))
	if _, err := client.Publish(ctx, "nowhere", ticketrail.Event{}); err == nil {
		t.Error("expected a refusal of an event without a topic")
	}
	ended := make(chan error, 1)
	go func() {
		ended <- ticketrail.Work(ctx, client, "orders", func(_ context.Context, works bool, _ *ticketrail.Task) (any, error) {
			if !works {
				return nil, ticketrail.Permanent("DECLINED", nil)
			}
			return ticketrail.Commit{Enqueue: []ticketrail.Enqueue{{Queue: "next"}}}, nil
		})
	}()
	for i, message := range sent {
		if _, err := client.WaitResult(ctx, ticketrail.ByID(message.ID)); (err == nil) != (i == 0) {
			t.Errorf("expected only the second message to fail, but got %v for message %d", err, i)
		}
	}
	stop()
	check(t, <-ended)

	var lines []string
	for _, span := range spans.Ended() {
		attributes := values(attribute.NewSet(span.Attributes()...),
			"messaging.system", "messaging.batch.message_count", "ticketrail.outbox", "error.type")
		ofSend := span.Parent().SpanID() == spans.Ended()[0].SpanContext().SpanID()
		lines = append(lines, fmt.Sprintf("%s: %v %v %s, %v", span.Name(), span.SpanKind(), span.Status().Code, attributes, ofSend))
	}
	sameLines(t, lines,
		"process orders: consumer Error ticketrail DECLINED, true",
		"process orders: consumer Unset ticketrail, true",
		"publish nowhere: producer Error ticketrail TOPIC_NOT_FOUND, false",
		"send orders: producer Unset ticketrail 2, false",
		"start order: producer Unset ticketrail true, false")

	var collected metricdata.ResourceMetrics
	check(t, reader.Collect(t.Context(), &collected))
	lines = nil
	for _, m := range collected.ScopeMetrics[0].Metrics {
		add := func(set attribute.Set, count any) {
			attributes := values(set, "messaging.operation.type", "messaging.operation.name", "messaging.destination.name", "error.type")
			lines = append(lines, fmt.Sprintf("%s %s: %s = %d", m.Name, m.Unit, attributes, count))
		}
		switch data := m.Data.(type) {
		case metricdata.Sum[int64]:
			for _, point := range data.DataPoints {
				add(point.Attributes, point.Value)
			}
		case metricdata.Histogram[float64]:
			for _, point := range data.DataPoints {
				add(point.Attributes, point.Count)
			}
		}
	}
	sameLines(t, lines,
		"messaging.client.consumed.messages {message}: process process orders = 2",
		"messaging.client.operation.duration s: send publish nowhere TOPIC_NOT_FOUND = 1",
		"messaging.client.operation.duration s: send send orders = 1",
		"messaging.client.operation.duration s: send start order = 1",
		"messaging.client.sent.messages {message}: send publish nowhere TOPIC_NOT_FOUND = 1",
		"messaging.client.sent.messages {message}: send send orders = 2",
		"messaging.client.sent.messages {message}: send start order = 1",
		"messaging.process.duration s: process process orders = 1",
		"messaging.process.duration s: process process orders DECLINED = 1")
}
