//! `TakeEvents`: the cluster works off queues that feed sagas. For each message, the lease, the call and the ack are one entry.

use std::collections::VecDeque;

use crate::dependency::bind;
use crate::dependency::breaker_signals::Breakers;
use crate::failure::Failure;
use crate::fault::{Error, Fault};
use crate::ids::QueueId;
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::query::{DeliveryLimit, FailureClass, LimitKind, answer};
use crate::queue::lease::LeasedMessage;
use crate::queue::message::MessageRecord;
use crate::queue::retry::FailedAttempt;
use crate::queue::settle::Ack;
use crate::queue::{hold, limit, receive, settle};
use crate::refs::{QueueRef, SagaKey};
use crate::rejection::{Rejection, StepObstacle, invalid};
use crate::reply::Answered;
use crate::saga::change;
use crate::saga::events::{binding, call, refusal};
use crate::state::Txn;

/// Takes ready messages from queues that feed sagas, one from each in turn, and makes the calls that they stand for. It stops
/// after a share of the entry. The leader proposes it.
///
/// | the call | the message |
/// |---|---|
/// | changes the saga, or repeats an earlier one | is acked |
/// | is a start that a full queue refuses | is held: no failure is counted, and only its group waits |
/// | is refused otherwise, or there is no such call | is a dead letter, and its group goes on |
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TakeEvents {
    /// The queues, at most [`limits::RECEIVE_QUEUES`]. Those that do not exist, are paused or feed no saga are passed over.
    #[prost(message, repeated, tag = "1")]
    pub queues: Vec<QueueRef>,
}

impl TakeEvents {
    /// Whether a queue with these limits may hand over an event now. An event tells nothing about a dependency, so it is no probe:
    /// it waits until the breaker is closed.
    pub fn has_room(limits: &[DeliveryLimit]) -> bool {
        limits.iter().all(|limit| limit.free > 0 && limit.kind != LimitKind::Breaker)
    }
}

/// What became of the messages that were taken.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct EventsTaken {
    /// Those that were acked.
    #[prost(uint32, tag = "1")]
    pub acked: u32,
    /// Those that are held.
    #[prost(uint32, tag = "2")]
    pub held: u32,
    /// Those that were rejected.
    #[prost(uint32, tag = "3")]
    pub rejected: u32,
}

/// A queue, and the name of the definition that it feeds.
struct Feed<'c> {
    id: QueueId,
    queue: &'c QueueRef,
    definition: String,
}

/// What is to become of a message.
enum Fate {
    Acked,
    Held { why: Failure, least_ms: u64 },
    Rejected(Failure),
}

/// Carries out a `TakeEvents`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &TakeEvents) -> Result<Answered, Error> {
    let (count, most) = (command.queues.len(), limits::RECEIVE_QUEUES);
    if count > most {
        return Err(invalid("queues", format!("expected at most {most}, but got {count}")).into());
    }
    let mut turns = VecDeque::with_capacity(count);
    for queue in &command.queues {
        if let Some((id, definition)) = txn.queue_id(queue)?.zip(binding::definition_of(txn, queue)?) {
            turns.push_back(Feed { id, queue, definition });
        }
    }
    let share = txn.share(limits::TAKE_EVENTS_SHARE);
    let mut taken = EventsTaken::default();
    // A repeated start reads its input and writes next to nothing, so the share alone would not end this.
    let mut unread = limits::TAKE_EVENTS_READ_BYTES;
    while unread > 0
        && !txn.has_used(share)
        && let Some(feed) = turns.pop_front()
    {
        let Some((leased, message)) = next(txn, &feed)? else { continue };
        unread = unread.saturating_sub(message.size.max(1));
        let fate = decide(txn, &feed, &message, leased.place.priority)?;
        end(txn, &leased, fate, &mut taken)?;
        // The event may have ended the last saga for which the queue was draining.
        if binding::is_bound(txn, feed.queue)? {
            turns.push_back(feed);
        }
    }
    Ok(Answered::EventsTaken(taken))
}

/// Leases the next message of a queue, if it may hand one over.
fn next(txn: &mut Txn<'_>, feed: &Feed<'_>) -> Result<Option<(LeasedMessage, MessageRecord)>, Error> {
    bind::count_leases(txn)?;
    if txn.existing_queue(feed.id)?.config.pause.is_some() || !TakeEvents::has_room(&limit::all(txn, feed.id)?) {
        return Ok(None);
    }
    let Some(leased) = receive::lease_next(txn, feed.id, format!("saga {}", feed.definition))? else { return Ok(None) };
    limit::spend(txn, feed.id, 1, &[])?;
    let message = settle::message(txn, &leased)?;
    Ok(Some((leased, message)))
}

/// Makes the call that a message stands for. A call that is refused has changed nothing.
fn decide(txn: &mut Txn<'_>, feed: &Feed<'_>, message: &MessageRecord, priority: u8) -> Result<Fate, Fault> {
    if message.saga.is_some() {
        // An ack would say that the step is done.
        return Ok(Fate::Rejected(refusal::step(&feed.definition)));
    }
    if message.shared.is_some_and(|shared| shared.replayed) && !is_planted(Bug::HistoryStartsSaga) {
        return Ok(Fate::Rejected(refusal::replayed()));
    }
    let event = answer::content(txn, message)?;
    let event_type = event.r#type.clone();
    let saga = SagaKey {
        namespace: feed.queue.namespace.clone(),
        definition: feed.definition.clone(),
        id: message.group.clone(),
        shadow: false,
    };
    let called = match call::of(txn, saga, event, priority, message.enqueued_at_ms) {
        Ok(Some(call)) => change::check_new(txn, &call).and_then(|()| change::run(txn, &call, false)),
        Ok(None) => return Ok(Fate::Rejected(refusal::unknown_type(&feed.definition, &event_type))),
        Err(error) => Err(error),
    };
    match called {
        Ok(_) => Ok(Fate::Acked),
        Err(Error::Rejected(ref why @ Rejection::Full(ref full))) => {
            Ok(Fate::Held { why: refusal::of(why), least_ms: full.retry_after_ms })
        }
        Err(Error::Rejected(ref why @ Rejection::SagaStepNotWaiting(ref at)))
            if at.obstacle() == StepObstacle::Checking =>
        {
            Ok(Fate::Held { why: refusal::of(why), least_ms: 0 })
        }
        Err(Error::Rejected(Rejection::SagaNotFound(_))) if is_planted(Bug::EarlySignalLost) => Ok(Fate::Acked),
        Err(Error::Rejected(why)) => Ok(Fate::Rejected(refusal::of(&why))),
        Err(Error::Fault(fault)) => Err(fault),
    }
}

/// Ends the lease of a message, and counts it.
fn end(txn: &mut Txn<'_>, leased: &LeasedMessage, fate: Fate, taken: &mut EventsTaken) -> Result<(), Fault> {
    let counter = match fate {
        Fate::Acked => {
            settle::ack(txn, leased, &Ack::default())?;
            &mut taken.acked
        }
        Fate::Held { why, least_ms } => {
            hold::run(txn, leased, &why, least_ms, Breakers::default())?;
            &mut taken.held
        }
        Fate::Rejected(why) => {
            settle::reject(txn, leased, FailedAttempt::reported(FailureClass::Permanent, Some(&why)))?;
            &mut taken.rejected
        }
    };
    *counter = counter.saturating_add(1);
    Ok(())
}
