package ticketrail

import (
	"slices"
	"time"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

const (
	// How often the keeper looks at the leases. All that are due then share a request.
	keepEvery = 100 * time.Millisecond
	// What is left of a lease at most once the server refuses to extend it.
	lastMinute = time.Minute
)

// A lease is counted on the monotonic clock, from before the server granted it. So it never seems longer than it is.
type lease struct {
	ends     time.Time
	extendAt time.Time
	third    time.Duration
	final    bool // it cannot be extended any more
}

func (l *lease) renew(from time.Time, remaining time.Duration) {
	// Answers may overtake each other.
	if ends := from.Add(remaining); ends.After(l.ends) {
		l.ends, l.third, l.extendAt = ends, remaining/3, from.Add(remaining/3)
	}
}

// keepLeases extends the lease of each job until it is settled.
func (w *worker) keepLeases() {
	ticker := time.NewTicker(keepEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-w.alive.Done():
			return
		}
		var due []*job
		now := time.Now()
		w.mu.Lock()
		if w.isHung() {
			w.stop(ErrStalled)
		}
		for j := range w.jobs {
			// The cluster's clock stands still while it has no leader. So the lease may be alive, and is still extended.
			if now.After(j.ends) {
				j.cancel(ErrLeaseLost)
			}
			if !j.final && now.After(j.extendAt) {
				// The next extension does not wait for the answer to this one, which may be lost.
				j.extendAt = now.Add(j.third)
				due = append(due, j)
			}
		}
		w.mu.Unlock()
		for batch := range slices.Chunk(due, maxBatch) {
			go w.extend(batch)
		}
	}
}

func (w *worker) extend(jobs []*job) {
	more := &wire.Settlement_Extend{Extend: &wire.Extend{Lease: optionalDuration(w.lease)}}
	extensions := make([]*wire.Settlement, len(jobs))
	for i, j := range jobs {
		extensions[i] = &wire.Settlement{LeaseToken: j.token, Verdict: more}
	}
	// A repeat may get the outcome of the first attempt, so the new leases count from that.
	sentAt := time.Now()
	results, err := w.settleCall(extensions, 2*attemptTimeout)
	var lost []string
	w.update(func() {
		for i, j := range jobs {
			var result *wire.SettleResult
			if err == nil {
				result = results[i]
			}
			switch reason := result.GetError().GetReason(); {
			case result.GetExtended() != nil:
				j.renew(sentAt, result.GetExtended().LeaseRemaining.AsDuration())
			case reason == "LEASE_LOST":
				// If there is a verdict, it has probably overtaken the extension. Its own answer ends the job.
				if j.final = true; j.verdict == nil && !j.settled {
					lost = append(lost, j.id)
					j.cancel(ErrLeaseLost)
					j.end()
				}
			case reason == "SAGA_CANCELLING" || reason == "STEP_OVERDUE":
				if j.final = true; time.Until(j.ends) > lastMinute {
					j.ends = time.Now().Add(lastMinute)
				}
			default:
				j.extendAt = time.Now().Add(min(j.third, backoffCap))
			}
		}
	})
	for _, id := range lost {
		w.client.log().Warn("ticketrail: a lease is lost; another worker may have the message", "id", id)
	}
}
