package ticketrail

// The calls about single messages, and the counts of a queue.

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// A MessageRef names a message. Make one with [ByID] or [ByDedupID].
type MessageRef struct{ id, queue, dedupID string }

// ByID names a message by the ID in its [Sent].
func ByID(id string) MessageRef { return MessageRef{id: id} }

// ByDedupID names a message by the queue and the dedup id that it was sent with.
func ByDedupID(queue, dedupID string) MessageRef { return MessageRef{queue: queue, dedupID: dedupID} }

func (m MessageRef) toWire() *wire.MessageRef {
	if m.queue == "" && m.dedupID == "" {
		return &wire.MessageRef{Which: &wire.MessageRef_MessageId{MessageId: m.id}}
	}
	return &wire.MessageRef{Which: &wire.MessageRef_Dedup{Dedup: &wire.DedupRef{Queue: m.queue, DedupId: m.dedupID}}}
}

// A DeadLetterError says that a message has no result, because it is a dead letter.
type DeadLetterError struct {
	// ID is the id of the message.
	ID string
	// Reason is why it was dead-lettered: "attempts", "rejected", "expired", "group" or "held".
	Reason string
	// Code and Text are those of its last failure, if it had one.
	Code, Text string
}

// Error returns the reason and the last failure.
func (e *DeadLetterError) Error() string {
	return fmt.Sprintf("ticketrail: the message %s is a dead letter (%s): %s: %s", e.ID, e.Reason, e.Code, e.Text)
}

// WaitResult waits until a message is acked, and returns its handler's output. Its queue needs an outcome_retention.
//
// For a dead letter, the error is a [*DeadLetterError]. A message that is gone without an ack, or is still in the outbox, is
// refused with MESSAGE_NOT_FOUND. If ctx ends first, the error matches that of ctx, and the message stays.
func (c *Client) WaitResult(ctx context.Context, message MessageRef) (Payload, error) {
	in := &wire.GetRequest{Namespace: c.namespace, MessageId: message.id, Queue: message.queue, DedupId: message.dedupID}
	out := &wire.GetResponse{}
	err := poll(ctx, "a result of the message "+cmp.Or(message.id, message.dedupID), func(wait time.Duration) (bool, error) {
		err := c.do(ctx, &request{method: wire.MethodGet, in: in, out: out, wait: wait, waitField: &in.Wait})
		return out.Outcome != nil || out.Message.GetMessage().GetDeadLetter() != nil, err
	})
	if err != nil || out.Outcome != nil {
		return c.bodies.payload(out.Outcome.GetOutput()), err
	}
	letter := out.Message.Message.DeadLetter
	dead := &DeadLetterError{ID: out.Message.Message.Id, Reason: deadLetterReason(letter.Reason), Code: letter.Code}
	if history := out.Message.History; len(history) > 0 {
		dead.Code, dead.Text = history[len(history)-1].Code, history[len(history)-1].Text
	}
	return nil, dead
}

func deadLetterReason(reason wire.DeadLetterReason) string {
	return enumName(wire.DeadLetterReason_name, "DEAD_LETTER_REASON_", reason)
}

// CancelMessage deletes a message, and reports whether there was one. If a worker has it, that is refused with TOO_LATE.
func (c *Client) CancelMessage(ctx context.Context, message MessageRef) (cancelled bool, err error) {
	in := &wire.CancelRequest{RequestId: newRequestID(), Namespace: c.namespace, Messages: []*wire.MessageRef{message.toWire()}}
	out := &wire.CancelResponse{}
	refusal := func() (*wire.ItemError, *wire.Position) { return first(out.Results).GetError(), out.Position }
	if err := c.do(ctx, &request{method: wire.MethodCancel, in: in, out: out, id: in.RequestId, refusal: refusal}); err != nil {
		return false, err
	}
	if first(out.Results).GetOutcome() == nil {
		return false, unexpected("a result for the message")
	}
	return out.Results[0].GetCancelled() != nil, nil
}

// RescheduleMessage makes a message ready after a delay from now. If a worker has it, that is refused with TOO_LATE.
func (c *Client) RescheduleMessage(ctx context.Context, message MessageRef, delay time.Duration) error {
	// A negative delay, as from time.Until, means now.
	change := &wire.Reschedule{Message: message.toWire(), Available: &wire.Reschedule_Delay{Delay: durationpb.New(max(delay, 0))}}
	in := &wire.RescheduleRequest{RequestId: newRequestID(), Namespace: c.namespace, Reschedules: []*wire.Reschedule{change}}
	out := &wire.RescheduleResponse{}
	refusal := func() (*wire.ItemError, *wire.Position) { return first(out.Results).GetError(), out.Position }
	if err := c.do(ctx, &request{method: wire.MethodReschedule, in: in, out: out, id: in.RequestId, refusal: refusal}); err != nil {
		return err
	}
	if first(out.Results).GetRescheduled() == nil {
		return unexpected("a result for the message")
	}
	return nil
}

// Counts are the numbers of a queue's messages, by their state.
type Counts struct {
	// Ready messages wait for a worker.
	Ready int64
	// Delayed messages wait for their time, or for their backoff.
	Delayed int64
	// Blocked messages wait for an earlier one of their group.
	Blocked int64
	// Leased messages are with a worker.
	Leased int64
}

// QueueCounts returns how many messages a queue has now.
func (c *Client) QueueCounts(ctx context.Context, queue string) (Counts, error) {
	in, out := &wire.GetQueueRequest{Namespace: c.namespace, Queue: queue}, &wire.GetQueueResponse{}
	if err := c.do(ctx, &request{method: wire.MethodGetQueue, in: in, out: out}); err != nil {
		return Counts{}, err
	}
	stats := out.Queue.GetStats()
	if stats == nil {
		return Counts{}, unexpected("the counts of the queue")
	}
	return Counts{int64(stats.Ready), int64(stats.Delayed), int64(stats.Blocked), int64(stats.Leased)}, nil
}
