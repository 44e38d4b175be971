//! The stores. Each order is for one of them, and each store is shown only a few orders at a time.
//!
//! Checkout names the store in a header of the event, and the saga passes that header on to the message of each step. The queue
//! `store.ask` takes its keys from it. So the stores take turns, and a store with a backlog cannot occupy all handlers.
//!
//! The data set has no stores, so they are made up: many small ones, and a large one that has a sale soon after the start.

use std::ops::RangeInclusive;

use ticketrail_client::{Client, Error, QueueConfig};
use ticketrail_demo::orders::share;

/// The header that names the store.
pub(crate) const HEADER: &str = "store";
/// The most orders that one store is shown at a time, by all workers together.
pub(crate) const LIMIT: u64 = 3;

/// The queue of the step that shows an order to its store.
const QUEUE: &str = "store.ask";
const LARGE: &str = "megastore";
/// The number of small stores.
const SMALL: u64 = 200;
/// Among these order numbers, the even ones are the large store's.
const SALE: RangeInclusive<u32> = 21..=120;

/// Creates the queue with its keys and their limit.
pub(crate) async fn limit(client: &Client) -> Result<(), Error> {
    let settings = QueueConfig::default().key_by(format!("header:{HEADER}")).key_max_leased(LIMIT);
    client.admin().create_queue(QUEUE, settings).await.map(drop)
}

/// The store of the order with this number.
pub(crate) fn of(order: &str) -> String {
    if is_large(order) { LARGE.to_owned() } else { format!("store-{}", share(order, "store") % SMALL) }
}

/// Whether the order with this number is for the large store.
pub(crate) fn is_large(order: &str) -> bool {
    let number = order.strip_prefix("CD-").and_then(|number| number.parse::<u32>().ok());
    number.is_some_and(|number| SALE.contains(&number) && number.is_multiple_of(2))
}
