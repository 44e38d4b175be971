//! Checkout. It accepts orders: it announces each one with the event `OrderPlaced`, and then the shopper may go. The cluster starts
//! the saga from that event, so checkout knows nothing of sagas.
//!
//! The event and the expiry job (`expiry.rs`) are sent together, or not at all: by one transaction of the shop's database
//! (`outbox.rs`), or, without a database, by one commit to the cluster.
//!
//! The event names the order's store in a header (`stores.rs`). The orders of the large store come all at once.
//!
//! Some orders come late, as if their event had been held up on its way. Their expiry job is sent in time, but the event only
//! when the job is over. The saga must not start any more.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use serde::{Deserialize, Serialize};
use ticketrail_client::{Client, NewEvent, NewMessage};
use ticketrail_demo::clock::monotonic_ns;
use ticketrail_demo::ledger::Ledger;
use ticketrail_demo::orders::{Order, orders};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;

use crate::basket::Basket;
use crate::outbox::Outbox;
use crate::pace::Pace;
use crate::shop::{Shop, TOPIC};
use crate::{expiry, stores};

/// The type of the event that starts a saga.
pub(crate) const PLACED: &str = "OrderPlaced";
/// The most orders that are on their way at one time.
const IN_FLIGHT: usize = 64;
/// Of a thousand orders, how many come late.
const LATE: u64 = 4;
/// How much later than its expiry job the event of such an order comes.
const LATE_BY: Duration = Duration::from_secs(5);
/// Of a thousand orders, how many have a body that cannot be read.
const MALFORMED: u64 = 4;

/// The flags of checkout.
#[derive(Debug, Clone, Args)]
pub(crate) struct CheckoutArgs {
    /// Orders to accept, at most 69659
    #[arg(long, default_value_t = 100, value_name = "N")]
    pub(crate) orders: usize,
    /// Orders a second
    #[arg(long, default_value_t = 50, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rate: u32,
    /// Slow down, to 10 a second at the least, while orders pile up. It needs a cluster that has not had these orders
    #[arg(long)]
    pub(crate) adaptive: bool,
    /// When an order that is not confirmed is cancelled
    #[arg(long, default_value = "10m", value_parser = humantime::parse_duration, value_name = "DURATION")]
    pub(crate) expire_after: Duration,
    /// The PostgreSQL database with the outbox, without TLS [default: none; events go straight to the topic]
    #[arg(long, value_name = "URL")]
    pub(crate) database_url: Option<String>,
}

/// A line of checkout's ledger: an order for which the shopper got an answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Accepted {
    /// The order.
    pub(crate) order: String,
    /// When the database or the cluster answered, in nanoseconds of the machine's monotonic clock.
    pub(crate) at_ns: u64,
    /// Whether its event was held back until its expiry job was over.
    pub(crate) late: bool,
}

/// The ledger of checkout.
pub(crate) const LEDGER: &str = "checkout.jsonl";

/// Where checkout sends its events and jobs.
enum Way {
    Outbox(Outbox),
    Cluster(Client),
}

struct Checkout {
    way: Way,
    ledger: Mutex<Ledger>,
    expire_after: Duration,
}

/// Accepts the orders, and ends.
pub(crate) async fn run(shop: &Shop, args: &CheckoutArgs) -> anyhow::Result<()> {
    let way = match &args.database_url {
        Some(url) => Way::Outbox(Outbox::open(url).await?),
        None => Way::Cluster(shop.client()?),
    };
    let checkout = Arc::new(Checkout {
        way,
        ledger: Mutex::new(Ledger::open(&shop.dir.join(LEDGER))?),
        expire_after: args.expire_after,
    });
    let room = Arc::new(Semaphore::new(IN_FLIGHT));
    let arrivals = arrivals(orders(args.orders)?);
    let mut pace = if args.adaptive { Pace::adaptive(args.rate, shop.orders()?) } else { Pace::fixed(args.rate) };
    let mut flying = JoinSet::new();
    for (place, order) in arrivals {
        pace.turn(place, !is_late(&order) && !is_malformed(&order)).await;
        let checkout = Arc::clone(&checkout);
        if is_late(&order) {
            flying.spawn(async move { checkout.accept_late(order).await });
        } else {
            let permit = Arc::clone(&room).acquire_owned().await?;
            flying.spawn(async move {
                let accepted = checkout.accept(order).await;
                drop(permit);
                accepted
            });
        }
        while let Some(done) = flying.try_join_next() {
            done??;
        }
    }
    while let Some(done) = flying.join_next().await {
        done??;
    }
    Ok(())
}

/// The orders as they arrive, each with its place in the steady flow. Those of the large store all have the place of its first.
fn arrivals(orders: Vec<Order>) -> Vec<(u32, Order)> {
    let mut sale = None;
    let arrival = |(place, order): (u32, Order)| {
        (if stores::is_large(&order.order) { *sale.get_or_insert(place) } else { place }, order)
    };
    let mut arrivals: Vec<_> = (0..).zip(orders).map(arrival).collect();
    arrivals.sort_by_key(|(place, _)| *place);
    arrivals
}

/// Whether the event of this order is late.
pub(crate) fn is_late(order: &Order) -> bool {
    order.is_among(LATE, "event comes late")
}

/// Whether this order has a body that nobody can read. Its event becomes a dead letter.
pub(crate) fn is_malformed(order: &Order) -> bool {
    !is_late(order) && order.is_among(MALFORMED, "malformed")
}

impl Checkout {
    /// Sends the event of an order and its expiry job together.
    async fn accept(&self, order: Order) -> anyhow::Result<()> {
        self.send(&order.order, Some(&body(&order)?), Some(self.expire_after)).await?;
        self.write(order, false).await
    }

    /// Sends the expiry job in time, and the event only after it.
    async fn accept_late(&self, order: Order) -> anyhow::Result<()> {
        self.send(&order.order, None, Some(self.expire_after)).await?;
        tokio::time::sleep(self.expire_after + LATE_BY).await;
        self.send(&order.order, Some(&body(&order)?), None).await?;
        self.write(order, true).await
    }

    /// Sends the event with this basket, the job that cancels the order unless it is confirmed by then, or both.
    async fn send(&self, order: &str, basket: Option<&str>, expire_after: Option<Duration>) -> anyhow::Result<()> {
        let mut commit = match &self.way {
            Way::Outbox(outbox) => return outbox.write(order, basket, expire_after).await,
            Way::Cluster(client) => client.commit(),
        };
        if let Some(basket) = basket {
            commit = commit.publish(TOPIC, placed(order, basket));
        }
        if let Some(after) = expire_after {
            let job = NewMessage::json(&order)?.dedup(format!("expire-order:{order}"));
            commit = commit.enqueue(expiry::QUEUE, job.delay(after));
        }
        commit.send().await.map(drop).with_context(|| format!("accepting {order}"))
    }

    async fn write(&self, order: Order, late: bool) -> anyhow::Result<()> {
        let accepted = Accepted { order: order.order, at_ns: monotonic_ns(), late };
        self.ledger.lock().await.append(&accepted)
    }
}

/// The event `OrderPlaced`. Its aggregate becomes the id of the saga.
pub(crate) fn placed(order: &str, basket: &str) -> NewEvent {
    let event = NewEvent::new(basket.to_owned()).event_type(PLACED).aggregate(order, 1);
    event.header(stores::HEADER, stores::of(order)).content_type("application/json")
}

/// The body of the event: JSON, or only half of it if the order is malformed.
fn body(order: &Order) -> anyhow::Result<String> {
    let body = serde_json::to_string(&Basket::of(order))?;
    Ok(if is_malformed(order) { body.chars().take(body.len() / 2).collect() } else { body })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_large_stores_orders_come_at_once_and_the_others_keep_their_places() {
        let arrivals = arrivals(orders(500).expect("readable"));
        assert!(arrivals.len() == 500 && arrivals.is_sorted_by_key(|(place, _)| *place));
        let (large, small): (Vec<_>, Vec<_>) = arrivals.iter().partition(|(_, order)| stores::is_large(&order.order));
        assert_eq!(large.iter().map(|(place, _)| *place).collect::<Vec<_>>(), [21; 50]);
        assert!(small.iter().all(|(place, order)| order.order == format!("CD-{:05}", place + 1)));
    }

    #[test]
    fn some_orders_are_late_and_some_cannot_be_read() {
        let orders = orders(5_000).expect("readable");
        let count = |is: fn(&Order) -> bool| orders.iter().filter(|order| is(order)).count();
        assert!((5..50).contains(&count(is_late)), "{}", count(is_late));
        assert!((5..50).contains(&count(is_malformed)), "{}", count(is_malformed));
        for order in &orders {
            let read = serde_json::from_str::<Order>(&body(order).expect("a body")).ok();
            assert_eq!(read.as_ref(), (!is_malformed(order)).then_some(order));
        }
    }
}
