//! `rail msg send`.

mod batches;
mod many;

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use clap::Args;
use serde::Serialize;
use ticketrail_client::command_line::command_in;
use ticketrail_client::{Client, First, NewMessage, Refusal, Sent};

use crate::exit::{Exit, Failure, Said};
use crate::input;
use crate::output::{self, Format, Row, timestamp};
use crate::parse;

#[derive(Debug, Args)]
pub(super) struct Send {
    /// The queue
    queue: String,
    /// The body; read from stdin if it is `-`, or if it and --file are both omitted
    body: Option<String>,
    /// Read the body from a file; `-` is stdin
    #[arg(long, short = 'f', conflicts_with = "body", value_name = "FILE")]
    file: Option<PathBuf>,
    /// Send each line of the file or of stdin as a message, without its newline, as it arrives; empty lines are skipped
    #[arg(long, conflicts_with = "body")]
    lines: bool,
    /// Each line is a message with all its fields, as `rail msg peek -o jsonl` prints them; flags override fields
    #[arg(long, conflicts_with_all = ["body", "lines"])]
    jsonl: bool,
    /// The message becomes ready after this delay
    #[arg(long, value_parser = parse::delay, value_name = "DURATION", conflicts_with = "at")]
    delay: Option<Duration>,
    /// The message becomes ready at this time
    #[arg(long, value_parser = parse::time, value_name = "TIME")]
    at: Option<SystemTime>,
    /// A tag; repeatable
    #[arg(long = "tag", value_parser = parse::pair, value_name = "KEY=VALUE")]
    tags: Vec<(String, String)>,
    /// A header; repeatable
    #[arg(long = "header", short = 'H', value_parser = parse::pair, value_name = "NAME=VALUE")]
    headers: Vec<(String, String)>,
    /// The message's type, such as order.placed
    #[arg(long = "type", value_name = "TYPE")]
    message_type: Option<String>,
    /// The body's media type, such as application/json
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Links a reply to its request
    #[arg(long, value_name = "ID")]
    correlation_id: Option<String>,
    /// The queue for replies, or none
    #[arg(long, value_parser = parse::text_or_none, value_name = "QUEUE")]
    reply_to: Option<String>,
    /// The group, or none; the messages of a group are delivered one at a time, in order
    #[arg(long, value_parser = parse::text_or_none, value_name = "GROUP")]
    group: Option<String>,
    /// The priority, 0 to 9; 9 is the highest [default: 4]
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..=9), value_name = "N")]
    priority: Option<u8>,
    /// An idempotency key for the message, such as an order number, or none; while the queue remembers it, the message is not added twice
    #[arg(long, value_parser = parse::text_or_none, conflicts_with_all = ["lines", "jsonl"], value_name = "ID")]
    dedup: Option<String>,
    /// The message expires this long after it first becomes ready [default: the queue's]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    ttl: Option<Duration>,
    /// The message expires at this time; if --ttl is given too, the earlier time applies
    #[arg(long, value_parser = parse::time, value_name = "TIME")]
    expires_at: Option<SystemTime>,
    /// Dead-letter the message after this many failures, 1 to 100; 0: no limit [default: the queue's]
    #[arg(long, value_name = "N")]
    max_attempts: Option<u32>,
    /// The base of the exponential backoff; the n-th delay is 50 to 100 % of base * 2^n [default: the queue's]
    #[arg(long, value_parser = parse::duration, requires = "backoff_cap", value_name = "DURATION")]
    backoff_base: Option<Duration>,
    /// The longest backoff [default: the queue's]
    #[arg(long, value_parser = parse::duration, requires = "backoff_base", value_name = "DURATION")]
    backoff_cap: Option<Duration>,
    /// The dead-letter queue [default: the queue's]
    #[arg(long, value_name = "QUEUE")]
    dead_letter_queue: Option<String>,
    /// With --jsonl: ignore the dedup ids of the lines, so that a queue that remembers them accepts the messages again
    #[arg(long, requires = "jsonl")]
    without_dedup: bool,
    /// If one line is refused, refuse all; at most 1000 lines
    #[arg(long, conflicts_with = "body")]
    all_or_nothing: bool,
}

impl Send {
    /// The file to read.
    fn file(&self) -> &Path {
        self.file.as_deref().unwrap_or(Path::new("-"))
    }

    /// Applies the flags to a message.
    fn message(&self, mut message: NewMessage) -> NewMessage {
        for (key, value) in &self.tags {
            message = message.tag(key, value);
        }
        for (name, value) in &self.headers {
            message = message.header(name, value);
        }
        message = with(message, self.message_type.as_ref(), NewMessage::message_type);
        message = with(message, self.content_type.as_ref(), NewMessage::content_type);
        message = with(message, self.correlation_id.as_ref(), NewMessage::correlation_id);
        message = with(message, self.reply_to.as_ref(), NewMessage::reply_to);
        message = with(message, self.group.as_ref().filter(|group| !group.is_empty()), NewMessage::group);
        message = with(message, self.priority, NewMessage::priority);
        message = with(message, self.dedup.as_ref().filter(|id| !id.is_empty()), NewMessage::dedup);
        message = with(message, self.ttl, NewMessage::ttl);
        message = with(message, self.expires_at, NewMessage::expires_at);
        message = with(message, self.max_attempts, NewMessage::max_attempts);
        message = with(message, self.dead_letter_queue.as_ref(), NewMessage::dead_letter_queue);
        if let (Some(base), Some(cap)) = (self.backoff_base, self.backoff_cap) {
            message = message.backoff(base, cap);
        }
        message = with(message, self.delay, NewMessage::delay);
        with(message, self.at, NewMessage::available_at)
    }
}

/// Sets a field of the message if the value was given.
fn with<T>(message: NewMessage, said: Option<T>, set: impl FnOnce(NewMessage, T) -> NewMessage) -> NewMessage {
    match said {
        Some(said) => set(message, said),
        None => message,
    }
}

/// The result for one message.
#[derive(Debug, Serialize)]
struct SentLine {
    id: Option<String>,
    sequence: Option<u64>,
    available_at: Option<String>,
    duplicate: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    first: Option<FirstLine>,
    /// Why the message was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Said>,
}

/// What became of the first message with a dedup id.
#[derive(Debug, Serialize)]
struct FirstLine {
    state: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letter_queue: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letter_reason: Option<&'static str>,
}

impl SentLine {
    fn new(sent: &Sent) -> Self {
        Self {
            id: Some(sent.message_id.clone()),
            sequence: Some(sent.sequence),
            available_at: Some(timestamp(sent.available_at)),
            duplicate: sent.duplicate,
            first: sent.first.as_ref().map(FirstLine::new),
            error: None,
        }
    }

    fn refused(refusal: &Refusal) -> Self {
        let error = Some(Said::new(refusal));
        Self { id: None, sequence: None, available_at: None, duplicate: false, first: None, error }
    }
}

impl FirstLine {
    fn new(first: &First) -> Self {
        let dead = match first {
            First::DeadLettered { queue, reason } => Some((queue.clone(), reason.as_str())),
            First::Delayed
            | First::Ready
            | First::Blocked
            | First::Leased
            | First::Acked
            | First::Expired
            | First::Dropped
            | First::Other => None,
        };
        let (dead_letter_queue, dead_letter_reason) = dead.unzip();
        Self { state: first.as_str(), dead_letter_queue, dead_letter_reason }
    }
}

/// Reports that a message was not added, and why: `known`. It is a failure if the first message is dead, because then the
/// work is never done.
fn judge_duplicate(namespace: &str, sent: &Sent, known: &str) -> Result<Exit, Failure> {
    let id = &sent.message_id;
    let conflict = |what: String, next: String| Err(Failure::new(Exit::Conflict, what, next));
    let is = match &sent.first {
        Some(First::DeadLettered { queue, reason }) => {
            let [get, cancel] = ["msg get", "msg cancel"].map(|verb| command_in(namespace, verb, &[id], ""));
            return conflict(
                format!("{known}, and its message {id} is a dead letter in {queue} ({})", reason.as_str()),
                format!("see why with `{get}`; `{cancel}` removes it, then send again"),
            );
        }
        Some(First::Expired) => {
            return conflict(
                format!("{known}, and its message {id} expired before it was processed"),
                "send it under another dedup id, with a longer --ttl, or when the queue's dedup window is over".into(),
            );
        }
        Some(First::Dropped) => {
            return conflict(
                format!("{known}, and its message {id} was dropped after its last attempt"),
                "send it under another dedup id, or when the queue's dedup window is over".into(),
            );
        }
        Some(First::Delayed) => "waits for its time",
        Some(First::Ready) => "waits for a receiver",
        Some(First::Blocked) => "waits for an earlier message of its group",
        Some(First::Leased) => "is with a receiver",
        Some(First::Acked) => "was acked",
        Some(First::Other) | None => "was sent before",
    };
    output::say(format_args!("{known}; its message {id} {is}"));
    Ok(Exit::Ok)
}

impl Row for SentLine {
    const COLUMNS: &'static [&'static str] = &["ID", "SEQUENCE", "AVAILABLE", "DUPLICATE"];

    fn cells(&self) -> Vec<String> {
        let duplicate = match &self.first {
            Some(first) => first.state,
            None if self.duplicate => "yes",
            None => "",
        };
        let sequence = self.sequence.map(|sequence| sequence.to_string());
        vec![
            self.id.clone().unwrap_or_default(),
            sequence.unwrap_or_default(),
            self.available_at.clone().unwrap_or_default(),
            duplicate.to_owned(),
        ]
    }
}

pub(super) async fn run(client: &Client, args: Send, format: Format) -> Result<Exit, Failure> {
    let queue = client.queue(&args.queue);
    if args.lines || args.jsonl {
        return many::send(client.namespace(), &queue, args, format).await;
    }
    if args.all_or_nothing {
        return Err(Failure::usage(
            "expected --lines or --jsonl with --all-or-nothing",
            "a single message is always atomic",
        ));
    }
    let body = match &args.body {
        Some(body) if body != "-" => Bytes::copy_from_slice(body.as_bytes()),
        Some(_) | None => input::body(args.file())?,
    };
    let sent = queue.send(args.message(NewMessage::new(body))).await?;
    output::list(format, &[SentLine::new(&sent)])?;
    let known = "nothing was added: the queue remembers this dedup id";
    if sent.duplicate { judge_duplicate(client.namespace(), &sent, known) } else { Ok(Exit::Ok) }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        send: Send,
    }

    fn parse(line: &str) -> Result<Send, clap::Error> {
        Line::try_parse_from(["send"].into_iter().chain(line.split_whitespace())).map(|line| line.send)
    }

    #[test]
    fn all_that_is_said_goes_with_the_message() {
        let send = parse(
            "orders x --group g --priority 9 --dedup d --ttl 1h --expires-at 2030-01-01T00:00:00Z --max-attempts 2 \
             --backoff-base 1s --backoff-cap 5s --dead-letter-queue morgue --delay 5s --tag a=b",
        );
        let at = parse::time("2030-01-01T00:00:00Z").expect("a time");
        let expected = NewMessage::new("x")
            .group("g")
            .priority(9)
            .dedup("d")
            .ttl(Duration::from_secs(3_600))
            .expires_at(at)
            .max_attempts(2)
            .backoff(Duration::from_secs(1), Duration::from_secs(5))
            .dead_letter_queue("morgue")
            .delay(Duration::from_secs(5))
            .tag("a", "b");
        assert_eq!(send.expect("flags").message(NewMessage::new("x")), expected);
        assert_eq!(parse("orders x").expect("flags").message(NewMessage::new("x")), NewMessage::new("x"));
    }

    #[test]
    fn what_cannot_be_meant_is_refused() {
        for line in [
            "orders x --priority 10",
            "orders --lines --dedup d",
            "orders --lines --jsonl",
            "orders x --jsonl",
            "orders x --all-or-nothing",
            "orders x --backoff-base 1s",
            "orders x --delay 1s --at 2030-01-01T00:00:00Z",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
