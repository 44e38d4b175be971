package ticketrail_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/big"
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
	type hidden struct{ cents int }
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
		"data that JSON drops":     roundTrips[any](hidden{7}, "refused"),
		"NaN":                      roundTrips[any](math.NaN(), "refused"),
		"unread field of a struct": roundTrips[struct{ ID int }](raw(`{"ID":1,"odd":[1e999,123456789012345678901234567890]}`), `{"ID":1}`),
		"unread field of a map":    roundTrips[map[string]any](raw(`{"id":1,"odd":1e999}`), `{"id":1,"odd":1e999}`),
	} {
		t.Run(name, func(t *testing.T) { run(t, server) })
	}
}

// roundTrips writes a value in each place, and reads it there as a T. want is what is read, or "DECODE" or "refused".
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
			return "refused"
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
				var failed *ticketrail.TaskError
				if err := next(ctx); !errors.As(err, &failed) || failed.Code() == "AGAIN" {
					return err
				}
				if failed.Code() == "DECODE" {
					seen <- "DECODE"
				}
				return nil // so an output that is refused is missing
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
			if err != nil {
				return "refused"
			}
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
