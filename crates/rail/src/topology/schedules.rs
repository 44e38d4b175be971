//! Schedules in a file, and how they differ from those of the server.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use ticketrail_client::{
    MessageRetry, NewEvent, NewMessage, Overlap, PutSchedule, Schedule, ScheduleInfo, ScheduleTarget, ScheduledSaga,
};
use ticketrail_cron::Timing;

use super::{Action, Change, compare};
use crate::empty::literal;
use crate::output::timestamp;
use crate::parse;
use crate::saga_file::table::{RetryTable, is_default, span};
use crate::settings::dependency::Span;
use crate::settings::precision;

/// The schedules of a file, by name.
pub(super) type Schedules = BTreeMap<String, ScheduleTable>;

/// Declares the keys of a schedule, each with the targets that can have it; none: all can. `by` names a function that writes it.
macro_rules! keys {
    ($($field:ident $key:literal: $type:ty, [$($target:literal)*] $(by $write:literal)?;)+) => {
        /// A schedule. An empty text means none.
        #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default, deny_unknown_fields)]
        pub(crate) struct ScheduleTable {
            $(#[serde(rename = $key, skip_serializing_if = "is_default")] $(#[serde(serialize_with = $write)])? $field: $type,)+
        }

        const KEYS: &[(&str, &[&str])] = &[$(($key, &[$($target),*])),+];
    };
}

keys! {
    expression "expression": String, [];
    time_zone "time_zone": String, [];
    overlap "overlap": Option<OverlapKey>, [];
    catch_up "catch_up": Option<u32>, [];
    start "start": Option<Time>, [];
    end "end": Option<Time>, [];
    queue "queue": String, ["queue"];
    topic "topic": String, ["topic"];
    saga "saga": String, ["saga"];
    body "body": String, [];
    body_base64 "body_base64": Base64, [];
    content_type "content_type": String, [];
    message_type "type": String, ["queue" "topic"];
    tags "tags": BTreeMap<String, String>, ["queue" "topic"] by "literal::table";
    headers "headers": BTreeMap<String, String>, ["queue" "topic"] by "literal::table";
    correlation_id "correlation_id": String, ["queue" "topic"];
    reply_to "reply_to": String, ["queue" "topic"] by "literal::name";
    group "group": String, ["queue"] by "literal::name";
    priority "priority": Option<u8>, ["queue"];
    ttl "ttl": Option<Span>, ["queue"];
    retry "retry": RetryTable, ["queue"];
    dead_letter_queue "dead_letter_queue": String, ["queue"];
    aggregate "aggregate": String, ["topic"] by "literal::name";
    search_keys "search_keys": Vec<String>, ["saga"];
}

/// [`Overlap`], as files name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum OverlapKey {
    Forbid,
    Allow,
    Replace,
}

/// A time as text, such as `2026-12-24T18:00:00Z`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct Time(SystemTime);

impl TryFrom<String> for Time {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        // An export may have the last day of the year 9999, which is beyond the range of the usual parser.
        let time = parse::time(&text).or_else(|wrong| humantime::parse_rfc3339(&text).map_err(|_| wrong))?;
        let since = time.duration_since(SystemTime::UNIX_EPOCH);
        let since = since.map_err(|_| "expected a time from 1970 on, but got an earlier one".to_owned())?;
        // The server keeps 0 for no time.
        Ok(Self(SystemTime::UNIX_EPOCH + precision::whole_millis(since).max(Duration::from_millis(1))))
    }
}

impl From<Time> for String {
    fn from(Time(time): Time) -> Self {
        timestamp(time)
    }
}

/// Bytes as text.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct Base64(Bytes);

impl TryFrom<String> for Base64 {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let wrong = "expected base64 with the characters A-Z, a-z, 0-9, + and /, padded with =, but it is not";
        STANDARD.decode(text).map(|bytes| Self(bytes.into())).map_err(|_| wrong)
    }
}

impl From<Base64> for String {
    fn from(Base64(bytes): Base64) -> Self {
        parse::base64_text(&bytes)
    }
}

impl ScheduleTable {
    /// A schedule of the server.
    pub(crate) fn of(info: &ScheduleInfo) -> Self {
        let overlap = match info.overlap {
            Overlap::Forbid => Some(OverlapKey::Forbid),
            Overlap::Allow => Some(OverlapKey::Allow),
            Overlap::Replace => Some(OverlapKey::Replace),
            Overlap::Other => None,
        };
        let table = Self {
            expression: info.expression.clone(),
            time_zone: info.time_zone.clone(),
            overlap,
            catch_up: Some(info.catch_up),
            start: info.start.map(Time),
            end: info.end.map(Time),
            ..info.target.clone().map(Self::of_target).unwrap_or_default()
        };
        table.complete()
    }

    fn of_target(target: ScheduleTarget) -> Self {
        match target {
            ScheduleTarget::Enqueue { queue, message } => {
                let message = message.into_proto();
                let retry = message.retry.map(|it| RetryTable::new(it.max_attempts, it.backoff_base, it.backoff_cap));
                Self {
                    queue,
                    body_base64: Base64(message.body),
                    content_type: message.content_type,
                    message_type: message.r#type,
                    tags: message.tags.into_iter().collect(),
                    headers: message.headers.into_iter().collect(),
                    correlation_id: message.correlation_id,
                    reply_to: message.reply_to,
                    group: message.group,
                    priority: message.priority.and_then(|priority| priority.try_into().ok()),
                    ttl: span(message.ttl),
                    retry: retry.unwrap_or_default(),
                    dead_letter_queue: message.dead_letter_queue,
                    ..Self::default()
                }
            }
            ScheduleTarget::Publish { topic, event } => {
                let event = event.into_proto();
                Self {
                    topic,
                    body_base64: Base64(event.body),
                    content_type: event.content_type,
                    message_type: event.r#type,
                    tags: event.tags.into_iter().collect(),
                    headers: event.headers.into_iter().collect(),
                    correlation_id: event.correlation_id,
                    reply_to: event.reply_to,
                    aggregate: event.aggregate_id,
                    ..Self::default()
                }
            }
            ScheduleTarget::Saga(ScheduledSaga { definition, input, content_type, search_keys }) => {
                Self { saga: definition, body_base64: Base64(input), content_type, search_keys, ..Self::default() }
            }
        }
    }

    /// Checks that the keys fit together.
    pub(super) fn checked(self) -> Result<Self, String> {
        let keys = compare::keys(Some(&self));
        if self.expression.is_empty() {
            return Err("expected an expression such as \"30 2 * * *\", but there is none".to_owned());
        }
        let targets: Vec<&str> = ["queue", "topic", "saga"].into_iter().filter(|key| keys.contains_key(*key)).collect();
        let [target] = targets[..] else {
            let got = if targets.is_empty() { "none".to_owned() } else { targets.join(" and ") };
            return Err(format!("expected one of queue, topic and saga, but got {got}"));
        };
        let is_foreign = |(key, targets): &&(&str, &[&str])| {
            keys.contains_key(*key) && !targets.is_empty() && !targets.contains(&target)
        };
        if let Some((key, targets)) = KEYS.iter().find(is_foreign) {
            return Err(format!("expected {key} only beside {}, but it is beside {target}", targets.join(" or ")));
        }
        if keys.contains_key("body") && keys.contains_key("body_base64") {
            return Err("expected body or body_base64, but got both".to_owned());
        }
        Ok(self.complete())
    }

    /// The same schedule as the server would show it: with its defaults, and with its body as text if it is one.
    fn complete(mut self) -> Self {
        // The server says what is wrong with an expression, or keeps it if it is stored already.
        self.expression =
            ticketrail_cron::admit(&self.expression).unwrap_or_else(|_| self.expression.trim().to_owned());
        if self.time_zone.is_empty() {
            "UTC".clone_into(&mut self.time_zone);
        }
        self.overlap.get_or_insert(if self.topic.is_empty() { OverlapKey::Forbid } else { OverlapKey::Allow });
        self.catch_up.get_or_insert(1);
        if let Ok(text) = std::str::from_utf8(&self.body_base64.0) {
            self.body.push_str(text);
            self.body_base64 = Base64::default();
        }
        self
    }

    /// The queues that its messages and their replies go to.
    pub(super) fn queues(&self) -> impl Iterator<Item = &String> {
        [&self.queue, &self.dead_letter_queue, &self.reply_to].into_iter().filter(|queue| !queue.is_empty())
    }

    /// Whether its runs start sagas of this definition.
    pub(crate) fn starts(&self, definition: &str) -> bool {
        self.saga == definition
    }

    /// The call that stores it.
    pub(crate) fn put(&self, schedule: &Schedule) -> PutSchedule {
        let mut put = schedule.put(&self.expression).time_zone(&self.time_zone);
        put = self.catch_up.into_iter().fold(put, PutSchedule::catch_up);
        put = self.start.into_iter().fold(put, |put, Time(at)| put.start(at));
        put = self.end.into_iter().fold(put, |put, Time(at)| put.end(at));
        put = match self.overlap {
            Some(OverlapKey::Forbid) => put.overlap(Overlap::Forbid),
            Some(OverlapKey::Allow) => put.overlap(Overlap::Allow),
            Some(OverlapKey::Replace) => put.overlap(Overlap::Replace),
            None => put,
        };
        let body = if self.body.is_empty() { self.body_base64.0.clone() } else { self.body.clone().into() };
        if !self.topic.is_empty() {
            return put.publish(&self.topic, self.event(body));
        }
        if self.saga.is_empty() {
            return put.enqueue(&self.queue, self.message(body));
        }
        let (content_type, search_keys) = (self.content_type.clone(), self.search_keys.clone());
        put.start_saga(ScheduledSaga { definition: self.saga.clone(), input: body, content_type, search_keys })
    }

    fn message(&self, body: Bytes) -> NewMessage {
        let mut message = NewMessage::new(body)
            .content_type(&self.content_type)
            .message_type(&self.message_type)
            .correlation_id(&self.correlation_id)
            .reply_to(&self.reply_to)
            .dead_letter_queue(&self.dead_letter_queue);
        if !self.group.is_empty() {
            message = message.group(&self.group);
        }
        message = self.tags.iter().fold(message, |message, (key, value)| message.tag(key, value));
        message = self.headers.iter().fold(message, |message, (name, value)| message.header(name, value));
        message = self.priority.into_iter().fold(message, NewMessage::priority);
        message = self.ttl.into_iter().fold(message, |message, Span(ttl)| message.ttl(ttl));
        if !is_default(&self.retry) {
            let RetryTable { max_attempts, backoff_base, backoff_cap } = self.retry;
            let [backoff_base, backoff_cap] = [backoff_base, backoff_cap].map(|time| time.map(|Span(time)| time));
            message = message.retry(MessageRetry { max_attempts, backoff_base, backoff_cap });
        }
        message
    }

    fn event(&self, body: Bytes) -> NewEvent {
        let event = NewEvent::new(body)
            .content_type(&self.content_type)
            .event_type(&self.message_type)
            .correlation_id(&self.correlation_id)
            .reply_to(&self.reply_to);
        let event = if self.aggregate.is_empty() { event } else { event.aggregate(&self.aggregate, 0) };
        let event = self.tags.iter().fold(event, |event, (key, value)| event.tag(key, value));
        self.headers.iter().fold(event, |event, (name, value)| event.header(name, value))
    }
}

/// The schedules of the server, as a file has them.
pub(super) fn tables(found: &[ScheduleInfo]) -> Schedules {
    found.iter().map(|info| (info.name.clone(), ScheduleTable::of(info))).collect()
}

/// The change that turns the schedule that was found into the wanted one.
pub(super) fn change(
    namespace: &str,
    name: &str,
    found: Option<&ScheduleTable>,
    wanted: &ScheduleTable,
) -> Option<Change> {
    // Without a start, `@every` counts from when it was first stored, and the server shows that time as its start.
    let counts = Timing::new(&wanted.expression, &wanted.time_zone, 0).is_ok_and(|timing| timing.counts_from_start());
    let found = found.map(|found| match wanted.start {
        None if counts => ScheduleTable { start: None, ..found.clone() },
        None | Some(_) => found.clone(),
    });
    let is_new = found.is_none();
    let names: Vec<&'static str> = KEYS.iter().map(|(key, _)| *key).collect();
    let before = found.unwrap_or_else(|| ScheduleTable::default().complete());
    let mut differences = compare::differences(&names, Some(before), wanted);
    if is_new {
        differences.iter_mut().for_each(|difference| difference.from = None);
    }
    (!differences.is_empty()).then(|| Change {
        action: Action::PutSchedule { schedule: name.to_owned(), table: Box::new(wanted.clone()), is_new },
        namespace: namespace.to_owned(),
        differences,
    })
}
