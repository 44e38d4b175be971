//! `rail schedule put`.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use clap::{Args, ValueEnum};
use ticketrail_client::{NewEvent, NewMessage, Overlap, PutSchedule, Schedule, ScheduledSaga};

use crate::exit::Failure;
use crate::parse;

#[derive(Debug, Args)]
pub(super) struct Put {
    /// The schedule
    pub(super) schedule: String,
    /// When it runs: minute, hour, day of month, month, day of week, such as '30 2 * * MON-FRI'; @daily and the like; or
    /// '@every 90s'
    expression: String,
    /// The queue for the message of each run; none with --topic or --saga
    #[arg(required_unless_present_any = ["topic", "saga"])]
    queue: Option<String>,
    /// The body of that message, or of the event; the input of the saga
    body: Option<String>,
    /// Publish an event to this topic, instead of a message
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Start a saga of this definition, instead of a message
    #[arg(long, value_name = "DEFINITION", conflicts_with = "topic")]
    saga: Option<String>,
    /// Read the body or the input from a file; `-` is stdin
    #[arg(long, short = 'f', conflicts_with = "body", value_name = "FILE")]
    file: Option<PathBuf>,
    /// The time zone of the expression, such as Europe/Berlin
    #[arg(long, default_value = "UTC", value_name = "ZONE")]
    time_zone: String,
    /// What happens if the last run is unfinished [default: forbid; for events: allow]
    #[arg(long, value_enum)]
    overlap: Option<OverlapArg>,
    /// Runs missed in an outage: `once` starts the latest one late, `skip` starts none, a number starts up to that many
    #[arg(long, value_parser = missed, default_value = "once", value_name = "once|skip|N")]
    missed: u32,
    /// No run is scheduled before this time
    #[arg(long, value_parser = parse::time, value_name = "TIME")]
    start: Option<SystemTime>,
    /// No run is scheduled at or after this time
    #[arg(long, value_parser = parse::time, value_name = "TIME")]
    end: Option<SystemTime>,
    /// A tag; repeatable
    #[arg(long = "tag", value_parser = parse::pair, value_name = "KEY=VALUE", conflicts_with = "saga")]
    tags: Vec<(String, String)>,
    /// A header; repeatable
    #[arg(long = "header", short = 'H', value_parser = parse::pair, value_name = "NAME=VALUE", conflicts_with = "saga")]
    headers: Vec<(String, String)>,
    /// The type of the message or the event, such as report.daily
    #[arg(long = "type", value_name = "TYPE", conflicts_with = "saga")]
    message_type: Option<String>,
    /// The media type of the body or the input, such as application/json
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// The group of the message, or none
    #[arg(long, value_parser = parse::text_or_none, value_name = "GROUP", conflicts_with_all = ["topic", "saga"])]
    group: Option<String>,
    /// The priority of the message, 0 to 9; 9 is the highest [default: 4]
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..=9), value_name = "N", conflicts_with_all = ["topic", "saga"])]
    priority: Option<u8>,
    /// The message expires this long after its run has started [default: the queue's]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION", conflicts_with_all = ["topic", "saga"])]
    ttl: Option<Duration>,
    /// What the event is about, or none; each queue delivers the events of one aggregate in order
    #[arg(long, value_parser = parse::text_or_none, value_name = "ID", requires = "topic")]
    aggregate: Option<String>,
    /// A search key for the sagas, in addition to the name of the schedule; up to two
    #[arg(long = "search-key", value_name = "KEY", requires = "saga")]
    search_keys: Vec<String>,
}

/// What happens if the last run is unfinished when the next one is due.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum OverlapArg {
    /// The new run is skipped
    Forbid,
    /// Both go on
    Allow,
    /// The last run's message is cancelled if no worker has it; otherwise the new run is skipped
    Replace,
}

impl From<OverlapArg> for Overlap {
    fn from(overlap: OverlapArg) -> Self {
        match overlap {
            OverlapArg::Forbid => Overlap::Forbid,
            OverlapArg::Allow => Overlap::Allow,
            OverlapArg::Replace => Overlap::Replace,
        }
    }
}

/// How many missed runs start late.
fn missed(text: &str) -> Result<u32, String> {
    match text {
        "once" => Ok(1),
        "skip" => Ok(0),
        number => number.parse().map_err(|_| "expected once, skip, or how many missed runs start late".to_owned()),
    }
}

impl Put {
    /// The call that stores the schedule.
    pub(super) fn call(&self, schedule: &Schedule) -> Result<PutSchedule, Failure> {
        let mut put = schedule.put(&self.expression).time_zone(&self.time_zone).catch_up(self.missed);
        if let Some(overlap) = self.overlap {
            put = put.overlap(overlap.into());
        }
        if let Some(start) = self.start {
            put = put.start(start);
        }
        if let Some(end) = self.end {
            put = put.end(end);
        }
        let (queue, body) = self.queue_and_body()?;
        Ok(match (&self.topic, &self.saga) {
            (Some(topic), _) => put.publish(topic, self.event(body)),
            (None, Some(definition)) => put.start_saga(ScheduledSaga {
                definition: definition.clone(),
                input: body,
                content_type: self.content_type.clone().unwrap_or_default(),
                search_keys: self.search_keys.clone(),
            }),
            (None, None) => put.enqueue(queue.unwrap_or_default(), self.message(body)),
        })
    }

    /// Without a queue, the body comes in its place.
    fn queue_and_body(&self) -> Result<(Option<&str>, Bytes), Failure> {
        let has_queue = self.topic.is_none() && self.saga.is_none();
        let (queue, body) = match (self.queue.as_deref(), self.body.as_deref()) {
            (queue, body) if has_queue => (queue, body),
            (body, None) => (None, body),
            (_, Some(_)) => {
                let what = "expected no queue with --topic or --saga, but there is one";
                return Err(Failure::usage(what, "leave the queue out, and quote a body that contains spaces"));
            }
        };
        match (&self.file, body) {
            (Some(_), Some(_)) => {
                Err(Failure::usage("expected a body or --file, but got both", "leave one of them out"))
            }
            (Some(file), None) => Ok((queue, crate::input::body(file)?)),
            (None, body) => Ok((queue, Bytes::copy_from_slice(body.unwrap_or_default().as_bytes()))),
        }
    }

    /// The message of each run.
    fn message(&self, body: Bytes) -> NewMessage {
        let mut message = NewMessage::new(body)
            .message_type(self.message_type.clone().unwrap_or_default())
            .content_type(self.content_type.clone().unwrap_or_default());
        if let Some(group) = self.group.as_ref().filter(|group| !group.is_empty()) {
            message = message.group(group);
        }
        for (key, value) in &self.tags {
            message = message.tag(key, value);
        }
        for (name, value) in &self.headers {
            message = message.header(name, value);
        }
        if let Some(priority) = self.priority {
            message = message.priority(priority);
        }
        match self.ttl {
            Some(ttl) => message.ttl(ttl),
            None => message,
        }
    }

    /// The event of each run.
    fn event(&self, body: Bytes) -> NewEvent {
        let mut event = NewEvent::new(body)
            .event_type(self.message_type.clone().unwrap_or_default())
            .content_type(self.content_type.clone().unwrap_or_default());
        if let Some(aggregate) = self.aggregate.as_ref().filter(|aggregate| !aggregate.is_empty()) {
            event = event.aggregate(aggregate, 0);
        }
        for (key, value) in &self.tags {
            event = event.tag(key, value);
        }
        for (name, value) in &self.headers {
            event = event.header(name, value);
        }
        event
    }
}
