//! The messages of a saga's steps. They are messages of ordinary queues, but belong to their saga: it alone sends them and
//! takes them away, and their bodies are stored with it.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::fault::{Fault, broken};
use crate::ids::{Place, PlaceRecord, QueueId};
use crate::query::{FailureInfo, MessageState, SagaDelivery, SagaMessage, SagaOutput, answer};
use crate::queue::key::source::{self, Source};
use crate::queue::lanes::LaneKind;
use crate::queue::lease::LeaseRecord;
use crate::queue::message::{Content, MessageRecord, StateRecord, StoredMessage};
use crate::queue::retry::RetryPolicy;
use crate::queue::transition::Cause;
use crate::queue::{bounds, create, enqueue, finish, index, lease, message, step_order};
use crate::records::decode;
use crate::refs::QueueRef;
use crate::rejection::{Rejection, SagaStepRef};
use crate::saga::at::{At, Item};
use crate::saga::input;
use crate::saga::instance::{Instance, OpenStep, SagaRecord};
use crate::saga::items::{self, List};
use crate::saga::parts::Part;
use crate::saga::steps::Steps;
use crate::state::Txn;
use crate::time::Timestamp;
use crate::{keys, limits};

/// To which saga a message belongs, as the message stores it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct StepOfMessage {
    /// The saga's number.
    #[prost(uint64, tag = "1")]
    pub saga: u64,
    /// The step's number.
    #[prost(uint32, tag = "2")]
    pub step: u32,
    /// Whether the step is to be undone.
    #[prost(bool, tag = "3")]
    pub undo: bool,
    /// Whether the saga must hear of its first lease, because it is the pivot.
    #[prost(bool, tag = "4")]
    pub pivot: bool,
    /// The item, if it is an inner step.
    #[prost(message, optional, tag = "5")]
    pub item: Option<Item>,
    /// Whether it only [checks](crate::saga::proof) that the step is still done.
    #[prost(bool, tag = "6")]
    pub check: bool,
    /// Whether the saga must hear of each lease, because a migration has changed the step's queue or undo after an attempt.
    #[prost(bool, tag = "7")]
    pub migrated: bool,
}

/// What a message asks of its worker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    Step,
    Undo,
    Check,
}

impl StepOfMessage {
    /// What its saga has open for it.
    pub(crate) fn open_in<'r>(&self, saga: &'r SagaRecord) -> Option<&'r OpenStep> {
        if self.check { saga.check(self.at()) } else { saga.open(self.at()) }
    }

    /// Whether its numbers may be those of another version: a migration renumbers only the messages that its saga waits for.
    fn may_be_stale(&self, saga: &SagaRecord) -> bool {
        saga.migration.is_some() && self.open_in(saga).is_none()
    }

    /// Which step it is.
    pub(crate) fn at(&self) -> At {
        At { step: self.step, item: self.item }
    }
}

/// Sends the message of a step, its undo or its check. `own_key`: the value at the step's `key`, if it has one.
pub(crate) fn send(
    txn: &mut Txn<'_>,
    saga: &Instance,
    at: At,
    work: Work,
    own_key: Option<&str>,
) -> Result<Place, Fault> {
    let definition = saga.step(at.step)?;
    let (name, rank) = match work {
        Work::Step => (&definition.queue, saga.graph.steps_before(at.step).len()),
        Work::Undo | Work::Check => (&definition.undo, step_order::UNDO_RANK),
    };
    let name = QueueRef { namespace: saga.record.key.namespace.clone(), name: name.clone() };
    let (priority, message) = (saga.record.message_priority(work == Work::Undo), record(txn, saga, at, work)?);
    put(txn, &name, priority, Some(rank), message, |txn, source| match own_key {
        Some(value) => Ok(source::key_of(value)),
        None => {
            Ok(source.key(&Content { headers: headers(txn, saga.number, &saga.record)?, ..Content::default() }, ""))
        }
    })
}

/// The part of such a message that its queue does not decide.
pub(crate) fn record(txn: &Txn<'_>, saga: &Instance, at: At, work: Work) -> Result<MessageRecord, Fault> {
    let At { step, item } = at;
    let (undo, check) = (work == Work::Undo, work == Work::Check);
    let definition = saga.step(step)?;
    let pivot = definition.pivot;
    let size = size(txn, saga, at, undo)?;
    // From the pivot on, and for an undo or a check, the time decides when it is enough, and not the attempts.
    let has_attempts = work == Work::Step && !pivot && !saga.graph.after_pivot().has(at.outer());
    let retry = match definition.retry {
        retry if has_attempts => retry,
        retry => Some(RetryPolicy { max_attempts: Some(0), ..retry.unwrap_or_default() }),
    };
    let migrated = work == Work::Step && saga.record.notes_workers(at);
    Ok(MessageRecord {
        size,
        retry,
        saga: Some(StepOfMessage { saga: saga.number, step, undo, pivot: pivot && !undo, item, check, migrated }),
        ..MessageRecord::default()
    })
}

/// Puts a message on a queue. Nothing stops it: neither bounds, nor a pause, nor that the queue is missing. A message over a
/// bound is counted. Steps and undos have a `rank`. `key` is asked only if the queue has `key_by`.
pub(crate) fn put(
    txn: &mut Txn<'_>,
    queue: &QueueRef,
    priority: u8,
    rank: Option<u32>,
    message: MessageRecord,
    key: impl FnOnce(&Txn<'_>, Source<'_>) -> Result<String, Fault>,
) -> Result<Place, Fault> {
    let id = match txn.queue_id(queue)? {
        Some(id) => id,
        None => create::by_saga(txn, queue)?,
    };
    let queue = txn.queue_mut(id)?;
    if bounds::exceeded_capacity(&queue.config, &queue.record, message.size).is_some() {
        queue.record.over_bound = queue.record.over_bound.saturating_add(1);
    }
    let mut message =
        MessageRecord { enqueued_at_ms: txn.header.cluster_ms, key: source::in_queue(txn, id, key)?, ..message };
    match rank.map_or(Ok(LaneKind::Fresh), |rank| step_order::admit(txn, id, &mut message, rank))? {
        LaneKind::Fresh => enqueue::put_ready(txn, id, priority, message, None),
        LaneKind::Returned => enqueue::put_ahead(txn, id, priority, &message),
    }
}

/// The bytes that a worker gets: the input or the item, the headers, and the outputs that travel with them.
pub(super) fn size(txn: &Txn<'_>, saga: &Instance, at: At, undo: bool) -> Result<u64, Fault> {
    let body = at.item.map_or(Ok(saga.record.input_bytes), |item| items::size(txn, saga.number, item))?;
    let mut size = body.saturating_add(saga.record.headers_bytes.unwrap_or_default());
    for (from, bytes) in outputs(txn, saga, at, undo)? {
        let names = if from == at && at.item.is_some() { 2 } else { 1 };
        size = size.saturating_add(bytes.saturating_mul(names));
    }
    Ok(size)
}

/// The outputs that travel with a message, and their bytes: those of all steps before this one, and for an undo also that of its
/// own step. Of inner steps, only those of the same item.
fn outputs(txn: &Txn<'_>, saga: &Instance, at: At, undo: bool) -> Result<Vec<(At, u64)>, Fault> {
    let own = if undo { Steps::of(at.step) } else { Steps::NONE };
    let travels = saga.graph.visible_to(at.step) | own;
    let of_item = at.item.map(|item| saga.item(txn, item)).transpose()?.flatten();
    let inner = of_item.iter().flat_map(|record| &record.outputs).map(|output| (at.item, output));
    let all = saga.record.outputs.iter().map(|output| (None, output)).chain(inner);
    let all = all.filter(|(_, output)| travels.has(output.step));
    Ok(all.map(|(item, output)| (At { step: output.step, item }, output.bytes)).collect())
}

/// The stored output of a step.
pub(crate) fn output(txn: &Txn<'_>, saga: u64, at: At) -> Result<Bytes, Fault> {
    let key = if at.item.is_some() { Part::Output(at).key(saga) } else { keys::saga_output(saga, at.step) };
    txn.overlay.get(&key)?.ok_or_else(|| broken("the output of a step", &key, "there is none"))
}

/// The headers of a saga's start.
pub(crate) fn headers(txn: &Txn<'_>, saga: u64, record: &SagaRecord) -> Result<BTreeMap<String, String>, Fault> {
    if record.headers_bytes.is_none() {
        return Ok(BTreeMap::new());
    }
    let stored: Content = decode("the headers of a saga", &Part::Headers.key(saga), Part::Headers.read(txn, saga)?)?;
    Ok(stored.headers)
}

/// The input of a saga, as its messages carry it.
pub(crate) fn input(txn: &Txn<'_>, saga: u64, record: &SagaRecord) -> Result<Content, Fault> {
    let (body, headers) = (input::whole(txn, saga, record)?, headers(txn, saga, record)?);
    Ok(Content { body, content_type: record.content_type.clone(), headers, ..Content::default() })
}

/// What a message of a saga shows as its content: the input of the saga, or its item.
pub(crate) fn content(txn: &Txn<'_>, of: &StepOfMessage) -> Result<Content, Fault> {
    // A message that a purge has left behind may outlive its saga.
    let Some(record) = txn.record::<SagaRecord>("a saga", &keys::saga(of.saga))? else { return Ok(Content::default()) };
    let Some(item) = of.item else { return input(txn, of.saga, &record) };
    if of.may_be_stale(&record) {
        return Ok(Content::default());
    }
    // A copy: the item is a slice of a larger text, which would otherwise stay in memory with it.
    let mut list = List::read(txn, of.saga, &record, item.each)?;
    let body = Bytes::copy_from_slice(&list.item(txn, of.saga, &record, item.index)?);
    let headers = headers(txn, of.saga, &record)?;
    Ok(Content { body, content_type: "application/json".into(), headers, ..Content::default() })
}

/// To which saga a message belongs; `None`: the saga has been forgotten.
pub(crate) fn describe(txn: &Txn<'_>, of: &StepOfMessage) -> Result<Option<SagaMessage>, Fault> {
    let Some(saga) = Instance::load(txn, of.saga)? else { return Ok(None) };
    let step = if of.may_be_stale(&saga.record) { String::new() } else { saga.name(of.at())? };
    Ok(Some(SagaMessage { step, undo: of.undo, saga: saga.record.key }))
}

/// A rejection that names the saga and the step to which a message belongs.
pub(crate) fn refuse(
    txn: &Txn<'_>,
    of: &StepOfMessage,
    rejection: fn(SagaStepRef) -> Rejection,
) -> Result<Rejection, Fault> {
    let found =
        describe(txn, of)?.map(|SagaMessage { saga, step, .. }| SagaStepRef { saga, step, ..SagaStepRef::default() });
    Ok(rejection(found.unwrap_or_default()))
}

/// What the worker of a saga's message gets beside its `body`.
pub(crate) fn delivery(txn: &Txn<'_>, of: &StepOfMessage, body: &[u8]) -> Result<Option<SagaDelivery>, Fault> {
    let Some(saga) = Instance::load(txn, of.saga)? else { return Ok(None) };
    let mut outputs = outputs(txn, &saga, of.at(), of.undo)?;
    outputs.sort_unstable();
    let mut found = Vec::with_capacity(outputs.len());
    for (from, _) in outputs {
        let output = output(txn, saga.number, from)?;
        found.push(SagaOutput { step: saga.step(from.step)?.name.clone(), output: output.clone() });
        // An undo looks for the output of its step under the name that it is called by.
        if from == of.at() && from.item.is_some() {
            found.push(SagaOutput { step: saga.name(from)?, output });
        }
    }
    let started_at = Some(Timestamp(saga.record.started_ms));
    let input_checksum = input::checksum(txn, &saga, of.item.is_none().then_some(body))?;
    let (repeats_since, repeats_until) = saga.repeats(txn)?.unzip();
    let new_undo = of.undo && saga.has_new_undo(of.at());
    let step_unknown = new_undo && saga.marks(txn, of.item)?.unknown.has(of.step);
    let message = SagaMessage { step: saga.name(of.at())?, undo: of.undo || of.check, saga: saga.record.key };
    Ok(Some(SagaDelivery {
        message,
        outputs: found,
        started_at,
        repeats_since,
        repeats_until,
        input_checksum,
        check: of.check,
        new_undo,
        step_unknown,
    }))
}

/// What has become of a message that its saga no longer waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Withdrawn {
    /// It is gone. Whether it was ever leased.
    Gone { was_leased: bool },
    /// A worker has it. Its lease lasts for at most one minute more.
    Leased,
}

/// Takes a message away from its queue, or shortens its lease if a worker has it.
pub(crate) fn withdraw(txn: &mut Txn<'_>, place: &PlaceRecord) -> Result<Withdrawn, Fault> {
    match look(txn, place)? {
        Found::Leased(place, lease) => {
            shorten(txn, place, lease);
            Ok(Withdrawn::Leased)
        }
        Found::Waiting(found) => {
            let was_leased = found.state.is_some_and(|state| state.receive_count > 0);
            finish::run(txn, &found, Cause::Cancelled)?;
            Ok(Withdrawn::Gone { was_leased })
        }
        Found::Purged { was_leased } => Ok(Withdrawn::Gone { was_leased }),
    }
}

/// Takes a message away whose answer no longer matters. If a worker has it, it ends with its lease.
pub(crate) fn abandon(txn: &mut Txn<'_>, place: &PlaceRecord) -> Result<(), Fault> {
    let Found::Leased(place, lease) = look(txn, place)? else { return withdraw(txn, place).map(drop) };
    let until_ms = lease.slot_until_ms();
    index::replace_lease(txn, place, LeaseRecord { withdrawn: true, abandoned: true, grace_ms: 0, ..lease }, until_ms);
    Ok(())
}

/// The message of a live step.
pub(crate) enum Found {
    /// A worker has it.
    Leased(Place, LeaseRecord),
    /// It waits on its queue.
    Waiting(Box<StoredMessage>),
    /// It was purged, or deleted with its queue. The sweep has not reached it yet.
    Purged { was_leased: bool },
}

impl Found {
    /// Whether a worker may have seen it.
    pub(crate) fn was_seen(&self) -> bool {
        match self {
            Self::Leased(..) => true,
            Self::Waiting(found) => found.state.is_some_and(|state| state.receive_count > state.unseen),
            Self::Purged { was_leased } => *was_leased,
        }
    }
}

/// Looks for the message of a live step.
pub(crate) fn look(txn: &mut Txn<'_>, place: &PlaceRecord) -> Result<Found, Fault> {
    let place = message::place(place, &keys::queue(QueueId(place.queue)))?;
    let Some(found) = message::find_at(txn, place)? else {
        let state: Option<StateRecord> = txn.record("a message's state", &keys::state(place.queue, place.sequence))?;
        // A lease that the deletion of its queue has voided was a lease.
        let was_leased = state.is_some_and(|state| state.receive_count > 0)
            || lease::find(txn, place.queue, place.sequence)?.is_some();
        return Ok(Found::Purged { was_leased });
    };
    Ok(match found.lease.clone().filter(|_| found.status == MessageState::Leased) {
        Some(lease) => Found::Leased(place, lease),
        None => Found::Waiting(Box::new(found)),
    })
}

/// The last error that a worker of a live step has reported: `CLOSED: the bank is closed`; empty: none.
pub(crate) fn last_error(txn: &mut Txn<'_>, place: &PlaceRecord) -> Result<String, Fault> {
    let place = message::place(place, &keys::queue(QueueId(place.queue)))?;
    let last = answer::history(txn, place)?.pop();
    let said = last.map(|FailureInfo { code, text, .. }| [code, text]).unwrap_or_default();
    Ok(said.into_iter().filter(|text| !text.is_empty()).collect::<Vec<_>>().join(": "))
}

/// Lets a lease end in one minute, or earlier if it would. It cannot be extended any more.
fn shorten(txn: &mut Txn<'_>, place: Place, lease: LeaseRecord) {
    if lease.withdrawn {
        return;
    }
    let deadline_ms = lease.deadline_ms.min(txn.header.lease_ms.saturating_add(limits::SAGA_LAST_LEASE_MS));
    index::replace_lease(txn, place, LeaseRecord { withdrawn: true, ..lease }, deadline_ms);
}
