//! The fraud worker. It looks at an order while its CDs are being reserved.
//!
//! It changes nothing anywhere, so it needs neither an undo nor an inbox. An ordinary worker can do such a step: its ack
//! moves the saga on, and its rejection cancels the order.

use ticketrail_client::{Task, TaskError, stop_signal};
use ticketrail_demo::orders::Order;

use crate::shop::Shop;

/// An order above this total is not accepted, in cents.
pub(crate) const MOST: u64 = 20_000;

/// Works until the process is asked to stop.
pub(crate) async fn run(shop: &Shop) -> anyhow::Result<()> {
    shop.client()?.queue("fraud.check").worker().run_json(check, stop_signal()).await?;
    Ok(())
}

async fn check(order: Order, _: Task) -> Result<(), TaskError> {
    if order.cents > MOST {
        let text = format!("expected a total of at most {MOST} cents, but it is {}", order.cents);
        return Err(TaskError::permanent("SUSPICIOUS", text));
    }
    Ok(())
}
