package ticketrail

import (
	"cmp"
	"context"
	"sync"

	"github.com/ticketrail/ticketrail/sdks/go/internal/bridge"
)

func init() {
	bridge.Judge = judge
	bridge.Payload = func(options any, encoded []byte) []byte { return bodiesOf(options).payload(encoded) }
	bridge.ForTests = ClientOption(func(s *clientSettings) { s.forTests = true })
}

func bodiesOf(options any) bodies {
	var s clientSettings
	for _, option := range options.([]ClientOption) {
		option(&s)
	}
	return bodies{s.codec}
}

func judge(ctx context.Context, options, body, anyTask any, handler func(func(any) error) (any, error)) (bridge.Judgement, error) {
	client := &Client{namespace: "default", bodies: bodiesOf(options), hooks: &hooks{}, drained: new(sync.Map)}
	task, reported := anyTask.(*Task), &progress{bodies: client.bodies}
	task.progress = reported
	encoded, contentType, err := client.bodies.encode(body)
	if err != nil {
		return bridge.Judgement{Verdict: describe(err).settlement(), Commit: Commit{}}, err
	}
	var returned any
	done, err := invoke(ctx, client, encoded, task, func(encoded []byte) (_ any, err error) {
		returned, err = handler(func(target any) error {
			if err := client.bodies.decode(encoded, cmp.Or(task.ContentType, contentType), target); err != nil {
				return Permanent("DECODE", err)
			}
			return nil
		})
		return returned, err
	})
	verdict, commit := ack(done.output), asResult(returned).Commit
	if err != nil {
		verdict, commit = describe(err).settlement(), Commit{}
	}
	return bridge.Judgement{Verdict: verdict, Commit: commit, Progress: reported.value()}, err
}
