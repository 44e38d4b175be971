package ticketrail

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

type proceed = func(context.Context) error

func TestSendHooksRunInOrderAndLeaveTheCallersHeadersAlone(t *testing.T) {
	var order []string
	named := func(name string) SendHook {
		return func(ctx context.Context, outgoing *Outgoing, next proceed) error {
			outgoing.Headers[name], order = "hook", append(order, name)
			return next(ctx)
		}
	}
	own := map[string]string{"outer": "own"}
	h := hooks{send: []SendHook{named("outer"), named("inner")}}
	err := h.aroundSend(t.Context(), direct(OperationSend, "orders", 1), func(_ context.Context, added headers) error {
		same(t, "the headers", added.under(own), map[string]string{"outer": "own", "inner": "hook"})
		return nil
	})
	same(t, "the error, the order and the caller's map", []any{err, order, len(own)}, []any{nil, []string{"outer", "inner"}, 1})
}

func TestASendHookCannotMisreportACall(t *testing.T) {
	failed, own := errors.New("the call's"), errors.New("the hook's")
	for name, c := range map[string]struct {
		hook         func(next func() error) error
		result, want error // no want: any error
		calls        int
	}{
		"it refuses":     {func(func() error) error { return own }, nil, own, 0},
		"it skips":       {func(func() error) error { return nil }, nil, nil, 0},
		"it hides":       {func(next func() error) error { next(); return nil }, failed, failed, 1},
		"it replaces":    {func(next func() error) error { next(); return own }, failed, failed, 1},
		"it wraps":       {func(next func() error) error { return errors.Join(own, next()) }, failed, own, 1},
		"it repeats":     {func(next func() error) error { next(); return next() }, failed, failed, 1},
		"it fails later": {func(next func() error) error { next(); return own }, nil, ErrUnknown, 1},
		"it recovers":    {func(next func() error) error { defer func() { recover() }(); return next() }, errExited, ErrUnknown, 1},
	} {
		calls := 0
		h := hooks{send: []SendHook{func(ctx context.Context, _ *Outgoing, next proceed) error {
			return c.hook(func() error { return next(ctx) })
		}}}
		err := h.aroundSend(t.Context(), direct(OperationSend, "orders", 1), func(context.Context, headers) error {
			if calls++; c.result == errExited {
				panic("a bug in a codec")
			}
			return c.result
		})
		if err == nil || c.want != nil && !errors.Is(err, c.want) || calls != c.calls {
			t.Errorf("%s: expected %v after %d calls, but got %v after %d", name, c.want, c.calls, err, calls)
		}
	}
}

func TestAHandlerHookSettlesTheMessage(t *testing.T) {
	for want, hook := range map[string]HandlerHook{
		"ERROR":  func(ctx context.Context, _ *Task, next proceed) error { return next(ctx) },
		"BANNED": func(context.Context, *Task, proceed) error { return Permanent("BANNED", nil) },
		"PANIC":  func(context.Context, *Task, proceed) error { panic("a bug") },
		"ack ":   func(ctx context.Context, _ *Task, next proceed) error { next(ctx); return nil },
	} {
		done, err := hooks{handler: []HandlerHook{hook}}.aroundHandler(t.Context(), &Task{}, func(context.Context) (outcome, error) {
			return outcome{output: []byte("rolled back"), commit: &wire.CommitRequest{}}, errors.New("the commit failed")
		})
		got := fmt.Sprintf("ack %s", done.output)
		if err != nil {
			got = describe(err).code
		}
		same(t, "the verdict, and whether it has a commit", []any{got, done.commit != nil}, []any{want, false})
	}
}

func TestACommitThatAHookRefusesFailsItsMessage(t *testing.T) {
	refuse := func(_ context.Context, outgoing *Outgoing, _ proceed) error { return fmt.Errorf("no %s", outgoing.Via) }
	client := &Client{hooks: &hooks{send: []SendHook{refuse}}}
	_, err := invoke(t.Context(), client, nil, &Task{}, func([]byte) (Commit, error) { return Commit{Cancel: []Cancel{{}}}, nil })
	f := describe(err)
	same(t, "the failure", []any{f.kind, f.code, f.text}, []any{kindPermanent, "COMMIT", "no ack"})
}
