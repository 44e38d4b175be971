package main

import (
	"context"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

// runExpiry cancels the orders that take too long. For each order, checkout sends a message that is delivered some minutes later.
//
// A cancel may come before its saga, if the order's event is late. The saga then never starts. A repeated cancel is harmless.
func runExpiry(ctx context.Context, client *ticketrail.Client, desk *desk) error {
	expire := func(ctx context.Context, id string, task *ticketrail.Task) (any, error) {
		_, err := client.CancelSaga(ctx, ticketrail.Cancel{Definition: "quickcart-order", ID: id, Reason: "not confirmed in time"})
		outcome := ""
		if ticketrail.Reason(err) == "TOO_LATE" {
			outcome = "CONFIRMED"
		} else if err != nil {
			return nil, ticketrail.Retry("CANCEL", err)
		}
		_, err = desk.write(id, "expire", task, outcome)
		return nil, err
	}
	return ticketrail.Work(ctx, client, "orders.expire", expire)
}
