//! Causes and redrives of dead letters.

use ticketrail_core::command::{DeadLetterFilter, StartRedrive};
use ticketrail_core::limits;
use ticketrail_core::query::{CauseInfo, DeadReason, RedriveCount, RedriveInfo, RedriveState, Stayed};
use ticketrail_core::reply::PlaceRecord;
use ticketrail_proto::v1;

use super::field::{self, timestamp_of_ms};
use super::message::{check_tags, dead_letter_reason};
use crate::status::FieldError;

/// A redrive to start, and the id of the request.
pub(crate) fn start(wire: v1::StartRedriveRequest) -> Result<(Option<v1::RequestId>, StartRedrive), FieldError> {
    let v1::StartRedriveRequest {
        request_id,
        namespace,
        queue,
        filter,
        destination,
        discard,
        rate,
        max_messages,
        last_sequence,
        max_redrives,
        reason,
        author,
    } = wire;
    let destination = if destination.is_empty() { destination } else { field::queue_name("destination", destination)? };
    let start = StartRedrive {
        queue: Some(field::queue(namespace, queue)?),
        filter: filter.map(self::filter).transpose()?,
        destination,
        discard,
        rate,
        max: max_messages,
        up_to: last_sequence,
        max_redrives,
        reason: field::text("reason", reason, limits::NOTE_BYTES)?,
        author: field::text("author", author, limits::NOTE_BYTES)?,
    };
    Ok((request_id, start))
}

fn filter(wire: v1::DeadLetterFilter) -> Result<DeadLetterFilter, FieldError> {
    if wire == v1::DeadLetterFilter::default() {
        let why = "expected a condition, but all fields are empty; to take all dead letters, leave the filter out";
        return Err(FieldError::new("filter", why));
    }
    let v1::DeadLetterFilter {
        code,
        reasons,
        tags,
        group,
        dead_lettered_from,
        dead_lettered_until,
        message_ids,
        source_queue,
        key,
    } = wire;
    check_tags("filter.tags", &tags)?;
    let time = |name: &str, wire: Option<prost_types::Timestamp>| match wire {
        // 0 means none, so the first millisecond of 1970 becomes the second.
        Some(time) => field::timestamp_ms(&format!("filter.{name}"), &time).map(|ms| ms.max(1)),
        None => Ok(0),
    };
    let ids = message_ids.iter().map(|id| field::message_id(id).map(|id| PlaceRecord::from(id.origin)));
    Ok(DeadLetterFilter {
        reasons: reasons.into_iter().map(|reason| self::reason(reason).map(i32::from)).collect::<Result<_, _>>()?,
        code: field::text("filter.code", code, limits::FIELD_BYTES)?,
        tags,
        dead_until_ms: time("dead_lettered_until", dead_lettered_until)?,
        dead_from_ms: time("dead_lettered_from", dead_lettered_from)?,
        ids: ids.collect::<Result<_, _>>()?,
        group: field::text("filter.group", group, limits::ID_BYTES)?,
        source: field::text("filter.source_queue", source_queue, limits::NAME_BYTES)?,
        key: key.map(|key| field::text("filter.key", key, limits::HEADERS_BYTES)).transpose()?,
    })
}

fn reason(wire: i32) -> Result<DeadReason, FieldError> {
    match v1::DeadLetterReason::try_from(wire) {
        Ok(v1::DeadLetterReason::Attempts) => Ok(DeadReason::Attempts),
        Ok(v1::DeadLetterReason::Rejected) => Ok(DeadReason::Rejected),
        Ok(v1::DeadLetterReason::Expired) => Ok(DeadReason::Expired),
        Ok(v1::DeadLetterReason::Group) => Ok(DeadReason::Group),
        Ok(v1::DeadLetterReason::Held) => Ok(DeadReason::Held),
        Ok(v1::DeadLetterReason::Unspecified) | Err(_) => {
            Err(FieldError::new("filter.reasons", format!("expected known reasons, but got {wire}")))
        }
    }
}

/// A cause in protobuf.
pub(crate) fn cause(cause: CauseInfo) -> v1::Cause {
    let CauseInfo { code, count, first_at, last_at, example, source, worker, text } = cause;
    v1::Cause {
        code,
        messages: count,
        first_at: Some(timestamp_of_ms(first_at.0)),
        last_at: Some(timestamp_of_ms(last_at.0)),
        example_id: example.map(|id| id.to_string()).unwrap_or_default(),
        source_queue: source.name,
        worker,
        text,
    }
}

/// The count of a dry run in protobuf.
pub(crate) fn count(count: RedriveCount, origin: v1::Origin) -> v1::CountRedriveResponse {
    v1::CountRedriveResponse {
        messages: count.goes,
        stayed: Some(stayed(count.stays)),
        last_sequence: count.last,
        origin: Some(origin),
    }
}

/// A redrive in protobuf.
pub(crate) fn redrive(info: RedriveInfo) -> v1::Redrive {
    let state = match info.state {
        RedriveState::Running => v1::RedriveState::Running,
        RedriveState::Completed => v1::RedriveState::Completed,
        RedriveState::Cancelled => v1::RedriveState::Cancelled,
    };
    v1::Redrive {
        redrive: info.number,
        request: Some(task(info.task)),
        state: state.into(),
        messages: info.done,
        stayed: Some(stayed(info.stayed)),
        started_at: Some(timestamp_of_ms(info.started_at.0)),
        ended_at: info.ended_at.map(|at| timestamp_of_ms(at.0)),
        waits_for_queue: info.waits_for.map(|queue| queue.name).unwrap_or_default(),
    }
}

fn task(task: StartRedrive) -> v1::StartRedriveRequest {
    let StartRedrive { queue, filter, destination, discard, rate, max, up_to, max_redrives, reason, author } = task;
    let queue = queue.unwrap_or_default();
    v1::StartRedriveRequest {
        request_id: None,
        namespace: queue.namespace,
        queue: queue.name,
        filter: filter.map(filter_to_wire),
        destination,
        discard,
        rate,
        max_messages: max,
        last_sequence: up_to,
        max_redrives,
        reason,
        author,
    }
}

fn filter_to_wire(filter: DeadLetterFilter) -> v1::DeadLetterFilter {
    let DeadLetterFilter { reasons, code, tags, dead_until_ms, dead_from_ms, ids, group, source, key } = filter;
    let reasons = reasons.into_iter().filter_map(|reason| DeadReason::try_from(reason).ok());
    let time = |ms: u64| (ms != 0).then(|| timestamp_of_ms(ms));
    v1::DeadLetterFilter {
        code,
        reasons: reasons.map(|reason| dead_letter_reason(reason).into()).collect(),
        tags,
        group,
        dead_lettered_from: time(dead_from_ms),
        dead_lettered_until: time(dead_until_ms),
        message_ids: ids.iter().filter_map(PlaceRecord::message_id).map(|id| id.to_string()).collect(),
        source_queue: source,
        key,
    }
}

fn stayed(stayed: Stayed) -> v1::Stayed {
    let Stayed { leased, queue_missing, queue_closed, superseded, redriven_too_often, group_failed, too_large } =
        stayed;
    v1::Stayed { leased, queue_missing, queue_closed, superseded, redriven_too_often, group_failed, too_large }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redrive_comes_back_as_it_was_sent() {
        let sent = v1::StartRedriveRequest {
            request_id: None,
            namespace: "shop".into(),
            queue: "orders.dlq".into(),
            filter: Some(v1::DeadLetterFilter {
                code: "GATEWAY_503".into(),
                reasons: vec![v1::DeadLetterReason::Attempts.into(), v1::DeadLetterReason::Group.into()],
                tags: [("region".to_owned(), "eu".to_owned())].into(),
                group: "customer 9".into(),
                dead_lettered_from: Some(timestamp_of_ms(5)),
                dead_lettered_until: Some(timestamp_of_ms(1_700_000_000_000)),
                message_ids: vec!["1.17.m4.1043".into()],
                source_queue: "orders".into(),
                key: Some("acme".into()),
            }),
            destination: "orders-again".into(),
            discard: false,
            rate: 500,
            max_messages: 7,
            last_sequence: 9,
            max_redrives: 2,
            reason: "the gateway is back".into(),
            author: "ann".into(),
        };
        let (_, start) = start(sent.clone()).expect("it is legal");
        assert_eq!(task(start), sent);
    }

    #[test]
    fn an_empty_filter_does_not_mean_all() {
        let filter = Some(v1::DeadLetterFilter::default());
        let empty = start(v1::StartRedriveRequest { queue: "q".into(), discard: true, filter, ..Default::default() });
        assert!(empty.is_err_and(|error| error.field == "filter"));
    }

    #[test]
    fn a_reason_that_there_is_not_is_refused() {
        let filter = v1::DeadLetterFilter { reasons: vec![9], ..Default::default() };
        let wrong = start(v1::StartRedriveRequest { queue: "q".into(), filter: Some(filter), ..Default::default() });
        assert!(wrong.is_err_and(|error| error.field == "filter.reasons"));
    }
}
