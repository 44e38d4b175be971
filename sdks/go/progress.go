package ticketrail

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"time"
)

const (
	maxProgressBytes = 1 << 10
	// How long a new progress waits for its request. Later ones replace it meanwhile, and a short job needs none.
	progressDelay = 800 * time.Millisecond
)

// ReportProgress reports how far the work has come: a value of at most 1 KiB, encoded like an output. It does not wait, and any
// goroutine may call it. The worker sends the latest value within about a second, and with a failure or a release. Later
// attempts find it in the field Progress.
//
// A handler can return the error as it is. It asks for a retry with the code PROGRESS.
func (t *Task) ReportProgress(value any) error {
	p := t.progress
	if p == nil {
		// A test has made the task.
		p = &progress{}
	}
	encoded, err := p.bodies.encodeOutput(value)
	if err != nil {
		return Retry("PROGRESS", err)
	}
	if len(encoded) == 0 || len(encoded) > maxProgressBytes {
		return Retry("PROGRESS", fmt.Errorf("expected a progress of 1 to %d bytes, but got %d", maxProgressBytes, len(encoded)))
	}
	// The handler may reuse its buffer.
	encoded = bytes.Clone(encoded)
	p.latest.Store(&encoded)
	return nil
}

// progress is what one attempt has reported.
type progress struct {
	bodies bodies
	latest atomic.Pointer[[]byte]
}

func (p *progress) value() []byte {
	if latest := p.latest.Load(); latest != nil {
		return *latest
	}
	return nil
}

// A progressSender decides which extensions of a lease carry a progress. The worker's lock guards it.
type progressSender struct {
	arrived  *[]byte   // what the server has
	dueAt    time.Time // zero: nothing waits
	underway bool      // with only one at a time, an older one cannot overtake a newer one
}

// dueProgress returns the progress to send now, or nil. Its answer must go to progressAnswered.
func (j *job) dueProgress(now time.Time) *[]byte {
	latest := j.progress.latest.Load()
	if latest == j.arrived || j.underway || j.verdict != nil {
		return nil
	}
	if j.dueAt.IsZero() {
		j.dueAt = now.Add(progressDelay)
	}
	if now.Before(j.dueAt) {
		return nil
	}
	j.dueAt, j.underway = time.Time{}, true
	return latest
}

func (s *progressSender) progressAnswered(sent *[]byte, arrived bool) {
	if s.underway = false; arrived {
		s.arrived = sent
	}
}
