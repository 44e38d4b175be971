package ticketrail

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// A workerNode is a mock that delivers some messages. Its transcript has the items that it has answered, and the client's log.
type workerNode struct {
	t          *testing.T
	client     *Client
	mu         sync.Mutex
	transcript strings.Builder
	// refuseItem gives the reason for which an extension or a settlement is refused, if any. Set it before the worker starts.
	refuseItem func(proto.Message) string
	// neverWaits ends each long poll at once, so that the worker keeps saying how many slots are free.
	neverWaits bool
}

func delivery(name string) *wire.Delivery {
	return &wire.Delivery{Message: &wire.Message{Body: []byte(name)}, LeaseToken: []byte(name), LeaseRemaining: durationpb.New(time.Hour)}
}

// countedDelivery returns one whose lease a limit of a dependency counts.
func countedDelivery(name string) *wire.Delivery {
	counted := delivery(name)
	counted.Limited, counted.LeaseCounted = true, new(true)
	return counted
}

func newWorkerNode(t *testing.T, refuse func(proto.Message) error, deliveries ...*wire.Delivery) *workerNode {
	t.Parallel()
	n := &workerNode{t: t, refuseItem: func(proto.Message) string { return "" }}
	n.client = clientOf(t, mockNode(t, methods{
		wire.MethodReceive: answer(func(ctx context.Context, in *wire.ReceiveRequest) (proto.Message, error) {
			fmt.Fprintln(n, "receive from", in.Queue, in.MoreQueues, "asks for", in.MaxMessages)
			n.mu.Lock()
			given := deliveries[:min(len(deliveries), int(in.MaxMessages))]
			deliveries = deliveries[len(given):]
			n.mu.Unlock()
			if len(given) == 0 && !n.neverWaits {
				sleep(ctx, in.Wait.AsDuration())
			}
			return &wire.ReceiveResponse{Deliveries: given}, nil
		}),
		wire.MethodSettle: answer(func(_ context.Context, in *wire.SettleRequest) (proto.Message, error) {
			if err := refuse(in); err != nil {
				return nil, err
			}
			out := &wire.SettleResponse{}
			for _, s := range in.Settlements {
				verdict := strings.TrimPrefix(fmt.Sprintf("%T", s.Verdict), "*wire.Settlement_")
				fmt.Fprintf(n, "settled %s: %s %s\n", s.LeaseToken, verdict, s.GetRetry().GetCode())
				result := &wire.SettleResult{}
				if reason := n.refuseItem(s); reason != "" {
					result.Outcome = &wire.SettleResult_Error{Error: &wire.ItemError{Code: int32(codes.FailedPrecondition), Reason: reason}}
				}
				out.Results = append(out.Results, result)
			}
			return out, nil
		}),
		wire.MethodExtend: answer(func(_ context.Context, in *wire.ExtendRequest) (proto.Message, error) {
			if err := refuse(in); err != nil {
				return nil, err
			}
			out, extended := &wire.ExtendResponse{}, &wire.Extended{LeaseRemaining: durationpb.New(time.Hour)}
			for _, e := range in.Extensions {
				fmt.Fprintf(n, "extended %s, overdue: %t\n", e.LeaseToken, e.Overdue)
				result := &wire.ExtendResult{Outcome: &wire.ExtendResult_Extended{Extended: extended}}
				if reason := n.refuseItem(e); reason != "" {
					result.Outcome = &wire.ExtendResult_Error{Error: &wire.ItemError{Reason: reason}}
				}
				out.Results = append(out.Results, result)
			}
			return out, nil
		}),
	}))
	n.client.logger = slog.New(slog.NewTextHandler(n, nil))
	return n
}

func refuseNothing(proto.Message) error { return nil }

func (n *workerNode) Write(text []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.transcript.Write(text)
}

func (n *workerNode) count(text string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strings.Count(n.transcript.String(), text)
}

func (n *workerNode) await(text string, times int) {
	n.t.Helper()
	for tick, deadline := time.Tick(10*time.Millisecond), time.Now().Add(time.Minute); n.count(text) < times; {
		if (<-tick).After(deadline) {
			n.t.Fatalf("expected %q %d times, but got it %d times", text, times, n.count(text))
		}
	}
}

// work runs a worker until stop is called or the test ends.
func (n *workerNode) work(handler func(context.Context, string, *Task) (any, error), options ...WorkerOption) (stop func()) {
	ctx, cancel := context.WithCancel(n.t.Context())
	ended := make(chan error)
	go func() { ended <- Work(ctx, n.client, "orders", handler, append(options, WithDrain(0))...) }()
	stop = sync.OnceFunc(func() { cancel(); same(n.t, "the worker's error", <-ended, nil) })
	n.t.Cleanup(stop)
	return stop
}

func TestACountedLeaseOutlastsTheTimeout(t *testing.T) {
	counted, shared, rated := countedDelivery("counted"), countedDelivery("shared"), delivery("rated")
	counted.OwnLimitsOnly = true
	rated.Limited, rated.OwnLimitsOnly, rated.LeaseCounted = true, true, new(false)
	n, proceed := newWorkerNode(t, refuseNothing, counted, shared, rated), make(chan struct{})
	n.work(func(context.Context, string, *Task) (any, error) { <-proceed; return nil, nil }, WithTimeout(time.Second))
	n.await("settled rated: Retry TIMEOUT", 1)
	n.await("keeps its lease", 2)
	n.await("overdue: true", 2)
	same(t, "extensions of the other lease", n.count("extended rated"), 0)
	same(t, "settlements while the handlers run", n.count("settled "), 1)
	close(proceed)
	n.await("settled counted: Retry TIMEOUT", 1)
	n.await("settled shared: Unavailable", 1)
}

func TestACountedLeaseOutlastsTheWorker(t *testing.T) {
	counted := countedDelivery("counted")
	n, proceed, tasks := newWorkerNode(t, refuseNothing, counted, delivery("plain")), make(chan struct{}), make(chan *Task, 2)
	stop := n.work(func(_ context.Context, _ string, task *Task) (any, error) { tasks <- task; <-proceed; return nil, nil })
	running := []*Task{<-tasks, <-tasks}
	stop()
	for _, task := range running {
		same(t, "the error of a progress", task.ReportProgress(1), nil)
	}
	n.await("extended counted", 1)
	same(t, "settlements", []int{n.count("settled plain: Release"), n.count("settled counted")}, []int{1, 0})
	close(proceed)
	n.await("settled counted: Release", 1)
}

func TestClosingReleasesALeaseThatHasOutlastedTheWorker(t *testing.T) {
	counted := countedDelivery("counted")
	n := newWorkerNode(t, refuseNothing, counted)
	stop := n.work(n.hang)
	n.await("began", 1)
	stop()
	same(t, "the error of Close", n.client.Close(), nil)
	n.await("settled counted: Release", 1)
}

func (n *workerNode) hang(context.Context, string, *Task) (any, error) {
	fmt.Fprintln(n, "began")
	<-n.t.Context().Done()
	return nil, nil
}

func TestAHungHandlerWithACountedLeaseStallsTheWorker(t *testing.T) {
	for _, ending := range []string{"returns", "is abandoned"} {
		t.Run(ending, func(t *testing.T) {
			counted := countedDelivery("counted")
			counted.OwnLimitsOnly = true
			n := newWorkerNode(t, refuseNothing, counted)
			hanging, proceed := context.WithCancel(t.Context())
			defer proceed()
			stop := n.work(func(context.Context, string, *Task) (any, error) { <-hanging.Done(); return nil, nil },
				WithTimeout(time.Second), WithStateListener(func(state WorkerState) { fmt.Fprintln(n, "is", state) }))
			n.await("is stalled", 1)
			if ending == "returns" {
				proceed()
				n.await("is working", 2)
			}
			stop()
			same(t, "the error of Close", n.client.Close(), nil)
			n.await("settled counted: Retry TIMEOUT", 1)
		})
	}
}

func TestUpToMaxOverdueHandlersLeaveTheirSlots(t *testing.T) {
	counted := countedDelivery("counted")
	start := func(t *testing.T, deliveries ...*wire.Delivery) *workerNode {
		n := newWorkerNode(t, refuseNothing, deliveries...)
		n.work(n.hang, WithConcurrency(1), WithMaxOverdue(1), WithTimeout(time.Second),
			WithStateListener(func(state WorkerState) { fmt.Fprintln(n, "is", state) }))
		return n
	}
	t.Run("within it", func(t *testing.T) {
		n := start(t, delivery("plain"))
		n.await("asks for 1", 2)
		same(t, "stalls", n.count("is stalled"), 0)
	})
	t.Run("beyond it", func(t *testing.T) {
		n := start(t, delivery("plain"), counted, delivery("third"))
		n.await("is stalled", 1)
		n.await("WithMaxOverdue", 1)
		same(t, "handlers, and ends of the counted lease", []int{n.count("began"), n.count("settled counted")}, []int{2, 0})
	})
}

func TestAStepKeepsItsSlotUntilItsAckIsAnswered(t *testing.T) {
	step := delivery("step")
	step.Saga = &wire.SagaDelivery{}
	n := newWorkerNode(t, refuseNothing, step)
	unanswered, answerAck := context.WithCancel(t.Context())
	defer answerAck()
	n.neverWaits, n.refuseItem = true, func(proto.Message) string { <-unanswered.Done(); return "" }
	n.work(func(context.Context, string, *Task) (any, error) { return nil, nil }, WithConcurrency(2))
	n.await("settled step: Ack", 1)
	n.await("asks for", n.count("asks for")+3)
	same(t, "receives for both slots", n.count("asks for 2"), 1)
	answerAck()
	n.await("asks for 2", 2)
}

func TestAMessageThatGetsNoConnectionIsGivenBack(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	full := &connections{limit: 1, jobs: []*job{{}}}
	w := &worker{client: &Client{}, connections: full, running: ctx, handling: ctx, alive: ctx, verdicts: make(chan *job, 1)}
	j := w.newJob(delivery("waiting"), time.Now())
	full.take(j)
	j.run()
	same(t, "released while the worker runs", j.verdict.GetRelease() != nil && ctx.Err() == nil, true)
	same(t, "the jobs of the pool", len(full.jobs), 1)
}

// restCounter is the context of a worker, which a slot asks for its end only when it rests.
type restCounter struct {
	context.Context
	rests int
}

func (c *restCounter) Done() <-chan struct{} { c.rests++; return c.Context.Done() }

func TestAHeldKeyRestsASlotOnlyIfEverythingIsDown(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	running := &restCounter{Context: ended}
	w := &worker{client: &Client{logger: slog.New(slog.DiscardHandler)}, running: running, handling: t.Context(), alive: ended}
	rests := func(times int, holdsKey bool, err error) int {
		running.rests = 0
		for range times {
			j := w.newJob(&wire.Delivery{HoldsKey: holdsKey}, time.Now())
			j.begun = true
			j.conclude(outcome{}, err)
		}
		return running.rests
	}
	down := Unavailable(errors.New("503"))
	same(t, "rests", []int{rests(19, true, down), rests(2, true, down), rests(1, true, nil), rests(1, true, down), rests(1, false, down)},
		[]int{0, 2, 0, 0, 1})
}

func TestAParticipantReceivesFromAllItsQueuesAtOnce(t *testing.T) {
	n := newWorkerNode(t, refuseNothing)
	n.work(n.hang)
	p, nothing := NewParticipant(n.client, NewMemoryInbox()), func(context.Context, string, *Call) (any, error) { return nil, nil }
	Step(p, "charge", nothing)
	Undo(p, "refund", nothing)
	Step(p, "ship", nothing)
	ended := make(chan error)
	go func() { ended <- p.Run(t.Context()) }()
	t.Cleanup(func() { same(t, "the participant's error", <-ended, nil) })
	n.await("receive from charge [refund ship] asks for", 1)
	n.await("receive from orders [] asks for", 1)
}

func stepDelivery(counted bool, lease time.Duration) *wire.Delivery {
	step := delivery("step")
	step.Saga, step.Limited, step.LeaseCounted, step.LeaseRemaining = &wire.SagaDelivery{}, true, &counted, durationpb.New(lease)
	return step
}

func TestACountedLeaseOutlastsTheRefusalOfItsSaga(t *testing.T) {
	for name, c := range map[string]struct {
		reason, ackRefusal string
		waitsForStop       bool
		acks, releases     int
	}{
		"a result in time": {reason: "STEP_OVERDUE", acks: 1},
		"a refused ack":    {reason: "STEP_OVERDUE", ackRefusal: "LEASE_LOST", acks: 1, releases: 1},
		"a late result":    {reason: "SAGA_CANCELLING", waitsForStop: true, releases: 1},
	} {
		t.Run(name, func(t *testing.T) {
			lease := time.Hour
			if c.waitsForStop {
				lease = 5 * time.Second
			}
			n, proceed, tasks := newWorkerNode(t, refuseNothing, stepDelivery(true, lease)), make(chan struct{}), make(chan *Task, 1)
			n.refuseItem = func(item proto.Message) string {
				if e, ok := item.(*wire.Extension); ok && !e.Overdue {
					return c.reason
				} else if s, _ := item.(*wire.Settlement); s.GetAck() != nil {
					return c.ackRefusal
				}
				return ""
			}
			stop := n.work(func(ctx context.Context, _ string, task *Task) (any, error) {
				context.AfterFunc(ctx, func() { fmt.Fprintln(n, "told:", context.Cause(ctx)) })
				tasks <- task
				err := task.ReportProgress(1) // brings the extension forward
				<-proceed
				return nil, err
			})
			n.await("overdue: true", 1)
			if c.waitsForStop {
				n.await("told: "+ErrLeaseLost.Error(), 1)
				before := n.count("overdue: true")
				same(t, "the error of a progress", (<-tasks).ReportProgress(2), nil)
				n.await("overdue: true", before+1)
			} else {
				same(t, "told to stop", n.count("told:"), 0)
			}
			same(t, "settlements while the handler runs", n.count("settled step"), 0)
			close(proceed)
			n.await("settled step", c.acks+c.releases)
			stop()
			same(t, "acks and releases", []int{n.count("step: Ack"), n.count("step: Release")}, []int{c.acks, c.releases})
		})
	}
}

func TestARefusalIsFinalForALeaseThatIsNotCounted(t *testing.T) {
	n := newWorkerNode(t, refuseNothing)
	n.refuseItem = func(proto.Message) string { return "SAGA_CANCELLING" }
	w := &worker{client: n.client, handling: t.Context(), alive: t.Context()}
	j := w.newJob(stepDelivery(false, time.Hour), time.Now())
	same(t, "final too early", j.final, false)
	w.extend([]extension{{job: j}})
	same(t, "in its last minute", j.final && time.Until(j.ends) <= lastMinute, true)
	same(t, "a late result is dropped", j.isWithdrawn(time.Now().Add(time.Hour)), false)
}

func TestTheCountedLeaseOfAStepIsExtendedWithin20Seconds(t *testing.T) {
	w, now, plain := &worker{client: &Client{}, handling: t.Context()}, time.Now(), countedDelivery("plain")
	soon := func(d *wire.Delivery) bool { return w.newJob(d, now).extendAt.Sub(now) <= 20*time.Second }
	same(t, "extended soon", []bool{soon(stepDelivery(true, time.Hour)), soon(stepDelivery(false, time.Hour)), soon(plain)},
		[]bool{true, false, false})
}

func TestAVerdictWithoutAnAnswerOutlastsItsLeaseUntilTheWorkerStops(t *testing.T) {
	running, stop := context.WithCancel(t.Context())
	w := &worker{client: &Client{}, running: running, handling: t.Context(), alive: t.Context()}
	j := w.newJob(delivery("late"), time.Now().Add(-2*time.Hour))
	again := func(kind error) bool { return w.worthRetrying(j, &Error{Kind: kind}) }
	same(t, "sent again", []bool{again(ErrUnavailable), again(ErrUnknown), again(ErrRefused)}, []bool{true, true, false})
	stop()
	same(t, "sent again after the stop", again(ErrUnavailable), false)
}

func TestMergedVerdictsAndExtensionsAreSmallAndStandAlone(t *testing.T) {
	const good = 300
	deliveries := []*wire.Delivery{delivery("BAD")}
	for range good {
		deliveries = append(deliveries, delivery("good"))
	}
	n := newWorkerNode(t, func(in proto.Message) error {
		switch encoded, _ := proto.Marshal(in); {
		case len(encoded) > maxMergedBytes:
			t.Errorf("expected a request of at most 256 KiB, but got %d bytes", len(encoded))
		case len(encoded) > maxMergedBytes/2:
			return status.Error(codes.ResourceExhausted, "grpc: received message larger than max")
		case strings.Contains(string(encoded), "BAD"):
			return refusal(codes.ResourceExhausted, "DISK_LOW")
		}
		return nil
	}, deliveries...)
	proceed := make(chan struct{})
	n.work(func(_ context.Context, _ string, task *Task) (any, error) {
		err := task.ReportProgress(make([]byte, maxProgressBytes))
		<-proceed
		return make([]byte, 8<<10), err
	}, WithConcurrency(good+1))
	n.await("extended good", good)
	close(proceed)
	n.await("settled good: Ack", good)
	n.await(`cannot settle, and keeps trying" queue="" error="ticketrail: DISK_LOW`, 1)
}
