//! Spans for the collector.

use super::page::Family;
use crate::traces::Counts;

/// How many spans reached the collector, and how many did not.
pub(super) fn family(counts: &Counts) -> Family {
    let of = |outcome: &str, count| (vec![("outcome", outcome.to_owned())], count);
    Family::counters(
        "ticketrail_trace_spans",
        "Spans for the trace collector, by outcome: sent, or dropped because it was slow or unreachable.",
        [of("sent", counts.sent()), of("dropped", counts.dropped())],
    )
}
