package main

import (
	"context"
	"time"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

// No request to the gateway has an effect later than this.
const latest = 10 * time.Second

// An order is the saga's input.
type order struct {
	Order    string `json:"order"`
	Customer string `json:"customer"`
	PlacedOn string `json:"placed_on"`
	Items    int    `json:"items"`
	Cents    int64  `json:"cents"`
}

// payment asks the gateway to hold the shopper's money, and to give it back if the order is cancelled.
//
// A handler can run more than once for an order, since a worker may die between its effect and its ack. So each attempt sends
// the same key, and the gateway takes the money once.
type payment struct {
	gateway gateway
}

func (p payment) run(ctx context.Context, client *ticketrail.Client, inbox ticketrail.Inbox, desk *desk) error {
	participant := ticketrail.NewParticipant(client, inbox, ticketrail.WithTimeout(latest))
	ticketrail.Step(participant, "payment.authorise", desk.recorded(p.authorise))
	ticketrail.Undo(participant, "payment.void", desk.recorded(p.void))
	participant.Ask("payment.void", p.wasAuthorised)
	return participant.Run(ctx)
}

func (p payment) authorise(ctx context.Context, order order, call *ticketrail.Call) (any, error) {
	return nil, p.gateway.hold(ctx, call.IdempotencyKey, order)
}

// void gives the money back. The forward key is the key that authorise had.
func (p payment) void(ctx context.Context, order order, call *ticketrail.Call) (any, error) {
	return nil, p.gateway.release(ctx, call.ForwardKey, order)
}

// wasAuthorised is asked before void if a worker died during authorise.
func (p payment) wasAuthorised(ctx context.Context, call *ticketrail.Call) (bool, error) {
	return p.gateway.knows(ctx, call.ForwardKey)
}
