//! The server's limits, so that a change which exceeds one fails in the caller's transaction and not in the relay.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use ticketrail_proto::v1;
use ticketrail_proto::v1::complete_step_request::Outcome;
use ticketrail_proto::v1::new_message::Available;
use ticketrail_proto::v1::saga_part::Change;

use crate::{Code, Error, Reason, Refusal, retry, wire};

/// The default limit of a body, and the limit of an input, in bytes.
pub(super) const BODY: usize = 1 << 20;
const OUTPUT: usize = 64 << 10;
pub(super) const HEADERS: usize = 16 << 10;
const TEXT: usize = 512;
const FIELD: usize = 256;
const NAME: usize = 200;
const TAGS: usize = 64;
const DAY: Duration = Duration::from_secs(24 * 3_600);
const LONGEST: Duration = DAY.saturating_mul(366);

/// The field, and what is wrong with it.
type Checked = Result<(), (&'static str, String)>;

pub(super) fn check(parts: &v1::CommitRequest, body_bytes: usize) -> Result<(), Error> {
    let checked = (parts.enqueue.iter().try_for_each(|part| enqueue(part, body_bytes)))
        .and_then(|()| parts.publish.iter().try_for_each(|part| publish(part, body_bytes)))
        .and_then(|()| parts.saga.iter().try_for_each(saga));
    checked.map_err(|(field, wrong)| {
        let (text, metadata) = (format!("{field}: {wrong}"), BTreeMap::from([("field".to_owned(), field.to_owned())]));
        Error::Refused(Refusal {
            code: Code::InvalidArgument,
            reason: Reason::Invalid,
            text,
            metadata,
            retry_after: None,
        })
    })
}

fn enqueue(part: &v1::Enqueue, body_bytes: usize) -> Checked {
    name("queue", &part.queue)?;
    let Some(message) = &part.message else { return Ok(()) };
    bytes("body", message.body.len(), body_bytes)?;
    fields([
        ("content_type", &message.content_type),
        ("type", &message.r#type),
        ("correlation_id", &message.correlation_id),
        ("reply_to", &message.reply_to),
    ])?;
    id("group", &message.group, 0..=FIELD).and(id("dedup_id", &message.dedup_id, 0..=FIELD))?;
    tags(&message.tags)?;
    headers(&message.headers)?;
    at_most("priority", message.priority, 9)?;
    match message.available {
        Some(Available::Delay(delay)) => within("delay", Some(delay), Duration::ZERO, LONGEST)?,
        Some(Available::AvailableAt(at)) => ahead("available_at", Some(at), false)?,
        None => {}
    }
    within("ttl", message.ttl, Duration::from_nanos(1), LONGEST)?;
    let retry = message.retry.unwrap_or_default();
    at_most("max_attempts", retry.max_attempts, 100)?;
    within("backoff_base", retry.backoff_base, Duration::from_nanos(1), DAY)?;
    within("backoff_cap", retry.backoff_cap, retry.backoff_base.and_then(wire::duration).unwrap_or_default(), DAY)?;
    if message.dead_letter_queue.is_empty() { Ok(()) } else { name("dead_letter_queue", &message.dead_letter_queue) }
}

fn publish(part: &v1::Publish, body_bytes: usize) -> Checked {
    name("topic", &part.topic)?;
    let Some(event) = &part.event else { return Ok(()) };
    bytes("body", event.body.len(), body_bytes)?;
    fields([
        ("content_type", &event.content_type),
        ("type", &event.r#type),
        ("correlation_id", &event.correlation_id),
        ("reply_to", &event.reply_to),
    ])?;
    id("event_id", &event.event_id, 0..=FIELD).and(id("aggregate_id", &event.aggregate_id, 0..=FIELD))?;
    tags(&event.tags)?;
    headers(&event.headers)
}

fn saga(part: &v1::SagaPart) -> Checked {
    if let Some((_, saga)) = super::change::of_saga(part) {
        name("definition", &saga.definition)?;
        id("id", &saga.id, 1..=NAME)?;
    }
    match &part.change {
        Some(Change::Start(start)) => {
            bytes("input", start.input.len(), BODY)?;
            fields([("content_type", &start.content_type)])?;
            at_most("search_keys", u32::try_from(start.search_keys.len()).ok(), 3)?;
            start.search_keys.iter().try_for_each(|key| id("search_keys", key, 1..=FIELD))?;
            at_most("priority", start.priority, 9)?;
            ahead("deadline", start.deadline, true)?;
            headers(&start.headers)
        }
        Some(Change::Complete(complete)) => {
            match &complete.outcome {
                Some(Outcome::Output(output)) => bytes("output", output.len(), OUTPUT)?,
                Some(Outcome::Failure(failure)) => {
                    fields([("code", &failure.code)]).and(bytes("text", failure.text.len(), TEXT))?
                }
                None => {}
            }
            bytes("reason", complete.reason.len(), TEXT)
        }
        Some(Change::Cancel(cancel)) => bytes("reason", cancel.reason.len(), TEXT),
        Some(Change::Retry(_)) | None => Ok(()),
    }
}

fn bytes(field: &'static str, len: usize, most: usize) -> Checked {
    if len > most { Err((field, format!("expected at most {most} bytes, but got {len}"))) } else { Ok(()) }
}

fn id(field: &'static str, id: &str, lengths: RangeInclusive<usize>) -> Checked {
    let (least, most) = (*lengths.start(), *lengths.end());
    bytes(field, id.len(), most)?;
    if id.len() < least || id.chars().any(char::is_control) {
        return Err((field, format!("expected {least} to {most} bytes without control characters, but got {id:?}")));
    }
    Ok(())
}

fn fields<const N: usize>(fields: [(&'static str, &String); N]) -> Checked {
    fields.into_iter().try_for_each(|(field, text)| bytes(field, text.len(), FIELD))
}

fn at_most(field: &'static str, number: Option<u32>, most: u32) -> Checked {
    number
        .filter(|number| *number > most)
        .map_or(Ok(()), |number| Err((field, format!("expected at most {most}, but got {number}"))))
}

fn name(field: &'static str, name: &str) -> Checked {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-/:".contains(c);
    if (1..=NAME).contains(&name.len()) && name.chars().all(is_allowed) && name.trim_matches('.') == name {
        return Ok(());
    }
    Err((field, format!("expected 1 to {NAME} of A-Z a-z 0-9 . _ - / : with no dot at either end, but got {name:?}")))
}

fn tags(tags: &BTreeMap<String, String>) -> Checked {
    if tags.len() > TAGS || tags.contains_key("") {
        return Err(("tags", format!("expected at most {TAGS}, each with a key")));
    }
    tags.iter().try_for_each(|(key, value)| fields([("tags", key), ("tags", value)]))
}

fn headers(headers: &BTreeMap<String, String>) -> Checked {
    if headers.contains_key("") {
        return Err(("headers", "expected a name for each, but one is empty".to_owned()));
    }
    bytes("headers", headers.iter().map(|(name, value)| name.len() + value.len()).sum(), HEADERS)
}

fn within(field: &'static str, time: Option<prost_types::Duration>, least: Duration, most: Duration) -> Checked {
    match time.and_then(wire::duration) {
        Some(time) if !(least..=most).contains(&time) => {
            Err((field, format!("expected {least:?} to {most:?}, but got {time:?}")))
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks a time against this machine's clock.
fn ahead(field: &'static str, at: Option<prost_types::Timestamp>, must_be_ahead: bool) -> Checked {
    match at.map(|at| wire::some_time(Some(at)).duration_since(retry::wall())) {
        Some(Ok(ahead)) if ahead > LONGEST => Err((field, "expected a time at most 366 days ahead".to_owned())),
        Some(Err(past)) if must_be_ahead => {
            Err((field, format!("expected a time to come, but it was {:?} ago", past.duration())))
        }
        Some(_) | None => Ok(()),
    }
}
