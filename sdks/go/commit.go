package ticketrail

import (
	"context"
	"errors"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// A Commit is a set of changes that take effect together, or not at all. Pass it to [Client.Commit], or return it from a
// handler in a [Result].
type Commit struct {
	// Enqueue has the messages to send.
	Enqueue []Enqueue
	// Publish has the events to publish.
	Publish []Publish
	// Start has the sagas to start.
	Start []Start
	// Signal has the steps to end. They are applied after the starts.
	Signal []Signal
	// Cancel has the sagas to cancel. They are applied after the signals.
	Cancel []Cancel
}

// Enqueue is a message in a [Commit].
type Enqueue struct {
	// Queue gets the message.
	Queue string
	// Message is the message.
	Message Message
}

// Publish is an event in a [Commit].
type Publish struct {
	// Topic gets the event.
	Topic string
	// Event is the event.
	Event Event
}

// Committed has the results of a [Commit], in the order of its lists.
type Committed struct {
	// Sent has a result for each message.
	Sent []Sent
	// Published has a result for each event.
	Published []Published
	// Started has a result for each start.
	Started []Started
}

// Commit makes all the changes in one atomic step. If one is refused, the call is, and nothing happens.
func (c *Client) Commit(ctx context.Context, commit Commit) (Committed, error) {
	if commit.parts() == 0 {
		return Committed{}, nil
	}
	var out *wire.CommitResponse
	err := c.hooks.aroundSend(ctx, direct(OperationCommit, "", commit.parts()), func(ctx context.Context, added headers) error {
		in, err := commit.toWire(ctx, c.namespace, c.bodies, added)
		if err == nil {
			out, err = c.commit(ctx, in)
		}
		return err
	})
	if err != nil {
		return Committed{}, err
	}
	var committed Committed
	for _, result := range out.Enqueued {
		committed.Sent = append(committed.Sent, sendResult(result).Sent)
	}
	for _, result := range out.Published {
		committed.Published = append(committed.Published, published(result))
	}
	for _, result := range out.Saga {
		if response := result.GetStarted(); response != nil {
			committed.Started = append(committed.Started, started(response))
		}
	}
	return committed, nil
}

func (c *Client) commit(ctx context.Context, in *wire.CommitRequest) (*wire.CommitResponse, error) {
	in.RequestId = newRequestID()
	out := &wire.CommitResponse{}
	return out, c.do(ctx, &request{method: wire.MethodCommit, in: in, out: out, id: in.RequestId})
}

func (c *Commit) parts() int {
	return len(c.Enqueue) + len(c.Publish) + len(c.Start) + len(c.Signal) + len(c.Cancel)
}

func (c *Commit) toWire(ctx context.Context, namespace string, b bodies, added headers) (*wire.CommitRequest, error) {
	in := &wire.CommitRequest{Namespace: namespace}
	var errs []error
	for _, part := range c.Enqueue {
		message, err := part.Message.toWire(ctx, b)
		message.Headers = added.under(message.Headers)
		in.Enqueue, errs = append(in.Enqueue, &wire.Enqueue{Queue: part.Queue, Message: message}), append(errs, err)
	}
	for _, part := range c.Publish {
		event, err := part.Event.toWire(ctx, b)
		event.Headers = added.under(event.Headers)
		in.Publish, errs = append(in.Publish, &wire.Publish{Topic: part.Topic, Event: event}), append(errs, err)
	}
	for _, part := range c.Start {
		start, err := part.toWire(ctx, namespace, b)
		start.Headers = added.under(start.Headers)
		in.Saga, errs = append(in.Saga, &wire.SagaPart{Change: &wire.SagaPart_Start{Start: start}}), append(errs, err)
	}
	for _, part := range c.Signal {
		signal, err := part.toWire(namespace, b)
		in.Saga, errs = append(in.Saga, &wire.SagaPart{Change: &wire.SagaPart_Complete{Complete: signal}}), append(errs, err)
	}
	for _, part := range c.Cancel {
		in.Saga = append(in.Saga, &wire.SagaPart{Change: &wire.SagaPart_Cancel{Cancel: part.toWire(namespace)}})
	}
	return in, errors.Join(errs...)
}
