//! `rail msg peek|get`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use clap::{Args, ValueEnum};
use futures::StreamExt as _;
use ticketrail_client::{Client, Error, Found, MessageInfo, MessageRef, MessageState, Peek as Look, Reason};

use crate::exit::{Exit, Failure};
use crate::output::{self, Format};
use crate::parse;
use crate::view::message::{FoundCard, MessageCard, OutcomeCard};

#[derive(Debug, Args)]
pub(super) struct Peek {
    /// The queue [default: all queues of the namespace, in any state]
    queue: Option<String>,
    /// The state of the messages [default: ready; the command reports if there are others]
    #[arg(long, value_enum)]
    state: Option<State>,
    /// The maximum number of messages [default: 20 in a table, all in JSON]
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Only messages of this group
    #[arg(long, value_name = "GROUP", help_heading = "Filters (all must match)")]
    group: Option<String>,
    /// Only messages with this key; '' is the key of messages without a value
    #[arg(long, value_name = "KEY", help_heading = "Filters (all must match)")]
    key: Option<String>,
    /// Only messages of this type
    #[arg(long = "type", value_name = "TYPE", help_heading = "Filters (all must match)")]
    message_type: Option<String>,
    /// Only messages with this tag; repeatable
    #[arg(long = "tag", value_parser = parse::pair, value_name = "KEY=VALUE", help_heading = "Filters (all must match)")]
    tags: Vec<(String, String)>,
    /// Only messages of this priority, 0 to 9
    #[arg(
        long,
        value_parser = clap::value_parser!(u8).range(0..=9),
        value_name = "N",
        help_heading = "Filters (all must match)"
    )]
    priority: Option<u8>,
    /// Only messages that were added to the queue at or before this time
    #[arg(long, value_parser = parse::time, value_name = "TIME", help_heading = "Filters (all must match)")]
    enqueued_until: Option<SystemTime>,
    /// Only messages with at least this many failures
    #[arg(long, value_name = "N", help_heading = "Filters (all must match)")]
    min_failures: Option<u32>,
}

#[derive(Debug, Args)]
pub(super) struct Get {
    /// The message's id, such as 1.17.m4.1043
    #[arg(required_unless_present = "dedup", conflicts_with = "dedup")]
    id: Option<String>,
    /// The message's dedup id, instead of its id
    #[arg(long, value_name = "ID")]
    dedup: Option<String>,
    /// The queue to which the message was sent with that dedup id [default: all queues of the namespace]
    #[arg(long, value_name = "QUEUE", requires = "dedup")]
    queue: Option<String>,
    /// Wait up to this long for the message to be acked, and show its outcome; the queue needs --outcome-retention
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    wait: Option<Duration>,
}

/// A choice of states.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum State {
    /// Waiting for a receiver
    Ready,
    /// Waiting for its time
    Delayed,
    /// Waiting for an earlier message of its group
    Blocked,
    /// With a receiver
    Leased,
    /// In any of these states
    Any,
}

impl State {
    /// The states of messages that this choice includes.
    pub fn each(self) -> &'static [MessageState] {
        match self {
            State::Ready => &[MessageState::Ready],
            State::Delayed => &[MessageState::Delayed],
            State::Blocked => &[MessageState::Blocked],
            State::Leased => &[MessageState::Leased],
            State::Any => &MessageState::ALL,
        }
    }
}

impl Peek {
    fn filter(&self, mut look: Look) -> Look {
        for (key, value) in &self.tags {
            look = look.tag(key, value);
        }
        if let Some(group) = &self.group {
            look = look.group(group);
        }
        if let Some(key) = &self.key {
            look = look.key(key);
        }
        if let Some(message_type) = &self.message_type {
            look = look.message_type(message_type);
        }
        if let Some(priority) = self.priority {
            look = look.priority(priority);
        }
        if let Some(at) = self.enqueued_until {
            look = look.enqueued_until(at);
        }
        if let Some(failures) = self.min_failures {
            look = look.min_failures(failures);
        }
        look
    }
}

pub(super) async fn peek(client: &Client, args: Peek, format: Format) -> Result<Exit, Failure> {
    // JSON is often read by another program, so by default no message is left out.
    let limit = args.limit.unwrap_or(if format == Format::Table { 20 } else { usize::MAX });
    let Some(queue) = &args.queue else { return peek_everywhere(client, &args, limit, format).await };
    let state = args.state.unwrap_or(State::Ready);
    let Seen { mut messages, more } = looked_at(client, queue, state, |look| args.filter(look), limit).await?;
    sort_for_sending(&mut messages, format);
    let cards: Vec<MessageCard> = messages.into_iter().map(MessageCard::new).collect();
    output::list(format, &cards)?;
    if cards.is_empty() {
        let states: Vec<_> = state.each().iter().map(|state| state.as_str()).collect();
        output::say(format!("no such {} messages in {}", states.join(", "), queue));
    }
    if more {
        output::say(format!("these are the first {}: --limit shows more", cards.len()));
    }
    if args.state.is_none() {
        let stats = client.admin().queue(queue).await?.stats;
        let others = counts([(stats.delayed, "delayed"), (stats.blocked, "blocked"), (stats.leased, "leased")]);
        if !others.is_empty() {
            let whose = if args.key.is_some() { ", of all keys together" } else { "" };
            output::say(format!("not shown: {others}{whose}; --state any shows all"));
        }
    }
    Ok(Exit::Ok)
}

/// Looks through all queues of the namespace.
async fn peek_everywhere(client: &Client, args: &Peek, limit: usize, format: Format) -> Result<Exit, Failure> {
    let state = args.state.unwrap_or(State::Any);
    let (mut found, mut more) = (Vec::new(), false);
    for info in client.admin().queues().await?.into_iter().filter(|info| info.stats.depth() > 0) {
        let left = limit - found.len();
        match looked_at(client, &info.name, state, |look| args.filter(look), left).await {
            Ok(mut seen) => {
                sort_for_sending(&mut seen.messages, format);
                found.extend(seen.messages.into_iter().map(|message| FoundCard(MessageCard::new(message))));
                more = seen.more;
                if more {
                    break;
                }
            }
            // The queue was deleted meanwhile.
            Err(error) if error.reason() == Some(&Reason::QueueNotFound) => {}
            Err(error) => return Err(error.into()),
        }
    }
    output::list(format, &found)?;
    if found.is_empty() {
        output::say(format!("no such messages in any queue of namespace {} that you may view", client.namespace()));
    }
    if more {
        output::say(format!("these are the first {}: --limit shows more", found.len()));
    }
    Ok(Exit::Ok)
}

/// Puts the messages of one queue in the order in which `rail msg send --jsonl` must get them, if that is their format. They are
/// read state by state, which says nothing of their order in a group.
pub fn sort_for_sending(messages: &mut Vec<MessageInfo>, format: Format) {
    if format != Format::Jsonl {
        return;
    }
    // A message whose state has changed between two pages was read twice.
    let mut ids = BTreeSet::new();
    messages.retain(|info| ids.insert(info.message.id.clone()));
    // What a worker has was ahead of all others.
    messages.sort_by_key(|info| info.state != Some(MessageState::Leased));
    // Each group keeps the lines that it has, and fills them in its order.
    let groups: Vec<String> = messages.iter().map(|info| info.message.group.clone()).collect();
    let mut members: BTreeMap<String, Vec<MessageInfo>> = BTreeMap::new();
    for info in messages.drain(..) {
        members.entry(info.message.group.clone()).or_default().push(info);
    }
    for (group, members) in &mut members {
        if !group.is_empty() {
            members.sort_by_key(turn_in_group);
        }
        members.reverse();
    }
    messages.extend(groups.iter().filter_map(|group| members.get_mut(group)?.pop()));
}

/// Orders the members of a group: those with a position, then delayed ones as they will join. Dead letters have no position, and
/// go as they came.
fn turn_in_group(info: &MessageInfo) -> (u64, Option<SystemTime>, u64) {
    let joins_at = info.available_at.filter(|_| info.message.dead_letter.is_none());
    (info.group_position.unwrap_or(u64::MAX), joins_at, info.sequence)
}

/// The counts that are not 0, such as `3 delayed, 1 leased`.
pub(super) fn counts<const N: usize>(counts: [(u64, &str); N]) -> String {
    let said = counts.into_iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what}"));
    said.collect::<Vec<_>>().join(", ")
}

pub(super) async fn get(client: &Client, args: Get, format: Format) -> Result<Exit, Failure> {
    let target = match (args.id, args.dedup, args.queue) {
        (_, Some(dedup), Some(queue)) => client.queue(queue).dedup(dedup),
        (_, Some(_), None) if args.wait.is_some() => {
            let what = "expected one message to wait for, but --dedup without --queue may name several";
            return Err(Failure::new(Exit::Usage, what, "add --queue QUEUE"));
        }
        (_, Some(dedup), None) => return get_everywhere(client, &dedup, format).await,
        (id, None, _) => MessageRef::Id(id.unwrap_or_default()),
    };
    if let Some(wait) = args.wait {
        return wait_for_outcome(client, target, wait, format).await;
    }
    show(client.get(target).await?, format)?;
    Ok(Exit::Ok)
}

fn show(found: Found, format: Format) -> std::io::Result<()> {
    match found {
        Found::Message(info) => output::card(format, &MessageCard::new(*info)),
        Found::Done(outcome) => output::card(format, &OutcomeCard::new(outcome)),
    }
}

/// Shows the outcome of a message as soon as it has one. Otherwise it shows the message, and fails.
async fn wait_for_outcome(
    client: &Client,
    target: MessageRef,
    wait: Duration,
    format: Format,
) -> Result<Exit, Failure> {
    let info = match client.wait_for_outcome(target, wait).await? {
        Found::Message(info) => info,
        Found::Done(outcome) => {
            output::card(format, &OutcomeCard::new(outcome))?;
            return Ok(Exit::Ok);
        }
    };
    let (exit, but, next) = match info.message.dead_letter {
        Some(_) => (Exit::Failed, "it is a dead letter", "fix the cause, then send it back with `rail dlq redrive`"),
        None => (
            Exit::Timeout,
            "no worker has acked it in that time",
            "it stays in its queue; run this again to wait longer",
        ),
    };
    let what = format!("expected an outcome of message {}, but {but}", info.message.id);
    output::card(format, &MessageCard::new(*info))?;
    Err(Failure::new(exit, what, next))
}

/// Shows the messages with this dedup id, from all queues of the namespace that remember it.
async fn get_everywhere(client: &Client, dedup: &str, format: Format) -> Result<Exit, Failure> {
    let queues = client.admin().queues().await?;
    let asked = queues.iter().map(|info| client.get(client.queue(&info.name).dedup(dedup)));
    let answers: Vec<_> = futures::stream::iter(asked).buffered(AT_ONCE).collect().await;
    let mut found = 0;
    let mut finished = Vec::new();
    for answer in answers {
        match answer {
            Ok(details) => show(details, format)?,
            Err(Error::Refused(refusal)) if refusal.reason == Reason::MessageNotFound => {
                finished.extend(refusal.metadata.contains_key("first_state").then_some(refusal.text));
                continue;
            }
            Err(error) if error.reason() == Some(&Reason::QueueNotFound) => continue,
            Err(error) => return Err(error.into()),
        }
        found += 1;
    }
    for text in &finished {
        output::say(text);
    }
    if found > 0 {
        return Ok(Exit::Ok);
    }
    let what = match finished.len() {
        0 => format!(
            "expected a message under the dedup id {dedup:?}, but none of {} queues remembers one",
            queues.len()
        ),
        _ => format!("expected a message under the dedup id {dedup:?}, but it has finished"),
    };
    Err(Failure::new(Exit::NotFound, what, "look for a tag in all queues with `rail msg peek --tag KEY=VALUE`"))
}

/// How many queues are read at one time.
const AT_ONCE: usize = 16;

/// Messages that a command shows.
pub struct Seen {
    /// The messages that were found.
    pub messages: Vec<MessageInfo>,
    /// Whether the queue has more of them.
    pub more: bool,
}

/// Up to `limit` messages of a queue in `state` that match the filter, read page by page.
async fn looked_at(
    client: &Client,
    queue: &str,
    state: State,
    filter: impl Fn(Look) -> Look,
    limit: usize,
) -> Result<Seen, Error> {
    looked_at_some(client, queue, state, filter, |_| true, limit).await
}

/// Reads messages, and leaves out those that `keeps` does not want. The server cannot choose by that, so this reads all others too.
pub async fn looked_at_some(
    client: &Client,
    queue: &str,
    state: State,
    filter: impl Fn(Look) -> Look,
    keeps: impl Fn(&MessageInfo) -> bool,
    limit: usize,
) -> Result<Seen, Error> {
    let queue = client.queue(queue);
    let mut messages = Vec::new();
    // Reads one message more than it shows, to know whether there are more.
    let wanted = limit.saturating_add(1);
    for state in state.each() {
        let mut after = String::new();
        while messages.len() < wanted {
            let size = u32::try_from(wanted - messages.len()).unwrap_or(u32::MAX).min(1_000);
            let page = filter(queue.peek()).state(*state).page_size(size).after(after).await?;
            messages.extend(page.messages.into_iter().filter(|message| keeps(message)));
            match page.next {
                Some(next) => after = next,
                None => break,
            }
        }
    }
    let more = messages.len() > limit;
    messages.truncate(limit);
    Ok(Seen { messages, more })
}
