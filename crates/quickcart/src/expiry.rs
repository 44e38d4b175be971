//! The expiry worker. For each order, checkout sends itself a message that is delivered some minutes later. If the order
//! is not confirmed by then, this worker cancels it.
//!
//! A saga has a deadline of its own. This job is for the orders whose saga never started, because the event that should
//! start it is late. When the event comes at last, the saga is cancelled already, and nothing happens.

use std::sync::Arc;

use ticketrail_client::saga::{Phase, Saga};
use ticketrail_client::{Error, Reason, Task, TaskError, stop_signal};
use ticketrail_demo::clock::monotonic_ns;
use ticketrail_demo::ledger::Ledger;
use tokio::sync::Mutex;

use crate::desk::{Attempt, ledger_of};
use crate::shop::Shop;

/// The queue of the jobs.
pub(crate) const QUEUE: &str = "orders.expire";

/// Works until the process is asked to stop.
pub(crate) async fn run(shop: &Shop) -> anyhow::Result<()> {
    let orders = shop.orders()?;
    let ledger = Arc::new(Mutex::new(Ledger::open(&ledger_of(&shop.dir, "expiry"))?));
    let expire = move |order: String, task: Task| {
        let (orders, ledger) = (orders.clone(), Arc::clone(&ledger));
        async move {
            let code = expire(&orders, &order).await?.to_owned();
            let (at_ns, step) = (monotonic_ns(), "expire".to_owned());
            let attempt = Attempt { at_ns, order, step, receive_count: task.receive_count, code };
            ledger.lock().await.append(&attempt).map_err(|error| TaskError::retry("LEDGER", format!("{error:#}")))
        }
    };
    shop.client()?.queue(QUEUE).worker().run_json(expire, stop_signal()).await?;
    Ok(())
}

/// Cancels an order that is not confirmed. Returns a code if there was nothing to cancel. A repeat is harmless.
async fn expire(orders: &Saga, order: &str) -> Result<&'static str, TaskError> {
    match orders.cancel(order, "not confirmed in time").await {
        Ok(cancelled) if cancelled.phase == Phase::Completed => Ok("CONFIRMED"),
        Ok(_) => Ok(""),
        Err(Error::Refused(refusal)) if refusal.reason == Reason::TooLate => Ok("CONFIRMED"),
        Err(error) => Err(TaskError::retry("CANCEL", error)),
    }
}
