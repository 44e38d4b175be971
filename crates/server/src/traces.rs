//! Traces: spans of calls and of what they do with messages, for a collector that speaks OTLP.
//!
//! A span is made when its work is over, with the time at which it began. Only then it is known whether a long poll has received
//! something, and whether one of the messages belongs to a trace that is recorded. Bodies, tokens and error texts are never in a span.
//!
//! - `call`: the spans of one call;
//! - `operation`: what a call does with the messages of one queue or topic;
//! - `leases`: the traces of the messages that workers have;
//! - `sampling`: which spans are recorded;
//! - `export`: takes spans to the collector, and drops them if it cannot keep up.

mod call;
mod export;
mod leases;
mod operation;
mod sampling;

use std::sync::Arc;

use opentelemetry::propagation::{Extractor, TextMapPropagator as _};
use opentelemetry::trace::{SpanContext, TraceContextExt as _, TracerProvider as _};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{SdkTracer, SdkTracerProvider};
use parking_lot::Mutex;
use ticketrail_node::Clock;

pub(crate) use self::call::CallTrace;
pub(crate) use self::export::{Counts, Export};
use self::leases::Leases;
use self::sampling::Sampling;
use crate::config::Config;

/// The header of calls and of messages that names the span to which they belong, as in W3C Trace Context.
pub(crate) const PARENT: &str = "traceparent";
/// The header beside it that tracing systems use among themselves.
pub(crate) const STATE: &str = "tracestate";

/// Makes spans. Clones are cheap.
#[derive(Debug, Clone)]
pub(crate) struct Traces {
    tracer: SdkTracer,
    clock: Clock,
    /// Whether a call without a trace may begin one.
    begins: bool,
    counts: Arc<Counts>,
    leases: Arc<Mutex<Leases>>,
}

impl Traces {
    /// As `config` says. `None`: there is no collector. Must be called within a Tokio runtime.
    pub(crate) fn open(config: &Config) -> anyhow::Result<Option<(Self, Export)>> {
        if config.trace_endpoint.is_empty() {
            return Ok(None);
        }
        // Only what the configuration says, not what the variables of other programs say.
        let resource = Resource::builder_empty()
            .with_service_name(config.trace_as.clone())
            .with_attributes([
                KeyValue::new("service.instance.id", config.name.clone()),
                KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
            ])
            .build();
        let (waiting, export) = export::start(&config.trace_endpoint, &resource)?;
        let counts = waiting.counts();
        let provider = SdkTracerProvider::builder()
            .with_resource(resource)
            .with_sampler(Sampling::new(config.trace_ratio))
            .with_span_processor(waiting)
            .build();
        let begins = config.trace_ratio > 0.0;
        let tracer = provider.tracer("ticketrail");
        Ok(Some((Self { tracer, clock: Clock::system(), begins, counts, leases: Arc::default() }, export)))
    }

    /// How many spans were sent and dropped.
    pub(crate) fn counts(&self) -> &Counts {
        &self.counts
    }
}

/// The span that headers name. `header` returns the value of one. Without a valid name, the context is not valid either.
fn context<'a>(header: impl Fn(&str) -> Option<&'a str>) -> SpanContext {
    let Some(parent) = header(PARENT) else { return SpanContext::empty_context() };
    let headers = Headers { parent, state: header(STATE) };
    let context = TraceContextPropagator::new().extract_with_context(&Context::new(), &headers);
    context.span().span_context().clone()
}

/// The headers of W3C Trace Context.
struct Headers<'a> {
    parent: &'a str,
    state: Option<&'a str>,
}

impl Extractor for Headers<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        match name {
            PARENT => Some(self.parent),
            STATE => self.state,
            _ => None,
        }
    }

    fn keys(&self) -> Vec<&str> {
        vec![PARENT, STATE]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_names_a_span_or_nothing() {
        let named = |value: &'static str| context(|name| (name == PARENT).then_some(value));
        let span = named("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");
        assert_eq!(span.trace_id().to_string(), "4bf92f3577b34da6a3ce929d0e0e4736");
        assert_eq!((span.span_id().to_string().as_str(), span.is_sampled()), ("00f067aa0ba902b7", true));
        assert!(!named("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00").is_sampled());
        for wrong in ["", "00-1", "00-00000000000000000000000000000000-00f067aa0ba902b7-01"] {
            assert!(!named(wrong).is_valid(), "{wrong:?}");
        }
        assert!(!context(|_| None).is_valid());
    }
}
