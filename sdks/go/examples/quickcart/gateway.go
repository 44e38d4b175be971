package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

// How long a worker waits for an answer.
const patience = 2 * time.Second

// gateway is the client of `quickcart company gateway`. A second request with the same key has no effect.
type gateway struct {
	socket string
}

type object = map[string]any

func (g gateway) hold(ctx context.Context, key string, order order) error {
	_, err := g.ask(ctx, object{"hold": object{"key": key, "order": order, "line": 0}})
	return err
}

func (g gateway) release(ctx context.Context, key string, order order) error {
	_, err := g.ask(ctx, object{"release": object{"key": key, "order": order, "line": 0}})
	return err
}

// knows reports whether money is held under this key, or was.
func (g gateway) knows(ctx context.Context, key string) (bool, error) {
	return g.ask(ctx, object{"lookup": object{"key": key}})
}

// ask returns a yes or a no. Only a refusal is a final error: without an answer, the gateway may have done what was asked.
func (g gateway) ask(ctx context.Context, request object) (bool, error) {
	answer, err := g.exchange(ctx, request)
	if err != nil {
		return false, ticketrail.Retry("NO_ANSWER", fmt.Errorf("expected an answer of the gateway, but got %w", err))
	}
	var word string
	if json.Unmarshal(answer, &word) == nil {
		return word == "yes", nil
	}
	var trouble struct {
		Busy    string
		Refused *[2]string
	}
	if err := json.Unmarshal(answer, &trouble); err != nil {
		return false, err
	}
	if trouble.Refused != nil {
		return false, ticketrail.Permanent(trouble.Refused[0], errors.New(trouble.Refused[1]))
	}
	return false, ticketrail.Retry("BUSY", errors.New(trouble.Busy))
}

// exchange sends a request, and reads the answer until the gateway hangs up.
func (g gateway) exchange(ctx context.Context, request object) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "unix", g.socket)
	if err != nil {
		return nil, err
	}
	// This ends a read that takes too long, and closes the connection after the return too.
	context.AfterFunc(ctx, func() { conn.Close() })
	if err := json.NewEncoder(conn).Encode(request); err != nil {
		return nil, err
	}
	if err := conn.(*net.UnixConn).CloseWrite(); err != nil {
		return nil, err
	}
	answer, err := io.ReadAll(conn)
	if err == nil && len(answer) == 0 {
		err = io.ErrUnexpectedEOF
	}
	return answer, err
}
