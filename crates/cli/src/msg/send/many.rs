//! `rail msg send --lines` and `--jsonl`: sends batch after batch, and keeps only counts.

use std::fs::File;

use ticketrail_client::command_line::command_in;
use ticketrail_client::{Effect, Error, NewMessage, Part, Queue, Refusal, Sent};
use ticketrail_input::Mistake;

use super::batches::{self, Batches, Line};
use super::{Send, SentLine, judge_duplicate};
use crate::exit::{Exit, Failure};
use crate::input;
use crate::output::{self, Format, Listing};

/// How much `--all-or-nothing` reads, in lines and in bytes. Both are more than a server takes, so that near its limits it is the
/// server that names them.
const WHOLE: (usize, usize) = (2_000, 32 << 20);

pub(super) async fn send(namespace: &str, queue: &Queue, args: Send, format: Format) -> Result<Exit, Failure> {
    let (name, file) = (input::name(args.file()), input::open(args.file())?);
    let mut tally = Tally::default();
    if args.all_or_nothing {
        let (numbers, messages) = split(whole(file, &args).map_err(|mistake| unreadable(&name, &mistake, None))?);
        let sent = queue.send_all_or_nothing(messages).await.map_err(|error| named(error, &numbers))?;
        output::list(format, &sent.iter().map(SentLine::new).collect::<Vec<_>>())?;
        sent.iter().for_each(|sent| tally.add(Ok(sent)));
        return tally.judge(namespace, format);
    }
    let (mut batches, mut listing) = (Batches::read(file, args), Listing::new(format));
    // The last line of the last batch that the server has answered.
    let mut sent = None;
    let mut failed = None;
    while !batches.has_ended() {
        let (numbers, messages) = match batches.next().await {
            Ok(batch) if batch.is_empty() => break,
            Ok(batch) => split(batch),
            Err(mistake) if sent.is_none() => return Err(unreadable(&name, &mistake, sent)),
            Err(mistake) => {
                failed = Some(unreadable(&name, &mistake, sent));
                break;
            }
        };
        let results = match queue.send_batch(messages).await {
            Ok(done) => done.results,
            Err(error) => {
                failed = Some(broken_off(error, sent, &numbers, batches.has_ended()));
                break;
            }
        };
        sent = numbers.last().copied();
        results.iter().for_each(|result| tally.add(result.as_ref()));
        output::print(&listing.part(&rows(&results, format))?)?;
        // If all were refused, the error at the end says why.
        if format == Format::Table && !(batches.has_ended() && tally.refused == tally.lines) {
            for (number, refusal) in numbers.iter().zip(&results).filter_map(|(n, it)| Some((n, it.as_ref().err()?))) {
                output::say(format!("line {number}: {refusal}"));
            }
        }
    }
    output::print(&listing.end::<SentLine>()?)?;
    failed.map_or_else(|| tally.judge(namespace, format), Err)
}

/// For people, refusals are printed below the table.
fn rows(results: &[Result<Sent, Refusal>], format: Format) -> Vec<SentLine> {
    let row = |result: &Result<Sent, Refusal>| match result {
        Ok(sent) => Some(SentLine::new(sent)),
        Err(refusal) => (format != Format::Table).then(|| SentLine::refused(refusal)),
    };
    results.iter().filter_map(row).collect()
}

/// All lines, for `--all-or-nothing`.
fn whole(file: File, args: &Send) -> Result<Vec<Line>, Mistake> {
    let (mut lines, mut bytes) = (Vec::new(), 0);
    for line in batches::lines(file, args) {
        let line = line?;
        bytes += line.bytes;
        if lines.len() == WHOLE.0 || bytes > WHOLE.1 {
            return Err(Mistake::new(
                0,
                "expected at most 1000 lines and 4 MiB with --all-or-nothing, but there is more",
            ));
        }
        lines.push(line);
    }
    Ok(lines)
}

/// The line numbers, and the messages.
fn split(lines: Vec<Line>) -> (Vec<u64>, Vec<NewMessage>) {
    lines.into_iter().map(|line| (line.number, line.message)).unzip()
}

/// What has become of the lines so far.
#[derive(Default)]
struct Tally {
    lines: u64,
    refused: u64,
    first_refusal: Option<Refusal>,
    duplicates: u64,
    /// The duplicates whose first message is dead, so that their work is never done.
    dead: u64,
    first_dead: Option<Sent>,
}

impl Tally {
    fn add(&mut self, result: Result<&Sent, &Refusal>) {
        self.lines += 1;
        match result {
            Err(refusal) => {
                self.refused += 1;
                self.first_refusal.get_or_insert_with(|| refusal.clone());
            }
            Ok(sent) if sent.duplicate && sent.is_dead() => {
                self.dead += 1;
                self.first_dead.get_or_insert_with(|| sent.clone());
            }
            Ok(sent) => self.duplicates += u64::from(sent.duplicate),
        }
    }

    /// The exit code. If all lines were refused, it is the failure of the first one.
    fn judge(self, namespace: &str, format: Format) -> Result<Exit, Failure> {
        match (self.first_refusal, self.first_dead) {
            (Some(first), _) if self.refused == self.lines => Err(Error::Refused(first).into()),
            (Some(_), _) => {
                if format == Format::Table {
                    output::say(format!("{} of {} were refused", self.refused, self.lines));
                }
                Ok(Exit::Partly)
            }
            (None, Some(one)) if self.dead == 1 => {
                judge_duplicate(namespace, &one, "one message was not added: the queue remembers its dedup id")
            }
            (None, Some(first)) => Err(Failure::new(
                Exit::Conflict,
                format!(
                    "{} messages were not added: the queue remembers their dedup ids, and the work of the first messages with \
                     these ids was not done",
                    self.dead
                ),
                format!(
                    "see why with `{}`, and the others' ids above; --jsonl --without-dedup adds them anyway",
                    command_in(namespace, "msg get", &[&first.message_id], "")
                ),
            )),
            (None, None) => {
                if self.duplicates > 0 {
                    output::say(format!("{} were not added: the queue remembers their dedup ids", self.duplicates));
                }
                Ok(Exit::Ok)
            }
        }
    }
}

/// The failure for a mistake in the input. `sent`: the last line that was sent.
fn unreadable(file: &str, mistake: &Mistake, sent: Option<u64>) -> Failure {
    let Some(sent) = sent else { return Failure::plain(Exit::Usage, format!("{file}: {mistake}; nothing was sent")) };
    let what = format!("{file}: {mistake}; lines up to {sent} were sent, and none after them");
    let first = sent + 1;
    Failure::usage(what, format!("fix it, then send from line {first} on: `tail -n +{first} FILE | rail msg send …`"))
}

/// The failure if one line has refused all. It names that line.
fn named(error: Error, numbers: &[u64]) -> Failure {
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
fn broken_off(error: Error, sent: Option<u64>, batch: &[u64], is_last: bool) -> Failure {
    let (effect, blamed) = (error.effect(), error.refusal().and_then(blamed));
    let mut failure = Failure::from(error);
    let (Some(first), Some(end)) = (batch.first(), batch.last()) else { return failure };
    if let Some(line) = blamed.and_then(|index| batch.get(index)) {
        let sent = sent
            .map_or("nothing was sent".to_owned(), |sent| format!("lines up to {sent} were sent, and none after them"));
        failure.what = format!("line {line}: {}; {sent}", failure.what);
        failure.next =
            Some(format!("fix line {line}, then send from line {first} on: `tail -n +{first} FILE | rail msg send …`"));
        return failure;
    }
    let before = sent.map_or(String::new(), |sent| format!("lines up to {sent} were sent; "));
    let of_batch = match effect {
        Effect::Nothing => format!("nothing was sent from line {first} on"),
        Effect::Unknown if is_last => format!("the outcome of lines {first} to {end} is unknown"),
        Effect::Unknown => format!("the outcome of lines {first} to {end} is unknown; no later line was sent"),
    };
    failure.what = format!("{before}{of_batch}: {}", failure.what);
    failure.next = Some(match effect {
        Effect::Nothing => format!("send the rest with `tail -n +{first} FILE | rail msg send …`"),
        Effect::Unknown => format!(
            "check with `rail queue show` or `rail msg peek` whether lines {first} to {end} are there, then send the rest with `tail \
             -n +LINE FILE | rail msg send …`; lines with a dedup_id are safe to send again"
        ),
    });
    failure
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_list_that_was_broken_off_says_where_to_go_on() {
        let (last, waited) = ("the server has gone".to_owned(), Duration::from_secs(5));
        let batch = [501, 502, 1_000];
        let unknown = Error::Unknown { last: last.clone(), waited };
        let failure = broken_off(unknown, Some(500), &batch, false);
        let says = "lines up to 500 were sent; the outcome of lines 501 to 1000 is unknown; no later line was sent: ";
        assert!(failure.what.starts_with(says), "{}", failure.what);
        let failure = broken_off(Error::Unavailable { last, waited, reason: None }, None, &batch, true);
        assert!(failure.what.starts_with("nothing was sent from line 501 on: "), "{}", failure.what);
        assert!(failure.next.is_some_and(|next| next.contains("tail -n +501")));
    }
}
