// Package ticketrail is the Go SDK of Ticketrail, a work queue with sagas.
//
// A [Client] sends messages, publishes events and starts sagas. [Work] calls a function for each message of a queue. A
// [Participant] carries out the steps of sagas, and undoes them. The package ticketrailtest helps to test both.
//
// # Transactions
//
// With [Client.Outbox], a send or the start of a saga takes effect if and only if your PostgreSQL transaction commits.
// [WorkTx], [StepTx] and [UndoTx] run a handler in one transaction with the record that its message is done.
// [WithIsolation] sets its level, and [NewPgxInbox] makes it a pgx.Tx.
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
// # Traces and metrics
//
// Each send and each handler has a span and metrics from OpenTelemetry's global providers. Messages, events and saga starts
// carry their span, and the span of a handler continues it. [WithSendHook] and [WithHandlerHook] add code of your own.
package ticketrail

// Version is the version of this SDK.
const Version = "0.5.0"
