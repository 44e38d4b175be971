package ticketrail

// What an error's chain of causes says about a failure.

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
)

// The most bytes of a text that leave room for its root cause.
const maxOuterTextBytes = 300

// verdictIn returns the outermost TaskError in err, or nil if it is an ordinary error. A group gets the mildest verdict of
// its members, because a permanent failure says that nothing took effect.
func verdictIn(err error) *TaskError {
	switch err := err.(type) {
	case *TaskError:
		return err
	case interface{ Unwrap() error }:
		return verdictIn(err.Unwrap())
	case interface{ Unwrap() []error }:
		rank := map[failureKind]int{kindRetry: 0, kindUnavailable: 1, kindPermanent: 2, kindNoEffect: 3}
		var mildest *TaskError
		for _, member := range err.Unwrap() {
			verdict := verdictIn(member)
			if verdict == nil {
				return nil
			} else if mildest == nil || rank[verdict.kind] < rank[mildest.kind] {
				mildest = verdict
			}
		}
		return mildest
	}
	return nil
}

var networkCodes = map[syscall.Errno]string{
	syscall.ECONNREFUSED: "ECONNREFUSED", syscall.ECONNRESET: "ECONNRESET", syscall.EPIPE: "EPIPE",
	syscall.EHOSTUNREACH: "EHOSTUNREACH", syscall.ENETUNREACH: "ENETUNREACH",
}

// causeCode returns PostgreSQL's or the network's code for an ordinary error, or "".
func causeCode(err error) string {
	if state := sqlState(err); state != "" {
		return state
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return "ENOTFOUND"
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok && networkCodes[errno] != "" {
		return networkCodes[errno]
	}
	if network, ok := errors.AsType[net.Error](err); ok && network.Timeout() {
		return "ETIMEDOUT"
	}
	return ""
}

// textWithRootCause returns the text of an error within the server's limit, with that of its root cause.
func textWithRootCause(err error) string {
	text, root := fmt.Sprint(err), err
	for next := err; next != nil; next = errors.Unwrap(next) {
		root = next
	}
	rootText := fmt.Sprint(root)
	if rootText != text && !strings.Contains(cut(text, maxTextBytes), rootText) {
		text = cut(strings.TrimSuffix(text, ": "+rootText), maxOuterTextBytes) + ": " + rootText
	}
	return cut(text, maxTextBytes)
}
