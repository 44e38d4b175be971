package ticketrail

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	random "math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

const (
	attemptTimeout = 5 * time.Second
	backoffBase    = 25 * time.Millisecond
	backoffCap     = time.Second
	// No retry begins with less time than this. Cut short, it would turn "nothing happened" into "unknown".
	leastAttempt = 250 * time.Millisecond
)

// A request is one call over all its attempts.
type request struct {
	method  string
	in, out proto.Message
	id      *wire.RequestId // part of in; nil for a read
	timeout time.Duration   // zero: the client's
	// A long poll may be held for wait, which is added to all timeouts. waitField, part of in, gets what is left of it.
	wait      time.Duration
	waitField **durationpb.Duration
	// refusal returns the error of the only item in out, which counts as that of the call.
	refusal func() (*wire.ItemError, *wire.Position)
	// failed hears of each attempt that fails.
	failed func(*Error)
	// retries, if set, is that of an item that may have had attempts in shared calls. It replaces timeout.
	retries *retries
	// shared is the number of sends, publishes or starts that it merges, for the server's quotas.
	shared int
	// divisible ends the call at any refusal that one of its items may have caused, so that the others need not wait.
	divisible bool
	// admission is that of the worker whose receive this is.
	admission *admission

	inDoubt bool      // an attempt may have taken effect
	sentAt  time.Time // of the last attempt
}

func newRequestID() *wire.RequestId {
	id := &wire.RequestId{Token: make([]byte, 16)}
	rand.Read(id.Token) // never fails
	return id
}

// do makes attempts until the outcome is known or the time is over.
func (c *Client) do(ctx context.Context, r *request) error {
	if err := checkSendable(r.in); err != nil {
		return err
	}
	began := time.Now()
	t := r.retries
	if t == nil {
		t = newRetries(ctx, began, cmp.Or(r.timeout, c.timeout)+r.wait)
	}
	for ctx.Err() == nil {
		failed, err := c.attempt(ctx, r, max(r.wait-time.Since(began), 0), t.deadline)
		if err != nil && !r.inDoubt {
			return err
		} else if err != nil {
			return r.giveUp(&Error{Text: err.Error(), final: true}, nil)
		}
		answered := failed == nil
		if answered {
			if failed = r.refusedItem(); failed == nil {
				return nil
			}
		}
		c.log().DebugContext(ctx, "ticketrail: an attempt failed", "method", r.method, "error", failed)
		if r.divisible && (failed.Reason == "DISK_LOW" || failed.Reason == "UPGRADING" || failed.Reason == "PERMISSION_DENIED") {
			failed.final = true
		}
		if r.failed != nil {
			r.failed(failed)
		}
		r.inDoubt = r.id != nil && (r.inDoubt || failed.Kind == ErrUnknown) && !failed.settlesDoubt()
		if failed.final {
			return r.giveUp(failed, nil)
		}
		if !c.backOff(ctx, t, failed, r.inDoubt) {
			return r.giveUp(t.last, cmp.Or(ctx.Err(), t.overdue))
		}
		if answered && !r.inDoubt {
			// The server may have stored the refusal as the outcome of this id.
			r.id.Token = newRequestID().Token
		}
	}
	return r.giveUp(cmp.Or(t.last, &Error{Kind: ErrUnavailable, Text: ctx.Err().Error()}), ctx.Err())
}

// retries is the time that a call has for its attempts, and how they have failed.
type retries struct {
	deadline, lastStart time.Time
	overdue             error // the cause of an error for missing the deadline, if that is the caller's
	failures            int
	last                *Error
	onNoRoom            func() // if set, is called before each wait for room
}

func newRetries(ctx context.Context, began time.Time, timeout time.Duration) *retries {
	t := &retries{deadline: began.Add(timeout)}
	if callers, ok := ctx.Deadline(); ok && callers.Before(t.deadline) {
		t.deadline, t.overdue = callers, context.DeadlineExceeded
	}
	t.lastStart = t.deadline.Add(-min(leastAttempt, t.deadline.Sub(began)/4))
	return t
}

// backOff notes a failed attempt, and waits for the next one. It reports false if there is no time for that.
func (c *Client) backOff(ctx context.Context, t *retries, failed *Error, inDoubt bool) bool {
	// A reason that a server gave says more than a connection that failed afterwards.
	if t.last == nil || t.last.Reason == "" || failed.Reason != "" || inDoubt {
		t.last = failed
	}
	if time.Until(t.lastStart) <= failed.RetryAfter {
		if t.last.Reason == "" && !inDoubt && len(c.routes.addresses) > 1 {
			// The text names only the node of the last attempt.
			t.last.Text += " (addresses: " + strings.Join(c.routes.addresses, ", ") + ")"
		}
		return false
	}
	if t.onNoRoom != nil && failed.lacksRoom() {
		t.onNoRoom()
	}
	t.failures++
	pause := failed.RetryAfter + random.N(min(backoffBase<<min(t.failures, 8), backoffCap))
	sleep(ctx, min(pause, time.Until(t.lastStart)))
	return true
}

// checkSendable finds what would fail in the transport, where the outcome would look unknown.
func checkSendable(in proto.Message) error {
	encoded, err := proto.Marshal(in)
	if err != nil {
		return invalid("expected texts in UTF-8, but %w", err)
	}
	if len(encoded) > maxMessageBytes {
		return refused("expected a request of at most %d bytes, but this one has %d", maxMessageBytes, len(encoded))
	}
	return nil
}

func (r *request) isOfWorker() bool {
	commit, _ := r.in.(*wire.CommitRequest)
	return r.method == wire.MethodReceive || r.method == wire.MethodSettle || r.method == wire.MethodExtend ||
		len(commit.GetSettle()) > 0
}

func (r *request) refusedItem() *Error {
	if r.refusal == nil {
		return nil
	}
	item, position := r.refusal()
	if item == nil {
		return nil
	}
	if position.GetReplayed() {
		// This is the outcome of the attempt that was in doubt.
		r.inDoubt = false
	}
	return fromItem(item)
}

// giveUp returns the error of the whole call.
func (r *request) giveUp(last *Error, cause error) error {
	if r.inDoubt {
		return &Error{Kind: ErrUnknown, Text: last.Text, final: last.final, cause: cause}
	}
	if last.Kind == ErrUnknown {
		// A read changes nothing.
		last.Kind = ErrUnavailable
	}
	last.cause = cause
	return last
}

// attempt sends the request once. Its second error means that the client is closed.
func (c *Client) attempt(ctx context.Context, r *request, wait time.Duration, deadline time.Time) (*Error, error) {
	if r.id != nil {
		r.id.Repeat = r.inDoubt
	}
	if r.waitField != nil {
		*r.waitField = durationpb.New(wait)
	}
	r.sentAt = time.Now()
	timeout := min(attemptTimeout+wait, deadline.Sub(r.sentAt))
	routes := c.routes
	if wait > 0 {
		var leave func()
		routes, leave = c.lanes.enter()
		defer leave()
	}
	token := routes.token.choose()
	limited, cancel := context.WithTimeout(outgoingContext(ctx, token.text), timeout)
	defer cancel()
	if r.shared > 0 {
		limited = metadata.AppendToOutgoingContext(limited, "ticketrail-shared", strconv.Itoa(r.shared))
	}
	a, err := routes.begin(wait, cancel)
	if err != nil {
		return nil, err
	}
	var header, trailer metadata.MD
	var reached peer.Peer
	err = a.node.invoke(limited, r.method, r.in, r.out, grpc.Header(&header), grpc.Trailer(&trailer), grpc.Peer(&reached))
	if err == nil {
		routes.token.onAccepted(token)
		routes.end(a, nodeFine, header)
		return nil, nil
	}
	answer := status.Convert(err)
	failed := fromStatus(answer)
	// gRPC reports the peer once it has opened a stream for the request. Without one, nothing was sent.
	sent := reached.Addr != nil
	if !sent {
		failed = &Error{Kind: ErrUnavailable, Text: answer.Message()}
	} else if failed.Reason == "" && r.id != nil && r.method != wire.MethodReceive {
		// For a read or a receive, the same status may mean that the answer is too large.
		failed = cmp.Or(tooLarge(answer, proto.Size(r.in)), failed)
	}
	if failed.Kind == ErrRefused && failed.Reason == "" && r.isOfWorker() {
		// The server gives a reason, so this is a proxy's answer. A worker must outlast it.
		failed.Kind, failed.final = ErrUnknown, false
	}
	if failed.Reason == "" {
		failed.Text = a.node.address + ": " + failed.Text
	}
	health, took := nodeDoubtful, time.Since(r.sentAt)
	switch {
	case failed.Kind == ErrRefused, limited.Err() == context.Canceled:
		health = nodeFine
	case failed.Metadata["sealed"] != "":
		health = nodeSealed
	case failed.Reason == "WRONG_CLUSTER", !sent && answer.Code() == codes.Unavailable,
		failed.Reason == "" && took >= attemptTimeout+wait:
		health = nodeDown
	case sent && took >= timeout && timeout <= wait:
		// The caller's deadline ended a long poll before its answer was due.
		health = nodeFine
	}
	reply := metadata.Join(header, trailer)
	routes.end(a, health, reply)
	if slices.Contains(reply.Get("ticketrail-outage"), "keys") {
		routes.token.onKeysOutage(token)
	}
	// A long poll ends with PERMISSION_DENIED if its token is revoked. A proxy that checks tokens gives no reason.
	isAboutCredentials := failed.Kind == ErrRefused && (answer.Code() == codes.Unauthenticated || failed.Reason == "PERMISSION_DENIED")
	if isAboutCredentials && (routes.renewTLS(a.node) || c.renewToken(ctx, r, failed, token, deadline)) {
		failed.Kind, failed.final = ErrUnavailable, false
	}
	return failed, nil
}

// renewToken waits for a renewal of a token that was refused, and reports whether the request is to be tried again.
func (c *Client) renewToken(ctx context.Context, r *request, refusal *Error, token *bearer, deadline time.Time) bool {
	ctx, cancel := context.WithTimeout(ctx, min(attemptTimeout, time.Until(deadline)))
	defer cancel()
	t := c.routes.token
	if t.isLate(refusal) && (r.method == wire.MethodSettle || r.method == wire.MethodExtend) {
		t.onLeaseRefused(token)
	}
	mayPass := t.onRefused(ctx, token, r.sentAt, refusal.Reason == "PERMISSION_DENIED")
	if r.admission != nil {
		return t.canChange && r.admission.outlasts(c.log(), refusal, token, t.isLatest(token)) || mayPass
	}
	return mayPass || r.isOfWorker() && t.isLate(refusal)
}

// poll repeats a long poll until it reports its end, or fails. If ctx ends first, the error matches that of ctx.
func poll(ctx context.Context, expected string, ask func(wait time.Duration) (ended bool, _ error)) error {
	for ctx.Err() == nil {
		// Proxies cut calls that are silent for a minute.
		switch ended, err := ask(30 * time.Second); {
		case err == nil && ended:
			return nil
		case errors.Is(err, context.DeadlineExceeded):
			// The deadline leaves no time for another attempt.
			<-ctx.Done()
		case err != nil && ctx.Err() == nil:
			return err
		}
	}
	return invalid("expected %s, but the wait ended first: %w", expected, ctx.Err())
}

// sleep waits until the time is over or ctx ends.
func sleep(ctx context.Context, duration time.Duration) {
	select {
	case <-time.After(duration):
	case <-ctx.Done():
	}
}
