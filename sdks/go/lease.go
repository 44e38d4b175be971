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
	// The counted lease of a step is extended within 20 s, because a cancel cuts it to a minute without notice.
	stepInterval = 20*time.Second - keepEvery
)

// A lease is measured on the monotonic clock, from before the server granted it. So it never seems longer than it is.
type lease struct {
	ends     time.Time
	extendAt time.Time
	interval time.Duration // between two extensions
	final    bool          // it cannot be extended any more

	// Only a counted lease becomes overdue: at its handler's timeout, or when its saga refuses an extension.
	overdue, overdueSent bool
	withdrawnAt          time.Time // when that saga stops waiting for a result; zero without a refusal
}

func (l *lease) isWithdrawn(now time.Time) bool {
	return !l.withdrawnAt.IsZero() && now.After(l.withdrawnAt)
}

func (j *job) renew(from time.Time, remaining time.Duration) {
	interval := remaining / 3
	if j.counted && j.saga != nil {
		interval = min(interval, stepInterval)
	}
	// Answers may overtake each other.
	if ends := from.Add(remaining); ends.After(j.ends) {
		j.ends, j.interval, j.extendAt = ends, interval, from.Add(interval)
	}
}

// refusedBySaga gives the handler the rest of the lease, at most a minute. A counted lease is then extended as overdue, which a
// saga does not refuse.
func (j *job) refusedBySaga() {
	if j.final || !j.withdrawnAt.IsZero() {
		return // another answer has overtaken this one
	}
	if time.Until(j.ends) > lastMinute {
		j.ends = time.Now().Add(lastMinute)
	}
	if j.counted {
		j.overdue, j.withdrawnAt = true, j.ends
	} else {
		j.final = true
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
		// Handlers of other workers can stall this one, by holding all connections of their pool.
		if w.report(); w.isHung() {
			w.stop(ErrStalled)
		}
		for j := range w.jobs {
			// The cluster's clock stands still while it has no leader. So the lease may be alive, and is still extended.
			if now.After(j.ends) || j.isWithdrawn(now) {
				j.cancel(ErrLeaseLost)
			}
			if j.final {
				continue
			}
			if progress := j.dueProgress(now); progress != nil || now.After(j.extendAt) || j.overdue && !j.overdueSent {
				// The next extension does not wait for the answer to this one, which may be lost.
				j.extendAt, j.overdueSent = now.Add(j.interval), j.overdue
				due = append(due, extension{j, progress, j.overdue})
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
	asOverdue   bool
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
		in.Extensions[i] = &wire.Extension{LeaseToken: j.token, Lease: optionalDuration(w.lease), Overdue: j.asOverdue}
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
		w.extend([]extension{{job: j.job, asOverdue: j.asOverdue}})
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
				j.refusedBySaga()
			default:
				j.extendAt = time.Now().Add(min(j.interval, backoffCap))
			}
		}
	})
	for _, id := range lost {
		w.client.log().Warn("ticketrail: a lease is lost; another worker may have the message", "id", id)
	}
}
