//! How a script speaks of topics.

use std::error::Error;
use std::fmt::Write as _;

use goldenscript::ArgumentConsumer;
use ticketrail_core::command::{
    Command, Commit, Content, CreateTopic, DeleteTopic, EventFilter, OnFull, Publish, Subscribe, TagCondition,
    TopicRef, Unsubscribe,
};
use ticketrail_core::query::{SubscriptionInfo, TopicStats};
use ticketrail_core::reply::PublishOutcome;
use ticketrail_core::{Answer, Query};

use super::say::short;
use super::{Said, ScriptRunner, queue, repeated};
use crate::words::{millis, need, span};

pub(super) fn topic(name: &str) -> TopicRef {
    let queue = queue(name);
    TopicRef { namespace: queue.namespace, name: queue.name }
}

/// A word for each command; `None`: it is not about topics.
pub(super) fn command(name: &str, args: &mut ArgumentConsumer<'_>) -> Result<Option<Command>, Box<dyn Error>> {
    Ok(Some(match name {
        "create_topic" => Command::CreateTopic(CreateTopic {
            topic: Some(topic(need(args, "a topic")?)),
            dedup_window_ms: args.take_key("dedup_window").map(millis).transpose()?,
            retention: None,
        }),
        "delete_topic" => Command::DeleteTopic(DeleteTopic { topic: Some(topic(need(args, "a topic")?)) }),
        "subscribe" => Command::Subscribe(Subscribe {
            topic: Some(topic(need(args, "a topic")?)),
            queue: need(args, "a queue")?.into(),
            filter: Some(filter(args)),
            on_full: match args.take_key("on_full") {
                None | Some("grow") => OnFull::Grow.into(),
                Some("refuse") => OnFull::Refuse.into(),
                Some("shed") => OnFull::Shed.into(),
                Some(number) => number.parse()?,
            },
            auto_create: args.take_key("auto_create") != Some("no"),
            from: None,
        }),
        "unsubscribe" => Command::Unsubscribe(Unsubscribe {
            topic: Some(topic(need(args, "a topic")?)),
            queue: need(args, "a queue")?.into(),
        }),
        "publish" => {
            let name = topic(need(args, "a topic")?);
            let blank = blank(args)?;
            let atomic = args.take_key("atomic") == Some("yes");
            let mut publish = Vec::new();
            while let Some(body) = args.next_pos() {
                publish.push(event(&blank, &name, body));
            }
            Command::Commit(Commit { publish, atomic, ..Commit::default() })
        }
        _ => return Ok(None),
    }))
}

/// `types=A,B`, `region=eu1,us,asia*`.
fn filter(args: &mut ArgumentConsumer<'_>) -> EventFilter {
    let types = args.take_key("types").map_or(Vec::new(), |types| types.split(',').map(str::to_owned).collect());
    let tags = args.take_key("region").map(|values| {
        let values: Vec<String> = values.split(',').filter(|value| !value.is_empty()).map(repeated).collect();
        let (prefixes, any_of): (Vec<_>, Vec<_>) = values.into_iter().partition(|value| value.ends_with('~'));
        let prefixes = prefixes.iter().map(|prefix| prefix.trim_end_matches('~').to_owned()).collect();
        TagCondition { tag: "region".into(), any_of, prefixes }
    });
    EventFilter { types, tags: tags.into_iter().collect() }
}

/// What is said of an event, but its body.
fn blank(args: &mut ArgumentConsumer<'_>) -> Result<Publish, Box<dyn Error>> {
    let mut content = Content { r#type: args.take_key("type").unwrap_or_default().into(), ..Content::default() };
    if let Some(region) = args.take_key("region") {
        content.tags.insert("region".into(), region.into());
    }
    content.headers.extend(super::keys::seller(args));
    content.body = vec![b'.'; args.take_key("size").unwrap_or("0").parse()?].into();
    Ok(Publish {
        topic: None,
        event_id: repeated(args.take_key("id").unwrap_or_default()),
        aggregate_id: repeated(args.take_key("about").unwrap_or_default()),
        version: args.take_key("version").unwrap_or("0").parse()?,
        message: Some(content),
    })
}

pub(super) fn event(blank: &Publish, topic: &TopicRef, body: &str) -> Publish {
    let mut content = blank.message.clone().unwrap_or_default();
    let mut bytes = body.as_bytes().to_vec();
    bytes.resize(bytes.len().max(content.body.len()), b'.');
    content.body = bytes.into();
    Publish { topic: Some(topic.clone()), message: Some(content), ..blank.clone() }
}

impl ScriptRunner {
    pub(super) fn say_published(&self, outcome: Option<&PublishOutcome>) -> String {
        match outcome {
            Some(PublishOutcome::Published(done)) => {
                let copies = if done.copies == 1 { "1 copy".into() } else { format!("{} copies", done.copies) };
                format!("{copies}{}\n", if done.duplicate { " before; published already" } else { "" })
            }
            Some(PublishOutcome::Rejected(rejected)) => self.say_refused(rejected),
            None => "no outcome\n".into(),
        }
    }

    pub(super) fn topic(&self, name: &str) -> Said {
        let Answer::Topic(found) = self.machine.ask(&Query::Topic(topic(name)))? else {
            return Err("expected a topic".into());
        };
        let Some((info, subscriptions)) = found else { return Ok("no such topic".into()) };
        let mut said = format!("event ids for {}, {} kept\n", span(info.dedup_window_ms), info.stats.event_ids);
        for SubscriptionInfo { queue, filter, on_full, cursor: _ } in subscriptions {
            let _ = write!(said, "to {}, {on_full:?}", short(&queue));
            if !filter.types.is_empty() {
                let _ = write!(said, ", types {:?}", filter.types);
            }
            for condition in &filter.tags {
                let _ = write!(said, ", {} {:?} {:?}", condition.tag, condition.any_of, condition.prefixes);
            }
            said.push('\n');
        }
        let TopicStats { published, copies, duplicates, refused, shed, event_ids: _ } = info.stats;
        let counters = [
            ("published", published),
            ("copies", copies),
            ("duplicates", duplicates),
            ("refused", refused),
            ("shed", shed),
        ];
        let counted: Vec<String> =
            counters.iter().filter(|(_, count)| *count > 0).map(|(name, count)| format!("{name} {count}")).collect();
        let _ = writeln!(said, "ever: {}", if counted.is_empty() { "nothing".into() } else { counted.join(" ") });
        Ok(said)
    }

    /// How many contents of events are stored, and how many keys each copy has beside them.
    pub(super) fn bodies(&self) -> Said {
        let (mut count, mut bytes) = (0, 0);
        for (_, value) in self.machine.view.iter().filter(|(key, _)| key.first() == Some(&b'b')) {
            count += 1;
            bytes += value.len();
        }
        Ok(format!("{count} stored apart, {bytes} bytes"))
    }
}
