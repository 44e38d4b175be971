package ticketrail_test

// These tests skip time.

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
	"github.com/ticketrail/ticketrail/sdks/go/ticketrailtest"
)

// advanceUntil skips time in steps until done holds. On a busy machine, a worker may have been too late for one step.
func advanceUntil(ctx context.Context, t *testing.T, server *ticketrailtest.Server, step time.Duration, done func() bool) {
	t.Helper()
	for server.Advance(step); !done(); server.Advance(step) {
		check(t, ctx.Err())
	}
}

func TestTwentyRetriesWithTheirProgress(t *testing.T) {
	ctx, server, client := start(t, "queues: { export: { outcome_retention: 7d } }")
	background(t, func(ctx context.Context) error {
		return ticketrail.Work(ctx, client, "export", func(_ context.Context, _ any, task *ticketrail.Task) (page int, err error) {
			if err := task.Progress.Decode(&page); err != nil || page == 20 {
				return page, err
			}
			return 0, errors.Join(task.ReportProgress(page+1), errors.New("the partner is slow"))
		})
	})
	message := ticketrail.Message{MaxAttempts: 21, BackoffBase: time.Minute, BackoffCap: 5 * time.Minute}
	sent, err := client.Send(ctx, "export", message)
	check(t, err)
	advanceUntil(ctx, t, server, 2*time.Hour, func() bool {
		counts, err := client.QueueCounts(ctx, "export")
		check(t, err)
		return counts == ticketrail.Counts{}
	})
	if output, err := client.WaitResult(ctx, ticketrail.ByID(sent.ID)); string(output) != "20" || err != nil {
		t.Errorf("expected the progress of 20 attempts, but got %s and %v", output, err)
	}
}

func TestTomorrowsSchedule(t *testing.T) {
	ctx, server, client := start(t, "queues: { reports: {} }")
	planned := make(chan string, 8)
	background(t, func(ctx context.Context) error {
		return ticketrail.Work(ctx, client, "reports", func(_ context.Context, kind string, task *ticketrail.Task) (any, error) {
			planned <- kind + " " + task.Headers["ticketrail-planned-at"]
			return nil, nil
		})
	})
	at := server.Advance(0).UTC().Add(23 * time.Hour).Truncate(time.Minute)
	check(t, client.PutSchedule(ctx, ticketrail.Schedule{
		Name: "nightly", Expression: fmt.Sprintf("%d %d * * *", at.Minute(), at.Hour()),
		Enqueue: &ticketrail.Enqueue{Queue: "reports", Message: ticketrail.Message{Body: "sales"}},
	}))
	if now := server.Advance(24 * time.Hour); !now.After(at) {
		t.Errorf("expected a time after %v, but got %v", at, now)
	}
	if got, want := next(ctx, t, planned), "sales "+at.Format(time.RFC3339); got != want {
		t.Errorf("expected %s, but got %s", want, got)
	}
	info, err := client.GetSchedule(ctx, "nightly")
	if err != nil || info.Queue != "reports" || info.Started != 1 || !info.NextRuns[0].Equal(at.Add(24*time.Hour)) {
		t.Errorf("expected one run, and the next one a day later, but got %+v and %v", info, err)
	}
}

func TestSchedulesOfEventsAndSagas(t *testing.T) {
	ctx, server, client := start(t, "[topics.days]")
	server.Apply("saga: close\ndeadline: 15m\nsteps: [{ name: count, signal: true }]")
	days, closing := &ticketrail.Publish{Topic: "days"}, &ticketrail.ScheduledSaga{Definition: "close", Input: 1}
	check(t, client.PutSchedule(ctx, ticketrail.Schedule{Name: "day", Expression: "@every 30d", Publish: days}))
	check(t, client.PutSchedule(ctx, ticketrail.Schedule{Name: "till", Expression: "@every 30d", Saga: closing, Overlap: ticketrail.OverlapAllow}))
	for _, wrong := range []ticketrail.Schedule{{}, {Publish: days, Saga: closing}, {Publish: days, Overlap: "sometimes"}} {
		if wrong.Name, wrong.Expression = "wrong", "@daily"; ticketrail.Reason(client.PutSchedule(ctx, wrong)) != "INVALID" {
			t.Errorf("expected a refusal of %+v", wrong)
		}
	}
	if all, err := client.ListSchedules(ctx); err != nil || len(all) != 2 || all[0].Topic != "days" || all[1].Definition != "close" {
		t.Errorf("expected both schedules, but got %+v and %v", all, err)
	}
	var run ticketrail.Triggered
	for range 2 {
		var err error
		run, err = client.TriggerSchedule(ctx, "till")
		check(t, err)
	}
	server.Advance(15 * time.Minute)
	if saga, err := client.WaitSaga(ctx, "close", run.SagaID); err != nil || saga.Failure == nil || saga.Failure.Code != "deadline" {
		t.Errorf("expected a saga that has met its deadline, but got %+v and %v", saga, err)
	}
}

func TestADeadLetterIsNoResult(t *testing.T) {
	ctx, _, client := start(t, "queues: { quotes: { outcome_retention: 1h } }")
	background(t, func(ctx context.Context) error {
		return ticketrail.Work(ctx, client, "quotes", func(context.Context, any, *ticketrail.Task) (any, error) {
			return nil, ticketrail.Permanent("NO_ROUTE", errors.New("too far"))
		})
	})
	sent, err := client.Send(ctx, "quotes", ticketrail.Message{DedupID: "q-1", MaxAttempts: ticketrail.UnlimitedAttempts})
	check(t, err)
	want := ticketrail.DeadLetterError{ID: sent.ID, Reason: "rejected", Code: "NO_ROUTE", Text: "too far"}
	_, err = client.WaitResult(ctx, ticketrail.ByDedupID("quotes", "q-1"))
	if dead, ok := errors.AsType[*ticketrail.DeadLetterError](err); !ok || *dead != want {
		t.Errorf("expected %+v, but got %v", want, err)
	}
}

func TestADuplicateSaysWhatBecameOfTheFirstMessage(t *testing.T) {
	ctx, _, client := start(t, "queues: { quotes: { outcome_retention: 1h } }")
	message := ticketrail.Message{DedupID: "q-1"}
	sendTwice := func() (ticketrail.Sent, ticketrail.Sent) {
		sent, err := client.Send(ctx, "quotes", message)
		check(t, err)
		results, err := client.SendMany(ctx, "quotes", []ticketrail.Message{message})
		check(t, err)
		return sent, results[0].Sent
	}
	sent, again := sendTwice()
	if sent.First != (ticketrail.First{}) || again.First != (ticketrail.First{State: "ready"}) || again.IsDead() {
		t.Errorf("expected a new message and a duplicate of a ready one, but got %+v and %+v", sent, again)
	}
	background(t, func(ctx context.Context) error {
		return ticketrail.Work(ctx, client, "quotes", func(context.Context, any, *ticketrail.Task) (any, error) {
			return nil, ticketrail.Permanent("NO_ROUTE", nil)
		})
	})
	_, err := client.WaitResult(ctx, ticketrail.ByID(sent.ID))
	if _, ok := errors.AsType[*ticketrail.DeadLetterError](err); !ok {
		t.Fatalf("expected a dead letter, but got %v", err)
	}
	committed, err := client.Commit(ctx, ticketrail.Commit{Enqueue: []ticketrail.Enqueue{{Queue: "quotes", Message: message}}})
	check(t, err)
	sent, again = sendTwice()
	want := ticketrail.First{State: "dead_lettered", DeadLetterQueue: "quotes.dlq", DeadLetterReason: "rejected"}
	for _, duplicate := range append(committed.Sent, sent, again) {
		if duplicate.First != want || !duplicate.IsDead() {
			t.Errorf("expected %+v, but got %+v", want, duplicate)
		}
	}
}

func TestTimeSkipsForAnUndoInDoubt(t *testing.T) {
	ctx, server, client := start(t, "sagas: { order: { deadline: 15m, steps: [{ name: pay, queue: charge, undo: refund }] } }")
	// In real time, neither this timeout nor the one slot's rests after its holds would end within the test.
	p := ticketrail.NewParticipant(client, ticketrail.NewMemoryInbox(),
		ticketrail.WithTimeout(30*time.Minute), ticketrail.WithConcurrency(1))
	ticketrail.Step(p, "charge", func(context.Context, any, *ticketrail.Call) (any, error) {
		return nil, errors.New("the gateway does not answer")
	})
	inDoubt := make(chan bool, 1)
	ticketrail.Undo(p, "refund", func(_ context.Context, _ any, call *ticketrail.Call) (any, error) {
		if call.Task.ReceiveCount < 100 {
			return nil, ticketrail.Unavailable(errors.New("the gateway is down"))
		}
		inDoubt <- call.InDoubt
		return nil, nil
	})
	background(t, p.Run)
	_, err := client.StartSaga(ctx, ticketrail.Start{Definition: "order", ID: "o-1"})
	check(t, err)
	advanceUntil(ctx, t, server, 3*time.Hour, func() bool {
		saga, err := client.GetSagaStatus(ctx, "order", "o-1")
		check(t, err)
		return saga.Phase == ticketrail.Compensated
	})
	if !next(ctx, t, inDoubt) {
		t.Error("expected an undo in doubt, but it was certain")
	}
}
