package ticketrail

// Once a saga's retention is over, its id can start another saga, while the inbox still has the records of the first. So each
// step has an owner row, which tells those sagas apart by their start. The first keeps the plain keys, and each later one gets
// its own.

import (
	"errors"
	"fmt"
	"time"
)

// How far the inbox's clock may be behind the cluster's. It matters only for records without an owner.
const maxSkew = time.Hour

// An owner has its times in milliseconds since the Unix epoch.
type owner struct {
	first    int64  // the start of the saga that has the plain keys; 0: one whose records have no owner row
	latest   int64  // the start of the newest saga with this id
	created  int64  // on the inbox's clock
	checksum uint32 // of the newest saga's input
}

var errIDReused = errors.New("expected the input of the earlier saga with this id, which this one may repeat, but it has another; " +
	"if it is a new saga, start it with another id")

// enter notes the job's saga in the owner row. The origin is the start that its records go by: its own, or that of the saga
// which it repeats.
func (c *contract) enter(inbox Inbox, plainIsTaken bool) (o owner, origin int64, err error) {
	saga := c.job.saga
	// It may be a repeat with a changed input, or a new saga.
	isAmbiguous := false
	err = inbox.change(sagaKey(saga, "saga"), func(r *record, now time.Time) {
		origin = saga.StartedAt.AsTime().UnixMilli()
		if count, _ := fmt.Sscan(string(r.result), &o.first, &o.latest, &o.created, &o.checksum); count < 3 {
			o = owner{first: origin, latest: origin, created: now.UnixMilli(), checksum: saga.InputChecksum}
		}
		if plainIsTaken {
			o.first = 0
		}
		// An absent time is the epoch.
		since, until := saga.RepeatsSince.AsTime().UnixMilli(), saga.RepeatsUntil.AsTime().UnixMilli()
		if o.latest != origin && since <= o.latest && o.latest <= until {
			isAmbiguous = o.checksum != saga.InputChecksum
			if !isAmbiguous {
				origin = o.latest
			}
		} else if origin > o.latest {
			o.latest, o.checksum = origin, saga.InputChecksum
		}
		result := fmt.Appendf(nil, "%d %d %d %d", o.first, o.latest, o.created, o.checksum)
		*r = record{state: stateDone, epoch: 1, result: result, changedAt: now}
	})
	// The undo of a refused step has keys of its own, and leaves the earlier saga's record alone.
	if err == nil && isAmbiguous && !saga.Undo {
		err = Permanent("SAGA_ID_REUSED", errIDReused)
	}
	return o, origin, err
}

// changeOwn finds the keys of the job's saga, and changes the record of its step.
func (c *contract) changeOwn(inbox Inbox, apply func(*record, time.Time)) (record, error) {
	saga := c.job.saga
	c.key, c.undoKey = sagaKey(saga, "do"), sagaKey(saga, "undo")
	since := saga.StartedAt
	if saga.RepeatsSince != nil {
		since = saga.RepeatsSince
	}
	for isTaken := false; ; {
		o, origin, err := c.enter(inbox, isTaken)
		if err != nil {
			return record{}, err
		}
		if origin != o.first {
			c.key, c.undoKey = sagaKey(saga, fmt.Sprint("do@", origin)), sagaKey(saga, fmt.Sprint("undo@", origin))
			return c.change(inbox, apply)
		}
		// A record that is older than its owner row, and than the saga itself, is that of an earlier saga.
		// One that has failed is as good as none.
		earliest := min(o.created, since.AsTime().Add(-maxSkew).UnixMilli())
		changed, err := c.change(inbox, func(r *record, now time.Time) {
			if isTaken = r.state != stateNew && r.state != stateFailed && r.changedAt.UnixMilli() < earliest; !isTaken {
				apply(r, now)
			}
		})
		if err != nil || !isTaken {
			return changed, err
		}
	}
}
