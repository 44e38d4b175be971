package ticketrail

import (
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

const maxBatchBytes = 1 << 20

// sendVerdicts sends the verdicts in batches. A batch has those that came while the last one was on its way.
func (w *worker) sendVerdicts() {
	for {
		var batch []*job
		select {
		case j := <-w.verdicts:
			batch = append(batch, j)
		case <-w.alive.Done():
			return
		}
		if w.concurrency > 1 {
			time.Sleep(linger)
		}
	fill:
		for size := proto.Size(batch[0].verdict); len(batch) < maxBatch && size < maxBatchBytes; {
			select {
			case j := <-w.verdicts:
				batch, size = append(batch, j), size+proto.Size(j.verdict)
			default:
				break fill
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
		results, err := w.settleCall(verdicts, defaultCallTimeout)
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
			if failed == nil {
				done = append(done, j)
			} else if Reason(failed) == "RATE_LIMITED" && err == nil || w.worthRetrying(j, failed) {
				again = append(again, j)
			} else {
				w.finish(j, failed)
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

// settleAlone sends a verdict in a request of its own. If that is refused, it sends a plainer one.
func (w *worker) settleAlone(j *job, verdict *wire.Settlement) {
	j.fillIn(verdict)
	for {
		results, err := w.settleCall([]*wire.Settlement{verdict}, defaultCallTimeout)
		if err == nil && results[0].GetError() != nil {
			err = fromItem(results[0].GetError())
		}
		reason := Reason(err)
		if plain := plainer(verdict); plain != nil && (reason == "UPGRADING" || reason == "INVALID") {
			verdict = plain
			j.fillIn(verdict)
		} else if w.worthRetrying(j, err) {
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
	for {
		_, err := w.client.commit(w.committing, commit)
		var refusal *Error
		switch {
		case err != nil && w.committing.Err() != nil:
			w.settleAlone(j, release())
		case !errors.Is(err, ErrRefused) && w.worthRetrying(j, err):
			sleep(w.alive, keepEvery)
			continue
		case err == nil, Reason(err) == "LEASE_LOST", isTransient(err) && !errors.Is(err, ErrRefused):
			w.finish(j, err)
		case !errors.As(err, &refusal):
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

func (w *worker) settleCall(settlements []*wire.Settlement, timeout time.Duration) ([]*wire.SettleResult, error) {
	in, out := &wire.SettleRequest{RequestId: newRequestID(), Settlements: settlements}, &wire.SettleResponse{}
	r := &request{method: wire.MethodSettle, in: in, out: out, id: in.RequestId, timeout: timeout}
	if err := w.client.do(w.alive, r); err != nil {
		return nil, err
	}
	if len(out.Results) != len(settlements) {
		return nil, unexpected("a result for each settlement")
	}
	return out.Results, nil
}

func (w *worker) worthRetrying(j *job, err error) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return isTransient(err) && w.alive.Err() == nil && time.Now().Before(j.ends)
}

// finish ends a job, and logs why its verdict did not take effect.
func (w *worker) finish(j *job, err error) {
	if err != nil && w.alive.Err() == nil {
		w.client.log().Warn("ticketrail: a message is not settled, and may be delivered again", "id", j.id, "error", err)
	}
	w.update(j.end)
}
