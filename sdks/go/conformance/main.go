// Conformance is the Go SDK's driver for the conformance suite. cluster-tests/conformance/DRIVER.md has its protocol.
package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/propagation"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

type object = map[string]any

// A command has the fields of all commands.
type command struct {
	commit
	start
	Do           string
	Addresses    []string
	Namespace    string
	Token        string
	TokenFunc    string `json:"token_function"`
	Provider     string `json:"token_provider"`
	CAFile       string `json:"ca_file"`
	TimeoutMS    *int   `json:"timeout_ms"`
	Traceparent  string
	Queue        string
	Message      message
	Messages     []message
	Times, Count int
	Topic        string
	Event        event
	Step         string
	Output       any
	Reason       string

	Concurrency   *int
	LeaseMS       *int `json:"lease_ms"`
	DrainMS       *int `json:"drain_ms"`
	Empty         bool
	Steps, Undos  []string
	Postgres      *postgres
	InTransaction bool `json:"in_transaction"`
	Ask           *bool

	Hooks                  bool
	Calls                  []command
	CancelMS               *int `json:"cancel_ms"`
	End                    string
	DedupID                string `json:"dedup_id"`
	DelayMS                int    `json:"delay_ms"`
	Name, Verb, Expression string
	TimeZone               string `json:"time_zone"`
	Body                   json.RawMessage
}

func (c *command) context() context.Context {
	return propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{"traceparent": c.Traceparent})
}

func (c *command) signal() ticketrail.Signal {
	return ticketrail.Signal{Definition: c.Definition, ID: c.ID, Step: c.Step, Output: c.Output}
}

func (c *command) cancel() ticketrail.Cancel {
	return ticketrail.Cancel{Definition: c.Definition, ID: c.ID, Reason: c.Reason}
}

// A payload is the body of a message or an event.
type payload struct {
	Body json.RawMessage
	Pad  *int
}

func (p payload) value() any {
	if p.Pad != nil {
		return strings.Repeat("x", *p.Pad)
	}
	return p.Body
}

type message struct {
	payload
	DelayMS     int `json:"delay_ms"`
	Group       string
	DedupID     string `json:"dedup_id"`
	Priority    *int
	MaxAttempts int `json:"max_attempts"`
	Headers     map[string]string
}

func (m message) convert() ticketrail.Message {
	return ticketrail.Message{
		Body: m.value(), Delay: millis(m.DelayMS), Group: m.Group, DedupID: m.DedupID, Priority: m.Priority, Headers: m.Headers,
		MaxAttempts: m.MaxAttempts,
	}
}

type event struct {
	payload
	Type, ID    string
	AggregateID string `json:"aggregate_id"`
}

func (e event) convert() ticketrail.Event {
	return ticketrail.Event{Body: e.value(), Type: e.Type, ID: e.ID, AggregateID: e.AggregateID}
}

type start struct {
	Definition, ID string
	Input          json.RawMessage
	Headers        map[string]string
	Priority       *int
	DeadlineMS     *int64 `json:"deadline_ms"`
}

func (s start) convert() ticketrail.Start {
	converted := ticketrail.Start{Definition: s.Definition, ID: s.ID, Input: s.Input, Headers: s.Headers, Priority: s.Priority}
	if s.DeadlineMS != nil {
		converted.Deadline = time.UnixMilli(*s.DeadlineMS)
	}
	return converted
}

type commit struct {
	Enqueue []struct {
		Queue   string
		Message message
	}
	Publish []struct {
		Topic string
		Event event
	}
	Start []start
}

func (c commit) convert() (converted ticketrail.Commit) {
	for _, part := range c.Enqueue {
		converted.Enqueue = append(converted.Enqueue, ticketrail.Enqueue{Queue: part.Queue, Message: part.Message.convert()})
	}
	for _, part := range c.Publish {
		converted.Publish = append(converted.Publish, ticketrail.Publish{Topic: part.Topic, Event: part.Event.convert()})
	}
	for _, part := range c.Start {
		converted.Start = append(converted.Start, part.convert())
	}
	return converted
}

func millis(count int) time.Duration { return time.Duration(count) * time.Millisecond }

var stdout sync.Mutex

func emit(line object) {
	stdout.Lock()
	defer stdout.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
		log.Fatal(err)
	}
}

func describe(err error) object {
	kind := "other"
	switch {
	case errors.Is(err, ticketrail.ErrRefused):
		kind = "refused"
	case errors.Is(err, ticketrail.ErrUnavailable):
		kind = "unavailable"
	case errors.Is(err, ticketrail.ErrUnknown):
		kind = "unknown"
	}
	return object{"kind": kind, "reason": ticketrail.Reason(err), "text": err.Error()}
}

func main() {
	// The reader runs beside the commands, so that the driver exits as soon as its stdin closes.
	lines := make(chan json.RawMessage, 64)
	go func() {
		for decoder := json.NewDecoder(os.Stdin); ; {
			var line json.RawMessage
			if err := decoder.Decode(&line); err == io.EOF {
				os.Exit(0)
			} else if err != nil {
				log.Fatal(err)
			}
			lines <- line
		}
	}()
	var d driver
	for line := range lines {
		if reply, err := d.run(line); err != nil {
			emit(object{"error": describe(err)})
		} else {
			emit(object{"ok": reply})
		}
	}
}

type driver struct {
	client  *ticketrail.Client
	connect json.RawMessage
	state   atomic.Value
}

func (d *driver) run(line json.RawMessage) (object, error) {
	var c command
	if err := json.Unmarshal(line, &c); err != nil {
		return nil, err
	}
	ctx := c.context()
	var err error
	switch c.Do {
	case "connect":
		options := []ticketrail.ClientOption{
			ticketrail.WithAddresses(c.Addresses...), ticketrail.WithNamespace(c.Namespace),
		}
		if c.Token != "" {
			options = append(options, ticketrail.WithToken(c.Token))
		}
		if c.CAFile != "" {
			options = append(options, ticketrail.WithCAFile(c.CAFile))
		}
		if c.TimeoutMS != nil {
			options = append(options, ticketrail.WithCallTimeout(millis(*c.TimeoutMS)))
		}
		if c.Provider != "" {
			options = append(options, ticketrail.WithTokenProvider(cachingProvider(c.Provider)))
		}
		if c.TokenFunc != "" {
			uncached := func(ticketrail.TokenRequest) (string, error) { return askForToken(c.TokenFunc) }
			options = append(options, ticketrail.WithTokenProvider(uncached))
		}
		if c.Hooks {
			options = append(options, ticketrail.WithSendHook(printSend), ticketrail.WithHandlerHook(printHandled))
		}
		d.connect = line
		d.client, err = ticketrail.NewClient(options...)
	case "send", "publish", "start":
		return d.write(ctx, &c, 1)
	case "together":
		return d.together(c), nil
	case "send_many":
		return d.sendMany(ctx, c)
	case "commit":
		_, err = d.client.Commit(ctx, c.commit.convert())
	case "signal":
		err = d.client.SignalSaga(ctx, c.signal())
	case "cancel":
		cancelled, err := d.client.CancelSaga(ctx, c.cancel())
		return object{"phase": cancelled.Phase, "never_started": cancelled.NeverStarted}, err
	case "wait":
		return d.wait(ctx, c)
	case "wait_many":
		for range c.Count {
			go d.client.WaitSaga(ctx, c.Definition, c.ID)
		}
	case "send_lossy":
		sent := []string{}
		for _, value := range []any{[]float64{math.NaN()}, []string{"a\xffb"}, struct{ cents int }{7}} {
			if _, err := d.client.Send(ctx, c.Queue, ticketrail.Message{Body: value}); err == nil {
				sent = append(sent, fmt.Sprint(value))
			}
		}
		return object{"sent": sent}, nil
	case "state":
		return object{"state": d.state.Load()}, nil
	case "work":
		err = d.work(c)
	case "participate":
		err = d.participate(ctx, c)
	case "send_from_child":
		err = d.sendFromChild(line)
	case "install":
		err = install(ctx, c)
	case "outbox":
		err = d.outbox(ctx, c)
	case "failure":
		return d.failure(ctx, c)
	case "counts":
		counts, err := d.client.QueueCounts(ctx, c.Queue)
		return object{"ready": counts.Ready, "delayed": counts.Delayed, "blocked": counts.Blocked, "leased": counts.Leased}, err
	case "result":
		return d.result(ctx, c)
	case "cancel_message":
		cancelled, err := d.client.CancelMessage(ctx, c.messageRef())
		return object{"cancelled": cancelled}, err
	case "reschedule":
		err = d.client.RescheduleMessage(ctx, c.messageRef(), millis(c.DelayMS))
	case "schedule":
		return d.schedule(ctx, c)
	default:
		err = fmt.Errorf("expected a command, but got %q", c.Do)
	}
	return object{}, err
}

// write makes a send, a publish or a start so many times, or until it fails.
func (d *driver) write(ctx context.Context, c *command, times int) (_ object, err error) {
	switch c.Do {
	case "send":
		var sent ticketrail.Sent
		for message := c.Message.convert(); times > 0 && err == nil; times-- {
			sent, err = d.client.Send(ctx, c.Queue, message)
		}
		return object{"id": sent.ID, "duplicate": sent.Duplicate}, err
	case "publish":
		for event := c.Event.convert(); times > 0 && err == nil; times-- {
			_, err = d.client.Publish(ctx, c.Topic, event)
		}
		return object{}, err
	case "start":
		var started ticketrail.Started
		for start := c.start.convert(); times > 0 && err == nil; times-- {
			started, err = d.client.StartSaga(ctx, start)
		}
		return object{"already_started": started.AlreadyStarted}, err
	}
	return nil, fmt.Errorf("expected send, publish or start, but got %q", c.Do)
}

func (d *driver) together(c command) object {
	results := make([]object, len(c.Calls))
	var running sync.WaitGroup
	for index, call := range c.Calls {
		running.Go(func() {
			ctx, cancel := context.WithCancel(call.context())
			defer cancel()
			if call.CancelMS != nil {
				defer time.AfterFunc(millis(*call.CancelMS), cancel).Stop()
			}
			switch reply, err := d.write(ctx, &call, cmp.Or(c.Times, 1)); {
			case errors.Is(err, context.Canceled):
				results[index] = object{"cancelled": true}
			case err != nil:
				results[index] = object{"error": describe(err)}
			default:
				results[index] = object{"ok": reply}
			}
			if c.Times == 0 {
				emit(object{"event": "ended", "index": index})
			}
		})
	}
	running.Wait()
	return object{"results": results}
}

func (d *driver) sendMany(ctx context.Context, c command) (_ object, err error) {
	messages := make([]ticketrail.Message, len(c.Messages))
	for i, m := range c.Messages {
		messages[i] = m.convert()
	}
	var sent []ticketrail.SendResult
	for range cmp.Or(c.Times, 1) {
		if sent, err = d.client.SendMany(ctx, c.Queue, messages); err != nil {
			return nil, err
		}
	}
	results := make([]object, len(sent))
	for i, result := range sent {
		if results[i] = (object{"id": result.ID, "duplicate": result.Duplicate}); result.Err != nil {
			results[i] = object{"reason": ticketrail.Reason(result.Err)}
		}
	}
	return object{"results": results}, nil
}

func (d *driver) wait(ctx context.Context, c command) (object, error) {
	ctx, cancel := context.WithTimeout(ctx, millis(*c.TimeoutMS))
	defer cancel()
	saga, err := d.client.WaitSaga(ctx, c.Definition, c.ID)
	if errors.Is(err, context.DeadlineExceeded) {
		return object{}, nil
	}
	outputs := object{}
	for step, output := range saga.Outputs {
		outputs[step] = asJSON(output)
	}
	return object{"phase": saga.Phase, "status": saga.Status, "outputs": outputs}, err
}

// asJSON returns nil for an empty payload, and the text of one that is not JSON.
func asJSON(payload ticketrail.Payload) (value any) {
	if payload.Decode(&value) != nil {
		return string(payload)
	}
	return value
}

func (d *driver) sendFromChild(line json.RawMessage) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	child := exec.Command(program)
	child.Stderr = os.Stderr
	stdin, inErr := child.StdinPipe()
	replies, outErr := child.StdoutPipe()
	if err := errors.Join(inErr, outErr, child.Start()); err != nil {
		return err
	}
	_, err = fmt.Fprintf(stdin, "%s\n%s\n", d.connect, bytes.Replace(line, []byte(`"send_from_child"`), []byte(`"send"`), 1))
	decoder := json.NewDecoder(replies)
	for range 2 {
		var reply struct{ Error object }
		if err = errors.Join(err, decoder.Decode(&reply)); reply.Error != nil {
			err = fmt.Errorf("the child failed: %v", reply.Error)
		}
	}
	return errors.Join(err, stdin.Close(), child.Wait())
}

func cachingProvider(path string) func(ticketrail.TokenRequest) (string, error) {
	var cached string
	return func(request ticketrail.TokenRequest) (_ string, err error) {
		if cached == "" || request.Refused == cached {
			cached, err = askForToken(path)
		}
		return cached, err
	}
}

func askForToken(path string) (string, error) {
	emit(object{"event": "token_asked"})
	for ; ; time.Sleep(10 * time.Millisecond) {
		content, err := os.ReadFile(path)
		if token := strings.TrimSpace(string(content)); token == "" {
			return "", cmp.Or(err, errors.New("the provider is down"))
		} else if token != "hang" {
			return token, nil
		}
	}
}
