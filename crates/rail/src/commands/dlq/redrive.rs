//! Moves dead letters back, or discards them: counts them, asks, and follows the redrive to its end.

use std::time::{Duration, SystemTime};

use clap::{Args, ValueEnum};
use ticketrail_client::command_line::{command_in, key_text};
use ticketrail_client::{DeadLetterReason, DeadLetters, Redrive, RedriveCall, RedriveCount, RedriveState};
use tokio::time::sleep;

use crate::confirm::{Sure, confirm};
use crate::exit::{Exit, Failure};
use crate::output::{self, Format};
use crate::parse;
use crate::view::dead_letter::{CountCard, RedriveCard, StayedView};

/// How often a running redrive is looked at.
const LOOK: Duration = Duration::from_millis(200);
/// How often its progress is printed.
const SAY: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(super) struct Which {
    /// A dead-letter queue; or a source queue, to select only its dead letters
    pub(super) queue: String,
    /// Only messages with this code, as `rail dlq causes` shows it
    #[arg(long)]
    code: Option<String>,
    /// Only messages that are dead letters for this reason; repeatable
    #[arg(long = "dead-letter-reason", value_enum, value_name = "REASON")]
    reasons: Vec<ReasonArg>,
    /// Only messages with this tag; repeatable
    #[arg(long = "tag", value_parser = parse::pair, value_name = "KEY=VALUE")]
    tags: Vec<(String, String)>,
    /// Only messages of this group
    #[arg(long)]
    group: Option<String>,
    /// Only messages with this key; '' is the key of messages without a value
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Only messages that have been dead letters for at least this long
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    older_than: Option<Duration>,
    /// Only messages that have been dead letters for at most this long
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    newer_than: Option<Duration>,
    /// Only this message; repeatable
    #[arg(long = "id", value_name = "ID")]
    ids: Vec<String>,
    /// The maximum rate, in messages per second [default: as fast as they can be written]
    #[arg(long, value_parser = rate, value_name = "N")]
    rate: Option<u32>,
    /// The maximum number of messages [default: all]
    #[arg(long, value_name = "N")]
    max: Option<u64>,
    /// Only count, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Return immediately; the server continues in the background
    #[arg(long, conflicts_with = "dry_run")]
    detach: bool,
    /// The reason, shown by `rail dlq tasks`
    #[arg(long, value_parser = parse::reason)]
    reason: Option<String>,
    #[command(flatten)]
    sure: Sure,
}

#[derive(Debug, Args)]
pub(super) struct RedriveArgs {
    #[command(flatten)]
    pub(super) which: Which,
    /// Move them all to this queue, not to their source queues
    #[arg(long, value_name = "QUEUE")]
    to: Option<String>,
    /// Skip messages that have already been redriven this many times
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    max_redrives: u32,
}

/// Why messages are dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum ReasonArg {
    /// Their attempts were used up
    Attempts,
    /// A worker rejected them
    Rejected,
    /// Their time to live was over
    Expired,
    /// An earlier message of their group was dead-lettered
    Group,
    /// They were held for longer than the queue's max_hold
    Held,
}

impl From<ReasonArg> for DeadLetterReason {
    fn from(reason: ReasonArg) -> Self {
        match reason {
            ReasonArg::Attempts => DeadLetterReason::Attempts,
            ReasonArg::Rejected => DeadLetterReason::Rejected,
            ReasonArg::Expired => DeadLetterReason::Expired,
            ReasonArg::Group => DeadLetterReason::Group,
            ReasonArg::Held => DeadLetterReason::Held,
        }
    }
}

/// Parses a rate such as `500` or `500/s`.
fn rate(text: &str) -> Result<u32, String> {
    let number = text.strip_suffix("/s").unwrap_or(text).trim();
    match number.parse() {
        Ok(rate) if rate > 0 => Ok(rate),
        Ok(_) | Err(_) => Err(format!("expected messages per second, such as 500 or 500/s, but got {text:?}")),
    }
}

impl RedriveArgs {
    pub(super) fn call(&self, dead_letter_queue: &str, dead: &DeadLetters) -> RedriveCall {
        let call = self.which.select(dead_letter_queue, dead.redrive()).max_redrives(self.max_redrives);
        match &self.to {
            Some(queue) => call.to(queue),
            None => call,
        }
    }
}

impl Which {
    /// Chooses among the dead letters of `dead_letter_queue`.
    pub(super) fn select(&self, dead_letter_queue: &str, mut call: RedriveCall) -> RedriveCall {
        #[expect(clippy::disallowed_methods, reason = "the person means their own clock")]
        let now = SystemTime::now();
        if self.queue != dead_letter_queue {
            call = call.source(&self.queue);
        }
        if let Some(code) = &self.code {
            call = call.code(code);
        }
        if let Some(group) = &self.group {
            call = call.group(group);
        }
        if let Some(key) = &self.key {
            call = call.key(key);
        }
        if let Some(age) = self.older_than {
            call = call.until(now.checked_sub(age).unwrap_or(SystemTime::UNIX_EPOCH));
        }
        if let Some(age) = self.newer_than {
            call = call.from(now.checked_sub(age).unwrap_or(SystemTime::UNIX_EPOCH));
        }
        let call = self.reasons.iter().fold(call, |call, reason| call.reason_was((*reason).into()));
        let call = self.tags.iter().fold(call, |call, (name, value)| call.tag(name, value));
        let call = self.ids.iter().fold(call, |call, id| call.message(id));
        let author = std::env::var("USER").unwrap_or_else(|_| "rail".to_owned());
        call.rate(self.rate.unwrap_or(0))
            .max(self.max.unwrap_or(0))
            .because(self.reason.clone().unwrap_or_default(), author)
    }

    /// Counts, asks, starts the redrive, and follows it to its end. There is no `call` if the dead-letter queue does not exist.
    pub(super) async fn run(
        &self,
        namespace: &str,
        dead: &DeadLetters,
        call: Option<RedriveCall>,
        verb: &str,
        format: Format,
    ) -> Result<Exit, Failure> {
        let count = match &call {
            Some(call) => call.count().await?,
            None => RedriveCount::default(),
        };
        let messages = self.max.map_or(count.messages, |max| max.min(count.messages));
        if self.dry_run {
            output::card(format, &CountCard::new(messages, &count))?;
            return Ok(Exit::Ok);
        }
        let stay = match count.stayed.total() {
            0 => String::new(),
            _ => format!(" ({} stay)", StayedView::new(&count.stayed)),
        };
        let of_key = self.key.as_ref().map(|key| format!(" with the key {}", key_text(key))).unwrap_or_default();
        let Some(call) = call.filter(|_| messages > 0) else {
            let what = format!("no dead letters in {}{of_key} to {verb}{stay}", dead.name());
            let causes = command_in(namespace, "dlq causes", &[dead.name()], "");
            let next = match count.stayed.queue_missing {
                0 => format!("list them with `{causes}`"),
                _ => format!("create the queue that `{causes}` names, or move them to another one with --to QUEUE"),
            };
            return Err(Failure::new(Exit::NotFound, what, next));
        };
        confirm(&self.sure, &format!("{verb} {messages} dead letters of {}{of_key}?{stay}", self.queue))?;
        // Exactly the messages that were counted.
        let number = call.last_sequence(count.last_sequence).await?;
        if !self.detach {
            output::say("the server continues if you exit; `rail dlq tasks` shows its progress");
        }
        let find = async || dead.redrives().await.map(|all| all.into_iter().find(|redrive| redrive.number == number));
        let mut said = std::time::Instant::now();
        loop {
            let Some(redrive) = find().await? else {
                return Err(Failure::plain(Exit::Failed, "the redrive no longer exists: the queue was deleted"));
            };
            if self.detach || redrive.state != RedriveState::Running {
                return finished(redrive, self.detach, format);
            }
            if said.elapsed() >= SAY {
                said = std::time::Instant::now();
                output::say(progress(namespace, &redrive, messages));
            }
            sleep(LOOK).await;
        }
    }
}

fn progress(namespace: &str, redrive: &Redrive, of: u64) -> String {
    let waits = redrive.waits_for.as_ref().map(|queue| format!(", waits for room in {queue}")).unwrap_or_default();
    format!(
        "{} of {of}{waits}; `{}` ends it",
        redrive.messages,
        command_in(namespace, "dlq cancel", &[&redrive.queue], "")
    )
}

fn finished(redrive: Redrive, is_detached: bool, format: Format) -> Result<Exit, Failure> {
    let is_whole = is_detached || (redrive.stayed.total() == 0 && redrive.state == RedriveState::Completed);
    output::card(format, &RedriveCard::new(redrive))?;
    Ok(if is_whole { Exit::Ok } else { Exit::Partly })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_selected_by_the_name_that_is_shown() {
        for name in ["attempts", "rejected", "expired", "group", "held"] {
            let reason = ReasonArg::from_str(name, false).map(DeadLetterReason::from);
            assert_eq!(reason.map(DeadLetterReason::as_str), Ok(name));
        }
    }

    #[test]
    fn a_rate_may_name_its_unit() {
        assert_eq!([rate("500"), rate("500/s"), rate("7 /s")], [Ok(500), Ok(500), Ok(7)]);
        assert!(["0", "5/m", "", "fast"].iter().all(|text| rate(text).is_err_and(|why| why.contains("500/s"))));
    }
}
