//! The cancels of a commit: a message is deleted before a receiver gets it.

use crate::empty::Empty;
use crate::fault::Error;
use crate::first_release::rules::{self as first_release, Rules};
use crate::ids::{PlaceRecord, QueueId};
use crate::planted::{Bug, is_planted};
use crate::query::MessageState;
use crate::queue::message::StoredMessage;
use crate::queue::transition::Cause;
use crate::queue::{dedup, find, finish, message};
use crate::refs::QueueRef;
use crate::rejection::{LeaseLost, Rejection, RejectionRecord, invalid};
use crate::state::Txn;
use crate::{keys, saga};

/// A message by its id, or by a queue and a dedup id.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Target {
    /// Its id.
    #[prost(message, optional, tag = "1")]
    pub id: Option<PlaceRecord>,
    /// Without an id: the queue that remembers the dedup id.
    #[prost(message, optional, tag = "2")]
    pub queue: Option<QueueRef>,
    /// The dedup id.
    #[prost(string, tag = "3")]
    pub dedup_id: String,
}

/// The result of one cancel.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CancelResult {
    /// The result.
    #[prost(oneof = "CancelOutcome", tags = "1, 2, 3")]
    pub outcome: Option<CancelOutcome>,
}

/// The result of one cancel.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum CancelOutcome {
    /// The message is deleted. Its id, also if the target named a dedup id.
    #[prost(message, tag = "1")]
    Cancelled(PlaceRecord),
    /// There is no such message: it was cancelled before, has finished, or was never enqueued.
    #[prost(message, tag = "2")]
    Gone(Empty),
    /// It could not be cancelled, and nothing happened.
    #[prost(message, tag = "3")]
    Rejected(RejectionRecord),
}

/// What a target names.
enum Resolved {
    /// No message.
    Missing,
    /// A finished message, of which only the dedup id is remembered.
    Finished,
    /// A message that is on a queue.
    Stored(Box<StoredMessage>),
}

fn resolve(txn: &mut Txn<'_>, target: Option<&Target>) -> Result<Resolved, Error> {
    let neither = || invalid("target", "expected a message's id, or a queue and a dedup id, but there is neither");
    let target = target.ok_or_else(neither)?;
    let origin = match (&target.id, target.dedup_id.as_str()) {
        (Some(_), dedup_id) if !dedup_id.is_empty() || target.queue.is_some() => {
            return Err(invalid("target", "expected a message's id or a dedup id, but there are both").into());
        }
        (Some(id), _) => id.place().ok_or_else(|| {
            let reason = match txn.rules {
                Rules::FirstRelease => first_release::wrong_lane(id.space_priority),
                Rules::Current => {
                    format!("expected a message id that a server made, but its third part is {}", id.space_priority)
                }
            };
            invalid("message_id", reason)
        })?,
        (None, "") => return Err(neither().into()),
        (None, dedup_id) => {
            let queue = match find(txn, target.queue.as_ref()) {
                Ok(queue) => queue,
                Err(Error::Rejected(Rejection::QueueNotFound(_))) => return Ok(Resolved::Missing),
                Err(error) => return Err(error),
            };
            match dedup::find(txn, queue, dedup_id)? {
                Some(record) if record.finished => return Ok(Resolved::Finished),
                Some(record) => message::place(&record.place, &keys::dedup(queue, dedup_id))?,
                None => return Ok(Resolved::Missing),
            }
        }
    };
    let found = message::find_by_origin(txn, origin)?;
    Ok(found.map_or(Resolved::Missing, |found| Resolved::Stored(Box::new(found))))
}

/// The message that a target names, which no receiver has got yet; `None`: there is no such message.
pub(crate) fn find_waiting(txn: &mut Txn<'_>, target: Option<&Target>) -> Result<Option<StoredMessage>, Error> {
    let too_late = |receive_count| Error::from(Rejection::TooLate(LeaseLost { receive_count }));
    match resolve(txn, target)? {
        Resolved::Missing => Ok(None),
        Resolved::Finished => Err(too_late(None)),
        Resolved::Stored(found) => match (&found.message.saga, &found.lease) {
            (Some(of), _) => Err(saga::message::refuse(txn, of, Rejection::SagaMessage)?.into()),
            (None, Some(lease)) if found.status == MessageState::Leased => Err(too_late(Some(lease.receive_count))),
            (None, Some(_) | None) => Ok(Some(*found)),
        },
    }
}

/// Carries out one cancel. Also returns the queue that it changed.
pub(crate) fn run(txn: &mut Txn<'_>, target: &Target) -> Result<(CancelOutcome, Option<QueueId>), Error> {
    let Some(found) = find_waiting(txn, Some(target))? else { return Ok((CancelOutcome::Gone(Empty {}), None)) };
    let queue = found.place.queue;
    let id = found.message.origin_or(found.place);
    if !is_planted(Bug::CancelUndone) || found.status != MessageState::Delayed {
        finish::run(txn, &found, Cause::Cancelled)?;
    }
    Ok((CancelOutcome::Cancelled(id), Some(queue)))
}
