//! The shop's web servers: each order is one send, which begins when the order is due, however many are still unanswered.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use ticketrail_bench::{Measured, body};
use ticketrail_client::{Client, Queue};
use ticketrail_poll::due;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::ledger::{Ledger, dedup_id};
use crate::broker::QUEUE;

/// One of so many orders is sent twice.
const REPEAT_EVERY: u32 = 100;
/// The most unanswered sends. An order that waits for room still counts from when it was due.
const UNANSWERED: u32 = 100_000;

/// Sends all orders of the ledger. Returns the times from when each was due until it was confirmed.
pub(super) async fn sell(
    clients: Vec<Client>,
    rate: u32,
    size: usize,
    began: Instant,
    ledger: Arc<Ledger>,
) -> anyhow::Result<Measured> {
    let queues: Vec<_> = clients.iter().map(|client| Arc::new(client.queue(QUEUE))).collect();
    let confirms = Arc::new(Mutex::new(Measured::new(began..began + Duration::from_secs(86_400))));
    let room = Arc::new(Semaphore::new(UNANSWERED as usize));
    let mut turns = queues.iter().cycle();
    for order in 0..ledger.orders() {
        let at = began + Duration::from_secs(order.into()) / rate;
        if at > Instant::now() {
            due(Some(at)).await;
        }
        for (order, queue) in [order].into_iter().chain(repeated_with(order)).zip(&mut turns) {
            let place = Arc::clone(&room).acquire_owned().await?;
            let (queue, ledger, confirms) = (Arc::clone(queue), Arc::clone(&ledger), Arc::clone(&confirms));
            tokio::spawn(async move {
                let sent = send(&queue, order, size, &ledger).await;
                let mut confirms = confirms.lock().unwrap_or_else(PoisonError::into_inner);
                confirms.record(at.elapsed(), sent.is_ok().into());
                if let Err(error) = sent {
                    confirms.errors += 1;
                    confirms.first_error.get_or_insert(error.to_string());
                }
                drop(place);
            });
        }
    }
    drop(room.acquire_many(UNANSWERED).await?);
    Ok(confirms.lock().unwrap_or_else(PoisonError::into_inner).clone())
}

/// The order that is sent a second time beside `order`: in turn itself, as by a double click, and one from long ago.
fn repeated_with(order: u32) -> Option<u32> {
    order.is_multiple_of(REPEAT_EVERY).then(|| if order.is_multiple_of(2 * REPEAT_EVERY) { order } else { order / 2 })
}

async fn send(queue: &Queue, order: u32, size: usize, ledger: &Ledger) -> anyhow::Result<()> {
    let mut body = Vec::from(body(size, Instant::now()));
    body[..4].copy_from_slice(&order.to_be_bytes());
    let sent = queue.send(body).dedup(dedup_id(order)).await?;
    ledger.confirm(order, &sent.message_id, sent.duplicate);
    Ok(())
}
