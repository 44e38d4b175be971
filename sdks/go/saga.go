package ticketrail

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// A Phase says how far a saga has come.
type Phase string

// The phases of a saga.
const (
	// Running means that its steps are carried out.
	Running Phase = "running"
	// Compensating means that its steps are being undone.
	Compensating Phase = "compensating"
	// Completed means that all its steps are done.
	Completed Phase = "completed"
	// Compensated means that all steps that were done are undone.
	Compensated Phase = "compensated"
)

// A Start starts a saga.
type Start struct {
	// Definition is the name of the saga's definition.
	Definition string
	// ID is your id for the saga, such as an order number.
	ID string
	// Input is the body of each step's message. It is encoded like the body of a [Message].
	Input any
	// Headers are those of each step's message.
	Headers map[string]string
	// Priority is that of each step's message, from 0 to 9. The default is 4. Set it with [Priority].
	Priority *int
	// SearchKeys are up to three more keys by which the saga can be found, such as a customer number.
	SearchKeys []string
	// Deadline replaces that of the definition. It is at most 366 days ahead.
	Deadline time.Time
}

// Started is a saga that has started.
type Started struct {
	// AlreadyStarted reports that it had started before, so that nothing has changed.
	AlreadyStarted bool
	// Phase is [Compensated] if the saga was cancelled before it could start, or has failed at once.
	Phase Phase
}

// A Signal ends a step that waits for one. It may come before the saga has reached that step.
type Signal struct {
	// Definition and ID name the saga.
	Definition, ID string
	// Step is the name of the step.
	Step string
	// Output is the step's output, if it has one. It is encoded like the body of a [Message].
	Output any
	// Err, if it is set, makes the step fail instead. Give it a code with [Permanent].
	Err error
}

// A Cancel cancels a saga, so that its steps are undone. It may come before the start, which then does nothing.
type Cancel struct {
	// Definition and ID name the saga.
	Definition, ID string
	// Reason is shown in the saga's timeline.
	Reason string
}

// Cancelled is the result of a [Cancel].
type Cancelled struct {
	// NeverStarted reports that no saga with this id has started. A later start does nothing.
	NeverStarted bool
	// Phase is [Running] if the saga is marked after a restore. It is then stuck, and nothing is undone until an operator decides.
	Phase Phase
}

// A Saga is the state of one saga.
type Saga struct {
	// Definition and ID name the saga.
	Definition, ID string
	// Phase says how far it has come.
	Phase Phase
	// Status says the same in the words of its definition, such as PAID.
	Status string
	// Outputs has the outputs of its steps, by name. Steps without one are left out.
	Outputs map[string]Payload
	// Failure says why it is being undone, or was. Otherwise it is nil.
	Failure *SagaFailure
}

// A SagaFailure is what has made a saga compensate.
type SagaFailure struct {
	// Step is the step that failed. It is empty if the saga was cancelled, or its deadline passed.
	Step string `json:"step"`
	// Code is that of the step's failure. Without a step, it is "cancelled" or "deadline".
	Code string `json:"code"`
	// Text is that of the step's failure, or the reason of the cancel.
	Text string `json:"text"`
}

// StartSaga starts a saga. A second start with the same id and input changes nothing; with another input it is refused with
// SAGA_EXISTS.
func (c *Client) StartSaga(ctx context.Context, start Start) (Started, error) {
	var result *wire.SagaPartResult
	err := c.hooks.aroundSend(ctx, direct(OperationStart, start.Definition, 1), func(ctx context.Context, added headers) error {
		in, err := start.toWire(ctx, c.namespace, c.bodies)
		if err != nil {
			return err
		}
		in.Headers = added.under(in.Headers)
		alone := func(t *retries) (*wire.SagaPartResult, error) {
			in.RequestId = newRequestID()
			out := &wire.StartSagaResponse{}
			err := c.do(ctx, &request{method: wire.MethodStartSaga, in: in, out: out, id: in.RequestId, retries: t})
			return &wire.SagaPartResult{Outcome: &wire.SagaPartResult_Started{Started: out}}, err
		}
		part := &wire.CommitRequest{Saga: []*wire.SagaPart{{Change: &wire.SagaPart_Start{Start: in}}}}
		if result, err = c.starts.send(ctx, start.Definition, part, alone); err != nil {
			return err
		}
		if result.GetStarted() == nil {
			return unexpected("a result for the start")
		}
		return nil
	})
	return started(result.GetStarted()), err
}

// SignalSaga ends a step that waits for a signal.
func (c *Client) SignalSaga(ctx context.Context, signal Signal) error {
	return c.hooks.aroundSend(ctx, direct(OperationSignal, signal.Definition, 1), func(ctx context.Context, _ headers) error {
		in, err := signal.toWire(c.namespace, c.bodies)
		if err != nil {
			return err
		}
		in.RequestId = newRequestID()
		return c.do(ctx, &request{method: wire.MethodCompleteStep, in: in, out: &wire.CompleteStepResponse{}, id: in.RequestId})
	})
}

// CancelSaga cancels a saga. Once its pivot has begun, that is refused with TOO_LATE. After a restore, a marked saga becomes stuck
// instead of being undone; the phase in the result tells the two apart.
func (c *Client) CancelSaga(ctx context.Context, cancel Cancel) (Cancelled, error) {
	out := &wire.CancelSagaResponse{}
	err := c.hooks.aroundSend(ctx, direct(OperationCancel, cancel.Definition, 1), func(ctx context.Context, _ headers) error {
		in := cancel.toWire(c.namespace)
		in.RequestId = newRequestID()
		return c.do(ctx, &request{method: wire.MethodCancelSaga, in: in, out: out, id: in.RequestId})
	})
	if err != nil {
		return Cancelled{}, err
	}
	return Cancelled{NeverStarted: out.GetNeverStarted(), Phase: phase(out.GetPhase())}, nil
}

// GetSaga returns the state of a saga. Its outputs need the permission read.
func (c *Client) GetSaga(ctx context.Context, definition, id string) (Saga, error) {
	return c.getSaga(ctx, definition, id, true, 0)
}

// GetSagaStatus is like [Client.GetSaga] without the outputs, and needs only the permission view.
func (c *Client) GetSagaStatus(ctx context.Context, definition, id string) (Saga, error) {
	return c.getSaga(ctx, definition, id, false, 0)
}

// WaitSaga waits until a saga is [Completed] or [Compensated]. If ctx ends first, the error matches that of ctx, and the saga
// goes on.
func (c *Client) WaitSaga(ctx context.Context, definition, id string) (Saga, error) {
	var saga Saga
	err := poll(ctx, fmt.Sprintf("the saga %s of %s to end", id, definition), func(wait time.Duration) (_ bool, err error) {
		saga, err = c.getSaga(ctx, definition, id, true, wait)
		return saga.Phase == Completed || saga.Phase == Compensated, err
	})
	if err != nil {
		return Saga{}, err
	}
	return saga, nil
}

func (c *Client) getSaga(ctx context.Context, definition, id string, outputs bool, wait time.Duration) (Saga, error) {
	in := &wire.GetSagaRequest{Saga: &wire.SagaKey{Namespace: c.namespace, Definition: definition, Id: id}, WithPayloads: outputs}
	out := &wire.GetSagaResponse{}
	if err := c.do(ctx, &request{method: wire.MethodGetSaga, in: in, out: out, wait: wait, waitField: &in.Wait}); err != nil {
		return Saga{}, err
	}
	saga := Saga{Definition: definition, ID: id, Phase: phase(out.Saga.GetPhase()), Status: out.Saga.GetStatus()}
	if failure := out.Saga.GetFailure(); failure != nil {
		saga.Failure = &SagaFailure{Step: failure.Step, Code: failure.Code, Text: failure.Text}
	}
	saga.Outputs = map[string]Payload{}
	for _, step := range out.Saga.GetSteps() {
		if len(step.Output) > 0 {
			saga.Outputs[step.Name] = c.bodies.payload(step.Output)
		}
	}
	return saga, nil
}

func (s *Start) toWire(ctx context.Context, namespace string, b bodies) (*wire.StartSagaRequest, error) {
	input, contentType, inputErr := b.encode(s.Input)
	priority, priorityErr := priorityToWire(s.Priority)
	return &wire.StartSagaRequest{
		Saga:  &wire.SagaKey{Namespace: namespace, Definition: s.Definition, Id: s.ID},
		Input: input, ContentType: contentType, Headers: withSpan(ctx, s.Headers), Priority: priority, SearchKeys: s.SearchKeys,
		Deadline: optionalTime(s.Deadline),
	}, cmp.Or(inputErr, priorityErr)
}

func (s *Signal) toWire(namespace string, b bodies) (*wire.CompleteStepRequest, error) {
	in := &wire.CompleteStepRequest{Saga: &wire.SagaKey{Namespace: namespace, Definition: s.Definition, Id: s.ID}, Step: s.Step}
	if s.Err != nil {
		failure := describe(s.Err)
		in.Outcome = &wire.CompleteStepRequest_Failure{Failure: &wire.StepFailure{Code: failure.code, Text: failure.text}}
		return in, nil
	}
	output, err := b.encodeOutput(s.Output)
	in.Outcome = &wire.CompleteStepRequest_Output{Output: output}
	return in, err
}

func (c *Cancel) toWire(namespace string) *wire.CancelSagaRequest {
	key := &wire.SagaKey{Namespace: namespace, Definition: c.Definition, Id: c.ID}
	return &wire.CancelSagaRequest{Saga: key, Reason: c.Reason}
}

func started(response *wire.StartSagaResponse) Started {
	return Started{AlreadyStarted: response.GetAlreadyStarted(), Phase: phase(response.GetPhase())}
}

// phase returns "" for a phase that this version does not know.
func phase(value wire.SagaPhase) Phase {
	return Phase(enumName(wire.SagaPhase_name, "SAGA_PHASE_", value))
}
