package ticketrail

import (
	"cmp"
	"math"
	"slices"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// One receive in this many ignores the ranks, so that no queue starves.
const fairEvery = 16

// A queueOrder says which queues a receive prefers: undos, and then later steps, so that sagas finish before new ones begin.
type queueOrder struct {
	queues   []rankedQueue // the last one added comes first
	receives uint64
}

type rankedQueue struct {
	name   string
	rank   uint32 // the fewest steps that came before one of its own
	served uint64 // the last receive that brought a message of it
}

func oneQueue(name string) queueOrder { return queueOrder{queues: []rankedQueue{{name: name}}} }

func (o *queueOrder) add(name string, hasStep bool) {
	queue := rankedQueue{name: name, rank: math.MaxUint32}
	if hasStep {
		queue.rank--
	}
	o.queues = slices.Insert(o.queues, 0, queue)
}

// next returns the queues for a new receive.
func (o *queueOrder) next() (names []string) {
	o.receives++
	compare := func(a, b rankedQueue) int {
		byRank, byServed := cmp.Compare(b.rank, a.rank), cmp.Compare(a.served, b.served)
		if o.receives%fairEvery == 0 {
			return cmp.Or(byServed, byRank)
		}
		return cmp.Or(byRank, byServed)
	}
	for _, queue := range slices.SortedStableFunc(slices.Values(o.queues), compare) {
		names = append(names, queue.name)
	}
	return names
}

// note learns from a delivery of the latest receive.
func (o *queueOrder) note(delivery *wire.Delivery) {
	for i := range o.queues {
		if queue := &o.queues[i]; queue.name == delivery.Message.GetQueue() {
			queue.served = o.receives
			if step := delivery.Saga; step != nil && !step.Undo {
				queue.rank = min(queue.rank, step.StepsBefore)
			}
		}
	}
}
