package ticketrail

import (
	"errors"
	"fmt"
	"strings"
)

const maxStackTraceBytes = 4 << 10

// stackTraceOf returns the stack of a panic, or the error as %+v prints it if that adds something. Both begin with the frames
// where the failure began, so the end is cut off.
func stackTraceOf(err error) string {
	if panicked, ok := errors.AsType[*panicError](err); ok {
		stack := string(panicked.stack)
		// The frames before this one are those of the recovery.
		if start := strings.Index(stack, "\npanic("); start >= 0 {
			stack = stack[start+1:]
		}
		return cut(cut(panicked.Error(), maxTextBytes)+"\n"+stack, maxStackTraceBytes)
	}
	// Neither fmt.Errorf nor a TaskError passes %+v on to its cause.
	type formatter interface {
		error
		fmt.Formatter
	}
	formatted, ok := errors.AsType[formatter](err)
	if !ok {
		return ""
	}
	verbose := fmt.Sprintf("%+v", formatted)
	if verbose == formatted.Error() {
		return ""
	}
	// A long text must not crowd the frames out.
	for cause := error(formatted); cause != nil; cause = errors.Unwrap(cause) {
		if text := cause.Error(); len(text) > maxTextBytes {
			verbose = strings.ReplaceAll(verbose, text, cut(text, maxTextBytes))
		}
	}
	return cut(verbose, maxStackTraceBytes)
}
