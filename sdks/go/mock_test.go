package ticketrail

// These tests use a mock node, for answers that a real one gives only when it is overloaded or broken.

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

type methods map[string]func(grpc.ServerStream) error

func answer[In any](respond func(context.Context, *In) (proto.Message, error)) func(grpc.ServerStream) error {
	return func(stream grpc.ServerStream) error {
		in := new(In)
		if err := stream.RecvMsg(in); err != nil {
			return err
		}
		out, err := respond(stream.Context(), in)
		if err != nil {
			return err
		}
		return stream.SendMsg(out)
	}
}

func always(out proto.Message) func(grpc.ServerStream) error {
	return func(stream grpc.ServerStream) error { return stream.SendMsg(out) }
}

func mockNode(t *testing.T, known methods) (address string) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if method, _ := grpc.MethodFromServerStream(stream); known[method] != nil {
			return known[method](stream)
		}
		return status.Error(codes.Unimplemented, "the mock lacks this method")
	}))
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

func clientOf(t *testing.T, addresses ...string) *Client {
	t.Helper()
	client, err := NewClient(WithoutEnvironment(), WithAddresses(addresses...), WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

func refusal(code codes.Code, reason string) error {
	refused, _ := status.New(code, "no").WithDetails(&errdetails.ErrorInfo{Domain: "ticketrail", Reason: reason})
	return refused.Err()
}

func enqueued(id string) *wire.EnqueueResponse {
	result := &wire.EnqueueResult{Outcome: &wire.EnqueueResult_Enqueued{Enqueued: &wire.Enqueued{MessageId: id}}}
	return &wire.EnqueueResponse{Results: []*wire.EnqueueResult{result}}
}

func TestWhatFollowsFromTheAnswersToASend(t *testing.T) {
	t.Parallel()
	lost := status.Error(codes.Unavailable, "connection reset")
	full := func(replayed bool) *wire.EnqueueResponse {
		item := &wire.ItemError{Code: int32(codes.ResourceExhausted), Reason: "QUEUE_FULL", RetryAfter: durationpb.New(0)}
		result := &wire.EnqueueResult{Outcome: &wire.EnqueueResult_Error{Error: item}}
		return &wire.EnqueueResponse{Position: &wire.Position{Replayed: replayed}, Results: []*wire.EnqueueResult{result}}
	}
	for name, c := range map[string]struct {
		answers []any
		ids     string // a letter for each attempt's id, and + for a repeat
		kind    error
	}{
		"a lost answer":               {[]any{lost, enqueued("m")}, "aa+", nil},
		"an election":                 {[]any{refusal(codes.Unavailable, "NO_QUORUM"), enqueued("m")}, "aa", nil},
		"a limit of the transport":    {[]any{status.Error(codes.ResourceExhausted, "calm"), enqueued("m")}, "aa+", nil},
		"a full queue":                {[]any{full(false), enqueued("m")}, "ab", nil},
		"a full queue, in doubt":      {[]any{lost, full(false), full(true), enqueued("m")}, "aa+a+b", nil},
		"an upgrade":                  {[]any{refusal(codes.Unavailable, "UPGRADING")}, "a", ErrUnavailable},
		"a newer reason":              {[]any{refusal(codes.FailedPrecondition, "NEWER")}, "a", ErrRefused},
		"access control, in doubt":    {[]any{lost, refusal(codes.PermissionDenied, "PERMISSION_DENIED")}, "aa+", ErrUnknown},
		"the state machine, in doubt": {[]any{lost, refusal(codes.FailedPrecondition, "QUEUE_CLOSED")}, "aa+", ErrRefused},
	} {
		requests := make(chan *wire.RequestId, len(c.answers))
		client := clientOf(t, mockNode(t, methods{
			wire.MethodEnqueue: answer(func(_ context.Context, in *wire.EnqueueRequest) (proto.Message, error) {
				next := c.answers[len(requests)]
				requests <- in.RequestId
				out, _ := next.(proto.Message)
				err, _ := next.(error)
				return out, err
			}),
		}))
		if _, err := client.Send(t.Context(), "orders", Message{}); !errors.Is(err, c.kind) {
			t.Errorf("%s: expected %v, but got %v", name, c.kind, err)
		}
		close(requests)
		var tokens []string
		ids := ""
		for id := range requests {
			tokens = slices.Compact(append(tokens, string(id.Token)))
			if ids += string(rune('a' + len(tokens) - 1)); id.Repeat {
				ids += "+"
			}
		}
		same(t, name, ids, c.ids)
	}
}

func TestACancelledSendIsUnknownOnceItHasGoneOut(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	client := clientOf(t, mockNode(t, methods{
		wire.MethodEnqueue: func(stream grpc.ServerStream) error {
			cancel()
			<-stream.Context().Done()
			return stream.Context().Err()
		},
	}))
	for _, kind := range []error{ErrUnknown, ErrUnavailable} {
		if _, err := client.Send(ctx, "orders", Message{}); !errors.Is(err, kind) || !errors.Is(err, context.Canceled) {
			t.Errorf("expected %q, caused by the cancellation, but got %v", kind, err)
		}
	}
	_, err := client.Send(t.Context(), "\xff", Message{})
	same(t, "a name that cannot be sent", []any{err != nil, errors.Is(err, ErrUnknown)}, []any{true, false})
}

func TestTheErrorForAnUnreachableClusterNamesEveryAddress(t *testing.T) {
	t.Parallel()
	down := methods{wire.MethodGetSaga: func(grpc.ServerStream) error { return status.Error(codes.Unavailable, "no backend") }}
	first, second := mockNode(t, down), mockNode(t, down)
	request := &request{method: wire.MethodGetSaga, in: &wire.GetSagaRequest{}, out: &wire.GetSagaResponse{}, timeout: time.Second}
	err := clientOf(t, first, second).do(t.Context(), request)
	if !errors.Is(err, ErrUnavailable) || !strings.HasSuffix(err.Error(), "(addresses: "+first+", "+second+")") {
		t.Errorf("expected an error with both addresses, but got %v", err)
	}
}

func TestASilentNodeIsLeftWhenAnotherOneLeads(t *testing.T) {
	t.Parallel()
	left := make(chan error, 1)
	silent := mockNode(t, methods{wire.MethodEnqueue: func(stream grpc.ServerStream) error {
		<-stream.Context().Done()
		deadline, _ := stream.Context().Deadline()
		if time.Until(deadline) < keepEvery {
			left <- context.DeadlineExceeded
		}
		close(left)
		return stream.Context().Err()
	}})
	leader := mockNode(t, methods{
		wire.MethodEnqueue:    always(enqueued("leader")),
		wire.MethodGetCluster: always(&wire.GetClusterResponse{LeaderId: 2, AnsweredBy: 2}),
	})
	sent, err := clientOf(t, silent, leader).Send(t.Context(), "orders", Message{})
	same(t, "the answer, and the timeout of the first attempt", []any{sent.ID, err, <-left}, []any{"leader", nil, nil})
}

func TestAWaitReadsAgainUntilItsContextEnds(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	var reads atomic.Int32
	client := clientOf(t, mockNode(t, methods{
		wire.MethodGetSaga: answer(func(held context.Context, in *wire.GetSagaRequest) (proto.Message, error) {
			if reads.Add(1) == 3 {
				cancel()
				sleep(held, in.Wait.AsDuration())
			}
			return &wire.GetSagaResponse{Saga: &wire.Saga{Phase: wire.SagaPhase_SAGA_PHASE_RUNNING}}, nil
		}),
	}))
	_, err := client.WaitSaga(ctx, "order", "1")
	same(t, "ended by its context, and the reads", []any{errors.Is(err, context.Canceled), reads.Load()}, []any{true, int32(3)})
}

func TestAWaitWithoutTimeForARetryEndsAtItsDeadline(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	reads := 0
	err := poll(ctx, "an end", func(time.Duration) (bool, error) {
		reads++
		return false, &Error{Kind: ErrUnavailable, cause: context.DeadlineExceeded}
	})
	same(t, "timed out, and read again", []bool{errors.Is(err, context.DeadlineExceeded), reads > 1}, []bool{true, false})
}

// deliver answers the first receive with a message for each body, which is also its lease token.
func deliver(bodies ...string) func(grpc.ServerStream) error {
	var done atomic.Bool
	return answer(func(ctx context.Context, in *wire.ReceiveRequest) (proto.Message, error) {
		out := &wire.ReceiveResponse{}
		if done.Swap(true) {
			sleep(ctx, in.Wait.AsDuration())
			return out, nil
		}
		for _, body := range bodies {
			out.Deliveries = append(out.Deliveries, &wire.Delivery{
				Message: &wire.Message{Body: []byte(body)}, LeaseToken: []byte(body), LeaseRemaining: durationpb.New(time.Hour),
			})
		}
		return out, nil
	})
}

func TestRefusedVerdictsDoNotSinkOthers(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
	defer stop()
	var mu sync.Mutex
	var settled []string
	limited := false
	client := clientOf(t, mockNode(t, methods{
		wire.MethodReceive: deliver("bad", "limited", "declined", "misnamed", "good"),
		wire.MethodSettle: answer(func(_ context.Context, in *wire.SettleRequest) (proto.Message, error) {
			mu.Lock()
			defer mu.Unlock()
			for _, s := range in.Settlements {
				if string(s.LeaseToken) == "bad" || s.GetUnavailable().GetDependency() != "" {
					return nil, refusal(codes.InvalidArgument, "INVALID")
				}
			}
			out := &wire.SettleResponse{}
			for _, s := range in.Settlements {
				result := &wire.SettleResult{Outcome: &wire.SettleResult_Acked{Acked: &wire.Acked{}}}
				if string(s.LeaseToken) == "limited" && !limited {
					limited = true
					later := &wire.ItemError{Code: int32(codes.ResourceExhausted), Reason: "RATE_LIMITED"}
					result.Outcome = &wire.SettleResult_Error{Error: later}
				} else {
					settled = append(settled, fmt.Sprintf("%s %s", s.LeaseToken, s.GetReject().GetCode()))
				}
				if len(settled) == 4 {
					stop()
				}
				out.Results = append(out.Results, result)
			}
			return out, nil
		}),
	}))
	err := Work(ctx, client, "orders", func(_ context.Context, body string, _ *Task) (any, error) {
		if body == "declined" {
			return nil, NoEffect("DECLINED", nil)
		} else if body == "misnamed" {
			return nil, Unavailable(errors.New("503")).Dependency(strings.Repeat("n", 201))
		}
		return nil, nil
	})
	mu.Lock()
	defer mu.Unlock()
	slices.Sort(settled)
	same(t, "verdicts", []any{settled, err}, []any{[]string{"declined DECLINED", "good ", "limited ", "misnamed "}, nil})
}

func TestAWorkerStopsAlthoughNothingElseDoes(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	var releases atomic.Int32
	client := clientOf(t, mockNode(t, methods{
		wire.MethodReceive: deliver("stubborn"),
		wire.MethodSettle: answer(func(_ context.Context, in *wire.SettleRequest) (proto.Message, error) {
			if in.Settlements[0].GetRelease() != nil {
				releases.Add(1)
			}
			return nil, refusal(codes.Unavailable, "NO_QUORUM")
		}),
	}))
	told, ended := make(chan error, 1), make(chan error)
	go func() {
		ended <- Work(ctx, client, "orders", func(ctx context.Context, _ string, _ *Task) (any, error) {
			stop()
			<-ctx.Done()
			told <- context.Cause(ctx)
			<-t.Context().Done()
			return nil, nil
		}, WithDrain(0))
	}()
	select {
	case err := <-ended:
		same(t, "its error, the handler's cause, and a release", []any{err, <-told, releases.Load() > 0},
			[]any{nil, ErrStopped, true})
	case <-time.After(25 * time.Second):
		t.Fatal("expected the worker to stop, but it goes on")
	}
}

func TestSealedNodesAreNotPreferredToOneThatWasDown(t *testing.T) {
	t.Parallel()
	info := &errdetails.ErrorInfo{Domain: "ticketrail", Reason: "DRAINING", Metadata: map[string]string{"sealed": "true"}}
	refused, _ := status.New(codes.Unavailable, "sealed").WithDetails(info)
	sealed := methods{wire.MethodEnqueue: func(grpc.ServerStream) error { return refused.Err() }}
	client := clientOf(t, mockNode(t, sealed), mockNode(t, sealed), mockNode(t, methods{wire.MethodEnqueue: always(enqueued("m"))}))
	client.routes.nodes[2].avoidedUntil = time.Now().Add(time.Hour)
	if _, err := client.Send(t.Context(), "q", Message{Body: 1}); err != nil {
		t.Fatal(err)
	}
	if !client.routes.nodes[0].avoidedUntil.IsZero() {
		t.Fatal("expected a sealed node to keep its turn, since a cancel may follow, but it is avoided")
	}
}
