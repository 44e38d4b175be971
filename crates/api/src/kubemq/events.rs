//! Events. A channel of events is a topic, and each subscriber has a queue that is subscribed to it.
//!
//! - this file: the names of channels and subscribers;
//! - `publishing`: events on their way to a topic;
//! - `subscription`: the queue of a subscriber;
//! - `start`: where a new one begins, if its topic keeps events;
//! - `presence`: a queue that is there only while its subscribers listen;
//! - `generated_id`: subscribers that have a new client id at each start;
//! - `wildcard`: subscriptions to all channels that match a pattern;
//! - `listening`: the events of a subscriber, on their way to it;
//! - `batch`, `tail`: when they count as read.
//!
//! KubeMQ has two kinds of channels of events. What is published to `orders` reaches the subscribers that listen. What is stored in
//! `orders` reaches those that are away, too, once they are back. The same name may be a channel of each kind, so the topics are
//! `events:orders` and `orders`.

pub(super) mod batch;
mod generated_id;
pub(super) mod listening;
pub(super) mod presence;
pub(super) mod publishing;
mod start;
mod subscription;
mod tail;
mod wildcard;

use ticketrail_core::command::TopicRef;

use crate::convert::topic;
use crate::status::Refusal;

/// What the names of topics begin with whose events are not stored. KubeMQ's names have no colon.
const LIVE: &str = "events:";
/// What stands between the topic and the client in the name of a client's queue.
const OF_CLIENT: &str = ":client:";
/// The same for a group.
const OF_GROUP: &str = ":group:";

/// A channel of events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Channel {
    /// Its name, as clients know it.
    pub(super) name: String,
    pub(super) topic: TopicRef,
    /// Whether its subscribers get what is published while they are away.
    pub(super) is_stored: bool,
}

impl Channel {
    /// The channel with a name that a client gives.
    pub(super) fn new(name: String, is_stored: bool) -> Result<Self, String> {
        if name.is_empty() {
            return Err("Error 102: invalid channel value, cannot be empty".to_owned());
        }
        if wildcard::has_wildcard(&name) {
            return Err(format!(
                "Error 107: invalid channel value: expected the name of one channel, but {name:?} has a wildcard; only \
                 subscriptions to events that are not stored take wildcards"
            ));
        }
        if is_stored && name.starts_with(LIVE) {
            return Err(format!(
                "Error 102: invalid channel value: expected a name that does not begin with {LIVE:?}, but got {name:?}: such \
                 topics have the events that are not stored"
            ));
        }
        let topic = if is_stored { name.clone() } else { format!("{LIVE}{name}") };
        let topic = topic::topic(String::new(), topic);
        let topic =
            topic.map_err(|error| format!("Error 102: invalid channel value: {}", Refusal::from(error).message))?;
        let channel = Self { name, topic, is_stored };
        if channel.is_pattern() {
            return Err(format!(
                "Error 102: invalid channel value: expected the name of a channel, but {:?} is reserved for subscriptions with \
                 wildcards",
                channel.name
            ));
        }
        Ok(channel)
    }

    /// The channel, or the pattern of channels, that a subscriber names.
    fn subscribed(name: String, is_stored: bool) -> Result<Self, String> {
        if !is_stored && wildcard::has_wildcard(&name) { wildcard::channel(name) } else { Self::new(name, is_stored) }
    }

    /// Whether it stands for all channels that match a pattern.
    pub(super) fn is_pattern(&self) -> bool {
        self.topic.name.starts_with(wildcard::PATTERNS)
    }

    /// The channel behind a topic.
    pub(super) fn of(topic: TopicRef) -> Self {
        match topic.name.strip_prefix(LIVE) {
            Some(name) => Self { name: name.to_owned(), topic, is_stored: false },
            None => Self { name: topic.name.clone(), topic, is_stored: true },
        }
    }

    /// The name of the queue of a client, or of a group.
    fn queue(&self, of: &str, id: &str) -> String {
        format!("{}{of}{}", self.topic.name, escaped(id))
    }

    /// Whether a queue has this channel's events for a client or a group.
    pub(super) fn has_subscriber(&self, queue: &str) -> bool {
        queue
            .strip_prefix(&self.topic.name)
            .is_some_and(|rest| rest.starts_with(OF_CLIENT) || rest.starts_with(OF_GROUP))
    }
}

/// Whether a queue has events for a client or a group. Such queues are no channels.
pub(super) fn is_of_subscriber(queue: &str) -> bool {
    queue.contains(OF_CLIENT) || queue.contains(OF_GROUP)
}

/// A text as a part of a name. Each text has another one: what a name may not have becomes a colon with two digits, and so does a
/// colon.
fn escaped(text: &str) -> String {
    let last = text.len().saturating_sub(1);
    let escaped = |(at, byte): (usize, u8)| match byte {
        b'.' if at == last => ":2e".to_owned(),
        byte if byte.is_ascii_alphanumeric() || b"._-".contains(&byte) => char::from(byte).to_string(),
        byte => format!(":{byte:02x}"),
    };
    text.bytes().enumerate().map(escaped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn channels_of_both_kinds_have_topics_of_their_own() {
        let channel = |is_stored| Channel::new("shop.orders".into(), is_stored).unwrap();
        let topics = [false, true].map(|is_stored| channel(is_stored).topic.name);
        assert_eq!(topics, ["events:shop.orders", "shop.orders"]);
        for is_stored in [false, true] {
            assert_eq!(Channel::of(channel(is_stored).topic), channel(is_stored));
        }
    }

    #[test]
    fn a_name_that_is_no_channel_is_refused() {
        for (name, says) in [("", "102"), ("shop.*", "107"), ("shop.>", "107"), ("a b", "102"), ("shop.", "102")] {
            for is_stored in [false, true] {
                let refused = Channel::new(name.into(), is_stored).expect_err(name);
                assert!(refused.starts_with(&format!("Error {says}")), "{refused}");
            }
        }
        assert!(Channel::new("events:orders".into(), true).is_err_and(|error| error.contains("not stored")));
    }

    #[test]
    fn no_two_subscribers_share_a_queue_by_their_names() {
        let channel = Channel::new("orders".into(), true).unwrap();
        let mut queues: Vec<String> = ["mail", "mail.", "mail:", "mail:2e", "my app", "my:20app", "ä", "host.local"]
            .iter()
            .flat_map(|id| [channel.queue(OF_CLIENT, id), channel.queue(OF_GROUP, id)])
            .collect();
        for queue in &queues {
            assert!(ticketrail_core::QueueName::parse(queue.as_str()).is_ok(), "{queue}");
            assert!(channel.has_subscriber(queue) && is_of_subscriber(queue), "{queue}");
        }
        assert!(queues.contains(&"orders:client:host.local".to_owned()), "{queues:?}");
        let count = queues.len();
        queues.sort();
        queues.dedup();
        assert_eq!(queues.len(), count, "{queues:?}");
        assert!(!channel.has_subscriber("orders") && !is_of_subscriber("orders"));
    }
}
