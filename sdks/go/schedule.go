package ticketrail

import (
	"context"
	"strings"
	"time"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// A Schedule sends a message, publishes an event or starts a saga at planned times. Set one of Enqueue, Publish and Saga.
type Schedule struct {
	// Name is the schedule's name.
	Name string
	// Expression is a cron expression such as "30 2 * * MON-FRI", or an interval such as "@every 90s".
	Expression string
	// TimeZone is that of a cron expression, such as Europe/Berlin. The default is UTC.
	TimeZone string
	// Enqueue is the message of each run. It must have no delay and no dedup id.
	Enqueue *Enqueue
	// Publish is the event of each run. It must have no id and no version.
	Publish *Publish
	// Saga is the saga of each run.
	Saga *ScheduledSaga
	// Overlap says what happens if the last run is unfinished. The default is [OverlapForbid], and for events [OverlapAllow].
	Overlap Overlap
	// CatchUp is how many missed runs start late after an outage, from 0 to 100. The default is 1.
	CatchUp *int
	// Start and End, if they are set, bound the planned times. End itself is not one of them.
	Start, End time.Time
}

// A ScheduledSaga is the saga of each run of a [Schedule], which gives it its id.
type ScheduledSaga struct {
	// Definition is the name of the saga's definition.
	Definition string
	// Input is encoded like the body of a [Message].
	Input any
	// SearchKeys are up to two more keys by which the sagas can be found.
	SearchKeys []string
}

// Overlap says what becomes of a run while the last one is unfinished.
type Overlap string

// The choices for the Overlap of a [Schedule].
const (
	// OverlapForbid skips the new run.
	OverlapForbid Overlap = "forbid"
	// OverlapAllow starts it as well.
	OverlapAllow Overlap = "allow"
	// OverlapReplace cancels the last run's message if no worker has it, and otherwise skips the new run.
	OverlapReplace Overlap = "replace"
)

// ScheduleInfo is the state of a [Schedule].
type ScheduleInfo struct {
	// Name, Expression and TimeZone are those of the schedule.
	Name, Expression, TimeZone string
	// Queue, Topic or Definition is where its runs go. The other two are empty.
	Queue, Topic, Definition string
	// Paused reports that it starts no runs.
	Paused bool
	// PauseReason says why.
	PauseReason string
	// NextRuns has its next planned times: up to five, and in a list one.
	NextRuns []time.Time
	// Started, Skipped and Missed count the runs that began, that an unfinished one held off, and that were late or refused.
	Started, Skipped, Missed int64
}

// Triggered is a run that [Client.TriggerSchedule] has started.
type Triggered struct {
	// PlannedAt is its planned time, which no other run of the schedule has.
	PlannedAt time.Time
	// MessageID, EventID or SagaID is the id of what it has made. The other two are empty.
	MessageID, EventID, SagaID string
}

// PutSchedule creates a schedule, or replaces all its settings. A pause stays.
func (c *Client) PutSchedule(ctx context.Context, schedule Schedule) error {
	settings, err := schedule.toWire(c.bodies)
	if err != nil {
		return err
	}
	in := &wire.PutScheduleRequest{RequestId: newRequestID(), Namespace: c.namespace, Schedule: schedule.Name, Settings: settings}
	return c.do(ctx, &request{method: wire.MethodPutSchedule, in: in, out: &wire.PutScheduleResponse{}, id: in.RequestId})
}

// GetSchedule returns the state of a schedule.
func (c *Client) GetSchedule(ctx context.Context, name string) (ScheduleInfo, error) {
	in, out := &wire.GetScheduleRequest{Namespace: c.namespace, Schedule: name}, &wire.GetScheduleResponse{}
	if err := c.do(ctx, &request{method: wire.MethodGetSchedule, in: in, out: out}); err != nil {
		return ScheduleInfo{}, err
	}
	return scheduleInfo(out.Schedule), nil
}

// ListSchedules returns all schedules of the namespace, by name.
func (c *Client) ListSchedules(ctx context.Context) ([]ScheduleInfo, error) {
	var all []ScheduleInfo
	for in := (&wire.ListSchedulesRequest{Namespace: c.namespace}); ; {
		out := &wire.ListSchedulesResponse{}
		if err := c.do(ctx, &request{method: wire.MethodListSchedules, in: in, out: out}); err != nil {
			return nil, err
		}
		for _, schedule := range out.Schedules {
			all = append(all, scheduleInfo(schedule))
		}
		if in.PageToken = out.NextPageToken; in.PageToken == "" {
			return all, nil
		}
	}
}

// PauseSchedule skips the runs of a schedule until it is resumed.
func (c *Client) PauseSchedule(ctx context.Context, name, reason string) error {
	in := &wire.PauseScheduleRequest{
		RequestId: newRequestID(), Namespace: c.namespace, Schedule: name, Pause: &wire.Pause{Reason: reason},
	}
	return c.do(ctx, &request{method: wire.MethodPauseSchedule, in: in, out: &wire.PauseScheduleResponse{}, id: in.RequestId})
}

// ResumeSchedule ends the pause of a schedule.
func (c *Client) ResumeSchedule(ctx context.Context, name string) error {
	in := &wire.ResumeScheduleRequest{RequestId: newRequestID(), Namespace: c.namespace, Schedule: name}
	return c.do(ctx, &request{method: wire.MethodResumeSchedule, in: in, out: &wire.ResumeScheduleResponse{}, id: in.RequestId})
}

// TriggerSchedule starts a run now, even during a pause. If its Overlap forbids that, it is refused with RUN_UNFINISHED.
func (c *Client) TriggerSchedule(ctx context.Context, name string) (Triggered, error) {
	in := &wire.TriggerScheduleRequest{RequestId: newRequestID(), Namespace: c.namespace, Schedule: name}
	out := &wire.TriggerScheduleResponse{}
	if err := c.do(ctx, &request{method: wire.MethodTriggerSchedule, in: in, out: out, id: in.RequestId}); err != nil {
		return Triggered{}, err
	}
	return Triggered{PlannedAt: out.PlannedAt.AsTime(), MessageID: out.MessageId, EventID: out.EventId, SagaID: out.Saga.GetId()}, nil
}

// DeleteSchedule deletes a schedule. What its runs have started goes on.
func (c *Client) DeleteSchedule(ctx context.Context, name string) error {
	in := &wire.DeleteScheduleRequest{RequestId: newRequestID(), Namespace: c.namespace, Schedule: name}
	return c.do(ctx, &request{method: wire.MethodDeleteSchedule, in: in, out: &wire.DeleteScheduleResponse{}, id: in.RequestId})
}

func (s *Schedule) toWire(b bodies) (*wire.ScheduleSettings, error) {
	settings := &wire.ScheduleSettings{
		Expression: s.Expression, TimeZone: s.TimeZone, Start: optionalTime(s.Start), End: optionalTime(s.End),
	}
	if s.Overlap != "" {
		overlap := wire.Overlap_value["OVERLAP_"+strings.ToUpper(string(s.Overlap))]
		if overlap == 0 {
			return nil, refused("expected the overlap forbid, allow or replace, but got %q", s.Overlap)
		}
		settings.Overlap = wire.Overlap(overlap)
	}
	if s.CatchUp != nil {
		if *s.CatchUp < 0 || *s.CatchUp > 100 {
			return nil, refused("expected 0 to 100 runs to catch up, but got %d", *s.CatchUp)
		}
		settings.CatchUp = new(uint32(*s.CatchUp))
	}
	// The runs are not part of the trace of the call that stores the schedule.
	untraced := context.Background()
	switch {
	case s.Enqueue != nil && s.Publish == nil && s.Saga == nil:
		message, err := s.Enqueue.Message.toWire(untraced, b)
		settings.Target = &wire.ScheduleSettings_Enqueue{Enqueue: &wire.Enqueue{Queue: s.Enqueue.Queue, Message: message}}
		return settings, err
	case s.Enqueue == nil && s.Publish != nil && s.Saga == nil:
		event, err := s.Publish.Event.toWire(untraced, b)
		settings.Target = &wire.ScheduleSettings_Publish{Publish: &wire.Publish{Topic: s.Publish.Topic, Event: event}}
		return settings, err
	case s.Enqueue == nil && s.Publish == nil && s.Saga != nil:
		input, contentType, err := b.encode(s.Saga.Input)
		settings.Target = &wire.ScheduleSettings_Saga{Saga: &wire.ScheduledSaga{
			Definition: s.Saga.Definition, Input: input, ContentType: contentType, SearchKeys: s.Saga.SearchKeys,
		}}
		return settings, err
	}
	return nil, refused("expected a schedule with one of Enqueue, Publish and Saga, but it has none or several")
}

func scheduleInfo(s *wire.ScheduleInfo) ScheduleInfo {
	settings := s.GetSettings()
	info := ScheduleInfo{
		Name: s.GetName(), Expression: settings.GetExpression(), TimeZone: settings.GetTimeZone(),
		Queue: settings.GetEnqueue().GetQueue(), Topic: settings.GetPublish().GetTopic(), Definition: settings.GetSaga().GetDefinition(),
		Paused: s.GetPause() != nil, PauseReason: s.GetPause().GetReason(),
		Started: int64(s.GetStarted()), Skipped: int64(s.GetSkipped()), Missed: int64(s.GetMissed()),
	}
	for _, at := range s.GetNextRuns() {
		info.NextRuns = append(info.NextRuns, at.AsTime())
	}
	return info
}
