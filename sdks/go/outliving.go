package ticketrail

import (
	"context"
	"time"
)

// How long a client that closes waits for its last settlements.
const closeTime = 2 * time.Second

// awaitOutliving waits until the jobs that have outlived the worker are settled, or the client is closed.
func (w *worker) awaitOutliving() {
	for ended := false; !ended && !w.client.lanes.isClosed(); {
		ended = w.await(w.alive, keepEvery, func() bool { return len(w.jobs) == 0 })
	}
}

// endOutliving settles the jobs that have outlived their workers, since a lease that expires counts a failure.
func (c *Client) endOutliving() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTime)
	defer cancel()
	for w := range c.drained.Range {
		for _, j := range w.(*worker).held() {
			j.abandon()
		}
	}
	for w := range c.drained.Range {
		select {
		case <-w.(*worker).alive.Done():
		case <-ctx.Done():
		}
	}
}

// abandon settles a job without its handler. A timeout still counts, or a message that always hangs would come for ever.
func (j *job) abandon() {
	j.worker.mu.Lock()
	late := j.late
	j.worker.mu.Unlock()
	if late != nil {
		j.fail(late)
	} else {
		j.decide(release(), nil)
	}
}
