//go:build unix

package main

import (
	"database/sql"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
	"github.com/ticketrail/ticketrail/sdks/go/internal/pgtest"
	"github.com/ticketrail/ticketrail/sdks/go/ticketrailtest"
)

type testShop struct {
	*shop
	t      *testing.T
	server *ticketrailtest.Server
}

// open starts a database, a server with its relay, and the shop's worker.
func open(t *testing.T) *testShop {
	t.Parallel()
	url := pgtest.Start(t, "UTF8")
	db, err := sql.Open("pgx", url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	server := ticketrailtest.StartServerWithDatabase(t, url)
	server.ApplyFile("shop.yaml")
	s := &shop{db: db, client: server.Client()}
	if err := s.migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- s.work(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return &testShop{s, t, server}
}

func (s *testShop) request(method, path, body string, want int) string {
	s.t.Helper()
	response := httptest.NewRecorder()
	s.routes().ServeHTTP(response, httptest.NewRequest(method, path, strings.NewReader(body)))
	if response.Code != want {
		s.t.Fatalf("expected %d from %s %s, but got %d: %s", want, method, path, response.Code, response.Body)
	}
	return strings.TrimSpace(response.Body.String())
}

func (s *testShop) order(id string, quantity int, card string, want int) {
	s.t.Helper()
	s.request("POST", "/orders", fmt.Sprintf(`{"id": %q, "item": "mug", "quantity": %d, "card": %q}`, id, quantity, card), want)
}

// await waits until an order's status page has a text, and its ledger has these rows.
func (s *testShop) await(id, page, rows string, missingMugs int) {
	s.t.Helper()
	const query = `SELECT coalesce(string_agg(kind, ' ' ORDER BY kind), ''), (SELECT 1000000 - free FROM stock) FROM ledger`
	for deadline := time.Now().Add(time.Minute); ; s.server.Advance(0) {
		var booked string
		var missing int
		shown := s.request("GET", "/orders/"+id, "", 200)
		if err := s.db.QueryRow(query).Scan(&booked, &missing); err != nil {
			s.t.Fatal(err)
		}
		if strings.Contains(shown, page) && booked == rows && missing == missingMugs {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("expected %s, %q and %d mugs less, but got %s, %q and %d", page, rows, missingMugs, shown, booked, missing)
		}
	}
}

func TestACheckoutCompletes(t *testing.T) {
	s := open(t)
	s.order("o-1", 2, "visa", 201)
	s.order("o-1", 2, "visa", 409)
	s.request("POST", "/orders/o-1/pickup", "", 202)
	s.await("o-1", `{"id":"o-1","status":"DONE","failure":null}`, "charged receipt reserved", 2)
}

func TestARolledBackCheckoutStartsNothing(t *testing.T) {
	s := open(t)
	s.order("o-1", 11, "visa", 422)
	s.order("", 1, "visa", 400)
	// Once this order has come through, so would the first one have.
	s.order("o-2", 1, "visa", 201)
	s.await("o-2", "PAID", "charged receipt reserved", 1)
	s.request("GET", "/orders/o-1", "", 404)
	s.request("POST", "/orders/o-1/pickup", "", 404)
	if _, err := s.client.GetSaga(t.Context(), "order", "o-1"); ticketrail.Reason(err) != "SAGA_NOT_FOUND" {
		t.Errorf("expected no saga, but got %v", err)
	}
}

func TestADeclinedCardShowsOnTheStatusPage(t *testing.T) {
	s := open(t)
	s.order("o-1", 2, "declined", 201)
	s.await("o-1", `"CANCELLED","failure":{"step":"charge","code":"DECLINED","text":"the card was declined"}`,
		"receipt released reserved", 0)
}

func TestAnOrderThatNobodyPicksUpIsUndone(t *testing.T) {
	s := open(t)
	s.order("o-1", 2, "visa", 201)
	s.await("o-1", "PAID", "charged receipt reserved", 2)
	s.server.Advance(15 * time.Minute)
	s.await("o-1", `"CANCELLED","failure":{"step":"","code":"deadline"`, "charged receipt refunded released reserved", 0)
}
