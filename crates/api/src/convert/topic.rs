//! Topics, subscriptions and events.

use ticketrail_core::command::{Commit, Content, EventFilter, OnFull, Publish, TagCondition, TopicRef};
use ticketrail_core::limits;
use ticketrail_core::query::{SubscriptionInfo, TopicInfo, TopicStats};
use ticketrail_core::reply::{PublishOutcome, PublishResult, Published};
use ticketrail_proto::v1;

use super::field::{self, at_most, duration_of_ms, timestamp_of_ms};
use super::{message, retention};
use crate::Settings;
use crate::status::{self, FieldError, Refusal};

/// A topic, by its namespace and name.
pub(crate) fn topic(in_namespace: String, name: String) -> Result<TopicRef, FieldError> {
    Ok(TopicRef { namespace: field::namespace(in_namespace)?, name: field::topic_name("topic", name)? })
}

/// Converts a publish to one commit.
pub(crate) fn publish(
    settings: &Settings,
    namespace: String,
    topic: String,
    events: Vec<v1::NewEvent>,
    atomic: bool,
) -> Result<Commit, FieldError> {
    let topic = self::topic(namespace, topic)?;
    if events.is_empty() {
        return Err(FieldError::new("events", format!("expected 1 to {EVENTS} items, but got none")));
    }
    at_most("events", "items", events.len(), EVENTS)?;
    let single = events.len() == 1;
    let mut bytes = 0;
    let mut parts = Vec::with_capacity(events.len());
    for (at, event) in events.into_iter().enumerate() {
        let part = new_event(settings, &topic, &format!("events[{at}]"), event)?;
        bytes += part.message.as_ref().map_or(0, Content::size);
        parts.push(part);
    }
    if !single {
        at_most("events", "bytes together", bytes, limits::BATCH_BYTES as u64)?;
    }
    Ok(Commit { publish: parts, atomic, ..Commit::default() })
}

/// The most events in a request.
pub(crate) const EVENTS: usize = limits::BATCH / limits::EVENT_MESSAGES;

/// Checks the number of events in a commit, which also has `messages` to enqueue.
pub(crate) fn check_count(field: &str, events: usize, messages: usize) -> Result<(), FieldError> {
    if events == 0 || events.saturating_mul(limits::EVENT_MESSAGES).saturating_add(messages) <= limits::BATCH {
        return Ok(());
    }
    let reason = format!(
        "expected at most {} messages together, where an event counts as {}, but got {events} events and {messages} \
         other messages; split the commit",
        limits::BATCH,
        limits::EVENT_MESSAGES
    );
    Err(FieldError::new(field, reason))
}

/// An event of a commit, from the field `at`.
pub(crate) fn publish_part(
    settings: &Settings,
    namespace: &str,
    at: &str,
    part: v1::Publish,
) -> Result<Publish, FieldError> {
    let v1::Publish { topic, event } = part;
    let name = field::topic_name(&format!("{at}.topic"), topic)?;
    let at = format!("{at}.event");
    let event = event.ok_or_else(|| FieldError::new(&at, "expected an event, but there is none"))?;
    new_event(settings, &TopicRef { namespace: namespace.to_owned(), name }, &at, event)
}

/// An event to publish, from the field `at`.
pub(crate) fn new_event(
    settings: &Settings,
    topic: &TopicRef,
    at: &str,
    event: v1::NewEvent,
) -> Result<Publish, FieldError> {
    let v1::NewEvent {
        body,
        content_type,
        r#type,
        tags,
        headers,
        correlation_id,
        reply_to,
        event_id,
        aggregate_id,
        version,
    } = event;
    let content = Content { body, content_type, r#type, tags, headers, correlation_id, reply_to, event: None };
    let id = |name: &str, text: String| field::id(format_args!("{at}.{name}"), text, limits::ID_BYTES);
    Ok(Publish {
        topic: Some(topic.clone()),
        event_id: id("event_id", event_id)?,
        aggregate_id: id("aggregate_id", aggregate_id)?,
        version,
        message: Some(message::checked(settings, at, content)?),
    })
}

/// An event in protobuf, as it was to be published.
pub(crate) fn new_event_to_wire(event: Publish) -> v1::NewEvent {
    let Publish { topic: _, event_id, aggregate_id, version, message } = event;
    let Content { body, content_type, r#type, tags, headers, correlation_id, reply_to, event: _ } =
        message.unwrap_or_default();
    v1::NewEvent {
        body,
        content_type,
        r#type,
        tags,
        headers,
        correlation_id,
        reply_to,
        event_id,
        aggregate_id,
        version,
    }
}

/// The result of one event.
pub(crate) fn publish_result(result: &PublishResult) -> Result<v1::PublishResult, Refusal> {
    use v1::publish_result::Outcome;
    let outcome = match &result.outcome {
        Some(PublishOutcome::Published(Published { copies, duplicate })) => {
            Outcome::Published(v1::Published { copies: *copies, duplicate: *duplicate })
        }
        Some(PublishOutcome::Rejected(record)) => Outcome::Error(status::item(record)),
        None => return Err(Refusal::mismatch("an event's result")),
    };
    Ok(v1::PublishResult { outcome: Some(outcome) })
}

/// How long a topic remembers event ids.
pub(crate) fn dedup_window(wire: Option<prost_types::Duration>) -> Result<Option<u64>, FieldError> {
    wire.map(|wire| field::duration_ms("dedup_window", &wire, 1_000, limits::DEDUP_WINDOW_MAX_MS)).transpose()
}

/// The filter of a subscription. Its conditions are checked by `apply`.
pub(crate) fn filter(wire: v1::EventFilter) -> EventFilter {
    let v1::EventFilter { types, tags } = wire;
    let condition = |v1::TagCondition { tag, any_of, prefixes }| TagCondition { tag, any_of, prefixes };
    EventFilter { types, tags: tags.into_iter().map(condition).collect() }
}

fn filter_to_wire(filter: EventFilter) -> v1::EventFilter {
    let EventFilter { types, tags } = filter;
    let condition = |TagCondition { tag, any_of, prefixes }| v1::TagCondition { tag, any_of, prefixes };
    v1::EventFilter { types, tags: tags.into_iter().map(condition).collect() }
}

/// What happens when the queue of a subscription is full. Unspecified means that it grows.
pub(crate) fn on_full(wire: i32) -> Result<OnFull, FieldError> {
    match v1::OnFull::try_from(wire) {
        Ok(v1::OnFull::Unspecified | v1::OnFull::Grow) => Ok(OnFull::Grow),
        Ok(v1::OnFull::Refuse) => Ok(OnFull::Refuse),
        Ok(v1::OnFull::Shed) => Ok(OnFull::Shed),
        Err(_) => Err(FieldError::new("on_full", format!("expected a choice from 0 to 3, but got {wire}"))),
    }
}

fn on_full_to_wire(choice: OnFull) -> v1::OnFull {
    match choice {
        OnFull::Grow => v1::OnFull::Grow,
        OnFull::Refuse => v1::OnFull::Refuse,
        OnFull::Shed => v1::OnFull::Shed,
    }
}

/// A topic in protobuf.
pub(crate) fn topic_info(info: TopicInfo) -> v1::TopicInfo {
    let TopicInfo { name, created_at, dedup_window_ms, subscriptions, stats, kept } = info;
    let TopicStats { published, copies, duplicates, refused, shed, event_ids } = stats;
    v1::TopicInfo {
        namespace: name.namespace,
        name: name.name,
        created_at: Some(timestamp_of_ms(created_at.0)),
        dedup_window: Some(duration_of_ms(dedup_window_ms)),
        subscription_count: u32::try_from(subscriptions).unwrap_or(u32::MAX),
        stats: Some(v1::TopicStats { published, copies, duplicates, refused, shed, event_ids }),
        kept: kept.map(retention::kept_events),
    }
}

/// A subscription in protobuf.
pub(crate) fn subscription(info: SubscriptionInfo) -> v1::Subscription {
    let SubscriptionInfo { queue, filter, on_full, cursor } = info;
    v1::Subscription {
        queue: queue.name,
        filter: Some(filter_to_wire(filter)),
        on_full: on_full_to_wire(on_full).into(),
        cursor: cursor.map(retention::cursor),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ticketrail_core::Rejection;
    use ticketrail_core::reply::RejectionRecord;

    use super::*;

    fn event() -> v1::NewEvent {
        v1::NewEvent { body: Bytes::from_static(b"{}"), ..Default::default() }
    }

    fn parsed(events: Vec<v1::NewEvent>) -> Result<Commit, FieldError> {
        publish(&Settings::default(), "shop".into(), "order-events".into(), events, false)
    }

    #[test]
    fn an_event_goes_in_whole() {
        let wire = v1::NewEvent {
            content_type: "application/json".into(),
            r#type: "order.placed".into(),
            tags: [("region".to_owned(), "eu".to_owned())].into(),
            headers: [("traceparent".to_owned(), "00-1".to_owned())].into(),
            correlation_id: "c".into(),
            reply_to: "replies".into(),
            event_id: "e-1".into(),
            aggregate_id: "order-7".into(),
            version: 3,
            ..event()
        };
        let commit = parsed(vec![wire]).unwrap();
        let [part] = &commit.publish[..] else { panic!("one event") };
        assert_eq!(part.topic, Some(TopicRef { namespace: "shop".into(), name: "order-events".into() }));
        assert_eq!((part.event_id.as_str(), part.aggregate_id.as_str(), part.version), ("e-1", "order-7", 3));
        let content = part.message.as_ref().unwrap();
        assert_eq!((&content.body[..], content.r#type.as_str()), (&b"{}"[..], "order.placed"));
        assert_eq!((content.tags["region"].as_str(), content.headers["traceparent"].as_str()), ("eu", "00-1"));
        assert_eq!((content.correlation_id.as_str(), content.reply_to.as_str()), ("c", "replies"));
        assert_eq!(content.event, None);
    }

    #[test]
    fn what_passes_a_limit_is_named() {
        let long = || "x".repeat(257);
        for (wire, field) in [
            (v1::NewEvent { body: vec![0; (1 << 20) + 1].into(), ..event() }, "events[0].body"),
            (v1::NewEvent { event_id: long(), ..event() }, "events[0].event_id"),
            (v1::NewEvent { aggregate_id: long(), ..event() }, "events[0].aggregate_id"),
            (v1::NewEvent { event_id: "e\n1".into(), ..event() }, "events[0].event_id"),
            (v1::NewEvent { aggregate_id: "order\0".into(), ..event() }, "events[0].aggregate_id"),
            (v1::NewEvent { tags: [(String::new(), String::new())].into(), ..event() }, "events[0].tags"),
        ] {
            assert_eq!(parsed(vec![wire]).unwrap_err().field, field);
        }
        assert_eq!(parsed(vec![]).unwrap_err().reason, "expected 1 to 15 items, but got none");
        assert_eq!(parsed(vec![event(); 16]).unwrap_err().reason, "expected at most 15 items, but got 16");
        assert_eq!(parsed(vec![event(); 15]).unwrap().publish.len(), 15);
        let large = v1::NewEvent { body: vec![0; 1 << 20].into(), ..Default::default() };
        assert_eq!(parsed(vec![large; 5]).unwrap_err().field, "events");
        assert!(check_count("publish", 15, 40).is_ok());
        assert!(check_count("publish", 0, 1_000).is_ok());
        assert!(check_count("publish", 15, 41).unwrap_err().reason.contains("15 events and 41 other messages"));
    }

    #[test]
    fn a_subscription_reads_back() {
        let condition =
            v1::TagCondition { tag: "region".into(), any_of: vec!["us".into()], prefixes: vec!["eu".into()] };
        let wire = v1::EventFilter { types: vec!["order.placed".into()], tags: vec![condition] };
        assert_eq!(filter_to_wire(filter(wire.clone())), wire);
        for choice in [OnFull::Grow, OnFull::Refuse, OnFull::Shed] {
            assert_eq!(on_full(on_full_to_wire(choice).into()), Ok(choice));
        }
        assert_eq!(on_full(0), Ok(OnFull::Grow));
        assert_eq!(on_full(4).unwrap_err().field, "on_full");
        let window = |seconds| dedup_window(Some(prost_types::Duration { seconds, nanos: 0 }));
        assert_eq!((window(60), dedup_window(None)), (Ok(Some(60_000)), Ok(None)));
        assert_eq!(window(0).unwrap_err().field, "dedup_window");
    }

    #[test]
    fn results_go_out() {
        let result = |outcome| publish_result(&PublishResult { outcome }).map(|result| result.outcome);
        let published = PublishOutcome::Published(Published { copies: 3, duplicate: true });
        let expected = v1::publish_result::Outcome::Published(v1::Published { copies: 3, duplicate: true });
        assert_eq!(result(Some(published)), Ok(Some(expected)));
        let missing = Rejection::TopicNotFound(TopicRef { namespace: "default".into(), name: "prices".into() });
        let missing = PublishOutcome::Rejected(RejectionRecord { rejection: Some(missing) });
        let Ok(Some(v1::publish_result::Outcome::Error(error))) = result(Some(missing)) else { panic!("an error") };
        assert_eq!((error.reason.as_str(), error.metadata["topic"].as_str()), ("TOPIC_NOT_FOUND", "prices"));
        assert!(result(None).is_err());
    }
}
