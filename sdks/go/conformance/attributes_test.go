//go:build unix

package main

// Each attribute of a transaction is honoured or refused: by the outbox, marked handlers, steps and undos, with each data layer.

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"gorm.io/gorm"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

const layerDefinitions = `
  NAME.step: { deadline: 1h, steps: [{ name: s, queue: NAME.step }] }
  NAME.undo: { deadline: 1h, steps: [{ name: s, queue: NAME.passes, undo: NAME.undo }, { name: f, queue: NAME.fails }] }`

// A column is a data layer under test.
type column struct {
	*application
	layer
	name         string
	second, bare layer // on other databases: with the outbox, and without
	secondDB     *sql.DB
	ids          *atomic.Int64
}

func TestTransactions(t *testing.T) {
	a := startApplication(t)
	url := func(database string) string {
		return strings.Replace(a.pool.Config().ConnString(), "/postgres?", "/"+database+"?", 1)
	}
	for _, query := range []string{
		"CREATE DATABASE second", "CREATE TABLE counters (id text PRIMARY KEY, count int)",
		"CREATE SCHEMA tenant; CREATE TABLE tenant.ticketrail_inbox (LIKE ticketrail_inbox INCLUDING ALL)",
	} {
		_, err := a.db.ExecContext(a.ctx, query)
		check(t, err)
	}
	secondDB := openDatabase(t, strings.Replace(url("second"), "pool_max_conns=16&", "", 1))
	check(t, ticketrail.CreateTables(a.ctx, secondDB))
	layers := openLayers(t, url("postgres")+"&default_transaction_isolation=repeatable%20read")
	second, bare := openLayers(t, url("second")), openLayers(t, url("template1"))
	definitions := "sagas:"
	for name := range layers {
		definitions += strings.ReplaceAll(layerDefinitions, "NAME", name)
	}
	a.server.Apply(definitions)
	var running sync.WaitGroup
	for name, layer := range layers {
		c := column{a, layer, name, second[name], bare[name], secondDB, &atomic.Int64{}}
		running.Go(func() {
			t.Run(name, func(t *testing.T) {
				t.Run("isolation", c.testIsolation)
				t.Run("read-only", c.testReadOnly)
				t.Run("timeout", c.testTimeout)
				t.Run("savepoints", c.testSavepoints)
				t.Run("second-database", c.testSecondDatabase)
				t.Run("ended", c.testEnded)
				t.Run("table-lock", c.testTableLock)
				t.Run("outage", c.testOutage)
			})
		})
	}
	running.Wait()
	oneConnection := openLayers(t, strings.Replace(url("postgres"), "pool_max_conns=16", "pool_max_conns=1", 1))
	for _, name := range []string{"sql", "pgx"} {
		t.Run(name+"-search-path", column{application: a, layer: oneConnection[name], name: name, ids: new(atomic.Int64)}.testSearchPath)
	}
	withGorm := column{application: a, layer: layers["gorm"], name: "gorm", ids: new(atomic.Int64)}
	t.Run("gorm-options", withGorm.testGormOptions)
	t.Run("gorm-sessions", withGorm.testGormSessions)
	t.Run("pgx-rows", func(t *testing.T) { testOpenPgxRows(t, a) })
	t.Run("auto-migrate", func(t *testing.T) { testAutoMigrate(t, a) })
}

func (c column) newID(t *testing.T) string { return fmt.Sprint(t.Name(), "/", c.ids.Add(1)) }

func (c column) send(ctx context.Context, tx txn, id string) error {
	return c.client.Outbox(tx.outbox).Send(ctx, "mail", ticketrail.Message{Group: id})
}

func expectRows(t *testing.T, db *sql.DB, id string, want int) {
	t.Helper()
	var got int
	check(t, db.QueryRow("SELECT count(*) FROM ticketrail_outbox WHERE aggregate = $1", id).Scan(&got))
	if got != want {
		t.Errorf("expected %d rows of %s in the outbox, but got %d", want, id, got)
	}
}

// expect checks that an error has a text, or that there is none. An outage has the text "outage".
func expect(t *testing.T, what string, err error, want string) {
	t.Helper()
	got := fmt.Sprint(err)
	if verdict, ok := errors.AsType[*ticketrail.TaskError](err); ok && verdict.Code() == "UNAVAILABLE" {
		got = "outage"
	} else if verdict != nil {
		got = verdict.Code() + ": " + got
	}
	if (err == nil) != (want == "") || !strings.Contains(got, want) {
		t.Errorf("expected %q for %s, but got %s: %v", want, what, got, err)
	}
}

// inOwn runs a routine in a transaction of the application's own, and expects this error and so many rows.
func (c column) inOwn(t *testing.T, options sql.TxOptions, run routine, want string, rows int) {
	t.Helper()
	id := c.newID(t)
	tx, err := c.begin(c.ctx, options)
	check(t, err)
	if err = run(c.ctx, id, tx); err == nil {
		err = tx.commit()
	}
	_ = tx.rollback() // it may have ended
	expect(t, id, err, want)
	expectRows(t, c.db, id, rows)
}

// inHandlers runs a routine as a marked handler, a step and an undo. It expects this error and so many rows of each first attempt.
func (c column) inHandlers(t *testing.T, run routine, want string, rows int, options ...ticketrail.WorkerOption) {
	t.Helper()
	ended, ids := map[string]chan error{}, map[string]string{}
	for _, kind := range []string{".job", ".step", ".undo"} {
		ended[c.name+kind], ids[c.name+kind] = make(chan error, 1), c.newID(t)
	}
	client := c.server.Client(ticketrail.WithLogger(slog.New(slog.DiscardHandler)),
		ticketrail.WithHandlerHook(func(ctx context.Context, task *ticketrail.Task, next func(context.Context) error) error {
			id, isTested := ids[task.Queue]
			if !isTested {
				return next(ctx)
			}
			// A message that has timed out comes again, also in a later test.
			if task.Failures == 0 && (task.Type == id || task.Saga != nil && task.Saga.SagaID == id) {
				ended[task.Queue] <- next(ctx)
			}
			return nil
		}))
	p := ticketrail.NewParticipant(client, c.inbox, options...)
	ticketrail.Step(p, c.name+".passes", func(context.Context, any, *ticketrail.Call) (any, error) { return nil, nil })
	ticketrail.Step(p, c.name+".fails", func(context.Context, any, *ticketrail.Call) (any, error) {
		return nil, ticketrail.NoEffect("NO", nil)
	})
	ctx, stop := context.WithCancel(c.ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	for _, work := range []func(context.Context) error{c.serve(client, p, c.name, run, options), p.Run} {
		workers.Go(func() { expect(t, "a worker", work(ctx), "") })
	}
	for queue, id := range ids {
		var err error
		if strings.HasSuffix(queue, ".job") {
			_, err = client.Send(ctx, queue, ticketrail.Message{Body: id, Type: id})
		} else {
			_, err = client.StartSaga(ctx, ticketrail.Start{Definition: queue, ID: id, Input: id})
		}
		check(t, err)
	}
	for queue, id := range ids {
		select {
		case err := <-ended[queue]:
			expect(t, queue, err, want)
			expectRows(t, c.db, id, rows)
		case <-ctx.Done():
			t.Fatalf("expected a handler of %s to end, but none did", queue)
		}
	}
}

// hasLevel is a statement that fails at any other isolation level.
func hasLevel(level string) string {
	return fmt.Sprintf("SELECT 1 / (current_setting('transaction_isolation') = '%s')::int", level)
}

// sendAnd returns a routine that sends, and then runs a statement.
func (c column) sendAnd(query string) routine {
	return func(ctx context.Context, id string, tx txn) error {
		if err := c.send(ctx, tx, id); err != nil {
			return err
		}
		return tx.exec(ctx, query)
	}
}

func (c column) testIsolation(t *testing.T) {
	c.inOwn(t, sql.TxOptions{Isolation: sql.LevelSerializable}, c.sendAnd(hasLevel("serializable")), "", 1)
	c.inHandlers(t, c.sendAnd(hasLevel("repeatable read")), "", 1)
	c.inHandlers(t, c.sendAnd("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"), "25001", 0)
	// In its first run, another transaction writes the handler's row first.
	c.inHandlers(t, func(ctx context.Context, id string, tx txn) error {
		insert := fmt.Sprintf("INSERT INTO counters VALUES ('%s', 1) ON CONFLICT (id) DO ", id)
		_, err := c.db.ExecContext(ctx, insert+"NOTHING")
		if err = errors.Join(err, c.sendAnd(hasLevel("serializable")+"; "+insert+"UPDATE SET count = 2")(ctx, id, tx)); err != nil {
			return ticketrail.Permanent("DATABASE", fmt.Errorf("counting: %w", err))
		}
		return nil
	}, "", 1, ticketrail.WithIsolation(sql.LevelSerializable))
	if c.name == "pgx" {
		var runs atomic.Int64
		c.inHandlers(t, func(ctx context.Context, _ string, tx txn) error {
			runs.Add(1)
			return tx.exec(ctx, "DO 'BEGIN RAISE serialization_failure; END'")
		}, "40001: ", 0)
		if runs.Load() != 3*20 {
			t.Errorf("expected 20 runs of each of 3 handlers, but got %d", runs.Load())
		}
	}
}

func (c column) testReadOnly(t *testing.T) {
	c.inOwn(t, sql.TxOptions{ReadOnly: true}, c.sendAnd("SELECT 1"), "read-only transaction", 0)
	c.inHandlers(t, c.sendAnd("SET TRANSACTION READ ONLY"), "read-only transaction", 0)
}

func (c column) testTimeout(t *testing.T) {
	c.inOwn(t, sql.TxOptions{}, func(ctx context.Context, id string, tx txn) error {
		late, cancel := context.WithDeadline(ctx, time.Now())
		defer cancel()
		return c.send(late, tx, id)
	}, "deadline exceeded", 0)
	c.inOwn(t, sql.TxOptions{}, c.sendAnd("SET LOCAL statement_timeout = 50; SELECT pg_sleep(30)"), "57014", 0)
	c.inHandlers(t, func(ctx context.Context, id string, tx txn) error {
		// It ignores its deadline, and keeps the transaction from being idle.
		err := c.send(ctx, tx, id)
		for err == nil {
			err = tx.exec(context.Background(), "SELECT pg_sleep(0.1)")
		}
		return err
	}, "TIMEOUT", 0, ticketrail.WithTimeout(3*time.Second))
}

func (c column) testSavepoints(t *testing.T) {
	keepOne := func(ctx context.Context, id string, tx txn) error {
		expect(t, "the savepoint", tx.nested(func(inner txn) error { return c.sendAnd("SELECT 1 / 0")(ctx, id, inner) }), "22012")
		return tx.nested(func(inner txn) error { return c.send(ctx, inner, id) })
	}
	c.inOwn(t, sql.TxOptions{}, keepOne, "", 1)
	c.inHandlers(t, keepOne, "", 1)
	c.inHandlers(t, func(ctx context.Context, id string, tx txn) error {
		return errors.Join(keepOne(ctx, id, tx), errors.New("a bug"))
	}, "a bug", 0)
}

func (c column) testSecondDatabase(t *testing.T) {
	in := func(other layer, options sql.TxOptions, commits bool) routine {
		return func(ctx context.Context, id string, _ txn) error {
			tx, err := other.begin(ctx, options)
			if err != nil {
				return err
			}
			if err := c.send(ctx, tx, id); err != nil || !commits {
				return errors.Join(err, tx.rollback())
			}
			return tx.commit()
		}
	}
	for commits, rows := range map[bool]int{false: 0, true: 1} {
		run := func(ctx context.Context, id string, tx txn) error {
			defer expectRows(t, c.secondDB, id, rows)
			return in(c.second, sql.TxOptions{}, commits)(ctx, id, tx)
		}
		c.inOwn(t, sql.TxOptions{}, run, "", 0)
		c.inHandlers(t, run, "", 0)
	}
	c.inOwn(t, sql.TxOptions{}, in(c.bare, sql.TxOptions{}, true), "expected the table of the outbox", 0)
	// That is no outage of the inbox's database.
	c.inHandlers(t, in(c.second, sql.TxOptions{ReadOnly: true}, true), "read-only transaction", 0)
}

func (c column) testEnded(t *testing.T) {
	for _, end := range []func(txn) error{
		func(tx txn) error { return tx.commit() },
		func(tx txn) error { return tx.rollback() },
		func(tx txn) error { return tx.exec(c.ctx, "COMMIT") },
		func(tx txn) error { return tx.exec(c.ctx, "ROLLBACK") },
	} {
		c.inOwn(t, sql.TxOptions{}, func(ctx context.Context, id string, tx txn) error {
			expect(t, "the end", end(tx), "")
			return c.send(ctx, tx, id)
		}, "outbox", 0)
		c.inHandlers(t, func(ctx context.Context, id string, tx txn) error {
			expect(t, "the first row", c.send(ctx, tx, id), "")
			_ = end(tx) // a commit fails
			expect(t, "the second row", c.send(ctx, tx, id), "outbox")
			return nil
		}, "ROLLED_BACK", 0)
	}
}

// The inbox's statements have taken the snapshot before the handler can lock a table.
func (c column) testTableLock(t *testing.T) {
	lock := c.sendAnd("LOCK TABLE effects IN SHARE MODE")
	c.inHandlers(t, lock, "use READ COMMITTED or SERIALIZABLE (SQLSTATE 25001)", 0)
	c.inHandlers(t, lock, "", 1, ticketrail.WithIsolation(sql.LevelReadCommitted))
	c.inHandlers(t, lock, "", 1, ticketrail.WithIsolation(sql.LevelSerializable))
}

// One connection serves all handlers, so each gets what the one before has left.
func (c column) testSearchPath(t *testing.T) {
	for _, query := range []string{
		"SET LOCAL search_path = tenant", "SET search_path = tenant", "RESET ALL", "RESET ALL; SET LOCAL search_path = tenant",
		"RESET ALL; SET search_path = tenant", "SET search_path = tenant; SET LOCAL search_path TO DEFAULT", "SELECT 1",
	} {
		c.inHandlers(t, c.sendAnd(query), "", 1)
		var strays int
		if check(t, c.db.QueryRowContext(c.ctx, "SELECT count(*) FROM tenant.ticketrail_inbox").Scan(&strays)); strays != 0 {
			t.Fatalf("expected no record in the tenant's inbox after %s, but it has %d", query, strays)
		}
	}
}

func (c column) testOutage(t *testing.T) {
	c.inHandlers(t, c.sendAnd("SELECT pg_terminate_backend(pg_backend_pid())"), "outage", 0)
}

// GORM ignores the options of a nested transaction, also in one of its own. So the level is that of the worker.
func (c column) testGormOptions(t *testing.T) {
	options := &sql.TxOptions{Isolation: sql.LevelSerializable, ReadOnly: true}
	for _, session := range []gorm.Session{{}, {DisableNestedTransaction: true}} {
		check(t, c.orm.Session(&session).Transaction(func(outer *gorm.DB) error {
			return outer.Transaction(func(inner *gorm.DB) error {
				return inner.Exec(hasLevel("read committed") + "; DELETE FROM effects").Error
			}, options)
		}))
	}
	nestedAt := func(level string) routine {
		return func(ctx context.Context, id string, tx txn) error {
			return tx.orm.Transaction(func(inner *gorm.DB) error { return c.sendAnd(hasLevel(level))(ctx, id, ofGorm(inner)) }, options)
		}
	}
	c.inHandlers(t, nestedAt("repeatable read"), "", 1)
	c.inHandlers(t, nestedAt("serializable"), "", 1, ticketrail.WithIsolation(sql.LevelSerializable))
	c.inHandlers(t, func(_ context.Context, _ string, tx txn) error { return tx.orm.Begin(options).Error }, "invalid transaction", 0)
}

// Writes stay in the handler's transaction with prepared statements, and with the transaction that GORM puts around each of them.
func (c column) testGormSessions(t *testing.T) {
	for name, session := range map[string]gorm.Session{"prepared": {PrepareStmt: true}, "default": {}} {
		write := func(failure error) routine {
			return func(_ context.Context, _ string, tx txn) error {
				// The second write reuses the statement of the first.
				effects := tx.orm.Session(&session).Table("effects")
				return errors.Join(effects.Create(&Effect{name}).Error, effects.Create(&Effect{name}).Error, failure)
			}
		}
		c.inHandlers(t, write(errors.New("a bug")), "a bug", 0)
		c.inHandlers(t, write(nil), "", 0)
		var rows int
		check(t, c.db.QueryRowContext(c.ctx, "SELECT count(*) FROM effects WHERE what = $1", name).Scan(&rows))
		if rows != 3*2 {
			t.Errorf("expected 2 rows of the %s session from each of the 3 handlers that succeeded, but got %d", name, rows)
		}
	}
}

func testOpenPgxRows(t *testing.T, a *application) {
	handler := func(ctx context.Context, _ any, _ *ticketrail.Task, tx pgx.Tx) (any, error) {
		_, err := tx.Query(ctx, "SELECT generate_series(1, 10)")
		return nil, err
	}
	ctx, stop := context.WithCancel(a.ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- ticketrail.WorkPgx(ctx, a.client, ticketrail.NewPgxInbox(a.pool), "orders", handler) }()
	sent, err := a.client.Send(ctx, "orders", ticketrail.Message{})
	check(t, err)
	_, err = a.client.WaitResult(ctx, ticketrail.ByID(sent.ID))
	expect(t, "open rows", err, "closes its sql.Rows or pgx.Rows")
	stop()
	check(t, <-ended)
}

func testAutoMigrate(t *testing.T, a *application) {
	const rows = "SELECT concat((SELECT count(*) > 0 FROM ticketrail_outbox), (SELECT count(*) > 0 FROM ticketrail_inbox))"
	type Invoice struct{ ID, Cents int }
	for _, schema := range []string{ticketrail.PostgresSchema(), ticketrail.OutboxSchema()} {
		check(t, errors.Join(a.orm.Exec(schema).Error, a.orm.AutoMigrate(&Invoice{})))
	}
	a.await(t, rows, "tt")
}

func TestASettingThatCannotBeHonouredIsRefused(t *testing.T) {
	client, err := ticketrail.NewClient(ticketrail.WithoutEnvironment(), ticketrail.WithAddresses("127.0.0.1:1"))
	check(t, err)
	defer client.Close()
	// A worker that is not refused ends at once, without a call.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	inbox, serializable := ticketrail.NewPostgresInbox(nil), ticketrail.WithIsolation(sql.LevelSerializable)
	plain := func(context.Context, any, *ticketrail.Task) (any, error) { return nil, nil }
	expect(t, "a level without a transaction", ticketrail.Work(ctx, client, "q", plain, serializable), "use WorkTx")
	p := ticketrail.NewParticipant(client, inbox, serializable)
	ticketrail.Step(p, "q", func(context.Context, any, *ticketrail.Call) (any, error) { return nil, nil })
	expect(t, "the same in a participant", p.Run(ctx), "use StepTx")
	native := func(context.Context, any, *ticketrail.Task, pgx.Tx) (any, error) { return nil, nil }
	expect(t, "another driver's handler", ticketrail.WorkPgx(ctx, client, inbox, "q", native), "takes the inbox's *sql.Tx")
	linearizable := ticketrail.WithIsolation(sql.LevelLinearizable)
	expect(t, "a level that PostgreSQL lacks", ticketrail.WorkPgx(ctx, client, inbox, "q", native, linearizable), "but got Linearizable")
}
