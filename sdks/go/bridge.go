package ticketrail

import (
	"cmp"
	"context"
	"sync"

	"github.com/ticketrail/ticketrail/sdks/go/internal/bridge"
)

func init() {
	bridge.Judge = judge
	bridge.ForTests = ClientOption(func(s *clientSettings) { s.forTests = true })
}

func judge(ctx context.Context, body, anyTask any, handler func(func(any) error) (any, error)) (bridge.Judgement, error) {
	task, reported := anyTask.(*Task), &progress{}
	task.progress = reported
	encoded, contentType, err := bodies{}.encode(body)
	if err != nil {
		return bridge.Judgement{Verdict: describe(err).settlement(), Commit: Commit{}}, err
	}
	var returned any
	done, err := invoke(ctx, &Client{namespace: "default", hooks: &hooks{}, drained: new(sync.Map)}, encoded, task, func(encoded []byte) (_ any, err error) {
		returned, err = handler(func(target any) error {
			if err := (bodies{}).decode(encoded, cmp.Or(task.ContentType, contentType), target); err != nil {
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
