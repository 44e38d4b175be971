//go:build unix

package main

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
	"github.com/ticketrail/ticketrail/sdks/go/internal/pgtest"
	"github.com/ticketrail/ticketrail/sdks/go/ticketrailtest"
)

func openDatabase(t *testing.T, url string) *sql.DB {
	db, err := sql.Open("pgx", url)
	check(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

func TestThePostgresInbox(t *testing.T) {
	t.Parallel()
	db, server := openDatabase(t, pgtest.Start(t, "LATIN1")), ticketrailtest.StartServer(t)
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	expect := func(query, want string) {
		t.Helper()
		var got string
		if check(t, db.QueryRowContext(ctx, query).Scan(&got)); got != want {
			t.Errorf("expected %q from %s, but got %q", want, query, got)
		}
	}
	inbox := ticketrail.NewPostgresInbox(db)
	created := make(chan error)
	for range 5 {
		go func() { created <- inbox.CreateTable(ctx) }()
	}
	for range 5 {
		check(t, <-created)
	}
	_, err := db.ExecContext(ctx, "CREATE TABLE effects (what text, durable text)")
	check(t, err)

	server.Apply("sagas: { order: { deadline: 5m, steps: [{ name: s, queue: s, retry: { max_attempts: 1 } }] } }")
	client := server.Client(ticketrail.WithLogger(slog.New(slog.DiscardHandler)))
	kept := make(chan context.Context, 1)
	p := ticketrail.NewParticipant(client, inbox, ticketrail.WithTimeout(3*time.Second))
	ticketrail.StepTx(p, "s", func(ctx context.Context, what string, _ *ticketrail.Call, tx *sql.Tx) (any, error) {
		_, err := tx.ExecContext(ctx, "INSERT INTO effects VALUES ($1, current_setting('synchronous_commit'))", what)
		switch what {
		case "fails":
			_, err = tx.ExecContext(ctx, "SELECT 1/0")
		case "swallows":
			_, _ = tx.ExecContext(ctx, "SELECT 1/0")
		case "leaves rows open":
			_, err = tx.QueryContext(ctx, "SELECT generate_series(1, 10)")
		case "declines":
			err = errors.New("the bank declines")
		case "sends":
			kept <- context.WithoutCancel(ctx)
			_, err = client.Send(ctx, "direct", ticketrail.Message{})
		case "panics":
			panic("a bug")
		case "hangs":
			// Its statements keep the transaction from being idle.
			for err == nil {
				_, err = tx.Exec("SELECT pg_sleep(0.1)")
			}
			return nil, nil
		}
		return nil, err
	})
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	orders := [][3]string{
		{"é", "succeeds", "completed"}, {"€", "succeeds", "completed"}, {"1", "fails", "22012"},
		{"2", "swallows", "ROLLED_BACK"}, {"3", "panics", "PANIC"}, {"4", "hangs", "TIMEOUT"},
		{"5", "leaves rows open", "closes its sql.Rows"}, {"€6", "declines", "the bank declines"},
		{"7", "sends", "a direct send inside a transaction"},
	}
	for _, order := range orders {
		_, err := client.StartSaga(ctx, ticketrail.Start{Definition: "order", ID: order[0], Input: order[1]})
		check(t, err)
		_, err = client.WaitSaga(ctx, "order", order[0])
		check(t, err)
		if shown := server.Rail("saga", "show", "order", order[0]); !strings.Contains(shown, order[2]) {
			t.Errorf("expected %s for a handler that %s, but got:\n%s", order[2], order[1], shown)
		}
	}
	_, err = client.Send(<-kept, "direct", ticketrail.Message{})
	check(t, err)
	if counts, err := client.QueueCounts(ctx, "direct"); counts.Ready != 1 || err != nil {
		t.Errorf("expected only the message from after the transaction, but got %+v and %v", counts, err)
	}
	expect("SELECT string_agg(what || ' ' || durable, ', ') FROM effects", "succeeds on, succeeds on")
	expect(`SELECT string_agg(state, ' ') FROM ticketrail_inbox
		WHERE key IN ('default|order|s|do|' || chr(233), '\default|order|s|do|\u{20ac}')`, "done done")

	_, err = db.ExecContext(ctx, `INSERT INTO ticketrail_inbox (key, state, changed_at) VALUES
		('a', 'done', now() - interval '31 days'), ('b', 'begun', now() - interval '31 days'),
		('c', 'begun', now() - interval '401 days')`)
	check(t, err)
	if forgotten, err := inbox.Forget(ctx, 30*24*time.Hour); forgotten != 2 || err != nil {
		t.Errorf("expected to forget 2 records, but got %d and %v", forgotten, err)
	}
	expect("SELECT string_agg(state, ' ' ORDER BY state) FROM ticketrail_inbox WHERE key !~ '\\|saga\\|'", "begun done done")
	if forgotten, err := inbox.Forget(ctx, 0); forgotten != 2 || err != nil {
		t.Errorf("expected to count 2 steps, and not their owner rows, but got %d and %v", forgotten, err)
	}
	expect("SELECT string_agg(key, ' ') FROM ticketrail_inbox", "b")
	stop()
	check(t, <-ended)
}
