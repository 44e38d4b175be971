package ticketrail

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// A tokenScene is a provider, and a node that notes each call with its token and its answer.
type tokenScene struct {
	workerNode
	token   atomic.Value // "hang" and "panic" are orders
	reasons sync.Map     // by token
	denies  atomic.Bool  // the next refused receive, as a node does when its token is revoked
}

func newTokenScene(t *testing.T, options ...ClientOption) *tokenScene {
	t.Parallel()
	s := &tokenScene{workerNode: workerNode{t: t}}
	s.token.Store("old")
	address := mockNode(t, methods{
		wire.MethodEnqueue: s.guard("send", always(enqueued("m"))),
		wire.MethodSettle:  s.guard("settle", always(&wire.SettleResponse{Results: []*wire.SettleResult{{}}})),
		wire.MethodReceive: s.guard("receive", func(stream grpc.ServerStream) error {
			if s.count("receive old OK") == 1 && s.count("receive new") == 0 {
				return stream.SendMsg(&wire.ReceiveResponse{Deliveries: []*wire.Delivery{delivery("a")}})
			}
			sleep(stream.Context(), 50*time.Millisecond)
			return stream.SendMsg(&wire.ReceiveResponse{})
		}),
	})
	var err error
	s.client, err = NewClient(append([]ClientOption{WithoutEnvironment(), WithAddresses(address), WithTokenProvider(s.fetch),
		WithLogger(slog.New(slog.NewTextHandler(s, nil)))}, options...)...)
	same(t, "the client's error", err, nil)
	t.Cleanup(func() { s.client.Close() })
	return s
}

func (s *tokenScene) fetch(TokenRequest) (string, error) {
	token := s.token.Load().(string)
	fmt.Fprintln(s, "asked for", token)
	switch token {
	case "hang":
		<-s.t.Context().Done()
	case "panic":
		panic("no provider")
	}
	return token, nil
}

func (s *tokenScene) guard(call string, serve func(grpc.ServerStream) error) func(grpc.ServerStream) error {
	return func(stream grpc.ServerStream) error {
		token := strings.TrimPrefix(metadata.ValueFromIncomingContext(stream.Context(), "authorization")[0], "Bearer ")
		reason, _ := s.reasons.LoadOrStore(token, "OK")
		if reason != "OK" && call == "receive" && s.denies.Swap(false) {
			reason = "PERMISSION_DENIED"
		}
		fmt.Fprintln(s, call, token, reason)
		switch reason {
		case "OK":
			return serve(stream)
		case "DRAINING":
			stream.SetTrailer(metadata.Pairs("ticketrail-outage", "keys"))
			return refusal(codes.Unavailable, "DRAINING")
		case "PERMISSION_DENIED":
			return refusal(codes.PermissionDenied, "PERMISSION_DENIED")
		}
		return refusal(codes.Unauthenticated, reason.(string))
	}
}

func (s *tokenScene) sendUntil(text string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	for tick := time.Tick(20 * time.Millisecond); s.count(text) == 0; <-tick {
		if _, err := s.client.Send(ctx, "orders", Message{Body: "a"}); err != nil {
			s.t.Fatal(err)
		}
	}
}

func TestAProviderThatPanicsOrHangsHoldsUpNoCall(t *testing.T) {
	s := newTokenScene(t)
	s.token.Store("panic")
	s.sendUntil("no provider")
	s.token.Store("hang")
	s.sendUntil("asked for hang")
	s.sendUntil("asked for hang\nsend old OK\nsend old OK")
}

func TestARefusalByAProxyRenewsTheToken(t *testing.T) {
	s := newTokenScene(t)
	s.reasons.Store("old", "")
	s.token.Store("new")
	s.sendUntil("send new OK")
}

func TestThePreviousTokenServesWhileKeysAreMissing(t *testing.T) {
	s := newTokenScene(t)
	s.sendUntil("send old OK")
	s.reasons.Store("new", "DRAINING")
	s.token.Store("new")
	s.sendUntil("send new DRAINING")
	s.reasons.Clear()
	s.sendUntil("send new OK")
}

func TestAWorkerWaitsOutALateToken(t *testing.T) {
	s := newTokenScene(t)
	s.denies.Store(true)
	s.work(func(context.Context, string, *Task) (any, error) {
		s.reasons.Store("old", "UNAUTHENTICATED")
		return nil, nil
	})
	s.await("settle old UNAUTHENTICATED", 3)
	s.await("waits for a new one", 1)
	s.token.Store("new")
	s.await("settle new OK", 1)
	s.await("accepted again", 1)
}

func TestAWrongTokenAtTheStartEndsTheWorker(t *testing.T) {
	s := newTokenScene(t)
	for _, reason := range []string{"UNAUTHENTICATED", "PERMISSION_DENIED"} {
		s.reasons.Store("old", reason)
		err := Work(t.Context(), s.client, "orders", func(context.Context, string, *Task) (any, error) { return nil, nil })
		same(t, "the reason", Reason(err), reason)
	}
}

func TestThePreviousTokenSettlesIfTheNewOneIsRefused(t *testing.T) {
	s, proceed := newTokenScene(t), make(chan struct{})
	s.reasons.Store("new", "UNAUTHENTICATED")
	s.work(func(context.Context, string, *Task) (any, error) { s.token.Store("new"); <-proceed; return nil, nil })
	s.await("receive new UNAUTHENTICATED", 1)
	close(proceed)
	s.await("settle old OK", 1)
}

func TestAProviderHearsWhichTokenWasRefused(t *testing.T) {
	cached := "old"
	s := newTokenScene(t, WithTokenProvider(func(request TokenRequest) (string, error) {
		if request.Refused == cached {
			cached = "new"
		}
		return cached, nil
	}))
	sendRefusing := func(token, reason string) error {
		s.reasons.Store(token, reason)
		_, err := s.client.Send(t.Context(), "orders", Message{Body: "a"})
		return err
	}
	same(t, "the reason without a permission", Reason(sendRefusing("old", "PERMISSION_DENIED")), "PERMISSION_DENIED")
	same(t, "the error with a new token", sendRefusing("old", "UNAUTHENTICATED"), nil)
	same(t, "the reason with the same token", Reason(sendRefusing("new", "UNAUTHENTICATED")), "UNAUTHENTICATED")
}
