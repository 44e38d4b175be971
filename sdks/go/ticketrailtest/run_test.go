package ticketrailtest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

func TestRunJudgesAsAWorkerDoes(t *testing.T) {
	commit := ticketrail.Commit{Enqueue: []ticketrail.Enqueue{{Queue: "next"}}}
	unsendable := ticketrail.Commit{Enqueue: []ticketrail.Enqueue{{Message: ticketrail.Message{Body: func() {}}}}}
	cycle := map[string]any{}
	cycle["self"] = cycle
	for _, c := range []struct {
		want          string
		body, returns any
	}{
		{`ack||0s|"done"|1`, 1, ticketrail.Result{Output: "done", Commit: commit}},
		{"ack||0s||0", 1, nil},
		{"retry|ERROR|0s||0", 1, errors.New("no")},
		{"retry|BUSY|1m0s||0", 1, ticketrail.Retry("BUSY", nil).After(time.Minute)},
		{"retry|PANIC|0s||0", 0, nil},
		{"permanent|OUTPUT|0s||0", 1, func() {}},
		{"permanent|OUTPUT|0s||0", 1, ticketrail.Result{Output: commit}},
		{"permanent|OUTPUT|0s||0", 1, commit.Enqueue[0]},
		{"permanent|OUTPUT|0s||0", 1, &ticketrail.Cancel{}},
		{"permanent|OUTPUT|0s||0", 1, map[string]any{"a": []any{struct{ R *ticketrail.Result }{&ticketrail.Result{}}}}},
		{"permanent|OUTPUT|0s||0", 1, cycle},
		{"retry|BUSY|0s||0", 1, ticketrail.Result{Output: ticketrail.Retry("BUSY", nil), Commit: commit}},
		{"ack||0s||0", 1, []error{errors.New("no")}},
		{"permanent|COMMIT|0s||0", 1, &ticketrail.Result{Commit: unsendable}},
		{"permanent|DECODE|0s||0", "one", nil},
		{"permanent|OUTPUT|0s||0", 1, strings.Repeat("x", 70_000)},
		{"no effect|DECLINED|0s||0", 1, ticketrail.NoEffect("DECLINED", nil)},
		{"unavailable||1s||0", 1, ticketrail.Unavailable(nil).After(time.Second)},
	} {
		o := Run(t.Context(), func(_ context.Context, divisor int, _ *ticketrail.Task) (any, error) {
			if err, ok := c.returns.(error); 1/divisor == 1 && ok {
				return nil, err
			}
			return c.returns, nil
		}, c.body, nil)
		if got := fmt.Sprintf("%s|%s|%v|%s|%d", o.Verdict, o.Code, o.Delay, o.Output, len(o.Commit.Enqueue)); got != c.want {
			t.Errorf("expected %s, but got %s", c.want, got)
		}
	}
}

func TestRunStepFillsInTheCall(t *testing.T) {
	keys := func(_ context.Context, padding int, call *ticketrail.Call) ([]byte, error) {
		return fmt.Appendf(make([]byte, padding), "%s %s %d", call.IdempotencyKey, call.ForwardKey, call.Task.ReceiveCount), nil
	}
	undo := &ticketrail.Call{SagaStep: ticketrail.SagaStep{SagaID: "o-1", Undo: true}}
	if got := RunStep(t.Context(), keys, 0, undo).Output; string(got) != "default|test|step|undo|o-1 default|test|step|do|o-1 1" {
		t.Errorf("expected both keys and the receive count, but got %s", got)
	}
	if large := RunStep(t.Context(), keys, 70_000, nil); large.Verdict != Retry || large.Code != "OUTPUT" {
		t.Errorf("expected a retry for a step's large output, but got %s with %s", large.Verdict, large.Code)
	}
}
