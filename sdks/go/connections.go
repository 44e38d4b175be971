package ticketrail

import (
	"slices"
	"sync"
)

// connections is the part of a pool that handlers may hold: all but one, which stays for the rest of the application. A nil one
// has no limit.
type connections struct {
	pool    any
	limit   int
	workers []*worker
	jobs    []*job // the first ones, up to the limit, hold a connection, and the others wait
}

// The connections of each pool that has workers, since several inboxes may have one pool. Its lock also guards their fields.
var pools = struct {
	sync.Mutex
	all map[any]*connections
}{all: map[any]*connections{}}

// joinPool returns the connections that a worker shares with others, until it calls leave.
func joinPool(from pool, w *worker) *connections {
	if from == nil {
		return nil
	}
	identity, size := from.size()
	if size == 0 {
		return nil
	}
	pools.Lock()
	defer pools.Unlock()
	c := pools.all[identity]
	if c == nil {
		c = &connections{pool: identity, limit: max(size-1, 1)}
		pools.all[identity] = c
	}
	c.workers = append(c.workers, w)
	return c
}

func (c *connections) leave(w *worker) {
	if c == nil {
		return
	}
	pools.Lock()
	defer pools.Unlock()
	c.workers = slices.DeleteFunc(c.workers, func(other *worker) bool { return other == w })
	c.changed()
}

// room returns how many messages one worker may ask for. A receive reserves nothing: an idle worker would hold up the busy ones.
func (c *connections) room() int {
	if c == nil {
		return maxBatch
	}
	pools.Lock()
	defer pools.Unlock()
	if free := c.limit - len(c.jobs); free > 0 {
		return max(free/len(c.workers), 1)
	}
	return 0
}

// take queues a job for a connection. j.connected is closed when its turn comes.
func (c *connections) take(j *job) {
	pools.Lock()
	defer pools.Unlock()
	j.connected = make(chan struct{})
	if c.jobs = append(c.jobs, j); len(c.jobs) <= c.limit {
		close(j.connected)
	}
}

// giveBack passes a job's connection on to the next job, or takes a waiting job out of the queue.
func (c *connections) giveBack(j *job) {
	pools.Lock()
	defer pools.Unlock()
	index := slices.Index(c.jobs, j)
	if c.jobs = slices.Delete(c.jobs, index, index+1); index < c.limit && len(c.jobs) >= c.limit {
		close(c.jobs[c.limit-1].connected)
	}
	c.changed()
}

// changed wakes the workers, and forgets a pool that nothing uses. The lock must be held.
func (c *connections) changed() {
	for _, w := range c.workers {
		w.wake()
	}
	if len(c.workers) == 0 && len(c.jobs) == 0 {
		delete(pools.all, c.pool)
	}
}

// allOverdue reports whether each connection is held by a handler that is past its timeout.
func (c *connections) allOverdue() bool {
	if c == nil {
		return false
	}
	pools.Lock()
	defer pools.Unlock()
	return len(c.jobs) >= c.limit && !slices.ContainsFunc(c.jobs[:c.limit], func(j *job) bool { return !j.pastTimeout.Load() })
}
