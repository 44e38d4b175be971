package ticketrail

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// A Task is what a handler gets beside the decoded body.
type Task struct {
	// ID is the id of the message. It is the same in each attempt.
	ID string
	// Queue is where the message came from.
	Queue string
	// ContentType, Type and Group are as the sender set them.
	ContentType, Type, Group string
	// CorrelationID and ReplyTo are as the sender set them.
	CorrelationID, ReplyTo string
	// Headers and Tags are as the sender set them.
	Headers, Tags map[string]string
	// Priority is from 0 to 9, the highest.
	Priority int
	// EnqueuedAt is when the message was added to the queue.
	EnqueuedAt time.Time
	// ReceiveCount grows with each lease, from 1. Pass it to your own database as a fencing token.
	ReceiveCount int
	// Failures is how many failures the queue has counted.
	Failures int
	// Event is set if the message is the copy of an event.
	Event *EventHeader
	// Saga is set if the message belongs to a saga.
	Saga *SagaStep
	// Progress is the last one that an earlier attempt has reported with [Task.ReportProgress]. It is empty if there is none,
	// and for a handler in the inbox's transaction, because the writes of its earlier attempts were rolled back.
	Progress Payload

	progress *progress // of this attempt
}

// An EventHeader describes the event that a message is a copy of. The event's aggregate id is the message's group.
type EventHeader struct {
	// Topic is where the event was published.
	Topic string
	// ID is as the publisher set it.
	ID string
	// Version is as the publisher set it.
	Version uint64
	// Sequence is the event's number in its topic, or 0 if the topic had no retention.
	Sequence uint64
	// Replayed reports that the copy was made by a replay, or for a subscription that began in the past.
	Replayed bool
}

// A SagaStep is the step that a message carries out or undoes.
type SagaStep struct {
	// Definition and SagaID name the saga.
	Definition, SagaID string
	// Step is the name of the step.
	Step string
	// Undo reports that the step is to be undone.
	Undo bool
	// IdempotencyKey is the same in each attempt, and differs between a step and its undo. Pass it to the other side, so
	// that it recognises repeats. A [Participant] gives a later saga with the same id other keys.
	IdempotencyKey string
	// ForwardKey is the idempotency key of the step, in its undo too.
	ForwardKey string
	// Outputs has the outputs of earlier steps, by name. Steps without one are left out.
	Outputs map[string]Payload
}

// ItemIndex returns the index of the item, if this is an inner step of an `each`. The handler's body is then that item.
func (s *SagaStep) ItemIndex() (index int, ok bool) {
	_, rest, _ := strings.Cut(s.Step, "[")
	index, err := strconv.Atoi(strings.TrimSuffix(rest, "]"))
	return index, err == nil
}

func newTask(delivery *wire.Delivery, b bodies) *Task {
	m := delivery.Message
	task := &Task{
		ID: m.GetId(), Queue: m.GetQueue(), ContentType: m.GetContentType(), Type: m.GetType(), Group: m.GetGroup(),
		CorrelationID: m.GetCorrelationId(), ReplyTo: m.GetReplyTo(), Headers: m.GetHeaders(), Tags: m.GetTags(),
		Priority: int(m.GetPriority()), EnqueuedAt: m.GetEnqueuedAt().AsTime(),
		ReceiveCount: int(delivery.ReceiveCount), Failures: int(delivery.Failures), Progress: b.payload(delivery.Progress),
	}
	if e := m.GetEvent(); e != nil {
		task.Event = &EventHeader{Topic: e.Topic, ID: e.EventId, Version: e.Version, Sequence: e.Sequence, Replayed: e.Replayed}
	}
	if s := delivery.Saga; s != nil {
		task.Saga = &SagaStep{
			Definition: s.Saga.GetDefinition(), SagaID: s.Saga.GetId(), Step: s.Step, Undo: s.Undo,
			IdempotencyKey: sagaKey(s, "do"), ForwardKey: sagaKey(s, "do"), Outputs: make(map[string]Payload, len(s.Outputs)),
		}
		if s.Undo {
			task.Saga.IdempotencyKey = sagaKey(s, "undo")
		}
		for step, output := range s.Outputs {
			task.Saga.Outputs[step] = b.payload(output)
		}
	}
	return task
}

// sagaKey returns the key of one of a step's rows in the inbox. Both directions must agree on the forward key, so no key is taken
// from the message.
func sagaKey(s *wire.SagaDelivery, kind string) string {
	return fmt.Sprintf("%s|%s|%s|%s|%s", s.GetSaga().GetNamespace(), s.GetSaga().GetDefinition(), s.GetStep(), kind, s.GetSaga().GetId())
}

// clone returns a copy that no change of a handler reaches.
func (t *Task) clone() *Task {
	copied := *t
	copied.Headers, copied.Tags = maps.Clone(t.Headers), maps.Clone(t.Tags)
	if t.Event != nil {
		event := *t.Event
		copied.Event = &event
	}
	if t.Saga != nil {
		step := *t.Saga
		step.Outputs = maps.Clone(step.Outputs)
		for name, output := range step.Outputs {
			step.Outputs[name] = output.clone()
		}
		copied.Saga = &step
	}
	return &copied
}
