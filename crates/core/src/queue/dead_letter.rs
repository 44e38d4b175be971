//! The move of a message to a dead-letter queue. It happens in one entry, the message keeps its id, and nothing can
//! stop it.

use bytes::Bytes;

use crate::fault::Fault;
use crate::feature::Feature;
use crate::first_release::rules::Rules;
use crate::ids::{Place, QueueId};
use crate::query::DeadReason;
use crate::queue::group::Departure;
use crate::queue::message::{MessageRecord, StateRecord, StoredMessage};
use crate::queue::report::{self, ReportRecord};
use crate::queue::settle::{DeadLettered, SettleOutcome};
use crate::queue::transition::{Cause, apply_transition};
use crate::queue::{bounds, cause, create, enqueue, finish, index, key, redrive};
use crate::records::decode;
use crate::refs::QueueRef;
use crate::state::Txn;
use crate::{keys, limits};

/// Where a dead letter comes from, and why.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeadLetterRecord {
    /// The queue that it was in.
    #[prost(message, required, tag = "1")]
    pub source: QueueRef,
    /// Why.
    #[prost(enumeration = "DeadReason", required, tag = "2")]
    pub reason: i32,
    /// When it was moved, on cluster time.
    #[prost(uint64, tag = "3")]
    pub at_ms: u64,
    /// Leases granted in the source.
    #[prost(uint32, tag = "4")]
    pub receive_count: u32,
    /// Failures counted in the source.
    #[prost(uint32, tag = "5")]
    pub failures: u32,
    /// The id of the queue whose group waits until this message is gone; 0: no group waits.
    #[prost(uint64, tag = "7")]
    pub blocks: u64,
    /// The code of its last failure, under which it is counted; empty: it is older than these counts.
    #[prost(string, tag = "8")]
    pub code: String,
    /// Whether its queue had too many codes, and counts it as `OTHER`.
    #[prost(bool, tag = "9")]
    pub counted_as_other: bool,
    /// When it would have expired in the source, on cluster time; 0: never.
    #[prost(uint64, tag = "10")]
    pub expires_at_ms: u64,
}

/// The dead-letter queue of a message of `queue`. `None`: the message stays, because it is a dead letter already.
pub(crate) fn target(txn: &mut Txn<'_>, queue: QueueId, message: &MessageRecord) -> Result<Option<QueueRef>, Fault> {
    if message.dead_letter.is_some() {
        return Ok(None);
    }
    let may_shorten = txn.header.has(Feature::ShortenedDeadLetterQueues);
    let config = &txn.existing_queue(queue)?.config;
    if message.dead_letter_queue.is_empty() {
        // Without one, the message would stay for ever, and its worker would reject it again and again.
        return Ok(config.dead_letter_queue().or_else(|| may_shorten.then(|| config.shortened_dead_letter_queue())));
    }
    Ok(Some(QueueRef { namespace: config.name.namespace.clone(), name: message.dead_letter_queue.clone() }))
}

/// Moves a message. The target's bounds, a pause or a close do not stop it; a message over a bound is counted.
pub(crate) fn run(
    txn: &mut Txn<'_>,
    found: StoredMessage,
    target: &QueueRef,
    reason: DeadReason,
) -> Result<SettleOutcome, Fault> {
    move_message(txn, found, target, reason, None)
}

/// Moves a message that was behind a failed head of its group. It gets the code of that head.
pub(crate) fn follow_head(
    txn: &mut Txn<'_>,
    found: StoredMessage,
    target: &QueueRef,
    code: &str,
) -> Result<SettleOutcome, Fault> {
    move_message(txn, found, target, DeadReason::Group, Some(code))
}

fn move_message(
    txn: &mut Txn<'_>,
    found: StoredMessage,
    target: &QueueRef,
    reason: DeadReason,
    code_of_head: Option<&str>,
) -> Result<SettleOutcome, Fault> {
    let place = found.place;
    let size = found.message.size;
    let now = txn.header.cluster_ms;
    let target = match txn.queue_id(target)? {
        Some(id) => id,
        None => create::by_move(txn, target),
    };
    let source = txn.queue_mut(place.queue)?;
    apply_transition(&mut source.record, place.queue, Some(found.status), Cause::MovedOut, size)?;
    let source = source.config.name.clone();
    let queue = txn.queue_mut(target)?;
    if bounds::exceeded_capacity(&queue.config, &queue.record, size).is_some() {
        queue.record.over_bound = queue.record.over_bound.saturating_add(1);
    }
    let state = found.state.unwrap_or_default();
    let past = Past::read(txn, &found)?;
    let last =
        past.failures.last().map(|(_, last)| decode("a failure", &keys::message(place), last.clone())).transpose()?;
    let code = match code_of_head {
        _ if !txn.header.has(Feature::Redrives) => String::new(),
        Some(code) => code.to_owned(),
        None => cause::code(reason, last.as_ref()),
    };
    finish::remove(txn, &found)?;
    let departure = match reason {
        DeadReason::Attempts | DeadReason::Rejected | DeadReason::Held => Departure::Failed { code: &code },
        DeadReason::Expired | DeadReason::Group => Departure::Finished,
    };
    let blocks = finish::follow_up(txn, place, &found.message, Cause::MovedOut, departure)?;
    if matches!(departure, Departure::Failed { .. }) {
        redrive::failed_again(txn, place.queue, &found.message)?;
    }
    let origin = found.message.origin_or(place);
    let mut dead_letter = DeadLetterRecord {
        source,
        reason: reason.into(),
        at_ms: now,
        receive_count: state.receive_count,
        failures: state.failures,
        blocks: if blocks { place.queue.0 } else { 0 },
        code,
        counted_as_other: false,
        expires_at_ms: if txn.header.has(Feature::DeadLetterPolicies) { found.message.expires_at_ms } else { 0 },
    };
    if !dead_letter.code.is_empty() {
        cause::count(txn, target, origin, &mut dead_letter, last)?;
    }
    let first_position = match found.message.first_position {
        0 if txn.header.has(Feature::DeadLetterPolicies) => found.position(),
        known => known,
    };
    let first_enqueued_at_ms = match found.message.first_enqueued_at_ms {
        0 if txn.header.has(Feature::FailureDetails) => found.message.enqueued_at_ms,
        known => known,
    };
    let mut message = MessageRecord {
        first_position,
        first_enqueued_at_ms,
        enqueued_at_ms: now,
        origin: Some(origin),
        dead_letter: Some(dead_letter),
        position: 0,
        expires_at_ms: 0,
        // The run is finished.
        schedule: None,
        redriven_from: 0,
        ..found.message
    };
    if !txn.header.has(Feature::DeadLetterPolicies) {
        message.retry = None;
        message.dead_letter_queue.clear();
    }
    if txn.rules == Rules::FirstRelease {
        message.dedup_id.clear();
    }
    let to = put_moved(txn, target, place.priority, message, past)?;
    Ok(SettleOutcome::DeadLettered(DeadLettered { place: to.into() }))
}

/// What a message that moves keeps of its failures.
pub(crate) struct Past {
    /// Failures ever recorded.
    history: u64,
    /// The stored ones, by their numbers.
    failures: Vec<(u64, Bytes)>,
    /// What its workers have reported.
    report: Option<ReportRecord>,
}

impl Past {
    /// Reads it. That must happen before the records of the message are deleted.
    pub(crate) fn read(txn: &Txn<'_>, found: &StoredMessage) -> Result<Self, Fault> {
        let state = found.state.unwrap_or_default();
        let report = state.has_report.then(|| report::read(txn, found.place, true)).transpose()?;
        Ok(Self { history: state.history, failures: failures(txn, found.place, &state)?, report })
    }

    /// Stores it at the message's new place.
    pub(crate) fn put(self, txn: &mut Txn<'_>, place: Place) {
        if let Some(report) = &self.report {
            txn.put(keys::report(place.queue, place.sequence), report);
        }
        for (number, failure) in self.failures {
            txn.overlay.put(keys::failure(place.queue, place.sequence, number), failure);
        }
    }
}

/// Puts a message that was removed from its place into a queue. Its origin still leads to it.
pub(crate) fn put_moved(
    txn: &mut Txn<'_>,
    queue: QueueId,
    priority: u8,
    message: MessageRecord,
    past: Past,
) -> Result<Place, Fault> {
    let origin = message.origin;
    let message = MessageRecord { key: key::source::of_stored(txn, queue, &message)?, ..message };
    let state = StateRecord { history: past.history, has_report: past.report.is_some(), ..StateRecord::default() };
    let place = enqueue::put_ready(txn, queue, priority, message, Some(state))?;
    if let Some(origin) = origin {
        index::put_moved(txn, origin, place);
    }
    past.put(txn, place);
    Ok(place)
}

/// The stored failures of a message, by their numbers.
pub(crate) fn failures(txn: &Txn<'_>, place: Place, state: &StateRecord) -> Result<Vec<(u64, Bytes)>, Fault> {
    let mut failures = Vec::new();
    for number in state.history.saturating_sub(limits::HISTORY)..state.history {
        if let Some(failure) = txn.overlay.get(&keys::failure(place.queue, place.sequence, number))? {
            failures.push((number, failure));
        }
    }
    Ok(failures)
}
