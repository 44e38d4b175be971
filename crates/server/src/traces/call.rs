//! The spans of one call.

use std::sync::Arc;
use std::time::SystemTime;

use axum::http::HeaderMap;
use opentelemetry::trace::{
    Link, Span as _, SpanBuilder, SpanContext, SpanKind, Status, TraceContextExt as _, Tracer as _,
};
use opentelemetry::{Context, KeyValue};
use parking_lot::Mutex;
use ticketrail_core::Command;
use ticketrail_node::Handle;
use ticketrail_node::call::{CallError, Observer, Outcome, WhenDone};
use tonic::Code;

use super::operation::{Kind, Operation, is_traced};
use super::{Traces, context};

/// One call, and what it has done with messages so far.
///
/// A call is one span if it does one thing, and otherwise one with a child for each. A stream is none: it stays open for hours, and its
/// sends, receives and acks belong to the traces of their messages.
pub(crate) struct CallTrace {
    traces: Traces,
    /// The span of the caller, if it named one.
    caller: SpanContext,
    is_stream: bool,
    began: SystemTime,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    operations: Vec<Operation>,
    /// Whether the call waited for messages in vain.
    is_idle: bool,
}

impl CallTrace {
    /// A call with these headers begins. `is_stream`: the client sends many requests in it.
    pub(crate) fn begin(traces: &Traces, headers: &HeaderMap, is_stream: bool) -> Arc<Self> {
        let caller = match is_stream {
            true => SpanContext::empty_context(),
            false => context(|name| headers.get(name)?.to_str().ok()),
        };
        let began = traces.clock.wall();
        Arc::new(Self { traces: traces.clone(), caller, is_stream, began, seen: Mutex::default() })
    }

    /// Records what the call does with messages. The node calls it for each command.
    pub(crate) fn observer(self: &Arc<Self>) -> Observer {
        let call = Arc::clone(self);
        Arc::new(move |handle: &Handle, command: &Command| call.observe(handle, command))
    }

    fn observe(self: &Arc<Self>, handle: &Handle, command: &Command) -> Option<WhenDone> {
        let (call, began) = (Arc::clone(self), self.traces.clock.wall());
        if let Command::Receive(_) = command {
            return Some(Box::new(move |outcome: Result<Outcome<'_>, &CallError>| {
                if let Ok(Outcome::Received(received)) = outcome {
                    // The wait for a message is not the work on it.
                    let began = began + received.waited;
                    call.seen.lock().is_idle = received.deliveries.is_empty();
                    let operations = Operation::of_receive(received, began, |token, traced| {
                        call.traces.leases.lock().insert(token.clone(), traced);
                    });
                    call.add(operations);
                }
            }));
        }
        let Command::Commit(commit) = command else { return None };
        let mut operations = {
            let leases = &mut self.traces.leases.lock();
            let is_recorded = self.caller.is_sampled() || (!self.caller.is_valid() && self.traces.begins);
            if !is_recorded && !is_traced(commit, leases) {
                return None;
            }
            Operation::of_commit(commit, handle, leases, began)
        };
        Some(Box::new(move |outcome: Result<Outcome<'_>, &CallError>| {
            let done = match outcome {
                Ok(Outcome::Done(done)) => Ok(done),
                Err(error) => Err(error),
                Ok(Outcome::Received(_)) => return,
            };
            operations.iter_mut().for_each(|operation| operation.done(done));
            call.add(operations);
        }))
    }

    /// Adds what the call has done. On a stream, it becomes a span at once.
    fn add(&self, operations: Vec<Operation>) {
        if !self.is_stream {
            self.seen.lock().operations.extend(operations);
            return;
        }
        for operation in operations {
            let parent = self.parent(operation.kind, &operation.senders);
            self.span_of(&operation, &parent, operation.began, Vec::new(), false);
        }
    }

    /// The call has ended.
    pub(crate) fn end(&self, service: &str, method: &str, code: Code) {
        let Seen { operations, is_idle } = std::mem::take(&mut *self.seen.lock());
        // A worker that waits for messages all day would fill the collector.
        if self.is_stream || (is_idle && !self.caller.is_sampled()) {
            return;
        }
        let attributes = vec![
            KeyValue::new("rpc.system", "grpc"),
            KeyValue::new("rpc.service", service.to_owned()),
            KeyValue::new("rpc.method", method.to_owned()),
            KeyValue::new("rpc.grpc.status_code", i64::from(code as i32)),
        ];
        let failed = is_fault(code);
        if let [operation] = operations.as_slice() {
            self.span_of(operation, &self.parent(operation.kind, &operation.senders), self.began, attributes, failed);
            return;
        }
        let senders: Vec<_> = operations.iter().flat_map(|operation| operation.senders.iter().cloned()).collect();
        let kind = operations.first().map_or(Kind::Send, |operation| operation.kind);
        let span = SpanBuilder::from_name(format!("{service}/{method}")).with_start_time(self.began);
        let span = self.span(span.with_attributes(attributes), &self.parent(kind, &senders), &senders, failed);
        for operation in &operations {
            self.span_of(operation, &span, operation.began, Vec::new(), false);
        }
    }

    /// The span to which an operation belongs: that of the caller or, if it is not recorded, the first in which one of the messages was
    /// sent. A receive only has links to those: it does not belong to one of its messages more than to the others.
    fn parent(&self, kind: Kind, senders: &[SpanContext]) -> SpanContext {
        match senders.first() {
            Some(_) if self.caller.is_sampled() => self.caller.clone(),
            Some(_) if kind == Kind::Receive => SpanContext::NONE,
            Some(first) => first.clone(),
            None => self.caller.clone(),
        }
    }

    /// Makes the span of an operation, with more attributes of the call.
    fn span_of(
        &self,
        operation: &Operation,
        parent: &SpanContext,
        began: SystemTime,
        mut attributes: Vec<KeyValue>,
        failed: bool,
    ) {
        attributes.extend(operation.attributes());
        let span = SpanBuilder::from_name(operation.name()).with_start_time(began).with_attributes(attributes);
        self.span(span, parent, &operation.senders, failed || operation.is_refused());
    }

    /// Makes a span that ends now, with links to those in which messages were sent.
    fn span(&self, span: SpanBuilder, parent: &SpanContext, senders: &[SpanContext], failed: bool) -> SpanContext {
        let others = senders.iter().filter(|sender| sender.span_id() != parent.span_id());
        let links = others.cloned().map(Link::with_context).collect();
        // A parent that is not valid would count as one that is not recorded.
        let parent = match parent.is_valid() {
            true => Context::new().with_remote_span_context(parent.clone()),
            false => Context::new(),
        };
        let mut span =
            self.traces.tracer.build_with_context(span.with_kind(SpanKind::Server).with_links(links), &parent);
        if failed {
            span.set_status(Status::error(""));
        }
        span.end_with_timestamp(self.traces.clock.wall());
        span.span_context().clone()
    }
}

/// Whether a code says that the server failed, and not the caller, as the semantic conventions for gRPC have it.
fn is_fault(code: Code) -> bool {
    matches!(
        code,
        Code::Unknown
            | Code::DeadlineExceeded
            | Code::Unimplemented
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
    )
}
