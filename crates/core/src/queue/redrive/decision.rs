//! What becomes of one dead letter in a redrive.

use crate::fault::{Fault, broken};
use crate::ids::{Place, QueueId};
use crate::query::MessageState;
use crate::query::answer::content;
use crate::queue::dead_letter::DeadLetterRecord;
use crate::queue::dedup;
use crate::queue::key::source::{key_of, of_dead_letter};
use crate::queue::message::{MessageRecord, StoredMessage};
use crate::queue::redrive::{DeadLetterFilter, StartRedrive};
use crate::refs::QueueRef;
use crate::state::Txn;
use crate::{keys, limits};

/// What becomes of a dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision {
    /// It goes to this queue.
    Goes(QueueId),
    /// It is deleted.
    Discarded,
    /// It stays.
    Stays(Obstacle),
}

/// Why a dead letter stays.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Leased,
    QueueMissing,
    QueueClosed,
    Superseded,
    RedrivenTooOften,
    GroupFailed,
    TooLarge,
}

/// How many dead letters match a redrive, but stay.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Stayed {
    /// A worker has received them.
    #[prost(uint64, tag = "1")]
    pub leased: u64,
    /// Their queue does not exist. A redrive creates none.
    #[prost(uint64, tag = "2")]
    pub queue_missing: u64,
    /// Their queue is closed.
    #[prost(uint64, tag = "3")]
    pub queue_closed: u64,
    /// A newer message has their dedup id: the producer has sent the work again.
    #[prost(uint64, tag = "4")]
    pub superseded: u64,
    /// They have come back too often already.
    #[prost(uint64, tag = "5")]
    pub redriven_too_often: u64,
    /// They had followed a failed message of their group, which came back in this redrive and failed again.
    #[prost(uint64, tag = "6")]
    pub group_failed: u64,
    /// They are larger than `max_bytes` of their queue, so they would wait for ever.
    #[prost(uint64, tag = "7")]
    pub too_large: u64,
}

impl Stayed {
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            leased: self.leased.saturating_add(other.leased),
            queue_missing: self.queue_missing.saturating_add(other.queue_missing),
            queue_closed: self.queue_closed.saturating_add(other.queue_closed),
            superseded: self.superseded.saturating_add(other.superseded),
            redriven_too_often: self.redriven_too_often.saturating_add(other.redriven_too_often),
            group_failed: self.group_failed.saturating_add(other.group_failed),
            too_large: self.too_large.saturating_add(other.too_large),
        }
    }

    pub(crate) fn count(&mut self, why: Obstacle) {
        let counter = match why {
            Obstacle::Leased => &mut self.leased,
            Obstacle::QueueMissing => &mut self.queue_missing,
            Obstacle::QueueClosed => &mut self.queue_closed,
            Obstacle::Superseded => &mut self.superseded,
            Obstacle::RedrivenTooOften => &mut self.redriven_too_often,
            Obstacle::GroupFailed => &mut self.group_failed,
            Obstacle::TooLarge => &mut self.too_large,
        };
        *counter = counter.saturating_add(1);
    }
}

/// Decides on a dead letter that matches the filter. Whether its queue is full is not asked here: the redrive waits for that.
pub(crate) fn of(txn: &mut Txn<'_>, task: &StartRedrive, found: &StoredMessage) -> Result<Decision, Fault> {
    let message = &found.message;
    let missing = || broken("a dead letter", &keys::message(found.place), "it is none");
    let dead = message.dead_letter.as_ref().ok_or_else(missing)?;
    if found.status == MessageState::Leased {
        return Ok(Decision::Stays(Obstacle::Leased));
    }
    if task.discard {
        return Ok(Decision::Discarded);
    }
    let most = if task.max_redrives == 0 { limits::REDRIVES_OF_MESSAGE } else { task.max_redrives };
    if message.redrives >= most {
        return Ok(Decision::Stays(Obstacle::RedrivenTooOften));
    }
    let to = match task.destination.as_str() {
        "" => dead.source.clone(),
        name => QueueRef { namespace: dead.source.namespace.clone(), name: name.to_owned() },
    };
    let Some(queue) = txn.queue_id(&to)? else { return Ok(Decision::Stays(Obstacle::QueueMissing)) };
    let config = &txn.existing_queue(queue)?.config;
    if config.closed {
        return Ok(Decision::Stays(Obstacle::QueueClosed));
    }
    if dead.blocks != queue.0 && config.settings.max_bytes.is_some_and(|most| most > 0 && message.size > most) {
        return Ok(Decision::Stays(Obstacle::TooLarge));
    }
    if !message.dedup_id.is_empty() && dedup::is_taken(txn, &message.dedup_id, message.origin_or(found.place), queue)? {
        return Ok(Decision::Stays(Obstacle::Superseded));
    }
    Ok(Decision::Goes(queue))
}

impl DeadLetterFilter {
    /// Whether a dead letter matches.
    pub(crate) fn admits(
        &self,
        txn: &mut Txn<'_>,
        place: Place,
        message: &MessageRecord,
        dead: &DeadLetterRecord,
    ) -> Result<bool, Fault> {
        let matches = (self.reasons.is_empty() || self.reasons.contains(&dead.reason))
            && (self.code.is_empty() || self.code == dead.code || self.code == dead.counted_as())
            && (self.dead_until_ms == 0 || dead.at_ms <= self.dead_until_ms)
            && dead.at_ms >= self.dead_from_ms
            && (self.group.is_empty() || self.group == message.group)
            && (self.source.is_empty() || self.source == dead.source.name)
            && (self.ids.is_empty() || self.ids.contains(&message.origin_or(place)))
            && (self.key.is_none() || self.key.as_deref().map(key_of) == of_dead_letter(txn, message)?);
        if !matches || self.tags.is_empty() {
            return Ok(matches);
        }
        let tags = content(txn, message)?.tags;
        Ok(self.tags.iter().all(|(name, value)| tags.get(name) == Some(value)))
    }
}
