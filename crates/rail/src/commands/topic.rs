//! `rail topic`: topics, their subscriptions, and events.

mod kept;
mod lack;

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, Subcommand};
use serde::Serialize;
use ticketrail_client::command_line::command_in;
use ticketrail_client::{
    Client, Error, EventFilter, EventPosition, NewEvent, OnFull, Published, Reason, TagCondition, TopicInfo,
};

use self::lack::Lack;
use crate::confirm::{Sure, confirm};
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format, Row, short};
use crate::parse;
use crate::topology::topics::Full;
use crate::view::kept::retention_text;
use crate::view::topic::{TopicCard, TopicLine};

#[derive(Debug, Args)]
pub(crate) struct TopicArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create a topic; if it exists, change its retention, or how long it remembers event ids
    Create {
        /// The topic
        topic: String,
        /// How long event ids are remembered [default: 1h]
        #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
        dedup_window: Option<Duration>,
        #[command(flatten)]
        retention: kept::RetentionArgs,
        #[command(flatten)]
        sure: Sure,
    },
    /// List topics: subscriptions, events, copies
    #[command(visible_alias = "list")]
    Ls,
    /// Show one topic: its counters, the events that it keeps, and its subscriptions with their filters and progress
    Show {
        /// The topic
        topic: String,
    },
    /// Publish an event: it goes into the queue of each subscription whose filter it matches
    Publish(Box<Publish>),
    /// Subscribe a queue to a topic, or change its subscription; omitted settings are unchanged
    Subscribe(Subscribe),
    /// Print the events that a topic with a retention keeps, the oldest first; nothing is consumed
    Read(kept::Read),
    /// Copy kept events to a subscribed queue once more; the subscription keeps getting new events meanwhile
    Replay(kept::Replay),
    /// Remove a subscription; the queue and its events are kept
    Unsubscribe {
        /// The topic
        topic: String,
        /// The queue
        queue: String,
    },
    /// Delete a topic with its subscriptions and its kept events; their queues are kept
    Delete {
        /// The topic
        topic: String,
        #[command(flatten)]
        sure: Sure,
        /// Succeed even if the topic does not exist
        #[arg(long)]
        if_exists: bool,
    },
}

#[derive(Debug, Args)]
struct Publish {
    /// The topic
    topic: String,
    /// The body; read from stdin if it is `-`, or if it and --file are both omitted
    body: Option<String>,
    /// Read the body from a file; `-` is stdin
    #[arg(long, short = 'f', conflicts_with = "body", value_name = "FILE")]
    file: Option<PathBuf>,
    /// The event's type, such as order.placed
    #[arg(long = "type", value_name = "TYPE")]
    event_type: Option<String>,
    /// A tag; repeatable
    #[arg(long = "tag", value_parser = parse::pair, value_name = "KEY=VALUE")]
    tags: Vec<(String, String)>,
    /// A header; repeatable
    #[arg(long = "header", short = 'H', value_parser = parse::pair, value_name = "NAME=VALUE")]
    headers: Vec<(String, String)>,
    /// The body's media type, such as application/json
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Your own id for the event, or none; while the topic remembers it, the event is not published twice
    #[arg(long, value_parser = parse::text_or_none, value_name = "ID")]
    event_id: Option<String>,
    /// What the event is about, such as an order number, or none; each queue delivers the events of one aggregate in order
    #[arg(long, value_parser = parse::text_or_none, value_name = "ID")]
    aggregate: Option<String>,
    /// The version that the aggregate has after this event
    #[arg(long, requires = "aggregate", default_value_t = 0, hide_default_value = true, value_name = "N")]
    aggregate_version: u64,
}

#[derive(Debug, Args)]
struct Subscribe {
    /// The topic
    topic: String,
    /// The queue
    queue: String,
    /// Only events of this type; repeat to match any of several types
    #[arg(long = "type", value_name = "TYPE")]
    types: Vec<String>,
    /// Only events with this tag; repeat a key to match any of several values. A value that ends with `*` is a
    /// prefix
    #[arg(long = "tag", value_parser = parse::pair, value_name = "KEY=VALUE")]
    tags: Vec<(String, String)>,
    /// All events: removes the filter of a subscription
    #[arg(long, conflicts_with_all = ["types", "tags"])]
    all_events: bool,
    /// What happens to an event when the queue is full [default: grow]
    #[arg(long, value_enum)]
    on_full: Option<Full>,
    /// Begin a new subscription with kept events: `earliest`, a sequence number, a time, or a duration before now such as 2h
    #[arg(long, value_parser = kept::position, value_name = "POSITION")]
    from: Option<EventPosition>,
    /// Create the topic if it does not exist
    #[arg(long)]
    create: bool,
}

/// The result of one event.
#[derive(Debug, Serialize)]
struct PublishedLine {
    copies: u32,
    duplicate: bool,
}

impl Row for PublishedLine {
    const COLUMNS: &'static [&'static str] = &["COPIES", "DUPLICATE"];

    fn cells(&self) -> Vec<String> {
        vec![self.copies.to_string(), if self.duplicate { "yes".to_owned() } else { String::new() }]
    }
}

pub(crate) async fn run(args: TopicArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    let topic = args.verb.topic().map(str::to_owned);
    let done =
        carry_out(&client, args.verb, format).await.map_err(|failure| advised(failure, &client, topic.as_deref()));
    client.close().await;
    done
}

impl Verb {
    /// The topic that it is about.
    fn topic(&self) -> Option<&str> {
        match self {
            Verb::Ls => None,
            Verb::Create { topic, .. }
            | Verb::Show { topic }
            | Verb::Subscribe(Subscribe { topic, .. })
            | Verb::Read(kept::Read { topic, .. })
            | Verb::Replay(kept::Replay { topic, .. })
            | Verb::Unsubscribe { topic, .. }
            | Verb::Delete { topic, .. } => Some(topic),
            Verb::Publish(publish) => Some(&publish.topic),
        }
    }
}

/// A `rail topic` command in the client's namespace, for a person to copy.
fn suggest(client: &Client, verb: &str, arguments: &[&str], options: &str) -> String {
    command_in(client.namespace(), &format!("topic {verb}"), arguments, options).trim_end().to_owned()
}

/// Gives the advice of a refusal as a whole command. The general advice knows neither the topic nor its namespace.
fn advised(failure: Failure, client: &Client, topic: Option<&str>) -> Failure {
    let (Some(said), Some(topic)) = (&failure.said, topic) else { return failure };
    let next = if said.is(&Reason::TopicNotFound) {
        format!("list the topics with `{}`", suggest(client, "ls", &[], ""))
    } else if said.is(&Reason::SubscriptionNotFound) {
        format!("see what is subscribed with `{}`", suggest(client, "show", &[topic], ""))
    } else {
        return failure;
    };
    Failure { next: Some(next), ..failure }
}

async fn carry_out(client: &Client, verb: Verb, format: Format) -> Result<Exit, Failure> {
    let admin = client.admin();
    match verb {
        Verb::Create { topic, dedup_window, retention, sure } => {
            create(client, &topic, dedup_window, &retention, &sure).await?;
            show(client, &topic, format).await
        }
        Verb::Ls => {
            let lines: Vec<TopicLine> = admin.topics().await?.into_iter().map(TopicLine::new).collect();
            output::list(format, &lines)?;
            if lines.is_empty() {
                output::say(format!(
                    "no topics yet: create one with `{}`",
                    suggest(client, "create", &["order-events"], "")
                ));
            }
            Ok(Exit::Ok)
        }
        Verb::Show { topic } => {
            let exit = show(client, &topic, format).await?;
            crate::partial_view::warn(client).await?;
            Ok(exit)
        }
        Verb::Publish(publish) => self::publish(client, *publish, format).await,
        Verb::Subscribe(args) => subscribe(client, args, format).await,
        Verb::Read(args) => kept::read(client, args, format).await,
        Verb::Replay(args) => kept::replay(client, args, format).await,
        Verb::Unsubscribe { topic, queue } => {
            admin.unsubscribe(&topic, &queue).await?;
            show(client, &topic, format).await
        }
        Verb::Delete { topic, sure, if_exists } => {
            if if_exists && existing(client, &topic).await?.is_none() {
                output::say(format!("topic {topic} does not exist"));
                return Ok(Exit::Ok);
            }
            let info = admin.topic(&topic).await?;
            let kept = info.kept.map(|kept| format!("{} kept events and ", kept.events)).unwrap_or_default();
            let subscriptions = info.subscriptions.len();
            let hidden = if admin.views_all_names().await? { "" } else { ", and any that you may not view" };
            let question =
                format!("delete topic {topic} with its {kept}{subscriptions} subscriptions{hidden}? their queues stay");
            confirm(&sure, &question)?;
            admin.delete_topic(&topic).await?;
            output::say(format!("topic {topic} is deleted"));
            Ok(Exit::Ok)
        }
    }
}

/// The server replaces a subscription as a whole, so what is not given is taken from the one that is there.
async fn subscribe(client: &Client, args: Subscribe, format: Format) -> Result<Exit, Failure> {
    let Subscribe { topic, queue, types, tags, all_events, on_full, from, create } = args;
    let before = match client.admin().topic(&topic).await {
        Ok(info) => info.subscriptions.into_iter().find(|known| known.queue == queue),
        Err(error) if error.reason() == Some(&Reason::TopicNotFound) => {
            if !create {
                return Err(mistyped(client, &topic).await?);
            }
            None
        }
        Err(error) => return Err(error.into()),
    };
    let mut lack = None;
    match from {
        Some(from) if before.is_some() => {
            let instead = kept::replay_instead(client, &topic, &queue, from).await;
            output::say(format!("{queue} is subscribed already, so --from does nothing{instead}"));
        }
        Some(from) => lack = Some(Lack::ask(client, &topic, from, None).await),
        None => {}
    }
    let is_kept = types.is_empty() && tags.is_empty() && !all_events;
    let (old_filter, old_on_full) = before.map(|before| (before.filter, before.on_full)).unwrap_or_default();
    let filter = if is_kept { old_filter } else { filter(types, tags) };
    let (admin, on_full) = (client.admin(), on_full.map_or(old_on_full, OnFull::from));
    match from {
        Some(from) => admin.subscribe_from(&topic, &queue, filter, on_full, from).await?,
        None => admin.subscribe(&topic, &queue, filter, on_full).await?,
    };
    let mut info = admin.topic(&topic).await?;
    if let Some(mut lack) = lack {
        info.cursors.iter_mut().filter(|cursor| cursor.queue == queue).for_each(|cursor| lack.share_with(cursor));
        lack.say();
    }
    print(info, format)
}

/// The topic, if it exists.
async fn existing(client: &Client, topic: &str) -> Result<Option<TopicInfo>, Error> {
    match client.admin().topic(topic).await {
        Ok(info) => Ok(Some(info)),
        Err(error) if error.reason() == Some(&Reason::TopicNotFound) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Creates a topic, or changes one and says how.
async fn create(
    client: &Client,
    topic: &str,
    dedup_window: Option<Duration>,
    retention: &kept::RetentionArgs,
    sure: &Sure,
) -> Result<(), Failure> {
    let before = existing(client, topic).await?;
    let kept = before.as_ref().and_then(|before| before.kept);
    let old = kept.map(|kept| kept.retention);
    let new = retention.wanted(old);
    let mut changes = Vec::new();
    if let (Some(kept), None) = (kept.filter(|kept| kept.events > 0), new) {
        confirm(sure, &format!("delete the {} events that topic {topic} keeps?", kept.events))?;
    }
    if new != old {
        client.admin().set_retention(topic, new).await?;
        changes.push(format!("retention {} -> {}", retention_text(old), retention_text(new)));
    }
    client.admin().create_topic(topic, dedup_window).await?;
    let Some(old_window) = before.map(|before| before.dedup_window) else { return Ok(()) };
    let new_window = dedup_window.filter(|new| *new != old_window);
    changes.extend(new_window.map(|new| format!("dedup window {} -> {}", short(old_window), short(new))));
    output::say(match changes.is_empty() {
        true => format!("topic {topic} already exists, and is unchanged"),
        false => format!("topic {topic} already exists; changed: {}", changes.join(", ")),
    });
    Ok(())
}

/// A subscription would create a topic that is missing. That is hardly ever meant: nobody publishes to a name that was mistyped.
async fn mistyped(client: &Client, topic: &str) -> Result<Failure, Error> {
    let topics = client.admin().topics().await?;
    let near = near(topic, topics.iter().map(|info| info.name.as_str()));
    let what = format!("expected a topic that exists, but there is no {topic}");
    let did_you_mean = if near.is_empty() { String::new() } else { format!("did you mean {}? ", near.join(" or ")) };
    Ok(Failure::new(
        Exit::NotFound,
        what,
        format!("{did_you_mean}--create makes a new topic; `{}` shows all", suggest(client, "ls", &[], "")),
    ))
}

/// The names that a person may have meant: at most one letter in four is wrong, or a part is missing.
fn near<'a>(meant: &str, names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let is_near = |name: &&str| {
        ticketrail_input::distance(name, meant) <= meant.len().div_ceil(4)
            || name.contains(meant)
            || meant.contains(*name)
    };
    names.filter(is_near).take(3).collect()
}

async fn show(client: &Client, topic: &str, format: Format) -> Result<Exit, Failure> {
    print(client.admin().topic(topic).await?, format)
}

fn print(info: TopicInfo, format: Format) -> Result<Exit, Failure> {
    output::card(format, &TopicCard::new(info))?;
    Ok(Exit::Ok)
}

async fn publish(client: &Client, args: Publish, format: Format) -> Result<Exit, Failure> {
    let body = match (&args.body, &args.file) {
        (Some(body), _) if body != "-" => Bytes::copy_from_slice(body.as_bytes()),
        (_, Some(file)) => crate::input::body(file)?,
        (_, None) => crate::input::body(Path::new("-"))?,
    };
    let mut event = NewEvent::new(body)
        .event_type(args.event_type.unwrap_or_default())
        .content_type(args.content_type.unwrap_or_default());
    if let Some(id) = args.event_id.filter(|id| !id.is_empty()) {
        event = event.event_id(id);
    }
    if let Some(aggregate) = args.aggregate.filter(|aggregate| !aggregate.is_empty()) {
        event = event.aggregate(aggregate, args.aggregate_version);
    }
    for (key, value) in args.tags {
        event = event.tag(key, value);
    }
    for (name, value) in args.headers {
        event = event.header(name, value);
    }
    let Published { copies, duplicate, position: _ } = client.topic(&args.topic).publish(event).await?;
    output::list(format, &[PublishedLine { copies, duplicate }])?;
    if duplicate {
        output::say("nothing was published: the topic remembers this event id");
    } else if copies == 0 {
        output::say(format!("no live subscription matches it: see `{}`", suggest(client, "show", &[&args.topic], "")));
    }
    Ok(Exit::Ok)
}

/// The filter that the flags describe. Values of one key are alternatives; different keys must all match.
fn filter(types: Vec<String>, tags: Vec<(String, String)>) -> EventFilter {
    let mut conditions: Vec<TagCondition> = Vec::new();
    for (tag, value) in tags {
        let at = conditions.iter().position(|known| known.tag == tag).unwrap_or_else(|| {
            conditions.push(TagCondition { tag, ..TagCondition::default() });
            conditions.len() - 1
        });
        match value.strip_suffix('*') {
            Some(prefix) => conditions[at].prefixes.push(prefix.to_owned()),
            None => conditions[at].any_of.push(value),
        }
    }
    EventFilter { types, tags: conditions }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_topic_is_near_to_the_one_that_was_meant() {
        let names = || ["order-events", "orders", "prices"].into_iter();
        assert_eq!(near("order-evnts", names()), ["order-events"]);
        assert_eq!(near("order", names()), ["order-events", "orders"]);
        assert_eq!(near("stock", names()), [""; 0]);
    }

    #[test]
    fn values_of_one_key_are_alternatives() {
        let pairs = [("region", "us"), ("tier", "*"), ("region", "eu-*")];
        let tags = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
        let filter = filter(vec!["order.placed".to_owned()], tags);
        let region =
            TagCondition { tag: "region".into(), any_of: vec!["us".to_owned()], prefixes: vec!["eu-".to_owned()] };
        let tier = TagCondition { tag: "tier".into(), any_of: vec![], prefixes: vec![String::new()] };
        assert_eq!(filter, EventFilter { types: vec!["order.placed".to_owned()], tags: vec![region, tier] });
    }
}
