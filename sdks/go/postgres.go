package ticketrail

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"
)

const (
	pruneEvery = time.Hour
	// The most rows that one transaction deletes.
	pruneBatch = 10_000
	// The two kinds of rows, as the index ticketrail_inbox_age names them.
	markerRows = `starts_with(key, '|')`
	sagaRows   = `NOT starts_with(key, '|')`

	pruneSQL = `WITH deleted AS (DELETE FROM ticketrail_inbox WHERE key = ANY (ARRAY(SELECT key FROM ticketrail_inbox
		WHERE %s AND changed_at < now() - make_interval(secs => $1) LIMIT %d FOR UPDATE SKIP LOCKED)) RETURNING 1)
		SELECT count(*) FROM deleted`
	forgetSQL = `WITH deleted AS (DELETE FROM ticketrail_inbox WHERE ` + sagaRows + ` AND
		changed_at < now() - make_interval(secs => $1) AND
		(state IN ('failed', 'done', 'undone') OR changed_at < now() - interval '400 days') RETURNING key)
		SELECT count(*) FROM deleted WHERE split_part(key, '|', 4) !~ '^(saga|undo)'`

	// The SQLSTATE after which a handler's transaction runs again.
	serializationFailure = "40001"
	// How often it runs at most, and the longest pause between two runs.
	maxRuns       = 20
	maxRerunDelay = 250 * time.Millisecond
)

// A PostgresInbox is an [Inbox] in the table ticketrail_inbox. Any number of workers can share it, in any language.
//
// It sets nothing outside its own transactions. These are on disk when they end, whatever the database's defaults say. Those of
// handlers have the level of [WithIsolation].
type PostgresInbox struct {
	pool pool
}

// NewPostgresInbox returns an inbox in a PostgreSQL database, opened with a driver such as pgx's. Allow the pool more
// connections than there are handlers: workers leave one to the application.
func NewPostgresInbox(db *sql.DB) *PostgresInbox { return &PostgresInbox{pool: sqlPool{db}} }

// PostgreSQL's isolation levels, from the weakest.
var isolationLevels = []sql.IsolationLevel{
	sql.LevelReadUncommitted, sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable,
}

func checkIsolation(level sql.IsolationLevel) error {
	if level != sql.LevelDefault && !slices.Contains(isolationLevels, level) {
		return invalid("expected one of the isolation levels %v, but got %v", isolationLevels, level)
	}
	return nil
}

// WithIsolation sets the isolation level for the handlers that run in the inbox's transaction. The default is that of the
// connection, default_transaction_isolation.
//
// After a serialization failure, the transaction and its handler run again, up to 20 times within the timeout. Only then does
// it count as a failure of the message.
//
// A handler that takes a lock and then reads needs READ COMMITTED or, for all writers, SERIALIZABLE. At REPEATABLE READ it would
// read what was there before the lock, so a LOCK TABLE fails the attempt with the code 25001. Row locks and advisory locks are not
// detected.
func WithIsolation(level sql.IsolationLevel) WorkerOption {
	return func(s *workerSettings) { s.isolation = level }
}

// Forget deletes the steps that changed last longer than keep ago, and returns their number. A [Participant] does that by itself
// after 400 days. For a smaller table, call this once a day or so, and make keep longer than the longest saga plus the age of
// the oldest backup that you would restore. Records of calls that did not end are kept for at least 400 days. It leaves the
// markers of [WorkTx] to their workers.
func (p *PostgresInbox) Forget(ctx context.Context, keep time.Duration) (forgotten int64, err error) {
	if keep < 0 {
		return 0, invalid("expected a time of 0 or more to keep records for, but got %v", keep)
	}
	return p.deleteOld(ctx, forgetSQL, keep)
}

func (p *PostgresInbox) deleteOld(ctx context.Context, query string, keep time.Duration) (deleted int64, err error) {
	err = p.own(ctx, func(t *transaction) error {
		return t.failed(t.session.queryRow(t.ctx, query, keep.Seconds()).Scan(&deleted))
	})
	return deleted, err
}

// startPruning deletes those rows that are older than keep, now and then every hour, until ctx ends or stop is called.
func (p *PostgresInbox) startPruning(ctx context.Context, client *Client, rows string, keep time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for ctx.Err() == nil {
			began := time.Now()
			batch, endBatch := context.WithTimeout(ctx, pruneEvery)
			pruned, err := p.deleteOld(batch, fmt.Sprintf(pruneSQL, rows, pruneBatch), keep)
			endBatch()
			if err != nil && ctx.Err() == nil {
				client.log().Warn("ticketrail: old rows of the inbox are not deleted yet", "error", err)
			}
			if err != nil || pruned < pruneBatch {
				sleep(ctx, pruneEvery)
			} else {
				// The handlers of a small pool get the connection for at least half of the time.
				sleep(ctx, time.Since(began))
			}
		}
	}()
	return func() { cancel(); <-stopped }
}

func (p *PostgresInbox) change(key string, apply func(*record, time.Time)) error {
	return p.own(context.Background(), func(t *transaction) error { return t.change(key, apply) })
}

// own runs a transaction without a handler.
func (p *PostgresInbox) own(ctx context.Context, work func(*transaction) error) error {
	return transact(ctx, p.pool, sql.LevelReadCommitted, inboxIdle, work)
}

// checkHandler refuses a handler whose parameter of the type X cannot take the inbox's transactions.
func checkHandler[X any](inbox Inbox, queue string) (*PostgresInbox, error) {
	postgres, _ := inbox.(*PostgresInbox)
	if postgres == nil {
		return nil, invalid("expected a PostgresInbox for the transactions of %q, but got %T", queue, inbox)
	}
	has, takes := postgres.pool.txType(), reflect.TypeFor[X]()
	if !has.AssignableTo(takes) {
		return nil, invalid("expected a handler of %q that takes the inbox's %v, but it takes a %v", queue, has, takes)
	}
	return postgres, nil
}

// A deadline is when a handler's timeout ends. The first call starts it, so all runs of a transaction share it.
type deadline func() time.Time

func newDeadline(timeout time.Duration) deadline {
	var at time.Time
	return func() time.Time {
		if at.IsZero() {
			at = time.Now().Add(timeout)
		}
		return at
	}
}

// runJob runs the transaction of a job's handler, and again after a serialization failure.
func (p *PostgresInbox) runJob(ctx context.Context, j *job, work func(*transaction, deadline) (outcome, error)) (outcome, error) {
	until, task := newDeadline(j.worker.timeout), j.task.clone()
	for runs := 1; ; runs++ {
		var done outcome
		err := transact(context.WithoutCancel(ctx), p.pool, j.worker.isolation, j.worker.timeout, func(t *transaction) (err error) {
			done, err = work(t, until)
			return err
		})
		if !hasSQLState(err, serializationFailure) {
			return done, err
		}
		sleep(ctx, rand.N(min(maxRerunDelay, 5*time.Millisecond<<runs)))
		if runs == maxRuns || ctx.Err() != nil || !time.Now().Before(until()) {
			return outcome{}, Retry(serializationFailure, err)
		}
		*j.task = *task.clone()
	}
}
