// Package bridge lets ticketrailtest run a handler with the worker's own code, which is not public.
package bridge

import (
	"context"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// Judge sends body through the encoding, and calls handler as a worker would. The handler first decodes its parameter with the
// function that it is given. options is a []ticketrail.ClientOption, and task a *ticketrail.Task. The package ticketrail sets Judge.
var Judge func(
	ctx context.Context, options, body, task any, handler func(decode func(target any) error) (any, error),
) (Judgement, error)

// Payload returns a ticketrail.Payload that is decoded with the codec among the options.
var Payload func(options any, encoded []byte) []byte

// ForTests is the ticketrail.ClientOption for the client of a server whose clock can skip time.
var ForTests any

// A Judgement is what a worker would tell the server.
type Judgement struct {
	Verdict  *wire.Settlement
	Commit   any // a ticketrail.Commit
	Progress []byte
}
