//! Event ids: a topic remembers the ids of its events for a while, so that an event that is published twice is copied
//! once.

use crate::fault::Fault;
use crate::keys::{self, Builder, Key, Tag};
use crate::queue::index;
use crate::state::Txn;
use crate::time::timer::Timer;
use crate::topic::{TopicRecord, counters};

/// A remembered event id.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct EventIdRecord {
    /// The event's number in its topic, from 1.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// When the id is forgotten, on cluster time.
    #[prost(uint64, tag = "2")]
    pub until_ms: u64,
    /// How many copies were made.
    #[prost(uint32, tag = "3")]
    pub copies: u32,
}

pub(crate) fn event_id_key(topic: u64, id: &str) -> Key {
    Builder::new(Tag::EventId).number(topic).text(id).0
}

/// The record of an event id, unless its window is over.
pub(crate) fn find(txn: &Txn<'_>, topic: u64, id: &str) -> Result<Option<EventIdRecord>, Fault> {
    let record: Option<EventIdRecord> = txn.record("an event id", &keys::event_id(topic, id))?;
    Ok(record.filter(|record| txn.header.cluster_ms < record.until_ms))
}

/// Remembers the id of the event that was published last.
pub(crate) fn remember(txn: &mut Txn<'_>, topic: &TopicRecord, id: &str, copies: u32) -> Result<(), Fault> {
    let key = keys::event_id(topic.id, id);
    // The window of an earlier event with this id may be over, and its timer not fired yet.
    let is_new = txn.overlay.get(&key)?.is_none();
    let until_ms = txn.header.cluster_ms.saturating_add(topic.dedup_window_ms);
    let mut number = 0;
    counters::change(txn, topic.id, |counters| {
        number = counters.published;
        counters.event_ids = counters.event_ids.saturating_add(is_new.into());
    })?;
    txn.put(key, &EventIdRecord { number, until_ms, copies });
    index::set_timer_for(txn, Timer::EventId { due: until_ms, topic: topic.id, number }, id.as_bytes().to_vec());
    Ok(())
}

/// The window of an event id is over: the id is forgotten, unless a newer event has it.
pub(crate) fn fire(txn: &mut Txn<'_>, topic: u64, number: u64, id: &str) -> Result<(), Fault> {
    let key = keys::event_id(topic, id);
    let record: Option<EventIdRecord> = txn.record("an event id", &key)?;
    if record.is_some_and(|record| record.number == number) {
        txn.overlay.delete(key);
        counters::change(txn, topic, |counters| counters.event_ids = counters.event_ids.saturating_sub(1))?;
    }
    Ok(())
}
