package ticketrail

import (
	"errors"
	"time"
)

// A WorkerState says what a worker does, for a health check. See [WithStateListener].
type WorkerState string

// The states of a worker.
const (
	// WorkerWorking means that it receives and handles messages.
	WorkerWorking WorkerState = "working"
	// WorkerDisconnected means that its receives fail, and it keeps trying.
	WorkerDisconnected WorkerState = "disconnected"
	// WorkerStalled means that all its handlers, or all that hold its pool's connections, are past their timeout. One handler
	// is enough if a max_leased counts its lease, and it has been overdue for five timeouts and at least 5 s.
	WorkerStalled WorkerState = "stalled"
	// WorkerDraining means that it receives no more, and waits for its handlers.
	WorkerDraining WorkerState = "draining"
	// WorkerStopped means that it has ended.
	WorkerStopped WorkerState = "stopped"
)

// ErrStalled ends a worker whose handlers have all ignored their deadline, for five timeouts and at least 5 s.
var ErrStalled = errors.New("ticketrail: expected handlers that end at their timeout, but all of them hang")

// WithStateListener calls listener with the worker's state at its start, and with each change. It must not block.
func WithStateListener(listener func(WorkerState)) WorkerOption {
	return func(s *workerSettings) { s.listener = listener }
}

// health has the facts from which a worker's state follows. The worker's lock guards it.
type health struct {
	ending       WorkerState // empty, draining or stopped
	disconnected bool
	overdue      int       // handlers that are past their timeout
	hungCounted  int       // those of them that hang with a counted lease
	allOverdueAt time.Time // since when no handler can begin; zero if one can
	state        WorkerState
}

// report brings the state up to date. The worker's lock must be held, so that the listener gets the states in their order.
func (w *worker) report() {
	allOverdue := w.overdue >= w.concurrency+w.maxOverdue || w.connections.allOverdue()
	if !allOverdue {
		w.allOverdueAt = time.Time{}
	} else if w.allOverdueAt.IsZero() {
		w.allOverdueAt = time.Now()
	}
	state := WorkerWorking
	switch {
	case w.ending != "":
		state = w.ending
	case allOverdue, w.hungCounted > 0:
		state = WorkerStalled
	case w.disconnected:
		state = WorkerDisconnected
	}
	if state != w.state {
		w.state = state
		if w.listener != nil {
			w.listener(state)
		}
	}
}

// isHung reports that no slot can be expected to become free again. The worker's lock must be held.
func (w *worker) isHung() bool {
	return w.overdue > 0 && !w.allOverdueAt.IsZero() && time.Since(w.allOverdueAt) >= w.hungAfter()
}

// hungAfter returns how long a handler is overdue before it counts as hung.
func (w *worker) hungAfter() time.Duration { return max(5*w.timeout, 5*time.Second) }
