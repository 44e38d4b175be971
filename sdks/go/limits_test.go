package ticketrail_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

// anyRow is a transaction that takes every row.
type anyRow struct{}

func (anyRow) ExecContext(context.Context, string, ...any) (sql.Result, error) { return nil, nil }

func TestTheOutboxRefusesWhatTheServerRefuses(t *testing.T) {
	ctx, server, client := start(t, "topics: { events: {} }"+order)
	x, day := func(count int) string { return strings.Repeat("x", count) }, 24*time.Hour
	tags := map[string]string{}
	for i := range 65 {
		tags[x(i+1)] = ""
	}
	type text = map[string]string
	message := func(m ticketrail.Message) any { return ticketrail.Enqueue{Queue: "orders", Message: m} }
	signal := func(step string, output int) any {
		return ticketrail.Signal{Definition: "order", ID: "o-1", Step: step, Output: make([]byte, output)}
	}
	// The first of each is at the limit, and the others are beyond it. The name of a new queue needs room for ".dlq".
	for what, values := range map[string][]any{
		"queue": {ticketrail.Enqueue{Queue: x(196)}, ticketrail.Enqueue{Queue: x(201)}, ticketrail.Enqueue{}, ticketrail.Enqueue{Queue: "a."}},
		"body":  {message(ticketrail.Message{Body: make([]byte, 1<<20)}), message(ticketrail.Message{Body: make([]byte, 1<<20+1)})},
		"type":  {message(ticketrail.Message{Type: x(256)}), message(ticketrail.Message{Type: x(257)}), ticketrail.Event{ContentType: x(257)}},
		"group": {message(ticketrail.Message{Group: x(256)}), message(ticketrail.Message{Group: x(257)}), message(ticketrail.Message{Group: "\n"})},
		"id": {
			ticketrail.Event{ID: x(256), AggregateID: x(256)}, ticketrail.Event{ID: x(257)}, ticketrail.Event{AggregateID: "\u0085"},
			message(ticketrail.Message{DedupID: "\t"}), ticketrail.Cancel{Definition: "order"}, ticketrail.Cancel{Definition: "order", ID: x(201)},
		},
		"tag": {
			ticketrail.Event{Tags: text{x(256): x(256)}}, ticketrail.Event{Tags: tags}, ticketrail.Event{Tags: text{"": "a"}},
			ticketrail.Event{Tags: text{"a": x(257)}},
		},
		"headers": {
			ticketrail.Event{Headers: text{"a": x(16<<10 - 1)}}, ticketrail.Event{Headers: text{"a": x(16 << 10)}},
			ticketrail.Start{Definition: "order", ID: "o-2", Headers: text{"": "a"}},
		},
		"delay":        {message(ticketrail.Message{Delay: 366 * day}), message(ticketrail.Message{Delay: 367 * day})},
		"time to live": {message(ticketrail.Message{TTL: 366 * day}), message(ticketrail.Message{TTL: 367 * day}), message(ticketrail.Message{TTL: -day})},
		"attempts":     {message(ticketrail.Message{MaxAttempts: 100}), message(ticketrail.Message{MaxAttempts: 101}), message(ticketrail.Message{MaxAttempts: -2})},
		"backoff": {
			message(ticketrail.Message{BackoffBase: day, BackoffCap: day}), message(ticketrail.Message{BackoffCap: 2 * day}),
			message(ticketrail.Message{BackoffBase: time.Hour, BackoffCap: time.Second}),
		},
		"search key": {
			ticketrail.Start{Definition: "order", ID: x(200), SearchKeys: []string{x(256), "b", "c"}},
			ticketrail.Start{Definition: "order", ID: "o-2", SearchKeys: []string{"a", "b", "c", "d"}},
			ticketrail.Start{Definition: "order", ID: "o-2", SearchKeys: []string{""}},
		},
		"deadline": {
			ticketrail.Start{Definition: "order", ID: "o-3", Deadline: time.Now().Add(365 * day)},
			ticketrail.Start{Definition: "order", ID: "o-2", Deadline: time.Now().Add(367 * day)},
		},
		"step":   {signal("pack[999]", 0), signal("", 0), signal("pack[03]", 0), signal("pack[1000]", 0)},
		"output": {signal("confirm", 64<<10), signal("confirm", 64<<10+1)},
		"reason": {ticketrail.Cancel{Definition: "order", ID: "o-4", Reason: x(512)}, ticketrail.Cancel{Definition: "order", ID: "o-4", Reason: x(513)}},
	} {
		for i, value := range values {
			var direct, written error
			switch outbox := client.Outbox(anyRow{}); value := value.(type) {
			case ticketrail.Enqueue:
				_, direct = client.Send(ctx, value.Queue, value.Message)
				written = outbox.Send(ctx, value.Queue, value.Message)
			case ticketrail.Event:
				_, direct = client.Publish(ctx, "events", value)
				written = outbox.Publish(ctx, "events", value)
			case ticketrail.Start:
				_, direct = client.StartSaga(ctx, value)
				written = outbox.StartSaga(ctx, value)
			case ticketrail.Signal:
				direct, written = client.SignalSaga(ctx, value), outbox.SignalSaga(ctx, value)
			case ticketrail.Cancel:
				_, direct = client.CancelSaga(ctx, value)
				written = outbox.CancelSaga(ctx, value)
			}
			if i == 0 && (written != nil || ticketrail.Reason(direct) == "INVALID") {
				t.Errorf("%s: expected both to take the first value, but got %v and %v", what, written, direct)
			}
			if i > 0 && (ticketrail.Reason(written) != "INVALID" || !strings.Contains(written.Error(), what) || direct == nil) {
				t.Errorf("%s: expected both to refuse value %d, but got %v and %v", what, i, written, direct)
			}
		}
	}
	large := ticketrail.Message{Body: make([]byte, 2<<20)}
	check(t, server.Client(ticketrail.WithMaxBodyBytes(2<<20)).Outbox(anyRow{}).Send(ctx, "orders", large))
}
