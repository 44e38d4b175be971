package ticketrail

import (
	"cmp"
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// A Message is sent to a queue. Only Body is required.
type Message struct {
	// Body is sent as it is if it is a []byte or a [Payload], and otherwise as JSON.
	Body any
	// ContentType is the body's media type. For JSON, the default is application/json.
	ContentType string
	// Type says what the message is, such as order.placed.
	Type string
	// Headers are passed on to the handler.
	Headers map[string]string
	// Tags are for finding the message in its queue.
	Tags map[string]string
	// Delay is how long the message waits before a worker can get it.
	Delay time.Duration
	// TTL is how long the message may wait for a worker after that. The default is the queue's.
	TTL time.Duration
	// Group makes messages with the same value go out one at a time, in order.
	Group string
	// DedupID is your key for the message. While the queue remembers it, another message with this key is not added.
	DedupID string
	// Priority is from 0 to 9, the highest. The default is 4. Set it with [Priority].
	Priority *int
	// MaxAttempts is the number of failures, from 1 to 100, after which the message is dead-lettered, or [UnlimitedAttempts].
	// The default is the queue's.
	MaxAttempts int
	// BackoffBase and BackoffCap bound the backoff, which doubles with each failure. The defaults are the queue's.
	BackoffBase, BackoffCap time.Duration
}

// UnlimitedAttempts, as the MaxAttempts of a [Message], has it retried for ever.
const UnlimitedAttempts = -1

// Priority returns the value for the Priority field of a [Message] or a [Start].
func Priority(level int) *int { return &level }

// Sent is a message that is in its queue.
type Sent struct {
	// ID is the id of the message.
	ID string
	// Duplicate reports that the queue remembered the dedup id, and added nothing. ID is then that of the first message.
	Duplicate bool
	// First says what became of the first message, if this one is a duplicate.
	First First
}

// IsDead reports that the work will not be done: this is a duplicate of a message that is a dead letter, has expired or was
// dropped. To free the dedup id of a dead letter, cancel it [ByID].
func (s Sent) IsDead() bool {
	return s.First.State == "dead_lettered" || s.First.State == "expired" || s.First.State == "dropped"
}

// First is the state of the first message with a dedup id, or how it ended.
type First struct {
	// State is "delayed", "ready", "blocked", "leased", "acked", "dead_lettered", "expired" or "dropped". It is empty if this
	// version does not know the state.
	State string
	// DeadLetterQueue is where a dead letter is now.
	DeadLetterQueue string
	// DeadLetterReason is the Reason of a [DeadLetterError].
	DeadLetterReason string
}

// A SendResult says what became of one message of [Client.SendMany].
type SendResult struct {
	Sent
	// Err is an [*Error] if the message was refused.
	Err error
}

// An Event is published to a topic. Only Body is required.
type Event struct {
	// Body is sent as it is if it is a []byte or a [Payload], and otherwise as JSON.
	Body any
	// ContentType is the body's media type. For JSON, the default is application/json.
	ContentType string
	// Type says what happened, such as order.placed. Subscriptions can filter by it.
	Type string
	// Headers are passed on to the handlers.
	Headers map[string]string
	// Tags are what subscriptions can filter by, too.
	Tags map[string]string
	// ID is your key for the event. While the topic remembers it, another event with this key is not published.
	ID string
	// AggregateID is what the event is about, such as an order. Each queue delivers the events of one aggregate in order.
	AggregateID string
	// Version is that of the aggregate after the event, as you count it.
	Version uint64
}

// Published is an event that is in the queues of its subscribers.
type Published struct {
	// Copies is the number of those queues.
	Copies int
	// Duplicate reports that the topic remembered the event's id, and made no new copies.
	Duplicate bool
}

// Send sends a message, and returns when it is stored. If the queue is full, it waits for room until its deadline. To send in a
// database transaction, use [Client.Outbox].
func (c *Client) Send(ctx context.Context, queue string, message Message) (sent Sent, err error) {
	err = c.hooks.aroundSend(ctx, direct(OperationSend, queue, 1), func(ctx context.Context, added headers) error {
		encoded, err := c.encodeMessages(ctx, []Message{message}, added)
		if err != nil {
			return err
		}
		alone := func(t *retries) (*wire.EnqueueResult, error) {
			r, out := c.enqueueRequest(queue, encoded)
			r.retries = t
			r.refusal = func() (*wire.ItemError, *wire.Position) { return first(out.Results).GetError(), out.Position }
			err := c.do(ctx, r)
			return first(out.Results), err
		}
		answer, err := c.sends.send(ctx, queue, &wire.EnqueueRequest{Messages: encoded}, alone)
		if err != nil {
			return err
		}
		result := sendResult(answer)
		sent = result.Sent
		return result.Err
	})
	return sent, err
}

// SendMany sends up to 1,000 messages of 4 MiB together in one request. It returns a result for each, in order: the queue
// may refuse some, for example because it is full. To send all or none, use [Client.Commit].
func (c *Client) SendMany(ctx context.Context, queue string, messages []Message) (results []SendResult, err error) {
	if len(messages) == 0 {
		return nil, nil
	}
	err = c.hooks.aroundSend(ctx, direct(OperationSend, queue, len(messages)), func(ctx context.Context, added headers) error {
		encoded, err := c.encodeMessages(ctx, messages, added)
		if err != nil {
			return err
		}
		r, out := c.enqueueRequest(queue, encoded)
		if err := c.do(ctx, r); err != nil {
			return err
		}
		if len(out.Results) != len(messages) {
			return unexpected("a result for each message")
		}
		results = make([]SendResult, len(messages))
		for i, result := range out.Results {
			results[i] = sendResult(result)
		}
		return nil
	})
	return results, err
}

// Publish publishes an event, and returns when the queues of all matching subscriptions have it.
func (c *Client) Publish(ctx context.Context, topic string, event Event) (Published, error) {
	var result *wire.PublishResult
	err := c.hooks.aroundSend(ctx, direct(OperationPublish, topic, 1), func(ctx context.Context, added headers) error {
		encoded, err := event.toWire(ctx, c.bodies)
		if err != nil {
			return err
		}
		encoded.Headers = added.under(encoded.Headers)
		events := []*wire.NewEvent{encoded}
		alone := func(t *retries) (*wire.PublishResult, error) {
			r, out := c.publishRequest(topic, events)
			r.retries = t
			r.refusal = func() (*wire.ItemError, *wire.Position) { return first(out.Results).GetError(), out.Position }
			err := c.do(ctx, r)
			return first(out.Results), err
		}
		if result, err = c.publishes.send(ctx, topic, &wire.PublishRequest{Events: events}, alone); err != nil {
			return err
		}
		if result.GetPublished() == nil {
			return unexpected("a result for the event")
		}
		return nil
	})
	return published(result), err
}

func (c *Client) encodeMessages(ctx context.Context, messages []Message, added headers) ([]*wire.NewMessage, error) {
	all := make([]*wire.NewMessage, len(messages))
	for i, message := range messages {
		encoded, err := message.toWire(ctx, c.bodies)
		if err != nil {
			return nil, err
		}
		encoded.Headers = added.under(encoded.Headers)
		all[i] = encoded
	}
	return all, nil
}

func (c *Client) enqueueRequest(queue string, messages []*wire.NewMessage) (*request, *wire.EnqueueResponse) {
	in := &wire.EnqueueRequest{RequestId: newRequestID(), Namespace: c.namespace, Queue: queue, Messages: messages}
	out := &wire.EnqueueResponse{}
	return &request{method: wire.MethodEnqueue, in: in, out: out, id: in.RequestId}, out
}

func (c *Client) publishRequest(topic string, events []*wire.NewEvent) (*request, *wire.PublishResponse) {
	in := &wire.PublishRequest{RequestId: newRequestID(), Namespace: c.namespace, Topic: topic, Events: events}
	out := &wire.PublishResponse{}
	return &request{method: wire.MethodPublish, in: in, out: out, id: in.RequestId}, out
}

func (m *Message) toWire(ctx context.Context, b bodies) (*wire.NewMessage, error) {
	body, contentType, bodyErr := b.encode(m.Body)
	priority, priorityErr := priorityToWire(m.Priority)
	retry, retryErr := m.retryToWire()
	message := &wire.NewMessage{
		Body: body, ContentType: cmp.Or(m.ContentType, contentType), Type: m.Type, Headers: withSpan(ctx, m.Headers),
		Tags: m.Tags, Ttl: optionalDuration(m.TTL), Group: m.Group, DedupId: m.DedupID, Priority: priority, Retry: retry,
	}
	// A negative delay, as from time.Until, means now.
	if m.Delay > 0 {
		message.Available = &wire.NewMessage_Delay{Delay: durationpb.New(m.Delay)}
	}
	return message, cmp.Or(bodyErr, priorityErr, retryErr)
}

func (m *Message) retryToWire() (*wire.RetryPolicy, error) {
	if m.MaxAttempts == 0 && m.BackoffBase == 0 && m.BackoffCap == 0 {
		return nil, nil
	}
	if m.MaxAttempts < UnlimitedAttempts || m.MaxAttempts > 100 {
		return nil, refused("expected 1 to 100 attempts, or UnlimitedAttempts, but got %d", m.MaxAttempts)
	}
	retry := &wire.RetryPolicy{BackoffBase: optionalDuration(m.BackoffBase), BackoffCap: optionalDuration(m.BackoffCap)}
	if m.MaxAttempts != 0 {
		// To the server, 0 means no limit.
		retry.MaxAttempts = new(uint32(max(m.MaxAttempts, 0)))
	}
	return retry, nil
}

func (e *Event) toWire(ctx context.Context, b bodies) (*wire.NewEvent, error) {
	body, contentType, err := b.encode(e.Body)
	return &wire.NewEvent{
		Body: body, ContentType: cmp.Or(e.ContentType, contentType), Type: e.Type, Headers: withSpan(ctx, e.Headers),
		Tags: e.Tags, EventId: e.ID, AggregateId: e.AggregateID, Version: e.Version,
	}, err
}

func sendResult(result *wire.EnqueueResult) SendResult {
	if enqueued := result.GetEnqueued(); enqueued != nil {
		return SendResult{Sent: Sent{ID: enqueued.MessageId, Duplicate: enqueued.Duplicate, First: First{
			State:            enumName(wire.FirstState_name, "FIRST_STATE_", enqueued.First.GetState()),
			DeadLetterQueue:  enqueued.First.GetDeadLetterQueue(),
			DeadLetterReason: deadLetterReason(enqueued.First.GetDeadLetterReason()),
		}}}
	}
	if refusal := result.GetError(); refusal != nil {
		return SendResult{Err: fromItem(refusal)}
	}
	return SendResult{Err: unexpected("a result for the message")}
}

func published(result *wire.PublishResult) Published {
	return Published{Copies: int(result.GetPublished().GetCopies()), Duplicate: result.GetPublished().GetDuplicate()}
}

func priorityToWire(priority *int) (*uint32, error) {
	if priority == nil {
		return nil, nil
	}
	if *priority < 0 || *priority > 9 {
		return nil, refused("expected a priority from 0 to 9, but got %d", *priority)
	}
	return new(uint32(*priority)), nil
}

func optionalDuration(duration time.Duration) *durationpb.Duration {
	if duration == 0 {
		return nil
	}
	return durationpb.New(duration)
}

func optionalTime(at time.Time) *timestamppb.Timestamp {
	if at.IsZero() {
		return nil
	}
	return timestamppb.New(at)
}

// enumName returns the name of a value in lower case, or "" if it is unspecified or unknown to this version.
func enumName[E ~int32](names map[int32]string, prefix string, value E) string {
	if value == 0 {
		return ""
	}
	return strings.ToLower(strings.TrimPrefix(names[int32(value)], prefix))
}

func first[T any](items []*T) *T {
	if len(items) == 0 {
		return nil
	}
	return items[0]
}
