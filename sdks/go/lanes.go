package ticketrail

// A proxy may allow only 100 calls at a time on a connection, and makes the others wait. So long polls fill only a part of the
// main connection, and those beyond that get connections of their own.

import (
	"errors"
	"sync"
)

const (
	pollsOnMain  = 32
	pollsPerLane = 90
	maxLanes     = 64 // the last one takes all that is left
)

type lanes struct {
	open func() (*routes, error)

	mu     sync.Mutex
	all    []*lane // the first has the main routes
	closed bool
}

type lane struct {
	*routes
	room int
}

// enter returns the routes for a long poll, and the function to call after it.
func (l *lanes) enter() (_ *routes, leave func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var chosen *lane
	for _, chosen = range l.all {
		if chosen.room > 0 {
			break
		}
	}
	if chosen.room <= 0 && len(l.all) <= maxLanes && !l.closed {
		if more, err := l.open(); err == nil {
			chosen = &lane{more, pollsPerLane}
			l.all = append(l.all, chosen)
		}
	}
	chosen.room--
	return chosen.routes, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		chosen.room++
	}
}

func (l *lanes) isClosed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed
}

func (l *lanes) close() (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	for _, each := range l.all {
		err = errors.Join(err, each.close())
	}
	return err
}
