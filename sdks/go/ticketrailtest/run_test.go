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
		{"permanent|OUTPUT|0s||0", 1, []error{errors.New("no")}},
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

// tracedError prints frames for %+v, as the errors of several libraries do.
type tracedError struct{ error }

func (e tracedError) Format(out fmt.State, _ rune) {
	if fmt.Fprint(out, e.Error()); out.Flag('+') {
		fmt.Fprint(out, "\nmain.origin", strings.Repeat("\nmain.caller", 1000))
	}
}

func panicsAtDepth(depth int, text string) {
	if depth == 0 {
		panic(text)
	}
	panicsAtDepth(depth-1, text)
}

func TestAStackTraceKeepsItsOrigin(t *testing.T) {
	long := strings.Repeat("障", 5000)
	for want, fail := range map[string]func() error{
		"":              func() error { return errors.New("no") },
		"main.origin":   func() error { return ticketrail.Permanent("NO", fmt.Errorf("a: %w", tracedError{errors.New(long)})) },
		"panicsAtDepth": func() error { panicsAtDepth(200, long); return nil },
	} {
		trace := Run(t.Context(), func(context.Context, any, *ticketrail.Task) (any, error) { return nil, fail() }, nil, nil).StackTrace
		if !strings.Contains(trace, want) || len(trace) > 4<<10 || want == "" && trace != "" || strings.Contains(trace, "debug.Stack") {
			t.Errorf("expected %q within 4 KiB, but got %q", want, trace)
		}
	}
}

func TestTheLastProgressWithinTheLimitCounts(t *testing.T) {
	for _, wrong := range []any{make([]byte, 1025), nil, func() {}} {
		o := Run(t.Context(), func(_ context.Context, _ any, task *ticketrail.Task) (any, error) {
			buffer := []byte("two")
			if err := errors.Join(task.ReportProgress(make([]byte, 1024)), task.ReportProgress(buffer)); err != nil {
				t.Error(err)
			}
			clear(buffer)
			return nil, task.ReportProgress(wrong)
		}, nil, nil)
		if o.Verdict != Retry || o.Code != "PROGRESS" || string(o.Progress) != "two" {
			t.Errorf("expected a refused progress after a good one, but got %+v", o)
		}
	}
}
