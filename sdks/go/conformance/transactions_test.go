//go:build unix

package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/jmoiron/sqlx"
	gormpostgres "gorm.io/driver/postgres"
	"gorm.io/gorm"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
	"github.com/ticketrail/ticketrail/sdks/go/internal/pgtest"
	"github.com/ticketrail/ticketrail/sdks/go/ticketrailtest"
)

// An application has a database with all tables, a server that relays its outbox, and the usual data layers.
type application struct {
	ctx    context.Context
	db     *sql.DB
	pool   *pgxpool.Pool
	orm    *gorm.DB
	sqlx   *sqlx.DB
	server *ticketrailtest.Server
	client *ticketrail.Client
}

// An Effect is a row of the table effects.
type Effect struct {
	What string `db:"what"`
}

func startApplication(t *testing.T) *application {
	t.Parallel()
	url := pgtest.Start(t, "UTF8")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	// This is the mode for a pooler, in which pgx does not ask for the types of parameters.
	pool, err := pgxpool.New(ctx, url+"&pool_max_conns=16&default_query_exec_mode=exec")
	check(t, err)
	t.Cleanup(pool.Close)
	db := stdlib.OpenDBFromPool(pool)
	t.Cleanup(func() { db.Close() })
	orm, err := gorm.Open(gormpostgres.New(gormpostgres.Config{Conn: db}))
	check(t, err)
	created := make(chan error)
	for range 5 {
		go func() { created <- ticketrail.CreateTables(ctx, db) }()
	}
	for range 5 {
		check(t, <-created)
	}
	_, err = db.ExecContext(ctx, "CREATE TABLE effects (what text)")
	check(t, err)
	server := ticketrailtest.StartServerWithDatabase(t, url)
	server.Apply("queues: { orders: { outcome_retention: 1h, max_attempts: 1 }, mail: {} }")
	client := server.Client(ticketrail.WithLogger(slog.New(slog.DiscardHandler)))
	return &application{ctx, db, pool, orm, sqlx.NewDb(db, "pgx"), server, client}
}

// await waits until a query returns a text.
func (a *application) await(t *testing.T, query, want string) {
	t.Helper()
	for got := ""; ; a.server.Advance(0) {
		if err := a.db.QueryRowContext(a.ctx, query).Scan(&got); err != nil {
			t.Fatalf("expected %q from %s, but got %q and then %v", want, query, got, err)
		} else if got == want {
			return
		}
	}
}

func TestTheOutboxTakesTheTransactionsOfDataLayers(t *testing.T) {
	a := startApplication(t)
	ctx := a.ctx
	send := func(tx ticketrail.Tx, group string) error {
		return a.client.Outbox(tx).Send(ctx, "mail", ticketrail.Message{Body: []byte{0, 0xff}, Group: group})
	}
	refused := func(what string, tx ticketrail.Tx) {
		t.Helper()
		if err := send(tx, what); err == nil || !strings.Contains(err.Error(), "transaction") && !strings.Contains(err.Error(), "tx is closed") {
			t.Errorf("expected an error about the transaction for %s, but got %v", what, err)
		}
	}
	for name, begin := range map[string]func() (tx ticketrail.Tx, commit, rollback func() error){
		"sql": func() (ticketrail.Tx, func() error, func() error) {
			tx, err := a.db.BeginTx(ctx, nil)
			check(t, err)
			return tx, tx.Commit, tx.Rollback
		},
		"pgx": func() (ticketrail.Tx, func() error, func() error) {
			tx, err := a.pool.Begin(ctx)
			check(t, err)
			return ticketrail.Pgx(tx), func() error { return tx.Commit(ctx) }, func() error { return tx.Rollback(ctx) }
		},
		"sqlx": func() (ticketrail.Tx, func() error, func() error) {
			tx := a.sqlx.MustBegin()
			return tx, tx.Commit, tx.Rollback
		},
		"prepared": func() (ticketrail.Tx, func() error, func() error) {
			tx := a.orm.Session(&gorm.Session{PrepareStmt: true}).Begin()
			return tx.Statement.ConnPool, func() error { return tx.Commit().Error }, func() error { return tx.Rollback().Error }
		},
		"gorm": func() (ticketrail.Tx, func() error, func() error) {
			tx := a.orm.Begin()
			return tx.Statement.ConnPool, func() error { return tx.Commit().Error }, func() error { return tx.Rollback().Error }
		},
	} {
		tx, _, rollback := begin()
		check(t, errors.Join(send(tx, ""), rollback()))
		tx, commit, _ := begin()
		check(t, errors.Join(send(tx, name), commit()))
		refused(name+" after its commit", tx)
	}
	conn, err := a.db.Conn(ctx)
	check(t, err)
	defer conn.Close()
	for what, tx := range map[string]ticketrail.Tx{"a pool": a.db, "a connection": conn, "GORM's pool": a.orm.Statement.ConnPool, "nil": nil} {
		refused(what, tx)
	}
	a.await(t, `SELECT string_agg(concat(aggregate, ' ', published_at IS NOT NULL), ', ' ORDER BY aggregate) FROM ticketrail_outbox`,
		"gorm t, pgx t, prepared t, sql t, sqlx t")
	if counts, err := a.client.QueueCounts(ctx, "mail"); counts != (ticketrail.Counts{Ready: 5}) || err != nil {
		t.Errorf("expected 5 messages, but got %+v and %v", counts, err)
	}
}

func TestHandlersUseTheirDataLayerInTheTransactionOfTheMarker(t *testing.T) {
	a := startApplication(t)
	_, err := a.db.ExecContext(a.ctx, `INSERT INTO ticketrail_inbox (key, state, changed_at)
		SELECT '|old' || n, 'done', now() - interval '8 days' FROM generate_series(0, 10000) AS n
		UNION VALUES ('|young', 'done', now() - interval '6 days'), ('a|step', 'done', now() - interval '8 days')`)
	check(t, err)
	handler := func(ctx context.Context, what string, _ *ticketrail.Task, tx *sql.Tx) (any, error) {
		orm := a.orm.WithContext(ctx)
		orm.Statement.ConnPool = tx
		x := &sqlx.Tx{Tx: tx, Mapper: a.sqlx.Mapper}
		insert, args, err := a.sqlx.BindNamed("INSERT INTO effects VALUES (:what)", Effect{"sqlx " + what})
		if err == nil {
			_, err = x.ExecContext(ctx, insert, args...)
		}
		var seen []Effect
		err = errors.Join(err,
			orm.Create(&Effect{"gorm " + what}).Error,
			orm.Transaction(func(orm *gorm.DB) error { return orm.Create(&Effect{"nested " + what}).Error }),
			x.SelectContext(ctx, &seen, "SELECT what FROM effects WHERE what LIKE '% ' || $1", what),
			a.client.Outbox(tx).Send(ctx, "mail", ticketrail.Message{Group: what}))
		switch {
		case err != nil:
			return nil, err
		case what == "fails":
			return nil, errors.New("a bug")
		case what == "commits":
			_ = tx.Commit()
		case what == "rolls back":
			_ = tx.Rollback()
		case what == "runs ROLLBACK":
			_, _ = tx.ExecContext(ctx, "ROLLBACK")
		case what == "goes on":
			_ = tx.Rollback()
			return nil, orm.Create(&Effect{"late " + what}).Error
		case what == "gives up":
			hurried, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			defer cancel()
			_, err := tx.ExecContext(hurried, "SELECT pg_sleep(30)")
			return nil, err
		case what == "is large":
			return ticketrail.Commit{Enqueue: []ticketrail.Enqueue{{Queue: "mail", Message: ticketrail.Message{Body: make([]byte, 1<<20)}}}}, nil
		}
		return len(seen), nil
	}
	inbox := ticketrail.NewPostgresInbox(a.db)
	ctx, stop := context.WithCancel(a.ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() {
		ended <- ticketrail.WorkTx(ctx, a.client, inbox, "orders", handler, ticketrail.WithMarkerRetention(7*24*time.Hour))
	}()
	for what, want := range map[string]string{
		"works": "3 <nil>", "fails": "(attempts): ERROR: a bug", "commits": "ROLLED_BACK", "is large": "(rejected): COMMIT",
		"rolls back": "ROLLED_BACK", "runs ROLLBACK": "ROLLED_BACK", "goes on": sql.ErrTxDone.Error(), "gives up": "deadline exceeded",
	} {
		sent, err := a.client.Send(ctx, "orders", ticketrail.Message{Body: what})
		check(t, err)
		output, err := a.client.WaitResult(ctx, ticketrail.ByID(sent.ID))
		if got := fmt.Sprintf("%s %v", output, err); !strings.Contains(got, want) {
			t.Errorf("expected %s for a handler that %s, but got %s", want, what, got)
		}
	}
	a.await(t, "SELECT string_agg(what, ', ' ORDER BY what) FROM effects", "gorm works, nested works, sqlx works")
	a.await(t, "SELECT string_agg(aggregate, ', ') FROM ticketrail_outbox", "works")
	const keys = "SELECT string_agg(DISTINCT left(key, 6), ' ' ORDER BY left(key, 6)) FROM ticketrail_inbox"
	a.await(t, keys, "a|step |defau |young")
	if forgotten, err := inbox.Forget(ctx, 0); forgotten != 1 || err != nil {
		t.Errorf("expected to forget only the step, but got %d and %v", forgotten, err)
	}
	stop()
	check(t, <-ended)
}

func TestAHandlerInTheTransactionGetsNoEarlierProgress(t *testing.T) {
	a := startApplication(t)
	a.server.Apply(`
queues: { pages: { outcome_retention: 1h } }
sagas: { book: { deadline: 1h, steps: [{ name: print, queue: print, undo: pulp }, { name: bind, queue: bind }] } }`)
	// Its first attempt fails after one of two pages.
	resume := func(ctx context.Context, _ string, task *ticketrail.Task, tx *sql.Tx) (any, error) {
		var done int
		if err := task.Progress.Decode(&done); err != nil {
			return nil, err
		}
		for page := done + 1; page <= 2; page++ {
			_, err := tx.ExecContext(ctx, "INSERT INTO effects VALUES ($1)", fmt.Sprint(task.Queue, page))
			if err := errors.Join(err, task.ReportProgress(page)); err != nil {
				return nil, err
			}
			if task.Failures == 0 {
				return nil, ticketrail.Retry("JAM", errors.New("the paper is stuck")).After(time.Millisecond)
			}
		}
		return nil, nil
	}
	step := func(ctx context.Context, body string, call *ticketrail.Call, tx *sql.Tx) (any, error) {
		return resume(ctx, body, call.Task, tx)
	}
	inbox := ticketrail.NewPostgresInbox(a.db)
	p := ticketrail.NewParticipant(a.client, inbox)
	ticketrail.StepTx(p, "print", step)
	ticketrail.UndoTx(p, "pulp", step)
	ticketrail.Step(p, "bind", func(context.Context, string, *ticketrail.Call) (any, error) {
		return nil, ticketrail.Permanent("NO_GLUE", errors.New("there is no glue"))
	})
	ctx, stop := context.WithCancel(a.ctx)
	defer stop()
	ended := make(chan error, 2)
	go func() { ended <- p.Run(ctx) }()
	go func() { ended <- ticketrail.WorkTx(ctx, a.client, inbox, "pages", resume) }()

	sent, err := a.client.Send(ctx, "pages", ticketrail.Message{Body: "a"})
	check(t, err)
	_, err = a.client.StartSaga(ctx, ticketrail.Start{Definition: "book", ID: "b-1", Input: "a"})
	check(t, err)
	_, err = a.client.WaitResult(ctx, ticketrail.ByID(sent.ID))
	check(t, err)
	_, err = a.client.WaitSaga(ctx, "book", "b-1")
	check(t, err)
	var got string
	check(t, a.db.QueryRowContext(ctx, "SELECT string_agg(what, ' ' ORDER BY what) FROM effects").Scan(&got))
	if want := "pages1 pages2 print1 print2 pulp1 pulp2"; got != want {
		t.Errorf("expected %s, but got %s", want, got)
	}
	stop()
	check(t, errors.Join(<-ended, <-ended))
}
