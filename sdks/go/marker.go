package ticketrail

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"time"
)

const (
	defaultMarkerRetention = 30 * 24 * time.Hour
	pruneEvery             = time.Hour
	// The most markers that one transaction deletes.
	pruneBatch = 10_000

	pruneSQL = `DELETE FROM ticketrail_inbox WHERE key IN (SELECT key FROM ticketrail_inbox
		WHERE key LIKE '|%' AND changed_at < now() - make_interval(secs => $1) LIMIT $2 FOR UPDATE SKIP LOCKED)`
)

// WithMarkerRetention sets how long [WorkTx] keeps processed markers: longer than a message can wait, also as a dead letter.
// The default is 30 days. A worker deletes the old markers of all queues, so give all workers of a database the same time.
func WithMarkerRetention(keep time.Duration) WorkerOption {
	return func(s *workerSettings) { s.markerRetention = &keep }
}

// WorkTx is like [Work], but the handler's changes and the marker that its message is done are one transaction. If the message
// comes again, it is acked with its first output and commit, and the handler does not run.
//
// The worker commits if the handler succeeds, and rolls back if it fails or exceeds its timeout, which is 60 s unless you set
// one. Do neither yourself. The worker deletes old markers when it starts, and then every hour.
func WorkTx[T, O any](
	ctx context.Context, client *Client, inbox *PostgresInbox, queue string,
	handler func(context.Context, T, *Task, *sql.Tx) (O, error), options ...WorkerOption,
) error {
	keep, settings := defaultMarkerRetention, workerSettings{marks: true}
	if err := settings.apply(options); err != nil {
		return err
	}
	if inbox == nil {
		return invalid("expected an inbox, but got nil")
	}
	settings.timeout = cmp.Or(settings.timeout, time.Minute)
	if settings.markerRetention != nil {
		keep = *settings.markerRetention
	}
	pruning, stop := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() { defer close(stopped); inbox.keepPruning(pruning, client, keep) }()
	defer func() { stop(); <-stopped }()

	return runWorker(ctx, client, []string{queue}, settings, func(ctx context.Context, j *job) (done outcome, err error) {
		err = inbox.transact(context.WithoutCancel(ctx), settings.timeout, func(t *transaction) (err error) {
			done, err = j.once(ctx, t, func(ctx context.Context) (outcome, error) {
				return invoke(ctx, client, j.body, j.task, func(body T) (output O, err error) {
					err = t.guarded(ctx, j.task, func(ctx context.Context) (err error) {
						output, err = handler(ctx, body, j.task, t.tx)
						return err
					})
					return output, err
				})
			})
			return err
		})
		return done, err
	})
}

// once locks the marker of the job's message, and runs the handler unless that says done.
func (j *job) once(ctx context.Context, t *transaction, handle boundHandler) (outcome, error) {
	// No namespace is empty, so this is no step's key. Another cluster gives out the same ids, but at other times.
	key := fmt.Sprintf("|%s|%s|%s|%d", j.worker.client.namespace, j.queue, j.id, j.firstEnqueuedAt.UnixMilli())
	var marker record
	err := t.change(key, func(r *record, now time.Time) {
		r.begin(j.task.ReceiveCount, now)
		marker = *r
	})
	if err != nil {
		return outcome{}, err
	}
	if marker.state == stateDone {
		return decodeResult(marker.result)
	}
	done, err := j.timed(ctx, handle)
	if err != nil {
		return outcome{}, err
	}
	result, err := encodeResult(done)
	if err != nil {
		return outcome{}, afterWork("COMMIT", err, j.sagaID != "")
	}
	if err := t.change(key, func(r *record, now time.Time) { r.succeed(result, now) }); err != nil {
		return outcome{}, err
	}
	return decodeResult(result)
}

// keepPruning deletes old markers until ctx ends.
func (p *PostgresInbox) keepPruning(ctx context.Context, client *Client, keep time.Duration) {
	for ctx.Err() == nil {
		var pruned int64
		err := p.transact(ctx, inboxIdle, func(t *transaction) error {
			return t.within(pruneEvery, func() error {
				result, err := t.tx.ExecContext(t.ctx, pruneSQL, keep.Seconds(), pruneBatch)
				if err == nil {
					pruned, err = result.RowsAffected()
				}
				return err
			})
		})
		if err != nil && ctx.Err() == nil {
			client.log().Warn("ticketrail: old processed markers are not deleted yet", "error", err)
		}
		if err != nil || pruned < pruneBatch {
			sleep(ctx, pruneEvery)
		}
	}
}
