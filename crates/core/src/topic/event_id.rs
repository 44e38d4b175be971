//! Event ids: a topic remembers the ids of its events, so that an event that is published twice is copied once. An id lasts
//! for the topic's window, and then as long as a copy exists, also as a dead letter.

use crate::fault::Fault;
use crate::feature::Feature;
use crate::ids::PlaceRecord;
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::queue::{index, message};
use crate::state::Txn;
use crate::time::timer::Timer;
use crate::topic::{TopicRecord, counters};

/// A remembered event id.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct EventIdRecord {
    /// The event's number in its topic, from 1.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// When its timer fires, on cluster time.
    #[prost(uint64, tag = "2")]
    pub until_ms: u64,
    /// How many copies were made.
    #[prost(uint32, tag = "3")]
    pub copies: u32,
    /// The ids of those copies, from format 13.
    #[prost(message, repeated, tag = "4")]
    pub origins: Vec<PlaceRecord>,
    /// Whether the window is over.
    #[prost(bool, tag = "5")]
    pub is_over: bool,
}

impl EventIdRecord {
    fn has_copy(&self, txn: &mut Txn<'_>, key: &[u8]) -> Result<bool, Fault> {
        for origin in &self.origins {
            if message::find_by_origin(txn, message::place(origin, key)?)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

pub(crate) fn event_id_key(topic: u64, id: &str) -> Key {
    Builder::new(Tag::EventId).number(topic).text(id).0
}

/// The record of an event id, unless the id is free.
pub(crate) fn find(txn: &mut Txn<'_>, topic: u64, id: &str) -> Result<Option<EventIdRecord>, Fault> {
    let key = keys::event_id(topic, id);
    let Some(record) = txn.record::<EventIdRecord>("an event id", &key)? else { return Ok(None) };
    let is_in_window = !record.is_over && txn.header.cluster_ms < record.until_ms;
    Ok((is_in_window || record.has_copy(txn, &key)?).then_some(record))
}

/// Remembers the id of the event that was published last.
pub(crate) fn remember(
    txn: &mut Txn<'_>,
    topic: &TopicRecord,
    id: &str,
    copies: u32,
    origins: Vec<PlaceRecord>,
) -> Result<(), Fault> {
    let key = keys::event_id(topic.id, id);
    // The window of an earlier event with this id may be over, and its timer not fired yet.
    let is_new = txn.overlay.get(&key)?.is_none();
    let until_ms = txn.header.cluster_ms.saturating_add(topic.dedup_window_ms);
    let mut number = 0;
    counters::change(txn, topic.id, |counters| {
        number = counters.published;
        counters.event_ids = counters.event_ids.saturating_add(is_new.into());
    })?;
    let origins = if txn.header.has(Feature::LastingDedupIds) { origins } else { Vec::new() };
    txn.put(key, &EventIdRecord { number, until_ms, copies, origins, is_over: false });
    index::set_timer_for(txn, Timer::EventId { due: until_ms, topic: topic.id, number }, id.as_bytes().to_vec());
    Ok(())
}

/// The timer of an event id has fired. The id is forgotten, unless a newer event has it, or a copy is left.
pub(crate) fn fire(txn: &mut Txn<'_>, topic: u64, number: u64, id: &str) -> Result<(), Fault> {
    let key = keys::event_id(topic, id);
    let record: Option<EventIdRecord> = txn.record("an event id", &key)?;
    let Some(record) = record.filter(|record| record.number == number) else { return Ok(()) };
    if record.has_copy(txn, &key)? {
        let until_ms = txn.header.cluster_ms.saturating_add(limits::EVENT_ID_RECHECK_MS);
        txn.put(key, &EventIdRecord { until_ms, is_over: true, ..record });
        index::set_timer_for(txn, Timer::EventId { due: until_ms, topic, number }, id.as_bytes().to_vec());
        return Ok(());
    }
    txn.overlay.delete(key);
    counters::change(txn, topic, |counters| counters.event_ids = counters.event_ids.saturating_sub(1))
}
