package ticketrail

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// A busyClient has as many calls in flight to the queue, the topic and the definition "orders" as make further items gather.
// Nothing goes by itself: the test ends those calls, and answers each request.
type busyClient struct {
	*Client
	t        *testing.T
	ctx      context.Context
	requests chan heldRequest
	inFlight *gathering[*wire.EnqueueResult]
}

type heldRequest struct {
	in       proto.Message
	metadata metadata.MD
	answer   chan<- any // a response or an error
}

type sendOutcome struct {
	Sent
	err error
}

func newBusyClient(t *testing.T) *busyClient {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	b := &busyClient{t: t, ctx: ctx, requests: make(chan heldRequest, 200)}
	hold := func(ctx context.Context, in proto.Message) (proto.Message, error) {
		answered := make(chan any, 1)
		md, _ := metadata.FromIncomingContext(ctx)
		b.requests <- heldRequest{in, md, answered}
		select {
		case given := <-answered:
			out, _ := given.(proto.Message)
			err, _ := given.(error)
			return out, err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	b.Client = clientOf(t, mockNode(t, methods{
		wire.MethodEnqueue: answer(func(ctx context.Context, in *wire.EnqueueRequest) (proto.Message, error) { return hold(ctx, in) }),
		wire.MethodPublish: answer(func(ctx context.Context, in *wire.PublishRequest) (proto.Message, error) { return hold(ctx, in) }),
		wire.MethodCommit:  answer(func(ctx context.Context, in *wire.CommitRequest) (proto.Message, error) { return hold(ctx, in) }),
	}))
	b.inFlight = occupy(b.sends)
	occupy(b.publishes)
	occupy(b.starts)
	return b
}

func occupy[R itemResult](s *sharing[R]) (g *gathering[R]) {
	s.gatherFor = time.Hour
	for range maxInFlight {
		g, _ = s.enter("orders", nil)
	}
	return g
}

func await[T any](b *busyClient, what string, values <-chan T) T {
	b.t.Helper()
	select {
	case value := <-values:
		return value
	case <-b.ctx.Done():
		b.t.Fatalf("expected %s, but there is none", what)
		panic("unreachable")
	}
}

// until polls the gatherings of sends.
func (b *busyClient) until(what string, holds func() bool) {
	b.t.Helper()
	for tick := time.Tick(time.Millisecond); ; await(b, what, tick) {
		b.sends.mu.Lock()
		held := holds()
		b.sends.mu.Unlock()
		if held {
			return
		}
	}
}

func (b *busyClient) send(ctx context.Context, body []byte) <-chan sendOutcome {
	ended := make(chan sendOutcome, 1)
	go func() {
		sent, err := b.Send(ctx, "orders", Message{Body: body})
		ended <- sendOutcome{sent, err}
	}()
	return ended
}

// gather begins a send, and returns when it gathers.
func (b *busyClient) gather(ctx context.Context, body string) <-chan sendOutcome {
	b.t.Helper()
	ended := b.send(ctx, []byte(body))
	b.until("an item that gathers", func() bool {
		return b.inFlight.next != nil && slices.ContainsFunc(b.inFlight.next.items, func(i *item) bool {
			return strings.Contains(string(i.encoded), body)
		})
	})
	return ended
}

func (b *busyClient) endOneCall() { b.sends.ended(b.inFlight) }

// expect returns the next request, which must have messages with these bodies.
func (b *busyClient) expect(bodies ...string) heldRequest {
	b.t.Helper()
	r := await(b, "a request", b.requests)
	var got []string
	for _, message := range r.in.(*wire.EnqueueRequest).Messages {
		got = append(got, string(message.Body))
	}
	same(b.t, "the messages of a request", got, bodies)
	return r
}

func (r heldRequest) id() *wire.RequestId { return r.in.(*wire.EnqueueRequest).RequestId }

func (b *busyClient) succeeds(ended <-chan sendOutcome, id string) {
	b.t.Helper()
	same(b.t, "a send", await(b, "the end of a send", ended), sendOutcome{Sent: Sent{ID: id}})
}

func (b *busyClient) fails(ended <-chan sendOutcome, matches ...error) {
	b.t.Helper()
	err := await(b, "the end of a send", ended).err
	for _, match := range matches {
		if !errors.Is(err, match) {
			b.t.Errorf("expected an error that matches %q, but got %v", match, err)
		}
	}
}

// sendsNoMore ends the remaining calls in flight, and checks that the gathering goes away without another request.
func (b *busyClient) sendsNoMore(remaining int) {
	b.t.Helper()
	for range remaining {
		b.endOneCall()
	}
	b.until("an idle client", func() bool { return len(b.sends.gatherings) == 0 })
	same(b.t, "further requests", len(b.requests), 0)
}

const noRoom = ""

// stored is an answer with these message ids. Without a position, it is the leader's early refusal.
func stored(position *wire.Position, ids ...string) *wire.EnqueueResponse {
	out := &wire.EnqueueResponse{Position: position}
	for _, id := range ids {
		result := enqueued(id).Results[0]
		if id == noRoom {
			result.Outcome = &wire.EnqueueResult_Error{Error: &wire.ItemError{
				Code: int32(codes.ResourceExhausted), Reason: "QUEUE_FULL", RetryAfter: durationpb.New(0),
			}}
		}
		out.Results = append(out.Results, result)
	}
	return out
}

var (
	inLog         = &wire.Position{Index: 7}
	errLostAnswer = status.Error(codes.Unavailable, "connection reset")
)

func TestTheFifthSendGathersUntilACallEnds(t *testing.T) {
	b := newBusyClient(t)
	for range maxInFlight - 1 {
		b.endOneCall()
	}
	var ended []<-chan sendOutcome
	var held []heldRequest
	for range maxInFlight - 1 {
		ended, held = append(ended, b.send(b.ctx, []byte("alone"))), append(held, b.expect("alone"))
	}
	fifth := b.gather(b.ctx, "fifth")
	for i := range held {
		held[i].answer <- stored(inLog, "a")
		b.succeeds(ended[i], "a")
	}
	b.expect("fifth").answer <- stored(inLog, "f")
	b.succeeds(fifth, "f")
	b.sendsNoMore(1)
}

func TestAnItemThatLeavesWhileItGathersIsNeverSent(t *testing.T) {
	b := newBusyClient(t)
	ctx, cancel := context.WithCancel(b.ctx)
	leaves, stays := b.gather(ctx, "leaves"), b.gather(b.ctx, "stays")
	cancel()
	b.fails(leaves, ErrUnavailable, context.Canceled)
	b.endOneCall()
	b.expect("stays").answer <- stored(inLog, "s")
	b.succeeds(stays, "s")
	b.sendsNoMore(maxInFlight - 1)
}

func TestASharedCallRunsInNoCallersContext(t *testing.T) {
	b := newBusyClient(t)
	const parent = "00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01"
	ctx, cancel := context.WithCancel(propagation.TraceContext{}.Extract(b.ctx, propagation.MapCarrier{traceParent: parent}))
	leaves, stays := b.gather(ctx, "leaves"), b.gather(b.ctx, "stays")
	b.endOneCall()
	r := b.expect("leaves", "stays")
	same(t, "the trace of the call", len(r.metadata.Get(traceParent)), 0)
	same(t, "the trace of the message", r.in.(*wire.EnqueueRequest).Messages[0].Headers[traceParent], parent)
	cancel()
	b.fails(leaves, ErrUnknown, context.Canceled)
	r.answer <- stored(inLog, "l", "s")
	b.succeeds(stays, "s")
}

func TestItemsGatherForALimitedTime(t *testing.T) {
	b := newBusyClient(t)
	b.sends.gatherFor = gatherFor
	began := time.Now()
	ended := b.send(b.ctx, []byte("waits"))
	b.expect("waits").answer <- stored(inLog, "w")
	if waited := time.Since(began); waited < 10*time.Millisecond {
		t.Errorf("expected an item that gathers for 10 ms, but it went after %v", waited)
	}
	b.succeeds(ended, "w")
	b.sendsNoMore(maxInFlight)
}

func TestAFullCallGoesAtOnce(t *testing.T) {
	b := newBusyClient(t)
	ended := make(chan error, 100)
	fill := func(count int, call func(key string) error) heldRequest {
		for key := range count {
			go func() { ended <- call(fmt.Sprint(key)) }()
		}
		return await(b, "a full call", b.requests)
	}
	succeed := func(count int) {
		for range count {
			same(t, "the error of an item", await(b, "the end of an item", ended), nil)
		}
	}

	r := fill(100, func(key string) error {
		sent, err := b.Send(b.ctx, "orders", Message{DedupID: key})
		same(t, "the id of a message", sent.ID, key)
		return err
	})
	var ids []string
	for _, message := range r.in.(*wire.EnqueueRequest).Messages {
		ids = append(ids, message.DedupId)
	}
	r.answer <- stored(inLog, ids...)
	succeed(100)

	r = fill(15, func(string) error {
		published, err := b.Publish(b.ctx, "orders", Event{})
		same(t, "the copies of an event", published.Copies, 2)
		return err
	})
	copied := &wire.PublishResult{Outcome: &wire.PublishResult_Published{Published: &wire.Published{Copies: 2}}}
	events := len(r.in.(*wire.PublishRequest).Events)
	r.answer <- &wire.PublishResponse{Position: inLog, Results: slices.Repeat([]*wire.PublishResult{copied}, events)}
	succeed(15)

	r = fill(100, func(key string) error {
		started, err := b.StartSaga(b.ctx, Start{Definition: "orders", ID: key})
		same(t, "whether a saga had started", started.AlreadyStarted, key == "7")
		return err
	})
	in, out := r.in.(*wire.CommitRequest), &wire.CommitResponse{Position: inLog}
	same(t, "all or nothing", in.AllOrNothing, proto.Bool(false))
	for _, part := range in.Saga {
		same(t, "whether a part has a request id", part.GetStart().RequestId != nil, false)
		started := &wire.StartSagaResponse{AlreadyStarted: part.GetStart().Saga.Id == "7"}
		out.Saga = append(out.Saga, &wire.SagaPartResult{Outcome: &wire.SagaPartResult_Started{Started: started}})
	}
	r.answer <- out
	succeed(100)
}

func TestSomeItemsDoNotGather(t *testing.T) {
	b := newBusyClient(t)
	large := strings.Repeat("x", maxItemBytes+1)
	ended := b.send(b.ctx, []byte(large))
	b.expect(large).answer <- stored(inLog, "l")
	b.succeeds(ended, "l")

	_, err := b.Send(b.ctx, "orders", Message{Group: "\xff"})
	same(t, "a text that cannot be sent", strings.Contains(fmt.Sprint(err), "expected texts in UTF-8"), true)

	hasty, cancel := context.WithTimeout(b.ctx, leastToGather/2)
	defer cancel()
	b.fails(b.send(hasty, nil), context.DeadlineExceeded)
	b.until("no item that has gathered", func() bool { return b.inFlight.next == nil })
}

func TestRefusedItemsGoAlone(t *testing.T) {
	for name, refused := range map[string]any{
		"a refusal":        refusal(codes.InvalidArgument, "INVALID"),
		"an early refusal": stored(nil, noRoom),
	} {
		t.Run(name, func(t *testing.T) {
			b := newBusyClient(t)
			ended := b.gather(b.ctx, "item")
			b.endOneCall()
			shared := b.expect("item")
			shared.answer <- refused
			alone := b.expect("item")
			same(t, "the same id, and a repeat", []bool{slices.Equal(alone.id().Token, shared.id().Token), alone.id().Repeat},
				[]bool{false, false})
			// The item is not counted as in flight.
			b.sendsNoMore(maxInFlight - 1)
			alone.answer <- stored(inLog, "i")
			b.succeeds(ended, "i")
		})
	}
}

func TestItemsGatherAgainAfterAFailureThatIsRetried(t *testing.T) {
	b := newBusyClient(t)
	ctx, cancel := context.WithCancel(b.ctx)
	leaves, stays := b.gather(ctx, "leaves"), b.gather(b.ctx, "stays")
	b.endOneCall()
	r := b.expect("leaves", "stays")
	b.until("another call in flight", func() bool { b.inFlight.inFlight++; return true })
	r.answer <- refusal(codes.Unavailable, "NO_QUORUM")
	b.until("items that gather again", func() bool { return b.inFlight.next != nil && len(b.inFlight.next.items) == 2 })
	cancel()
	b.fails(leaves, ErrUnavailable, context.Canceled)
	b.endOneCall()
	again := b.expect("stays")
	same(t, "whether it is a repeat", again.id().Repeat, false)
	again.answer <- stored(inLog, "s")
	b.succeeds(stays, "s")
	b.sendsNoMore(maxInFlight - 1)
}

func TestTheCallTimeoutEndsAnItemThatGathers(t *testing.T) {
	b := newBusyClient(t)
	b.timeout = 3 * leastToGather
	err := await(b, "the end of a send", b.send(b.ctx, nil)).err
	same(t, "whether nothing happened", errors.Is(err, ErrUnavailable), true)
	b.sendsNoMore(maxInFlight)
}

func TestARefusalAfterDoubtLeavesTheOutcomeUnknown(t *testing.T) {
	b := newBusyClient(t)
	one, two := b.gather(b.ctx, "one"), b.gather(b.ctx, "two")
	b.endOneCall()
	b.expect("one", "two").answer <- errLostAnswer
	b.expect("one", "two").answer <- refusal(codes.FailedPrecondition, "QUEUE_CLOSED")
	b.fails(one, ErrUnknown)
	b.fails(two, ErrUnknown)
	b.sendsNoMore(maxInFlight - 1)
}

func TestOnlyAnOutcomeThatTheServerKeepsSettlesDoubt(t *testing.T) {
	b := newBusyClient(t)
	one, two := b.gather(b.ctx, "one"), b.gather(b.ctx, "two")
	b.endOneCall()
	original := b.expect("one", "two")
	original.answer <- errLostAnswer
	for _, answer := range []any{
		stored(nil, noRoom, noRoom), refusal(codes.Unavailable, "NO_QUORUM"), stored(inLog, noRoom, noRoom), stored(inLog, "1", noRoom),
	} {
		r := b.expect("one", "two")
		same(t, "the id of a repeat", []any{r.id().Token, r.id().Repeat}, []any{original.id().Token, true})
		r.answer <- answer
	}
	b.succeeds(one, "1")
	b.expect("two").answer <- stored(inLog, "2")
	b.succeeds(two, "2")
}

func TestACallerThatHasLeftCannotChangeARepeat(t *testing.T) {
	b := newBusyClient(t)
	ctx, cancel := context.WithCancel(b.ctx)
	buffer := []byte("mine")
	leaves := b.send(ctx, buffer)
	b.until("an item that gathers", func() bool { return b.inFlight.next != nil })
	last, cancelLast := context.WithCancel(b.ctx)
	stays := b.gather(last, "stays")
	b.endOneCall()
	r := b.expect("mine", "stays")
	cancel()
	b.fails(leaves, ErrUnknown, context.Canceled)
	copy(buffer, "used")
	r.answer <- errLostAnswer
	r = b.expect("mine", "stays")

	// Without callers, it is not repeated.
	cancelLast()
	b.fails(stays, ErrUnknown, context.Canceled)
	r.answer <- errLostAnswer
	b.sendsNoMore(maxInFlight - 1)
}

func TestAnAnswerWithTooFewResultsIsUnknown(t *testing.T) {
	b := newBusyClient(t)
	one, two := b.gather(b.ctx, "one"), b.gather(b.ctx, "two")
	b.endOneCall()
	b.expect("one", "two").answer <- stored(inLog, "1")
	b.fails(one, ErrUnknown)
	b.fails(two, ErrUnknown)
}

func TestClosingEndsWhatGathers(t *testing.T) {
	b := newBusyClient(t)
	sent := b.gather(b.ctx, "sent")
	b.endOneCall()
	b.expect("sent")
	gathers := b.gather(b.ctx, "gathers")
	same(t, "the error of Close", b.Close(), nil)
	b.fails(sent, ErrUnknown)
	b.fails(gathers, errClosed)
	b.sendsNoMore(maxInFlight - 1)
}

func TestInvalidAfterDoubtLetsItemsGoAlone(t *testing.T) {
	b := newBusyClient(t)
	ended := b.gather(b.ctx, "good")
	b.endOneCall()
	b.expect("good").answer <- errLostAnswer
	b.expect("good").answer <- refusal(codes.InvalidArgument, "INVALID")
	b.expect("good").answer <- stored(inLog, "g")
	b.succeeds(ended, "g")
}

// What gRPC reports behind nginx.
var errHTTP413 = status.Error(codes.Unknown, "unexpected HTTP status code received from server: 413 (Request Entity Too Large)")

func TestARefusalForSizeIsCertainUnlessAnAttemptIsInDoubt(t *testing.T) {
	for kind, first := range map[error]error{ErrRefused: errHTTP413, ErrUnknown: errLostAnswer} {
		t.Run(kind.Error(), func(t *testing.T) {
			b := newBusyClient(t)
			ended := b.gather(b.ctx, "item")
			b.endOneCall()
			b.expect("item").answer <- first
			b.expect("item").answer <- errHTTP413
			b.fails(ended, kind)
			b.sendsNoMore(maxInFlight - 1)
		})
	}
}

func TestACallIsFullAt256KiBAndCountsItsItems(t *testing.T) {
	b := newBusyClient(t)
	for range 9 {
		b.send(b.ctx, make([]byte, 30<<10))
	}
	r := await(b, "a full call", b.requests)
	same(t, "its items", []any{len(r.in.(*wire.EnqueueRequest).Messages), r.metadata.Get("ticketrail-shared")}, []any{8, []string{"8"}})
}

func TestASendThatWaitsForRoomIsNotInFlight(t *testing.T) {
	b := newBusyClient(t)
	b.endOneCall()
	waits := b.send(b.ctx, []byte("waits"))
	b.expect("waits").answer <- stored(inLog, noRoom)
	again := b.expect("waits")
	other := b.send(b.ctx, []byte("other"))
	b.expect("other").answer <- stored(inLog, "o")
	b.succeeds(other, "o")
	again.answer <- stored(inLog, "w")
	b.succeeds(waits, "w")
	b.sendsNoMore(maxInFlight - 1)
}
