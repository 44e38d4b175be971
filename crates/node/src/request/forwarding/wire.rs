//! Converts between the messages on a forwarding stream and the types of this crate.

use std::str::FromStr as _;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use ticketrail_core::command::{Content, QueueRef, Request, SagaKey};
use ticketrail_core::query::{DeadLetter, DeadReason, Delivery, SagaDelivery, SagaMessage, SagaOutput};
use ticketrail_core::reply::RejectionRecord;
use ticketrail_core::{MessageId, Rejection, Reply, Timestamp};
use ticketrail_proto::raft::{self as pb, dead_letter::Reason, forward_reply::Outcome, refused::Why};

use crate::call::{CallError, Deliveries, Done, Origin, Unavailable};
use crate::request::attempt::Attempt;
use crate::request::forwarding::follower::millis;
use crate::request::read::ReadPoint;
use crate::request::receive::{NoRoom, Polled};

/// Encodes a request for the leader.
pub(super) fn encode_request(request: &Request) -> Bytes {
    request.encode_to_vec().into()
}

/// Decodes a follower's request. The error says what was expected.
pub(super) fn decode_request(bytes: Bytes) -> Result<Request, String> {
    let request =
        Request::decode(bytes).map_err(|error| format!("expected a request, but it does not decode: {error}"))?;
    if request.command.is_none() {
        return Err("expected a command that this node knows, but it is of a newer version; upgrade this node".into());
    }
    Ok(request)
}

/// Encodes the outcome of a command for a follower.
pub(super) fn of_done(attempt: Attempt<Done>) -> Outcome {
    outcome(attempt, |Done { reply, origin }| {
        Outcome::Replied(pb::Replied { reply: reply.encode_to_vec().into(), term: origin.term })
    })
}

/// Encodes the outcome of a poll for a follower.
pub(super) fn of_deliveries(attempt: Polled) -> Outcome {
    outcome(attempt, |polled| match polled {
        Ok(Deliveries { deliveries, reply, origin, waited }) => Outcome::Polled(pb::Polled {
            reply: reply.map(|reply| reply.encode_to_vec().into()),
            term: origin.term,
            messages: deliveries.into_iter().map(of_delivery).collect(),
            waited_ms: millis(waited),
            honours_pauses: true,
        }),
        Err(no_room) => of_no_room(no_room),
    })
}

fn of_no_room(no_room: NoRoom) -> Outcome {
    let no_room = match no_room {
        NoRoom::Waited => pb::NoRoom::default(),
        NoRoom::Released => pb::NoRoom { tokens: Vec::new(), released: true },
        NoRoom::Leased(tokens) => pb::NoRoom { tokens, released: false },
    };
    Outcome::Refused(pb::Refused { why: Some(Why::OverloadedBytes(0)), no_room: Some(no_room) })
}

/// Encodes a read point for a follower.
pub(super) fn of_read_point(attempt: Attempt<ReadPoint>) -> Outcome {
    outcome(attempt, |ReadPoint { index, origin }| Outcome::ReadAt(pb::ReadAt { index, term: origin.term }))
}

/// Encodes the workers of queues for a follower.
pub(super) fn of_workers(attempt: Attempt<pb::WorkersSeen>) -> Outcome {
    outcome(attempt, Outcome::Workers)
}

fn outcome<T>(attempt: Attempt<T>, done: impl FnOnce(T) -> Outcome) -> Outcome {
    match attempt {
        Attempt::Done(answer) => done(answer),
        Attempt::Rejected(rejection) => rejected(rejection),
        Attempt::Elsewhere(leader) => refused(Why::NotLeader(leader.unwrap_or(0))),
        Attempt::InDoubt => unknown(),
        Attempt::Failed(error) => of_error(error),
    }
}

fn of_error(error: CallError) -> Outcome {
    match error {
        CallError::Rejected(rejection) => rejected(rejection),
        CallError::Unavailable(Unavailable::NotLeader { leader }) => refused(Why::NotLeader(leader.unwrap_or(0))),
        // The node that took the call has looked at its format.
        CallError::Unavailable(Unavailable::NoQuorum | Unavailable::NotFinalized { .. }) => {
            refused(Why::NoQuorum(pb::Nothing {}))
        }
        CallError::Unavailable(Unavailable::Draining) => refused(Why::Draining(pb::Nothing {})),
        CallError::DiskLow => refused(Why::DiskLow(pb::Nothing {})),
        CallError::Overloaded { queued_bytes } => {
            refused(Why::OverloadedBytes(u64::try_from(queued_bytes).unwrap_or(u64::MAX)))
        }
        // Only the node that took the call from the client refuses it.
        CallError::Denied(_) | CallError::OverQuota(_) | CallError::Unknown | CallError::Broken(_) => unknown(),
    }
}

fn rejected(rejection: Rejection) -> Outcome {
    refused(Why::Rejected(RejectionRecord { rejection: Some(rejection) }.encode_to_vec().into()))
}

/// The outcome is unknown: the request may have taken effect or not.
pub(super) fn unknown() -> Outcome {
    refused(Why::Unknown(pb::Nothing {}))
}

fn refused(why: Why) -> Outcome {
    Outcome::Refused(pb::Refused { why: Some(why), no_room: None })
}

/// Decodes the leader's answer to a command.
pub(super) fn to_done(node: u64, outcome: Outcome) -> Attempt<Done> {
    match outcome {
        Outcome::Replied(pb::Replied { reply, term }) => match Reply::decode(reply) {
            Ok(reply) => Attempt::Done(Done { reply, origin: Origin { node, term } }),
            Err(error) => unreadable(&error),
        },
        Outcome::Refused(refused) => to_refusal(refused),
        Outcome::Polled(_) | Outcome::Workers(_) | Outcome::ReadAt(_) => {
            unreadable(&"an answer to another kind of call")
        }
    }
}

/// Decodes the leader's answer to a poll.
pub(super) fn to_deliveries(node: u64, outcome: Outcome) -> Polled {
    match outcome {
        Outcome::Polled(pb::Polled { reply, term, messages, waited_ms, .. }) => {
            let read = || -> Result<Deliveries, String> {
                let reply = reply.map(Reply::decode).transpose().map_err(|error| error.to_string())?;
                let deliveries = messages.into_iter().map(to_delivery).collect::<Result<_, _>>()?;
                let waited = Duration::from_millis(waited_ms);
                Ok(Deliveries { deliveries, reply, origin: Origin { node, term }, waited })
            };
            match read() {
                Ok(deliveries) => Attempt::Done(Ok(deliveries)),
                Err(error) => unreadable(&error),
            }
        }
        Outcome::Refused(pb::Refused { no_room: Some(pb::NoRoom { tokens, released }), .. }) => {
            Attempt::Done(Err(match (released, tokens.is_empty()) {
                (true, _) => NoRoom::Released,
                (false, true) => NoRoom::Waited,
                (false, false) => NoRoom::Leased(tokens),
            }))
        }
        Outcome::Refused(refused) => to_refusal(refused),
        Outcome::Replied(_) | Outcome::Workers(_) | Outcome::ReadAt(_) => {
            unreadable(&"an answer to another kind of call")
        }
    }
}

/// Decodes the leader's answer to a read.
pub(super) fn to_read_point(node: u64, outcome: Outcome) -> Attempt<ReadPoint> {
    match outcome {
        Outcome::ReadAt(pb::ReadAt { index, term }) => {
            Attempt::Done(ReadPoint { index, origin: Origin { node, term } })
        }
        Outcome::Refused(refused) => to_refusal(refused),
        Outcome::Replied(_) | Outcome::Workers(_) | Outcome::Polled(_) => {
            unreadable(&"an answer to another kind of call")
        }
    }
}

/// The tokens of the leases that an outcome grants.
pub(super) fn tokens(outcome: Outcome) -> Vec<Bytes> {
    match outcome {
        Outcome::Polled(polled) => polled.messages.into_iter().map(|message| token_of(&message.token)).collect(),
        Outcome::Replied(_) | Outcome::Workers(_) | Outcome::ReadAt(_) | Outcome::Refused(_) => Vec::new(),
    }
}

/// A copy of a token. One that shared its buffer with the bodies would keep them in memory.
fn token_of(token: &[u8]) -> Bytes {
    Bytes::copy_from_slice(token)
}

fn to_refusal<T>(pb::Refused { why, .. }: pb::Refused) -> Attempt<T> {
    match why {
        Some(Why::Rejected(bytes)) => match RejectionRecord::decode(bytes).map(|record| record.rejection) {
            Ok(Some(rejection)) => Attempt::Rejected(rejection),
            Ok(None) => unreadable(&"a rejection of a newer version"),
            Err(error) => unreadable(&error),
        },
        Some(Why::NotLeader(leader)) => Attempt::Elsewhere(Some(leader).filter(|leader| *leader != 0)),
        // The next leader may accept it.
        Some(Why::NoQuorum(_) | Why::Draining(_)) => Attempt::Elsewhere(None),
        Some(Why::DiskLow(_)) => Attempt::Failed(CallError::DiskLow),
        Some(Why::OverloadedBytes(bytes)) => {
            Attempt::Failed(CallError::Overloaded { queued_bytes: usize::try_from(bytes).unwrap_or(usize::MAX) })
        }
        Some(Why::Unknown(_)) => Attempt::InDoubt,
        None => unreadable(&"a refusal of a newer version"),
    }
}

/// An answer that this version cannot read. Another attempt would not help.
fn unreadable<T>(error: &dyn std::fmt::Display) -> Attempt<T> {
    tracing::warn!(%error, "expected an answer of the leader that this version knows, but cannot read it; upgrade this node");
    Attempt::Failed(CallError::Unknown)
}

fn of_delivery(delivery: Delivery) -> pb::PolledMessage {
    let QueueRef { namespace, name } = delivery.queue;
    pb::PolledMessage {
        namespace,
        queue: name,
        id: delivery.id.to_string(),
        enqueued_at_ms: delivery.enqueued_at.0,
        content: delivery.content.encode_to_vec().into(),
        dead_letter: delivery.dead_letter.map(of_dead_letter),
        token: delivery.token,
        lease_remaining_ms: delivery.remaining_ms,
        receive_count: delivery.receive_count,
        failures: delivery.failures,
        group: delivery.group,
        priority: delivery.priority.into(),
        limited: delivery.limited,
        own_limits_only: delivery.own_limits_only,
        lease_counted: Some(delivery.lease_counted),
        holds_key: delivery.holds_key,
        saga: delivery.saga.map(of_saga),
        progress: delivery.progress,
        first_enqueued_at_ms: delivery.first_enqueued_at.map(|at| at.0),
    }
}

fn to_delivery(message: pb::PolledMessage) -> Result<Delivery, String> {
    Ok(Delivery {
        id: MessageId::from_str(&message.id).map_err(|error| error.to_string())?,
        queue: QueueRef { namespace: message.namespace, name: message.queue },
        content: Content::decode(message.content).map_err(|error| error.to_string())?,
        enqueued_at: Timestamp(message.enqueued_at_ms),
        token: token_of(&message.token),
        remaining_ms: message.lease_remaining_ms,
        receive_count: message.receive_count,
        failures: message.failures,
        dead_letter: message.dead_letter.map(to_dead_letter).transpose()?,
        group: message.group,
        priority: u8::try_from(message.priority).map_err(|error| error.to_string())?,
        limited: message.limited,
        own_limits_only: message.own_limits_only,
        lease_counted: message.lease_counted.unwrap_or(message.limited),
        holds_key: message.holds_key,
        saga: message.saga.map(to_saga),
        progress: message.progress,
        first_enqueued_at: message.first_enqueued_at_ms.map(Timestamp),
    })
}

fn of_saga(delivery: SagaDelivery) -> pb::SagaStep {
    let SagaDelivery {
        message,
        outputs,
        started_at,
        repeats_since,
        repeats_until,
        input_checksum,
        check,
        new_undo,
        step_unknown,
    } = delivery;
    let SagaMessage { saga, step, undo } = message;
    let outputs = outputs.into_iter().map(|SagaOutput { step, output }| pb::SagaOutput { step, output });
    // A shadow has no messages.
    let SagaKey { namespace, definition, id, shadow: _ } = saga;
    let [started_at_ms, repeats_since_ms, repeats_until_ms] =
        [started_at, repeats_since, repeats_until].map(|time| time.map(|time| time.0));
    pb::SagaStep {
        namespace,
        definition,
        id,
        step,
        undo,
        outputs: outputs.collect(),
        started_at_ms,
        repeats_since_ms,
        repeats_until_ms,
        input_checksum,
        check,
        new_undo,
        step_unknown,
    }
}

fn to_saga(work: pb::SagaStep) -> SagaDelivery {
    let pb::SagaStep {
        namespace,
        definition,
        id,
        step,
        undo,
        outputs,
        started_at_ms,
        repeats_since_ms,
        repeats_until_ms,
        input_checksum,
        check,
        new_undo,
        step_unknown,
    } = work;
    let outputs = outputs.into_iter().map(|pb::SagaOutput { step, output }| SagaOutput { step, output });
    let saga = SagaKey { namespace, definition, id, shadow: false };
    let [started_at, repeats_since, repeats_until] =
        [started_at_ms, repeats_since_ms, repeats_until_ms].map(|time| time.map(Timestamp));
    SagaDelivery {
        message: SagaMessage { saga, step, undo },
        outputs: outputs.collect(),
        started_at,
        repeats_since,
        repeats_until,
        input_checksum,
        check,
        new_undo,
        step_unknown,
    }
}

fn of_dead_letter(letter: DeadLetter) -> pb::DeadLetter {
    let reason = match letter.reason {
        DeadReason::Attempts => Reason::Attempts,
        DeadReason::Rejected => Reason::Rejected,
        DeadReason::Expired => Reason::Expired,
        DeadReason::Group => Reason::Group,
        DeadReason::Held => Reason::Held,
    };
    pb::DeadLetter {
        namespace: letter.source.namespace,
        queue: letter.source.name,
        reason: reason.into(),
        at_ms: letter.at.0,
        receive_count: letter.receive_count,
        failures: letter.failures,
        code: letter.code,
    }
}

fn to_dead_letter(letter: pb::DeadLetter) -> Result<DeadLetter, String> {
    let reason = match letter.reason() {
        Reason::Attempts => DeadReason::Attempts,
        Reason::Rejected => DeadReason::Rejected,
        Reason::Expired => DeadReason::Expired,
        Reason::Group => DeadReason::Group,
        Reason::Held => DeadReason::Held,
        Reason::Unspecified => return Err(format!("a dead letter has reason {}", letter.reason)),
    };
    Ok(DeadLetter {
        source: QueueRef { namespace: letter.namespace, name: letter.queue },
        reason,
        at: Timestamp(letter.at_ms),
        receive_count: letter.receive_count,
        failures: letter.failures,
        code: letter.code,
    })
}

#[cfg(test)]
mod tests {
    use ticketrail_core::reply::Empty;
    use ticketrail_core::{Place, QueueId, Space};

    use super::*;

    fn delivery(dead_letter: Option<DeadLetter>) -> Delivery {
        let place = Place { queue: QueueId(3), space: Space::Deferred, priority: 4, sequence: 9 };
        Delivery {
            id: MessageId { group: ticketrail_core::GroupId::FIRST, origin: place },
            queue: QueueRef { namespace: "default".into(), name: "orders".into() },
            content: Content { body: Bytes::from_static(b"espresso"), ..Content::default() },
            enqueued_at: Timestamp(7),
            token: Bytes::from_static(b"token"),
            remaining_ms: 11,
            receive_count: 2,
            failures: 1,
            dead_letter,
            group: "table 4".into(),
            priority: 7,
            limited: true,
            own_limits_only: true,
            lease_counted: false,
            holds_key: true,
            progress: Bytes::from_static(b"7"),
            first_enqueued_at: Some(Timestamp(3)),
            saga: None,
        }
    }

    #[test]
    fn the_step_of_a_saga_comes_through_unchanged() {
        let saga = SagaKey { namespace: "shop".into(), definition: "order".into(), id: "o-1".into(), shadow: false };
        let outputs = ["reserve", "check"].map(|step| SagaOutput { step: step.into(), output: "42".into() });
        let message = SagaMessage { saga, step: "pay".into(), undo: true };
        let [started_at, repeats_since, repeats_until] = [9, 2, 5].map(|ms| Some(Timestamp(ms)));
        let step = SagaDelivery {
            message,
            outputs: outputs.into(),
            started_at,
            repeats_since,
            repeats_until,
            input_checksum: 7,
            check: true,
            new_undo: true,
            step_unknown: false,
        };
        let sent = Delivery { saga: Some(step), ..delivery(None) };
        assert_eq!(to_delivery(of_delivery(sent.clone())), Ok(sent));
    }

    #[test]
    fn deliveries_come_through_unchanged() {
        let source = QueueRef { namespace: "default".into(), name: "orders".into() };
        for reason in
            [DeadReason::Attempts, DeadReason::Rejected, DeadReason::Expired, DeadReason::Group, DeadReason::Held]
        {
            let (at, code) = (Timestamp(5), "GATEWAY_503".to_owned());
            let letter = DeadLetter { source: source.clone(), reason, at, receive_count: 6, failures: 5, code };
            for dead_letter in [None, Some(letter)] {
                let sent = Deliveries {
                    deliveries: vec![delivery(dead_letter)],
                    reply: Some(Reply { index: 12, ..Reply::default() }),
                    origin: Origin { node: 2, term: 4 },
                    waited: Duration::from_millis(13),
                };
                let outcome = of_deliveries(Attempt::Done(Ok(sent.clone())));
                assert_eq!(tokens(outcome.clone()), [Bytes::from_static(b"token")]);
                let Attempt::Done(Ok(got)) = to_deliveries(2, outcome) else { panic!("expected deliveries") };
                assert_eq!(got, sent);
            }
        }
    }

    #[test]
    fn each_refusal_says_after_the_way_whether_anything_happened() {
        let way = |attempt| to_done(2, of_done(attempt));
        let over = |error| way(Attempt::Failed(error));
        let expired = Rejection::SessionExpired(Empty {});
        assert!(matches!(way(Attempt::Rejected(expired.clone())), Attempt::Rejected(got) if got == expired));
        assert!(matches!(over(CallError::Rejected(expired.clone())), Attempt::Rejected(got) if got == expired));
        assert!(matches!(way(Attempt::Elsewhere(Some(3))), Attempt::Elsewhere(Some(3))));
        assert!(matches!(way(Attempt::Elsewhere(None)), Attempt::Elsewhere(None)));
        assert!(matches!(over(CallError::Unavailable(Unavailable::Draining)), Attempt::Elsewhere(None)));
        assert!(matches!(over(CallError::Unavailable(Unavailable::NoQuorum)), Attempt::Elsewhere(None)));
        assert!(matches!(over(CallError::DiskLow), Attempt::Failed(CallError::DiskLow)));
        let overloaded = CallError::Overloaded { queued_bytes: 9 };
        assert!(matches!(over(overloaded.clone()), Attempt::Failed(got) if got == overloaded));
        for unknown in
            [Attempt::InDoubt, Attempt::Failed(CallError::Unknown), Attempt::Failed(CallError::Broken("x".into()))]
        {
            assert!(matches!(way(unknown), Attempt::InDoubt));
        }
    }
}
