package ticketrail

import (
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// A worker that cannot settle logs a warning after warnAfter, and repeats it at most once in warnEvery.
const (
	warnAfter = 3 * time.Second
	warnEvery = 30 * time.Second
)

// sendVerdicts sends the verdicts in batches. A batch has those that came while the last one was on its way.
func (w *worker) sendVerdicts() {
	var next *job // begins the next batch
	for {
		if next == nil {
			select {
			case next = <-w.verdicts:
			case <-w.alive.Done():
				return
			}
			if w.concurrency > 1 {
				time.Sleep(linger)
			}
		}
		var batch []*job
		for size := 0; next != nil && len(batch) < maxBatch; {
			if size += proto.Size(next.verdict) + itemFraming; size > maxMergedBytes && len(batch) > 0 {
				break
			}
			batch = append(batch, next)
			select {
			case next = <-w.verdicts:
			default:
				next = nil
			}
		}
		w.settleBatch(batch)
	}
}

// settleBatch ends each of the jobs. It tries for as long as their leases last. A verdict cannot take effect twice, not even
// under a new request id, because the first time ends the lease.
func (w *worker) settleBatch(jobs []*job) {
	for len(jobs) > 0 {
		verdicts := make([]*wire.Settlement, len(jobs))
		for i, j := range jobs {
			verdicts[i] = j.verdict
		}
		results, err := w.settleCall(jobs[0], verdicts, true)
		if err != nil && !isTransient(err) {
			// One verdict may have caused the refusal of all.
			for _, j := range jobs {
				go w.settleAlone(j, j.verdict)
			}
			return
		}
		var again, done []*job
		for i, j := range jobs {
			failed := err
			if err == nil && results[i].GetError() != nil {
				failed = fromItem(results[i].GetError())
			}
			switch {
			case failed == nil:
				done = append(done, j)
			case err == nil && Reason(failed) == "RATE_LIMITED":
				again = append(again, j)
			case !w.worthRetrying(j, failed):
				w.finish(j, failed)
			case err == nil:
				// Retried in this batch, it would hold up the verdicts behind it.
				go w.settleAlone(j, j.verdict)
			default:
				again = append(again, j)
			}
		}
		w.update(func() {
			for _, j := range done {
				j.end()
			}
		})
		if len(again) == len(jobs) {
			sleep(w.alive, keepEvery)
		}
		jobs = again
	}
}

// settleAlone sends a verdict in a request of its own. If the name of its dependency is refused, it sends it without one.
func (w *worker) settleAlone(j *job, verdict *wire.Settlement) {
	j.fillIn(verdict)
	for {
		results, err := w.settleCall(j, []*wire.Settlement{verdict}, false)
		if err == nil && results[0].GetError() != nil {
			err = fromItem(results[0].GetError())
		}
		if held := verdict.GetUnavailable(); held.GetDependency() != "" && Reason(err) == "INVALID" {
			verdict = proto.CloneOf(verdict)
			verdict.GetUnavailable().Dependency = ""
		} else if w.worthRetrying(j, err) {
			w.cannotSettle(j, err)
			sleep(w.alive, keepEvery)
		} else {
			w.finish(j, err)
			return
		}
	}
}

// settleWithCommit acks a message together with other changes. If they are refused, the message is retried, unless
// they can never succeed.
func (w *worker) settleWithCommit(j *job, commit *wire.CommitRequest) {
	commit.Settle = slices.Concat([]*wire.Settlement{j.verdict}, commit.Settle)
	ctx := w.committing
	w.mu.Lock()
	if j.outlives {
		ctx = w.alive
	}
	w.mu.Unlock()
	for {
		_, err := w.client.commit(ctx, commit)
		refusal, wasSent := errors.AsType[*Error](err)
		switch {
		case err != nil && ctx.Err() != nil:
			w.settleAlone(j, release())
		case !errors.Is(err, ErrRefused) && w.worthRetrying(j, err), w.client.routes.token.isLate(err):
			w.cannotSettle(j, err)
			sleep(w.alive, keepEvery)
			continue
		case err == nil, Reason(err) == "LEASE_LOST", isTransient(err) && !errors.Is(err, ErrRefused):
			w.finish(j, err)
		case !wasSent:
			// The request cannot be encoded.
			w.failCommit(j, afterWork("COMMIT", err, j.sagaID != ""))
		case refusal.Reason == "INVALID":
			w.failCommit(j, afterWork("COMMIT", errors.New(refusal.Text), j.sagaID != ""))
		case refusal.Reason != "":
			w.client.log().Warn("ticketrail: the commit of a handler was refused", "id", j.id, "error", err)
			w.settleAlone(j, describe(Retry(refusal.Reason, errors.New(refusal.Text))).settlement())
		default:
			w.failCommit(j, Retry("COMMIT", err))
		}
		return
	}
}

// failCommit logs a failure, and sends it in place of the job's ack.
func (w *worker) failCommit(j *job, err *TaskError) {
	f := describe(err)
	j.logFailure(f)
	w.settleAlone(j, f.settlement())
}

func (w *worker) settleCall(oldest *job, settlements []*wire.Settlement, divisible bool) ([]*wire.SettleResult, error) {
	in, out := &wire.SettleRequest{RequestId: newRequestID(), Settlements: settlements}, &wire.SettleResponse{}
	r := &request{method: wire.MethodSettle, in: in, out: out, id: in.RequestId, timeout: defaultCallTimeout, divisible: divisible}
	r.failed = func(err *Error) {
		if !err.final {
			// A copy, because the call goes on to modify err.
			w.cannotSettle(oldest, errors.New(err.Error()))
		}
	}
	if err := w.client.do(w.alive, r); err != nil {
		return nil, err
	}
	if len(out.Results) != len(settlements) {
		return nil, unexpected("a result for each settlement")
	}
	return out.Results, nil
}

// cannotSettle notes a failure after which the job's verdict is sent again.
func (w *worker) cannotSettle(j *job, err error) {
	w.mu.Lock()
	w.settleFailure = err
	isDue := !j.settled && time.Since(j.decidedAt) >= warnAfter && time.Since(w.settleWarnedAt) >= warnEvery
	if isDue {
		w.settleWarnedAt = time.Now()
	}
	w.mu.Unlock()
	if isDue {
		w.client.log().Warn("ticketrail: the worker cannot settle, and keeps trying", "queue", j.queue, "error", err)
	}
}

// worthRetrying reports whether to send a verdict again. The cluster's lease clock stands still in an outage, so a verdict
// without an answer is sent even after its lease seems to be over, until the worker stops.
func (w *worker) worthRetrying(j *job, err error) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	isOutage := !errors.Is(err, ErrRefused) && Reason(err) != "UPGRADING"
	return isTransient(err) && w.alive.Err() == nil && (time.Now().Before(j.ends) || isOutage && w.running.Err() == nil)
}

// finish ends a job, and logs why its verdict did not take effect.
func (w *worker) finish(j *job, err error) {
	if err != nil && w.alive.Err() == nil {
		w.client.log().Warn("ticketrail: a message is not settled, and may be delivered again", "id", j.id, "error", err)
	}
	w.update(func() {
		if Reason(err) != "LEASE_LOST" || !j.overdue || j.final || j.verdict.GetAck() == nil {
			j.end()
			return
		}
		// The ack came too late for its saga, but the lease still takes a slot of its limit.
		j.final = true
		go w.settleAlone(j, release())
	})
}
