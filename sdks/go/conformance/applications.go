package main

// The outbox, hooks, and the commands about single messages and schedules.

import (
	"context"
	"errors"
	"fmt"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

func printSend(ctx context.Context, outgoing *ticketrail.Outgoing, next func(context.Context) error) error {
	outgoing.Headers["hooked"] = fmt.Sprintf("%s %s %s", outgoing.Operation, outgoing.Destination, outgoing.Via)
	err := next(ctx)
	emit(object{"event": "sent", "operation": outgoing.Operation, "count": outgoing.Count, "failed": err != nil})
	return err
}

func printHandled(ctx context.Context, task *ticketrail.Task, next func(context.Context) error) error {
	err := next(ctx)
	emit(object{"event": "handled", "id": task.ID, "failed": err != nil})
	return err
}

func install(ctx context.Context, c command) error {
	db, err := c.Postgres.open()
	if err != nil {
		return err
	}
	defer db.Close()
	return ticketrail.CreateTables(ctx, db)
}

func (d *driver) outbox(ctx context.Context, c command) error {
	db, err := c.Postgres.open()
	if err != nil {
		return err
	}
	defer db.Close()
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if c.End == "closed" {
		if err := tx.Commit(); err != nil {
			return err
		}
	}
	if c.End == "raw_rollback" {
		if _, err := tx.ExecContext(ctx, "ROLLBACK"); err != nil {
			return err
		}
	}
	for _, call := range c.Calls {
		if err := write(d.client.Outbox(tx), call); err != nil {
			return err
		}
	}
	switch c.End {
	case "commit":
		return tx.Commit()
	case "rollback", "raw_rollback":
		return tx.Rollback()
	}
	return nil
}

func write(outbox *ticketrail.Outbox, c command) error {
	switch ctx := c.context(); c.Do {
	case "send":
		return outbox.Send(ctx, c.Queue, c.Message.convert())
	case "publish":
		return outbox.Publish(ctx, c.Topic, c.Event.convert())
	case "start":
		return outbox.StartSaga(ctx, c.start.convert())
	case "signal":
		return outbox.SignalSaga(ctx, c.signal())
	case "cancel":
		return outbox.CancelSaga(ctx, c.cancel())
	}
	return fmt.Errorf("expected a call that the outbox takes, but got %q", c.Do)
}

func (d *driver) failure(ctx context.Context, c command) (object, error) {
	saga, err := d.client.GetSagaStatus(ctx, c.Definition, c.ID)
	if saga.Failure == nil {
		return object{}, err
	}
	return object{"step": saga.Failure.Step, "code": saga.Failure.Code, "text": saga.Failure.Text}, err
}

func (c *command) messageRef() ticketrail.MessageRef {
	if c.ID != "" {
		return ticketrail.ByID(c.ID)
	}
	return ticketrail.ByDedupID(c.Queue, c.DedupID)
}

func (d *driver) result(ctx context.Context, c command) (object, error) {
	ctx, cancel := context.WithTimeout(ctx, millis(*c.TimeoutMS))
	defer cancel()
	output, err := d.client.WaitResult(ctx, c.messageRef())
	if dead, ok := errors.AsType[*ticketrail.DeadLetterError](err); ok {
		return object{"code": dead.Code, "text": dead.Text}, nil
	} else if errors.Is(err, context.DeadlineExceeded) {
		return object{}, nil
	}
	return object{"output": asJSON(output)}, err
}

func (d *driver) schedule(ctx context.Context, c command) (_ object, err error) {
	switch c.Verb {
	case "put":
		err = d.client.PutSchedule(ctx, ticketrail.Schedule{
			Name: c.Name, Expression: c.Expression, TimeZone: c.TimeZone,
			Enqueue: &ticketrail.Enqueue{Queue: c.Queue, Message: ticketrail.Message{Body: c.Body}},
		})
	case "get":
		info, err := d.client.GetSchedule(ctx, c.Name)
		return object{"expression": info.Expression, "paused": info.Paused}, err
	case "list":
		all, err := d.client.ListSchedules(ctx)
		names := []string{}
		for _, info := range all {
			names = append(names, info.Name)
		}
		return object{"names": names}, err
	case "pause":
		err = d.client.PauseSchedule(ctx, c.Name, "")
	case "resume":
		err = d.client.ResumeSchedule(ctx, c.Name)
	case "trigger":
		_, err = d.client.TriggerSchedule(ctx, c.Name)
	case "delete":
		err = d.client.DeleteSchedule(ctx, c.Name)
	default:
		err = fmt.Errorf("expected a verb of schedules, but got %q", c.Verb)
	}
	return object{}, err
}
