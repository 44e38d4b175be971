package ticketrail_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/big"
	"strings"
	"testing"
	"time"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
	"github.com/ticketrail/ticketrail/sdks/go/ticketrailtest"
)

const valueDefinitions = `
queues: { body: {}, result: { outcome_retention: 1h }, progress: {} }
sagas:
  input: { deadline: 1h, steps: [{ name: s, queue: input }] }
  item: { deadline: 1h, steps: [{ name: s, each: input.items, steps: [{ name: one, queue: item }] }] }
  output: { deadline: 1h, steps: [{ name: s, queue: output }] }`

// A decimal stands for the decimal types of libraries, which read the digits themselves.
type decimal struct{ value *big.Rat }

func (d *decimal) UnmarshalJSON(digits []byte) error {
	var ok bool
	if d.value, ok = new(big.Rat).SetString(string(digits)); !ok {
		return errors.New("not a number")
	}
	return nil
}

func (d decimal) MarshalJSON() ([]byte, error) {
	decimals, _ := d.value.FloatPrec()
	return []byte(d.value.FloatString(decimals)), nil
}

func TestValuesSurviveOrAreRefusedInEachPlace(t *testing.T) {
	type raw = json.RawMessage
	type route struct{ Zoo, Airport int }
	_, server, _ := start(t, valueDefinitions)
	at := time.Date(2030, 1, 2, 3, 4, 5, 6, time.FixedZone("", 330*60))
	for name, run := range map[string]func(*testing.T, *ticketrailtest.Server){
		"large integer untyped":    roundTrips[any](int64(1<<53+1), "json.Number 9007199254740993"),
		"power of two untyped":     roundTrips[any](int64(1<<60), "json.Number 1152921504606846976"),
		"large integer typed":      roundTrips[uint64](uint64(math.MaxUint64), "uint64 18446744073709551615"),
		"integer beyond its type":  roundTrips[int64](uint64(math.MaxUint64), "DECODE"),
		"long fraction untyped":    roundTrips[any](raw("16.7983193277310924"), "float64 16.798319327731093"),
		"fraction into a decimal":  roundTrips[decimal](raw("16.7983193277310924"), "ticketrail_test.decimal 16.7983193277310924"),
		"fraction into an integer": roundTrips[struct{ Cents int64 }](raw(`{"Cents":19.99}`), "DECODE"),
		"time with a zone":         roundTrips[time.Time](at, `time.Time "2030-01-02T03:04:05.000000006+05:30"`),
		"order of keys":            roundTrips[struct{ R raw }](map[string]any{"R": route{1, 2}}, `{"R":{"Zoo":1,"Airport":2}}`),
		"unread field of a struct": roundTrips[struct{ ID int }](raw(`{"ID":1,"odd":[1e999,123456789012345678901234567890]}`), `{"ID":1}`),
		"unread field of a map":    roundTrips[map[string]any](raw(`{"id":1,"odd":1e999}`), `{"id":1,"odd":1e999}`),
	} {
		t.Run(name, func(t *testing.T) { run(t, server) })
	}
}

// roundTrips writes a value in each place, and reads it there as a T. want is what is read, or "DECODE".
func roundTrips[T any](value any, want string) func(*testing.T, *ticketrailtest.Server) {
	// show writes a value back, after its type unless it is an object.
	show := func(read T) string {
		written, err := json.Marshal(read)
		if err != nil {
			return err.Error()
		} else if written[0] == '{' {
			return string(written)
		}
		return fmt.Sprintf("%T %s", read, written)
	}
	decode := func(payload ticketrail.Payload) string {
		var read T
		if len(payload) == 0 {
			return "nothing"
		} else if payload.Decode(&read) != nil {
			return "DECODE"
		}
		return show(read)
	}
	return func(t *testing.T, server *ticketrailtest.Server) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		seen := make(chan string, 8)
		client := server.Client(ticketrail.WithLogger(slog.New(slog.DiscardHandler)),
			ticketrail.WithHandlerHook(func(ctx context.Context, _ *ticketrail.Task, next func(context.Context) error) error {
				err := next(ctx)
				if failed, ok := errors.AsType[*ticketrail.TaskError](err); !ok || failed.Code() != "DECODE" {
					return err
				}
				seen <- "DECODE"
				return nil
			}))
		serve := func(queue string, handler func(context.Context, ticketrail.Payload, *ticketrail.Task) (any, error)) {
			background(t, func(ctx context.Context) error { return ticketrail.Work(ctx, client, queue, handler) })
		}
		serve("result", func(context.Context, ticketrail.Payload, *ticketrail.Task) (any, error) { return value, nil })
		serve("progress", func(_ context.Context, _ ticketrail.Payload, task *ticketrail.Task) (any, error) {
			if task.Failures == 0 && task.ReportProgress(value) == nil {
				return nil, ticketrail.Retry("AGAIN", nil).After(time.Millisecond)
			}
			seen <- decode(task.Progress)
			return nil, nil
		})
		handle := func(_ context.Context, read T, _ *ticketrail.Task) (any, error) { seen <- show(read); return nil, nil }
		background(t, func(ctx context.Context) error { return ticketrail.Work(ctx, client, "body", handle) })
		p := ticketrail.NewParticipant(client, ticketrail.NewMemoryInbox())
		for _, queue := range []string{"input", "item"} {
			ticketrail.Step(p, queue, func(ctx context.Context, read T, _ *ticketrail.Call) (any, error) { return handle(ctx, read, nil) })
		}
		ticketrail.Step(p, "output", func(context.Context, any, *ticketrail.Call) (any, error) { return value, nil })
		background(t, p.Run)

		expect := func(place, got string) {
			t.Helper()
			if got != want {
				t.Errorf("expected %s as the %s, but got %s", want, place, got)
			}
		}
		handled := func(_ any, err error) string {
			check(t, err)
			return next(ctx, t, seen)
		}
		startSaga := func(definition string, input any) (ticketrail.Started, error) {
			return client.StartSaga(ctx, ticketrail.Start{Definition: definition, ID: t.Name(), Input: input})
		}
		expect("body", handled(client.Send(ctx, "body", ticketrail.Message{Body: value})))
		expect("input", handled(startSaga("input", value)))
		expect("item", handled(startSaga("item", map[string]any{"items": []any{value}})))
		expect("progress", handled(client.Send(ctx, "progress", ticketrail.Message{})))

		_, err := startSaga("output", nil)
		check(t, err)
		saga, err := client.WaitSaga(ctx, "output", t.Name())
		check(t, err)
		expect("output", decode(saga.Outputs["s"]))

		sent, err := client.Send(ctx, "result", ticketrail.Message{})
		check(t, err)
		result, err := client.WaitResult(ctx, ticketrail.ByID(sent.ID))
		check(t, err)
		expect("result", decode(result))
	}
}

// A hidden has data that JSON would drop.
type hidden struct{ cents int }

func TestWhatJSONCannotKeepIsRefused(t *testing.T) {
	ctx, server, _ := start(t, valueDefinitions)
	values := map[string]any{"unexported": hidden{7}, "not-UTF-8": map[string]string{"name": "M\xfcller"}, "NaN": math.NaN()}
	refused := func(what string, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), "can be written as JSON") {
			t.Errorf("expected %s to be refused, but got %v", what, err)
		}
	}
	steps := make(chan error, len(values))
	client := server.Client(ticketrail.WithLogger(slog.New(slog.DiscardHandler)),
		ticketrail.WithHandlerHook(func(ctx context.Context, task *ticketrail.Task, next func(context.Context) error) error {
			err := next(ctx)
			if task.Saga != nil {
				steps <- err
			}
			return err
		}))
	p := ticketrail.NewParticipant(client, ticketrail.NewMemoryInbox())
	ticketrail.Step(p, "output", func(_ context.Context, name string, call *ticketrail.Call) (any, error) {
		refused(name+" as progress", call.Task.ReportProgress(values[name]))
		return values[name], nil
	})
	background(t, p.Run)
	for name, value := range values {
		_, err := client.Send(ctx, "body", ticketrail.Message{Body: value})
		refused(name+" as a body", err)
		_, err = client.StartSaga(ctx, ticketrail.Start{Definition: "input", ID: name, Input: value})
		refused(name+" as an input", err)
		_, err = client.StartSaga(ctx, ticketrail.Start{Definition: "item", ID: name, Input: map[string]any{"items": []any{value}}})
		refused(name+" as an item", err)

		_, err = client.StartSaga(ctx, ticketrail.Start{Definition: "output", ID: name, Input: name})
		check(t, err)
		err = next(ctx, t, steps)
		if failed, ok := errors.AsType[*ticketrail.TaskError](err); !ok || failed.Code() != "OUTPUT" {
			t.Errorf("expected OUTPUT for %s as a step's output, but got %v", name, err)
		}
	}

	notANumber := func(context.Context, any, *ticketrail.Task) (any, error) { return math.NaN(), nil }
	background(t, func(ctx context.Context) error { return ticketrail.Work(ctx, client, "result", notANumber) })
	sent, err := client.Send(ctx, "result", ticketrail.Message{})
	check(t, err)
	_, err = client.WaitResult(ctx, ticketrail.ByID(sent.ID))
	if _, ok := errors.AsType[*ticketrail.DeadLetterError](err); !ok || !strings.Contains(err.Error(), "OUTPUT") {
		t.Errorf("expected a dead letter with OUTPUT for NaN as a result, but got %v", err)
	}
}

func TestAResultThatJSONWouldChangeFailsAPlainMessage(t *testing.T) {
	for cause, value := range map[string]any{"no exported field": hidden{7}, "not UTF-8": map[string]any{"name": "M\xfcller"}} {
		outcome := ticketrailtest.Run(t.Context(), func(context.Context, any, *ticketrail.Task) (any, error) { return value, nil }, 1, nil)
		if outcome.Verdict != ticketrailtest.Permanent || outcome.Code != "OUTPUT" || !strings.Contains(outcome.Text, cause) {
			t.Errorf("expected a dead letter with OUTPUT that says %q, but got %+v", cause, outcome)
		}
	}
}
