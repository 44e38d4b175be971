// Shop is a checkout whose orders are sagas. Its argument is migrate, web or worker.
package main

import (
	"cmp"
	"context"
	"database/sql"
	_ "embed"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"

	_ "github.com/jackc/pgx/v5/stdlib"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

//go:embed schema.sql
var schema string

// An Order is the body of a checkout, and the input of its saga.
type Order struct {
	ID       string `json:"id"`
	Item     string `json:"item"`
	Quantity int32  `json:"quantity"`
	Card     string `json:"card"`
}

// A Receipt is a message of the queue receipts.
type Receipt struct {
	OrderID string `json:"order_id"`
}

type shop struct {
	db     *sql.DB
	client *ticketrail.Client
}

var errUsage = errors.New("usage: shop migrate | web | worker")

func main() {
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(args []string) error {
	if len(args) != 1 {
		return errUsage
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer db.Close()
	// One for each handler of the two workers, and a few for the rest.
	db.SetMaxOpenConns(20)
	db.SetMaxIdleConns(20)
	client, err := ticketrail.NewClient()
	if err != nil {
		return err
	}
	defer client.Close()

	s := &shop{db: db, client: client}
	switch args[0] {
	case "migrate":
		return s.migrate(ctx)
	case "web":
		return s.serve(ctx, "127.0.0.1:"+cmp.Or(os.Getenv("PORT"), "8000"))
	case "worker":
		return s.work(ctx)
	}
	return errUsage
}

func (s *shop) migrate(ctx context.Context) error {
	if err := ticketrail.CreateTables(ctx, s.db); err != nil {
		return err
	}
	_, err := s.db.ExecContext(ctx, schema)
	return err
}
