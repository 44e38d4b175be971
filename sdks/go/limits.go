package ticketrail

// The server's limits, so that a row of the outbox that exceeds one fails in its transaction, and not in the relay.

import (
	"regexp"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

const (
	maxInputBytes  = 1 << 20 // also the default for a body
	maxHeaderBytes = 16 << 10
	maxFieldBytes  = 256
	maxNameBytes   = 200
	maxTags        = 64
	maxSearchKeys  = 3
	maxBackoff     = 24 * time.Hour
)

var (
	nameCharacters = regexp.MustCompile(`^[A-Za-z0-9._/:-]+$`)
	itemIndex      = regexp.MustCompile(`\[(0|[1-9][0-9]{0,2})\]$`)
)

// checkLimits refuses the first value that exceeds a limit. Priorities and attempts are checked when they are encoded.
func checkLimits(change *wire.CommitRequest, maxBodyBytes int) error {
	c := &limitCheck{}
	c.name("namespace", change.Namespace)
	for _, part := range change.Enqueue {
		c.name("queue", part.Queue)
		c.content(part.Message, maxBodyBytes)
		c.message(part.Message)
	}
	for _, part := range change.Publish {
		c.name("topic", part.Topic)
		c.content(part.Event, maxBodyBytes)
		c.id("an event id", part.Event.EventId, 0, maxFieldBytes)
		c.id("an aggregate id", part.Event.AggregateId, 0, maxFieldBytes)
	}
	for _, part := range change.Saga {
		switch part := part.Change.(type) {
		case *wire.SagaPart_Start:
			c.start(part.Start)
		case *wire.SagaPart_Complete:
			c.saga(part.Complete.Saga)
			c.name("step", itemIndex.ReplaceAllString(part.Complete.Step, ""))
			c.bytes("an output", len(part.Complete.GetOutput()), maxOutputBytes)
		case *wire.SagaPart_Cancel:
			c.saga(part.Cancel.Saga)
			c.bytes("a reason", len(part.Cancel.Reason), maxTextBytes)
		}
	}
	return c.err
}

// A limitCheck keeps the first error.
type limitCheck struct{ err error }

func (c *limitCheck) expect(holds bool, format string, args ...any) {
	if !holds && c.err == nil {
		c.err = refused(format, args...)
	}
}

func (c *limitCheck) bytes(what string, size, limit int) {
	c.expect(size <= limit, "expected %s of at most %d bytes, but got %d", what, limit, size)
}

func (c *limitCheck) name(what, name string) {
	c.expect(len(name) <= maxNameBytes && nameCharacters.MatchString(name) && strings.Trim(name, ".") == name,
		"expected a %s name of 1 to %d of A-Z a-z 0-9 . _ - / : with no dot at either end, but got %q", what, maxNameBytes, name)
}

func (c *limitCheck) id(what, id string, least, most int) {
	c.expect(least <= len(id) && len(id) <= most, "expected %s of %d to %d bytes, but got %d", what, least, most, len(id))
	c.expect(!strings.ContainsFunc(id, unicode.IsControl), "expected %s without control characters, but got %q", what, id)
}

func (c *limitCheck) duration(what string, value *durationpb.Duration, least, most time.Duration) {
	got := value.AsDuration()
	c.expect(value == nil || least <= got && got <= most, "expected %s from %v to %v, but got %v", what, least, most, got)
}

func (c *limitCheck) headers(headers map[string]string) {
	size := 0
	for name, value := range headers {
		c.expect(name != "", "expected headers with names, but one is empty")
		size += len(name) + len(value)
	}
	c.bytes("headers", size, maxHeaderBytes)
}

// content is what messages and events have in common.
type content interface {
	GetBody() []byte
	GetContentType() string
	GetType() string
	GetTags() map[string]string
	GetHeaders() map[string]string
}

func (c *limitCheck) content(of content, maxBodyBytes int) {
	c.bytes("a body", len(of.GetBody()), maxBodyBytes)
	c.bytes("a content type", len(of.GetContentType()), maxFieldBytes)
	c.bytes("a type", len(of.GetType()), maxFieldBytes)
	c.headers(of.GetHeaders())
	c.expect(len(of.GetTags()) <= maxTags, "expected at most %d tags, but got %d", maxTags, len(of.GetTags()))
	for key, value := range of.GetTags() {
		c.expect(key != "", "expected tags with keys, but one is empty")
		c.bytes("a tag's key", len(key), maxFieldBytes)
		c.bytes("a tag's value", len(value), maxFieldBytes)
	}
}

func (c *limitCheck) message(m *wire.NewMessage) {
	c.id("a group", m.Group, 0, maxFieldBytes)
	c.id("a dedup id", m.DedupId, 0, maxFieldBytes)
	c.duration("a delay", m.GetDelay(), 0, maxDelay)
	c.duration("a time to live", m.Ttl, 1, maxDelay)
	c.duration("a backoff base", m.Retry.GetBackoffBase(), 1, maxBackoff)
	c.duration("a backoff cap", m.Retry.GetBackoffCap(), max(m.Retry.GetBackoffBase().AsDuration(), 1), maxBackoff)
}

func (c *limitCheck) saga(key *wire.SagaKey) {
	c.name("definition", key.Definition)
	c.id("a saga id", key.Id, 1, maxNameBytes)
}

func (c *limitCheck) start(s *wire.StartSagaRequest) {
	c.saga(s.Saga)
	c.bytes("an input", len(s.Input), maxInputBytes)
	c.bytes("a content type", len(s.ContentType), maxFieldBytes)
	c.headers(s.Headers)
	c.expect(len(s.SearchKeys) <= maxSearchKeys, "expected at most %d search keys, but got %d", maxSearchKeys, len(s.SearchKeys))
	for _, key := range s.SearchKeys {
		c.id("a search key", key, 1, maxFieldBytes)
	}
	if s.Deadline != nil {
		ahead := time.Until(s.Deadline.AsTime())
		c.expect(ahead > 0 && ahead <= maxDelay, "expected a deadline within the next 366 days, but got %v", s.Deadline.AsTime())
	}
}
