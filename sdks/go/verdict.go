package ticketrail

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"runtime/debug"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// The server's limits.
const (
	maxOutputBytes = 64 << 10
	maxCodeBytes   = 256
	maxTextBytes   = 512
	maxDelay       = 366 * 24 * time.Hour
)

// A Result is what a handler returns to make further changes together with its ack. If one of them is refused, nothing
// happens, and the message is retried with the reason as its code. A commit that is invalid or too large fails with the code
// COMMIT instead, and the handler does not run again.
type Result struct {
	// Output is the handler's output, if it has one. An error counts as the handler's error, and the commit is not made.
	Output any
	// Commit has the changes.
	Commit Commit
}

// A TaskError tells a worker what to do with a message whose handler failed. It may be wrapped. Any other error asks for a
// retry, with PostgreSQL's SQLSTATE, the name of a network error such as ECONNREFUSED, or else ERROR as its code. Joined errors
// get the mildest verdict among them.
type TaskError struct {
	kind       failureKind
	code       string
	cause      error
	delay      *time.Duration
	dependency string
}

type failureKind int

const (
	kindRetry failureKind = iota
	kindPermanent
	kindNoEffect
	kindUnavailable
)

// Retry says that another attempt may succeed. A failure is counted under the code, and the message waits for its backoff.
func Retry(code string, cause error) *TaskError {
	return &TaskError{kind: kindRetry, code: code, cause: cause}
}

// Permanent says that no attempt can succeed. The message is dead-lettered at once. In a saga, the step fails, and this
// attempt counts as one that had no effect: so after an effect, or in doubt, use [Retry].
func Permanent(code string, cause error) *TaskError {
	return &TaskError{kind: kindPermanent, code: code, cause: cause}
}

// NoEffect is like [Permanent], and asserts that no attempt under the step's idempotency key had an effect or can have one, as
// when a bank answers "declined" for that key. The step then counts as not done, even after a timeout or a lost lease.
func NoEffect(code string, cause error) *TaskError {
	return &TaskError{kind: kindNoEffect, code: code, cause: cause}
}

// Unavailable says that a dependency is down. No failure is counted, the message is held for up to a minute, and the
// dependency's circuit breaker hears of it.
func Unavailable(cause error) *TaskError {
	return &TaskError{kind: kindUnavailable, code: "UNAVAILABLE", cause: cause}
}

// After returns a copy with a delay. For [Retry], it replaces the queue's backoff. For [Unavailable], the message is held
// for at least that long, and so is its key if the queue has keys.
func (e *TaskError) After(delay time.Duration) *TaskError {
	changed := *e
	delay = min(max(delay, 0), maxDelay)
	changed.delay = &delay
	return &changed
}

// Dependency returns a copy of an [Unavailable] error that names one of the queue's dependencies. Without it, all are meant.
func (e *TaskError) Dependency(name string) *TaskError {
	changed := *e
	changed.dependency = name
	return &changed
}

// Code returns the code under which the failure is counted.
func (e *TaskError) Code() string { return e.code }

// Error returns the text of the cause, or the code if there is none.
func (e *TaskError) Error() string {
	if e.cause == nil {
		return e.code
	}
	return e.cause.Error()
}

// Unwrap returns the cause.
func (e *TaskError) Unwrap() error { return e.cause }

// A failure is any error of a handler, cut to the server's limits.
type failure struct {
	TaskError
	text, stackTrace string
}

func describe(err error) (f failure) {
	// The methods of a nil pointer in an error panic, and that must not end the process.
	defer func() {
		_ = recover()
		f.code = cut(cmp.Or(f.code, "ERROR"), maxCodeBytes)
	}()
	f.text = cut(fmt.Sprint(err), maxTextBytes)
	if known := verdictIn(err); known != nil {
		f.TaskError = *known
	}
	f.text, f.code = textWithRootCause(err), cmp.Or(f.code, causeCode(err))
	f.stackTrace = stackTraceOf(err)
	return f
}

// cut returns valid UTF-8 of at most limit bytes.
func cut(text string, limit int) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit], "")
}

// An outcome is the encoded result of a handler that succeeded.
type outcome struct {
	output []byte
	commit *wire.CommitRequest // nil: a plain ack
}

// A panicError is a handler's panic.
type panicError struct {
	value any
	stack []byte
}

func (e *panicError) Error() string { return fmt.Sprint("the handler panicked: ", e.value) }

// recoverAsRetry, if deferred, turns a panic into an error.
func recoverAsRetry(err *error) {
	if value := recover(); value != nil {
		*err = Retry("PANIC", &panicError{value: value, stack: debug.Stack()})
	}
}

// invoke decodes the body, runs a handler and encodes its result.
func invoke[T, O any](
	ctx context.Context, client *Client, body []byte, task *Task, handle func(T) (O, error),
) (_ outcome, err error) {
	defer recoverAsRetry(&err)
	var decoded T
	if err := client.bodies.decode(body, task.ContentType, &decoded); err != nil {
		return outcome{}, Permanent("DECODE", err)
	}
	returned, err := handle(decoded)
	result := asResult(returned)
	if asOutput, ok := result.Output.(error); ok && err == nil && !reflect.ValueOf(asOutput).IsZero() {
		err = asOutput
	}
	if err != nil {
		return outcome{}, err
	}
	if err := checkOutput(result.Output); err != nil {
		return outcome{}, afterWork("OUTPUT", err, task.Saga != nil)
	}
	var done outcome
	if done.output, err = client.bodies.encodeOutput(result.Output); err != nil {
		return outcome{}, afterWork("OUTPUT", err, task.Saga != nil)
	}
	if len(done.output) > maxOutputBytes {
		err := fmt.Errorf("expected an output of at most %d bytes, but the handler gave %d", maxOutputBytes, len(done.output))
		return outcome{}, afterWork("OUTPUT", err, task.Saga != nil)
	}
	if parts := result.Commit.parts(); parts > 0 {
		outgoing := Outgoing{Operation: OperationCommit, Count: parts, Via: ViaAck}
		err := client.hooks.aroundSend(ctx, outgoing, func(ctx context.Context, added headers) (err error) {
			done.commit, err = result.Commit.toWire(ctx, client.namespace, client.bodies, added)
			return err
		})
		if err != nil {
			return outcome{}, afterWork("COMMIT", err, task.Saga != nil)
		}
	}
	return done, nil
}

// afterWork is the failure of a handler whose work is done, but whose result cannot be sent. It does not run again. In a saga,
// a permanent failure would say that there is nothing to undo, so the step waits for an operator or for its deadline.
func afterWork(code string, cause error, inSaga bool) *TaskError {
	if inSaga {
		return Retry(code, cause).After(365 * 24 * time.Hour)
	}
	return Permanent(code, cause)
}

func asResult(returned any) Result {
	switch result := returned.(type) {
	case Result:
		return result
	case *Result:
		if result != nil {
			return *result
		}
	case Commit:
		return Result{Commit: result}
	case *Commit:
		if result != nil {
			return Result{Commit: *result}
		}
	}
	return Result{Output: returned}
}

func ack(output []byte) *wire.Settlement {
	return &wire.Settlement{Verdict: &wire.Settlement_Ack{Ack: &wire.Ack{Output: output}}}
}

func release() *wire.Settlement {
	return &wire.Settlement{Verdict: &wire.Settlement_Release{Release: &wire.Release{}}}
}

// settlement returns the verdict on a failure, without a lease token.
func (f failure) settlement() *wire.Settlement {
	var delay *durationpb.Duration
	if f.delay != nil {
		delay = durationpb.New(*f.delay)
	}
	switch f.kind {
	case kindPermanent, kindNoEffect:
		reject := &wire.Reject{Code: f.code, Text: f.text, NoEffect: f.kind == kindNoEffect, StackTrace: f.stackTrace}
		return &wire.Settlement{Verdict: &wire.Settlement_Reject{Reject: reject}}
	case kindUnavailable:
		unavailable := &wire.Unavailable{Dependency: cut(f.dependency, maxCodeBytes), Text: f.text, Delay: delay}
		return &wire.Settlement{Verdict: &wire.Settlement_Unavailable{Unavailable: unavailable}}
	default:
		retry := &wire.Retry{Code: f.code, Text: f.text, Delay: delay, StackTrace: f.stackTrace}
		return &wire.Settlement{Verdict: &wire.Settlement_Retry{Retry: retry}}
	}
}
