package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
	"golang.org/x/sys/unix"
)

// A desk has what only the demo needs: a ledger with a line for each attempt, and a way to kill the worker between its effect
// and its ack. A real worker has none of this.
type desk struct {
	ledger *os.File
	halt   atomic.Bool
}

type handler = func(context.Context, order, *ticketrail.Call) (any, error)

// followStdin takes the demo's commands. When stdin is closed, the demo is gone, and the process ends.
func (d *desk) followStdin() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if lines.Text() == "halt" {
			d.halt.Store(true)
		}
	}
	os.Exit(1)
}

// recorded writes down how each call of a handler ends. After the command "halt", the next successful one never returns.
func (d *desk) recorded(handle handler) handler {
	return func(ctx context.Context, order order, call *ticketrail.Call) (any, error) {
		output, failure := handle(ctx, order, call)
		code := ""
		if known, ok := errors.AsType[*ticketrail.TaskError](failure); ok {
			code = known.Code()
		} else if failure != nil {
			code = "ERROR"
		}
		line, err := d.write(call.SagaID, call.Step, call.Task, code)
		if err != nil {
			return nil, err
		}
		if failure == nil && d.halt.Swap(false) {
			// The demo reads this line, and then kills the process.
			fmt.Printf("%s\n", line)
			select {}
		}
		return output, failure
	}
}

// write appends a line to the ledger, and returns it. Its time is that of the machine's monotonic clock, as in all ledgers.
func (d *desk) write(order, step string, task *ticketrail.Task, code string) ([]byte, error) {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		return nil, err
	}
	line, err := json.Marshal(object{
		"at_ns": now.Nano(), "order": order, "step": step, "receive_count": task.ReceiveCount, "code": code,
	})
	if err == nil {
		_, err = fmt.Fprintf(d.ledger, "%s\n", line)
	}
	return line, err
}
