package ticketrail

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// The most that an inbox keeps of an output and its commit.
const maxResultBytes = 1 << 20

// A contract takes one call through the inbox. It keeps a late worker from charging after the undo:
//
//   - A call whose step is undone, or is being undone, is refused.
//   - The undo of a step that was never called succeeds, and is recorded, so that a late call is refused.
//   - The undo of a call that did not end finds out what became of it, or waits until it cannot have an effect any more.
type contract struct {
	participant *Participant
	job         *job
	key         string
	call        *Call // belongs to the handler
}

// change changes the step's record, and returns the new one.
func (c *contract) change(inbox Inbox, apply func(*record, time.Time)) (changed record, err error) {
	err = inbox.change(c.key, func(r *record, now time.Time) {
		apply(r, now)
		changed = *r
	})
	return changed, err
}

func (c *contract) step(ctx context.Context, inbox Inbox, handler boundHandler) (outcome, error) {
	// The timeout counts from before the record, since an undo takes it for over when that time has passed.
	timeout := c.participant.settings.timeout
	deadline := time.Now().Add(timeout)
	begun, err := c.change(inbox, func(r *record, now time.Time) { r.begin(c.job.task.ReceiveCount, now) })
	switch {
	case err != nil:
		return outcome{}, err
	case begun.state == stateDone:
		return decodeResult(begun.result)
	case begun.state != stateBegun:
		return outcome{}, Permanent("STEP_UNDONE",
			fmt.Errorf("expected a step to carry out, but %s is undone, or is being undone", c.call.Step))
	}
	c.call.Epoch = begun.epoch
	done, err := within(ctx, c.job, deadline, timedOut(timeout), handler)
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

// beginUndo bars all further calls of the step, and reports whether there is something to undo. An error may say that this
// cannot be known yet.
func (c *contract) beginUndo(ctx context.Context) (needed bool, _ error) {
	inbox, timeout := c.participant.inbox, c.participant.settings.timeout
	undoing, err := c.change(inbox, func(r *record, now time.Time) { r.beginUndo(c.job.task.ReceiveCount, now) })
	if err != nil || undoing.state == stateUndone {
		return false, err
	}
	c.call.Epoch = undoing.epoch
	if undoing.result != nil {
		done, err := decodeResult(undoing.result)
		c.call.OwnOutput = done.output
		return err == nil, err
	}
	c.call.InDoubt = true
	// No call has begun for as long as calls have been barred, and each call ends within the timeout.
	left := timeout - max(undoing.changedAt.Sub(undoing.since), 0)
	ask := c.participant.asks[c.job.task.Queue]
	if ask != nil {
		found, err := within(ctx, c.job, time.Now().Add(timeout), timedOut(timeout), func(ctx context.Context) (bool, error) {
			return ask(ctx, c.call)
		})
		if err != nil || found {
			c.call.InDoubt = false
			return err == nil, err
		}
	}
	if left > 0 {
		err := fmt.Errorf("expected the call to have ended, but it may still take effect for %v", left.Round(time.Millisecond))
		return false, Retry("CALL_OPEN", err).After(max(left, 100*time.Millisecond))
	}
	if ask != nil {
		return false, inbox.change(c.key, (*record).endUndo)
	}
	return true, nil
}

func (c *contract) isUndoing(inbox Inbox) (bool, error) {
	locked, err := c.change(inbox, func(r *record, now time.Time) {
		if r.state == stateNew {
			r.endUndo(now)
		}
	})
	return err == nil && locked.state == stateUndoing, err
}

func (c *contract) undo(ctx context.Context, inbox Inbox, handler boundHandler) (outcome, error) {
	timeout := c.participant.settings.timeout
	done, err := within(ctx, c.job, time.Now().Add(timeout), timedOut(timeout), handler)
	if err != nil {
		return outcome{}, err
	}
	return done, inbox.change(c.key, (*record).endUndo)
}

// encodeResult returns an outcome as the inbox keeps it, so that a repeat tells the saga the same as the first call: a commit
// with the ack in its first place.
func encodeResult(done outcome) ([]byte, error) {
	commit := done.commit
	if commit == nil {
		commit = &wire.CommitRequest{}
	}
	commit.Settle = []*wire.Settlement{ack(done.output)}
	result, err := proto.Marshal(commit)
	if err != nil {
		return nil, err
	}
	if len(result) > maxResultBytes {
		// The output is within its own limit by now, so the commit is too large.
		return nil, fmt.Errorf("expected an output and a commit of at most %d bytes, but they have %d", maxResultBytes, len(result))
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
