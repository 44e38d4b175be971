//! Checkout. It accepts orders: it starts the saga of each one, and then the shopper may go.
//!
//! One commit starts the saga and sends the expiry job (`expiry.rs`). Both happen, or none of it.
//!
//! Some orders come late, as after a crash of the program that brings the events from the shop's database. Their expiry
//! job is sent in time, but their saga is started only when the job is over. It must not start any more.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use serde::{Deserialize, Serialize};
use ticketrail_client::saga::{Phase, Saga};
use ticketrail_client::{Client, Error, NewMessage};
use ticketrail_demo::clock::monotonic_ns;
use ticketrail_demo::ledger::Ledger;
use ticketrail_demo::orders::{Order, orders};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::expiry;
use crate::shop::{SAGA, Shop};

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
    /// When an order that is not confirmed is cancelled
    #[arg(long, default_value = "10m", value_parser = humantime::parse_duration, value_name = "DURATION")]
    pub(crate) expire_after: Duration,
}

/// A line of checkout's ledger: an order for which the shopper got an answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Accepted {
    /// The order.
    pub(crate) order: String,
    /// When the cluster answered, in nanoseconds of the machine's monotonic clock.
    pub(crate) at_ns: u64,
    /// What became of its saga at once.
    pub(crate) start: Start,
}

/// The answer to the start of a saga.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Start {
    /// It runs.
    Started,
    /// The event was late, and the order had been cancelled before.
    TooLate,
}

/// The ledger of checkout.
pub(crate) const LEDGER: &str = "checkout.jsonl";

struct Checkout {
    client: Client,
    sagas: Saga,
    ledger: Mutex<Ledger>,
    expire_after: Duration,
}

/// Accepts the orders, and ends.
pub(crate) async fn run(shop: &Shop, args: &CheckoutArgs) -> anyhow::Result<()> {
    let client = shop.client()?;
    let checkout = Arc::new(Checkout {
        sagas: client.saga(SAGA),
        client,
        ledger: Mutex::new(Ledger::open(&shop.dir.join(LEDGER))?),
        expire_after: args.expire_after,
    });
    let room = Arc::new(Semaphore::new(IN_FLIGHT));
    let (every, opened) = (Duration::from_secs(1) / args.rate, Instant::now());
    let mut flying = JoinSet::new();
    for (place, order) in (0..).zip(orders(args.orders)?) {
        sleep_until(opened + every * place).await;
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

/// Whether the event of this order is late.
pub(crate) fn is_late(order: &Order) -> bool {
    order.is_among(LATE, "event comes late")
}

/// Whether this order has a body that no worker can read.
pub(crate) fn is_malformed(order: &Order) -> bool {
    !is_late(order) && order.is_among(MALFORMED, "malformed")
}

impl Checkout {
    /// Starts the saga of an order and sends its expiry job, in one commit.
    async fn accept(&self, order: Order) -> anyhow::Result<()> {
        let start = self.sagas.start_bytes(&order.order, body(&order)?).content_type("application/json");
        let job = self.expiry_job(&order)?;
        let accepted = self.client.commit().saga(start).enqueue(expiry::QUEUE, job).send().await;
        accepted.with_context(|| format!("accepting {}", order.order))?;
        self.write(order, Start::Started).await
    }

    /// Sends the expiry job in time, and starts the saga only after it.
    async fn accept_late(&self, order: Order) -> anyhow::Result<()> {
        self.client.queue(expiry::QUEUE).send(self.expiry_job(&order)?).await?;
        tokio::time::sleep(self.expire_after + LATE_BY).await;
        let started = self.sagas.start(&order.order, &order).await?;
        let start = match started.phase {
            Phase::Compensated => Start::TooLate,
            Phase::Running | Phase::Compensating | Phase::Completed | Phase::Other => Start::Started,
        };
        self.write(order, start).await
    }

    /// The message that cancels the order unless it is confirmed by then. Its dedup id makes a repeat harmless.
    fn expiry_job(&self, order: &Order) -> Result<NewMessage, Error> {
        let id = format!("expire-order:{}", order.order);
        Ok(NewMessage::json(&order.order)?.dedup(id).delay(self.expire_after))
    }

    async fn write(&self, order: Order, start: Start) -> anyhow::Result<()> {
        let accepted = Accepted { order: order.order, at_ns: monotonic_ns(), start };
        self.ledger.lock().await.append(&accepted)
    }
}

/// The input of the saga: JSON, or only half of it if the order is malformed.
fn body(order: &Order) -> anyhow::Result<Vec<u8>> {
    let mut body = serde_json::to_vec(order)?;
    if is_malformed(order) {
        body.truncate(body.len() / 2);
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_orders_are_late_and_some_cannot_be_read() {
        let orders = orders(5_000).expect("readable");
        let count = |is: fn(&Order) -> bool| orders.iter().filter(|order| is(order)).count();
        assert!((5..50).contains(&count(is_late)), "{}", count(is_late));
        assert!((5..50).contains(&count(is_malformed)), "{}", count(is_malformed));
        for order in &orders {
            let read = serde_json::from_slice::<Order>(&body(order).expect("a body")).ok();
            assert_eq!(read.as_ref(), (!is_malformed(order)).then_some(order));
        }
    }
}
