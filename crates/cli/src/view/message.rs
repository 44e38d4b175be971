//! How messages are printed.

use std::collections::BTreeMap;

use serde::Serialize;
use ticketrail_client::command_line::key_text;
use ticketrail_client::{
    DeadLetter, Delivery, EventHeader, FailureRecord, LeaseRecord, Message, MessageInfo, MessageRetry, Outcome,
};

use super::delivery::StepView;
use super::hold::HeldByView;
use super::ms;
use crate::output::{Card, Row, cut, millis, timestamp};
use crate::parse;

/// How many characters of a body a table shows.
pub const BODY_WIDTH: usize = 60;

/// The producer's fields of a message, as they are printed.
#[derive(Debug, Serialize)]
pub struct MessageView {
    /// The message's id.
    pub id: String,
    namespace: String,
    queue: String,
    enqueued_at: String,
    /// The body, if it is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<String>,
    /// The body, if it is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    body_base64: Option<String>,
    content_type: String,
    #[serde(rename = "type")]
    message_type: String,
    tags: BTreeMap<String, String>,
    headers: BTreeMap<String, String>,
    correlation_id: String,
    reply_to: String,
    group: String,
    priority: u32,
    dead_letter: Option<DeadLetterView>,
    /// The event that the message is a copy of.
    #[serde(skip_serializing_if = "Option::is_none")]
    event: Option<EventView>,
}

#[derive(Debug, Serialize)]
struct EventView {
    topic: String,
    event_id: String,
    version: u64,
    /// Only a delivery with a lease tells these, and only if the topic has a retention.
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    replayed: Option<bool>,
}

#[derive(Debug, Serialize)]
struct DeadLetterView {
    source_queue: String,
    reason: &'static str,
    dead_lettered_at: String,
    receive_count: u32,
    failures: u32,
    code: String,
}

impl MessageView {
    /// A body that is not UTF-8 is shown in base64.
    pub fn new(message: Message) -> Self {
        let text = std::str::from_utf8(&message.body).ok().map(str::to_owned);
        let base64 = text.is_none().then(|| parse::base64_text(&message.body));
        Self {
            id: message.id,
            namespace: message.namespace,
            queue: message.queue,
            enqueued_at: timestamp(message.enqueued_at),
            body: text,
            body_base64: base64,
            content_type: message.content_type,
            message_type: message.message_type,
            tags: message.tags,
            headers: message.headers,
            correlation_id: message.correlation_id,
            reply_to: message.reply_to,
            group: message.group,
            priority: message.priority,
            dead_letter: message.dead_letter.map(|dead: DeadLetter| DeadLetterView {
                source_queue: dead.source_queue,
                reason: dead.reason.as_str(),
                dead_lettered_at: timestamp(dead.dead_lettered_at),
                receive_count: dead.receive_count,
                failures: dead.failures,
                code: dead.code,
            }),
            event: message.event.map(|EventHeader { topic, event_id, version }| EventView {
                topic,
                event_id,
                version,
                sequence: None,
                replayed: None,
            }),
        }
    }

    /// The message of a delivery, which knows more of an event.
    pub fn delivered(delivery: &Delivery) -> Self {
        let mut view = Self::new(delivery.message.clone());
        if let Some(event) = &mut view.event {
            event.sequence = delivery.event_sequence;
            event.replayed = delivery.event_sequence.map(|_| delivery.replayed);
        }
        view
    }

    pub(super) fn body_text(&self) -> String {
        match (&self.body, &self.body_base64) {
            (Some(text), _) => text.clone(),
            (None, Some(base64)) => format!("base64:{base64}"),
            (None, None) => String::new(),
        }
    }
}

/// A message with its state and history.
#[derive(Debug, Serialize)]
pub struct MessageCard {
    #[serde(flatten)]
    message: MessageView,
    state: &'static str,
    sequence: u64,
    size_bytes: u64,
    receive_count: u32,
    failures: u32,
    /// How often it was held in a row, because a dependency was unavailable.
    holds: u32,
    /// How often it has come back from a dead-letter queue.
    redrives: u32,
    available_at: Option<String>,
    expires_at: Option<String>,
    /// Its position in its group.
    group_position: Option<u64>,
    dedup_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry: Option<RetryView>,
    #[serde(skip_serializing_if = "String::is_empty")]
    dead_letter_queue: String,
    lease: Option<LeaseView>,
    /// The step of a saga that it is for.
    #[serde(skip_serializing_if = "Option::is_none")]
    saga: Option<StepView>,
    /// Why no worker gets it; `None`: nothing holds it, or it is in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    held_by: Option<HeldByView>,
    history: Vec<FailureView>,
    /// What its workers have last reported.
    #[serde(skip_serializing_if = "String::is_empty")]
    progress: String,
    /// That of its last failure.
    #[serde(skip_serializing_if = "String::is_empty")]
    stack_trace: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
}

#[derive(Debug, Serialize)]
struct RetryView {
    max_attempts: Option<u32>,
    backoff_base_ms: Option<u64>,
    backoff_cap_ms: Option<u64>,
}

impl RetryView {
    fn new(retry: MessageRetry) -> Self {
        Self {
            max_attempts: retry.max_attempts,
            backoff_base_ms: retry.backoff_base.map(millis),
            backoff_cap_ms: retry.backoff_cap.map(millis),
        }
    }

    fn text(&self) -> String {
        let attempts = self.max_attempts.map(|attempts| match attempts {
            0 => "attempts without limit".to_owned(),
            attempts => format!("{attempts} attempts"),
        });
        let base = self.backoff_base_ms.map(|base| format!("backoff from {}", ms(Some(base))));
        let cap = self.backoff_cap_ms.map(|cap| format!("backoff to {}", ms(Some(cap))));
        let said: Vec<String> = [attempts, base, cap].into_iter().flatten().collect();
        said.join(", ")
    }
}

/// A lease, as it is printed.
#[derive(Debug, Serialize)]
pub struct LeaseView {
    worker: String,
    granted_at: String,
    remaining_ms: u64,
}

impl LeaseView {
    /// The view of a lease.
    pub fn new(lease: LeaseRecord) -> Self {
        Self { worker: lease.worker, granted_at: timestamp(lease.granted_at), remaining_ms: millis(lease.remaining) }
    }
}

/// A failed attempt, as it is printed.
#[derive(Debug, Serialize)]
pub struct FailureView {
    worker: String,
    started_at: String,
    failed_at: String,
    class: &'static str,
    code: String,
    text: String,
}

impl FailureView {
    /// The view of a failed attempt.
    pub fn new(failure: FailureRecord) -> Self {
        Self {
            worker: failure.worker,
            started_at: timestamp(failure.started_at),
            failed_at: timestamp(failure.failed_at),
            class: failure.class.as_str(),
            code: failure.code,
            text: failure.text,
        }
    }
}

impl MessageCard {
    /// The card of a message.
    pub fn new(info: MessageInfo) -> Self {
        Self {
            message: MessageView::new(info.message),
            state: info.state.map_or("other", ticketrail_client::MessageState::as_str),
            sequence: info.sequence,
            size_bytes: info.size_bytes,
            receive_count: info.receive_count,
            failures: info.failures,
            holds: info.holds,
            redrives: info.redrives,
            available_at: info.available_at.map(timestamp),
            expires_at: info.expires_at.map(timestamp),
            group_position: info.group_position,
            dedup_id: info.dedup_id,
            retry: info.retry.map(RetryView::new),
            dead_letter_queue: info.dead_letter_queue,
            lease: info.lease.map(LeaseView::new),
            saga: info.saga.as_ref().map(StepView::new),
            held_by: info.held_by.as_ref().map(HeldByView::new),
            history: info.history.into_iter().map(FailureView::new).collect(),
            progress: String::from_utf8_lossy(&info.progress).into_owned(),
            stack_trace: info.stack_trace,
            key: info.key,
        }
    }
}

impl MessageCard {
    /// The body. All messages of a saga have the same one, so its step comes first.
    fn body_cell(&self) -> String {
        let step = self.saga.as_ref().map(|step| format!("[{}] ", step.name()));
        cut(&format!("{}{}", step.unwrap_or_default(), self.message.body_text()), BODY_WIDTH)
    }
}

impl Row for MessageCard {
    const COLUMNS: &'static [&'static str] = &["ID", "STATE", "RECEIVED", "FAILED", "AVAILABLE", "ENQUEUED", "BODY"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.message.id.clone(),
            self.state.to_owned(),
            self.receive_count.to_string(),
            self.failures.to_string(),
            self.available_at.clone().unwrap_or_default(),
            self.message.enqueued_at.clone(),
            self.body_cell(),
        ]
    }
}

/// A message, found in one of many queues.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct FoundCard(pub(crate) MessageCard);

impl Row for FoundCard {
    const COLUMNS: &'static [&'static str] = &["QUEUE", "ID", "STATE", "FAILED", "AVAILABLE", "BODY"];

    fn cells(&self) -> Vec<String> {
        let Self(card) = self;
        vec![
            card.message.queue.clone(),
            card.message.id.clone(),
            card.state.to_owned(),
            card.failures.to_string(),
            card.available_at.clone().unwrap_or_default(),
            card.body_cell(),
        ]
    }
}

fn pairs(map: &BTreeMap<String, String>) -> String {
    let pairs: Vec<String> = map.iter().map(|(key, value)| format!("{key}={value}")).collect();
    if pairs.is_empty() { "-".to_owned() } else { pairs.join(" ") }
}

/// A stack trace as fields of a card, one for each line.
pub fn stack_trace_fields(stack_trace: &str) -> impl Iterator<Item = (&'static str, String)> {
    let names = std::iter::once("stack trace").chain(std::iter::repeat(""));
    names.zip(stack_trace.lines().map(|line| line.replace('\t', "    ")))
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-".to_owned() } else { text.to_owned() }
}

fn group(group: &str, position: Option<u64>) -> String {
    match position {
        Some(position) => format!("{group} (position {position})"),
        None => or_dash(group),
    }
}

impl Card for MessageCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let message = &self.message;
        let mut fields = vec![
            ("message", message.id.clone()),
            ("queue", message.queue.clone()),
            ("namespace", message.namespace.clone()),
            ("state", self.state.to_owned()),
            ("enqueued", message.enqueued_at.clone()),
            ("available", self.available_at.clone().unwrap_or_else(|| "-".to_owned())),
            ("received", self.receive_count.to_string()),
            ("failures", self.failures.to_string()),
            ("size", format!("{} bytes", self.size_bytes)),
            ("type", or_dash(&message.message_type)),
            ("content type", or_dash(&message.content_type)),
            ("tags", pairs(&message.tags)),
            ("headers", pairs(&message.headers)),
            ("correlation id", or_dash(&message.correlation_id)),
            ("reply to", or_dash(&message.reply_to)),
            ("group", group(&message.group, self.group_position)),
            ("priority", message.priority.to_string()),
            ("dedup id", or_dash(&self.dedup_id)),
            ("expires", self.expires_at.clone().unwrap_or_else(|| "-".to_owned())),
        ];
        if let Some(held_by) = &self.held_by {
            fields.insert(4, ("held by", held_by.text.clone()));
        }
        fields.extend(self.key.as_deref().map(|key| ("key", key_text(key))));
        if self.holds > 0 {
            fields.push(("held in a row", self.holds.to_string()));
        }
        if self.redrives > 0 {
            fields.push(("redriven", format!("{} times", self.redrives)));
        }
        if let Some(step) = &self.saga {
            fields.push(("saga", step.name()));
        }
        if let Some(EventView { topic, event_id, version, .. }) = &message.event {
            let version = if *version == 0 { String::new() } else { format!(", version {version}") };
            fields.push(("event", format!("{} of topic {topic}{version}", or_dash(event_id))));
        }
        if let Some(retry) = &self.retry {
            fields.push(("retry", retry.text()));
        }
        if !self.dead_letter_queue.is_empty() {
            fields.push(("dead letters to", self.dead_letter_queue.clone()));
        }
        if let Some(lease) = &self.lease {
            let worker = or_dash(&lease.worker);
            fields.push(("lease", format!("{} left, held by {worker}", ms(Some(lease.remaining_ms)))));
        }
        if !self.progress.is_empty() {
            fields.push(("progress", self.progress.clone()));
        }
        if let Some(dead) = &message.dead_letter {
            let text = format!(
                "from {} at {}: {}, received {}, failed {}",
                dead.source_queue, dead.dead_lettered_at, dead.reason, dead.receive_count, dead.failures
            );
            fields.push(("dead letter", text));
        }
        for failure in &self.history {
            let text = format!(
                "{} {} {} {} (worker {})",
                failure.failed_at,
                failure.class,
                or_dash(&failure.code),
                failure.text,
                or_dash(&failure.worker)
            );
            fields.push(("failed", text));
        }
        fields.extend(stack_trace_fields(&self.stack_trace));
        fields.push(("body", message.body_text()));
        fields
    }
}

/// The outcome of an acked message.
#[derive(Debug, Serialize)]
pub struct OutcomeCard {
    id: String,
    namespace: String,
    queue: String,
    state: &'static str,
    finished_at: String,
    kept_until: String,
    receive_count: u32,
    worker: String,
    /// The output, if it is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    output: Option<String>,
    /// The output, if it is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    output_base64: Option<String>,
}

impl OutcomeCard {
    /// The card of an outcome.
    pub fn new(outcome: Outcome) -> Self {
        let text = std::str::from_utf8(&outcome.output).ok().map(str::to_owned);
        Self {
            output_base64: text.is_none().then(|| parse::base64_text(&outcome.output)),
            output: text,
            id: outcome.message_id,
            namespace: outcome.namespace,
            queue: outcome.queue,
            state: "done",
            finished_at: timestamp(outcome.finished_at),
            kept_until: timestamp(outcome.kept_until),
            receive_count: outcome.receive_count,
            worker: outcome.worker,
        }
    }
}

impl Card for OutcomeCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let base64 = self.output_base64.as_ref().map(|base64| format!("base64:{base64}"));
        vec![
            ("message", self.id.clone()),
            ("queue", self.queue.clone()),
            ("namespace", self.namespace.clone()),
            ("state", self.state.to_owned()),
            ("finished", self.finished_at.clone()),
            ("received", self.receive_count.to_string()),
            ("worker", or_dash(&self.worker)),
            ("shown until", self.kept_until.clone()),
            ("output", self.output.clone().or(base64).unwrap_or_default()),
        ]
    }
}

/// A dead letter in a list.
#[derive(Debug, Serialize)]
pub struct DeadLine {
    #[serde(flatten)]
    card: MessageCard,
}

impl DeadLine {
    /// The line of a dead letter.
    pub fn new(message: MessageInfo) -> Self {
        Self { card: MessageCard::new(message) }
    }
}

impl Row for DeadLine {
    const COLUMNS: &'static [&'static str] =
        &["ID", "DIED", "FROM", "REASON", "RECEIVED", "CODE", "LAST FAILURE", "BODY"];

    fn cells(&self) -> Vec<String> {
        let dead = self.card.message.dead_letter.as_ref();
        let last = self.card.history.last();
        vec![
            self.card.message.id.clone(),
            dead.map(|dead| dead.dead_lettered_at.clone()).unwrap_or_default(),
            dead.map(|dead| dead.source_queue.clone()).unwrap_or_default(),
            dead.map(|dead| dead.reason.to_owned()).unwrap_or_default(),
            dead.map(|dead| dead.receive_count.to_string()).unwrap_or_default(),
            dead.map(|dead| dead.code.clone()).unwrap_or_default(),
            last.map(|last| cut(&last.text, 40)).unwrap_or_default(),
            cut(&self.card.message.body_text(), BODY_WIDTH / 2),
        ]
    }
}
