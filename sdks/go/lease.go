package ticketrail

import (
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
		var due []extension
		now := time.Now()
		w.mu.Lock()
		// The state also depends on the other workers of its pool.
		if w.report(); w.isHung() {
			w.stop(ErrStalled)
		}
		for j := range w.jobs {
			// The cluster's clock stands still while it has no leader. So the lease may be alive, and is still extended.
			if now.After(j.ends) {
				j.cancel(ErrLeaseLost)
			}
			if j.final {
				continue
			}
			if progress := j.dueProgress(now); progress != nil || now.After(j.extendAt) {
				// The next extension does not wait for the answer to this one, which may be lost.
				j.extendAt = now.Add(j.third)
				due = append(due, extension{j, progress})
			}
		}
		w.mu.Unlock()
		for len(due) > 0 {
			count := 0
			for size := 0; count < min(len(due), maxBatch); count++ {
				if size += due[count].size(); size > maxMergedBytes && count > 0 {
					break
				}
			}
			go w.extend(due[:count])
			due = due[count:]
		}
	}
}

// An extension is a job whose lease is to be extended, and the progress to send with that, if any.
type extension struct {
	*job
	newProgress *[]byte
}

// size returns the most bytes that it takes in a request.
func (e extension) size() int {
	if e.newProgress == nil {
		return len(e.token) + itemFraming
	}
	return len(e.token) + len(*e.newProgress) + itemFraming
}

func (w *worker) extend(jobs []extension) {
	in, out := &wire.ExtendRequest{RequestId: newRequestID(), Extensions: make([]*wire.Extension, len(jobs))}, &wire.ExtendResponse{}
	for i, j := range jobs {
		in.Extensions[i] = &wire.Extension{LeaseToken: j.token, Lease: optionalDuration(w.lease)}
		if j.newProgress != nil {
			in.Extensions[i].Progress = *j.newProgress
		}
	}
	// A repeat may get the outcome of the first attempt, so the new leases count from that.
	sentAt := time.Now()
	r := &request{method: wire.MethodExtend, in: in, out: out, id: in.RequestId, timeout: 2 * attemptTimeout, divisible: true}
	err := w.client.do(w.alive, r)
	if refused := err != nil && !isTransient(err); refused && len(jobs) > 1 {
		// One extension may have caused the refusal of all.
		go w.extend(jobs[:len(jobs)/2])
		go w.extend(jobs[len(jobs)/2:])
		return
	} else if j := jobs[0]; refused && j.newProgress != nil {
		// A progress that is refused must not cost the lease.
		w.update(func() { j.progressAnswered(j.newProgress, false) })
		w.extend([]extension{{job: j.job}})
		return
	}
	var lost []string
	w.update(func() {
		for i, j := range jobs {
			var result *wire.ExtendResult
			if err == nil && len(out.Results) == len(jobs) {
				result = out.Results[i]
			}
			if j.newProgress != nil {
				j.progressAnswered(j.newProgress, result.GetExtended() != nil)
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
