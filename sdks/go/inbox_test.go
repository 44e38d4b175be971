package ticketrail

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// contractOf returns the contract for a step of the saga o-1 that has started at this time.
func contractOf(inbox Inbox, started time.Time) *contract {
	key := &wire.SagaKey{Namespace: "shop", Definition: "order", Id: "o-1"}
	saga := &wire.SagaDelivery{Saga: key, Step: "pay", StartedAt: timestamppb.New(started)}
	return &contract{participant: NewParticipant(&Client{}, inbox), job: &job{saga: saga, task: newTask(&wire.Delivery{Saga: saga}, bodies{})}}
}

func TestEachSagaWithAnIDHasItsOwnKeys(t *testing.T) {
	inbox := NewMemoryInbox()
	keyOf := func(started, repeatsSince int64) string {
		c := contractOf(inbox, time.UnixMilli(started))
		if repeatsSince != 0 {
			c.job.saga.RepeatsSince = timestamppb.New(time.UnixMilli(repeatsSince))
			c.job.saga.RepeatsUntil = c.job.saga.StartedAt
		}
		_, err := c.changeOwn(inbox, func(r *record, now time.Time) { r.begin(1, now) })
		same(t, "the error", err, nil)
		return c.newCall().IdempotencyKey
	}
	same(t, "the first saga", keyOf(100, 0), "shop|order|pay|do|o-1")
	same(t, "the second", keyOf(200, 0), "shop|order|pay|do@200|o-1")
	same(t, "a late worker of the first", keyOf(100, 0), "shop|order|pay|do|o-1")
	same(t, "the first, from a backup", keyOf(100, 50), "shop|order|pay|do|o-1")
	same(t, "the resent twin of the second", keyOf(300, 200), "shop|order|pay|do@200|o-1")
	same(t, "a resent saga without a twin", keyOf(900, 201), "shop|order|pay|do@900|o-1")
	same(t, "one that repeats the last, however old", keyOf(5000, 1), "shop|order|pay|do@900|o-1")

	now := time.Now()
	inbox = &MemoryInbox{records: map[string]record{"shop|order|pay|do|o-1": {state: stateDone, changedAt: now.Add(-2 * time.Hour)}}}
	withoutOwner := maps.Clone(inbox.records)
	same(t, "after a saga without an owner", keyOf(now.UnixMilli(), 0), fmt.Sprintf("shop|order|pay|do@%d|o-1", now.UnixMilli()))
	inbox = &MemoryInbox{records: withoutOwner}
	same(t, "the twin of such a saga, however old", keyOf(now.UnixMilli(), 1), "shop|order|pay|do|o-1")
}

func TestAnUndoWhoseRecordMayHaveBeenPrunedIsInDoubt(t *testing.T) {
	_, _, err := contractOf(NewMemoryInbox(), time.Now().Add(-longestKept-time.Hour)).beginUndo(t.Context())
	same(t, "an old saga", describe(err).code, "CALL_OPEN")
	needed, _, err := contractOf(NewMemoryInbox(), time.Now().Add(-longestKept+time.Hour)).beginUndo(t.Context())
	same(t, "a younger one", []any{needed, err}, []any{false, nil})
}

func TestAnUndoFromAMigrationNeedsNoRecord(t *testing.T) {
	inbox, started := NewMemoryInbox(), time.Now()
	undo := func() *contract {
		c := contractOf(inbox, started)
		c.job.saga.NewUndo, c.job.saga.Outputs = true, map[string][]byte{"pay": []byte("42")}
		return c
	}
	for _, attempt := range []string{"the first attempt", "the second"} {
		c := undo()
		needed, _, err := c.beginUndo(t.Context())
		same(t, attempt, []any{needed, err, c.inDoubt, string(c.ownOutput)}, []any{true, nil, false, "42"})
	}
	same(t, "the error", inbox.change("shop|order|pay|do|o-1", (*record).endUndo), nil)
	needed, _, err := undo().beginUndo(t.Context())
	same(t, "a repeat", []any{needed, err}, []any{false, nil})

	unknown := contractOf(NewMemoryInbox(), started)
	unknown.job.saga.NewUndo, unknown.job.saga.StepUnknown = true, true
	_, _, err = unknown.beginUndo(t.Context())
	same(t, "a step without an answer", describe(err).code, "CALL_OPEN")
}

func TestTheResultOfAnUndoIsStoredUpTo16MiB(t *testing.T) {
	store := func(size int) error {
		inbox := NewMemoryInbox()
		commit := &wire.CommitRequest{Namespace: "shop", Enqueue: []*wire.Enqueue{{Message: &wire.NewMessage{Body: make([]byte, size)}}}}
		_, err := contractOf(inbox, time.Now()).firstResult(inbox, outcome{commit: commit})
		return err
	}
	same(t, "a result within the limit", store(16<<20-100), nil)
	same(t, "one above it", describe(store(16<<20)).code, "COMMIT")
}

func TestOnlyWhatARowHasSentItselfNamesThatRow(t *testing.T) {
	for message, want := range map[*wire.Message]string{
		{Queue: "orders"}: "u-1",
		{Queue: "other"}:  "",
		{Queue: "other", Event: &wire.EventHeader{Topic: "orders"}}:                  "u-1",
		{Queue: "orders", Event: &wire.EventHeader{Topic: "orders", Replayed: true}}: "",
	} {
		message.Headers = map[string]string{rowHeader: "u-1 orders"}
		same(t, fmt.Sprint("the row of ", message), takeRow(message), want)
		same(t, "the headers that are left", len(message.Headers), 0)
	}
}
