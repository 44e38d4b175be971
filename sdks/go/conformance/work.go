package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"os/signal"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
	"go.opentelemetry.io/otel/trace"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

type postgres struct {
	Host, User, Database string
	Port                 int
}

func (p *postgres) open() (*sql.DB, error) {
	conninfo := fmt.Sprintf("host='%s' port=%d user='%s' dbname='%s' sslmode=disable", p.Host, p.Port, p.User, p.Database)
	return sql.Open("pgx", conninfo)
}

type body struct {
	Key          string
	Attempts     []script
	UndoAttempts []script `json:"undo_attempts"`
}

type script struct {
	Gate, Waits, Then, Code, Text, SQL, Direct string
	DelayMS                                    *int `json:"delay_ms"`
	Output, Progress                           any
	Commit                                     commit
}

func (c *command) workerOptions() (options []ticketrail.WorkerOption) {
	if c.Concurrency != nil {
		options = append(options, ticketrail.WithConcurrency(*c.Concurrency))
	}
	if c.LeaseMS != nil {
		options = append(options, ticketrail.WithLease(millis(*c.LeaseMS)))
	}
	if c.DrainMS != nil {
		options = append(options, ticketrail.WithDrain(millis(*c.DrainMS)))
	}
	if c.TimeoutMS != nil {
		options = append(options, ticketrail.WithTimeout(millis(*c.TimeoutMS)))
	}
	return options
}

// background runs a worker until SIGTERM, and then exits.
func background(run func(context.Context) error) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	go func() {
		defer stop()
		if err := run(ctx); err != nil {
			emit(object{"event": "failed", "error": describe(err)})
			return
		}
		os.Exit(0)
	}()
}

func (d *driver) work(c command) error {
	options := append(c.workerOptions(), ticketrail.WithStateListener(func(state ticketrail.WorkerState) { d.state.Store(state) }))
	if c.Postgres != nil {
		db, err := c.Postgres.open()
		if err == nil {
			inbox := ticketrail.NewPostgresInbox(db)
			background(func(ctx context.Context) error {
				return ticketrail.WorkTx(ctx, d.client, inbox, c.Queue, d.handle, options...)
			})
		}
		return err
	}
	background(func(ctx context.Context) error {
		if c.Empty {
			nothing := func(context.Context, []byte, *ticketrail.Task) (any, error) { return nil, nil }
			return ticketrail.Work(ctx, d.client, c.Queue, nothing, c.workerOptions()...)
		}
		return ticketrail.Work(ctx, d.client, c.Queue, func(ctx context.Context, b body, task *ticketrail.Task) (any, error) {
			return d.handle(ctx, b, task, nil)
		}, options...)
	})
	return nil
}

func (d *driver) handle(ctx context.Context, b body, task *ticketrail.Task, tx *sql.Tx) (any, error) {
	began(ctx, b, task, nil)
	if err := d.act(ctx, scriptOf(b.Attempts, task), task, tx, b.Key); err != nil {
		return nil, err
	}
	return follow(ctx, b.Attempts, task, object{"event": "ended", "key": b.Key})
}

// act makes the changes and the calls of a script, and reports its progress.
func (d *driver) act(ctx context.Context, s script, task *ticketrail.Task, tx *sql.Tx, key string) error {
	if tx != nil {
		if _, err := tx.ExecContext(ctx, "INSERT INTO effects (key) VALUES ($1)", key); err != nil {
			return err
		}
		if s.SQL != "" {
			if _, err := tx.ExecContext(ctx, s.SQL); err != nil {
				return err
			}
		}
	}
	if s.Direct != "" {
		if _, err := d.client.Send(ctx, s.Direct, ticketrail.Message{Body: object{"key": key}}); err != nil {
			return err
		}
	}
	if s.Progress != nil {
		return task.ReportProgress(s.Progress)
	}
	return nil
}

func (d *driver) participate(ctx context.Context, c command) error {
	var inbox ticketrail.Inbox = ticketrail.NewMemoryInbox()
	if c.Postgres != nil {
		db, err := c.Postgres.open()
		if err != nil {
			return err
		}
		shared := ticketrail.NewPostgresInbox(db)
		if err := shared.CreateTable(ctx); err != nil {
			return err
		}
		inbox = shared
	}
	p := ticketrail.NewParticipant(d.client, inbox, c.workerOptions()...)
	plain := func(ctx context.Context, b body, call *ticketrail.Call) (any, error) {
		return d.handleCall(ctx, b, call, nil)
	}
	for _, queue := range c.Steps {
		if c.InTransaction {
			ticketrail.StepTx(p, queue, d.handleCall)
		} else {
			ticketrail.Step(p, queue, plain)
		}
	}
	for _, queue := range c.Undos {
		if c.InTransaction {
			ticketrail.UndoTx(p, queue, d.handleCall)
		} else {
			ticketrail.Undo(p, queue, plain)
		}
		if c.Ask != nil {
			p.Ask(queue, func(_ context.Context, call *ticketrail.Call) (bool, error) {
				emit(object{"event": "asked", "forward_key": call.ForwardKey})
				return *c.Ask, nil
			})
		}
	}
	background(p.Run)
	return nil
}

func (d *driver) handleCall(ctx context.Context, b body, call *ticketrail.Call, tx *sql.Tx) (any, error) {
	began(ctx, b, call.Task, object{
		"undo": call.Undo, "step": call.Step, "idempotency_key": call.IdempotencyKey, "forward_key": call.ForwardKey,
		"in_doubt": call.InDoubt, "epoch": call.Epoch, "own_output": asJSON(call.OwnOutput),
		"earlier": asJSON(call.Outputs["first"]),
	})
	scripts := b.Attempts
	if call.Undo {
		scripts = b.UndoAttempts
	}
	if err := d.act(ctx, scriptOf(scripts, call.Task), call.Task, tx, call.IdempotencyKey); err != nil {
		return nil, err
	}
	return follow(ctx, scripts, call.Task, object{"event": "ended", "key": b.Key, "undo": call.Undo})
}

func began(ctx context.Context, b body, task *ticketrail.Task, more object) {
	headers := map[string]string{}
	maps.Copy(headers, task.Headers)
	line := object{"event": "began", "key": b.Key, "receive_count": task.ReceiveCount, "headers": headers, "trace_id": ""}
	line["progress"] = asJSON(task.Progress)
	line["inherited"] = nil // a goroutine has no storage of its own
	if span := trace.SpanContextFromContext(ctx); span.IsValid() {
		line["trace_id"] = span.TraceID().String()
	}
	maps.Copy(line, more)
	emit(line)
}

func scriptOf(scripts []script, task *ticketrail.Task) script {
	if len(scripts) == 0 {
		return script{}
	}
	return scripts[min(task.ReceiveCount, len(scripts))-1]
}

// follow carries out the script of this attempt.
func follow(ctx context.Context, scripts []script, task *ticketrail.Task, ended object) (any, error) {
	s := scriptOf(scripts, task)
	told := ctx.Done()
	if s.Waits == "blocking" {
		told = nil
	}
	for s.Gate != "" {
		if _, err := os.Stat(s.Gate); err == nil {
			break
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-told:
			emit(object{"event": "told", "key": ended["key"]})
			if told = nil; s.Waits != "stubbornly" {
				return nil, ctx.Err()
			}
		}
	}
	emit(ended)
	cause := errors.New(s.Text)
	switch s.Then {
	case "throw":
		return nil, cause
	case "panic":
		panic(s.Text)
	case "retry":
		if s.DelayMS != nil {
			return nil, ticketrail.Retry(s.Code, cause).After(millis(*s.DelayMS))
		}
		return nil, ticketrail.Retry(s.Code, cause)
	case "permanent":
		return nil, ticketrail.Permanent(s.Code, cause)
	case "no_effect":
		return nil, ticketrail.NoEffect(s.Code, cause)
	case "unavailable":
		if s.DelayMS != nil {
			return nil, ticketrail.Unavailable(cause).After(millis(*s.DelayMS))
		}
		return nil, ticketrail.Unavailable(cause)
	case "future":
		return make(chan error), nil
	case "lazy":
		return maps.Keys(ended), nil
	case "unencodable":
		return math.NaN(), nil
	case "bare_commit":
		return s.Commit.convert(), nil
	case "returned_error":
		return ticketrail.Permanent(s.Code, cause), nil
	case "wrapped":
		return nil, fmt.Errorf("charging: %w", ticketrail.Permanent(s.Code, cause))
	case "grouped":
		return nil, errors.Join(ticketrail.Permanent(s.Code, cause), errors.New("no answer"))
	case "caused":
		if s.Code == "outage" {
			return nil, fmt.Errorf("%s: %w", s.Text, os.NewSyscallError("connect", syscall.ECONNREFUSED))
		}
		return nil, fmt.Errorf("%s: %w", s.Text, errors.New("a bug"))
	case "exit":
		os.Exit(3)
	}
	return ticketrail.Result{Output: s.Output, Commit: s.Commit.convert()}, nil
}
