package ticketrail_test

import (
	"context"
	"encoding/json"
	"fmt"
	"runtime"
	"slices"
	"testing"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
	"github.com/ticketrail/ticketrail/sdks/go/ticketrailtest"
)

// A hold has another key with its codec, so plain JSON would read it as empty.
type hold struct{ Name string }

type holdCodec struct{}

func (holdCodec) ContentType() string { return "application/json" }

func (holdCodec) Marshal(value any) ([]byte, error) {
	return json.Marshal(map[string]string{"hold_name": value.(hold).Name})
}

func (holdCodec) Unmarshal(body []byte, target any) error {
	var fields map[string]string
	err := json.Unmarshal(body, &fields)
	target.(*hold).Name = fields["hold_name"]
	return err
}

func TestAPayloadIsDecodedWithTheCodecOfItsClient(t *testing.T) {
	ctx, server, plain := start(t, `
queues: { jobs: { outcome_retention: 1h, backoff_base: 1ms, backoff_cap: 1ms } }
sagas: { order: { deadline: 5m, steps: [{ name: hold, queue: hold, undo: void }, { name: take, queue: take }] } }`)
	client, seen := server.Client(ticketrail.WithCodec(holdCodec{})), make(chan string, 16)
	see := func(place string, payload ticketrail.Payload) {
		runtime.GC()
		var found hold
		err := payload.Decode(&found)
		seen <- fmt.Sprintf("%s %q %v", place, found.Name, err)
	}
	p := ticketrail.NewParticipant(client, ticketrail.NewMemoryInbox())
	ticketrail.Step(p, "hold", func(_ context.Context, input hold, _ *ticketrail.Call) (hold, error) { return input, nil })
	ticketrail.Step(p, "take", func(_ context.Context, input ticketrail.Payload, call *ticketrail.Call) (any, error) {
		see("input", input)
		see("earlier output", call.Outputs["hold"])
		return nil, ticketrail.NoEffect("SOLD_OUT", nil)
	})
	ticketrail.Undo(p, "void", func(_ context.Context, _ hold, call *ticketrail.Call) (any, error) {
		see("own output", call.OwnOutput)
		return nil, nil
	})
	background(t, p.Run)
	background(t, func(ctx context.Context) error {
		return ticketrail.Work(ctx, client, "jobs", func(_ context.Context, body hold, task *ticketrail.Task) (hold, error) {
			if task.ReceiveCount == 1 {
				return body, ticketrail.Retry("AGAIN", task.ReportProgress(body))
			}
			see("progress", task.Progress)
			return body, nil
		})
	})

	_, err := client.StartSaga(ctx, ticketrail.Start{Definition: "order", ID: "o-1", Input: hold{"h-17"}})
	check(t, err)
	saga, err := client.WaitSaga(ctx, "order", "o-1")
	check(t, err)
	see("saga", saga.Outputs["hold"])
	sent, err := client.Send(ctx, "jobs", ticketrail.Message{Body: hold{"h-17"}})
	check(t, err)
	for _, reader := range []*ticketrail.Client{client, plain} {
		result, err := reader.WaitResult(ctx, ticketrail.ByID(sent.ID))
		check(t, err)
		see("result", result)
	}

	want := []string{
		`input "h-17" <nil>`, `earlier output "h-17" <nil>`, `own output "h-17" <nil>`, `saga "h-17" <nil>`,
		`progress "h-17" <nil>`, `result "h-17" <nil>`, `result "" <nil>`,
	}
	var got []string
	for range want {
		got = append(got, next(ctx, t, seen))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAHandlerIsTestedWithItsCodec(t *testing.T) {
	encoded := func(name string) ticketrail.Payload { return fmt.Appendf(nil, `{"hold_name":%q}`, name) }
	name := func(payload ticketrail.Payload) string {
		var found hold
		check(t, payload.Decode(&found))
		return found.Name
	}
	given := &ticketrail.Call{Task: &ticketrail.Task{Progress: encoded("d")}, OwnOutput: encoded("c")}
	given.Outputs = map[string]ticketrail.Payload{"first": encoded("b")}
	outcome := ticketrailtest.RunStep(t.Context(), func(_ context.Context, input hold, call *ticketrail.Call) (hold, error) {
		seen := input.Name + name(call.Outputs["first"]) + name(call.OwnOutput) + name(call.Task.Progress)
		return hold{seen}, call.Task.ReportProgress(hold{"e"})
	}, hold{"a"}, given, ticketrail.WithCodec(holdCodec{}))
	if string(outcome.Output) != string(encoded("abcd")) || name(outcome.Output)+name(outcome.Progress) != "abcde" {
		t.Errorf("expected the output abcd and the progress e, but got %s, %s and %v", outcome.Output, outcome.Progress, outcome.Err)
	}
}
