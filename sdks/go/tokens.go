package ticketrail

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"
)

const (
	// How long the nodes may take to learn of a new token from a file.
	newTokenGrace = 10 * time.Second
	// How long the previous token is used after a node could not check the latest.
	fallbackTime = 5 * time.Second
)

// A TokenRequest is what a client tells the function of [WithTokenProvider].
type TokenRequest struct {
	// Refused is the token that a server has refused as UNAUTHENTICATED, or empty. A cache should replace that token, even if it
	// has not expired.
	Refused string

	_ struct{}
}

// A bearer is one token. Two are the same if their pointers are.
type bearer struct {
	text  string
	since time.Time // when it replaced another
}

// tokens decides which token an attempt carries, and what follows from its refusal. A provider may be slow, so it
// runs in a goroutine of its own, and the last token serves meanwhile.
type tokens struct {
	source                func(TokenRequest) (string, error)
	isProvider, canChange bool
	logger                *slog.Logger

	mu                             sync.Mutex
	latest, accepted               *bearer
	refused                        *bearer   // set until the function has answered that refusal
	answeredAt                     time.Time // when it last did so
	readAt, forcedAt, fallbackEnds time.Time
	failing                        bool
	renewal                        chan struct{} // closed when the function returns; nil while it does not run
}

func (s *clientSettings) readToken() (*tokens, error) {
	t := &tokens{source: s.tokenProvider, logger: s.logger, isProvider: true, canChange: true}
	if s.tokenProvider == nil {
		token, path, err := s.tokenOrFile()
		if err != nil {
			return nil, err
		}
		read := func() (string, error) { return token, nil }
		t.isProvider, t.canChange = false, false
		if path != "" {
			info, err := os.Stat(path)
			read, t.canChange = fileSource("a token", path), err == nil && info.Mode().IsRegular()
		}
		t.source = func(TokenRequest) (string, error) { return read() }
	}
	text, err := t.read(TokenRequest{})
	t.latest, t.readAt = &bearer{text: text}, time.Now()
	return t, err
}

// tokenOrFile reads the variables only if no option has given either.
func (s *clientSettings) tokenOrFile() (token, path string, _ error) {
	var tokenErr, pathErr error
	if s.token != nil || s.tokenFile == nil {
		token, tokenErr = s.optional(s.token, "WithToken", "TICKETRAIL_TOKEN")
	}
	if s.token == nil {
		path, pathErr = s.optional(s.tokenFile, "WithTokenFile", "TICKETRAIL_TOKEN_FILE")
	}
	return token, path, cmp.Or(tokenErr, pathErr)
}

func (t *tokens) read(request TokenRequest) (string, error) {
	text, err := t.source(request)
	text = strings.TrimSpace(strings.TrimPrefix(text, byteOrderMark))
	if err == nil && strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) {
		err = invalid("expected a token of printable ASCII on one line, but it has other characters")
	} else if err == nil && text == "" && t.isProvider {
		err = invalid("the token provider returned an empty token")
	}
	return text, err
}

func (t *tokens) get() string { return t.choose().text }

func (t *tokens) choose() *bearer {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.renewal == nil && time.Since(t.readAt) >= credentialMaxAge {
		t.renew(0)
	}
	return t.chosen()
}

// chosen needs the lock.
func (t *tokens) chosen() *bearer {
	if t.accepted != nil && time.Now().Before(t.fallbackEnds) {
		return t.accepted
	}
	return t.latest
}

func (t *tokens) isLatest(token *bearer) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return token == t.latest
}

func (t *tokens) onAccepted(token *bearer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.accepted == nil || token.since.After(t.accepted.since) {
		t.accepted = token
	}
}

func (t *tokens) onKeysOutage(token *bearer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if token != t.accepted {
		t.fallbackEnds = time.Now().Add(fallbackTime)
	}
}

// onLeaseRefused switches to the other token, since a lease cannot wait: a provider may sign with a key before it publishes it.
func (t *tokens) onLeaseRefused(token *bearer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.fallbackEnds = time.Now().Add(fallbackTime)
	if token == t.accepted {
		t.fallbackEnds = time.Time{}
	}
}

// onRefused forces a renewal, or joins one. It reports whether another attempt may fare better.
func (t *tokens) onRefused(ctx context.Context, token *bearer, sentAt time.Time, isDenied bool) bool {
	refusedAt := time.Now()
	if renewal := t.force(token, isDenied); renewal != nil {
		select {
		case <-renewal:
		case <-ctx.Done():
			return true
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if token != t.latest || token != t.chosen() || t.failing {
		return true
	}
	if t.isProvider {
		// A renewal that was already running has not heard of the refusal.
		return !isDenied && t.answeredAt.Before(refusedAt)
	}
	return t.latest.since.After(sentAt.Add(-newTokenGrace))
}

// force returns the renewal to wait for, if any.
func (t *tokens) force(refused *bearer, isDenied bool) <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if refused == t.latest && !isDenied {
		t.refused = refused
	}
	if refused != t.latest || refused != t.chosen() {
		return nil
	}
	var delay time.Duration
	if t.isProvider {
		delay = max(0, time.Until(t.forcedAt.Add(credentialMaxAge)))
	}
	// A missing permission is seldom the token's fault, so it waits for no turn.
	if t.renewal == nil && (delay == 0 || !isDenied) {
		t.forcedAt = time.Now().Add(delay)
		t.renew(delay)
	}
	return t.renewal
}

// renew needs the lock.
func (t *tokens) renew(delay time.Duration) {
	t.readAt = time.Now().Add(delay)
	if t.isProvider {
		t.renewal = make(chan struct{})
		time.AfterFunc(delay, t.callFunction)
	} else {
		t.take(t.read(TokenRequest{}))
	}
}

func (t *tokens) callFunction() {
	var request TokenRequest
	t.mu.Lock()
	isRefused := t.refused == t.latest
	if isRefused {
		request.Refused = t.latest.text
	}
	t.mu.Unlock()
	text, err := "", invalid("expected a token, but its function did not return")
	defer func() {
		// In this goroutine, the program could not recover it.
		if panicked := recover(); panicked != nil {
			err = fmt.Errorf("%w: %v", err, panicked)
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		t.take(text, err)
		if isRefused && err == nil {
			t.refused, t.answeredAt = nil, time.Now()
		}
		close(t.renewal)
		t.renewal = nil
	}()
	text, err = t.read(request)
}

// take needs the lock.
func (t *tokens) take(text string, err error) {
	if err == nil && text != t.latest.text {
		t.latest = &bearer{text, time.Now()}
	} else if err != nil && !t.failing {
		cmp.Or(t.logger, slog.Default()).Warn("the last credentials stay in use", "error", err)
	}
	t.failing = err != nil
}

// isLate reports whether a worker that has worked waits this error out.
func (t *tokens) isLate(err error) bool { return t.canChange && Reason(err) == "UNAUTHENTICATED" }

// An admission says whether the server has let a worker in. From then on, the worker waits out a token that is late. Only its
// receives use it, one at a time.
type admission struct {
	admitted, warned bool
	denied           *bearer
}

func (a *admission) onAccepted(log *slog.Logger) {
	if a.warned {
		log.Warn("ticketrail: the worker's token is accepted again")
	}
	*a = admission{admitted: true}
}

func (a *admission) outlasts(log *slog.Logger, refusal *Error, token *bearer, isLatest bool) bool {
	if refusal.Reason == "PERMISSION_DENIED" {
		// That also ends a long poll whose token was revoked meanwhile. A repeat tells the two apart.
		isFirst := token != a.denied
		a.admitted, a.denied = true, token
		return isFirst
	}
	if a.admitted && isLatest && !a.warned {
		a.warned = true
		log.Warn("ticketrail: the worker's token is refused, so it waits for a new one", "error", refusal.Text)
	}
	return a.admitted
}
