package ticketrail

import (
	"context"
	"database/sql"
	"database/sql/driver"

	"google.golang.org/protobuf/proto"
)

const (
	insertRowSQL = `INSERT INTO ticketrail_outbox (queue, aggregate, type, body_bytes, created_at)
		VALUES ($1, $2, $3, $4, clock_timestamp())`
	// This fails outside a transaction, and needs no privilege.
	requireTransactionSQL = `SAVEPOINT ticketrail_outbox; RELEASE ticketrail_outbox`
	// The same as one statement, for a wrapper that prepares each. It takes only the lock that the INSERT takes.
	requirePreparedSQL = `LOCK TABLE ticketrail_outbox IN ROW EXCLUSIVE MODE`
)

// A Tx is an open transaction of PostgreSQL: a [*sql.Tx], what [Pgx] returns, or a wrapper such as a *sqlx.Tx or GORM's
// tx.Statement.ConnPool. The outbox first asks the database whether a transaction is open. So a [*sql.DB] is refused.
type Tx interface {
	// ExecContext runs a statement in the transaction. The outbox does not read the result.
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// Pgx adapts a pgx.Tx for [Client.Outbox]. A pool or a connection does not compile.
func Pgx[CommandTag any](tx interface {
	Exec(ctx context.Context, query string, args ...any) (CommandTag, error)
	Commit(ctx context.Context) error
}) Tx {
	return pgxTx(func(ctx context.Context, query string, args ...any) error {
		_, err := tx.Exec(ctx, query, args...)
		return err
	})
}

type pgxTx func(ctx context.Context, query string, args ...any) error

func (exec pgxTx) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	return driver.ResultNoRows, exec(ctx, query, args...)
}

// WithMaxBodyBytes tells the [Outbox] the servers' max_body_bytes, if that is not the default of 1 MiB.
func WithMaxBodyBytes(bytes int) ClientOption {
	return func(s *clientSettings) { s.maxBodyBytes = bytes }
}

// An Outbox has the calls of a [Client] that take effect if and only if a transaction commits. Each writes a row, which
// `rail outbox run` forwards. None calls the cluster.
//
// A value beyond the server's limits is refused with INVALID, and any other error wraps that of the database. After an error, roll
// the transaction back.
type Outbox struct {
	client *Client
	tx     Tx
}

// Outbox returns the outbox in a transaction. [CreateTables] creates its table.
func (c *Client) Outbox(tx Tx) *Outbox { return &Outbox{client: c, tx: tx} }

// Send is [Client.Send] when the transaction commits. A delay and a time to live count from now.
func (o *Outbox) Send(ctx context.Context, queue string, message Message) error {
	return o.write(ctx, OperationSend, "@queue ", queue, message.Group, Commit{Enqueue: []Enqueue{{queue, message}}})
}

// Publish is [Client.Publish] when the transaction commits.
func (o *Outbox) Publish(ctx context.Context, topic string, event Event) error {
	return o.write(ctx, OperationPublish, "@topic ", topic, event.AggregateID, Commit{Publish: []Publish{{topic, event}}})
}

// StartSaga is [Client.StartSaga] when the transaction commits.
func (o *Outbox) StartSaga(ctx context.Context, start Start) error {
	return o.write(ctx, OperationStart, "@saga ", start.Definition, start.ID, Commit{Start: []Start{start}})
}

// SignalSaga is [Client.SignalSaga] when the transaction commits.
func (o *Outbox) SignalSaga(ctx context.Context, signal Signal) error {
	return o.write(ctx, OperationSignal, "@saga ", signal.Definition, signal.ID, Commit{Signal: []Signal{signal}})
}

// CancelSaga is [Client.CancelSaga] when the transaction commits.
func (o *Outbox) CancelSaga(ctx context.Context, cancel Cancel) error {
	return o.write(ctx, OperationCancel, "@saga ", cancel.Definition, cancel.ID, Commit{Cancel: []Cancel{cancel}})
}

// write adds the row of a commit with one part.
func (o *Outbox) write(ctx context.Context, operation Operation, prefix, destination, aggregate string, commit Commit) error {
	c, outgoing := o.client, Outgoing{Operation: operation, Destination: destination, Count: 1, Via: ViaOutbox}
	return c.hooks.aroundSend(ctx, outgoing, func(ctx context.Context, added headers) error {
		change, err := commit.toWire(ctx, c.namespace, c.bodies, added)
		if err != nil {
			return err
		}
		if err := checkLimits(change, c.maxBodyBytes); err != nil {
			return err
		}
		encoded, err := proto.Marshal(change)
		if err != nil {
			return invalid("expected texts in UTF-8, but %w", err)
		}
		return o.insert(ctx, prefix+destination, sql.NullString{String: aggregate, Valid: aggregate != ""}, string(operation), encoded)
	})
}

func (o *Outbox) insert(ctx context.Context, columns ...any) (err error) {
	// No driver sees a COMMIT or a ROLLBACK that was sent as SQL. After one, the row would commit by itself.
	switch o.tx.(type) {
	case nil:
		return invalid("expected a transaction for the outbox, but got nil")
	case *sql.Tx, pgxTx:
		_, err = o.tx.ExecContext(ctx, requireTransactionSQL)
	default:
		_, err = o.tx.ExecContext(ctx, requirePreparedSQL)
	}
	if err == nil {
		_, err = o.tx.ExecContext(ctx, insertRowSQL, columns...)
	}
	switch {
	case err == nil:
		return nil
	case sqlState(err) == "25P01":
		return invalid("expected an open transaction for the outbox, but this %T is in none: %w", o.tx, err)
	case sqlState(err) == "42P01":
		return invalid("expected the table of the outbox, which CreateTables or OutboxSchema creates, but %w", err)
	}
	return invalid("expected to write a row to the outbox, but %w", err)
}
