package ticketrail

// The two kinds of pools that a PostgresInbox takes: that of database/sql, and pgx's own.

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"net"
	"reflect"
	"time"
)

type pool interface {
	// begin begins a transaction, which is rolled back when ctx ends.
	begin(ctx context.Context, level sql.IsolationLevel) (session, error)
	// txType is the type of a session's tx.
	txType() reflect.Type
	// size returns the application's pool, and its limit of connections: 0 if it has none, or does not tell.
	size() (identity any, connections int)
}

// A session is a connection with its transaction.
type session interface {
	// tx is what a handler gets.
	tx() any
	exec(ctx context.Context, query string, args ...any) error
	queryRow(ctx context.Context, query string, args ...any) scanner
	commit(ctx context.Context) error
	rollback(ctx context.Context) error
	// wasOnlyBusy reports whether a statement has failed because rows were left open, and not for a lost connection.
	wasOnlyBusy() bool
	// release returns the connection to its pool, or else closes it.
	release(reuse bool)
}

type scanner interface{ Scan(into ...any) error }

type sqlPool struct{ db *sql.DB }

func (sqlPool) txType() reflect.Type { return reflect.TypeFor[*sql.Tx]() }

func (p sqlPool) size() (any, int) { return p.db, p.db.Stats().MaxOpenConnections }

func (p sqlPool) begin(ctx context.Context, level sql.IsolationLevel) (_ session, err error) {
	// Unlike the pool's BeginTx, that of a connection does not pass over one that the server has closed.
	for range 1 + p.db.Stats().Idle {
		var s sqlSession
		if s.conn, err = p.db.Conn(ctx); err != nil {
			return nil, err
		}
		if s.open, err = s.conn.BeginTx(ctx, &sql.TxOptions{Isolation: level}); err == nil {
			// The rollback of database/sql waits for a statement that has no context. pgx cancels that when its socket closes.
			_ = s.conn.Raw(func(conn any) error {
				if socket := socketOf(conn); socket != nil {
					s.keepSocket = context.AfterFunc(ctx, func() { socket.Close() })
				}
				return nil
			})
			return s, nil
		}
		s.release(false)
	}
	return nil, err
}

// socketOf returns the socket of a connection of pgx's driver, or nil. Reflection spares other programs the dependency on pgx.
func socketOf(driverConn any) net.Conn {
	conn := resultOf(reflect.ValueOf(driverConn).MethodByName("Conn"))
	if pgConn, ok := resultOf(conn.MethodByName("PgConn")).Interface().(interface{ Conn() net.Conn }); ok {
		return pgConn.Conn()
	}
	return nil
}

// resultOf calls a getter. If there is none, or it gives nil, the result is a value without methods.
func resultOf(method reflect.Value) reflect.Value {
	if method.IsValid() && method.Type().NumIn() == 0 && method.Type().NumOut() == 1 {
		if result := method.Call(nil)[0]; !result.IsZero() {
			return result
		}
	}
	return reflect.ValueOf(struct{}{})
}

type sqlSession struct {
	conn       *sql.Conn
	open       *sql.Tx
	keepSocket func() bool // stops the context from closing the socket, and reports whether that was in time; nil without pgx
}

func (s sqlSession) tx() any { return s.open }

func (s sqlSession) exec(ctx context.Context, query string, args ...any) error {
	_, err := s.open.ExecContext(ctx, query, args...)
	return err
}

func (s sqlSession) queryRow(ctx context.Context, query string, args ...any) scanner {
	return s.open.QueryRowContext(ctx, query, args...)
}

func (s sqlSession) commit(context.Context) error   { return s.open.Commit() }
func (s sqlSession) rollback(context.Context) error { return s.open.Rollback() }

// A driver gives the same error in both cases, but a rollback closes the rows first.
func (s sqlSession) wasOnlyBusy() bool { return s.open.Rollback() == nil }

func (s sqlSession) release(reuse bool) {
	if s.keepSocket != nil && !s.keepSocket() || !reuse {
		_ = s.conn.Raw(func(any) error { return driver.ErrBadConn })
	}
	s.conn.Close()
}

// NewPgxInbox returns an inbox in a *pgxpool.Pool. Its handlers get a pgx.Tx: see [WorkPgx], [StepPgx] and [UndoPgx]. Allow the
// pool more connections than there are handlers: workers leave one to the application.
//
// The compiler infers the type parameters. They stand for pgx's types, so that other programs need not depend on pgx.
func NewPgxInbox[
	Pooled interface {
		Begin(context.Context) (X, error)
		Exec(context.Context, string, ...any) (CommandTag, error)
		QueryRow(context.Context, string, ...any) Row
		Conn() Conn
		Release()
	},
	X interface {
		Commit(context.Context) error
		Rollback(context.Context) error
	},
	Conn interface{ PgConn() PgConn },
	PgConn interface {
		Conn() net.Conn
		IsBusy() bool
		Close(context.Context) error
	},
	Row interface{ Scan(...any) error },
	CommandTag any,
](pool interface {
	Acquire(context.Context) (Pooled, error)
}) *PostgresInbox {
	acquire := func(ctx context.Context) (*pgxSession, error) {
		pooled, err := pool.Acquire(ctx)
		if err != nil {
			return nil, err
		}
		tx, err := pooled.Begin(ctx)
		if err != nil {
			pooled.Release()
			return nil, err
		}
		return &pgxSession{
			open: tx, conn: pooled.Conn().PgConn(), giveBack: pooled.Release,
			run: func(ctx context.Context, query string, args ...any) error {
				_, err := pooled.Exec(ctx, query, args...)
				return err
			},
			query: func(ctx context.Context, query string, args ...any) scanner {
				return pooled.QueryRow(ctx, query, args...)
			},
		}, nil
	}
	return &PostgresInbox{pool: &pgxPool{given: pool, acquire: acquire, tx: reflect.TypeFor[X]()}}
}

type pgxPool struct {
	given   any
	acquire func(context.Context) (*pgxSession, error)
	tx      reflect.Type
}

func (p *pgxPool) txType() reflect.Type { return p.tx }

func (p *pgxPool) size() (any, int) {
	given := reflect.ValueOf(p.given)
	if stat, ok := resultOf(given.MethodByName("Stat")).Interface().(interface{ MaxConns() int32 }); ok && given.Comparable() {
		return p.given, int(stat.MaxConns())
	}
	return nil, 0
}

func (p *pgxPool) begin(ctx context.Context, level sql.IsolationLevel) (session, error) {
	s, err := p.acquire(ctx)
	if err != nil {
		return nil, err
	}
	// A handler may be using the connection then. Only its socket is safe for concurrent use.
	socket := s.conn.Conn()
	s.keepSocket = context.AfterFunc(ctx, func() { socket.Close() })
	if level != sql.LevelDefault {
		if err := s.exec(ctx, "SET TRANSACTION ISOLATION LEVEL "+level.String()); err != nil {
			s.release(false)
			return nil, err
		}
	}
	return s, nil
}

// A pgxSession runs the inbox's statements on the connection. So if a handler has ended the transaction, PostgreSQL says so.
type pgxSession struct {
	open interface {
		Commit(context.Context) error
		Rollback(context.Context) error
	}
	conn interface {
		Conn() net.Conn
		IsBusy() bool
		Close(context.Context) error
	}
	run        func(context.Context, string, ...any) error
	query      func(context.Context, string, ...any) scanner
	giveBack   func()
	keepSocket func() bool // false: it is closed already
}

func (s *pgxSession) tx() any { return s.open }

func (s *pgxSession) exec(ctx context.Context, query string, args ...any) error {
	return s.run(ctx, query, args...)
}

func (s *pgxSession) queryRow(ctx context.Context, query string, args ...any) scanner {
	return s.query(ctx, query, args...)
}

func (s *pgxSession) commit(ctx context.Context) error { return s.open.Commit(ctx) }

func (s *pgxSession) rollback(ctx context.Context) error {
	// Either the transaction has ended already, or pgx closes the connection.
	_ = s.open.Rollback(ctx)
	return nil
}

func (s *pgxSession) wasOnlyBusy() bool { return s.conn.IsBusy() }

func (s *pgxSession) release(reuse bool) {
	if !s.keepSocket() || !reuse {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = s.conn.Close(ctx)
	}
	s.giveBack()
}
