package ticketrail

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

const (
	// The most that an inbox keeps of the output and the commit of a step or a marked handler.
	maxResultBytes = 1 << 20
	// The same for an undo, which may return as much as the server takes in one request.
	maxUndoResultBytes = 16 << 20
)

// A contract takes one call through the inbox. It keeps a late worker from charging after the undo:
//
//   - A call whose step is undone, or is being undone, is refused.
//   - The undo of a step that was never called succeeds, and is recorded, so that a late call is refused.
//   - The undo of a call that did not end finds out what became of it, or waits until it cannot have an effect any more.
//   - An undo that a migration has added or moved believes its saga, unless the inbox knows of an effect or of an undo.
type contract struct {
	participant *Participant
	job         *job
	// What the inbox has said so far.
	key, undoKey string
	epoch        int64
	inDoubt      bool
	ownOutput    Payload
}

// newCall returns the call for one run of a handler.
func (c *contract) newCall() *Call {
	step := c.job.task.Saga
	if step.ForwardKey, step.IdempotencyKey = c.key, c.key; step.Undo {
		step.IdempotencyKey = c.undoKey
	}
	return &Call{SagaStep: *step, Task: c.job.task, Epoch: c.epoch, InDoubt: c.inDoubt, OwnOutput: c.ownOutput.clone()}
}

// change changes the step's record, and returns the new one.
func (c *contract) change(inbox Inbox, apply func(*record, time.Time)) (changed record, err error) {
	err = inbox.change(c.key, func(r *record, now time.Time) {
		apply(r, now)
		changed = *r
	})
	return changed, err
}

func (c *contract) step(ctx context.Context, inbox Inbox, until deadline, handler boundHandler) (outcome, error) {
	// The timeout counts from before the record, since an undo takes it for over when that time has passed.
	timeout, ends := c.participant.settings.timeout, until()
	begun, err := c.changeOwn(inbox, func(r *record, now time.Time) { r.begin(c.job.task.ReceiveCount, now) })
	switch {
	case err != nil:
		return outcome{}, err
	case begun.state == stateDone:
		return decodeResult(begun.result)
	case begun.state != stateBegun:
		return outcome{}, Permanent("STEP_UNDONE",
			fmt.Errorf("expected a step to carry out, but %s is undone, or is being undone", c.job.saga.GetStep()))
	}
	c.epoch = begun.epoch
	done, err := within(ctx, c.job, ends, timedOut(timeout), handler)
	if err != nil {
		// A handler that was told to stop cannot know what its interrupted calls have done. A transaction is rolled back anyway.
		_, inTransaction := inbox.(*transaction)
		if kind := describe(err).kind; (kind == kindPermanent || kind == kindNoEffect) && ctx.Err() == nil && !inTransaction {
			// Without this record, an undo takes the call for one that did not end. That is safe.
			if _, err := c.change(inbox, func(r *record, now time.Time) { r.fail(begun.epoch, now) }); err != nil {
				c.participant.client.log().Warn("ticketrail: a failure is not recorded", "key", c.key, "error", err)
			}
		}
		return outcome{}, err
	}
	result, err := encodeResult(done)
	if err != nil {
		return outcome{}, afterWork("COMMIT", err, true)
	}
	ended, err := c.change(inbox, func(r *record, now time.Time) { r.succeed(result, now) })
	if err != nil {
		return outcome{}, err
	}
	if ended.state != stateDone {
		c.participant.client.log().Error("ticketrail: a call took effect while its step was undone; is the timeout too short?",
			"key", c.key)
		return outcome{}, Retry("STEP_UNDONE", errors.New("expected to end before the undo, but the step is undone"))
	}
	return decodeResult(ended.result)
}

// check tells a restored saga whether the step is still done.
func (c *contract) check() error {
	found, err := c.changeOwn(c.participant.inbox, func(r *record, now time.Time) {
		if c.doubtIfPruned(r, now); r.state == stateNew {
			// An inbox must store some record, and this one means the same as none.
			r.fail(0, now)
		}
	})
	switch step := c.job.saga.GetStep(); {
	case err != nil || found.state == stateDone:
		return err
	case found.state == stateUndoing || found.state == stateUndone:
		return Permanent("STEP_UNDONE", fmt.Errorf("expected %s to be done, but it is undone, or is being undone", step))
	default:
		return Permanent("NO_RECORD", fmt.Errorf("expected %s to be done, but the inbox has no record of that", step))
	}
}

// doubtIfPruned takes a missing record for a call that did not end, if the saga is so old that its record may have been pruned.
func (c *contract) doubtIfPruned(r *record, now time.Time) {
	if r.state == stateNew && now.Sub(c.job.saga.StartedAt.AsTime()) > longestKept {
		*r = record{state: stateBegun, repeated: true, changedAt: now}
	}
}

// assumedRecord returns what the saga knows of a step whose undo a migration has added or moved, and nil for any other undo.
func (c *contract) assumedRecord() (*record, error) {
	saga := c.job.saga
	if !saga.GetNewUndo() {
		return nil, nil
	}
	if saga.StepUnknown {
		return &record{state: stateBegun}, nil
	}
	result, err := encodeResult(outcome{output: saga.Outputs[saga.Step]})
	return &record{state: stateDone, result: result}, err
}

// beginUndo bars all further calls of the step, and reports whether there is something to undo. If not, it returns the outcome
// for the ack. An error may say that this cannot be known yet.
func (c *contract) beginUndo(ctx context.Context) (needed bool, _ outcome, _ error) {
	inbox, timeout, saga := c.participant.inbox, c.participant.settings.timeout, c.job.saga
	assumed, err := c.assumedRecord()
	if err != nil {
		return false, outcome{}, err
	}
	undoing, err := c.changeOwn(inbox, func(r *record, now time.Time) {
		// The step may have used another inbox, so these records are no proof.
		if assumed != nil && (r.state == stateNew || r.state == stateFailed) {
			r.state, r.result = assumed.state, assumed.result
		}
		c.doubtIfPruned(r, now)
		r.beginUndo(c.job.task.ReceiveCount, now.Add(saga.GetSkipped().AsDuration()))
	})
	if err != nil {
		return false, outcome{}, err
	}
	if undoing.state == stateUndone {
		stored, err := c.firstResult(inbox, outcome{})
		return false, stored, err
	}
	c.epoch = undoing.epoch
	if undoing.result != nil {
		done, err := decodeResult(undoing.result)
		c.ownOutput = c.participant.client.bodies.payload(done.output)
		return err == nil, outcome{}, err
	}
	c.inDoubt = true
	// No call has begun for as long as calls have been barred, and each call ends within the timeout.
	left := timeout - max(undoing.changedAt.Sub(undoing.since), 0)
	ask := c.participant.asks[c.job.task.Queue]
	if ask != nil {
		found, err := within(ctx, c.job, time.Now().Add(timeout), timedOut(timeout), func(ctx context.Context) (bool, error) {
			return ask(ctx, c.newCall())
		})
		if err != nil || found {
			c.inDoubt = false
			return err == nil, outcome{}, err
		}
	}
	if left > 0 {
		err := fmt.Errorf("expected the call to have ended, but it may still take effect for %v", left.Round(time.Millisecond))
		return false, outcome{}, Retry("CALL_OPEN", err).After(max(left, 100*time.Millisecond))
	}
	if ask != nil {
		stored, err := c.endUndo(inbox, outcome{})
		return false, stored, err
	}
	// Such a handler counts on the inbox to know, and would undo what may never have happened.
	if saga.GetStepUnknown() && c.participant.inTransaction(c.job.task) {
		return false, outcome{}, Permanent("NO_RECORD", fmt.Errorf(
			"expected a record of how %s ended, but it gave no answer and its undo comes from a migration; "+
				"check whether it took effect, undo that by hand, and complete the undo", saga.Step))
	}
	return true, outcome{}, nil
}

func (c *contract) isUndoing(inbox Inbox) (bool, error) {
	locked, err := c.change(inbox, func(r *record, now time.Time) {
		if r.state == stateNew {
			r.endUndo(now)
		}
	})
	return err == nil && locked.state == stateUndoing, err
}

func (c *contract) undo(ctx context.Context, inbox Inbox, until deadline, handler boundHandler) (outcome, error) {
	done, err := within(ctx, c.job, until(), timedOut(c.participant.settings.timeout), handler)
	if err != nil {
		return outcome{}, err
	}
	return c.endUndo(inbox, done)
}

// endUndo records the outcome of an undo, and then that there is nothing more to undo. It returns the outcome for the ack.
func (c *contract) endUndo(inbox Inbox, done outcome) (outcome, error) {
	stored, err := c.firstResult(inbox, done)
	if err != nil {
		return outcome{}, err
	}
	return stored, inbox.change(c.key, (*record).endUndo)
}

// firstResult stores the outcome of an undo under its own key, unless an earlier attempt has. It returns the one that is stored.
func (c *contract) firstResult(inbox Inbox, done outcome) (outcome, error) {
	result, err := encodeUpTo(maxUndoResultBytes, done)
	if err != nil {
		return outcome{}, afterWork("COMMIT", err, true)
	}
	err = inbox.change(c.undoKey, func(r *record, now time.Time) {
		r.succeed(result, now)
		result = r.result
	})
	if err != nil {
		return outcome{}, err
	}
	return decodeResult(result)
}

// encodeResult encodes the outcome of a step or a marked handler.
func encodeResult(done outcome) ([]byte, error) { return encodeUpTo(maxResultBytes, done) }

// encodeUpTo returns an outcome as the inbox keeps it, so that a repeat tells the saga the same as the first call: a commit
// with the ack in its first place.
func encodeUpTo(limit int, done outcome) ([]byte, error) {
	commit := done.commit
	if commit == nil {
		commit = &wire.CommitRequest{}
	}
	commit.Settle = []*wire.Settlement{ack(done.output)}
	result, err := proto.Marshal(commit)
	if err != nil {
		return nil, err
	}
	if len(result) > limit {
		// The output is within its own limit by now, so the commit is too large.
		return nil, fmt.Errorf("expected an output and a commit of at most %d bytes, but they have %d", limit, len(result))
	}
	return result, nil
}

func decodeResult(result []byte) (outcome, error) {
	commit := &wire.CommitRequest{}
	if err := proto.Unmarshal(result, commit); err != nil || first(commit.Settle).GetAck() == nil {
		return outcome{}, Retry("INBOX", errors.New("expected a commit with an ack in the inbox, but it has something else"))
	}
	done := outcome{output: commit.Settle[0].GetAck().Output}
	// Every commit names its namespace.
	if commit.Settle = commit.Settle[1:]; commit.Namespace != "" {
		done.commit = commit
	}
	return done, nil
}
