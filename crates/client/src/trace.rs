//! Traces over queues, with the feature `opentelemetry`: the code that sends a message and the handler that works on it are in one trace.
//!
//! - Calls and messages carry the current span, as [W3C Trace Context] says: a message in its header `traceparent`. A message that
//!   already has this header keeps it. Messages of schedules get none, because each run is a trace of its own.
//! - A [`Worker`](crate::Worker) runs each handler in a span `process QUEUE`, which continues the trace of its message. So what the
//!   handler sends belongs to the same trace. The start of a saga carries the current span too, and passes it on to the messages of
//!   all its steps and undos: an order is one trace. The span of a handler says to which saga it belongs.
//! - Each send, publish and change of a saga has a span such as `send QUEUE`, and calls and handlers are measured by OpenTelemetry's
//!   messaging metrics. Set up the meter provider before you build the client.
//! - Code that receives without a worker gets the span of a message from [`Message::trace_context`].
//!
//! Your program sets up OpenTelemetry. If it has the spans of the crate `tracing`, add the layer of `tracing-opentelemetry` 0.34: then they
//! are those of OpenTelemetry, too.
//!
//! ```no_run
//! use opentelemetry::trace::FutureExt as _;
//! # async fn work(_: &ticketrail_client::Delivery) {}
//! # async fn example(orders: ticketrail_client::Queue) -> Result<(), ticketrail_client::Error> {
//! for delivery in orders.receive().await?.deliveries {
//!     work(&delivery).with_context(delivery.message.trace_context()).await;
//!     delivery.ack().await?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! [W3C Trace Context]: https://www.w3.org/TR/trace-context/

mod telemetry;

use std::collections::BTreeMap;
use std::str::FromStr as _;

use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt as _, TraceFlags, TraceId, TraceState};
use tonic::metadata::{MetadataMap, MetadataValue};

pub(crate) use self::telemetry::Telemetry;
use crate::Message;

const PARENT: &str = "traceparent";
const STATE: &str = "tracestate";

impl Message {
    /// The current context, with the span in which this message was sent as its parent. Without a valid header `traceparent`, it is the
    /// current context alone.
    pub fn trace_context(&self) -> Context {
        let context = Context::current();
        match sender(&self.headers) {
            Some(sender) => context.with_remote_span_context(sender),
            None => context,
        }
    }
}

/// The current span as headers: `traceparent`, and `tracestate` if there is one. None if there is no span.
fn headers() -> impl Iterator<Item = (&'static str, String)> {
    let context = Context::current();
    let span = context.span().span_context().clone();
    let parent = span
        .is_valid()
        .then(|| format!("00-{}-{}-{:02x}", span.trace_id(), span.span_id(), span.trace_flags() & TraceFlags::SAMPLED));
    let state = parent.is_some().then(|| span.trace_state().header()).filter(|state| !state.is_empty());
    [(PARENT, parent), (STATE, state)].into_iter().filter_map(|(name, value)| Some((name, value?)))
}

/// The headers of a message, with the current span unless they name one already.
pub(crate) fn with_span(mut message: BTreeMap<String, String>) -> BTreeMap<String, String> {
    if !message.contains_key(PARENT) {
        message.extend(headers().map(|(name, value)| (name.to_owned(), value)));
    }
    message
}

/// Adds the current span to a call.
pub(crate) fn add_to_call(call: &mut MetadataMap) {
    for (name, value) in headers() {
        if let Ok(value) = MetadataValue::try_from(value) {
            call.insert(name, value);
        }
    }
}

/// The span that the headers of a message name.
fn sender(headers: &BTreeMap<String, String>) -> Option<SpanContext> {
    let mut parts = headers.get(PARENT)?.split('-');
    let (version, trace, span, flags) = (parts.next()?, parts.next()?, parts.next()?, parts.next()?);
    // Later versions may have more parts.
    let is_known = version.len() == 2 && version != "ff" && (version != "00" || parts.next().is_none());
    if !is_known || (trace.len(), span.len(), flags.len()) != (32, 16, 2) {
        return None;
    }
    let flags = TraceFlags::new(u8::from_str_radix(flags, 16).ok()?) & TraceFlags::SAMPLED;
    let state = headers.get(STATE).and_then(|state| TraceState::from_str(state).ok()).unwrap_or_default();
    let sender = SpanContext::new(TraceId::from_hex(trace).ok()?, SpanId::from_hex(span).ok()?, flags, true, state);
    sender.is_valid().then_some(sender)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_carries_the_current_span_unless_it_names_one() {
        let state = TraceState::from_key_value([("shop", "7")]).expect("a state");
        let span = SpanContext::new(7_u128.into(), 9_u64.into(), TraceFlags::SAMPLED, true, state);
        let current = Context::new().with_remote_span_context(span.clone()).attach();
        let headers = with_span(BTreeMap::new());
        assert_eq!(headers[PARENT], "00-00000000000000000000000000000007-0000000000000009-01");
        assert_eq!(sender(&headers), Some(span));
        let own = BTreeMap::from([(PARENT.to_owned(), "own".to_owned())]);
        assert_eq!(with_span(own.clone()), own);
        drop(current);
        assert_eq!(with_span(BTreeMap::new()), BTreeMap::new());
    }

    #[test]
    fn a_header_that_names_no_span_is_ignored() {
        let named = |text: &str| sender(&BTreeMap::from([(PARENT.to_owned(), text.to_owned())])).is_some();
        let (trace, span) = ("4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7");
        assert!(named(&format!("00-{trace}-{span}-00")) && named(&format!("01-{trace}-{span}-01-later")));
        let zero = "0".repeat(32);
        for wrong in [
            String::new(),
            "00-1".to_owned(),
            format!("00-{trace}-{span}-01-more"),
            format!("ff-{trace}-{span}-01"),
            format!("00-{zero}-{span}-01"),
            format!("00-{span}-{trace}-01"),
        ] {
            assert!(!named(&wrong), "{wrong:?}");
        }
    }
}
