//! A message: its content, the record that never changes, the state that does, and its lease.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::fault::{Fault, broken};
use crate::first_release::leftovers;
use crate::ids::{Place, PlaceRecord, QueueId, Space};
use crate::keys::{self, Builder, Key, Tag, rank};
use crate::query::MessageState;
use crate::queue::dead_letter::DeadLetterRecord;
use crate::queue::hold::HoldsRecord;
use crate::queue::lease;
use crate::queue::lease::LeaseRecord;
use crate::queue::retry::RetryPolicy;
use crate::refs::ScheduleRef;
use crate::saga::message::StepOfMessage;
use crate::state::Txn;
use crate::topic::shared_content;
use crate::topic::shared_content::SharedContent;

/// What the producer sends.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Content {
    /// The body.
    #[prost(bytes = "bytes", tag = "1")]
    pub body: Bytes,
    /// The body's media type.
    #[prost(string, tag = "2")]
    pub content_type: String,
    /// The message's type, in the user's words.
    #[prost(string, tag = "3")]
    pub r#type: String,
    /// Tags to search by.
    #[prost(btree_map = "string, string", tag = "4")]
    pub tags: BTreeMap<String, String>,
    /// Headers, passed through.
    #[prost(btree_map = "string, string", tag = "5")]
    pub headers: BTreeMap<String, String>,
    /// Ties a reply to its request.
    #[prost(string, tag = "6")]
    pub correlation_id: String,
    /// Where replies go.
    #[prost(string, tag = "7")]
    pub reply_to: String,
    /// The event that this is a copy of. Only a publish sets it.
    #[prost(message, optional, tag = "40")]
    pub event: Option<EventHeader>,
}

/// What the copy of an event says of the event.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EventHeader {
    /// The name of the topic, which is in the namespace of the copy's queue.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// The publisher's id of the event; empty: none.
    #[prost(string, tag = "2")]
    pub id: String,
    /// The version of the aggregate after the event, as the publisher counts it; 0: none.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// Its sequence number in the topic; 0: the topic had no retention.
    #[prost(uint64, tag = "4")]
    pub sequence: u64,
    /// Whether the event was published before the catch-up or the replay that made this copy. It is not stored with the content,
    /// which all copies share.
    #[prost(bool, tag = "5")]
    pub replayed: bool,
}

impl Content {
    /// The size that counts against `max_bytes`: body, texts, tags and headers.
    pub fn size(&self) -> u64 {
        let texts = [&self.content_type, &self.r#type, &self.correlation_id, &self.reply_to];
        let pairs = self.tags.iter().chain(&self.headers).flat_map(|(name, value)| [name, value]);
        let texts = texts.into_iter().chain(pairs).map(String::len);
        let bytes = texts.fold(self.body.len(), usize::saturating_add);
        u64::try_from(bytes).unwrap_or(u64::MAX)
    }
}

/// A message, as it is stored. It is written once for each queue that the message is in.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct MessageRecord {
    /// When it came to this queue, on cluster time.
    #[prost(uint64, tag = "1")]
    pub enqueued_at_ms: u64,
    /// The size that counts against `max_bytes`.
    #[prost(uint64, tag = "2")]
    pub size: u64,
    /// The id of its body, if that is stored apart; 0: the body is in the content.
    #[prost(uint64, tag = "3")]
    pub body: u64,
    /// Its first place, which is its id, if it has moved.
    #[prost(message, optional, tag = "4")]
    pub origin: Option<PlaceRecord>,
    /// Why it is a dead letter, if it is one.
    #[prost(message, optional, tag = "5")]
    pub dead_letter: Option<DeadLetterRecord>,
    /// Its group; empty: none.
    #[prost(string, tag = "6")]
    pub group: String,
    /// Its position in its group, if it joined at the enqueue; 0: see its state.
    #[prost(uint64, tag = "7")]
    pub position: u64,
    /// Its dedup id, which the queue of its enqueue remembers; empty: none.
    #[prost(string, tag = "8")]
    pub dedup_id: String,
    /// When it expires, on cluster time; 0: never.
    #[prost(uint64, tag = "9")]
    pub expires_at_ms: u64,
    /// Its own retry policy.
    #[prost(message, optional, tag = "10")]
    pub retry: Option<RetryPolicy>,
    /// Its own dead-letter queue; empty: the queue's.
    #[prost(string, tag = "11")]
    pub dead_letter_queue: String,
    /// Where the content is, if this is a copy of an event. Then `content` is empty.
    #[prost(message, optional, tag = "12")]
    pub shared: Option<SharedContent>,
    /// To which saga it belongs. Then its body is the input of that saga, and `content` is empty.
    #[prost(message, optional, tag = "13")]
    pub saga: Option<StepOfMessage>,
    /// The schedule of which it is a run.
    #[prost(message, optional, tag = "14")]
    pub schedule: Option<ScheduleRef>,
    /// An encoded [`Content`], decoded only to show or deliver the message.
    #[prost(bytes = "bytes", tag = "15")]
    pub content: Bytes,
    /// How often it has come back from a dead-letter queue.
    #[prost(uint32, tag = "16")]
    pub redrives: u32,
    /// The id of the dead-letter queue from which it last came back; 0: it never did, or it is a dead letter again.
    #[prost(uint64, tag = "18")]
    pub redriven_from: u64,
    /// Its position in its group when it first became a dead letter, by which a redrive orders the group; 0: it had none.
    #[prost(uint64, tag = "19")]
    pub first_position: u64,
    /// When it came to its first queue, on cluster time; 0: it has never moved, or did so in an older format.
    #[prost(uint64, tag = "20")]
    pub first_enqueued_at_ms: u64,
    /// Its key in this queue, if its state is `keyed`.
    #[prost(string, tag = "21")]
    pub key: String,
    /// The state of a new, ready message with a key, until it has a [`StateRecord`] of its own. Most never get one.
    #[prost(message, optional, boxed, tag = "22")]
    pub first_state: Option<Box<StateRecord>>,
    /// The [rank](crate::queue::step_order) of a saga's step or undo.
    #[prost(uint32, optional, tag = "23")]
    pub rank: Option<u32>,
    /// Until when its dedup id is remembered anyway, on cluster time; 0: only the id's record knows.
    #[prost(uint64, tag = "24")]
    pub dedup_until_ms: u64,
}

/// What changes of a message. A message that was never returned, delayed, blocked or moved has none.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct StateRecord {
    /// Leases ever granted.
    #[prost(uint32, tag = "1")]
    pub receive_count: u32,
    /// Failures counted in the window.
    #[prost(uint32, tag = "2")]
    pub failures: u32,
    /// When the window opened, on cluster time, plus the backoffs since then.
    #[prost(uint64, tag = "3")]
    pub window_ms: u64,
    /// How many of its last leases expired in a row.
    #[prost(uint32, tag = "4")]
    pub expiries: u32,
    /// Delayed: when it is ready, on cluster time.
    #[prost(uint64, optional, tag = "5")]
    pub due_ms: Option<u64>,
    /// In the returned lane: its number there.
    #[prost(uint64, optional, tag = "6")]
    pub return_number: Option<u64>,
    /// Failures ever recorded.
    #[prost(uint64, tag = "7")]
    pub history: u64,
    /// [`Place::space_priority`] of its place.
    #[prost(uint32, tag = "8")]
    pub space_priority: u32,
    /// Its position in its group, if it joined after the enqueue.
    #[prost(uint64, tag = "9")]
    pub position: u64,
    /// Whether it is queued behind the head of its group.
    #[prost(bool, tag = "10")]
    pub blocked: bool,
    /// Rescheduled while it was blocked: the earliest time at which it is ready, on cluster time.
    #[prost(uint64, tag = "11")]
    pub not_before_ms: u64,
    /// The number of its [`DelayedHeadRecord`](crate::queue::group::DelayedHeadRecord), if it has one.
    #[prost(uint64, tag = "12")]
    pub delayed_head: u64,
    /// Whether it has a group.
    #[prost(bool, tag = "13")]
    pub grouped: bool,
    // 14: causes of dead letters.
    /// How often it was held since its last other outcome; absent: it was not.
    #[prost(message, optional, tag = "15")]
    pub holds: Option<HoldsRecord>,
    /// Whether it has a [`ReportRecord`](crate::queue::report::ReportRecord).
    #[prost(bool, tag = "16")]
    pub has_report: bool,
    /// Whether a key counts it.
    #[prost(bool, tag = "17")]
    pub keyed: bool,
    /// Ready, with a key: the number of its entry in a [lane of that key](crate::queue::key::lanes).
    #[prost(uint64, tag = "18")]
    pub key_entry: u64,
    /// Whether that lane is the fresh one.
    #[prost(bool, tag = "19")]
    pub fresh_in_key: bool,
    /// In the returned lane: whether it ranked above its queue when it joined.
    #[prost(bool, tag = "20")]
    pub is_later_step: bool,
    /// How many of its leases no worker has seen.
    #[prost(uint32, tag = "21")]
    pub unseen: u32,
}

impl StateRecord {
    /// Whether its message has a group that it has not joined yet, because it is delayed.
    pub(crate) fn is_before_its_group(&self) -> bool {
        self.grouped && self.position == 0 && self.due_ms.is_some()
    }
}

/// The key of the message at a place.
pub(crate) fn message_key(place: Place) -> Key {
    match place.space {
        Space::Fresh => fresh_key(place.queue, place.priority, place.sequence),
        Space::Deferred => deferred_key(place.queue, place.sequence),
    }
}

/// The key of a message that was ready at its enqueue: its place in the fresh lane.
pub(crate) fn fresh_key(queue: QueueId, priority: u8, sequence: u64) -> Key {
    Builder::new(Tag::FreshMessage).number(queue.0).byte(rank(priority)).number(sequence).0
}

/// The key of a message that was delayed or blocked at its enqueue, or has a key.
pub(crate) fn deferred_key(queue: QueueId, sequence: u64) -> Key {
    Builder::new(Tag::DeferredMessage).number(queue.0).number(sequence).0
}

pub(crate) fn state_key(queue: QueueId, sequence: u64) -> Key {
    Builder::new(Tag::MessageState).number(queue.0).number(sequence).0
}

/// The key of the present place of a message that has moved, by its origin.
pub(crate) fn moved_key(queue: QueueId, sequence: u64) -> Key {
    Builder::new(Tag::MovedMessage).number(queue.0).number(sequence).0
}

/// The key of a large body.
pub(crate) fn body_key(id: u64) -> Key {
    Builder::new(Tag::Body).number(id).0
}

/// A message that is on a queue, with all its records.
#[derive(Debug, Clone)]
pub(crate) struct StoredMessage {
    /// Where it is.
    pub place: Place,
    /// Its record.
    pub message: MessageRecord,
    /// What has changed of it.
    pub state: Option<StateRecord>,
    /// Its lease. It may have expired, as long as no entry has ended it.
    pub lease: Option<LeaseRecord>,
    /// What follows from these records: whether it is ready, delayed, blocked or leased.
    pub status: MessageState,
}

impl StoredMessage {
    /// Its position in its group; 0: it has not joined one.
    pub(crate) fn position(&self) -> u64 {
        position(&self.message, self.state.as_ref())
    }

    /// When it is ready, if it is delayed.
    pub(crate) fn due(&self) -> Option<u64> {
        self.state.and_then(|state| state.due_ms).filter(|_| self.status == MessageState::Delayed)
    }

    /// The earliest time at which it is ready, if it is blocked and has a time of its own.
    pub(crate) fn not_before(&self) -> Option<u64> {
        self.state.map(|state| state.not_before_ms).filter(|at| *at != 0 && self.status == MessageState::Blocked)
    }

    /// Its key; `None`: it has none.
    pub(crate) fn key(&self) -> Option<&str> {
        self.state.is_some_and(|state| state.keyed).then_some(&self.message.key)
    }

    /// Whether a worker has reported a progress or a stack trace.
    pub(crate) fn has_report(&self) -> bool {
        self.state.is_some_and(|state| state.has_report)
    }

    /// Failures ever recorded.
    pub(crate) fn history(&self) -> u64 {
        self.state.map_or(0, |state| state.history)
    }
}

/// A message's position in its group; 0: it has not joined one.
pub(crate) fn position(message: &MessageRecord, state: Option<&StateRecord>) -> u64 {
    state.map(|state| state.position).filter(|position| *position != 0).unwrap_or(message.position)
}

impl MessageRecord {
    /// Its id: its origin, or `place` if it has never moved.
    pub(crate) fn origin_or(&self, place: Place) -> PlaceRecord {
        self.origin.unwrap_or_else(|| PlaceRecord::from(place))
    }

    /// The group whose order it keeps. A dead letter keeps none: it can be received whatever becomes of the others. It
    /// remembers its group for the day when it goes back to its queue.
    pub(crate) fn ordered_group(&self) -> Option<&str> {
        (!self.group.is_empty() && self.dead_letter.is_none()).then_some(self.group.as_str())
    }

    /// Its state: the stored one, or else the one that it began with.
    pub(crate) fn state(&self, stored: Option<StateRecord>, is_leased: bool) -> Option<StateRecord> {
        let first = self.first_state.as_deref();
        stored.or_else(|| {
            first.map(|first| StateRecord { return_number: first.return_number.filter(|_| !is_leased), ..*first })
        })
    }

    /// The retry policy of its own that is in force. A dead letter has none: it keeps its policy for its way back.
    pub(crate) fn own_retry(&self) -> Option<RetryPolicy> {
        self.retry.filter(|_| self.dead_letter.is_none())
    }

    /// Whether the end of its lease must read this record: the lease does not copy everything.
    pub(crate) fn needs_record(&self) -> bool {
        let blocks = self.dead_letter.as_ref().is_some_and(|dead| dead.blocks != 0);
        let policy = self.retry.is_some() || !self.dead_letter_queue.is_empty();
        let (shares, of_saga, of_schedule) = (self.shared.is_some(), self.saga.is_some(), self.schedule.is_some());
        self.ordered_group().is_some()
            || !self.dedup_id.is_empty()
            || self.expires_at_ms != 0
            || policy
            || blocks
            || shares
            || of_saga
            || of_schedule
    }

    /// Whether its time to live is over.
    pub(crate) fn is_expired(&self, now: u64) -> bool {
        self.expires_at_ms != 0 && now >= self.expires_at_ms
    }
}

/// [`MessageRecord::ordered_group`], with the dead letters that the first release has put in order.
pub(crate) fn ordered_group<'m>(txn: &Txn<'_>, message: &'m MessageRecord) -> Option<&'m str> {
    message.ordered_group().or_else(|| leftovers::group_of_dead_letter(txn, message))
}

/// [`MessageRecord::needs_record`], with these dead letters.
pub(crate) fn needs_record(txn: &Txn<'_>, message: &MessageRecord) -> bool {
    message.needs_record() || leftovers::group_of_dead_letter(txn, message).is_some()
}

/// The message at a place; `None`: there is none, or it was purged.
pub(crate) fn find_at(txn: &mut Txn<'_>, place: Place) -> Result<Option<StoredMessage>, Fault> {
    let Some(purged_below) = txn.queue(place.queue)?.map(|queue| queue.record.purged_below) else { return Ok(None) };
    let Some(message) = txn.record::<MessageRecord>("a message", &keys::message(place))? else { return Ok(None) };
    let lease = lease::find(txn, place.queue, place.sequence)?;
    if lease.is_none() && place.sequence < purged_below {
        return Ok(None);
    }
    let state =
        message.state(txn.record("a message's state", &keys::state(place.queue, place.sequence))?, lease.is_some());
    // The key of a deferred message does not hold its priority; its state does.
    if state.is_some_and(|state| state.space_priority != u32::from(place.space_priority())) {
        return Ok(None);
    }
    let status = match (&lease, state) {
        (Some(_), _) => MessageState::Leased,
        (None, Some(state)) if state.blocked => MessageState::Blocked,
        (None, Some(state)) if state.due_ms.is_some() => MessageState::Delayed,
        (None, Some(_) | None) => MessageState::Ready,
    };
    Ok(Some(StoredMessage { place, message, state, lease, status }))
}

/// The message with this origin, wherever it is now.
pub(crate) fn find_by_origin(txn: &mut Txn<'_>, origin: Place) -> Result<Option<StoredMessage>, Fault> {
    let key = keys::moved(origin.queue, origin.sequence);
    let now_at = match txn.record::<PlaceRecord>("where a message is now", &key)? {
        Some(moved) => place(&moved, &key)?,
        None => origin,
    };
    // The place may belong to another message, which moved there.
    Ok(find_at(txn, now_at)?.filter(|found| found.message.origin_or(now_at) == PlaceRecord::from(origin)))
}

/// The place in a record that is stored under `key`.
pub(crate) fn place(record: &PlaceRecord, key: &[u8]) -> Result<Place, Fault> {
    let invalid = || broken("a place", key, format!("its space and priority are {}", record.space_priority));
    record.place().ok_or_else(invalid)
}

/// Deletes what is stored apart of a message that has ended: its large body, or its part in the content of an event.
pub(crate) fn delete_content(txn: &mut Txn<'_>, body: u64, shared: Option<SharedContent>) -> Result<(), Fault> {
    if body != 0 {
        txn.overlay.delete(keys::body(body));
    }
    match shared {
        Some(shared) => shared_content::release(txn, shared),
        None => Ok(()),
    }
}

/// Whether a message of `queue` was purged. A leased one is not.
pub(crate) fn is_purged_away(txn: &mut Txn<'_>, queue: QueueId, sequence: u64) -> Result<bool, Fault> {
    let below = txn.queue(queue)?.is_none_or(|queue| sequence < queue.record.purged_below);
    Ok(below && lease::find(txn, queue, sequence)?.is_none())
}
