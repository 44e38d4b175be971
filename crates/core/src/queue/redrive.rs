//! Redrive: takes dead letters back to their queues, or discards them, a bounded number with each tick. `run` goes on with a redrive,
//! and `decision` says what becomes of one dead letter.

pub(crate) mod decision;
pub(crate) mod info;
pub(crate) mod run;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher as _;

use siphasher::sip::SipHasher13;

use crate::fault::{Error, Fault};
use crate::ids::{PlaceRecord, QueueId};
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::query::DeadReason;
use crate::queue::enqueue::most;
use crate::queue::message::MessageRecord;
use crate::queue::redrive::decision::Stayed;
use crate::queue::settings::OnGroupFailure;
use crate::queue::{find, index, message};
use crate::refs::QueueRef;
use crate::rejection::{RedriveRef, Rejection, invalid};
use crate::reply::Answered;
use crate::state::Txn;
use crate::time::timer::Timer;

/// Starts a redrive of the dead letters that a queue has now. A queue has one at a time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StartRedrive {
    /// The dead-letter queue.
    #[prost(message, optional, tag = "1")]
    pub queue: Option<QueueRef>,
    /// Which dead letters; absent: all.
    #[prost(message, optional, tag = "2")]
    pub filter: Option<DeadLetterFilter>,
    /// The queue, of the same namespace, to which they go; empty: each to the queue that it came from.
    #[prost(string, tag = "3")]
    pub destination: String,
    /// Whether they are deleted for good, and go nowhere.
    #[prost(bool, tag = "4")]
    pub discard: bool,
    /// Messages a second, up to [`limits::REDRIVE_RATE_MAX`]; 0: as fast as they can be written.
    #[prost(uint32, tag = "5")]
    pub rate: u32,
    /// The most messages; 0: all.
    #[prost(uint64, tag = "6")]
    pub max: u64,
    /// The sequence of the last message that it may take, as a dry run has named it; 0: the last one now.
    #[prost(uint64, tag = "7")]
    pub up_to: u64,
    /// Messages that have come back so often stay; 0: [`limits::REDRIVES_OF_MESSAGE`].
    #[prost(uint32, tag = "8")]
    pub max_redrives: u32,
    /// Why, for the list of redrives.
    #[prost(string, tag = "9")]
    pub reason: String,
    /// Who started it.
    #[prost(string, tag = "10")]
    pub author: String,
}

/// Selects dead letters. A dead letter must match every given field.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeadLetterFilter {
    /// One of these reasons; empty: any.
    #[prost(enumeration = "DeadReason", repeated, tag = "1")]
    pub reasons: Vec<i32>,
    /// This code, as the list of causes names it; empty: any.
    #[prost(string, tag = "2")]
    pub code: String,
    /// These tags.
    #[prost(btree_map = "string, string", tag = "3")]
    pub tags: BTreeMap<String, String>,
    /// Dead-lettered at or before this cluster time, in milliseconds; 0: at any time.
    #[prost(uint64, tag = "4")]
    pub dead_until_ms: u64,
    /// Dead-lettered at or after this cluster time, in milliseconds.
    #[prost(uint64, tag = "5")]
    pub dead_from_ms: u64,
    /// One of these messages, by their ids; empty: any.
    #[prost(message, repeated, tag = "6")]
    pub ids: Vec<PlaceRecord>,
    /// This group; empty: any.
    #[prost(string, tag = "7")]
    pub group: String,
    /// Dead letters of this queue, by its name in the same namespace; empty: of any.
    #[prost(string, tag = "8")]
    pub source: String,
    /// This key in the queue that they came from, or the long value that it is the hash of; absent: any.
    #[prost(string, optional, tag = "9")]
    pub key: Option<String>,
}

/// Ends a redrive early. What it has moved stays where it is.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CancelRedrive {
    /// The dead-letter queue.
    #[prost(message, optional, tag = "1")]
    pub queue: Option<QueueRef>,
}

/// A redrive has started, or was cancelled.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RedriveChanged {
    /// Its number in the queue, from 1.
    #[prost(uint64, tag = "1")]
    pub number: u64,
}

/// The state of a redrive, with the numbers that records hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum RedriveState {
    /// It goes on.
    Running = 0,
    /// It has looked at every dead letter that it may take.
    Completed = 1,
    /// It was cancelled.
    Cancelled = 2,
}

/// A redrive.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RedriveRecord {
    /// What it does.
    #[prost(message, required, tag = "1")]
    pub task: StartRedrive,
    /// Its state.
    #[prost(enumeration = "RedriveState", tag = "2")]
    pub state: i32,
    /// The sequence that it looks at next.
    #[prost(uint64, tag = "3")]
    pub next: u64,
    /// The last sequence that it looks at. It is fixed at the start: a message that dies again is not taken twice.
    #[prost(uint64, tag = "4")]
    pub last: u64,
    /// Messages moved or discarded.
    #[prost(uint64, tag = "5")]
    pub done: u64,
    /// Messages that match, but stay.
    #[prost(message, required, tag = "6")]
    pub stayed: Stayed,
    /// When it started, on cluster time.
    #[prost(uint64, tag = "7")]
    pub started_ms: u64,
    /// When it ended, on cluster time; 0: it is running.
    #[prost(uint64, tag = "8")]
    pub ended_ms: u64,
    /// When it goes on, on cluster time.
    #[prost(uint64, tag = "9")]
    pub due_ms: u64,
    /// Up to this cluster time, in microseconds, its rate is used up.
    #[prost(uint64, tag = "10")]
    pub used_until_us: u64,
    /// The full queue that it waits for.
    #[prost(message, optional, tag = "11")]
    pub waits_for: Option<QueueRef>,
    /// Groups of which a message came back and died again, by the hashes of their names, in order. The messages that followed it stay
    /// dead letters. At most [`limits::REDRIVE_FAILED_GROUPS`].
    #[prost(fixed64, repeated, tag = "12")]
    pub failed_groups: Vec<u64>,
}

impl RedriveRecord {
    /// A message of a group came back and has died again.
    fn note_failed_group(&mut self, group: &str) {
        if let Err(index) = self.failed_groups.binary_search(&hash(group))
            && self.failed_groups.len() < limits::REDRIVE_FAILED_GROUPS
        {
            self.failed_groups.insert(index, hash(group));
        }
    }

    /// Whether a message must stay because it followed a message of its group that has died again. Once too many groups have failed,
    /// all such messages stay: the cause of their failures is not mended.
    fn has_failed_again(&self, message: &MessageRecord) -> bool {
        let follows = message.dead_letter.as_ref().is_some_and(|dead| dead.reason == i32::from(DeadReason::Group));
        follows
            && (self.failed_groups.len() >= limits::REDRIVE_FAILED_GROUPS
                || self.failed_groups.binary_search(&hash(&message.group)).is_ok())
    }
}

fn hash(group: &str) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write(group.as_bytes());
    hasher.finish()
}

/// A message of `queue` has failed for good. If it had come back in a redrive that is still running, and its group follows it, the
/// redrive must leave the rest of the group.
pub(crate) fn failed_again(txn: &mut Txn<'_>, queue: QueueId, message: &MessageRecord) -> Result<(), Fault> {
    let from = QueueId(message.redriven_from);
    let Some(group) = message.ordered_group().filter(|_| message.redriven_from != 0) else { return Ok(()) };
    if super::group::on_failure(txn, queue)? != OnGroupFailure::DeadLetterGroup {
        return Ok(());
    }
    let Some(record) = txn.queue(from)?.map(|queue| &queue.record).filter(|record| record.redriving) else {
        return Ok(());
    };
    let key = keys::redrive(from, record.last_redrive);
    let mut redrive: RedriveRecord = txn.existing("a redrive", &key)?;
    redrive.note_failed_group(group);
    txn.put(key, &redrive);
    Ok(())
}

/// The key of the nth redrive of a queue.
pub(crate) fn redrive_key(queue: QueueId, number: u64) -> Key {
    Builder::new(Tag::Redrive).number(queue.0).number(number).0
}

/// Carries out a `StartRedrive`.
pub(crate) fn start(txn: &mut Txn<'_>, command: &StartRedrive) -> Result<Answered, Error> {
    let (queue, first, last) = plan(txn, command)?;
    let now = txn.header.cluster_ms;
    let record = &mut txn.queue_mut(queue)?.record;
    if record.redriving {
        let number = record.last_redrive;
        return Err(
            Rejection::RedriveRunning(RedriveRef { queue: command.queue.clone().unwrap_or_default(), number }).into()
        );
    }
    let number = record.last_redrive.saturating_add(1);
    (record.last_redrive, record.redriving) = (number, true);
    if let Some(oldest) = number.checked_sub(limits::REDRIVES) {
        txn.overlay.delete(keys::redrive(queue, oldest));
    }
    let due_ms = now.saturating_add(1);
    let redrive = RedriveRecord {
        task: command.clone(),
        next: first,
        last,
        started_ms: now,
        due_ms,
        used_until_us: now.saturating_mul(1_000),
        ..RedriveRecord::default()
    };
    txn.put(keys::redrive(queue, number), &redrive);
    index::set_timer(txn, Timer::Redrive { due: due_ms, queue });
    Ok(Answered::RedriveStarted(RedriveChanged { number }))
}

/// Checks a redrive. Returns its queue, and the first and the last sequence that it looks at.
pub(crate) fn plan(txn: &mut Txn<'_>, command: &StartRedrive) -> Result<(QueueId, u64, u64), Error> {
    check(command)?;
    let queue = find(txn, command.queue.as_ref())?;
    if !command.destination.is_empty() {
        let name = QueueRef { name: command.destination.clone(), ..command.queue.clone().unwrap_or_default() };
        if find(txn, Some(&name))? == queue {
            return Err(invalid("destination", "expected another queue, but it is the dead-letter queue itself").into());
        }
    }
    let record = &txn.existing_queue(queue)?.record;
    let newest = if command.up_to == 0 { record.last_sequence } else { command.up_to.min(record.last_sequence) };
    let ids = command.filter.as_ref().map(|filter| filter.ids.as_slice()).unwrap_or_default();
    if ids.is_empty() {
        return Ok((queue, 1, newest));
    }
    let mut sequences = BTreeSet::new();
    for id in ids {
        let origin = id.place().ok_or_else(|| invalid("filter.ids", "expected message ids that a server made"))?;
        let found = message::find_by_origin(txn, origin)?.filter(|found| found.place.queue == queue);
        sequences.extend(found.map(|found| found.place.sequence));
    }
    // Without any, the range is empty.
    let (first, last) = (sequences.first().copied().unwrap_or(1), sequences.last().copied().unwrap_or(0));
    Ok((queue, first, last.min(newest)))
}

fn check(command: &StartRedrive) -> Result<(), Error> {
    if command.rate > limits::REDRIVE_RATE_MAX {
        let reason = format!("expected at most {} a second, but got {}", limits::REDRIVE_RATE_MAX, command.rate);
        return Err(invalid("rate", reason).into());
    }
    if command.discard && !command.destination.is_empty() {
        let reason = format!("expected none, but got {:?}: discarded messages go nowhere", command.destination);
        return Err(invalid("destination", reason).into());
    }
    let all = DeadLetterFilter::default();
    let filter = command.filter.as_ref().unwrap_or(&all);
    if filter.ids.len() > limits::REDRIVE_IDS {
        let reason = format!("expected at most {}, but got {}", limits::REDRIVE_IDS, filter.ids.len());
        return Err(invalid("filter.ids", reason).into());
    }
    if filter.tags.len() > limits::TAGS {
        let reason = format!("expected at most {}, but got {}", limits::TAGS, filter.tags.len());
        return Err(invalid("filter.tags", reason).into());
    }
    let longest_tag = filter.tags.iter().flat_map(|(name, value)| [name.len(), value.len()]).max().unwrap_or_default();
    most("filter.tags", limits::TAG_BYTES, longest_tag)?;
    most("filter.code", limits::FIELD_BYTES, filter.code.len())?;
    most("filter.group", limits::ID_BYTES, filter.group.len())?;
    most("filter.source_queue", limits::NAME_BYTES, filter.source.len())?;
    most("filter.key", limits::HEADERS_BYTES, filter.key().len())?;
    most("reason", limits::NOTE_BYTES, command.reason.len())?;
    most("author", limits::NOTE_BYTES, command.author.len())?;
    Ok(())
}

/// Carries out a `CancelRedrive`.
pub(crate) fn cancel(txn: &mut Txn<'_>, command: &CancelRedrive) -> Result<Answered, Error> {
    let queue = find(txn, command.queue.as_ref())?;
    let record = &txn.existing_queue(queue)?.record;
    let number = record.last_redrive;
    if !record.redriving {
        return Err(Rejection::RedriveNotFound(command.queue.clone().unwrap_or_default()).into());
    }
    let key = keys::redrive(queue, number);
    let mut redrive: RedriveRecord = txn.existing("a redrive", &key)?;
    redrive.end(txn, queue, RedriveState::Cancelled)?;
    txn.put(key, &redrive);
    Ok(Answered::RedriveCancelled(RedriveChanged { number }))
}
