//! Subscriptions with wildcards. Dots divide a channel's name into parts: `*` stands for one part, and a last `>` for one or more.
//!
//! A pattern has a topic of its own, such as `events::wildcard:orders.:2a` for `orders.*`. The server that publishes an event copies it
//! to the topic of each pattern that matches. The type of a copy is the name of its channel.

use std::collections::BTreeSet;
use std::time::Duration;

use ticketrail_core::command::{Publish, TopicRef};

use super::subscription::Subscription;
use super::{Channel, escaped, presence};
use crate::convert::topic;
use crate::kubemq::work::Work;
use crate::status::Refusal;

/// What the names of the topics of patterns begin with. The escaped pattern follows.
pub(super) const PATTERNS: &str = "events::wildcard:";
/// `*`, escaped.
const ONE: &str = ":2a";
/// `>`, escaped.
const REST: &str = ":3e";

pub(super) fn has_wildcard(name: &str) -> bool {
    name.contains(['*', '>'])
}

/// The channel of those who subscribe to a pattern.
pub(super) fn channel(pattern: String) -> Result<Channel, String> {
    let mut parts = pattern.rsplit('.').enumerate();
    if parts.any(|(from_end, part)| has_wildcard(part) && part != "*" && (from_end, part) != (0, ">")) {
        return Err(format!(
            "Error 107: invalid channel value: expected each wildcard alone between dots, and > only at the end, as in \
             \"orders.*.paid\" or \"orders.>\", but got {pattern:?}"
        ));
    }
    // Apart from its wildcards, a pattern is the name of a channel.
    Channel::new(pattern.replace(['*', '>'], "x"), false)?;
    let topic = topic::topic(String::new(), format!("{PATTERNS}{}", escaped(&pattern)))
        .map_err(|error| format!("Error 102: invalid channel value: {}", Refusal::from(error).message))?;
    Ok(Channel { name: pattern, topic, is_stored: false })
}

/// The topics of the patterns that have subscribers.
pub(super) async fn subscribed(server: &Work, timeout: Duration) -> Result<BTreeSet<TopicRef>, Refusal> {
    let singletons = presence::singletons(server, PATTERNS, timeout).await?;
    let queues = singletons.iter().filter_map(|info| presence::queue_of(&info.name));
    Ok(queues.filter_map(|queue| Subscription::behind(server, queue)).map(|found| found.channel.topic).collect())
}

/// The copy of an event for the topic of a pattern. `None`: its channel does not match.
pub(super) fn copy(event: &Publish, pattern: &TopicRef) -> Option<Publish> {
    let channel = Channel::of(event.topic.clone()?).name;
    if !matches(pattern.name.strip_prefix(PATTERNS)?, &escaped(&channel)) {
        return None;
    }
    let mut copy = Publish { topic: Some(pattern.clone()), ..event.clone() };
    copy.message.as_mut()?.r#type = channel;
    Some(copy)
}

/// Whether a channel matches a pattern. Both are escaped.
fn matches(pattern: &str, channel: &str) -> bool {
    let mut parts = channel.split('.');
    for wanted in pattern.split('.') {
        match parts.next() {
            Some(_) if wanted == REST => return true,
            Some(part) if wanted == ONE || wanted == part => {}
            Some(_) | None => return false,
        }
    }
    parts.next().is_none()
}

#[cfg(test)]
mod tests {
    use ticketrail_core::command::Content;

    use super::*;

    #[test]
    fn a_star_stands_for_one_part_and_an_arrow_for_the_rest() {
        let channels = ["orders", "orders.paid", "orders.eu.paid", "ordersx.paid", "a/b.:2a"];
        for (pattern, matching) in [
            ("*", &["orders"][..]),
            (">", &channels),
            ("orders.*", &["orders.paid"]),
            ("orders.>", &["orders.paid", "orders.eu.paid"]),
            ("*.paid", &["orders.paid", "ordersx.paid"]),
            ("*.*.>", &["orders.eu.paid"]),
            ("a/b.*", &["a/b.:2a"]),
            ("*.:2a", &["a/b.:2a"]),
        ] {
            let pattern = channel(pattern.into()).unwrap();
            let copied = channels.into_iter().filter_map(|name| {
                let topic = Some(Channel::new(name.into(), false).unwrap().topic);
                let event = Publish { topic, message: Some(Content::default()), ..Publish::default() };
                Some(copy(&event, &pattern.topic)?.message?.r#type)
            });
            assert_eq!(copied.collect::<Vec<_>>(), matching, "{}", pattern.name);
        }
    }

    #[test]
    fn a_pattern_that_could_match_nothing_is_refused() {
        for (pattern, says) in [("orders*", "107"), (">.paid", "107"), ("a.**", "107"), ("a b.*", "102"), ("*.", "102")]
        {
            let refused = channel(pattern.into()).expect_err(pattern);
            assert!(refused.starts_with(&format!("Error {says}")), "{refused}");
        }
        assert!(Channel::new(":wildcard:orders".into(), false).is_err(), "no channel has the topic of a pattern");
    }
}
