//go:build unix

package main

import (
	"context"
	"log"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
	"github.com/ticketrail/ticketrail/sdks/go/internal/pgtest"
)

// It reads the default logger, so it does not run in parallel.
func TestAnUpgradeThatIsLeftOutIsLoggedAndIsNoError(t *testing.T) {
	url := pgtest.Start(t, "UTF8")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	warning := regexp.MustCompile(`(?m)^.* WARN ticketrail: a table is not upgraded.* table=ticketrail_(\w+)\n`)
	expectWarnings := func(when string, err error, want string) {
		t.Helper()
		if got := warning.ReplaceAllString(logged.String(), "$1;"); got != want || err != nil {
			t.Errorf("expected the warnings %q and no error %s, but got %q and %v", want, when, got, err)
		}
		logged.Reset()
	}
	db := openDatabase(t, url)
	expectWarnings("in an empty database", ticketrail.CreateTables(ctx, db), "")

	_, err := db.ExecContext(ctx, `DROP INDEX ticketrail_inbox_age; DROP TRIGGER ticketrail_outbox_order ON ticketrail_outbox;
		CREATE ROLE guest; CREATE SCHEMA app`)
	check(t, err)
	expectWarnings("for another role", ticketrail.CreateTables(ctx, openDatabase(t, url+"&role=guest")), "inbox;outbox;")

	writer, err := db.BeginTx(ctx, nil)
	check(t, err)
	defer writer.Rollback()
	_, err = writer.ExecContext(ctx, "DELETE FROM ticketrail_inbox; DELETE FROM ticketrail_outbox")
	check(t, err)
	for _, timeout := range []string{"&lock_timeout=100", "&statement_timeout=1000"} {
		expectWarnings("with "+timeout, ticketrail.CreateTables(ctx, openDatabase(t, url+timeout)), "inbox;outbox;")
		pool, err := pgxpool.New(ctx, url+timeout)
		check(t, err)
		expectWarnings("with pgx and "+timeout, ticketrail.NewPgxInbox(pool).CreateTable(ctx), "inbox;")
		pool.Close()
	}
	// PostgreSQL cannot tell a cancel from a timeout, but the caller can.
	hurried, stop := context.WithTimeout(ctx, 200*time.Millisecond)
	defer stop()
	if err := ticketrail.CreateTables(hurried, db); err == nil {
		t.Error("expected an error for a context that has ended, but got none")
	}
	check(t, writer.Commit())

	expectWarnings("at the next call", ticketrail.CreateTables(ctx, openDatabase(t, url+"&search_path=app,public")), "")
	var schemas string
	check(t, db.QueryRowContext(ctx, `SELECT string_agg(relnamespace::regnamespace::text, ' ') FROM pg_class
		WHERE relname IN ('ticketrail_inbox', 'ticketrail_inbox_age', 'ticketrail_outbox')`).Scan(&schemas))
	if schemas != "public public public" {
		t.Errorf("expected both tables and the index once, in public, but they are in %s", schemas)
	}
}
