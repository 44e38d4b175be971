//go:build unix

package main

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

// A poolHandler gets a function that runs a statement in its transaction, without a context.
type poolHandler func(exec func(string) error) error

func TestWorkersOnAPoolOfThree(t *testing.T) {
	a := startApplication(t)
	url := a.pool.Config().ConnString()
	db := openDatabase(t, strings.Replace(url, "pool_max_conns=16&", "", 1))
	db.SetMaxOpenConns(3)
	pool, err := pgxpool.New(a.ctx, strings.Replace(url, "pool_max_conns=16", "pool_max_conns=3", 1))
	check(t, err)
	t.Cleanup(pool.Close)
	for name, ping := range map[string]func(context.Context) error{"sql": db.PingContext, "pgx": pool.Ping} {
		start := func(t *testing.T, queue string, messages int, timeout time.Duration, handler poolHandler) (stop func(), _ <-chan error) {
			a.server.Apply("queues: { " + queue + ": { max_attempts: 1 } }")
			for range messages {
				_, err := a.client.Send(a.ctx, queue, ticketrail.Message{Body: 1})
				check(t, err)
			}
			ctx, stop := context.WithCancel(a.ctx)
			ended := make(chan error, 1)
			withSQL := func(_ context.Context, _ int, _ *ticketrail.Task, tx *sql.Tx) (any, error) {
				return nil, handler(func(query string) error { _, err := tx.Exec(query); return err })
			}
			withPgx := func(_ context.Context, _ int, _ *ticketrail.Task, tx pgx.Tx) (any, error) {
				return nil, handler(func(query string) error { _, err := tx.Exec(context.Background(), query); return err })
			}
			go func() {
				if name == "sql" {
					ended <- ticketrail.WorkTx(ctx, a.client, ticketrail.NewPostgresInbox(db), queue, withSQL, ticketrail.WithTimeout(timeout))
				} else {
					ended <- ticketrail.WorkPgx(ctx, a.client, ticketrail.NewPgxInbox(pool), queue, withPgx, ticketrail.WithTimeout(timeout))
				}
			}()
			return stop, ended
		}
		await := func(t *testing.T, events <-chan error) error {
			select {
			case err := <-events:
				return err
			case <-a.ctx.Done():
				t.Fatal("expected a handler to get further, but the time is over")
				return nil
			}
		}

		t.Run(name+" leaves a connection, and leases what can start", func(t *testing.T) {
			begun, proceed := make(chan error, 16), make(chan struct{})
			handler := func(func(string) error) error { begun <- ping(a.ctx); <-proceed; return nil }
			stopFirst, first := start(t, name+".first", 8, time.Minute, handler)
			check(t, errors.Join(await(t, begun), await(t, begun)))
			stopSecond, second := start(t, name+".second", 8, time.Minute, handler)
			for queue, want := range map[string]int{".first": 2, ".second": 0} {
				if counts, err := a.client.QueueCounts(a.ctx, name+queue); err != nil || int(counts.Leased) != want {
					t.Errorf("expected %d leases of %s, but got %+v and %v", want, queue, counts, err)
				}
			}
			close(proceed)
			for range 14 {
				check(t, await(t, begun))
			}
			stopFirst()
			stopSecond()
			check(t, errors.Join(<-first, <-second))
		})

		t.Run(name+" cancels statements, and ends if its connections hang", func(t *testing.T) {
			cancelled := make(chan error, 8)
			stop, ended := start(t, name+".slow", 8, time.Second, func(exec func(string) error) error {
				cancelled <- exec("SELECT pg_sleep(600)")
				<-t.Context().Done()
				return nil
			})
			defer stop()
			if err := <-ended; !errors.Is(err, ticketrail.ErrStalled) || await(t, cancelled) == nil {
				t.Errorf("expected a cancelled statement and ErrStalled, but got %v", err)
			}
			a.await(t, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'", "0")
		})
	}
}
