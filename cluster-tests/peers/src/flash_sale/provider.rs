//! The payment provider, and the workers that call it.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use futures::future::try_join_all;
use ticketrail_client::{Client, Consumer, DependencySettings, Message, Queue, QueueConfig, Task, TaskError, Worker};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::ledger::Ledger;
use crate::broker::WINDOW;

const DEPENDENCY: &str = "payment-provider";

/// The burst, and the most leases.
fn slack(limit: u32) -> u32 {
    limit / 20
}

/// Creates the dependency, and returns the settings that bind a queue to it. In one second the provider can get the rate, the
/// burst, and what was leased before that second. Together they are its limit.
pub(super) async fn limit(client: &Client, limit: u32) -> anyhow::Result<QueueConfig> {
    let (slack, rate) = (Some(slack(limit).into()), Some((limit - 2 * slack(limit)).into()));
    let settings = DependencySettings { rate, burst: slack, max_leased: slack, ..DependencySettings::default() };
    client.dependency(DEPENDENCY).put(settings).await?;
    Ok(QueueConfig::default().dependencies(vec![DEPENDENCY.to_owned()]))
}

fn charge(message: &Message, ledger: &Ledger) -> anyhow::Result<()> {
    let order = message.body.first_chunk().map(|order| u32::from_be_bytes(*order));
    ledger.charge(order.filter(|order| *order < ledger.orders()).context("expected an order")?, &message.id);
    Ok(())
}

/// Charges orders until it is `stopped`. Returns when the provider got each call, in order.
pub(super) async fn work(
    queue: Queue,
    limit: u32,
    ledger: Arc<Ledger>,
    stopped: oneshot::Receiver<()>,
) -> anyhow::Result<Vec<Instant>> {
    let calls = Arc::new(Mutex::new(Vec::new()));
    let called = Arc::clone(&calls);
    let handler = move |task: Task| {
        let mut calls = called.lock().unwrap_or_else(PoisonError::into_inner);
        calls.push(Instant::now());
        std::future::ready(charge(&task.message, &ledger).map_err(|error| TaskError::permanent("ORDER", error)))
    };
    let worker = Worker::builder(&queue).concurrency(slack(limit) as usize);
    worker.run(handler, async { stopped.await.unwrap_or_default() }).await?;
    Ok(std::mem::take(&mut calls.lock().unwrap_or_else(PoisonError::into_inner)))
}

/// Charges orders as fast as they come. It returns only with an error.
pub(super) async fn take_all(queue: Queue, ledger: Arc<Ledger>) -> anyhow::Result<()> {
    let (mut consumer, mut acks) = (Consumer::builder(&queue).prefetch(2 * WINDOW).start(), JoinSet::new());
    loop {
        let deliveries = consumer.next_batch(WINDOW).await?;
        deliveries.iter().try_for_each(|delivery| charge(&delivery.message, &ledger))?;
        acks.spawn(try_join_all(deliveries.into_iter().map(|delivery| delivery.ack())));
        while let Some(acked) = acks.try_join_next() {
            acked??;
        }
    }
}

/// The most of these times, which are in order, that any one second has.
pub(super) fn busiest_second(times: &[Instant]) -> usize {
    let within =
        |(at, first): (usize, &Instant)| times[at..].partition_point(|time| *time < *first + Duration::from_secs(1));
    times.iter().enumerate().map(within).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_second_may_begin_at_any_time() {
        let began = Instant::now();
        let times = [0, 600, 900, 1_000, 1_599, 1_600, 4_000].map(|ms| began + Duration::from_millis(ms));
        assert_eq!((busiest_second(&times), busiest_second(&[])), (4, 0));
    }
}
