// Package ticketrailtest helps to test handlers: without a server with [Run] and [RunStep], or with a real one from
// [StartServer].
package ticketrailtest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
	"github.com/ticketrail/ticketrail/sdks/go/internal/bridge"
)

// A Verdict is what a worker does with a message.
type Verdict string

// The verdicts.
const (
	// Ack means that the work is done.
	Ack Verdict = "ack"
	// Retry means that a failure is counted, and the message is tried again.
	Retry Verdict = "retry"
	// Permanent means that the message is dead-lettered, or its step fails.
	Permanent Verdict = "permanent"
	// NoEffect is like Permanent, and asserts that no attempt had an effect.
	NoEffect Verdict = "no effect"
	// Unavailable means that the message is held, and no failure is counted.
	Unavailable Verdict = "unavailable"
)

// An Outcome is what a worker would tell the server.
type Outcome struct {
	// Verdict is what becomes of the message.
	Verdict Verdict
	// Output is the encoded output of an ack.
	Output ticketrail.Payload
	// Commit has the changes that go with an ack.
	Commit ticketrail.Commit
	// Code and Text describe a failure.
	Code, Text string
	// Delay is what the handler has set with [ticketrail.TaskError.After].
	Delay time.Duration
	// Err is the error behind a failure.
	Err error
	// StackTrace is the one that the failure leaves, if any.
	StackTrace string
	// Progress is the last one that the handler has reported.
	Progress ticketrail.Payload
}

// Run calls a handler of [ticketrail.Work] once, as a worker would. The body is encoded, and decoded for the handler. The task
// may be nil; an empty ID, Queue or ReceiveCount gets a default. If your client has a codec, pass [ticketrail.WithCodec]; other
// options have no effect here.
func Run[T, O any](
	ctx context.Context, handler func(context.Context, T, *ticketrail.Task) (O, error), body any, task *ticketrail.Task,
	options ...ticketrail.ClientOption,
) Outcome {
	filled := *cmp.Or(task, &ticketrail.Task{Priority: 4})
	filled.ID, filled.Queue = cmp.Or(filled.ID, "1.1.m1.1"), cmp.Or(filled.Queue, "test")
	filled.ReceiveCount = cmp.Or(filled.ReceiveCount, 1)
	filled.Progress = bridge.Payload(options, filled.Progress)
	if filled.Saga != nil {
		filled.Saga = new(*filled.Saga)
		filled.Saga.Outputs = maps.Clone(filled.Saga.Outputs)
		for step, output := range filled.Saga.Outputs {
			filled.Saga.Outputs[step] = bridge.Payload(options, output)
		}
	}
	judged, err := bridge.Judge(ctx, options, body, &filled, func(decode func(any) error) (any, error) {
		var decoded T
		if err := decode(&decoded); err != nil {
			return nil, err
		}
		return handler(ctx, decoded, &filled)
	})
	verdict := judged.Verdict
	outcome := Outcome{Verdict: Ack, Commit: judged.Commit.(ticketrail.Commit), Err: err}
	outcome.StackTrace = cmp.Or(verdict.GetRetry().GetStackTrace(), verdict.GetReject().GetStackTrace())
	outcome.Output, outcome.Progress = bridge.Payload(options, verdict.GetAck().GetOutput()), bridge.Payload(options, judged.Progress)
	if retry := verdict.GetRetry(); retry != nil {
		outcome.Verdict, outcome.Code, outcome.Text, outcome.Delay = Retry, retry.Code, retry.Text, retry.Delay.AsDuration()
	} else if held := verdict.GetUnavailable(); held != nil {
		outcome.Verdict, outcome.Text, outcome.Delay = Unavailable, held.Text, held.Delay.AsDuration()
	} else if reject := verdict.GetReject(); reject != nil {
		outcome.Verdict, outcome.Code, outcome.Text = Permanent, reject.Code, reject.Text
		if reject.NoEffect {
			outcome.Verdict = NoEffect
		}
	}
	return outcome
}

// RunStep is like [Run], for a handler of [ticketrail.Step] or [ticketrail.Undo]. No inbox is involved. The call may be nil;
// empty names and keys, and an epoch of 0, get defaults.
func RunStep[T, O any](
	ctx context.Context, handler func(context.Context, T, *ticketrail.Call) (O, error), input any, call *ticketrail.Call,
	options ...ticketrail.ClientOption,
) Outcome {
	c := *cmp.Or(call, &ticketrail.Call{})
	c.Definition, c.SagaID, c.Step = cmp.Or(c.Definition, "test"), cmp.Or(c.SagaID, "1"), cmp.Or(c.Step, "step")
	key := func(direction string) string {
		return fmt.Sprintf("default|%s|%s|%s|%s", c.Definition, c.Step, direction, c.SagaID)
	}
	c.ForwardKey, c.Epoch = cmp.Or(c.ForwardKey, key("do")), cmp.Or(c.Epoch, 1)
	if c.Undo {
		c.IdempotencyKey = cmp.Or(c.IdempotencyKey, key("undo"))
	}
	c.IdempotencyKey = cmp.Or(c.IdempotencyKey, c.ForwardKey)
	task := *cmp.Or(c.Task, &ticketrail.Task{Priority: 4})
	task.Saga = &c.SagaStep
	return Run(ctx, func(ctx context.Context, input T, task *ticketrail.Task) (O, error) {
		c.Task, c.SagaStep, c.OwnOutput = task, *task.Saga, bridge.Payload(options, c.OwnOutput)
		return handler(ctx, input, &c)
	}, input, &task, options...)
}
