package main

import (
	"context"
	"database/sql"
	"errors"

	"golang.org/x/sync/errgroup"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

// work runs the steps and writes the receipts until ctx ends. Each handler's changes commit with the record that it is done.
func (s *shop) work(ctx context.Context) error {
	inbox := ticketrail.NewPostgresInbox(s.db)
	steps := ticketrail.NewParticipant(s.client, inbox)
	ticketrail.StepTx(steps, "stock.reserve", reserve)
	ticketrail.UndoTx(steps, "stock.release", release)
	ticketrail.StepTx(steps, "card.charge", charge)
	ticketrail.UndoTx(steps, "card.refund", refund)

	workers, ctx := errgroup.WithContext(ctx)
	workers.Go(func() error { return steps.Run(ctx) })
	workers.Go(func() error { return ticketrail.WorkTx(ctx, s.client, inbox, "receipts", writeReceipt) })
	return workers.Wait()
}

func reserve(ctx context.Context, order Order, _ *ticketrail.Call, tx *sql.Tx) (any, error) {
	const take = "UPDATE stock SET free = free - $2 WHERE item = $1 AND free >= $2 RETURNING free"
	var free int
	if err := tx.QueryRowContext(ctx, take, order.Item, order.Quantity).Scan(&free); errors.Is(err, sql.ErrNoRows) {
		return nil, ticketrail.NoEffect("SOLD_OUT", errors.New("the item is sold out"))
	} else if err != nil {
		return nil, err
	}
	return nil, book(ctx, tx, order.ID, "reserved")
}

func release(ctx context.Context, order Order, _ *ticketrail.Call, tx *sql.Tx) (any, error) {
	if _, err := tx.ExecContext(ctx, "UPDATE stock SET free = free + $2 WHERE item = $1", order.Item, order.Quantity); err != nil {
		return nil, err
	}
	return nil, book(ctx, tx, order.ID, "released")
}

func charge(ctx context.Context, order Order, _ *ticketrail.Call, tx *sql.Tx) (any, error) {
	if order.Card == "declined" {
		return nil, ticketrail.NoEffect("DECLINED", errors.New("the card was declined"))
	}
	return nil, book(ctx, tx, order.ID, "charged")
}

func refund(ctx context.Context, order Order, _ *ticketrail.Call, tx *sql.Tx) (any, error) {
	return nil, book(ctx, tx, order.ID, "refunded")
}

func writeReceipt(ctx context.Context, receipt Receipt, _ *ticketrail.Task, tx *sql.Tx) (any, error) {
	return nil, book(ctx, tx, receipt.OrderID, "receipt")
}

// book adds a row to the ledger.
func book(ctx context.Context, tx *sql.Tx, orderID, kind string) error {
	_, err := tx.ExecContext(ctx, "INSERT INTO ledger (order_id, kind) VALUES ($1, $2)", orderID, kind)
	return err
}
