// Package ticketrail is the Go SDK of Ticketrail, a work queue with sagas.
//
// A [Client] sends messages, publishes events and starts sagas. [Work] calls a function for each message of a queue. A
// [Participant] carries out the steps of sagas, and undoes them. The package ticketrailtest helps to test both.
//
// # Bodies
//
// A []byte or a [Payload] is sent as it is. Any other value, a string too, is sent as JSON. The same holds for a saga's input
// and a handler's output. A handler's parameter type says how its body is decoded.
//
// # Errors
//
// Each write is retried under one request id until its deadline, so it takes effect once. If it fails, [errors.Is] with
// [ErrRefused], [ErrUnavailable] or [ErrUnknown] says whether anything happened. Any other error means that nothing was sent.
//
// # Traces
//
// Messages, events and saga starts carry the OpenTelemetry span of their context. Each handler runs in a span of the global
// tracer provider, which continues the trace of its message.
package ticketrail

// Version is the version of this SDK.
const Version = "0.3.0"
