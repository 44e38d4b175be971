// Quickcart runs one of QuickCart's workers. Start reading at payment.go; crates/quickcart/README.md describes the shop.
package main

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	_ "github.com/jackc/pgx/v5/stdlib"
	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

func main() {
	if len(os.Args) != 2 || (os.Args[1] != "payment" && os.Args[1] != "expiry") {
		fmt.Fprintln(os.Stderr, "usage: quickcart payment|expiry")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(worker string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	dir := cmp.Or(os.Getenv("QUICKCART_DIR"), "quickcart-data")
	ledger, err := os.OpenFile(filepath.Join(dir, worker+".attempts.jsonl"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer ledger.Close()
	desk := &desk{ledger: ledger}
	if os.Getenv("QUICKCART_STEERED") != "" {
		go desk.followStdin()
	}

	client, err := ticketrail.NewClient()
	if err != nil {
		return err
	}
	defer client.Close()
	if worker == "expiry" {
		return runExpiry(ctx, client, desk)
	}

	url := os.Getenv("QUICKCART_DATABASE_URL")
	if url == "" {
		return errors.New("expected a postgresql:// URL in QUICKCART_DATABASE_URL, but there is none")
	}
	db, err := sql.Open("pgx", url)
	if err != nil {
		return err
	}
	defer db.Close()
	// One for each handler. By default, the pool would keep only two.
	db.SetMaxIdleConns(8)
	inbox := ticketrail.NewPostgresInbox(db)
	if err := inbox.CreateTable(ctx); err != nil {
		return err
	}
	return payment{gateway{filepath.Join(dir, "gateway.sock")}}.run(ctx, client, inbox, desk)
}
