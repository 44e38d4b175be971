package ticketrail

import (
	"cmp"
	"context"

	"github.com/ticketrail/ticketrail/sdks/go/internal/bridge"
	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

func init() { bridge.Judge = judge }

func judge(ctx context.Context, body, anyTask any, handler func(func(any) error) (any, error)) (*wire.Settlement, any, error) {
	task := anyTask.(*Task)
	encoded, contentType, err := bodies{}.encode(body)
	if err != nil {
		return describe(err).settlement(), Commit{}, err
	}
	var returned any
	done, err := invoke(ctx, &Client{namespace: "default"}, encoded, task, func(encoded []byte) (_ any, err error) {
		returned, err = handler(func(target any) error {
			if err := (bodies{}).decode(encoded, cmp.Or(task.ContentType, contentType), target); err != nil {
				return Permanent("DECODE", err)
			}
			return nil
		})
		return returned, err
	})
	if err != nil {
		return describe(err).settlement(), Commit{}, err
	}
	return ack(done.output), asResult(returned).Commit, nil
}
