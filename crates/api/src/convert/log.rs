//! Pages of the log, and the reports of archivers.

use std::time::Duration;

use bytes::Bytes;
use ticketrail_core::Timestamp;
use ticketrail_node::{ArchiveReport, LogId, LogPage, LogRecord, Payload};
use ticketrail_proto::v1;

use super::field::{duration, text, timestamp_ms, timestamp_of_ms};
use crate::status::FieldError;

/// The longest name of a problem.
const PROBLEM_BYTES: usize = 32;

pub(crate) fn log_id(id: LogId) -> v1::LogId {
    v1::LogId { term: id.leader.term, leader_id: id.leader.node, index: id.index }
}

fn content(payload: Payload) -> (v1::LogEntryKind, Bytes) {
    match payload {
        Payload::Blank => (v1::LogEntryKind::Blank, Bytes::new()),
        Payload::Normal(data) => (v1::LogEntryKind::Commands, data),
        Payload::Membership(data) => (v1::LogEntryKind::Membership, data),
    }
}

fn entry((LogRecord { id, payload }, state_checksum): (LogRecord, Option<u64>)) -> v1::LogEntry {
    let (kind, data) = content(payload);
    v1::LogEntry { id: Some(log_id(id)), kind: kind.into(), data, state_checksum }
}

/// The fields of a response that are about the page.
pub(crate) fn page(page: LogPage) -> v1::ReadLogResponse {
    v1::ReadLogResponse {
        applied: page.applied.map(log_id),
        previous: page.previous.map(log_id),
        previous_crc32: page.previous_payload.map(|payload| crc32fast::hash(&content(payload).1)),
        purged: page.purged,
        entries: page.entries.into_iter().map(entry).collect(),
        more: page.more,
        complete_until: page.complete_until.map(|at| timestamp_of_ms(at.0)),
        confirmed_at: page.confirmed_at.map(|at| timestamp_of_ms(at.0)),
        ..v1::ReadLogResponse::default()
    }
}

pub(crate) fn report(request: v1::ReportArchiveRequest) -> Result<ArchiveReport, FieldError> {
    let report = request.report.ok_or_else(|| FieldError::new("report", "expected a report, but there is none"))?;
    let until = report.archived_until.map(|at| timestamp_ms("report.archived_until", &at)).transpose()?;
    Ok(ArchiveReport::new(until.map(Timestamp), text("report.problem", report.problem, PROBLEM_BYTES)?))
}

pub(crate) fn reported((report, age): (ArchiveReport, Duration)) -> v1::ArchiveReport {
    let archived_until = report.until.map(|at| timestamp_of_ms(at.0));
    v1::ArchiveReport { archived_until, problem: report.problem, age: Some(duration(age)) }
}
