//go:build unix

package main

// One way to use the transactions of database/sql, pgx, sqlx and GORM, so that the same tests run with each.

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/jmoiron/sqlx"
	gormpostgres "gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

// A txn is a transaction of a data layer.
type txn struct {
	outbox           ticketrail.Tx
	exec             func(ctx context.Context, query string) error
	commit, rollback func() error
	// nested runs work in a savepoint.
	nested func(work func(txn) error) error
	orm    *gorm.DB // only with GORM
}

// A routine is a handler. Its id names the message.
type routine func(ctx context.Context, id string, tx txn) error

// A layer is a data layer on one database.
type layer struct {
	inbox *ticketrail.PostgresInbox
	begin func(context.Context, sql.TxOptions) (txn, error)
	// serve adds the routine as a step and an undo, and returns a worker with markers that runs it.
	serve func(*ticketrail.Client, *ticketrail.Participant, string, routine, []ticketrail.WorkerOption) func(context.Context) error
}

func openLayers(t *testing.T, url string) map[string]layer {
	pool, err := pgxpool.New(t.Context(), url)
	check(t, err)
	t.Cleanup(pool.Close)
	db := stdlib.OpenDBFromPool(pool)
	t.Cleanup(func() { db.Close() })
	orm, err := gorm.Open(gormpostgres.New(gormpostgres.Config{Conn: db}), &gorm.Config{Logger: logger.Discard})
	check(t, err)
	x := sqlx.NewDb(db, "pgx")
	return map[string]layer{
		"sql": sqlLayer(db, func(_ context.Context, tx *sql.Tx) txn { return ofSQL(tx) },
			func(ctx context.Context, options sql.TxOptions) (txn, error) {
				tx, err := db.BeginTx(ctx, &options)
				return ofSQL(tx), err
			}),
		"sqlx": sqlLayer(db, func(_ context.Context, tx *sql.Tx) txn { return ofSQL(&sqlx.Tx{Tx: tx, Mapper: x.Mapper}) },
			func(ctx context.Context, options sql.TxOptions) (txn, error) {
				tx, err := x.BeginTxx(ctx, &options)
				if err != nil {
					return txn{}, err
				}
				return ofSQL(tx), nil
			}),
		"gorm": sqlLayer(db, func(ctx context.Context, tx *sql.Tx) txn {
			session := orm.WithContext(ctx)
			session.Statement.ConnPool = tx
			return ofGorm(session)
		}, func(ctx context.Context, options sql.TxOptions) (txn, error) {
			tx := orm.WithContext(ctx).Begin(&options)
			return ofGorm(tx), tx.Error
		}),
		"pgx": pgxLayer(pool),
	}
}

func sqlLayer(db *sql.DB, join func(context.Context, *sql.Tx) txn, begin func(context.Context, sql.TxOptions) (txn, error)) layer {
	inbox := ticketrail.NewPostgresInbox(db)
	return layer{inbox, begin, func(
		client *ticketrail.Client, p *ticketrail.Participant, name string, run routine, options []ticketrail.WorkerOption,
	) func(context.Context) error {
		step := func(ctx context.Context, id string, _ *ticketrail.Call, tx *sql.Tx) (any, error) {
			return nil, run(ctx, id, join(ctx, tx))
		}
		ticketrail.StepTx(p, name+".step", step)
		ticketrail.UndoTx(p, name+".undo", step)
		job := func(ctx context.Context, id string, _ *ticketrail.Task, tx *sql.Tx) (any, error) {
			return step(ctx, id, nil, tx)
		}
		return func(ctx context.Context) error {
			return ticketrail.WorkTx(ctx, client, inbox, name+".job", job, options...)
		}
	}}
}

func pgxLayer(pool *pgxpool.Pool) layer {
	inbox := ticketrail.NewPgxInbox(pool)
	begin := func(ctx context.Context, options sql.TxOptions) (txn, error) {
		var native pgx.TxOptions
		if options.Isolation != sql.LevelDefault {
			native.IsoLevel = pgx.TxIsoLevel(strings.ToLower(options.Isolation.String()))
		}
		if options.ReadOnly {
			native.AccessMode = pgx.ReadOnly
		}
		tx, err := pool.BeginTx(ctx, native)
		return ofPgx(ctx, tx), err
	}
	return layer{inbox, begin, func(
		client *ticketrail.Client, p *ticketrail.Participant, name string, run routine, options []ticketrail.WorkerOption,
	) func(context.Context) error {
		step := func(ctx context.Context, id string, _ *ticketrail.Call, tx pgx.Tx) (any, error) {
			return nil, run(ctx, id, ofPgx(ctx, tx))
		}
		ticketrail.StepPgx(p, name+".step", step)
		ticketrail.UndoPgx(p, name+".undo", step)
		job := func(ctx context.Context, id string, _ *ticketrail.Task, tx pgx.Tx) (any, error) {
			return step(ctx, id, nil, tx)
		}
		return func(ctx context.Context) error {
			return ticketrail.WorkPgx(ctx, client, inbox, name+".job", job, options...)
		}
	}}
}

func ofSQL(tx interface {
	ticketrail.Tx
	Commit() error
	Rollback() error
}) txn {
	exec := func(ctx context.Context, query string) error {
		_, err := tx.ExecContext(ctx, query)
		return err
	}
	return txn{outbox: tx, exec: exec, commit: tx.Commit, rollback: tx.Rollback, nested: func(work func(txn) error) error {
		ctx := context.Background()
		if err := exec(ctx, "SAVEPOINT nested"); err != nil {
			return err
		}
		if err := work(ofSQL(tx)); err != nil {
			return errors.Join(err, exec(ctx, "ROLLBACK TO nested"))
		}
		return exec(ctx, "RELEASE nested")
	}}
}

func ofPgx(ctx context.Context, tx pgx.Tx) txn {
	return txn{
		outbox: ticketrail.Pgx(tx),
		exec: func(ctx context.Context, query string) error {
			_, err := tx.Exec(ctx, query)
			return err
		},
		commit:   func() error { return tx.Commit(ctx) },
		rollback: func() error { return tx.Rollback(ctx) },
		nested: func(work func(txn) error) error {
			return pgx.BeginFunc(ctx, tx, func(inner pgx.Tx) error { return work(ofPgx(ctx, inner)) })
		},
	}
}

func ofGorm(tx *gorm.DB) txn {
	return txn{
		outbox: tx.Statement.ConnPool, orm: tx,
		exec:     func(ctx context.Context, query string) error { return tx.WithContext(ctx).Exec(query).Error },
		commit:   func() error { return tx.Commit().Error },
		rollback: func() error { return tx.Rollback().Error },
		nested: func(work func(txn) error) error {
			return tx.Transaction(func(inner *gorm.DB) error { return work(ofGorm(inner)) })
		},
	}
}
