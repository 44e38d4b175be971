//! Why the messages of a dead-letter queue are there: it counts them by the code of their last failure.

use crate::fault::Fault;
use crate::ids::{MessageId, Place, PlaceRecord, QueueId};
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::query::{DeadReason, FailureClass};
use crate::queue::dead_letter::DeadLetterRecord;
use crate::queue::retry::FailureRecord;
use crate::records::decode;
use crate::refs::QueueRef;
use crate::state::Txn;
use crate::time::Timestamp;

/// The code of a dead letter whose time to live was over.
pub const EXPIRED: &str = "EXPIRED";
/// The code of a dead letter whose last lease expired.
pub const LEASE_EXPIRED: &str = "LEASE_EXPIRED";
/// The code of a dead letter whose worker gave none.
pub const NO_CODE: &str = "NO_CODE";
/// The code under which a queue counts further dead letters once it has [`limits::CAUSES`] codes.
pub const OTHER: &str = "OTHER";

/// The dead letters of a queue that have one code.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct CauseRecord {
    /// How many are in the queue now.
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// When the first of them was dead-lettered, on cluster time. It may be gone by now.
    #[prost(uint64, tag = "2")]
    pub first_ms: u64,
    /// The last one: its id.
    #[prost(message, required, tag = "3")]
    pub last: PlaceRecord,
    /// When it was dead-lettered, on cluster time.
    #[prost(uint64, tag = "4")]
    pub last_ms: u64,
    /// The queue that it was in.
    #[prost(message, required, tag = "5")]
    pub source: QueueRef,
    /// The worker that failed last; empty: it has no name, or none has failed.
    #[prost(string, tag = "6")]
    pub worker: String,
    /// What that worker said.
    #[prost(string, tag = "7")]
    pub text: String,
}

/// The key of a cause.
pub(crate) fn cause_key(queue: QueueId, code: &str) -> Key {
    Builder::new(Tag::Cause).number(queue.0).text(code).0
}

/// A cause, as a query shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CauseInfo {
    /// The code of the last failure. Or [`EXPIRED`], [`LEASE_EXPIRED`], [`NO_CODE`] or [`OTHER`].
    pub code: String,
    /// Dead letters in the queue now.
    pub count: u64,
    /// When the first of them was dead-lettered. It may be gone by now.
    pub first_at: Timestamp,
    /// When the last one was.
    pub last_at: Timestamp,
    /// The id of the last one, which may be gone by now.
    pub example: Option<MessageId>,
    /// The queue that it was in.
    pub source: QueueRef,
    /// The worker that failed last; empty: it has no name, or none has failed.
    pub worker: String,
    /// What that worker said.
    pub text: String,
}

/// The code of a message that becomes a dead letter. `last`: its last failure.
pub(crate) fn code(reason: DeadReason, last: Option<&FailureRecord>) -> String {
    let code = match (reason, last) {
        (DeadReason::Expired, _) => EXPIRED,
        (_, Some(last)) if !last.code.is_empty() => &last.code,
        (_, Some(last)) if last.class == i32::from(FailureClass::LeaseExpired) => LEASE_EXPIRED,
        (DeadReason::Attempts | DeadReason::Rejected | DeadReason::Group | DeadReason::Held, Some(_) | None) => NO_CODE,
    };
    code.to_owned()
}

/// Counts a dead letter that comes to `queue`, and notes in it under which code. `id`: the message's id. `last`: its last failure.
pub(crate) fn count(
    txn: &mut Txn<'_>,
    queue: QueueId,
    id: PlaceRecord,
    dead: &mut DeadLetterRecord,
    last: Option<FailureRecord>,
) -> Result<(), Fault> {
    let mut known: Option<CauseRecord> = txn.record("a cause", &keys::cause(queue, &dead.code))?;
    if known.is_none() && txn.existing_queue(queue)?.record.causes >= limits::CAUSES {
        dead.counted_as_other = true;
        known = txn.record("a cause", &keys::cause(queue, OTHER))?;
    }
    if known.is_none() {
        let causes = &mut txn.queue_mut(queue)?.record.causes;
        *causes = causes.saturating_add(1);
    }
    let (first_ms, counted) = known.map_or((dead.at_ms, 0), |known| (known.first_ms, known.count));
    let FailureRecord { worker, text, .. } = last.unwrap_or_default();
    let cause = CauseRecord {
        count: counted.saturating_add(1),
        first_ms,
        last: id,
        last_ms: dead.at_ms,
        source: dead.source.clone(),
        worker,
        text,
    };
    txn.put(keys::cause(queue, dead.counted_as()), &cause);
    Ok(())
}

impl DeadLetterRecord {
    /// The code under which its queue counts it; empty: it is older than the causes, and not counted.
    pub(crate) fn counted_as(&self) -> &str {
        if self.counted_as_other { OTHER } else { &self.code }
    }
}

/// A dead letter has left its queue.
pub(crate) fn leave(txn: &mut Txn<'_>, place: Place, dead: &DeadLetterRecord) -> Result<(), Fault> {
    let code = dead.counted_as();
    // A purge has cleared the causes, also of messages that were leased then.
    if is_planted(Bug::CauseKept) {
        return Ok(());
    }
    if code.is_empty() || place.sequence < txn.existing_queue(place.queue)?.record.purged_below {
        return Ok(());
    }
    let key = keys::cause(place.queue, code);
    let cause: CauseRecord = txn.existing("the cause of a dead letter", &key)?;
    match cause.count.saturating_sub(1) {
        0 => {
            txn.overlay.delete(key);
            let causes = &mut txn.queue_mut(place.queue)?.record.causes;
            *causes = causes.saturating_sub(1);
        }
        count => txn.put(key, &CauseRecord { count, ..cause }),
    }
    Ok(())
}

/// The queue was purged.
pub(crate) fn clear(txn: &mut Txn<'_>, queue: QueueId) -> Result<(), Fault> {
    if std::mem::take(&mut txn.queue_mut(queue)?.record.causes) > 0 {
        let (from, to) = keys::of_queue(Tag::Cause, queue);
        txn.overlay.delete_range(from, to);
    }
    Ok(())
}

/// The causes of a queue, by code.
pub(crate) fn list(txn: &Txn<'_>, queue: QueueId) -> Result<Vec<CauseInfo>, Fault> {
    let (from, to) = keys::of_queue(Tag::Cause, queue);
    let mut causes = Vec::new();
    // One more than the limit: the last place is that of `OTHER`.
    let most = usize::try_from(limits::CAUSES.saturating_add(1)).unwrap_or(usize::MAX);
    for (key, value) in txn.overlay.scan(&from, &to, most)? {
        let code = String::from_utf8_lossy(key.get(from.len()..).unwrap_or_default()).into_owned();
        let record: CauseRecord = decode("a cause", &key, value)?;
        causes.push(CauseInfo {
            code,
            count: record.count,
            first_at: Timestamp(record.first_ms),
            last_at: Timestamp(record.last_ms),
            example: record.last.message_id(),
            source: record.source,
            worker: record.worker,
            text: record.text,
        });
    }
    Ok(causes)
}
