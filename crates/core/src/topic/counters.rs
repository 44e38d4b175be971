//! What a topic has counted.

use crate::fault::Fault;
use crate::keys::{self, Builder, Key, Tag};
use crate::state::Txn;

/// A topic's counters. An entry that touches the topic writes them once.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct TopicCounters {
    /// Events ever published, duplicates aside. This is also the number of the last one.
    #[prost(uint64, tag = "1")]
    pub published: u64,
    /// Copies ever made of them.
    #[prost(uint64, tag = "2")]
    pub copies: u64,
    /// Events whose id was remembered.
    #[prost(uint64, tag = "3")]
    pub duplicates: u64,
    /// Events refused because the queue of a subscription was full. Those of atomic commits are not among them: a
    /// commit that is refused changes nothing.
    #[prost(uint64, tag = "4")]
    pub refused: u64,
    /// Messages dropped to make room for copies.
    #[prost(uint64, tag = "5")]
    pub shed: u64,
    /// Event ids remembered now.
    #[prost(uint64, tag = "6")]
    pub event_ids: u64,
    /// When the first event was published, on cluster time; 0: there is none, or it is older than the format that notes this.
    #[prost(uint64, tag = "7")]
    pub first_published_ms: u64,
    /// The same for the newest event.
    #[prost(uint64, tag = "8")]
    pub last_published_ms: u64,
}

/// The key of a topic's counters. No key of a topic's name begins like this: no namespace has 0 bytes.
pub(crate) fn topic_counters_key(topic: u64) -> Key {
    Builder::new(Tag::Topic).byte(0).number(topic).0
}

/// The counters of a topic.
pub(crate) fn read(txn: &Txn<'_>, topic: u64) -> Result<TopicCounters, Fault> {
    txn.existing("a topic's counters", &keys::topic_counters(topic))
}

/// Changes the counters of a topic.
pub(crate) fn change(txn: &mut Txn<'_>, topic: u64, change: impl FnOnce(&mut TopicCounters)) -> Result<(), Fault> {
    let mut counters = read(txn, topic)?;
    change(&mut counters);
    txn.put(keys::topic_counters(topic), &counters);
    Ok(())
}
