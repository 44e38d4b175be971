package ticketrail

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
)

// Gorm adapts a handler's transaction for GORM. Assign Gorm[gorm.ConnPool](tx) to the Statement.ConnPool of a new session.
//
// That session's Transaction and Begin make a savepoint. They honour a context and ReadOnly, and refuse an isolation level above
// that of [WithIsolation]. Given the transaction itself, GORM would ignore these options.
func Gorm[ConnPool any](tx *sql.Tx) ConnPool { return any(&gormPool[ConnPool]{tx, tx}).(ConnPool) }

// statements are the methods of a gorm.ConnPool.
type statements interface {
	Tx
	PrepareContext(ctx context.Context, query string) (*sql.Stmt, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// A gormPool has no Commit, so GORM takes it for a pool, and passes it the options of each transaction.
type gormPool[ConnPool any] struct {
	statements
	tx *sql.Tx
}

func (p *gormPool[ConnPool]) BeginTx(ctx context.Context, options *sql.TxOptions) (none ConnPool, _ error) {
	if options == nil {
		options = &sql.TxOptions{}
	}
	if err := p.require(ctx, options.Isolation); err != nil {
		return none, err
	}
	s := &savepoint{Tx: p.tx, ctx: ctx, name: fmt.Sprintf("ticketrail_%x", rand.Uint64())}
	begin := "SAVEPOINT " + s.name
	if options.ReadOnly {
		// PostgreSQL takes this back when the savepoint ends.
		begin += "; SET TRANSACTION READ ONLY"
	}
	if _, err := p.ExecContext(ctx, begin); err != nil {
		return none, err
	}
	return any(s).(ConnPool), nil
}

// require refuses a level that the transaction does not reach.
func (p *gormPool[ConnPool]) require(ctx context.Context, level sql.IsolationLevel) error {
	if err := checkIsolation(level); err != nil || level == sql.LevelDefault {
		return err
	}
	var has string
	if err := p.QueryRowContext(ctx, "SELECT current_setting('transaction_isolation')").Scan(&has); err != nil {
		return err
	}
	enough := isolationLevels[slices.Index(isolationLevels, level):]
	if !slices.ContainsFunc(enough, func(l sql.IsolationLevel) bool { return strings.EqualFold(l.String(), has) }) {
		return invalid("expected the isolation level %v, but the inbox's transaction is %s; give the worker WithIsolation", level, has)
	}
	return nil
}

// A savepoint is a transaction within that of a handler. Once it has ended, it refuses statements, as a [*sql.Tx] does.
type savepoint struct {
	*sql.Tx
	ctx   context.Context
	name  string
	ended atomic.Bool
}

func (s *savepoint) Commit() error {
	if err := s.ctx.Err(); err != nil && !s.ended.Load() {
		_ = s.Rollback() // if this fails, so does the handler's transaction
		return err
	}
	return s.end("RELEASE " + s.name)
}

func (s *savepoint) Rollback() error { return s.end("ROLLBACK TO " + s.name + "; RELEASE " + s.name) }

func (s *savepoint) end(query string) error {
	_, err := s.ExecContext(context.WithoutCancel(s.ctx), query)
	if err == nil {
		s.ended.Store(true)
	}
	return err
}

func (s *savepoint) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	if s.ended.Load() {
		return nil, sql.ErrTxDone
	}
	return s.Tx.ExecContext(ctx, query, args...)
}

func (s *savepoint) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	if s.ended.Load() {
		return nil, sql.ErrTxDone
	}
	return s.Tx.QueryContext(ctx, query, args...)
}

func (s *savepoint) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	if s.ended.Load() {
		// Only database/sql can make a Row that has an error.
		cancelled, cancel := context.WithCancel(ctx)
		cancel()
		ctx = cancelled
	}
	return s.Tx.QueryRowContext(ctx, query, args...)
}
