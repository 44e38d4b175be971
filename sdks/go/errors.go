package ticketrail

import (
	"errors"
	"fmt"
	"regexp"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// The kinds of an [Error], for [errors.Is].
var (
	// ErrRefused means that the server refused the call. Nothing happened; [Reason] says why.
	ErrRefused = errors.New("the server refused the call")
	// ErrUnavailable means that no server accepted the call in time. Nothing happened.
	ErrUnavailable = errors.New("no server accepted the call, so nothing happened")
	// ErrUnknown means that the call may have taken effect, or may still do so. Send the message again with the same dedup
	// id, or start the saga with the same id.
	ErrUnknown = errors.New("the outcome of the call is unknown")
)

// An Error says why a call failed, and whether it may have had an effect. If the call's context ended it, the error also
// matches [context.Canceled] or [context.DeadlineExceeded].
type Error struct {
	// Kind is [ErrRefused], [ErrUnavailable] or [ErrUnknown].
	Kind error
	// Reason is the server's reason for programs, such as QUEUE_FULL. It is empty if the server gave none.
	Reason string
	// Text is for people, and may change between releases.
	Text string
	// Metadata has details of the reason, such as the part and the index that made the server refuse a commit.
	Metadata map[string]string
	// RetryAfter is how long the server asks the caller to wait. It is zero if the server did not say.
	RetryAfter time.Duration

	final   bool // trying again does not help
	ofProxy bool // the server has not seen the request
	cause   error
}

// Error returns the reason and the text, and says whether anything happened.
func (e *Error) Error() string {
	if e.Kind == ErrRefused && e.Reason != "" {
		return fmt.Sprintf("ticketrail: %s: %s", e.Reason, e.Text)
	}
	return fmt.Sprintf("ticketrail: %v: %s", e.Kind, e.Text)
}

// Is reports whether target is the error's kind.
func (e *Error) Is(target error) bool { return target == e.Kind }

// Unwrap returns the error of the call's context or of a hook, if that ended the call.
func (e *Error) Unwrap() error { return e.cause }

// Reason returns the server's reason in err, such as QUEUE_FULL, or "" if there is none.
func Reason(err error) string {
	if failed, ok := errors.AsType[*Error](err); ok {
		return failed.Reason
	}
	return ""
}

// isTransient reports whether the same call may succeed later.
func isTransient(err error) bool {
	failed, ok := errors.AsType[*Error](err)
	return ok && !failed.final
}

func invalid(format string, args ...any) error { return fmt.Errorf("ticketrail: "+format, args...) }

// refused is the error for a value that the server would refuse.
func refused(format string, args ...any) error {
	return &Error{Kind: ErrRefused, Reason: "INVALID", Text: fmt.Sprintf(format, args...), final: true}
}

func unexpected(expected string) *Error {
	return &Error{Kind: ErrUnknown, final: true,
		Text: fmt.Sprintf("expected %s in the server's answer, but there is none; upgrade this SDK", expected)}
}

func fromItem(item *wire.ItemError) *Error {
	failed := &Error{Reason: item.Reason, Text: item.Message, Metadata: item.Metadata, RetryAfter: item.RetryAfter.AsDuration()}
	return failed.classify(codes.Code(item.Code), item.RetryAfter != nil)
}

func fromStatus(answer *status.Status) *Error {
	failed, hasDelay := &Error{Text: answer.Message()}, false
	for _, detail := range answer.Details() {
		switch detail := detail.(type) {
		case *errdetails.ErrorInfo:
			if detail.Domain == "ticketrail" {
				failed.Reason, failed.Metadata = detail.Reason, detail.Metadata
			}
		case *errdetails.RetryInfo:
			failed.RetryAfter, hasDelay = detail.RetryDelay.AsDuration(), true
		}
	}
	return failed.classify(answer.Code(), hasDelay)
}

// gRPC has no code for a message that is too large, and reports HTTP 413 only in a text.
var tooLargeText = regexp.MustCompile(`(?i)too large|larger than max|exceeds maximum size`)

// tooLarge returns the error for a status without a reason that refuses a request for its size, and otherwise nil.
func tooLarge(answer *status.Status, size int) *Error {
	code := answer.Code()
	if code != codes.Unknown && code != codes.ResourceExhausted && code != codes.OutOfRange || !tooLargeText.MatchString(answer.Message()) {
		return nil
	}
	text := fmt.Sprintf("expected a request within the size limit of the server and its proxies, but one of %d bytes is too large: %s",
		size, answer.Message())
	return &Error{Kind: ErrRefused, Reason: "INVALID", Text: text, final: true, ofProxy: true}
}

// lacksRoom reports whether the refusal is for a full queue, key or topic.
func (e *Error) lacksRoom() bool { return e.Reason == "QUEUE_FULL" || e.Reason == "TOPIC_FULL" }

// classify decides what one attempt has done, and whether another one is worth it.
func (e *Error) classify(code codes.Code, hasDelay bool) *Error {
	e.Kind = ErrUnknown
	switch code {
	case codes.Unavailable:
		switch e.Reason {
		case "NOT_LEADER", "NO_QUORUM", "DRAINING", "NOT_INITIALIZED", "WRONG_CLUSTER":
			e.Kind = ErrUnavailable
		case "UPGRADING":
			// Without a delay, nothing changes until an operator finalizes the upgrade.
			e.Kind, e.final = ErrUnavailable, !hasDelay
		}
	case codes.ResourceExhausted, codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.PermissionDenied,
		codes.FailedPrecondition, codes.Unimplemented, codes.Unauthenticated:
		if code == codes.ResourceExhausted && e.Reason == "" {
			// The transport makes this status, also after the request went out.
			return e
		}
		e.Kind = ErrRefused
		switch e.Reason {
		case "QUEUE_FULL", "TOPIC_FULL", "QUOTA":
			e.final = !hasDelay
		case "RATE_LIMITED", "DISK_LOW", "TOO_MANY_REQUEST_IDS":
		default:
			e.final = true
		}
	}
	return e
}

// settlesDoubt reports whether the refusal proves that no earlier attempt took effect. It does if it comes from the state
// machine, which would have answered with the outcome of that attempt.
func (e *Error) settlesDoubt() bool {
	switch e.Reason {
	case "", "UNAUTHENTICATED", "PERMISSION_DENIED", "REQUEST_ID_OLD", "REQUEST_ID_REUSED":
		return false
	}
	return e.Kind == ErrRefused && e.final && !e.ofProxy
}
