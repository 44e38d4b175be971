package ticketrail_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"time"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
	"github.com/ticketrail/ticketrail/sdks/go/ticketrailtest"
)

func start(t *testing.T, definitions string) (context.Context, *ticketrailtest.Server, *ticketrail.Client) {
	t.Parallel()
	server := ticketrailtest.StartServer(t)
	server.Apply(definitions)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx, server, server.Client(ticketrail.WithLogger(slog.New(slog.DiscardHandler)))
}

// background runs a worker until the test ends.
func background(t *testing.T, run func(context.Context) error) {
	ended := make(chan error)
	go func() { ended <- run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

func next[T any](ctx context.Context, t *testing.T, values <-chan T) T {
	t.Helper()
	select {
	case value := <-values:
		return value
	case <-ctx.Done():
		t.Fatal("expected a handler to run, but none did")
		panic("unreachable")
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestAnEventReachesItsHandler(t *testing.T) {
	ctx, _, client := start(t, "topics: { orders: { subscriptions: { mail: {} } } }\nqueues: { mail: {} }")
	event := ticketrail.Event{
		Body: "espresso", Type: "Placed", ID: "e-1", AggregateID: "o-1", Version: 3, Tags: map[string]string{"a": "b"},
	}
	committed, err := client.Commit(ctx, ticketrail.Commit{Publish: []ticketrail.Publish{{Topic: "orders", Event: event}}})
	check(t, err)
	again, err := client.Publish(ctx, "orders", event)
	check(t, err)
	if got := fmt.Sprint(committed.Published, again); got != "[{1 false}] {1 true}" {
		t.Errorf("expected one copy and then a duplicate, but got %s", got)
	}
	_, err = client.Publish(ctx, "nowhere", event)
	if refusal, ok := errors.AsType[*ticketrail.Error](err); !ok || refusal.Metadata["topic"] != "nowhere" {
		t.Errorf("expected a refusal that names the topic, but got %v", err)
	}

	seen := make(chan string, 1)
	background(t, func(ctx context.Context) error {
		return ticketrail.Work(ctx, client, "mail", func(_ context.Context, drink string, task *ticketrail.Task) (any, error) {
			event := task.Event
			seen <- fmt.Sprintln(drink, task.Queue, task.Type, task.Group, task.Tags, event.Topic, event.ID, event.Version)
			return nil, nil
		})
	})
	if got := next(ctx, t, seen); got != "espresso mail Placed o-1 map[a:b] orders e-1 3\n" {
		t.Errorf("expected the event's fields, but got %s", got)
	}
}

func TestAHandlerThatExitsIsRetried(t *testing.T) {
	ctx, _, client := start(t, "queues: { orders: { backoff_base: 1ms } }")
	_, err := client.Send(ctx, "orders", ticketrail.Message{})
	check(t, err)
	failures := make(chan int, 1)
	background(t, func(ctx context.Context) error {
		return ticketrail.Work(ctx, client, "orders", func(_ context.Context, _ []byte, task *ticketrail.Task) (any, error) {
			if task.ReceiveCount == 1 {
				runtime.Goexit()
			}
			failures <- task.Failures
			return nil, nil
		}, ticketrail.WithConcurrency(1), ticketrail.WithLease(time.Hour))
	})
	if got := next(ctx, t, failures); got != 1 {
		t.Errorf("expected one failure, but got %d", got)
	}
}

// failureCodes is a log handler that passes on the code of each warning.
type failureCodes struct {
	slog.Handler
	codes chan<- string
}

func (failureCodes) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }

func (f failureCodes) Handle(_ context.Context, record slog.Record) error {
	for attribute := range record.Attrs {
		if attribute.Key == "code" {
			f.codes <- attribute.Value.String()
		}
	}
	return nil
}

func TestACommitThatCanNeverSucceedIsNotRetried(t *testing.T) {
	ctx, server, _ := start(t, "queues: { orders: {}, next: {} }")
	codes := make(chan string, 16)
	client := server.Client(ticketrail.WithLogger(slog.New(failureCodes{slog.DiscardHandler, codes})))
	messages := []ticketrail.Message{{Body: make([]byte, 2_000_000)}, {Body: make([]byte, 20_000_000)}, {Group: "\xff"}}
	background(t, func(ctx context.Context) error {
		return ticketrail.Work(ctx, client, "orders", func(_ context.Context, index int, _ *ticketrail.Task) (any, error) {
			return ticketrail.Commit{Enqueue: []ticketrail.Enqueue{{Queue: "next", Message: messages[index]}}}, nil
		})
	})
	for index := range messages {
		_, err := client.Send(ctx, "orders", ticketrail.Message{Body: index})
		check(t, err)
		if code := next(ctx, t, codes); code != "COMMIT" {
			t.Errorf("expected a warning with the code COMMIT, but got %s", code)
		}
	}
	var shown struct {
		Dead  int `json:"dead_letters"`
		Stats struct{ Failed int }
	}
	for shown.Dead < len(messages) {
		check(t, ctx.Err())
		check(t, json.Unmarshal([]byte(server.Rail("queue", "show", "orders", "-o", "json")), &shown))
	}
	if shown.Stats.Failed != len(messages) {
		t.Errorf("expected one failure for each message, but got %d in all", shown.Stats.Failed)
	}
}

const order = `
sagas:
  order:
    deadline: 5m
    steps:
      - { name: hold, queue: hold, undo: void, retry: { max_attempts: 1 } }
      - { name: confirm, signal: true }`

func TestAStepThatReturnsAtItsTimeoutIsNotRecordedAsDone(t *testing.T) {
	ctx, _, client := start(t, order)
	p, undone := ticketrail.NewParticipant(client, ticketrail.NewMemoryInbox(), ticketrail.WithTimeout(time.Second)), make(chan string, 1)
	ticketrail.Step(p, "hold", func(ctx context.Context, _ any, _ *ticketrail.Call) (string, error) {
		<-ctx.Done()
		return "unfinished", nil
	})
	ticketrail.Undo(p, "void", func(_ context.Context, _ any, call *ticketrail.Call) (any, error) {
		undone <- fmt.Sprintf("%q %v", call.OwnOutput, call.InDoubt)
		return nil, nil
	})
	background(t, p.Run)
	_, err := client.StartSaga(ctx, ticketrail.Start{Definition: "order", ID: "o-1"})
	check(t, err)
	if got := next(ctx, t, undone); got != `"" true` {
		t.Errorf("the undo got %s, want no output and a step in doubt", got)
	}
}

func TestSignalsAndCancelsInACommit(t *testing.T) {
	ctx, server, client := start(t, order)
	p := ticketrail.NewParticipant(client, ticketrail.NewMemoryInbox())
	ticketrail.Step(p, "hold", func(_ context.Context, confirmed bool, call *ticketrail.Call) (ticketrail.Result, error) {
		signal := ticketrail.Signal{Definition: call.Definition, ID: call.SagaID, Step: "confirm", Output: 12}
		if !confirmed {
			signal.Err = ticketrail.Permanent("CLOSED", errors.New("the shop is closed"))
		}
		return ticketrail.Result{Commit: ticketrail.Commit{Signal: []ticketrail.Signal{signal}}}, nil
	})
	ticketrail.Undo(p, "void", func(context.Context, bool, *ticketrail.Call) (any, error) { return nil, nil })
	background(t, p.Run)
	_, err := client.Commit(ctx, ticketrail.Commit{
		Start:  []ticketrail.Start{{Definition: "order", ID: "yes", Input: true}, {Definition: "order", ID: "no", Input: false}},
		Cancel: []ticketrail.Cancel{{Definition: "order", ID: "never"}},
	})
	check(t, err)
	_, err = client.StartSaga(ctx, ticketrail.Start{Definition: "order", ID: "never", Input: true})
	check(t, err)
	for id, want := range map[string]string{"yes": "completed 12", "no": "compensated ", "never": "compensated "} {
		saga, err := client.WaitSaga(ctx, "order", id)
		if got := fmt.Sprintf("%s %s", saga.Phase, saga.Outputs["confirm"]); got != want || err != nil {
			t.Errorf("expected %s to be %q, but got %q and %v", id, want, got, err)
		}
	}
	if shown := server.Rail("saga", "show", "order", "no"); !strings.Contains(shown, "the shop is closed") {
		t.Errorf("expected the signal's failure in the timeline, but got %s", shown)
	}
}

func TestAnUndoMayCommitMoreThanAStep(t *testing.T) {
	ctx, server, client := start(t, `
queues: { mail: {} }
sagas:
  order:
    deadline: 5m
    steps:
      - { name: hold, queue: hold, undo: void }
      - { name: pay, queue: pay, retry: { max_attempts: 1 } }`)
	large := func(context.Context, any, *ticketrail.Call) (ticketrail.Result, error) {
		part := ticketrail.Enqueue{Queue: "mail", Message: ticketrail.Message{Body: make([]byte, 600_000)}}
		return ticketrail.Result{Commit: ticketrail.Commit{Enqueue: []ticketrail.Enqueue{part, part}}}, nil
	}
	p := ticketrail.NewParticipant(client, ticketrail.NewMemoryInbox())
	ticketrail.Step(p, "hold", func(context.Context, any, *ticketrail.Call) (any, error) { return nil, nil })
	ticketrail.Step(p, "pay", large)
	ticketrail.Undo(p, "void", large)
	background(t, p.Run)
	_, err := client.StartSaga(ctx, ticketrail.Start{Definition: "order", ID: "o-1"})
	check(t, err)
	if saga, err := client.WaitSaga(ctx, "order", "o-1"); saga.Phase != "compensated" || err != nil {
		t.Errorf("expected a compensated saga, but got %s and %v", saga.Phase, err)
	}
	if shown := server.Rail("saga", "show", "order", "o-1"); !strings.Contains(shown, "at most 1048576 bytes") {
		t.Errorf("expected the step to fail for the size of its commit, but got %s", shown)
	}
	if counts, err := client.QueueCounts(ctx, "mail"); counts != (ticketrail.Counts{Ready: 2}) || err != nil {
		t.Errorf("expected the 2 messages of the undo, but got %+v and %v", counts, err)
	}
}

func TestWrongWorkersEndAtOnce(t *testing.T) {
	ctx, _, client := start(t, "queues: { orders: {} }")
	handler := func(context.Context, any, *ticketrail.Task) (any, error) { return nil, nil }
	asking := ticketrail.NewParticipant(client, ticketrail.NewMemoryInbox())
	asking.Ask("void", nil)
	ticketrail.StepTx[any, any](asking, "hold", nil)
	for want, err := range map[string]error{
		"expected WithMaxOverdue":       ticketrail.Work(ctx, client, "orders", handler, ticketrail.WithMaxOverdue(-1)),
		"expected a concurrency":        ticketrail.Work(ctx, client, "orders", handler, ticketrail.WithConcurrency(0)),
		"expected a lease":              ticketrail.Work(ctx, client, "orders", handler, ticketrail.WithLease(time.Millisecond)),
		"INVALID":                       ticketrail.Work(ctx, client, "no spaces", handler),
		"with a step or an undo":        ticketrail.NewParticipant(client, ticketrail.NewMemoryInbox()).Run(ctx),
		"the queue of an undo in Ask":   asking.Run(ctx),
		"expected a PostgresInbox for ": asking.Run(ctx),
	} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("expected an error with %q, but got %v", want, err)
		}
	}
	check(t, client.Close())
	if err := ticketrail.Work(ctx, client, "orders", handler); !strings.Contains(fmt.Sprint(err), "it is closed") {
		t.Errorf("expected an error about the closed client, but got %v", err)
	}
}
