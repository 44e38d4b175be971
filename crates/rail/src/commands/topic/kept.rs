//! `rail topic read` and `rail topic replay`: the events that a topic keeps.

use std::time::{Duration, SystemTime};

use clap::Args;
use ticketrail_client::command_line::option;
use ticketrail_client::{Client, Cursor, CursorState, EventPosition, Reason, Retention};
use ticketrail_input::quoted;

use super::lack::Lack;
use super::{existing, suggest};
use crate::confirm::{Sure, confirm};
use crate::exit::{Exit, Failure};
use crate::output::{self, Format, Listing};
use crate::parse;
use crate::view::kept::{CursorView, EventLine, ReplayCountCard};

/// The pause between two looks at a replay that is waited for.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Its progress is printed at every so many looks.
const SAY_EVERY: u32 = 8;
/// The most events of one page.
const PAGE: u64 = 1_000;

#[derive(Debug, Args)]
pub(super) struct RetentionArgs {
    /// Keep events for this long, so that they can be read and replayed
    #[arg(long, value_parser = parse::duration, value_name = "DURATION", requires = "retention_bytes")]
    retention_age: Option<Duration>,
    /// Keep at most this many bytes of events, such as 10GiB; the oldest are removed first
    #[arg(long, value_parser = parse::size, value_name = "SIZE", requires = "retention_age")]
    retention_bytes: Option<u64>,
    /// Stop keeping events, and delete those that are kept
    #[arg(long, conflicts_with_all = ["retention_age", "retention_bytes"])]
    no_retention: bool,
}

impl RetentionArgs {
    /// The retention that the topic is to have, if the flags say so. `before`: the one that it has.
    pub(super) fn wanted(&self, before: Option<Retention>) -> Option<Retention> {
        let given = self.retention_age.zip(self.retention_bytes).map(|(age, bytes)| Retention::new(age, bytes));
        given.or(before).filter(|_| !self.no_retention)
    }
}

#[derive(Debug, Args)]
pub(super) struct Read {
    /// The topic
    pub(super) topic: String,
    /// The first event: `earliest`, a sequence number, a time, or a duration before now such as 2h [default: earliest]
    #[arg(long, value_parser = position, value_name = "POSITION")]
    from: Option<EventPosition>,
    /// The last event, in the same forms [default: the newest]
    #[arg(long, value_parser = position, value_name = "POSITION")]
    until: Option<EventPosition>,
    /// Only the events of this aggregate
    #[arg(long, value_name = "ID")]
    aggregate: Option<String>,
    /// The maximum number of events; 0: all
    #[arg(long, default_value_t = 100, value_name = "N")]
    limit: u64,
}

#[derive(Debug, Args)]
pub(super) struct Replay {
    /// The topic
    pub(super) topic: String,
    /// The subscribed queue
    queue: String,
    /// The first event: `earliest`, a sequence number, a time, or a duration before now such as 2h
    #[arg(long, value_parser = position, value_name = "POSITION", required_unless_present = "cancel")]
    from: Option<EventPosition>,
    /// The last event, in the same forms [default: the newest]
    #[arg(long, value_parser = position, value_name = "POSITION")]
    until: Option<EventPosition>,
    /// Copy at most this many events a second [default: no limit]
    #[arg(long, value_name = "N")]
    rate: Option<u32>,
    /// Only count what would be copied
    #[arg(long)]
    dry_run: bool,
    /// Show the progress until the replay has ended; exit with 1 if it was cancelled or has missed events
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
    /// Cancel the running replay; its copies stay
    #[arg(long, conflicts_with_all = ["from", "until", "rate", "dry_run", "wait"])]
    cancel: bool,
    #[command(flatten)]
    sure: Sure,
}

/// Parses a position among kept events.
pub(super) fn position(text: &str) -> Result<EventPosition, String> {
    if text == "earliest" {
        return Ok(EventPosition::Earliest);
    }
    match text.parse() {
        Ok(0) => return Err("expected a sequence number from 1, but got 0; `earliest` is the oldest event".to_owned()),
        Ok(sequence) => return Ok(EventPosition::Sequence(sequence)),
        Err(_) => {}
    }
    if let Ok(ago) = parse::duration(text) {
        let time = crate::clock::wall().checked_sub(ago).unwrap_or(SystemTime::UNIX_EPOCH);
        return Ok(EventPosition::Time(time.max(SystemTime::UNIX_EPOCH)));
    }
    parse::time(text).map(EventPosition::Time).map_err(|wrong| match text.contains(['-', ':', '/']) {
        true => wrong,
        false => format!("expected earliest, a sequence number, a time or a duration, but got {}", quoted(text)),
    })
}

pub(super) async fn read(client: &Client, args: Read, format: Format) -> Result<Exit, Failure> {
    let Read { topic, from, until, aggregate, limit } = args;
    let mut read = client.topic(&topic).read().aggregate(aggregate.unwrap_or_default());
    let from = from.unwrap_or(EventPosition::Earliest);
    read = read.from(from);
    if let Some(until) = until {
        read = read.until(until);
    }
    let (mut left, mut listing, mut next) = (if limit == 0 { u64::MAX } else { limit }, Listing::new(format), None);
    // One event more than is printed tells where to go on.
    read = read.page_size(left.saturating_add(1).min(PAGE) as u32);
    while next.is_none()
        && let Some(mut events) = read.next_page().await?
    {
        let count = events.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        next = events.split_off(count).first().map(|event| event.sequence);
        left -= count as u64;
        output::print(&listing.part(&events.into_iter().map(EventLine::new).collect::<Vec<_>>())?)?;
    }
    output::print(&listing.end::<EventLine>()?)?;
    Lack::of(&read, from).say();
    if let Some(next) = next {
        output::say(format!("there are more events: go on with --from {next}, or print all with --limit 0"));
    }
    Ok(Exit::Ok)
}

pub(super) async fn replay(client: &Client, args: Replay, format: Format) -> Result<Exit, Failure> {
    let Replay { topic, queue, from, until, rate, dry_run, wait, cancel: _, sure } = args;
    let Some(from) = from else {
        client.topic(&topic).cancel_replay(&queue).await?;
        output::card(format, &CursorView::new(&cursor(client, &topic, &queue).await?))?;
        return Ok(Exit::Ok);
    };
    let mut call = client.topic(&topic).replay(&queue, from).rate(rate.unwrap_or_default());
    if let Some(until) = until {
        call = call.until(until);
    }
    let mut lack = Lack::ask(client, &topic, from, until).await;
    if dry_run {
        let count = call.count().await?;
        output::card(format, &ReplayCountCard::new(&count))?;
        lack.update(count.gap);
        lack.say();
        return Ok(Exit::Ok);
    }
    if !sure.yes {
        let events = call.count().await?.events;
        let gap = lack.gap().map(|gap| format!("; of this range, {gap}")).unwrap_or_default();
        confirm(
            &sure,
            &format!("copy {events} events of {topic} to {queue}? its workers may have had them before{gap}"),
        )?;
    }
    call.start().await?;
    let mut now = cursor(client, &topic, &queue).await?;
    lack.share_with(&mut now);
    let mut looks = 0;
    while wait && now.ended_at.is_none() {
        if looks % SAY_EVERY == SAY_EVERY - 1 {
            output::say(CursorView::new(&now).text());
        }
        looks += 1;
        tokio::time::sleep(LOOK_EVERY).await;
        let started_at = now.started_at;
        now = cursor(client, &topic, &queue).await?;
        if now.started_at != started_at {
            let what = format!(
                "the outcome of the replay to {queue} is not known: it has ended, and another has taken its place"
            );
            return Err(Failure::plain(Exit::Failed, what));
        }
        lack.share_with(&mut now);
    }
    output::card(format, &CursorView::new(&now))?;
    lack.say();
    if now.ended_at.is_none() {
        output::say(format!("the replay goes on: see `{}`", suggest(client, "show", &[&topic], "")));
    }
    Ok(if wait && (now.state != CursorState::Completed || now.gap.is_some()) { Exit::Failed } else { Exit::Ok })
}

/// The cursor of a replay, or what has taken it away.
async fn cursor(client: &Client, topic: &str, queue: &str) -> Result<Cursor, Failure> {
    let gone = |why: String| Err(Failure::plain(Exit::NotFound, format!("the replay to {queue} is gone: {why}")));
    let Some(details) = existing(client, topic).await? else { return gone(format!("topic {topic} was deleted")) };
    if let Some(cursor) = details.cursor(queue).filter(|cursor| cursor.replay) {
        return Ok(cursor.clone());
    }
    if details.kept.is_none() {
        return gone(format!("it has ended, and then the retention of {topic} was removed"));
    }
    gone(match client.admin().queue(queue).await {
        Ok(_) => format!("its queue was unsubscribed from {topic}"),
        Err(error) if error.reason() == Some(&Reason::QueueNotFound) => "its queue was deleted".to_owned(),
        // The caller may not be allowed to view the queue.
        Err(_) => format!("its queue was deleted, or unsubscribed from {topic}"),
    })
}

/// The end of a sentence that suggests a replay from a position; empty: that replay would be refused.
pub(super) async fn replay_instead(client: &Client, topic: &str, queue: &str, from: EventPosition) -> String {
    let position = match from {
        EventPosition::Sequence(sequence) => sequence.to_string(),
        EventPosition::Time(time) => output::timestamp(time),
        EventPosition::Earliest | _ => "earliest".to_owned(),
    };
    let dry_run = suggest(client, "replay", &[topic, queue], &format!("{} --dry-run", option("from", &position)));
    let is_possible = client.topic(topic).replay(queue, from).until(from).count().await.is_ok();
    if is_possible { format!("; a replay copies events again: see `{dry_run}`") } else { String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_has_four_forms() {
        assert_eq!(position("earliest"), Ok(EventPosition::Earliest));
        assert_eq!(position("1200"), Ok(EventPosition::Sequence(1_200)));
        let minute = SystemTime::UNIX_EPOCH + Duration::from_secs(60);
        assert_eq!(position("1970-01-01T00:01:00Z"), Ok(EventPosition::Time(minute)));
        let Ok(EventPosition::Time(time)) = position("2h") else { panic!("expected a time") };
        assert_eq!((crate::clock::wall().duration_since(time).expect("the past").as_secs() + 1_800) / 3_600, 2);
        assert!(position("0").is_err_and(|wrong| wrong.contains("from 1")));
        assert_eq!(position("Thu, 01 Jan 1970 00:01:00 GMT"), Ok(EventPosition::Time(minute)));
        assert!(position("Thu Jan 01 01:01:00 CET 1970").is_err_and(|wrong| wrong.contains("abbreviation")));
        assert!(position("first").is_err_and(|wrong| wrong.contains("expected earliest")));
    }
}
