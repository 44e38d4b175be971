//! Subscribers of stored events whose client id was generated.
//!
//! A program that sets no client id gets a new one at each start, and leaves a subscription behind to which it never returns. These
//! would fill the topic. But the same id is used again after a lost connection, and a user may choose one that looks generated. So
//! such a subscription stays like any other, until its client is away and a new subscriber needs its place.

use std::time::Duration;

use ticketrail_core::Answer;
use ticketrail_core::query::Query;
use ticketrail_node::call::Freshness;

use super::subscription::Subscription;
use super::{OF_CLIENT, presence};
use crate::call;
use crate::status::Refusal;

/// The characters of the random parts in the name of a Kubernetes pod.
const OF_POD: &str = "bcdfghjklmnpqrstvwxz2456789";

/// Whether an id has the form of those that the SDKs generate.
pub(super) fn is_generated(id: &str) -> bool {
    let is_hex = |part: &str, len: usize| part.len() == len && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_of_pod = |part: &str| part.chars().all(|character| OF_POD.contains(character));
    let parts: Vec<&str> = id.split('-').collect();
    match parts[..] {
        // Go, Node, Rust and C++: a UUID.
        [_, _, _, _, _] if parts.iter().zip([8, 4, 4, 4, 12]).all(|(part, len)| is_hex(part, len)) => true,
        // Java, Kotlin and Ruby.
        ["kubemq", "client" | "ruby", random] => is_hex(random, 8),
        // C#: the host, the process, and four digits.
        [_, .., process, random] if is_number(process) && is_number(random) && random.len() == 4 => true,
        // Python takes the host's name, which is new at each start for the pods of a deployment and for containers.
        [_, .., hash, random] => {
            (6..=10).contains(&hash.len()) && random.len() == 5 && is_of_pod(hash) && is_of_pod(random)
        }
        [container] => is_hex(container, 12),
        [] | [_, _] => false,
    }
}

/// Makes room for a subscription: deletes the queue with a generated id whose client has been away longest. Returns whether there
/// was one.
pub(super) async fn make_room(new: &Subscription, timeout: Duration) -> Result<bool, Refusal> {
    let Some((_, subscriptions)) = new.look(timeout).await? else { return Ok(false) };
    let (server, prefix) = (new.work.of_server(), format!("{}{OF_CLIENT}", new.channel.topic.name));
    let singletons = presence::singletons(&server, &prefix, timeout).await?;
    let mut away = Vec::new();
    for queue in subscriptions.into_iter().map(|subscription| subscription.queue) {
        let listens =
            singletons.iter().any(|info| info.remaining_ms > 0 && presence::queue_of(&info.name) == Some(&queue.name));
        if listens || queue == new.queue || !queue.name.strip_prefix(&prefix).is_some_and(is_generated) {
            continue;
        }
        let asked = call::ask(&server.queue.handle, Query::Queue(queue.clone()), Freshness::StaleOk, timeout).await?;
        let Answer::Queue(found) = asked.0 else { return Err(Refusal::mismatch("a queue")) };
        let (since, events) = found.map_or((None, 0), |found| (found.stats.oldest_ready_at, found.stats.depth()));
        away.push((since.map_or(u64::MAX, |since| since.0), events, queue));
    }
    // A client has been away since its oldest event. Among equals, the oldest subscription comes first.
    let Some((_, events, queue)) = away.into_iter().min_by_key(|(since, _, _)| *since) else { return Ok(false) };
    let old = Subscription { queue, ..new.clone() };
    old.close(timeout).await?;
    tracing::info!(
        queue = old.queue.name,
        events,
        "a full topic has dropped the subscription of an absent client with a generated id; set a client id or a group to keep one"
    );
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_ids_are_told_from_names() {
        for id in [
            "7c9e6679-7425-40de-944b-e07fc1f90ae7",
            "kubemq-client-0a1b2c3d",
            "kubemq-ruby-0a1b2c3d",
            "WEB-SERVER-4711-8032",
            "mail-7d9f8b6c5-x2x9z",
            "3f4e5d6c7b8a",
        ] {
            assert!(is_generated(id), "{id}");
        }
        for id in
            ["", "mail", "mail-1", "mail-2024", "mail-eu-1", "kubemq-client-mail", "order-service-audit", "a-b-c-d-e"]
        {
            assert!(!is_generated(id), "{id}");
        }
    }
}
