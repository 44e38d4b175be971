//! Dedup ids: a queue remembers a producer's own key until its window is over and its message is finished
//! (docs/semantics.md "Dedup ids"). The record stays in the queue of the enqueue, also if the message becomes a dead
//! letter. Then the id is remembered as long as the dead letter exists. The record also stays as long as a retained outcome, which it
//! leads to, but the id is then free for a new message.
//!
//! Ids are often random, so to read a record costs more than all the rest of an ack. Most acks therefore leave it as it is: if the
//! message of a *light* record is gone without another end being noted, it was acked.

use std::collections::BTreeSet;

use crate::empty::Empty;
use crate::fault::Fault;
use crate::feature::Feature;
use crate::first_release::rules::Rules;
use crate::ids::{Place, PlaceRecord, QueueId};
use crate::keys::{self, Builder, Key, Tag};
use crate::planted::{Bug, is_planted};
use crate::query::{DeadReason, MessageState};
use crate::queue::message::{MessageRecord, StoredMessage};
use crate::queue::{dedup_timers, index, message};
use crate::state::Txn;
use crate::time::timer::Timer;

/// What has become of the first message with a remembered dedup id.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum First {
    /// It waits for a receiver.
    #[prost(message, tag = "10")]
    Ready(Empty),
    /// It waits for its time.
    #[prost(message, tag = "11")]
    Delayed(Empty),
    /// It waits for an earlier message of its group.
    #[prost(message, tag = "12")]
    Blocked(Empty),
    /// A worker has it.
    #[prost(message, tag = "13")]
    Leased(Empty),
    /// It was acked.
    #[prost(message, tag = "14")]
    Acked(Empty),
    /// It is a dead letter.
    #[prost(message, tag = "15")]
    DeadLettered(FirstDead),
    /// Its time to live was over before it was acked.
    #[prost(message, tag = "16")]
    Expired(Empty),
    /// Its attempts were used up, and its queue drops such messages.
    #[prost(message, tag = "17")]
    Dropped(Empty),
}

/// A dead letter whose dedup id is remembered.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FirstDead {
    /// The queue that it is in now.
    #[prost(string, tag = "1")]
    pub queue: String,
    /// The number of the reason: see [`FirstDead::reason`].
    #[prost(uint32, tag = "2")]
    pub reason: u32,
}

impl FirstDead {
    /// Why it is a dead letter; `None`: a reason of a newer version.
    pub fn reason(&self) -> Option<DeadReason> {
        DeadReason::try_from(i32::try_from(self.reason).ok()?).ok()
    }
}

/// A remembered dedup id.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct DedupRecord {
    /// The message's id.
    #[prost(message, required, tag = "1")]
    pub place: PlaceRecord,
    /// Whether the message has finished in this queue.
    #[prost(bool, tag = "2")]
    pub finished: bool,
    /// Whether the window is over.
    #[prost(bool, tag = "3")]
    pub over: bool,
    /// When the window is over, on cluster time.
    #[prost(uint64, tag = "4")]
    pub until_ms: u64,
    /// How the message has finished.
    #[prost(enumeration = "Ended", tag = "5")]
    pub ended: i32,
    /// Whether it has a shared timer, and an ack may have left it unfinished.
    #[prost(bool, tag = "6")]
    pub is_light: bool,
    /// Whether the outcome of its message is retained.
    #[prost(bool, tag = "7")]
    pub has_outcome: bool,
}

impl DedupRecord {
    /// Whether its finished message is a dead letter that keeps the id beyond the window.
    fn is_held_by_dead_letter(&self, txn: &Txn<'_>) -> bool {
        self.ended == i32::from(Ended::DeadLettered) && txn.header.has(Feature::LastingDedupIds)
    }
}

pub(crate) fn dedup_key(queue: QueueId, id: &str) -> Key {
    Builder::new(Tag::DedupId).number(queue.0).text(id).0
}

/// How a message with a dedup id has finished in its queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Ended {
    /// It was acked, perhaps as a dead letter.
    Acked = 0,
    /// It is a dead letter.
    DeadLettered = 1,
    /// Its time to live was over.
    Expired = 2,
    /// Its attempts were used up, and it was dropped.
    Dropped = 3,
}

impl Ended {
    /// The end in a record.
    pub(crate) fn of(record: &DedupRecord) -> Result<Self, Fault> {
        let newer = |_| Fault::Newer(format!("the message of a dedup id has ended as {}", record.ended));
        Ended::try_from(record.ended).map_err(newer)
    }
}

/// The record of a dedup id, unless the id is free. It is free when its window is over and its message is gone,
/// even if its timer has not fired yet; and when its message was purged, from this queue or from its dead-letter queue.
pub(crate) fn find(txn: &mut Txn<'_>, queue: QueueId, id: &str) -> Result<Option<DedupRecord>, Fault> {
    let stored = stored(txn, queue, id)?;
    unless_free(txn, queue, stored)
}

/// As [`find`], for a record that has been read.
pub(crate) fn unless_free(
    txn: &mut Txn<'_>,
    queue: QueueId,
    stored: Option<DedupRecord>,
) -> Result<Option<DedupRecord>, Fault> {
    let Some(record) = stored else { return Ok(None) };
    let record = with_implied_ack(txn, record)?;
    let is_free = if record.finished {
        let is_over = txn.header.cluster_ms >= record.until_ms && !record.is_held_by_dead_letter(txn);
        is_over || Ended::of(&record)? == Ended::DeadLettered && !exists(txn, queue, &record)?
    } else {
        was_purged(txn, queue, &record)?
    };
    Ok((!is_free).then_some(record))
}

/// Whether an ack of this message need not be noted in the record of its dedup id. The timer will still find that record.
pub(crate) fn is_ack_implied(txn: &Txn<'_>, message: &MessageRecord) -> bool {
    message.origin.is_none() && txn.header.cluster_ms < message.dedup_until_ms && !is_planted(Bug::DedupForgotten)
}

/// The record as it would be if each ack were noted. A purged message is stored until the sweep, which also frees its id.
fn with_implied_ack(txn: &Txn<'_>, record: DedupRecord) -> Result<DedupRecord, Fault> {
    if record.finished || !record.is_light {
        return Ok(record);
    }
    let origin = message::place(&record.place, &keys::queue(QueueId(record.place.queue)))?;
    let is_stored = txn.overlay.get(&keys::message(origin))?.is_some()
        || txn.overlay.get(&keys::moved(origin.queue, origin.sequence))?.is_some();
    Ok(DedupRecord { finished: !is_stored, ..record })
}

/// Whether the unfinished message of a dedup id was purged. One that came back from a dead-letter queue has a new sequence, which
/// its record does not know.
fn was_purged(txn: &mut Txn<'_>, queue: QueueId, record: &DedupRecord) -> Result<bool, Fault> {
    Ok(message::is_purged_away(txn, queue, record.place.sequence)? && !exists(txn, queue, record)?)
}

fn exists(txn: &mut Txn<'_>, queue: QueueId, record: &DedupRecord) -> Result<bool, Fault> {
    let origin = message::place(&record.place, &keys::queue(queue))?;
    Ok(message::find_by_origin(txn, origin)?.is_some())
}

/// What has become of the message of a remembered dedup id. `found`: the message, if it still exists.
pub(crate) fn first(txn: &mut Txn<'_>, record: &DedupRecord, found: Option<StoredMessage>) -> Result<First, Fault> {
    let now = txn.header.cluster_ms;
    let Some(StoredMessage { place, message, status, .. }) = found else {
        return Ok(match Ended::of(record)? {
            Ended::Acked => First::Acked(Empty {}),
            Ended::DeadLettered | Ended::Dropped => First::Dropped(Empty {}),
            Ended::Expired => First::Expired(Empty {}),
        });
    };
    if let Some(dead) = message.dead_letter {
        let queue = txn.existing_queue(place.queue)?.config.name.name.clone();
        let reason = u32::try_from(dead.reason).unwrap_or_default();
        return Ok(First::DeadLettered(FirstDead { queue, reason }));
    }
    Ok(match status {
        MessageState::Leased => First::Leased(Empty {}),
        // Its timer has not fired yet, but it will never be delivered.
        MessageState::Ready | MessageState::Delayed | MessageState::Blocked if message.is_expired(now) => {
            First::Expired(Empty {})
        }
        MessageState::Ready => First::Ready(Empty {}),
        MessageState::Delayed => First::Delayed(Empty {}),
        MessageState::Blocked => First::Blocked(Empty {}),
    })
}

/// The record of a dedup id, which may be free.
pub(crate) fn stored(txn: &Txn<'_>, queue: QueueId, id: &str) -> Result<Option<DedupRecord>, Fault> {
    txn.record("a dedup id", &keys::dedup(queue, id))
}

/// When the window of an id ends that this queue gets now.
fn window_end(txn: &mut Txn<'_>, queue: QueueId) -> Result<u64, Fault> {
    let window_ms = txn.existing_queue(queue)?.config.dedup_window_ms();
    Ok(txn.header.cluster_ms.saturating_add(window_ms))
}

/// What a new message of this queue keeps as the end of its id's window; 0: nothing.
pub(crate) fn known_end(txn: &mut Txn<'_>, queue: QueueId) -> Result<u64, Fault> {
    if txn.header.has(Feature::LightDedupIds) { window_end(txn, queue) } else { Ok(0) }
}

/// Remembers the dedup id of a message that has just been enqueued at `place`. `is_new`: the id has no record.
pub(crate) fn remember(txn: &mut Txn<'_>, place: Place, id: &str, is_new: bool) -> Result<(), Fault> {
    let (until_ms, is_light) = (window_end(txn, place.queue)?, txn.header.has(Feature::LightDedupIds));
    let queue = txn.queue_mut(place.queue)?;
    if is_new {
        queue.record.dedup_ids = queue.record.dedup_ids.saturating_add(1);
    }
    let record = DedupRecord { place: place.into(), until_ms, is_light, ..DedupRecord::default() };
    txn.put(keys::dedup(place.queue, id), &record);
    if is_light {
        return dedup_timers::add(txn, dedup_timers::timer(place, until_ms), id);
    }
    index::set_timer_for(txn, Timer::DedupWindow { due: until_ms, place }, id.as_bytes().to_vec());
    Ok(())
}

/// The message with this origin has finished: its dedup id is remembered until the window is over.
pub(crate) fn finish(txn: &mut Txn<'_>, id: &str, origin: PlaceRecord, ended: Ended) -> Result<(), Fault> {
    let Some((queue, record)) = of(txn, id, origin)? else { return Ok(()) };
    let ended = if txn.rules == Rules::FirstRelease { Ended::default() } else { ended };
    let record = DedupRecord { finished: true, ended: ended.into(), ..record };
    let is_over = record.over || txn.header.cluster_ms >= record.until_ms;
    if (is_over && !record.has_outcome && !record.is_held_by_dead_letter(txn)) || is_planted(Bug::DedupForgotten) {
        return forget(txn, queue, id);
    }
    txn.put(keys::dedup(queue, id), &record);
    Ok(())
}

/// The outcome of the message with this origin is retained from now on, or no longer.
pub(crate) fn note_outcome(txn: &mut Txn<'_>, id: &str, origin: PlaceRecord, has_outcome: bool) -> Result<(), Fault> {
    let Some((queue, record)) = of(txn, id, origin)? else { return Ok(()) };
    if record.over && !has_outcome {
        return forget(txn, queue, id);
    }
    txn.put(keys::dedup(queue, id), &DedupRecord { finished: true, ended: Ended::Acked.into(), has_outcome, ..record });
    Ok(())
}

/// The message with this origin was cancelled or purged: its dedup id is free.
pub(crate) fn free(txn: &mut Txn<'_>, id: &str, origin: PlaceRecord) -> Result<(), Fault> {
    let Some((queue, record)) = of(txn, id, origin)? else { return Ok(()) };
    match origin.place() {
        Some(place) if record.is_light => dedup_timers::remove(txn, dedup_timers::timer(place, record.until_ms), id)?,
        Some(place) => index::drop_timer(txn, Timer::DedupWindow { due: record.until_ms, place }),
        None => {}
    }
    forget(txn, queue, id)
}

/// The dedup record of the message with this origin, and the queue that holds it. `None`: the queue is deleted, or it
/// has forgotten the id, or it remembers a newer message with the same id.
fn of(txn: &mut Txn<'_>, id: &str, origin: PlaceRecord) -> Result<Option<(QueueId, DedupRecord)>, Fault> {
    let queue = QueueId(origin.queue);
    if txn.queue(queue)?.is_none() {
        return Ok(None);
    }
    let record = stored(txn, queue, id)?.filter(|record| record.place == origin);
    Ok(record.map(|record| (queue, record)))
}

fn forget(txn: &mut Txn<'_>, queue: QueueId, id: &str) -> Result<(), Fault> {
    txn.overlay.delete(keys::dedup(queue, id));
    let record = &mut txn.queue_mut(queue)?.record;
    record.dedup_ids = record.dedup_ids.saturating_sub(1);
    Ok(())
}

/// Whether another message has the dedup id of the message with this origin: in the queue that remembers the id, or in the one to
/// which the message goes. They differ if its queue was deleted and created again, or if it goes elsewhere.
pub(crate) fn is_taken(txn: &mut Txn<'_>, id: &str, origin: PlaceRecord, to: QueueId) -> Result<bool, Fault> {
    for queue in BTreeSet::from([QueueId(origin.queue), to]) {
        if txn.queue(queue)?.is_some() && find(txn, queue, id)?.is_some_and(|record| record.place != origin) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The dead letter with this origin is unfinished again. No newer message has its dedup id.
pub(crate) fn resume(txn: &mut Txn<'_>, id: &str, origin: PlaceRecord) -> Result<(), Fault> {
    let queue = QueueId(origin.queue);
    if txn.queue(queue)?.is_none() {
        return Ok(());
    }
    let known = stored(txn, queue, id)?;
    if known.is_none() {
        let record = &mut txn.queue_mut(queue)?.record;
        record.dedup_ids = record.dedup_ids.saturating_add(1);
    }
    let record = match known.filter(|record| record.place == origin) {
        Some(record) => DedupRecord { finished: false, ended: Ended::default().into(), ..record },
        // The window is over. The id is remembered until the message has finished.
        None => DedupRecord { place: origin, over: true, until_ms: txn.header.cluster_ms, ..DedupRecord::default() },
    };
    txn.put(keys::dedup(queue, id), &record);
    Ok(())
}

/// The timer of a single dedup id has fired.
pub(crate) fn fire(txn: &mut Txn<'_>, origin: Place, id: &str) -> Result<(), Fault> {
    let Some((queue, record)) = of(txn, id, PlaceRecord::from(origin))? else { return Ok(()) };
    end_window(txn, queue, id, record)
}

/// A shared timer has fired. An id may belong to a newer message by now, whose window ends at another time.
pub(crate) fn fire_all(txn: &mut Txn<'_>, queue: QueueId, due: u64, ids: &[String]) -> Result<(), Fault> {
    if txn.queue(queue)?.is_none() {
        return Ok(());
    }
    for id in ids {
        if let Some(record) = stored(txn, queue, id)?.filter(|record| record.until_ms == due) {
            end_window(txn, queue, id, record)?;
        }
    }
    Ok(())
}

/// The window of a dedup id is over. Its record is deleted, unless it still leads to a message or an outcome.
fn end_window(txn: &mut Txn<'_>, queue: QueueId, id: &str, record: DedupRecord) -> Result<(), Fault> {
    if !record.has_outcome
        && unless_free(txn, queue, Some(record))?
            .is_none_or(|known| known.finished && !known.is_held_by_dead_letter(txn))
    {
        return forget(txn, queue, id);
    }
    txn.put(keys::dedup(queue, id), &DedupRecord { over: true, ..record });
    Ok(())
}
