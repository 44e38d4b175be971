//! The hook that makes OpenTelemetry's messaging spans and metrics.

use opentelemetry::metrics::{Counter, Histogram};
use opentelemetry::trace::{FutureExt as _, SpanKind, Status, TraceContextExt as _, Tracer as _};
use opentelemetry::{Context, KeyValue, global};

use crate::hook::{Hook, Hooked, NextHandle, NextSend, Outgoing, Via};
use crate::saga::SagaKey;
use crate::{Error, Output, Task, TaskError, retry};

const SCOPE: &str = "ticketrail-client";
/// The buckets that the semantic conventions advise, in seconds.
const BUCKETS: [f64; 14] = [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0];

pub(crate) struct Telemetry {
    sent: Counter<u64>,
    operation_duration: Histogram<f64>,
    consumed: Counter<u64>,
    process_duration: Histogram<f64>,
}

impl Telemetry {
    pub(crate) fn new() -> Self {
        let meter = global::meter(SCOPE);
        let counter = |name| meter.u64_counter(name).with_unit("{message}").build();
        let histogram = |name| meter.f64_histogram(name).with_unit("s").with_boundaries(BUCKETS.to_vec()).build();
        Self {
            sent: counter("messaging.client.sent.messages"),
            operation_duration: histogram("messaging.client.operation.duration"),
            consumed: counter("messaging.client.consumed.messages"),
            process_duration: histogram("messaging.process.duration"),
        }
    }
}

impl Hook for Telemetry {
    fn send<'a>(&'a self, outgoing: Outgoing, next: NextSend<'a>) -> Hooked<'a, Result<(), Error>> {
        // Nothing is sent yet, or only settlements are.
        if outgoing.via == Via::Ack || outgoing.count == 0 {
            return next.run(outgoing);
        }
        Box::pin(async move {
            let (name, count) = (outgoing.operation.as_str(), u64::try_from(outgoing.count).unwrap_or(u64::MAX));
            let mut attributes = attributes("send", name, &outgoing.destination);
            let batch = (count > 1)
                .then(|| KeyValue::new("messaging.batch.message_count", i64::try_from(count).unwrap_or(i64::MAX)));
            let outbox = (outgoing.via == Via::Outbox).then(|| KeyValue::new("ticketrail.outbox", true));
            let of_span = attributes.iter().cloned().chain(batch).chain(outbox);
            let span = format!("{name} {}", outgoing.destination).trim_end().to_owned();
            let (context, began) = (within(&Context::current(), span, SpanKind::Producer, of_span), retry::now());
            let done = async move { next.run(outgoing).await }.with_context(context.clone()).await;
            attributes.extend(done.as_ref().err().map(|error| failed(&context, error_type(error))));
            self.sent.add(count, &attributes);
            self.operation_duration.record(retry::now().saturating_duration_since(began).as_secs_f64(), &attributes);
            done
        })
    }

    fn handle<'a>(&'a self, task: Task, next: NextHandle<'a>) -> Hooked<'a, Result<Output, TaskError>> {
        Box::pin(async move {
            let message = &task.message;
            let mut attributes = attributes("process", "process", &message.queue);
            let saga = task.saga.iter().flat_map(|part| {
                let (SagaKey { definition, id, .. }, step) = (&part.saga, &part.step);
                [("ticketrail.saga.definition", definition), ("ticketrail.saga.id", id), ("ticketrail.saga.step", step)]
            });
            let ids = [("messaging.message.id", &message.id)].into_iter().chain(saga);
            let of_span = attributes.iter().cloned().chain(ids.map(|(name, value)| KeyValue::new(name, value.clone())));
            let context =
                within(&message.trace_context(), format!("process {}", message.queue), SpanKind::Consumer, of_span);
            self.consumed.add(1, &attributes);
            let began = retry::now();
            let done = async move { next.run(task).await }.with_context(context.clone()).await;
            attributes.extend(done.as_ref().err().map(|error| match error {
                TaskError::Retry { code, .. } | TaskError::Permanent { code, .. } => failed(&context, code),
                TaskError::Unavailable { .. } => failed(&context, "UNAVAILABLE"),
            }));
            self.process_duration.record(retry::now().saturating_duration_since(began).as_secs_f64(), &attributes);
            done
        })
    }
}

/// What spans and metrics share.
fn attributes(operation_type: &'static str, name: &'static str, destination: &str) -> Vec<KeyValue> {
    let fixed = [
        ("messaging.system", "ticketrail"),
        ("messaging.operation.type", operation_type),
        ("messaging.operation.name", name),
    ];
    let destination =
        (!destination.is_empty()).then(|| KeyValue::new("messaging.destination.name", destination.to_owned()));
    fixed.into_iter().map(|(name, value)| KeyValue::new(name, value)).chain(destination).collect()
}

/// A context with a new span under that of `parent`.
fn within(parent: &Context, name: String, kind: SpanKind, attributes: impl Iterator<Item = KeyValue>) -> Context {
    let tracer = global::tracer(SCOPE);
    let span = tracer.span_builder(name).with_kind(kind).with_attributes(attributes);
    parent.with_span(tracer.build_with_context(span, parent))
}

/// Marks the span as failed, and returns the attribute that says how.
fn failed(context: &Context, code: &str) -> KeyValue {
    let attribute = KeyValue::new("error.type", code.to_owned());
    context.span().set_attribute(attribute.clone());
    context.span().set_status(Status::error(code.to_owned()));
    attribute
}

fn error_type(error: &Error) -> &str {
    match error {
        Error::Refused(refusal) => refusal.reason.as_str(),
        Error::Unavailable { .. } => "UNAVAILABLE",
        Error::Unknown { .. } => "UNKNOWN_OUTCOME",
        Error::Config { .. } | Error::Protocol { .. } => "_OTHER",
    }
}
