package ticketrail

// A node that has lost power leaves its connections open. gRPC's keep-alive notices that only after 15 s, so the client asks
// a quiet connection itself while a request waits there.

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/connectivity"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	livenessInterval = time.Second
	livenessTimeout  = 2 * time.Second
	// The time between the starts of two attempts to connect.
	dialStagger = 300 * time.Millisecond
)

// A socket is a connection that knows whether anything arrives.
type socket struct {
	net.Conn
	openedAt time.Time
	readAt   atomic.Int64 // nanoseconds after openedAt
	checking atomic.Bool
}

func (s *socket) Read(buffer []byte) (int, error) {
	n, err := s.Conn.Read(buffer)
	s.readAt.Store(int64(time.Since(s.openedAt)))
	return n, err
}

func (s *socket) quietFor() time.Duration {
	return time.Since(s.openedAt) - time.Duration(s.readAt.Load())
}

// dialer returns the function that connects to the node. With once, gRPC cannot reconnect: a probe says nothing about
// whoever accepts the next connection.
func (n *node) dialer(once bool) func(context.Context, string) (net.Conn, error) {
	var dialed atomic.Bool
	return func(ctx context.Context, _ string) (net.Conn, error) {
		if dialed.Swap(true) && once {
			return nil, errors.New("the connection to the leader has ended")
		}
		conn, err := dialStaggered(ctx, n.address)
		if err != nil {
			return nil, err
		}
		opened := &socket{Conn: conn, openedAt: time.Now()}
		n.socket.Store(opened)
		return opened, nil
	}
}

// dialStaggered starts attempts until one ends. While a load balancer still lists a node that is gone, one attempt gets no
// answer at all, although the next would go elsewhere.
func dialStaggered(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type dialed struct {
		conn net.Conn
		err  error
	}
	first := make(chan dialed)
	for {
		go func() {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			select {
			case first <- dialed{conn, err}:
			case <-ctx.Done():
				if err == nil {
					conn.Close()
				}
			}
		}()
		select {
		case result := <-first:
			return result.conn, result.err
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(dialStagger):
		}
	}
}

// checkLiveness closes the node's connection if it does not answer. The requests on it are then repeated.
func (n *node) checkLiveness() {
	s := n.socket.Load()
	if s == nil || s.quietFor() < livenessInterval/2 || n.conn.GetState() != connectivity.Ready || s.checking.Swap(true) {
		return
	}
	defer s.checking.Store(false)
	ctx, cancel := context.WithTimeout(context.Background(), livenessTimeout)
	defer cancel()
	if n.conn.Invoke(ctx, methodHealthCheck, &emptypb.Empty{}, &emptypb.Empty{}) != nil && s.quietFor() >= livenessTimeout {
		s.Close()
	}
}
