package ticketrail

import (
	"maps"
	"sync"
	"time"
)

// An Inbox keeps a [Participant]'s record of each step. It is a [MemoryInbox] or a [PostgresInbox].
type Inbox interface {
	// change changes the record under a key in one atomic step. All workers get the time from the inbox's clock.
	change(key string, apply func(r *record, now time.Time)) error
}

// How long PostgreSQL keeps the records of a saga: a month longer than its longest deadline.
const longestKept = 400 * 24 * time.Hour

// The states of a record, as the table has them.
const (
	stateNew     = "new"
	stateBegun   = "begun"   // a call may have had an effect
	stateFailed  = "failed"  // it certainly had none
	stateDone    = "done"    // it had one
	stateUndoing = "undoing" // an undo has begun, and all calls are refused
	stateUndone  = "undone"
)

// A record is what an inbox knows of one step of one saga.
type record struct {
	state     string
	repeated  bool   // begun: an earlier call had begun too, and did not end
	epoch     int64  // how many attempts have begun
	result    []byte // done, undoing: what the worker told the saga; nil if the call did not end
	since     time.Time
	changedAt time.Time
}

func (r *record) nextEpoch(receiveCount int) int64 { return max(r.epoch+1, int64(receiveCount)) }

// begin leaves the state begun if the step may be called.
func (r *record) begin(receiveCount int, now time.Time) {
	if r.state == stateNew || r.state == stateFailed || r.state == stateBegun {
		*r = record{state: stateBegun, repeated: r.state == stateBegun, epoch: r.nextEpoch(receiveCount), changedAt: now}
	}
}

// succeed records that a call took effect. The first result counts.
func (r *record) succeed(result []byte, now time.Time) {
	switch {
	case r.state == stateNew || r.state == stateFailed || r.state == stateBegun:
		*r = record{state: stateDone, epoch: max(r.epoch, 1), result: result, changedAt: now}
	case r.state == stateUndoing && r.result == nil:
		// Now it is known that there is something to undo.
		r.result, r.changedAt = result, now
	}
}

// fail records that the call with this epoch had no effect, unless another call may have had one.
func (r *record) fail(epoch int64, now time.Time) {
	if r.state == stateNew || r.state == stateBegun && !r.repeated && r.epoch == epoch {
		*r = record{state: stateFailed, epoch: epoch, changedAt: now}
	}
}

// beginUndo bars all further calls. It leaves the state undoing if there may be something to undo.
func (r *record) beginUndo(receiveCount int, now time.Time) {
	next := record{state: stateUndoing, epoch: r.nextEpoch(receiveCount), result: r.result, since: now, changedAt: now}
	switch r.state {
	case stateNew, stateFailed, stateUndone:
		next.state = stateUndone
	case stateUndoing:
		next.since = r.since
	}
	*r = next
}

func (r *record) endUndo(now time.Time) {
	*r = record{state: stateUndone, epoch: max(r.epoch, 1), changedAt: now}
}

// A MemoryInbox is an [Inbox] for tests. It forgets everything when the process ends: a step may then have its effect twice,
// and its undo is skipped. It forgets a step 30 days after it has ended. The zero value is ready for use.
type MemoryInbox struct {
	mu      sync.Mutex
	records map[string]record
	sweepAt int
}

// NewMemoryInbox returns an empty inbox.
func NewMemoryInbox() *MemoryInbox { return &MemoryInbox{} }

func (m *MemoryInbox) change(key string, apply func(*record, time.Time)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if m.records == nil {
		m.records = map[string]record{}
	}
	if len(m.records) > m.sweepAt {
		maps.DeleteFunc(m.records, func(_ string, r record) bool {
			return r.state != stateBegun && r.state != stateUndoing && now.Sub(r.changedAt) > 30*24*time.Hour
		})
		m.sweepAt = 2 * len(m.records)
	}
	r, known := m.records[key]
	if !known {
		r.state = stateNew
	}
	apply(&r, now)
	m.records[key] = r
	return nil
}
