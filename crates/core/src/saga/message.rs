//! The messages of a saga's steps. They are messages of ordinary queues, but belong to their saga: it alone sends them and
//! takes them away, and their bodies are stored with it.

use bytes::Bytes;

use crate::apply::Effect;
use crate::command::{Content, QueueRef, RetryPolicy};
use crate::fault::{Fault, broken};
use crate::ids::{Place, PlaceRecord, QueueId};
use crate::query::{FailureInfo, MessageState, SagaDelivery, SagaMessage, SagaOutput, answer};
use crate::queue::message::StoredMessage;
use crate::queue::transition::Cause;
use crate::queue::{bounds, create, enqueue, finish, index, lease, message};
use crate::records::{LeaseRecord, MessageRecord, StateRecord};
use crate::rejection::{Rejection, SagaStepRef};
use crate::saga::instance::{Instance, OutputSize, SagaRecord};
use crate::saga::steps::Steps;
use crate::state::Txn;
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
}

/// Sends the message of a step, or of its undo.
pub(crate) fn send(txn: &mut Txn<'_>, saga: &Instance, step: u32, undo: bool) -> Result<Place, Fault> {
    let definition = saga.step(step)?;
    let name = if undo { &definition.undo } else { &definition.queue };
    let name = QueueRef { namespace: saga.record.key.namespace.clone(), name: name.clone() };
    let pivot = definition.pivot;
    let size = size(saga, step, undo);
    // From the pivot on, and for an undo, the time decides when it is enough, and not the attempts.
    let has_attempts = !undo && !pivot && !saga.graph.after_pivot().has(step);
    let retry = match definition.retry {
        retry if has_attempts => retry,
        retry => Some(RetryPolicy { max_attempts: Some(0), ..retry.unwrap_or_default() }),
    };
    let message = MessageRecord {
        size,
        retry,
        saga: Some(StepOfMessage { saga: saga.number, step, undo, pivot: pivot && !undo }),
        ..MessageRecord::default()
    };
    put(txn, &name, message)
}

/// Puts a message on a queue. Nothing stops it: neither bounds, nor a pause, nor that the queue is missing. A message over a
/// bound is counted.
pub(crate) fn put(txn: &mut Txn<'_>, queue: &QueueRef, message: MessageRecord) -> Result<Place, Fault> {
    let id = match txn.queue_id(queue)? {
        Some(id) => id,
        None => create::by_move(txn, queue),
    };
    let queue = txn.queue_mut(id)?;
    if bounds::exceeded_capacity(&queue.config, &queue.record, message.size).is_some() {
        queue.record.over_bound = queue.record.over_bound.saturating_add(1);
    }
    let message = MessageRecord { enqueued_at_ms: txn.header.cluster_ms, ..message };
    enqueue::put_ready(txn, id, limits::PRIORITY_DEFAULT, message, None)
}

/// The bytes that a worker gets: the input, and the outputs that travel with it.
fn size(saga: &Instance, step: u32, undo: bool) -> u64 {
    let outputs = outputs(saga, step, undo).map(|output| output.bytes);
    outputs.fold(saga.record.input_bytes, u64::saturating_add)
}

/// The outputs that travel with a message: those of all steps before this one, and for an undo also that of its own step.
fn outputs(saga: &Instance, step: u32, undo: bool) -> impl Iterator<Item = &OutputSize> {
    let own = if undo { Steps::of(step) } else { Steps::NONE };
    let travels = saga.graph.before(step) | own;
    saga.record.outputs.iter().filter(move |output| travels.has(output.step))
}

/// The stored output of a step.
pub(crate) fn output(txn: &Txn<'_>, saga: u64, step: u32) -> Result<Bytes, Fault> {
    let key = keys::saga_output(saga, step);
    txn.overlay.get(&key)?.ok_or_else(|| broken("the output of a step", &key, "there is none"))
}

/// The input of a saga, as its messages carry it.
pub(crate) fn input(txn: &Txn<'_>, record: &SagaRecord) -> Result<Content, Fault> {
    let mut content = Content { content_type: record.content_type.clone(), ..Content::default() };
    if record.input != 0 {
        let key = keys::body(record.input);
        content.body = txn.overlay.get(&key)?.ok_or_else(|| broken("the input of a saga", &key, "there is none"))?;
    }
    Ok(content)
}

/// What a message of a saga shows as its content: the input of the saga.
pub(crate) fn content(txn: &Txn<'_>, of: &StepOfMessage) -> Result<Content, Fault> {
    // A message that a purge has left behind may outlive its saga.
    let record: Option<SagaRecord> = txn.record("a saga", &keys::saga(of.saga))?;
    record.map(|record| input(txn, &record)).transpose().map(Option::unwrap_or_default)
}

/// To which saga a message belongs; `None`: the saga has been forgotten.
pub(crate) fn describe(txn: &Txn<'_>, of: &StepOfMessage) -> Result<Option<SagaMessage>, Fault> {
    let Some(saga) = Instance::load(txn, of.saga)? else { return Ok(None) };
    Ok(Some(SagaMessage { step: saga.step(of.step)?.name.clone(), undo: of.undo, saga: saga.record.key }))
}

/// A rejection that names the saga and the step to which a message belongs.
pub(crate) fn refuse(
    txn: &Txn<'_>,
    of: &StepOfMessage,
    rejection: fn(SagaStepRef) -> Rejection,
) -> Result<Rejection, Fault> {
    let found = describe(txn, of)?.map(|SagaMessage { saga, step, .. }| SagaStepRef { saga, step });
    Ok(rejection(found.unwrap_or_default()))
}

/// What the worker of a saga's message gets beside the input.
pub(crate) fn delivery(txn: &Txn<'_>, of: &StepOfMessage) -> Result<Option<SagaDelivery>, Fault> {
    let Some(saga) = Instance::load(txn, of.saga)? else { return Ok(None) };
    let mut outputs: Vec<u32> = outputs(&saga, of.step, of.undo).map(|output| output.step).collect();
    outputs.sort_unstable();
    let mut found = Vec::with_capacity(outputs.len());
    for step in outputs {
        found.push(SagaOutput { step: saga.step(step)?.name.clone(), output: output(txn, saga.number, step)? });
    }
    let message = SagaMessage { step: saga.step(of.step)?.name.clone(), undo: of.undo, saga: saga.record.key };
    Ok(Some(SagaDelivery { message, outputs: found }))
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

/// The message of a live step.
pub(crate) enum Found {
    /// A worker has it.
    Leased(Place, LeaseRecord),
    /// It waits on its queue.
    Waiting(Box<StoredMessage>),
    /// It was purged, or deleted with its queue. The sweep has not reached it yet.
    Purged { was_leased: bool },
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
    let Place { queue, sequence, .. } = place;
    let deadline_ms = lease.deadline_ms.min(txn.header.lease_ms.saturating_add(limits::SAGA_LAST_LEASE_MS));
    let granted_index = lease.granted_index;
    index::delete_lease(txn, place, &lease);
    index::put_lease(txn, place, &LeaseRecord { deadline_ms, withdrawn: true, ..lease });
    txn.effects.push(Effect::Leased { queue, sequence, deadline_ms, granted_index });
}
