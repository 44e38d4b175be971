//! The queue that feeds the saga with events: its subscription, its backlog, and its dead letters.

use std::collections::BTreeSet;

use anyhow::Context as _;
use ticketrail_client::{Client, Error, EventFilter, Message, OnFull, Reason};
use ticketrail_demo::orders::Order;

use crate::checkout::{self, PLACED};
use crate::shop::TOPIC;

/// The queue that `quickcart-order.yaml` names in `events`.
const QUEUE: &str = "orders.events";
/// Where the events go that the saga refuses.
const DEAD_LETTERS: &str = "orders.events.dlq";

/// Creates the topic, and subscribes the queue to it.
pub(super) async fn subscribe(client: &Client) -> anyhow::Result<()> {
    let subscribed = client.admin().subscribe(TOPIC, QUEUE, EventFilter::default(), OnFull::Grow).await;
    subscribed.map(drop).context("subscribing the saga's queue")
}

/// How many events the cluster has not taken yet.
pub(super) async fn waiting(client: &Client) -> anyhow::Result<u64> {
    let stats = client.admin().queue(QUEUE).await?.stats;
    Ok(stats.ready + stats.delayed + stats.blocked + stats.leased)
}

/// The orders that were refused because they cannot be read, and what is wrong with the other dead letters. The only others
/// that may be there are answers of the store to orders that were cancelled meanwhile.
pub(super) async fn dead_letters(client: &Client, orders: &[Order]) -> anyhow::Result<(BTreeSet<String>, Vec<String>)> {
    let malformed: BTreeSet<&String> =
        orders.iter().filter(|order| checkout::is_malformed(order)).map(|order| &order.order).collect();
    let (mut refused, mut wrong) = (BTreeSet::new(), Vec::new());
    for Message { group: order, message_type, dead_letter, .. } in peek_all(client, DEAD_LETTERS).await? {
        let code = dead_letter.map(|dead| dead.code).unwrap_or_default();
        match (message_type == PLACED, code.as_str()) {
            (true, "INVALID") if malformed.contains(&order) => drop(refused.insert(order)),
            (false, "TOO_LATE") => {}
            _ => wrong.push(format!("the event {message_type} of {order} is a dead letter with the code {code}")),
        }
    }
    Ok((refused, wrong))
}

/// All ready messages of a queue that exists only after its first message.
pub(super) async fn peek_all(client: &Client, queue: &str) -> anyhow::Result<Vec<Message>> {
    let (mut found, mut next) = (Vec::new(), Some(String::new()));
    while let Some(token) = next {
        let page = match client.queue(queue).peek().after(token).await {
            Err(Error::Refused(refusal)) if refusal.reason == Reason::QueueNotFound => break,
            page => page?,
        };
        found.extend(page.messages.into_iter().map(|info| info.message));
        next = page.next;
    }
    Ok(found)
}
