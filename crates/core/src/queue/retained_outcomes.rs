//! Outcomes of acks, which a queue keeps for a while if its `outcome_retention` says so. They are stored under the id of
//! their message.

use bytes::Bytes;

use crate::fault::Fault;
use crate::feature::Feature;
use crate::ids::{Place, PlaceRecord, QueueId};
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::queue::lease::LeasedMessage;
use crate::queue::message::MessageRecord;
use crate::queue::settle::Ack;
use crate::queue::{dedup, index, message, settle};
use crate::refs::QueueRef;
use crate::state::Txn;
use crate::time::timer::Timer;

/// The outcome of an acked message.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RetainedOutcomeRecord {
    /// The message's id.
    #[prost(message, required, tag = "1")]
    pub id: PlaceRecord,
    /// When it was acked, on cluster time.
    #[prost(uint64, tag = "2")]
    pub finished_at_ms: u64,
    /// Until when this record is kept, on cluster time.
    #[prost(uint64, tag = "3")]
    pub until_ms: u64,
    /// The worker's output.
    #[prost(bytes = "bytes", tag = "4")]
    pub output: Bytes,
    /// Leases ever granted on the message.
    #[prost(uint32, tag = "5")]
    pub receive_count: u32,
    /// The worker that acked it.
    #[prost(string, tag = "6")]
    pub worker: String,
    /// The queue in which it was acked.
    #[prost(message, required, tag = "7")]
    pub queue: QueueRef,
    /// That queue's id: the outcome is gone when the queue is deleted.
    #[prost(uint64, tag = "8")]
    pub queue_id: u64,
    /// The dedup id that leads to it; empty: none.
    #[prost(string, tag = "9")]
    pub dedup_id: String,
}

/// The key of the outcome of the message with this origin.
pub(crate) fn retained_outcome_key(queue: QueueId, sequence: u64) -> Key {
    Builder::new(Tag::RetainedOutcome).number(queue.0).number(sequence).0
}

/// Keeps the outcome of a message that is being acked, if its queue retains outcomes.
pub(crate) fn keep(txn: &mut Txn<'_>, leased: &LeasedMessage, ack: &Ack) -> Result<(), Fault> {
    let LeasedMessage { place, lease } = leased;
    let queue = txn.queue_mut(place.queue)?;
    let retain_ms = queue.config.settings.outcome_retention_ms();
    if retain_ms == 0 {
        return Ok(());
    }
    if queue.record.retained >= limits::RETAINED_OUTCOMES {
        queue.record.outcomes_dropped = queue.record.outcomes_dropped.saturating_add(1);
        return Ok(());
    }
    queue.record.retained = queue.record.retained.saturating_add(1);
    let name = queue.config.name.clone();
    let message = (lease.moved || lease.needs_record).then(|| settle::message(txn, leased)).transpose()?;
    let MessageRecord { origin, dedup_id, .. } = message.unwrap_or_default();
    let id = origin.unwrap_or_else(|| PlaceRecord::from(*place));
    let dedup_id = if txn.header.has(Feature::LastingDedupIds) { dedup_id } else { String::new() };
    if !dedup_id.is_empty() {
        dedup::note_outcome(txn, &dedup_id, id, true)?;
    }
    let origin = message::place(&id, &keys::message(*place))?;
    let finished_at_ms = txn.header.cluster_ms;
    let until_ms = finished_at_ms.saturating_add(retain_ms);
    let record = RetainedOutcomeRecord {
        id,
        finished_at_ms,
        until_ms,
        // A copy: the output is a slice of the whole entry.
        output: Bytes::copy_from_slice(&ack.output),
        receive_count: lease.receive_count,
        worker: lease.worker.clone(),
        queue: name,
        queue_id: place.queue.0,
        dedup_id,
    };
    txn.put(keys::retained_outcome(origin.queue, origin.sequence), &record);
    let acked_in = place.queue.0.to_be_bytes().to_vec();
    index::set_timer_for(txn, Timer::RetainedOutcome { due: until_ms, place: origin }, acked_in);
    Ok(())
}

/// Deletes an outcome whose time is over. `acked_in` is the id of the queue that counts it.
pub(crate) fn fire(txn: &mut Txn<'_>, origin: Place, acked_in: &[u8]) -> Result<(), Fault> {
    let key = keys::retained_outcome(origin.queue, origin.sequence);
    let queue = keys::last_number(acked_in)?;
    let outcome: Option<RetainedOutcomeRecord> = txn.record("an outcome", &key)?;
    if let Some(outcome) = outcome.filter(|outcome| !outcome.dedup_id.is_empty()) {
        dedup::note_outcome(txn, &outcome.dedup_id, outcome.id, false)?;
    }
    txn.overlay.delete(key);
    if txn.queue(QueueId(queue))?.is_some() {
        let record = &mut txn.queue_mut(QueueId(queue))?.record;
        record.retained = record.retained.saturating_sub(1);
    }
    Ok(())
}
