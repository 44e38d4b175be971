package ticketrail

import (
	"context"
	"errors"
	"maps"
)

// An Operation is what a call does.
type Operation string

// The operations that a [SendHook] sees.
const (
	OperationSend    Operation = "send"
	OperationPublish Operation = "publish"
	OperationStart   Operation = "start"
	OperationSignal  Operation = "signal"
	OperationCancel  Operation = "cancel"
	OperationCommit  Operation = "commit"
)

// Via says how a change reaches the cluster.
type Via string

// The ways to the cluster.
const (
	// ViaDirect is a call.
	ViaDirect Via = "direct"
	// ViaOutbox is a row of the [Outbox].
	ViaOutbox Via = "outbox"
	// ViaAck is the ack of the handler that has returned the commit. It is sent after the hooks have returned.
	ViaAck Via = "ack"
)

// Outgoing is a call, as a [SendHook] sees it. Only changes to Headers have an effect on the call.
type Outgoing struct {
	// Operation is what it does.
	Operation Operation
	// Destination is the queue, the topic or the saga's definition. It is empty for a commit.
	Destination string
	// Count is the number of its messages, events and changes of sagas.
	Count int
	// Via says how it reaches the cluster.
	Via Via
	// Headers are added to each of its messages, events and starts, unless the caller has set them. It begins empty.
	Headers map[string]string
}

// A SendHook runs around a call, with all its retries. It must call next once and wait for it, or refuse the call with an error.
// It can wrap the error of next, but not hide it. If it fails after a direct call has succeeded, the error matches [ErrUnknown].
type SendHook func(ctx context.Context, outgoing *Outgoing, next func(context.Context) error) error

// A HandlerHook runs in a job's goroutine, around the inbox's transaction, the decoding and the handler. The worker's timeout
// begins inside next.
//
// Its error settles the message as that of a handler does. Without one, the message is acked: with the handler's result if next
// has succeeded, and otherwise with none.
type HandlerHook func(ctx context.Context, task *Task, next func(context.Context) error) error

// WithSendHook adds a hook around each send, publish and commit, and each start, signal and cancel of a saga. The hook that
// is added first is the outermost.
func WithSendHook(hook SendHook) ClientOption {
	return func(s *clientSettings) { s.hooks.send = append(s.hooks.send, hook) }
}

// WithHandlerHook adds a hook around the handlers of the client's workers and participants. The hook that is added first is
// the outermost.
func WithHandlerHook(hook HandlerHook) ClientOption {
	return func(s *clientSettings) { s.hooks.handler = append(s.hooks.handler, hook) }
}

type hooks struct {
	send    []SendHook
	handler []HandlerHook
}

// headers are those that send hooks have added.
type headers map[string]string

// under returns them together with a message's own, which win. It changes neither.
func (added headers) under(own map[string]string) map[string]string {
	if len(added) == 0 {
		return own
	}
	all := maps.Clone(added)
	maps.Copy(all, own)
	return all
}

func direct(operation Operation, destination string, count int) Outgoing {
	return Outgoing{Operation: operation, Destination: destination, Count: count, Via: ViaDirect}
}

// aroundSend makes a call within the send hooks.
func (h hooks) aroundSend(ctx context.Context, outgoing Outgoing, call func(context.Context, headers) error) error {
	outgoing.Headers = map[string]string{}
	isDirect := outgoing.Via == ViaDirect
	if isDirect {
		if err := checkNoTransaction(ctx, outgoing.Operation); err != nil {
			return err
		}
	}
	var run func(context.Context, []SendHook) error
	run = func(ctx context.Context, hooks []SendHook) error {
		if len(hooks) == 0 {
			return call(ctx, outgoing.Headers)
		}
		var called, returned bool
		var inner error
		err := hooks[0](ctx, &outgoing, func(ctx context.Context) error {
			if called {
				return invalid("expected a send hook that calls next once, but it called it again")
			}
			called = true
			inner = run(ctx, hooks[1:])
			returned = true
			return inner
		})
		switch {
		case !called && err == nil:
			return invalid("expected a send hook that calls next or fails, but it did neither")
		case called && !returned:
			// The hook has recovered from a panic.
			return &Error{Kind: ErrUnknown, Text: "expected next to return before its send hook, but it did not", final: true, cause: err}
		case inner != nil && !errors.Is(err, inner):
			return inner
		case called && inner == nil && err != nil && isDirect:
			// Any other error would say that nothing was sent.
			return &Error{Kind: ErrUnknown, Text: "a send hook failed after the call: " + err.Error(), final: true, cause: err}
		}
		return err
	}
	return run(ctx, h.send)
}

// aroundHandler runs a handler within the handler hooks. Each of them gets a panic from further in as an error.
func (h hooks) aroundHandler(ctx context.Context, task *Task, handle boundHandler) (outcome, error) {
	var done outcome
	var run func(context.Context, []HandlerHook) error
	run = func(ctx context.Context, hooks []HandlerHook) (err error) {
		defer recoverAsRetry(&err)
		if len(hooks) > 0 {
			return hooks[0](ctx, task, func(ctx context.Context) error { return run(ctx, hooks[1:]) })
		}
		// If a hook drops the error, the result of a transaction that was rolled back must not be sent.
		result, err := handle(ctx)
		if err == nil {
			done = result
		}
		return err
	}
	err := run(ctx, h.handler)
	return done, err
}
