//! `DeleteTopic`: its subscriptions end. Their queues stay, with the copies that they hold. Later ticks remove the events
//! that it has kept.

use crate::fault::Error;
use crate::keys::{self, Builder, Tag};
use crate::refs::TopicRef;
use crate::reply::Answered;
use crate::state::Txn;
use crate::topic::{self, retention, subscription};

/// Deletes a topic.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteTopic {
    /// Its name.
    #[prost(message, optional, tag = "1")]
    pub topic: Option<TopicRef>,
}

/// A topic was deleted.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TopicDeleted {
    /// How many subscriptions it had.
    #[prost(uint32, tag = "1")]
    pub subscriptions: u32,
}

/// Carries out a `DeleteTopic`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &DeleteTopic) -> Result<Answered, Error> {
    let (name, mut record) = topic::find(txn, command.topic.as_ref())?;
    retention::end(txn, &mut record)?;
    for subscription in &record.subscriptions {
        subscription::forget_topic(txn, subscription.queue(), &name.name)?;
    }
    txn.overlay.delete(keys::topic(&name.namespace, &name.name));
    txn.overlay.delete(keys::topic_counters(record.id));
    // Their timers fire later, and find nothing to do.
    let (from, to) = keys::prefix(&Builder::new(Tag::EventId).number(record.id).0);
    txn.overlay.delete_range(from, to);
    txn.header.topics = txn.header.topics.saturating_sub(1);
    let subscriptions = u32::try_from(record.subscriptions.len()).unwrap_or(u32::MAX);
    Ok(Answered::TopicDeleted(TopicDeleted { subscriptions }))
}
