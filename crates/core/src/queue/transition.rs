//! The one table of the states of a message: which change is allowed, and which counters it changes.

use crate::fault::{Fault, broken};
use crate::ids::QueueId;
use crate::keys;
use crate::query::MessageState;
use crate::queue::counters::QueueRecord;

/// Why a message changes its state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// It was enqueued, and is ready at once.
    Enqueued,
    /// It was enqueued with a delay.
    EnqueuedLater,
    /// It was enqueued behind the head of its group.
    EnqueuedBehind,
    /// It was moved here from another queue.
    MovedIn,
    /// It was moved here, behind the head of its group.
    MovedBehind,
    /// Its time has come.
    Due,
    /// Its time has come, but its group has a head.
    DueBehind,
    /// It is the head of its group now.
    Unblocked,
    /// It is the head of its group now, but was rescheduled while it was blocked.
    UnblockedLater,
    /// It was ready and was rescheduled.
    Rescheduled,
    /// A worker received it.
    Granted,
    /// Its worker acked it.
    Acked,
    /// It was moved to another queue.
    MovedOut,
    /// It failed, and waits for its next attempt.
    BackedOff,
    /// It came back, and is ready at once.
    Returned,
    /// Its lease ended after its queue was purged.
    Purged,
    /// It was cancelled.
    Cancelled,
    /// Its time to live is over.
    Expired,
    /// Its attempts are used up, and its queue drops such messages.
    Dropped,
    /// It made room for a copy of an event.
    Shed,
}

/// The state after `cause`; `Ok(None)`: the message is gone; `Err`: the table does not allow this change.
pub(crate) fn next(from: Option<MessageState>, cause: Cause) -> Result<Option<MessageState>, ()> {
    use MessageState::{Blocked, Delayed, Leased, Ready};
    match (from, cause) {
        (None, Cause::Enqueued | Cause::MovedIn) => Ok(Some(Ready)),
        (None, Cause::EnqueuedLater) => Ok(Some(Delayed)),
        (None, Cause::EnqueuedBehind | Cause::MovedBehind) => Ok(Some(Blocked)),
        (Some(Delayed), Cause::Due) => Ok(Some(Ready)),
        (Some(Delayed), Cause::DueBehind) => Ok(Some(Blocked)),
        (Some(Blocked), Cause::Unblocked) => Ok(Some(Ready)),
        (Some(Blocked), Cause::UnblockedLater) => Ok(Some(Delayed)),
        (Some(Ready), Cause::Rescheduled) => Ok(Some(Delayed)),
        (Some(Ready), Cause::Granted) => Ok(Some(Leased)),
        (Some(Leased), Cause::BackedOff) => Ok(Some(Delayed)),
        (Some(Leased), Cause::Returned) => Ok(Some(Ready)),
        (Some(Leased), Cause::Acked | Cause::Purged | Cause::Dropped) => Ok(None),
        (Some(Ready), Cause::Shed) => Ok(None),
        (Some(Delayed | Ready | Blocked), Cause::Cancelled) => Ok(None),
        (Some(Delayed | Ready | Blocked | Leased), Cause::MovedOut | Cause::Expired) => Ok(None),
        (None | Some(Delayed | Ready | Blocked | Leased), _) => Err(()),
    }
}

/// Changes the state of a message of `size` bytes in the counters of its queue.
pub(crate) fn apply_transition(
    record: &mut QueueRecord,
    queue: QueueId,
    from: Option<MessageState>,
    cause: Cause,
    size: u64,
) -> Result<(), Fault> {
    let fault = |found: String| broken("a message in a state that allows this change", &keys::queue(queue), found);
    let to = next(from, cause).map_err(|()| fault(format!("{cause:?} came in state {from:?}")))?;
    let count = |counter: &mut u64, by: Option<u64>| match by {
        Some(sum) => {
            *counter = sum;
            Ok(())
        }
        None => Err(fault(format!("{cause:?} would take a counter of state {from:?} below 0"))),
    };
    if let Some(from) = from {
        let counter = counter(record, from);
        let less = counter.checked_sub(1);
        count(counter, less)?;
    }
    if let Some(to) = to {
        let counter = counter(record, to);
        let more = counter.checked_add(1);
        count(counter, more)?;
    }
    let leased = Some(MessageState::Leased);
    let bytes = match (from.is_some(), to.is_some()) {
        (false, true) => record.bytes.checked_add(size),
        (true, false) => record.bytes.checked_sub(size),
        (true, true) | (false, false) => Some(record.bytes),
    };
    count(&mut record.bytes, bytes)?;
    let leased_bytes = match (from == leased, to == leased) {
        (false, true) => record.leased_bytes.checked_add(size),
        (true, false) => record.leased_bytes.checked_sub(size),
        (true, true) | (false, false) => Some(record.leased_bytes),
    };
    count(&mut record.leased_bytes, leased_bytes)?;
    if from == leased && matches!(cause, Cause::Acked | Cause::MovedOut | Cause::Expired | Cause::Dropped) {
        record.count_finished();
    }
    let ever = match cause {
        Cause::Enqueued | Cause::EnqueuedLater | Cause::EnqueuedBehind => &mut record.enqueued,
        Cause::MovedIn | Cause::MovedBehind => &mut record.moved_in,
        Cause::Granted => &mut record.received,
        Cause::Acked => &mut record.acked,
        Cause::MovedOut => &mut record.moved_out,
        Cause::Purged => &mut record.purged,
        Cause::Cancelled => &mut record.cancelled,
        Cause::Expired => &mut record.expired_dropped,
        Cause::Dropped | Cause::Shed => &mut record.dropped,
        Cause::Due
        | Cause::DueBehind
        | Cause::Unblocked
        | Cause::UnblockedLater
        | Cause::Rescheduled
        | Cause::BackedOff
        | Cause::Returned => return Ok(()),
    };
    *ever = ever.saturating_add(1);
    Ok(())
}

fn counter(record: &mut QueueRecord, state: MessageState) -> &mut u64 {
    match state {
        MessageState::Ready => &mut record.ready,
        MessageState::Delayed => &mut record.delayed,
        MessageState::Blocked => &mut record.blocked,
        MessageState::Leased => &mut record.leased,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_follow_a_message_through_its_life() {
        let mut record = QueueRecord::default();
        let mut state = None;
        for cause in [Cause::EnqueuedLater, Cause::Due, Cause::Granted, Cause::BackedOff, Cause::Due, Cause::Granted] {
            apply_transition(&mut record, QueueId(1), state, cause, 10).unwrap();
            state = next(state, cause).unwrap();
        }
        assert_eq!((record.ready, record.delayed, record.leased, record.bytes, record.leased_bytes), (0, 0, 1, 10, 10));
        apply_transition(&mut record, QueueId(1), state, Cause::Acked, 10).unwrap();
        let gone = QueueRecord { enqueued: 1, received: 2, acked: 1, ..QueueRecord::default() };
        assert_eq!(record, gone);
    }

    #[test]
    fn what_the_table_does_not_allow_is_a_fault() {
        let mut record = QueueRecord { ready: 1, ..QueueRecord::default() };
        assert!(apply_transition(&mut record, QueueId(1), Some(MessageState::Ready), Cause::Acked, 0).is_err());
        assert!(apply_transition(&mut record, QueueId(1), Some(MessageState::Delayed), Cause::Due, 0).is_err());
        assert!(apply_transition(&mut record, QueueId(1), None, Cause::Granted, 0).is_err());
    }
}
