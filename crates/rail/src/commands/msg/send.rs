//! `rail msg send`.

use std::io::{self, IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use clap::Args;
use serde::Serialize;
use ticketrail_client::{Client, Effect, Error, First, NewMessage, Part, Refusal, Sent};

use super::judge;
use crate::exit::{Exit, Failure, Said};
use crate::output::{self, Format, Row, timestamp};
use crate::parse;

#[derive(Debug, Args)]
pub(super) struct Send {
    /// The queue
    queue: String,
    /// The body; `-`, or neither it nor --file: stdin
    body: Option<String>,
    /// Read the body from a file; `-` is stdin
    #[arg(long, short = 'f', conflicts_with = "body", value_name = "FILE")]
    file: Option<PathBuf>,
    /// Send each line of the file or of stdin as a message, without its line end; empty lines are skipped
    #[arg(long, conflicts_with = "body")]
    lines: bool,
    /// Each line is a message with all its fields, as `rail msg peek -o jsonl` prints them; flags replace fields
    #[arg(long, conflicts_with_all = ["body", "lines"])]
    jsonl: bool,
    /// The message becomes ready after this time from now
    #[arg(long, value_parser = parse::duration, value_name = "DURATION", conflicts_with = "at")]
    delay: Option<Duration>,
    /// The message becomes ready at this time
    #[arg(long, value_parser = parse::time, value_name = "TIME")]
    at: Option<SystemTime>,
    /// A tag; may be given many times
    #[arg(long = "tag", value_parser = parse::pair, value_name = "KEY=VALUE")]
    tags: Vec<(String, String)>,
    /// A header; may be given many times
    #[arg(long = "header", short = 'H', value_parser = parse::pair, value_name = "NAME=VALUE")]
    headers: Vec<(String, String)>,
    /// The message's type, such as order.placed
    #[arg(long = "type", value_name = "TYPE")]
    message_type: Option<String>,
    /// The body's media type, such as application/json
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Connects a reply to its request
    #[arg(long, value_name = "ID")]
    correlation_id: Option<String>,
    /// The queue for replies
    #[arg(long, value_name = "QUEUE")]
    reply_to: Option<String>,
    /// The group; the messages of a group are received one after the other, in order
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// The priority, 0 to 9; 9 is the highest [default: 4]
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..=9), value_name = "N")]
    priority: Option<u8>,
    /// Your own key for the message, such as an order number; while the queue remembers it, the message is not added twice
    #[arg(long, conflicts_with_all = ["lines", "jsonl"], value_name = "ID")]
    dedup: Option<String>,
    /// The message expires this long after it first becomes ready [default: the queue's]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    ttl: Option<Duration>,
    /// The message expires at this time; if --ttl is given too, the earlier time counts
    #[arg(long, value_parser = parse::time, value_name = "TIME")]
    expires_at: Option<SystemTime>,
    /// Dead-letter the message after this many failures, 1 to 100; 0: no limit [default: the queue's]
    #[arg(long, value_name = "N")]
    max_attempts: Option<u32>,
    /// The base of the backoff; the n-th one is between half and the whole of base * 2^n [default: the queue's]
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
        message = with(message, self.group.as_ref(), NewMessage::group);
        message = with(message, self.priority, NewMessage::priority);
        message = with(message, self.dedup.as_ref(), NewMessage::dedup);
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

/// One message of a file, with its line number, from 1.
struct Line {
    number: usize,
    bytes: usize,
    message: NewMessage,
}

/// The non-empty lines of a body, without their line ends, each with its number.
fn lines(body: &Bytes) -> impl Iterator<Item = (usize, Bytes)> {
    (1..)
        .zip(body.split(|byte| *byte == b'\n'))
        .map(|(number, line)| (number, line.strip_suffix(b"\r").unwrap_or(line)))
        .filter(|(_, line)| !line.is_empty())
        .map(|(number, line)| (number, body.slice_ref(line)))
}

/// The messages in a body with `--lines` or `--jsonl`.
fn messages(args: &Send, body: &Bytes) -> Result<Vec<Line>, Failure> {
    let read = |(number, line): (usize, Bytes)| {
        let bytes = line.len();
        if !args.jsonl {
            return Ok(Line { number, bytes, message: args.message(NewMessage::new(line)) });
        }
        let message = super::line::parse(&line, &args.queue).map_err(|error| {
            let what = format!("line {number}: {error}; nothing was sent");
            Failure::usage(what, "see what the fields are with `rail msg peek -o jsonl`")
        })?;
        let message = if args.without_dedup { message.dedup("") } else { message };
        Ok(Line { number, bytes, message: args.message(message) })
    };
    lines(body).filter(|(_, line)| !(args.jsonl && super::line::is_blank(line))).map(read).collect()
}

/// The failure if one line has refused all. It names that line.
fn named(error: Error, numbers: &[usize]) -> Failure {
    let part = error.refusal().and_then(Refusal::part);
    let mut failure = Failure::from(error);
    if let Some(Part::Enqueue(index)) = part
        && let Some(number) = numbers.get(index)
    {
        failure.what = format!("line {number}: {}; nothing was sent", failure.what);
    }
    failure
}

/// The message of a list for whose sake the whole list was refused: `messages[7].priority` names the eighth.
fn blamed(refusal: &Refusal) -> Option<usize> {
    refusal.metadata.get("field")?.strip_prefix("messages[")?.split_once(']')?.0.parse().ok()
}

/// Says of a list that was broken off what is on the queue, so that nobody sends it twice.
fn broken_off(error: Error, sent: Option<usize>, batch: &[usize], last: Option<usize>) -> Failure {
    let (effect, blamed) = (error.effect(), error.refusal().and_then(blamed));
    let mut failure = Failure::from(error);
    let (Some(first), Some(end)) = (batch.first(), batch.last()) else { return failure };
    if let Some(line) = blamed.and_then(|index| batch.get(index)) {
        let sent = sent
            .map_or("nothing was sent".to_owned(), |sent| format!("lines up to {sent} were sent, and none after them"));
        failure.what = format!("line {line}: {}; {sent}", failure.what);
        failure.next = Some(format!(
            "mend line {line}, then send from line {first} on: `tail -n +{first} FILE | rail msg send …`"
        ));
        return failure;
    }
    let before = sent.map_or(String::new(), |sent| format!("lines up to {sent} were sent; "));
    let of_batch = match effect {
        Effect::Nothing => format!("none from line {first} on was"),
        Effect::Unknown if last == Some(*end) => format!("of lines {first} to {end} it is not known"),
        Effect::Unknown => format!("of lines {first} to {end} it is not known; none after them was"),
    };
    failure.what = format!("{before}{of_batch}: {}", failure.what);
    failure.next = Some(match effect {
        Effect::Nothing => format!("send the rest with `tail -n +{first} FILE | rail msg send …`"),
        Effect::Unknown => format!(
            "see with `rail queue show` or `rail msg peek` whether lines {first} to {end} are there, then send the rest with `tail \
             -n +LINE FILE | rail msg send …`; lines with a dedup_id can be sent again without harm"
        ),
    });
    failure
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
fn judge_duplicate(sent: &Sent, known: &str) -> Result<Exit, Failure> {
    let id = &sent.message_id;
    let conflict = |what: String, next: String| Err(Failure::new(Exit::Conflict, what, next));
    let is = match &sent.first {
        Some(First::DeadLettered { queue, reason }) => {
            return conflict(
                format!("{known}, and its message {id} is a dead letter in {queue} ({})", reason.as_str()),
                format!("see why with `rail msg get {id}`; `rail msg cancel {id}` removes it, then send again"),
            );
        }
        Some(First::Expired) => {
            return conflict(
                format!("{known}, and its message {id} expired before anybody had done it"),
                "send it under another dedup id, with a longer --ttl, or when the queue's dedup window is over".into(),
            );
        }
        Some(First::Dropped) => {
            return conflict(
                format!("{known}, and its message {id} was dropped at the end of its attempts"),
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

/// The exit code for a file. It is a failure if a line added nothing and the first message with its dedup id is dead.
fn judge_duplicates<'a>(sent: impl IntoIterator<Item = &'a Sent>) -> Result<Exit, Failure> {
    let duplicates: Vec<&Sent> = sent.into_iter().filter(|sent| sent.duplicate).collect();
    let dead: Vec<&Sent> = duplicates.iter().copied().filter(|sent| sent.is_dead()).collect();
    match dead.as_slice() {
        [] if !duplicates.is_empty() => {
            output::say(format!("{} were not added: the queue remembers their dedup ids", duplicates.len()));
            Ok(Exit::Ok)
        }
        [] => Ok(Exit::Ok),
        [one] => judge_duplicate(one, "one message was not added: the queue remembers its dedup id"),
        [first, ..] => Err(Failure::new(
            Exit::Conflict,
            format!(
                "{} messages were not added: the queue remembers their dedup ids, and the work of the first messages with \
                 these ids was not done",
                dead.len()
            ),
            format!(
                "see why with `rail msg get {}`, and the others' ids above; --jsonl --without-dedup adds them all the same",
                first.message_id
            ),
        )),
    }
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

/// Messages in one batch of `send --lines`. This and the size are well below the server's limits of 1,000 and 4 MiB.
const BATCH_MESSAGES: usize = 500;
const BATCH_BYTES: usize = 2 << 20;

pub(super) async fn run(client: &Client, args: Send, format: Format) -> Result<Exit, Failure> {
    let queue = client.queue(&args.queue);
    let body = match (&args.body, &args.file) {
        (Some(body), _) if body != "-" => Bytes::copy_from_slice(body.as_bytes()),
        (_, Some(file)) => read(file)?,
        (_, None) => read(Path::new("-"))?,
    };
    if !args.lines && !args.jsonl {
        if args.all_or_nothing {
            return Err(Failure::usage(
                "expected --lines or --jsonl with --all-or-nothing",
                "one message is whole anyway",
            ));
        }
        let sent = queue.send(args.message(NewMessage::new(body))).await?;
        output::list(format, &[SentLine::new(&sent)])?;
        let known = "nothing was added: the queue remembers this dedup id";
        return if sent.duplicate { judge_duplicate(&sent, known) } else { Ok(Exit::Ok) };
    }
    let lines = messages(&args, &body)?;
    if args.all_or_nothing {
        let (numbers, messages) = split(lines);
        let sent = queue.send_all_or_nothing(messages).await.map_err(|error| named(error, &numbers))?;
        output::list(format, &sent.iter().map(SentLine::new).collect::<Vec<_>>())?;
        return judge_duplicates(&sent);
    }
    let last = lines.last().map(|line| line.number);
    let mut results = Vec::new();
    let mut sent = None;
    let mut failed = None;
    for batch in batches(lines) {
        let (numbers, messages) = split(batch);
        match queue.send_batch(messages).await {
            Ok(done) => {
                results.extend(done.results);
                sent = numbers.last().copied();
            }
            Err(error) => {
                failed = Some(broken_off(error, sent, &numbers, last));
                break;
            }
        }
    }
    let line = |result: &Result<Sent, Refusal>| match (result, format) {
        (Ok(sent), _) => Some(SentLine::new(sent)),
        // For people, refusals are printed below the table.
        (Err(_), Format::Table) => None,
        (Err(refusal), Format::Json | Format::Jsonl) => Some(SentLine::refused(refusal)),
    };
    output::list(format, &results.iter().filter_map(line).collect::<Vec<_>>())?;
    let judged = judge(format, results.iter().map(|result| result.as_ref().err()));
    if let Some(failure) = failed {
        // Some lines before the failure may have been refused one by one: who sends the rest must know.
        if let (Format::Table, Err(refused)) = (format, &judged) {
            output::say(format!("of the lines before that: {}", refused.what));
        }
        return Err(failure);
    }
    let exit = judged?;
    if exit == Exit::Ok { judge_duplicates(results.iter().flatten()) } else { Ok(exit) }
}

/// The line numbers, and the messages.
fn split(lines: Vec<Line>) -> (Vec<usize>, Vec<NewMessage>) {
    lines.into_iter().map(|line| (line.number, line.message)).unzip()
}

/// Splits the lines into batches.
fn batches(lines: Vec<Line>) -> Vec<Vec<Line>> {
    let (mut batches, mut bytes): (Vec<Vec<Line>>, usize) = (Vec::new(), 0);
    for line in lines {
        match batches.last_mut().filter(|batch| batch.len() < BATCH_MESSAGES && bytes + line.bytes <= BATCH_BYTES) {
            Some(batch) => {
                bytes += line.bytes;
                batch.push(line);
            }
            None => {
                bytes = line.bytes;
                batches.push(vec![line]);
            }
        }
    }
    batches
}

/// Reads a whole file, or stdin.
pub(crate) fn read(file: &Path) -> Result<Bytes, Failure> {
    let mut body = Vec::new();
    if file == Path::new("-") {
        if io::stdin().is_terminal() {
            output::say("reading from the terminal; Ctrl-D on an empty line ends it");
        }
        io::stdin().lock().read_to_end(&mut body)?;
    } else {
        body = std::fs::read(file).map_err(|error| {
            let what = format!("expected to read {}, but {error}", file.display());
            Failure::new(Exit::NotFound, what, "name another file, or `-` for stdin")
        })?;
    }
    Ok(body.into())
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

    #[test]
    fn empty_lines_are_no_messages() {
        let all: Vec<_> = lines(&Bytes::from_static(b"a\n\nb\r\n")).collect();
        assert_eq!(all, [(1, Bytes::from_static(b"a")), (3, Bytes::from_static(b"b"))]);
    }

    #[test]
    fn a_list_that_was_broken_off_says_where_to_go_on() {
        let (last, waited) = ("the server has gone".to_owned(), Duration::from_secs(5));
        let batch = [501, 502, 1_000];
        let unknown = Error::Unknown { last: last.clone(), waited };
        let failure = broken_off(unknown, Some(500), &batch, Some(2_000));
        let says = "lines up to 500 were sent; of lines 501 to 1000 it is not known; none after them was: ";
        assert!(failure.what.starts_with(says), "{}", failure.what);
        let failure = broken_off(Error::Unavailable { last, waited, reason: None }, None, &batch, Some(1_000));
        assert!(failure.what.starts_with("none from line 501 on was: "), "{}", failure.what);
        assert!(failure.next.is_some_and(|next| next.contains("tail -n +501")));
    }
}
