package ticketrail

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

const (
	defaultMarkerRetention = 30 * 24 * time.Hour
	// The relay names the outbox's row in this header: its UUID, a space, and its queue or topic.
	rowHeader = "ticketrail-row"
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
	return WorkPgx(ctx, client, inbox, queue, handler, options...)
}

// WorkPgx is [WorkTx] for the inbox of [NewPgxInbox]. X is pgx.Tx.
func WorkPgx[T, O, X any](
	ctx context.Context, client *Client, inbox *PostgresInbox, queue string,
	handler func(context.Context, T, *Task, X) (O, error), options ...WorkerOption,
) error {
	keep, settings := defaultMarkerRetention, workerSettings{marks: true}
	if err := settings.apply(options); err != nil {
		return err
	}
	if inbox == nil {
		return invalid("expected an inbox, but got nil")
	}
	if _, err := checkHandler[X](inbox, queue); err != nil {
		return err
	}
	settings.timeout = cmp.Or(settings.timeout, time.Minute)
	settings.pool, settings.inTransaction = inbox.pool, func(*Task) bool { return true }
	if settings.markerRetention != nil {
		keep = *settings.markerRetention
	}
	defer inbox.startPruning(ctx, client, markerRows, keep)()

	return runWorker(ctx, client, []string{queue}, settings, func(ctx context.Context, j *job) (outcome, error) {
		return inbox.runJob(ctx, j, func(t *transaction, until deadline) (outcome, error) {
			return j.once(ctx, t, until, func(ctx context.Context) (outcome, error) {
				// A handler that takes bytes may change them, and may run again.
				return invoke(ctx, client, bytes.Clone(j.body), j.task, func(body T) (output O, err error) {
					err = t.guarded(ctx, j.task, func(ctx context.Context) (err error) {
						output, err = handler(ctx, body, j.task, t.session.tx().(X))
						return err
					})
					return output, err
				})
			})
		})
	})
}

// takeRow removes the header that names a row of the outbox, so that no handler passes it on. It returns the row's UUID, or ""
// if the row has not sent the message itself, as with a copy in another queue or a replay.
func takeRow(m *wire.Message) string {
	uuid, destination, _ := strings.Cut(m.GetHeaders()[rowHeader], " ")
	delete(m.GetHeaders(), rowHeader)
	if event := m.GetEvent(); event == nil && destination == m.GetQueue() || event != nil && destination == event.Topic && !event.Replayed {
		return uuid
	}
	return ""
}

// markerKeys returns the keys of the job's markers. No namespace is empty, so they are no step's keys.
func (j *job) markerKeys() []string {
	prefix := fmt.Sprintf("|%s|%s|", j.worker.client.namespace, j.queue)
	// Another cluster gives out the same ids, but at other times.
	keys := []string{fmt.Sprintf("%s%s|%d", prefix, j.id, j.firstEnqueuedAt.UnixMilli())}
	if j.outboxRow != "" {
		// A row that is resent arrives as a new message.
		keys = append(keys, prefix+j.outboxRow)
	}
	return keys
}

// once locks the markers of the job's message, and runs the handler unless one says done.
func (j *job) once(ctx context.Context, t *transaction, until deadline, handle boundHandler) (outcome, error) {
	var result []byte
	var open []string
	for _, key := range j.markerKeys() {
		err := t.change(key, func(r *record, now time.Time) {
			if r.begin(j.task.ReceiveCount, now); r.state != stateDone {
				open = append(open, key)
			} else if result == nil {
				result = append([]byte{}, r.result...)
			}
		})
		if err != nil {
			return outcome{}, err
		}
	}
	if result == nil {
		done, err := j.timed(ctx, until, handle)
		if err != nil {
			return outcome{}, err
		}
		if result, err = encodeResult(done); err != nil {
			return outcome{}, afterWork("COMMIT", err, j.sagaID != "")
		}
	}
	for _, key := range open {
		if err := t.change(key, func(r *record, now time.Time) { r.succeed(result, now) }); err != nil {
			return outcome{}, err
		}
	}
	return decodeResult(result)
}
