//! What a run of a schedule does.

use ticketrail_core::command::{Publish, ScheduleTarget, ScheduledEvent, ScheduledMessage, ScheduledSaga, StartSaga};
use ticketrail_core::limits;
use ticketrail_proto::v1;
use ticketrail_proto::v1::schedule_settings::Target;

use crate::Settings;
use crate::convert::field::{self, at_most};
use crate::convert::{commit, message, topic};
use crate::status::FieldError;

/// What each run of a schedule of this namespace does.
pub(super) fn target(api: &Settings, namespace: &str, wire: Option<Target>) -> Result<ScheduleTarget, FieldError> {
    match wire {
        Some(Target::Enqueue(part)) => scheduled_message(api, part).map(ScheduleTarget::Message),
        Some(Target::Publish(part)) => scheduled_event(api, namespace, part).map(ScheduleTarget::Event),
        Some(Target::Saga(saga)) => scheduled_saga(saga).map(ScheduleTarget::Saga),
        None => {
            let reason = "expected the message, the event or the saga of each run, but there is none";
            Err(FieldError::new("settings.enqueue", reason))
        }
    }
}

/// Refuses fields that the schedule sets.
fn absent(at: &str, reason: &str, fields: &[(&str, bool)]) -> Result<(), FieldError> {
    match fields.iter().find(|(_, is_set)| *is_set) {
        Some((name, _)) => {
            Err(FieldError::new(format!("{at}.{name}"), format!("expected none, because {reason}, but got one")))
        }
        None => Ok(()),
    }
}

fn scheduled_message(api: &Settings, part: v1::Enqueue) -> Result<ScheduledMessage, FieldError> {
    let (queue, enqueue) = commit::enqueue_part(api, "settings.enqueue", part)?;
    let at = "settings.enqueue.message";
    let times = [
        ("delay", enqueue.delay_ms != 0),
        ("available_at", enqueue.deliver_at_ms != 0),
        ("expires_at", enqueue.expires_at_ms != 0),
    ];
    absent(at, "the schedule gives each message its time", &times)?;
    let dedup_id = [("dedup_id", !enqueue.dedup_id.is_empty())];
    absent(at, "it would make every run a duplicate of the first", &dedup_id)?;
    Ok(ScheduledMessage { queue, enqueue })
}

fn scheduled_event(api: &Settings, namespace: &str, part: v1::Publish) -> Result<ScheduledEvent, FieldError> {
    let publish = topic::publish_part(api, namespace, "settings.publish", part)?;
    let set = [("event_id", !publish.event_id.is_empty()), ("version", publish.version != 0)];
    absent("settings.publish.event", "all runs would share it", &set)?;
    let topic = publish.topic.as_ref().map(|topic| topic.name.clone()).unwrap_or_default();
    Ok(ScheduledEvent { topic, publish: Publish { topic: None, ..publish } })
}

fn scheduled_saga(saga: v1::ScheduledSaga) -> Result<ScheduledSaga, FieldError> {
    let v1::ScheduledSaga { definition, input, content_type, search_keys } = saga;
    let at = |name: &str| format!("settings.saga.{name}");
    let definition = field::queue_name(&at("definition"), definition)?;
    at_most(at("input"), "bytes", u64::try_from(input.len()).unwrap_or(u64::MAX), limits::SCHEDULED_BYTES)?;
    let content_type = field::text(at("content_type"), content_type, limits::FIELD_BYTES)?;
    // The schedule's name is one more.
    at_most(at("search_keys"), "keys", search_keys.len(), limits::SAGA_SEARCH_KEYS - 1)?;
    Ok(ScheduledSaga { definition, start: StartSaga { input, content_type, search_keys, ..StartSaga::default() } })
}

/// What each run does, in protobuf.
pub(super) fn target_to_wire(target: ScheduleTarget) -> Target {
    match target {
        ScheduleTarget::Message(ScheduledMessage { queue, enqueue }) => {
            Target::Enqueue(v1::Enqueue { queue, message: Some(message::new_message_to_wire(enqueue)) })
        }
        ScheduleTarget::Event(ScheduledEvent { topic, publish }) => {
            Target::Publish(v1::Publish { topic, event: Some(topic::new_event_to_wire(publish)) })
        }
        ScheduleTarget::Saga(ScheduledSaga { definition, start }) => {
            let StartSaga { input, content_type, search_keys, deadline_at_ms: _, headers: _, priority: _ } = start;
            Target::Saga(v1::ScheduledSaga { definition, input, content_type, search_keys })
        }
    }
}
