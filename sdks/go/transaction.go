package ticketrail

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	_ "embed"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// How long the inbox may stand still between two statements of its own.
	inboxIdle = time.Minute
	// How long the database may take for a statement that waits for no lock.
	inboxSilence = 15 * time.Second

	lockSQL = `INSERT INTO ticketrail_inbox AS inbox (key, state) VALUES ($1, 'new')
		ON CONFLICT (key) DO UPDATE SET epoch = inbox.epoch
		RETURNING state, repeated, epoch, result, undoing_since, changed_at, clock_timestamp()`
	// The row exists. But an UPDATE would search for it, which makes unrelated SERIALIZABLE transactions conflict.
	writeSQL = `INSERT INTO ticketrail_inbox (key, state, repeated, epoch, result, undoing_since, changed_at)
		VALUES ($1, $2, $3, $4, $5, $6, $7)
		ON CONFLICT (key) DO UPDATE SET (state, repeated, epoch, result, undoing_since, changed_at) =
		(excluded.state, excluded.repeated, excluded.epoch, excluded.result, excluded.undoing_since, excluded.changed_at)`
	// A record that PostgreSQL forgets in a crash would have a step carried out twice, or not undone.
	settingsSQL = `SET LOCAL idle_in_transaction_session_timeout = %d;
		SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'`
	// This makes a handler's own COMMIT fail and roll back: PostgreSQL runs the query of such a cursor when it commits, and
	// this one fails. The cursor ends with its transaction, so closing it also shows that the transaction is still the same.
	openGuardSQL = `DECLARE ticketrail_guard NO SCROLL CURSOR WITH HOLD FOR
		SELECT current_setting('a handler must not commit the transaction of the Ticketrail inbox')`
	closeGuardSQL = `CLOSE ticketrail_guard`
	// A handler may set another search path or role. Its deferred checks run under those, and then the inbox gets its own back.
	saveSettingsSQL = `SELECT set_config('ticketrail.search_path', current_setting('search_path'), true),
		set_config('ticketrail.role', current_setting('role'), true), set_config('ticketrail.of_session', 'on', true)`
)

//go:embed after-handler.sql
var afterHandlerSQL string

// The beginnings of the SQLSTATEs that no message is to blame for. All SDKs have this table. It lacks 53200 and 53400, since
// one statement can use up the locks, the memory or the temporary files, and would do so at each attempt.
var outageStates = []string{"080", readOnly, "530", "531", "533", "57P", "58", "XX"}

// The SQLSTATE of a write in a read-only transaction.
const readOnly = "25006"

func isOutage(state string) bool {
	return slices.ContainsFunc(outageStates, func(outage string) bool { return strings.HasPrefix(state, outage) })
}

// transact commits if work succeeds, and otherwise rolls back. PostgreSQL ends the transaction if no statement comes for
// longer than idle: a worker that stands still, or whose machine is gone, must not lock a record for ever.
func transact(ctx context.Context, from pool, level sql.IsolationLevel, idle time.Duration, work func(*transaction) error) error {
	t := &transaction{lockWait: idle + inboxSilence}
	t.ctx, t.abort = context.WithCancelCause(ctx)
	defer t.abort(nil)
	err := t.within(inboxSilence, func() (err error) {
		t.session, err = from.begin(t.ctx, level)
		return err
	})
	if err != nil {
		return err
	}
	// After an outage the connection may lead to a former primary, which is read-only now.
	defer func() { t.session.release(!t.metOutage) }()
	// After a commit this does nothing. If it fails, the connection is closed, and PostgreSQL rolls back.
	defer t.within(time.Second, func() error { return t.session.rollback(t.ctx) })
	if err := t.exec(inboxSilence, fmt.Sprintf(settingsSQL, min(max(idle.Milliseconds(), 1), math.MaxInt32))); err != nil {
		return err
	}
	if err := work(t); err != nil {
		return err
	}
	var refusal error
	// Deferred triggers, such as those of the outbox, do their work and wait for their locks now.
	err = t.within(t.lockWait, func() error {
		err := t.session.commit(t.ctx)
		// A deferred constraint is checked only now, and it is the handler that has broken it.
		if state := sqlState(err); state != "" && !isOutage(state) {
			refusal, err = err, nil
		}
		return err
	})
	return cmp.Or(err, refusal)
}

// A transaction is an inbox whose changes commit together with those of a handler.
type transaction struct {
	session   session
	ctx       context.Context
	abort     context.CancelCauseFunc // rolls back
	lockWait  time.Duration
	metOutage bool
	handled   bool // the handler has run
}

// inTransaction is the key of an *atomic.Bool in the context of a handler in the inbox's transaction. That is true until the
// handler returns, because a goroutine can keep the context's values for longer.
type inTransaction struct{}

// checkNoTransaction refuses a direct call that would outlast a rollback, and be repeated at each rerun.
func checkNoTransaction(ctx context.Context, operation Operation) error {
	if isOpen, _ := ctx.Value(inTransaction{}).(*atomic.Bool); isOpen != nil && isOpen.Load() {
		return invalid("a direct %s inside a transaction would survive its rollback; use client.Outbox(tx), or return a Commit", operation)
	}
	return nil
}

// guarded runs a handler, whose context has a deadline, and makes sure that it leaves the transaction open.
func (t *transaction) guarded(ctx context.Context, task *Task, handle func(context.Context) error) error {
	// With it, the handler would skip work that was rolled back.
	task.Progress = nil
	// A handler that ignores its deadline must not keep the record locked.
	deadline, _ := ctx.Deadline()
	defer time.AfterFunc(time.Until(deadline), func() { t.abort(context.DeadlineExceeded) }).Stop()
	if err := t.exec(inboxSilence, openGuardSQL+"; "+saveSettingsSQL); err != nil {
		return err
	}
	var isOpen atomic.Bool
	isOpen.Store(true)
	defer isOpen.Store(false)
	err := handle(context.WithValue(ctx, inTransaction{}, &isOpen))
	t.handled = true
	if err != nil && (verdictIn(err) != nil || t.ctx.Err() != nil) {
		return err
	} else if isOutage(sqlState(err)) {
		return t.failed(err)
	}
	closed := t.exec(inboxSilence, closeGuardSQL)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		// A driver closes the connection when the context of a statement ends. That is the handler's doing, and no outage.
		return err
	}
	if t.metOutage && sqlState(closed) == "" && t.wasOnlyBusy() {
		if err != nil && !errors.Is(err, driver.ErrBadConn) {
			return err
		}
		return Retry("ROLLED_BACK", errors.New("expected a handler that closes its sql.Rows or pgx.Rows, but it left some open, "+
			"and its changes are rolled back; call Close on them before the next statement, and before you return"))
	}
	if t.metOutage && sqlState(err) == "" {
		// The handler's error, if it has one, comes from the lost connection.
		return closed
	}
	if failure := cmp.Or(err, closed); failure != nil {
		return failure
	}
	return t.afterHandler()
}

// afterHandler restores the settings. It may run the handler's deferred checks, which wait for their locks, and it refuses a table
// lock that is younger than the snapshot. So an error that is no outage is the handler's.
func (t *transaction) afterHandler() (failure error) {
	outage := t.within(t.lockWait, func() error {
		err := t.session.exec(t.ctx, afterHandlerSQL)
		if state := sqlState(err); state != "" && !isOutage(state) {
			failure, err = err, nil
		}
		return err
	})
	return cmp.Or(outage, failure)
}

func (t *transaction) wasOnlyBusy() (busy bool) {
	_ = t.within(inboxSilence, func() error { busy = t.session.wasOnlyBusy(); return nil })
	return busy
}

// within waits for the database, but not for ever: a firewall can forget a connection.
func (t *transaction) within(limit time.Duration, call func() error) error {
	defer time.AfterFunc(limit, func() { t.abort(fmt.Errorf("PostgreSQL was silent for %v", limit)) }).Stop()
	return t.failed(call())
}

func (t *transaction) exec(limit time.Duration, query string, args ...any) error {
	return t.within(limit, func() error { return t.session.exec(t.ctx, query, args...) })
}

// failed counts no failure for an error of the inbox, unless the handler has caused it.
func (t *transaction) failed(err error) error {
	switch {
	case err == nil:
		return nil
	case t.ctx.Err() != nil:
		err = context.Cause(t.ctx)
	case sqlState(err) == serializationFailure:
		return err
	case sqlState(err) == readOnly && t.handled:
		// This transaction could write before the handler. So the handler has made it read-only, or the error is another one's.
		return err
	case sqlState(err) == "25P02":
		return Retry("ROLLED_BACK", errors.New("expected a handler that returns the error of its failed statement, but it "+
			"went on, and its changes are rolled back; put a statement that may fail between SAVEPOINT and ROLLBACK TO"))
	case errors.Is(err, sql.ErrTxDone), sqlState(err) == "34000":
		return Retry("ROLLED_BACK", errors.New("expected a handler that leaves its transaction open, but it has ended it"))
	case sqlState(err) == "42P05", sqlState(err) == "26000":
		err = fmt.Errorf("%w; behind a pooler, give pgx default_query_exec_mode=exec", err)
	}
	t.metOutage = true
	return Unavailable(fmt.Errorf("expected the inbox's database to answer, but %w", err))
}

func (t *transaction) change(key string, apply func(*record, time.Time)) error {
	key, err := t.storable(key)
	if err != nil {
		return err
	}
	var r record
	var since sql.NullTime
	var now time.Time
	err = t.within(t.lockWait, func() error {
		row := t.session.queryRow(t.ctx, lockSQL, key)
		return row.Scan(&r.state, &r.repeated, &r.epoch, &r.result, &since, &r.changedAt, &now)
	})
	if err != nil {
		return err
	}
	switch r.state {
	case stateNew, stateBegun, stateFailed, stateDone, stateUndoing, stateUndone:
	default:
		return t.failed(fmt.Errorf("it has a record with the unknown state %q", r.state))
	}
	r.since = since.Time
	apply(&r, now)
	// Some drivers write a nil slice as an empty one.
	result := sql.Null[[]byte]{V: r.result, Valid: r.result != nil}
	since = sql.NullTime{Time: r.since, Valid: r.state == stateUndoing}
	return t.exec(inboxSilence, writeSQL, key, r.state, r.repeated, r.epoch, result, since, r.changedAt)
}

// storable returns the key as it is stored: with escapes, if the database's encoding lacks one of its characters.
func (t *transaction) storable(key string) (string, error) {
	if !strings.ContainsFunc(key, func(r rune) bool { return r == 0 || r > 0x7f }) {
		return key, nil
	}
	if err := t.exec(inboxSilence, "SAVEPOINT ticketrail_key"); err != nil {
		return "", err
	}
	// A driver may leave the connection in the database's encoding. The round trip returns the key in whichever it has.
	var stored string
	err := t.within(inboxSilence, func() error {
		return t.session.queryRow(t.ctx, "SELECT convert_from($1, 'UTF8')", []byte(key)).Scan(&stored)
	})
	if state := sqlState(err); state == "22P05" || state == "22021" {
		// This error is an answer, not an outage.
		stored, t.metOutage = escapeKey(key), false
	} else if err != nil {
		return "", err
	}
	return stored, t.exec(inboxSilence, "ROLLBACK TO ticketrail_key; RELEASE ticketrail_key")
}

// escapeKey writes a key in ASCII, as all SDKs do. No namespace has a backslash, so the result is no other step's key.
func escapeKey(key string) string {
	escaped := []byte{'\\'}
	for _, r := range key {
		if i := strings.IndexRune("\t\r\n'\"\\", r); i >= 0 {
			escaped = append(escaped, '\\', `trn'"\`[i])
		} else if r < ' ' || r > '~' {
			escaped = fmt.Appendf(escaped, `\u{%x}`, r)
		} else {
			escaped = append(escaped, byte(r))
		}
	}
	return string(escaped)
}

// sqlState returns PostgreSQL's code for an error of pgx or lib/pq, and otherwise "".
func sqlState(err error) string {
	type sqlError interface {
		error
		SQLState() string
	}
	if coded, ok := errors.AsType[sqlError](err); ok {
		return coded.SQLState()
	}
	return ""
}

// hasSQLState reports whether any error in the tree of err has this code.
func hasSQLState(err error, state string) bool {
	if coded, ok := err.(interface{ SQLState() string }); ok && coded.SQLState() == state {
		return true
	}
	switch err := err.(type) {
	case interface{ Unwrap() error }:
		return hasSQLState(err.Unwrap(), state)
	case interface{ Unwrap() []error }:
		return slices.ContainsFunc(err.Unwrap(), func(member error) bool { return hasSQLState(member, state) })
	}
	return false
}
