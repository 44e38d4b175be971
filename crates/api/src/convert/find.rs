//! What a search asks for, and what it finds.

use ticketrail_core::query::{Findings, FinishedMessage, FoundMessage, Query};
use ticketrail_core::{Timestamp, limits};
use ticketrail_proto::v1;

use super::field::{self, timestamp_of_ms};
use super::message::{dead_letter_to_wire, first_state, held_by_to_wire, state_to_wire};
use super::saga::info;
use crate::status::FieldError;

/// The name of the list in page tokens.
const FINDS: &str = "finds";

/// The query of a search, and whether its answer may be stale.
pub(crate) fn query(wire: v1::FindRequest) -> Result<(Query, bool), FieldError> {
    let v1::FindRequest { namespace, text, page_size, page_token, stale_ok } = wire;
    if text.is_empty() {
        return Err(FieldError::new("text", "expected an id, a search key or a group, but there is none"));
    }
    let most = u32::try_from(limits::FIND_HITS).unwrap_or(u32::MAX);
    let query = Query::Find {
        namespace: field::namespace(namespace)?,
        text: field::text("text", text, limits::ID_BYTES)?,
        after: field::cursor(FINDS, &page_token)?,
        limit: field::count("page_size", page_size, most, limits::FIND_HITS)? as usize,
    };
    Ok((query, stale_ok))
}

/// What was found, in protobuf.
pub(crate) fn findings(found: Findings) -> v1::FindResponse {
    let Findings { sagas, messages, finished, next } = found;
    v1::FindResponse {
        sagas: sagas.into_iter().map(info::saga).collect(),
        messages: messages.into_iter().map(message).collect(),
        finished: finished.into_iter().map(finished_message).collect(),
        next_page_token: field::page_token(FINDS, &next),
        origin: None,
    }
}

fn time(at: Timestamp) -> prost_types::Timestamp {
    timestamp_of_ms(at.0)
}

fn message(message: FoundMessage) -> v1::FoundMessage {
    let FoundMessage { id, queue, state, since, due, worker, failures, group, dedup_id, dead_letter, key, held_by } =
        message;
    v1::FoundMessage {
        message_id: id.to_string(),
        namespace: queue.namespace,
        queue: queue.name,
        state: state_to_wire(state).into(),
        since: Some(time(since)),
        available_at: due.map(time),
        worker,
        failures,
        group,
        dedup_id,
        dead_letter: dead_letter.map(dead_letter_to_wire),
        key,
        held_by: held_by.map(held_by_to_wire),
    }
}

fn finished_message(message: FinishedMessage) -> v1::FinishedMessage {
    let FinishedMessage { id, queue, state, finished_at, worker } = message;
    v1::FinishedMessage {
        message_id: id.to_string(),
        namespace: queue.namespace,
        queue: queue.name,
        state: first_state(&state).into(),
        finished_at: finished_at.map(time),
        worker,
    }
}

#[cfg(test)]
mod tests {
    use ticketrail_core::command::QueueRef;
    use ticketrail_core::query::{DeadLetter, DeadReason, HeldBy, MessageState};
    use ticketrail_core::reply::First;

    use super::*;

    fn asks(text: &str) -> v1::FindRequest {
        v1::FindRequest { text: text.into(), ..Default::default() }
    }

    #[test]
    fn a_search_has_a_text_and_limits() {
        let (query, stale_ok) =
            query(v1::FindRequest { page_token: field::page_token(FINDS, &[8, 1]), ..asks("9001") }).unwrap();
        let after = vec![8, 1].into();
        let expected = Query::Find { namespace: "default".into(), text: "9001".into(), after, limit: 100 };
        assert_eq!((query, stale_ok), (expected, false));
        for (wire, field) in [
            (asks(""), "text"),
            (asks(&"x".repeat(257)), "text"),
            (v1::FindRequest { namespace: "a b".into(), ..asks("9001") }, "namespace"),
            (v1::FindRequest { page_size: 101, ..asks("9001") }, "page_size"),
            (v1::FindRequest { page_token: "x".into(), ..asks("9001") }, "page_token"),
        ] {
            assert_eq!(super::query(wire).unwrap_err().field, field);
        }
    }

    #[test]
    fn what_is_found_keeps_all_it_says() {
        let queue = QueueRef { namespace: "shop".into(), name: "orders.dlq".into() };
        let source = QueueRef { namespace: "shop".into(), name: "orders".into() };
        let id = "1.1.m4.7".parse().unwrap();
        let dead = DeadLetter {
            source,
            reason: DeadReason::Rejected,
            at: Timestamp(2_000),
            receive_count: 1,
            failures: 1,
            code: "BAD".into(),
        };
        let message = FoundMessage {
            id,
            queue: queue.clone(),
            state: MessageState::Leased,
            since: Timestamp(3_000),
            due: None,
            worker: "w1".into(),
            failures: 2,
            group: "9001".into(),
            dedup_id: "d".into(),
            dead_letter: Some(dead),
            key: None,
            held_by: Some(HeldBy::Group(Some(id))),
        };
        let state = First::Acked(Default::default());
        let done = FinishedMessage { id, queue, state, finished_at: Some(Timestamp(4_000)), worker: "w2".into() };
        let wire =
            findings(Findings { sagas: vec![], messages: vec![message], finished: vec![done], next: vec![1].into() });
        assert_eq!(wire.next_page_token, field::page_token(FINDS, &[1]));
        let found = &wire.messages[0];
        assert_eq!((found.message_id.as_str(), found.namespace.as_str()), ("1.1.m4.7", "shop"));
        assert_eq!((found.state(), found.worker.as_str(), found.failures), (v1::MessageState::Leased, "w1", 2));
        assert_eq!((found.group.as_str(), found.dedup_id.as_str()), ("9001", "d"));
        assert_eq!(found.since, Some(prost_types::Timestamp { seconds: 3, nanos: 0 }));
        assert_eq!(found.dead_letter.as_ref().map(|dead| dead.code.as_str()), Some("BAD"));
        let first = v1::held_by::Reason::Group(v1::EarlierMessage { message_id: "1.1.m4.7".into() });
        assert_eq!(found.held_by, Some(v1::HeldBy { reason: Some(first) }));
        let done = &wire.finished[0];
        assert_eq!((done.state(), done.worker.as_str()), (v1::FirstState::Acked, "w2"));
        assert_eq!(done.finished_at, Some(prost_types::Timestamp { seconds: 4, nanos: 0 }));
    }
}
