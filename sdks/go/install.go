package ticketrail

import (
	"context"
	"database/sql"
	_ "embed"
	"log/slog"
	"time"
)

const (
	// How long it may take to create the tables. The index of a large inbox takes its time.
	installTime = time.Hour

	// The conditions under which the two schemas have nothing left to do.
	inboxIsComplete = `EXISTS (SELECT FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid
		WHERE indrelid = to_regclass('ticketrail_inbox') AND relname = 'ticketrail_inbox_age' AND indisvalid)`
	outboxIsComplete = `num_nulls(to_regclass('ticketrail_outbox_id'), to_regclass('ticketrail_outbox_renumbered'),
		to_regclass('ticketrail_outbox_home'), to_regprocedure('ticketrail_outbox_shards()'),
		to_regclass('ticketrail_outbox_waiting'), to_regclass('ticketrail_outbox_refused'),
		to_regclass('ticketrail_outbox_held_up'), to_regclass('ticketrail_outbox_published')) = 0
		AND (SELECT count(*) FROM pg_trigger WHERE tgrelid = to_regclass('ticketrail_outbox')
		AND tgname IN ('ticketrail_outbox_insert', 'ticketrail_outbox_defer', 'ticketrail_outbox_order')) = 3`
)

//go:embed postgres.sql
var schemaSQL string

//go:embed outbox.sql
var outboxSQL string

// PostgresSchema returns the SQL that creates or upgrades the table of a [PostgresInbox], for your own migrations. It is one
// statement, which may run any number of times.
func PostgresSchema() string { return schemaSQL }

// OutboxSchema returns the SQL that creates or upgrades the table of the [Outbox], for your own migrations. It is one statement,
// which may run any number of times.
func OutboxSchema() string { return outboxSQL }

// CreateTables creates the tables of the [PostgresInbox] and of the [Outbox], or what they lack. Several programs may call it
// at once.
//
// If a timeout of the database or a missing privilege prevents the upgrade of a table, that table stays as it is and keeps
// working. This is no error: [slog.Default] gets a warning, and the next call tries again.
func CreateTables(ctx context.Context, db *sql.DB) error {
	// A transaction for each, since a running handler may hold a lock on one table and wait for the other.
	inbox := NewPostgresInbox(db)
	if err := inbox.CreateTable(ctx); err != nil {
		return err
	}
	return inbox.install(ctx, "ticketrail_outbox", outboxSQL, outboxIsComplete)
}

// CreateTable is [CreateTables] for the inbox alone.
func (p *PostgresInbox) CreateTable(ctx context.Context) error {
	return p.install(ctx, "ticketrail_inbox", schemaSQL, inboxIsComplete)
}

func (p *PostgresInbox) install(ctx context.Context, table, schema, condition string) error {
	if err := p.own(ctx, func(t *transaction) error { return t.exec(installTime, schema) }); err != nil {
		return err
	}
	// PostgreSQL warns of an upgrade that it has left out, but drivers drop its warnings.
	var isComplete bool
	err := p.own(ctx, func(t *transaction) error {
		return t.within(inboxSilence, func() error { return t.session.queryRow(t.ctx, "SELECT "+condition).Scan(&isComplete) })
	})
	if err != nil {
		slog.WarnContext(ctx, "ticketrail: a table is installed, but its upgrade could not be checked", "table", table, "error", err)
	} else if !isComplete {
		slog.WarnContext(ctx, "ticketrail: a table is not upgraded; run `rail outbox install` as its owner, without a timeout, "+
			"while no long transaction uses it", "table", table)
	}
	return nil
}
