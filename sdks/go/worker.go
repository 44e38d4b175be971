package ticketrail

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

const (
	maxBatch    = 1000
	receiveWait = 10 * time.Second
	// For each slot, a worker holds at most this many messages that are not settled.
	heldPerSlot = 4
	// How long a request waits for more handlers to end, so that it carries more.
	linger = time.Millisecond
	// How long handlers have to return after the drain, and how long the last requests may take.
	graceTime = time.Second
	flushTime = 5 * time.Second
)

// Why a handler's context has ended, as [context.Cause] returns it. After a timeout, the cause is [context.DeadlineExceeded].
var (
	// ErrLeaseLost means that another worker may have the message, or that its saga has stopped waiting for it.
	ErrLeaseLost = errors.New("ticketrail: the lease is lost")
	// ErrStopped means that the worker is stopping, and the drain time is over.
	ErrStopped = errors.New("ticketrail: the worker has stopped")
)

// A WorkerOption is a setting for [Work], [WorkTx] or [NewParticipant].
type WorkerOption func(*workerSettings)

type workerSettings struct {
	concurrency           int
	maxOverdue            int
	lease, timeout, drain time.Duration
	name                  string
	listener              func(WorkerState)
	marks                 bool // the worker writes processed markers
	answersChecks         bool
	markerRetention       *time.Duration
	isolation             sql.IsolationLevel
	pool                  pool             // nil unless a handler runs in the inbox's transaction
	inTransaction         func(*Task) bool // whether this message's handler needs a connection of the pool
}

// WithConcurrency sets how many handlers run at a time, from 1 to 5,000. The default is 8.
func WithConcurrency(handlers int) WorkerOption {
	return func(s *workerSettings) { s.concurrency = handlers }
}

// WithMaxOverdue sets how many handlers that are past their timeout do not count towards the concurrency, from 0 to 5,000.
// The default is 0. They keep their counted leases and their database connections.
func WithMaxOverdue(handlers int) WorkerOption {
	return func(s *workerSettings) { s.maxOverdue = handlers }
}

// WithLease sets the lease, from 1 s to 12 h: how long a message waits after its worker has died. The worker extends it while
// the handler runs. The default is the queue's.
func WithLease(lease time.Duration) WorkerOption { return func(s *workerSettings) { s.lease = lease } }

// WithTimeout sets the deadline of each handler's context. When it passes, the message is retried with the code TIMEOUT, and
// the handler keeps its slot until it returns. If no handler does, the worker ends with [ErrStalled]. A lease that a max_leased
// counts is kept until the handler returns, and the message is retried only then.
//
// For [Work] the default is none; if the queue names a dependency, a timeout counts as [Unavailable]. For [WorkTx] and a
// [Participant] the default is 60 s, and a step must have no effect after it.
func WithTimeout(timeout time.Duration) WorkerOption {
	return func(s *workerSettings) { s.timeout = timeout }
}

// WithDrain sets how long running handlers may go on after the worker is asked to stop. The default is 20 s.
func WithDrain(drain time.Duration) WorkerOption { return func(s *workerSettings) { s.drain = drain } }

// WithName sets the worker's name in the history of messages. The default is the host's name and the process id.
func WithName(name string) WorkerOption { return func(s *workerSettings) { s.name = name } }

func (s *workerSettings) apply(options []WorkerOption) error {
	host, _ := os.Hostname()
	s.concurrency, s.drain, s.name = 8, 20*time.Second, cut(fmt.Sprintf("%s/%d", host, os.Getpid()), maxCodeBytes)
	for _, option := range options {
		option(s)
	}
	switch {
	case s.concurrency < 1 || s.concurrency > 5000:
		return invalid("expected a concurrency from 1 to 5000, but got %d", s.concurrency)
	case s.maxOverdue < 0 || s.maxOverdue > 5000:
		return invalid("expected WithMaxOverdue from 0 to 5000, but got %d", s.maxOverdue)
	case s.lease != 0 && (s.lease < time.Second || s.lease > 12*time.Hour):
		return invalid("expected a lease from 1s to 12h, but got %v", s.lease)
	case s.timeout < 0 || s.drain < 0:
		return invalid("expected a timeout and a drain time of 0 or more, but got %v and %v", s.timeout, s.drain)
	case s.markerRetention != nil && !s.marks:
		return invalid("expected WithMarkerRetention only for WorkTx, but this worker writes no markers")
	case s.markerRetention != nil && *s.markerRetention <= 0:
		return invalid("expected a time above 0 to keep markers for, but got %v", *s.markerRetention)
	}
	return checkIsolation(s.isolation)
}

// Work calls handler for each message of a queue, each time in a goroutine of its own, until ctx ends.
//
// If the handler returns no error, the message is acked with its output: nil, any value, a [Commit] or a [Result]. An error or a panic
// has the message retried; see [Permanent] and [Unavailable] for other verdicts. A body that cannot be decoded as a T is
// dead-lettered with the code DECODE.
//
// A handler's context has the values of ctx, but ends only with its timeout, with [ErrLeaseLost] or with [ErrStopped]. After
// that, its result does not count. With one of the last two, its message is released, and no failure is counted.
//
// When ctx ends, as with [os/signal.NotifyContext], Work stops gracefully and returns nil. That takes at most 6 s more than
// the drain time. It waits for a cluster that is unavailable, and returns an error only for a wrong setting, for the server's
// refusal, such as that of a wrong token, or for handlers that all hang. If a handler is still running then, and a max_leased
// counts its lease, that lease is kept until the handler returns or the client is closed.
func Work[T, O any](
	ctx context.Context, client *Client, queue string, handler func(context.Context, T, *Task) (O, error),
	options ...WorkerOption,
) error {
	var settings workerSettings
	if err := settings.apply(options); err != nil {
		return err
	}
	if settings.isolation != sql.LevelDefault {
		return invalid("expected WithIsolation only for handlers in the inbox's transaction, but Work has none; use WorkTx")
	}
	return runWorker(ctx, client, []string{queue}, settings, func(ctx context.Context, j *job) (outcome, error) {
		return j.timed(ctx, newDeadline(settings.timeout), func(ctx context.Context) (outcome, error) {
			return invoke(ctx, client, j.body, j.task, func(body T) (O, error) { return handler(ctx, body, j.task) })
		})
	})
}

// A worker receives messages, and runs a job for each.
type worker struct {
	workerSettings
	client      *Client
	queues      []string
	connections *connections
	admission   admission
	handle      func(context.Context, *job) (outcome, error)

	running    context.Context // ends when the worker is asked to stop
	stop       context.CancelCauseFunc
	handling   context.Context // ends with the drain
	committing context.Context // ends when commits that still wait are given up, and their messages released
	alive      context.Context // ends when the last requests are given up
	verdicts   chan *job
	changed    chan struct{} // wakes await when a slot or a connection is free, or a job has ended

	mu                sync.Mutex
	busy              int               // slots that are taken
	jobs              map[*job]struct{} // that are not settled
	unavailableInARow int
	settleFailure     error // why the latest attempt to settle failed
	settleWarnedAt    time.Time
	health
}

func runWorker(
	ctx context.Context, client *Client, queues []string, settings workerSettings,
	handle func(context.Context, *job) (outcome, error),
) error {
	running, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	handling, endDrain := context.WithCancelCause(context.WithoutCancel(ctx))
	defer endDrain(ErrStopped)
	alive, abandon := context.WithCancel(context.Background())
	committing, endCommits := context.WithCancel(alive)
	defer endCommits()
	w := &worker{
		workerSettings: settings, client: client, queues: queues, handle: handle,
		running: running, stop: stop, handling: handling, committing: committing, alive: alive,
		verdicts: make(chan *job, heldPerSlot*settings.concurrency+settings.maxOverdue),
		changed:  make(chan struct{}, 1), jobs: map[*job]struct{}{},
	}
	w.connections = joinPool(settings.pool, w)
	defer w.connections.leave(w)
	w.update(func() {})
	defer w.update(func() { w.ending = WorkerStopped })
	// With two senders, one request that hangs does not hold up all acks.
	var background sync.WaitGroup
	for _, loop := range []func(){w.keepLeases, w.sendVerdicts, w.sendVerdicts} {
		background.Go(loop)
	}
	defer func() {
		if len(w.held()) > 0 {
			go func() { w.awaitOutliving(); abandon() }()
			return
		}
		abandon()
		background.Wait()
	}()

	open, err := w.receive()
	stop(nil)
	w.update(func() { w.ending = WorkerDraining })
	drain := w.drain
	if context.Cause(running) == ErrStalled {
		drain, err = 0, ErrStalled
	}
	recovered := make(chan struct{})
	go func() { defer close(recovered); w.recoverReceive(open) }()
	if !w.await(alive, drain, func() bool { return w.busy == 0 && len(w.jobs) == 0 }) {
		endDrain(ErrStopped)
		w.await(alive, graceTime, func() bool { return w.busy == 0 })
	}
	flushed := time.Now().Add(flushTime)
	defer time.AfterFunc(flushTime-2*graceTime, endCommits).Stop()
	for _, j := range w.held() {
		w.update(func() { j.outlives = j.counted && j.begun && j.verdict == nil })
		if !j.outlives {
			j.decide(release(), nil)
		}
	}
	client.drained.Store(w, nil)
	context.AfterFunc(alive, func() { client.drained.Delete(w) })
	<-recovered
	w.flush(flushed)
	return err
}

// flush waits for the last settlements, and gives up those that are not answered by the deadline.
func (w *worker) flush(deadline time.Time) {
	var unsettled []*job
	var cause error
	if w.await(w.alive, time.Until(deadline), func() bool {
		unsettled, cause = unsettled[:0], w.settleFailure
		for j := range w.jobs {
			if !j.outlives || j.verdict != nil {
				unsettled = append(unsettled, j)
			}
		}
		return len(unsettled) == 0
	}) {
		return
	}
	w.client.log().Warn("ticketrail: the worker stops with messages that are not settled; they will be delivered again",
		"messages", len(unsettled), "error", cmp.Or(cause, context.DeadlineExceeded))
	for _, j := range unsettled {
		w.update(j.end)
	}
}

// receive starts jobs until the worker is asked to stop. It returns a request that may have leased messages, if there is one.
func (w *worker) receive() (open *request, _ error) {
	warned := false
	for w.running.Err() == nil {
		// After a receive without an answer, only the same request id gets the messages that it has leased.
		if open == nil {
			free := w.awaitSlots()
			if free == 0 {
				break
			}
			open = w.newReceive(free)
			open.failed = func(err *Error) {
				if !warned && !err.final && w.running.Err() == nil {
					warned = true
					w.update(func() { w.disconnected = true })
					w.client.log().Warn("ticketrail: the worker cannot receive, and keeps trying",
						"queue", w.queues[0], "error", err.Text)
				}
			}
		}
		err := w.client.do(w.running, open)
		if err == nil {
			w.admission.onAccepted(w.client.log())
			w.accept(open)
			open, warned = nil, false
			continue
		}
		if !isTransient(err) && !errors.Is(err, ErrUnknown) && !errors.Is(err, ErrUnavailable) {
			return nil, err
		}
		if !open.inDoubt || !isTransient(err) {
			open = nil
		}
		sleep(w.running, backoffCap)
	}
	return open, nil
}

func (w *worker) newReceive(messages int) *request {
	in := &wire.ReceiveRequest{
		RequestId: newRequestID(), Namespace: w.client.namespace, Queue: w.queues[0], MoreQueues: w.queues[1:],
		MaxMessages: uint32(messages), Lease: optionalDuration(w.lease), Worker: w.name,
		AnswersChecks: w.answersChecks,
	}
	wait := receiveWait
	if w.client.routes.token.canChange && !w.admission.admitted {
		// The first receive does not wait: its answer shows that the token is good, before that can expire.
		wait = 0
	}
	return &request{
		method: wire.MethodReceive, in: in, out: &wire.ReceiveResponse{}, id: in.RequestId,
		timeout: defaultCallTimeout, wait: wait, waitField: &in.Wait, admission: &w.admission,
	}
}

// recoverReceive repeats a receive that was cancelled, to release its messages. Otherwise a reply that was on its way would
// cost each of them a failure.
func (w *worker) recoverReceive(open *request) {
	if open == nil {
		return
	}
	open.wait, open.timeout = 0, flushTime-graceTime
	if w.client.do(w.alive, open) == nil {
		w.accept(open)
	}
}

// awaitSlots returns how many messages the worker can take, or 0 if it is asked to stop.
func (w *worker) awaitSlots() (free int) {
	atLeast := func(slots int) func() bool {
		return func() bool {
			extra := min(w.overdue, w.maxOverdue)
			free = min(w.concurrency+extra-w.busy, heldPerSlot*w.concurrency+extra-len(w.jobs), w.connections.room(), maxBatch)
			return free >= slots
		}
	}
	for w.running.Err() == nil {
		if w.await(w.running, time.Hour, atLeast(1)) {
			// Ask for one message even if another worker takes the free connections meanwhile, or it could starve this one.
			w.await(w.running, linger, atLeast(min(w.concurrency, w.connections.room(), maxBatch)))
			return max(free, 1)
		}
	}
	return 0
}

// accept starts a job for each message of a reply. The leases are kept before any handler runs.
func (w *worker) accept(received *request) {
	reply := received.out.(*wire.ReceiveResponse)
	leasedAt := received.sentAt.Add(min(reply.Waited.AsDuration(), time.Since(received.sentAt)))
	jobs := make([]*job, len(reply.Deliveries))
	for i, delivery := range reply.Deliveries {
		jobs[i] = w.newJob(delivery, leasedAt)
		if w.connections != nil && w.inTransaction(jobs[i].task) {
			w.connections.take(jobs[i])
		}
	}
	w.update(func() {
		w.disconnected = false
		w.busy += len(jobs)
		for _, j := range jobs {
			w.jobs[j] = struct{}{}
		}
	})
	for _, j := range jobs {
		go j.run()
	}
}

// update changes the state under its lock, and wakes await.
func (w *worker) update(change func()) {
	w.mu.Lock()
	change()
	w.report()
	w.mu.Unlock()
	w.wake()
}

func (w *worker) wake() {
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// await waits until a condition on the state holds, and reports whether it does. Only one goroutine may wait.
func (w *worker) await(ctx context.Context, limit time.Duration, condition func() bool) bool {
	timeout := time.After(limit)
	for {
		w.mu.Lock()
		holds := condition()
		w.mu.Unlock()
		if holds {
			return true
		}
		select {
		case <-w.changed:
		case <-timeout:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

func (w *worker) held() (jobs []*job) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for j := range w.jobs {
		jobs = append(jobs, j)
	}
	return jobs
}
