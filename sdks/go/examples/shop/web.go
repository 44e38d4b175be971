package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"time"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

// A refusal is an error that the customer has caused.
type refusal struct {
	status int
	text   string
}

func (r refusal) Error() string { return r.text }

// A Status is the status page of an order.
type Status struct {
	ID      string                  `json:"id"`
	Status  string                  `json:"status"`
	Failure *ticketrail.SagaFailure `json:"failure"`
}

// checkout saves an order, starts its saga and sends its receipt: all three, or none.
func (s *shop) checkout(r *http.Request) (any, error) {
	ctx := r.Context()
	var order Order
	if err := json.NewDecoder(r.Body).Decode(&order); err != nil || order.Quantity < 1 {
		return nil, refusal{http.StatusBadRequest, "expected an order in JSON, with a quantity of 1 or more"}
	}
	tx, err := s.db.BeginTx(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer tx.Rollback()

	saved, err := tx.ExecContext(ctx, "INSERT INTO orders (id, item, quantity, card) VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING",
		order.ID, order.Item, order.Quantity, order.Card)
	if err != nil {
		return nil, err
	}
	if rows, err := saved.RowsAffected(); err != nil {
		return nil, err
	} else if rows == 0 {
		return nil, refusal{http.StatusConflict, "this order exists"}
	}
	if err := s.client.Outbox(tx).StartSaga(ctx, ticketrail.Start{Definition: "order", ID: order.ID, Input: order}); err != nil {
		return nil, err
	}
	if err := s.client.Outbox(tx).Send(ctx, "receipts", ticketrail.Message{Body: Receipt{order.ID}}); err != nil {
		return nil, err
	}
	// This check comes last to show that a rollback takes the saga and the message with it.
	if order.Quantity > 10 {
		return nil, refusal{http.StatusUnprocessableEntity, "an order has at most 10 items"}
	}
	return Status{ID: order.ID, Status: "PLACED"}, tx.Commit()
}

// pickup goes through the outbox too, so its signal cannot overtake the start.
func (s *shop) pickup(r *http.Request) (any, error) {
	ctx, id := r.Context(), r.PathValue("id")
	if err := s.find(ctx, id); err != nil {
		return nil, err
	}
	tx, err := s.db.BeginTx(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer tx.Rollback()
	if err := s.client.Outbox(tx).SignalSaga(ctx, ticketrail.Signal{Definition: "order", ID: id, Step: "picked-up"}); err != nil {
		return nil, err
	}
	return struct{}{}, tx.Commit()
}

func (s *shop) status(r *http.Request) (any, error) {
	ctx, id := r.Context(), r.PathValue("id")
	if err := s.find(ctx, id); err != nil {
		return nil, err
	}
	// The saga is unknown until the relay has forwarded its start.
	saga, err := s.client.GetSagaStatus(ctx, "order", id)
	if err != nil && ticketrail.Reason(err) != "SAGA_NOT_FOUND" {
		return nil, err
	}
	return Status{ID: id, Status: cmp.Or(saga.Status, "PLACED"), Failure: saga.Failure}, nil
}

func (s *shop) find(ctx context.Context, id string) error {
	var exists bool
	err := s.db.QueryRowContext(ctx, "SELECT EXISTS (SELECT FROM orders WHERE id = $1)", id).Scan(&exists)
	if err == nil && !exists {
		return refusal{http.StatusNotFound, "there is no such order"}
	}
	return err
}

func (s *shop) routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /orders", respond(http.StatusCreated, s.checkout))
	mux.Handle("POST /orders/{id}/pickup", respond(http.StatusAccepted, s.pickup))
	mux.Handle("GET /orders/{id}", respond(http.StatusOK, s.status))
	mux.HandleFunc("GET /health", func(http.ResponseWriter, *http.Request) {})
	return http.MaxBytesHandler(mux, 64<<10)
}

// respond writes the result of a handler as JSON.
func respond(success int, handle func(*http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, err := handle(r)
		refused, isRefused := errors.AsType[refusal](err)
		switch {
		case isRefused:
			http.Error(w, refused.text, refused.status)
		case ticketrail.Reason(err) == "INVALID":
			http.Error(w, err.Error(), http.StatusBadRequest)
		case err != nil:
			slog.Error("a request failed", "path", r.URL.Path, "error", err)
			http.Error(w, "try again later", http.StatusServiceUnavailable)
		default:
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(success)
			_ = json.NewEncoder(w).Encode(body) // the customer may have hung up
		}
	}
}

func (s *shop) serve(ctx context.Context, address string) error {
	server := &http.Server{Addr: address, Handler: s.routes(), ReadTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.WithoutCancel(ctx))
	}
}
