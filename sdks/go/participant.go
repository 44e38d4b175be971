package ticketrail

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"
)

// A Participant is a worker that carries out the steps of sagas, and undoes them.
//
// Messages come at least once, and an undo can overtake its step. The participant records each step in its [Inbox], and keeps
// both from your handlers: a step that is done or undone does not run again, and a step that never ran is not undone.
//
// A step must have no effect after the participant's timeout, so pass a handler's context on to each call that it makes.
// Otherwise, handlers are those of [Work]. Add them with [Step], [Undo], [StepTx] and [UndoTx] before you call Run.
type Participant struct {
	client   *Client
	inbox    Inbox
	settings workerSettings
	queues   []string
	handlers map[place]func(context.Context, *contract) (outcome, error)
	asks     map[string]func(context.Context, *Call) (bool, error)
	inTx     []place // whose handlers run in the inbox's transaction
	err      error   // of the settings
}

// A place is where a message comes from.
type place struct {
	queue string
	undo  bool
}

// A Call is one attempt to carry out a step, or to undo it.
type Call struct {
	SagaStep
	// Task is the message.
	Task *Task
	// Epoch grows with each attempt of the step and of its undo. Pass it to your own database as a fencing token.
	Epoch int64
	// InDoubt reports, in an undo, that the step may have had no effect. Look for one under ForwardKey, and undo what you find.
	InDoubt bool
	// OwnOutput is, in an undo, the output of the step. It is empty if the step has none, or did not end.
	OwnOutput Payload
}

// NewParticipant returns a participant without steps. All workers of a step and of its undo must share one inbox.
func NewParticipant(client *Client, inbox Inbox, options ...WorkerOption) *Participant {
	p := &Participant{
		client: client, inbox: inbox, settings: workerSettings{timeout: time.Minute},
		handlers: map[place]func(context.Context, *contract) (outcome, error){},
		asks:     map[string]func(context.Context, *Call) (bool, error){},
	}
	if p.err = p.settings.apply(options); p.settings.timeout == 0 {
		p.refuse("expected a participant's timeout above 0, but got 0")
	}
	if inbox == nil {
		p.refuse("expected an inbox, but got nil")
	}
	return p
}

// Step makes handler carry out the steps that come from a queue. Its body is the saga's input.
func Step[T, O any](p *Participant, queue string, handler func(context.Context, T, *Call) (O, error)) {
	p.add(place{queue, false}, func(ctx context.Context, c *contract) (outcome, error) {
		return c.step(ctx, p.inbox, newDeadline(p.settings.timeout), bind(c, c.job.body, handler))
	})
}

// Undo makes handler undo the steps that come from a queue. It must succeed if there is nothing left to undo.
func Undo[T, O any](p *Participant, queue string, handler func(context.Context, T, *Call) (O, error)) {
	p.add(place{queue, true}, func(ctx context.Context, c *contract) (outcome, error) {
		if needed, stored, err := c.beginUndo(ctx); !needed {
			return stored, err
		}
		return c.undo(ctx, p.inbox, newDeadline(p.settings.timeout), bind(c, c.job.body, handler))
	})
}

// StepTx is like [Step], but the handler's changes and the inbox's record are one transaction. So a step that changes only
// that database is never in doubt. The inbox must be a [PostgresInbox].
//
// The participant commits if the handler succeeds, and rolls back if it fails or exceeds its timeout. Do neither yourself.
func StepTx[T, O any](p *Participant, queue string, handler func(context.Context, T, *Call, *sql.Tx) (O, error)) {
	StepPgx(p, queue, handler)
}

// UndoTx is like [Undo], with a transaction as in [StepTx].
func UndoTx[T, O any](p *Participant, queue string, handler func(context.Context, T, *Call, *sql.Tx) (O, error)) {
	UndoPgx(p, queue, handler)
}

// StepPgx is [StepTx] for the inbox of [NewPgxInbox]. X is pgx.Tx.
func StepPgx[T, O, X any](p *Participant, queue string, handler func(context.Context, T, *Call, X) (O, error)) {
	inbox, err := checkHandler[X](p.inbox, queue)
	p.inTx, p.err = append(p.inTx, place{queue, false}), errors.Join(p.err, err)
	p.add(place{queue, false}, func(ctx context.Context, c *contract) (outcome, error) {
		return inbox.runJob(ctx, c.job, func(t *transaction, until deadline) (outcome, error) {
			return c.step(ctx, t, until, bindTx(c, t, handler))
		})
	})
}

// UndoPgx is [UndoTx] for the inbox of [NewPgxInbox]. X is pgx.Tx.
func UndoPgx[T, O, X any](p *Participant, queue string, handler func(context.Context, T, *Call, X) (O, error)) {
	inbox, err := checkHandler[X](p.inbox, queue)
	p.inTx, p.err = append(p.inTx, place{queue, true}), errors.Join(p.err, err)
	p.add(place{queue, true}, func(ctx context.Context, c *contract) (outcome, error) {
		// Calls must stay barred if the handler fails. So this has a transaction of its own.
		if needed, stored, err := c.beginUndo(ctx); !needed {
			return stored, err
		}
		return inbox.runJob(ctx, c.job, func(t *transaction, until deadline) (outcome, error) {
			// Two workers may have come this far. This locks the record.
			if needed, err := c.isUndoing(t); err != nil {
				return outcome{}, err
			} else if !needed {
				return c.firstResult(t, outcome{})
			}
			return c.undo(ctx, t, until, bindTx(c, t, handler))
		})
	})
}

// Ask makes handler find out whether a step that did not end took effect, for the undos that come from a queue. It looks at
// the other side under the call's ForwardKey. If it says yes, the undo runs at once. If it still says no when the timeout has
// passed, there is nothing to undo.
func (p *Participant) Ask(queue string, handler func(context.Context, *Call) (bool, error)) {
	p.asks[queue] = handler
}

// Run works until ctx ends, and then stops gracefully, as [Work] does. It receives from up to 16 queues, and prefers undos
// and later steps. From a [PostgresInbox] it deletes the records that are over 400 days old: when it starts, and then every hour.
func (p *Participant) Run(ctx context.Context) error {
	if len(p.queues) == 0 {
		p.refuse("expected a participant with a step or an undo, but it has none")
	}
	for queue := range p.asks {
		if p.handlers[place{queue, true}] == nil {
			p.refuse("expected the queue of an undo in Ask, but got %q", queue)
		}
	}
	if p.settings.isolation != sql.LevelDefault && len(p.inTx) == 0 {
		p.refuse("expected WithIsolation only for handlers in the inbox's transaction, but this participant has none; use StepTx")
	}
	if p.err != nil {
		return p.err
	}
	settings := p.settings
	if inbox, _ := p.inbox.(*PostgresInbox); inbox != nil {
		// An inbox in memory may have forgotten an undo.
		settings.answersChecks = true
		defer inbox.startPruning(ctx, p.client, sagaRows, longestKept)()
		if len(p.inTx) > 0 {
			settings.pool, settings.inTransaction = inbox.pool, p.inTransaction
		}
	}
	return runWorker(ctx, p.client, p.queues, settings, p.handle)
}

func (p *Participant) inTransaction(task *Task) bool {
	return task.Saga != nil && slices.Contains(p.inTx, place{task.Queue, task.Saga.Undo})
}

func (p *Participant) handle(ctx context.Context, j *job) (outcome, error) {
	step, queue := j.task.Saga, j.task.Queue
	if step == nil {
		return outcome{}, Permanent("NO_SAGA", fmt.Errorf("expected a message of a saga on %s, but it belongs to none", queue))
	}
	handler := p.handlers[place{queue, step.Undo}]
	if handler == nil {
		what := map[bool]string{false: "a step", true: "an undo"}[step.Undo]
		return outcome{}, Permanent("NO_HANDLER",
			fmt.Errorf("expected a handler for %s on %s, but this worker has none", what, queue))
	}
	c := &contract{participant: p, job: j}
	if j.saga.GetCheck() {
		return outcome{}, c.check()
	}
	return handler(ctx, c)
}

func (p *Participant) add(from place, handler func(context.Context, *contract) (outcome, error)) {
	if p.handlers[from] != nil {
		p.refuse("expected one handler for the queue %q, but got two", from.queue)
	}
	p.handlers[from] = handler
	if !slices.Contains(p.queues, from.queue) {
		p.queues = append(p.queues, from.queue)
	}
}

// refuse notes a wrong setting, for Run to return.
func (p *Participant) refuse(format string, args ...any) {
	p.err = errors.Join(p.err, invalid(format, args...))
}

// A boundHandler is a handler with all its arguments but the context.
type boundHandler = func(context.Context) (outcome, error)

func bind[T, O any](c *contract, body []byte, handler func(context.Context, T, *Call) (O, error)) boundHandler {
	return func(ctx context.Context) (outcome, error) {
		handle := func(body T) (O, error) { return handler(ctx, body, c.newCall()) }
		return invoke(ctx, c.participant.client, body, c.job.task, handle)
	}
}

func bindTx[T, O, X any](c *contract, t *transaction, handler func(context.Context, T, *Call, X) (O, error)) boundHandler {
	// A handler that takes bytes may change them, and may run again.
	return bind(c, bytes.Clone(c.job.body), func(ctx context.Context, body T, call *Call) (output O, err error) {
		err = t.guarded(ctx, call.Task, func(ctx context.Context) (err error) {
			output, err = handler(ctx, body, call, t.session.tx().(X))
			return err
		})
		return output, err
	})
}
