//! What workers report of a message beside their verdicts: their progress, and the stack trace of the last failure.

use bytes::Bytes;

use crate::fault::Fault;
use crate::feature::Feature;
use crate::ids::{Place, QueueId};
use crate::keys::{Builder, Key, Tag};
use crate::limits;
use crate::queue::lease::LeasedMessage;
use crate::queue::message::StateRecord;
use crate::queue::{index, settle};
use crate::rejection::{Rejection, invalid};
use crate::state::Txn;

/// What a worker reports with a settlement or an extension.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Report {
    /// How far the work has come; empty: as before.
    #[prost(bytes = "bytes", tag = "1")]
    pub progress: Bytes,
    /// Where the attempt failed; empty: unknown.
    #[prost(string, tag = "2")]
    pub stack_trace: String,
}

/// The last reports of a message. It exists if the message's state has `has_report`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ReportRecord {
    /// The last progress.
    #[prost(bytes = "bytes", tag = "1")]
    pub progress: Bytes,
    /// The last stack trace.
    #[prost(string, tag = "2")]
    stack_trace: String,
    /// The number of that failure in the message's history, from 0.
    #[prost(uint64, tag = "3")]
    failure: u64,
}

impl ReportRecord {
    /// The stack trace of the failure with this number; empty: it had none.
    pub(crate) fn stack_trace_of(self, failure: u64) -> String {
        if self.failure == failure { self.stack_trace } else { String::new() }
    }
}

pub(crate) fn report_key(queue: QueueId, sequence: u64) -> Key {
    Builder::new(Tag::Report).number(queue.0).number(sequence).0
}

pub(crate) fn check(report: &Report) -> Result<(), Rejection> {
    for (field, limit, len) in [
        ("progress", limits::PROGRESS_BYTES, report.progress.len()),
        ("stack_trace", limits::STACK_TRACE_BYTES, report.stack_trace.len()),
    ] {
        if len > limit {
            return Err(invalid(field, format!("expected at most {limit} bytes, but got {len}")));
        }
    }
    Ok(())
}

/// The reports of the message at `place`. Without `has_report`, they are empty and nothing is read.
pub(crate) fn read(txn: &Txn<'_>, place: Place, has_report: bool) -> Result<ReportRecord, Fault> {
    if !has_report {
        return Ok(ReportRecord::default());
    }
    txn.existing("a message's report", &report_key(place.queue, place.sequence))
}

/// Stores a report before its verdict is carried out. The verdict stores the changed lease, or ends it.
pub(crate) fn keep(txn: &mut Txn<'_>, leased: &mut LeasedMessage, report: &Report) -> Result<(), Fault> {
    let place = leased.place;
    let mut record = read(txn, place, leased.lease.has_report)?;
    if !report.progress.is_empty() && report.progress != record.progress {
        if txn.header.has(Feature::ProgressTimes) {
            leased.lease.progress_at_ms = txn.header.cluster_ms;
        }
        record.progress = report.progress.clone();
    }
    if !report.stack_trace.is_empty() {
        (record.stack_trace, record.failure) = (report.stack_trace.clone(), leased.lease.history);
    }
    txn.put(report_key(place.queue, place.sequence), &record);
    if !leased.lease.has_report {
        let state = StateRecord { has_report: true, ..settle::state(txn, leased)? };
        index::put_state(txn, place, &state);
        (leased.lease.has_state, leased.lease.has_report) = (true, true);
    }
    Ok(())
}
