package ticketrail

// Concurrent sends to one queue share a call. So do events of one topic, and starts of one definition. The rules, which all
// SDKs follow, are under "Shared calls" in docs/reference/sdks.md.

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

const (
	// While this many calls to a destination are in flight, further items gather for the next one.
	maxInFlight = 4
	gatherFor   = 10 * time.Millisecond
	// An item with less time than this goes alone.
	leastToGather = 100 * time.Millisecond
	// An item waits this much beyond the call timeout for its call, which may know that nothing was sent.
	callGrace = 100 * time.Millisecond
	// A larger item goes alone.
	maxItemBytes = 32 << 10
	// The most bytes of items in any merged call: well below the 1 MiB that proxies allow by default.
	maxMergedBytes = 256 << 10
	// The most that tags, lengths and a duration add to a settlement or an extension.
	itemFraming = 32
)

// An itemResult is the server's result for one message, event or start.
type itemResult interface{ GetError() *wire.ItemError }

// A readResults returns what the answer to a request says. There is no position if the leader has refused all items without a
// log entry.
type readResults[R itemResult] func() ([]R, *wire.Position)

// sharing gathers a client's items of one kind.
type sharing[R itemResult] struct {
	client    *Client
	maxItems  int
	gatherFor time.Duration
	// newRequest returns a request without items.
	newRequest func(destination string) (*request, readResults[R])

	mu         sync.Mutex
	gatherings map[string]*gathering[R]
}

// A gathering is the calls to one queue, topic or definition. It exists while one of them is in flight.
type gathering[R itemResult] struct {
	destination string
	inFlight    int
	next        *sharedCall[R] // nil unless items gather
}

type sharedCall[R itemResult] struct {
	items []*item
	bytes int
	timer *time.Timer
	done  chan struct{}
	// Once done is closed, either of these says how the call has ended. If neither does, no item was sent.
	results []R
	failed  *Error
}

type item struct {
	ctx      context.Context
	deadline time.Time
	// The item is kept encoded, because a caller that has left may change its body and its maps.
	encoded []byte
	index   int // in the request, or -1 while it is in none; guarded by sharing.mu
}

func (i *item) hasLeft() bool { return i.ctx.Err() != nil || !time.Now().Before(i.deadline) }

func newSharing[R itemResult](c *Client, maxItems int, newRequest func(string) (*request, readResults[R])) *sharing[R] {
	return &sharing[R]{
		client: c, maxItems: maxItems, gatherFor: gatherFor, newRequest: newRequest, gatherings: map[string]*gathering[R]{},
	}
}

func (c *Client) initSharing() {
	c.sends = newSharing(c, 100, func(queue string) (*request, readResults[*wire.EnqueueResult]) {
		r, out := c.enqueueRequest(queue, nil)
		return r, func() ([]*wire.EnqueueResult, *wire.Position) { return out.Results, out.Position }
	})
	// The server takes no more than 15 events.
	c.publishes = newSharing(c, 15, func(topic string) (*request, readResults[*wire.PublishResult]) {
		r, out := c.publishRequest(topic, nil)
		return r, func() ([]*wire.PublishResult, *wire.Position) { return out.Results, out.Position }
	})
	// StartSaga takes only one start, so these go in a commit whose parts stand alone.
	c.starts = newSharing(c, 100, func(string) (*request, readResults[*wire.SagaPartResult]) {
		in := &wire.CommitRequest{RequestId: newRequestID(), Namespace: c.namespace, AllOrNothing: new(false)}
		out := &wire.CommitResponse{}
		r := &request{method: wire.MethodCommit, in: in, out: out, id: in.RequestId}
		return r, func() ([]*wire.SagaPartResult, *wire.Position) { return out.Saga, out.Position }
	})
}

// send sends an item in a shared call, or else with alone. part is a request like those of newRequest, with nothing but the item.
func (s *sharing[R]) send(
	ctx context.Context, destination string, part proto.Message, alone func(*retries) (R, error),
) (none R, _ error) {
	c := s.client
	t := newRetries(ctx, time.Now(), c.timeout)
	if time.Until(t.deadline) < leastToGather || proto.Size(part) > maxItemBytes {
		return alone(t)
	}
	encoded, err := proto.Marshal(part)
	if err != nil {
		// Alone, it gets the error for that.
		return alone(t)
	}
	for ctx.Err() == nil && time.Until(t.deadline) >= leastToGather {
		own := &item{ctx: ctx, deadline: t.deadline, encoded: encoded, index: -1}
		g, call := s.enter(destination, own)
		if call == nil {
			// A send that waits for room is not in flight: it would make those of other keys gather.
			t.onNoRoom = sync.OnceFunc(func() { s.ended(g) })
			defer t.onNoRoom()
			return alone(t)
		}
		result, failed := s.await(call, own)
		if failed == nil {
			return result, nil
		}
		if failed.Kind == ErrUnknown {
			if !failed.final {
				failed.cause = cmp.Or(ctx.Err(), t.overdue)
			}
			return none, failed
		}
		if failed.final || failed.lacksRoom() {
			break
		}
		// The items gather again. Sent alone, they could swamp a cluster that is recovering.
		if !c.backOff(ctx, t, failed, false) {
			t.last.cause = cmp.Or(ctx.Err(), t.overdue)
			return none, t.last
		}
	}
	if ctx.Err() == nil && !time.Now().Before(t.deadline) {
		failed := cmp.Or(t.last, &Error{Kind: ErrUnavailable, Text: context.DeadlineExceeded.Error()})
		failed.cause = t.overdue
		return none, failed
	}
	// A refused item now waits for room, or gets its own error. If ctx has ended, nothing is sent.
	return alone(t)
}

// await returns the result of an item, or an error of its own. Unless that is ErrUnknown, the item has had no effect, and is in no
// request; if it is then final, the item must not gather again.
func (s *sharing[R]) await(call *sharedCall[R], own *item) (none R, _ *Error) {
	overdue := time.NewTimer(time.Until(own.deadline) + callGrace)
	defer overdue.Stop()
	select {
	case <-call.done:
	case <-own.ctx.Done():
	case <-overdue.C:
	}
	// If the item is in no request by now, it never will be: its call has ended, or will find that its caller has left.
	s.mu.Lock()
	index := own.index
	s.mu.Unlock()
	if index < 0 {
		return none, &Error{Kind: ErrUnavailable, final: true}
	}
	select {
	case <-call.done:
	default:
		return none, &Error{Kind: ErrUnknown, Text: cmp.Or(own.ctx.Err(), context.DeadlineExceeded).Error()}
	}
	if call.failed != nil {
		failed := *call.failed
		failed.Metadata = maps.Clone(failed.Metadata)
		return none, &failed
	}
	if call.results[index].GetError() != nil {
		return none, &Error{Kind: ErrRefused, final: true}
	}
	return call.results[index], nil
}

// enter returns the call for which the item gathers. If that is nil, the item goes alone, and is in flight until ended is called.
func (s *sharing[R]) enter(destination string, own *item) (*gathering[R], *sharedCall[R]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.gatherings[destination]
	if g == nil {
		g = &gathering[R]{destination: destination}
		s.gatherings[destination] = g
	}
	if g.inFlight < maxInFlight {
		g.inFlight++
		return g, nil
	}
	if g.next != nil && g.next.bytes+len(own.encoded) > maxMergedBytes {
		s.begin(g)
	}
	if g.next == nil {
		call := &sharedCall[R]{done: make(chan struct{})}
		call.timer = time.AfterFunc(s.gatherFor, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if g.next == call {
				s.begin(g)
			}
		})
		g.next = call
	}
	call := g.next
	call.bytes += len(own.encoded)
	if call.items = append(call.items, own); len(call.items) == s.maxItems {
		s.begin(g)
	}
	return g, call
}

// ended notes that a call is no longer in flight.
func (s *sharing[R]) ended(g *gathering[R]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g.inFlight--; g.inFlight < maxInFlight && g.next != nil {
		s.begin(g)
	} else if g.inFlight == 0 {
		delete(s.gatherings, g.destination)
	}
}

// begin starts the call for what has gathered. The caller holds the lock.
func (s *sharing[R]) begin(g *gathering[R]) {
	call := g.next
	call.timer.Stop()
	g.next = nil
	g.inFlight++
	go func() {
		ended := sync.OnceFunc(func() { s.ended(g) })
		call.results, call.failed = s.deliver(g.destination, call.items, ended)
		ended()
		close(call.done)
	}()
}

// deliver makes a shared call. It has one attempt, and is repeated only while its outcome is unknown.
func (s *sharing[R]) deliver(destination string, items []*item, onNoRoom func()) ([]R, *Error) {
	r, read := s.newRequest(destination)
	if checkSendable(r.in) != nil {
		return nil, nil
	}
	s.mu.Lock()
	items = slices.DeleteFunc(items, (*item).hasLeft)
	for index, each := range items {
		each.index = index
	}
	s.mu.Unlock()
	if len(items) == 0 {
		return nil, nil
	}
	var deadline time.Time
	parts := make([][]byte, len(items))
	for index, each := range items {
		if parts[index] = each.encoded; each.deadline.After(deadline) {
			deadline = each.deadline
		}
	}
	// Unknown fields are sent as they are, and the server reads these as the elements of the request's list.
	r.in.ProtoReflect().SetUnknown(slices.Concat(parts...))

	ctx := context.Background()
	t := newRetries(ctx, time.Now(), time.Until(deadline))
	r.shared, t.onNoRoom = len(items), onNoRoom
	for {
		failed, err := s.client.attempt(ctx, r, 0, deadline)
		if err != nil {
			failed = &Error{Kind: ErrUnavailable, Text: err.Error(), final: true}
		} else if failed == nil {
			results, position := read()
			if len(results) != len(items) {
				return nil, unexpected("a result for each item")
			}
			if !r.inDoubt || settles(results, position) {
				return results, nil
			}
			failed = fromItem(results[0].GetError())
			failed.final = false
		}
		s.client.log().Debug("ticketrail: an attempt failed", "method", r.method, "items", len(items), "error", failed)
		// This refusal depends only on the request, so the server has given it to each earlier attempt too.
		isInvalid := failed.Reason == "INVALID" && failed.settlesDoubt()
		if r.inDoubt = r.inDoubt || failed.Kind == ErrUnknown; !r.inDoubt || isInvalid {
			return nil, failed
		}
		if failed.final || !s.client.backOff(ctx, t, failed, true) ||
			!slices.ContainsFunc(items, func(each *item) bool { return !each.hasLeft() }) {
			return nil, &Error{Kind: ErrUnknown, Text: failed.Text, final: failed.final}
		}
	}
}

// settles reports whether the answer to a repeat also holds for the earlier attempts, which may still be on their way.
func settles[R itemResult](results []R, position *wire.Position) bool {
	if position == nil {
		return false
	}
	if position.Replayed || slices.ContainsFunc(results, func(result R) bool { return result.GetError() == nil }) {
		return true
	}
	// The server keeps no outcome of a request without effect. So an earlier attempt could still find room in a full queue.
	return !slices.ContainsFunc(results, func(result R) bool { return !fromItem(result.GetError()).settlesDoubt() })
}
