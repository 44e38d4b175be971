package ticketrail

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

const (
	// How long a slot rests after a dependency was unavailable, unless a breaker slows the worker down.
	restTime = time.Second
	// After this many unavailable results in a row, the whole dependency is taken to be down, and not just a few keys.
	allDownFrom = 20
	// How long a leased message waits for a connection before it is given back.
	connectionWait = time.Second
)

// A job is one delivery, from its arrival to its settlement.
type job struct {
	worker                  *worker
	id, sagaID, traceParent string
	task                    *Task // belongs to the handler
	body                    []byte
	token                   []byte
	keepsSlot               bool // until it is settled: its queue has limits, or its saga's next step must precede new ones
	counted                 bool // a limit counts the lease, so it lasts as long as the handler runs
	holdsKey                bool // the verdict unavailable holds the message's key
	hasDependency           bool
	queue                   string
	firstEnqueuedAt         time.Time
	outboxRow               string // its UUID
	saga                    *wire.SagaDelivery
	progress                *progress

	ctx         context.Context
	cancel      context.CancelCauseFunc // of the handler
	connected   chan struct{}           // closed once it may hold a connection; nil if it needs none, or the pool has no limit
	pastTimeout atomic.Bool             // other workers of the pool read it

	// The worker's lock guards the rest.
	lease
	progressSender
	verdict   *wire.Settlement // set once
	decidedAt time.Time
	late      error // replaces the result of a handler that has kept its lease past the timeout
	begun     bool
	outlives  bool // its lease is kept although the worker ends
	// A slot is freed when the handler has returned and, with keepsSlot, the message is settled.
	returned, settled bool
}

func (w *worker) newJob(delivery *wire.Delivery, leasedAt time.Time) *job {
	outboxRow := takeRow(delivery.Message)
	j := &job{
		outboxRow: outboxRow, saga: delivery.Saga,
		worker: w, id: delivery.Message.GetId(), task: newTask(delivery, w.client.bodies), body: delivery.Message.GetBody(),
		sagaID: delivery.Saga.GetSaga().GetId(), traceParent: delivery.Message.GetHeaders()[traceParent],
		token: delivery.LeaseToken, keepsSlot: delivery.Limited || delivery.Saga != nil,
		counted: delivery.GetLeaseCounted(), holdsKey: delivery.HoldsKey,
		hasDependency: delivery.Limited && !delivery.OwnLimitsOnly,
		queue:         delivery.Message.GetQueue(), progress: &progress{bodies: w.client.bodies},
		firstEnqueuedAt: cmp.Or(delivery.FirstEnqueuedAt, delivery.Message.GetEnqueuedAt()).AsTime(),
	}
	j.task.progress = j.progress
	j.ctx, j.cancel = context.WithCancelCause(w.handling)
	j.renew(leasedAt, delivery.LeaseRemaining.AsDuration())
	return j
}

// run calls the handler, and passes its verdict on.
func (j *job) run() {
	w := j.worker
	defer w.update(func() {
		if j.returned = true; j.settled || !j.keepsSlot {
			w.busy--
		}
	})
	defer j.cancel(nil)
	var done outcome
	err := errExited
	// This is deferred so that it also runs after runtime.Goexit.
	defer func() { j.conclude(done, err) }()
	mayBegin := true
	if j.connected != nil {
		defer w.connections.giveBack(j)
		// This waits only if another worker has taken the free connections during the receive.
		select {
		case <-j.connected:
		case <-time.After(connectionWait):
			mayBegin = false
		case <-j.ctx.Done():
		case <-w.running.Done():
		}
	}
	w.mu.Lock()
	j.begun = mayBegin && w.running.Err() == nil && j.ctx.Err() == nil
	w.mu.Unlock()
	applied := w.client.hooks
	if j.saga.GetCheck() {
		// A hook that drops an error would turn a refusal into proof.
		applied = &hooks{}
	}
	if j.begun {
		done, err = applied.aroundHandler(j.ctx, j.task, func(ctx context.Context) (outcome, error) { return w.handle(ctx, j) })
	}
}

// conclude makes a handler's result the verdict, and lets the slot rest if need be.
func (j *job) conclude(done outcome, err error) {
	w := j.worker
	w.mu.Lock()
	late, withdrawn := j.late, j.isWithdrawn(time.Now())
	w.mu.Unlock()
	unavailable := false
	switch {
	case withdrawn:
		j.decide(release(), nil)
		return
	case late != nil:
		unavailable = j.fail(late) == kindUnavailable
	case err == nil:
		j.decide(ack(done.output), done.commit)
	case !j.begun || j.ctx.Err() != nil:
		j.decide(release(), nil)
		return
	default:
		unavailable = j.fail(err) == kindUnavailable
	}
	w.mu.Lock()
	if w.unavailableInARow++; !unavailable {
		w.unavailableInARow = 0
	}
	onlyItsKey := j.holdsKey && w.unavailableInARow < allDownFrom
	w.mu.Unlock()
	if unavailable && !onlyItsKey && j.restsAfterHold() {
		sleep(w.running, restTime)
	}
}

// restsAfterHold is false if a breaker slows the worker down, and with a server for tests, whose clock could not skip the rest.
func (j *job) restsAfterHold() bool {
	return !j.hasDependency && !j.worker.client.forTests && j.saga.GetSkipped().AsDuration() == 0
}

var errExited = errors.New("the handler's goroutine exited")

// The codes of the SDK's own failures. No handler has chosen them, so they are logged as warnings.
var sdkFailureCodes = map[string]bool{
	"DECODE": true, "OUTPUT": true, "COMMIT": true, "ROLLED_BACK": true, "NO_SAGA": true, "NO_HANDLER": true,
}

// fail makes an error the verdict, and logs it.
func (j *job) fail(err error) failureKind {
	f := describe(err)
	if j.decide(f.settlement(), nil) {
		j.logFailure(f)
	}
	return f.kind
}

func (j *job) logFailure(f failure) {
	level, attributes := slog.LevelDebug, []any{"queue", j.queue, "id", j.id, "code", f.code, "error", f.text}
	attributes = append(attributes, j.logFields()...)
	if panicked, ok := f.cause.(*panicError); ok {
		level, attributes = slog.LevelError, append(attributes, "stack", string(panicked.stack))
	} else if f.kind == kindUnavailable || f.kind == kindRetry || sdkFailureCodes[f.code] {
		level = slog.LevelWarn
	}
	j.worker.client.log().Log(j.ctx, level, "ticketrail: a handler failed", attributes...)
}

// logFields returns the ids that lead to the message, its saga and its trace.
func (j *job) logFields() []any {
	fields := []any{"message_id", j.id}
	if j.sagaID != "" {
		fields = append(fields, "saga_id", j.sagaID)
	}
	if parts := strings.Split(j.traceParent, "-"); len(parts) > 1 {
		fields = append(fields, "trace_id", parts[1])
	}
	return fields
}

// decide sends a verdict, unless the job has one already or is over, and reports whether it does.
func (j *job) decide(verdict *wire.Settlement, commit *wire.CommitRequest) bool {
	w := j.worker
	j.fillIn(verdict)
	w.mu.Lock()
	isFirst := j.verdict == nil && !j.settled
	if isFirst {
		j.verdict, j.decidedAt = verdict, time.Now()
	}
	w.mu.Unlock()
	switch {
	case !isFirst:
	case commit != nil:
		go w.settleWithCommit(j, commit)
	case verdict.GetUnavailable().GetDependency() != "":
		// The name may be too long, for which the server would refuse a whole batch.
		go w.settleAlone(j, verdict)
	default:
		select {
		case w.verdicts <- j:
		case <-w.alive.Done():
		}
	}
	return isFirst
}

// fillIn adds the lease token to a verdict, and the latest progress if the message may come again.
func (j *job) fillIn(verdict *wire.Settlement) {
	verdict.LeaseToken = j.token
	switch progress := j.progress.value(); verdict := verdict.Verdict.(type) {
	case *wire.Settlement_Retry:
		verdict.Retry.Progress = progress
	case *wire.Settlement_Reject:
		verdict.Reject.Progress = progress
	case *wire.Settlement_Unavailable:
		verdict.Unavailable.Progress = progress
	case *wire.Settlement_Release:
		verdict.Release.Progress = progress
	}
}

// end forgets a job whose message is settled or lost. The worker's lock must be held.
func (j *job) end() {
	if j.settled {
		return
	}
	j.settled = true
	delete(j.worker.jobs, j)
	if j.returned && j.keepsSlot {
		j.worker.busy--
	}
}

func timedOut(timeout time.Duration) *TaskError {
	return Retry("TIMEOUT", fmt.Errorf("expected the handler to end within %v, but it did not", timeout))
}

// timed runs a plain handler under the worker's timeout, if there is one.
func (j *job) timed(ctx context.Context, until deadline, handle boundHandler) (outcome, error) {
	timeout := j.worker.timeout
	if timeout == 0 {
		return unlessStopped(ctx, handle)
	}
	// Without a breaker, nothing would ever end the holds of a message that always hangs.
	overdue := timedOut(timeout)
	if j.hasDependency {
		overdue = Unavailable(overdue)
	}
	return within(ctx, j, until(), overdue, handle)
}

// within runs a handler under a deadline. At the deadline, overdue becomes the job's verdict, although the handler may go on.
// With a counted lease, the verdict waits until the handler returns.
func within[T any](
	ctx context.Context, j *job, deadline time.Time, overdue error, handle func(context.Context) (T, error),
) (result T, err error) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	returned, noted := make(chan struct{}), make(chan struct{})
	expiry := time.AfterFunc(time.Until(deadline), func() { defer close(noted); j.whileOverdue(overdue, returned) })
	defer func() {
		expired := !expiry.Stop()
		close(returned)
		if expired {
			// A job that still counted as overdue after its end would free its slot twice.
			<-noted
		}
		stoppedFirst := ctx.Err() == context.Canceled && j.ctx.Err() != nil
		if j.counted && !stoppedFirst && !time.Now().Before(deadline) {
			j.worker.update(func() { j.late = overdue })
		}
	}()
	result, err = unlessStopped(ctx, handle)
	if err != nil && !time.Now().Before(deadline) {
		err = overdue
	}
	return result, err
}

// unlessStopped runs a handler, unless it has been told to stop. If it is told meanwhile, it fails even if it returns no error,
// because its work may be unfinished.
func unlessStopped[T any](ctx context.Context, handle func(context.Context) (T, error)) (result T, err error) {
	if err = ctx.Err(); err == nil {
		result, err = handle(ctx)
	}
	return result, cmp.Or(err, ctx.Err())
}

// whileOverdue runs from a handler's deadline until it has returned.
func (j *job) whileOverdue(overdue error, returned <-chan struct{}) {
	w := j.worker
	w.update(func() { w.overdue++; j.pastTimeout.Store(true) })
	defer w.update(func() { w.overdue--; j.pastTimeout.Store(false) })
	switch {
	case j.counted:
		w.update(func() {
			j.overdue = true
			// A handler that was told to stop before its timeout counts no failure.
			if j.ctx.Err() == nil {
				j.late = overdue
			}
		})
		if staysOpen(returned, graceTime) {
			w.client.log().Warn("ticketrail: a handler is still running after its timeout, and keeps its lease until it returns; "+
				"WithMaxOverdue lets other messages use its slot", append(j.logFields(), "queue", j.queue)...)
		}
		if staysOpen(returned, w.hungAfter()-graceTime) {
			w.update(func() { w.hungCounted++ })
			defer w.update(func() { w.hungCounted-- })
		}
	case j.ctx.Err() != nil:
		j.decide(release(), nil)
	default:
		j.fail(overdue)
	}
	<-returned
}

// staysOpen reports whether done is still open after the wait.
func staysOpen(done <-chan struct{}, wait time.Duration) bool {
	select {
	case <-done:
		return false
	case <-time.After(wait):
		return true
	}
}
