//! The payment worker. It asks the gateway to hold the shopper's money, and to give it back if the order is cancelled.
//!
//! This is all that a step of a saga needs: a function that does it, and a function that undoes it. The saga calls them
//! through two queues, `payment.authorise` and `payment.void`. When `authorise` returns, the saga goes on.
//!
//! Each function may be called more than once for the same order. The worker may die after the gateway took the money
//! and before the cluster heard of it. Then another worker gets the same order again. So:
//!
//! - **Send the same key with each attempt.** `call.idempotency_key` never changes, and the gateway takes the money once.
//! - **If in doubt, return an error that is retried.** No answer does not mean that nothing happened. Only
//!   `TaskError::permanent` says that, and then the order is cancelled without `void`.
//!
//! The SDK takes care of the rest: it remembers in its inbox which calls have begun and ended. A `void` without an
//! `authorise` does nothing, and an `authorise` that comes after its `void` is refused.

use serde_json::json;
use ticketrail_client::saga::{Call, Participant};
use ticketrail_client::{Output, TaskError, stop_signal};
use ticketrail_demo::orders::Order;

use crate::desk::Desk;
use crate::outside::{Company, LATEST, Name, payment_id};
use crate::shop::Shop;

/// Works until the process is asked to stop.
pub(crate) async fn run(shop: &Shop) -> anyhow::Result<()> {
    let desk = Desk::open(shop, "payment", Name::Gateway)?;
    Participant::new(&shop.client()?, shop.inbox("payment")?)
        .step("payment.authorise", desk.does(authorise))
        .undo("payment.void", desk.does(void))
        .ask("payment.void", desk.asks(look_up))
        .timeout(LATEST)
        .run(stop_signal())
        .await?;
    Ok(())
}

/// Holds the money for an order. The saga's `search` reads the output, so the order can be found by its payment.
async fn authorise(gateway: Company, order: Order, call: Call) -> Result<Output, TaskError> {
    gateway.hold(&call.idempotency_key, &order).await?;
    Output::json(&json!({ "payment_id": payment_id(&call.idempotency_key) }))
}

/// Gives the money back. `call.forward_key` is the key that `authorise` had.
async fn void(gateway: Company, order: Order, call: Call) -> Result<(), TaskError> {
    gateway.release(&call.forward_key, &order).await?;
    Ok(())
}

/// Whether the money was taken. The SDK asks this before `void` if a worker died during `authorise`.
async fn look_up(gateway: Company, call: Call) -> Result<bool, TaskError> {
    Ok(gateway.knows(&call.forward_key).await?)
}
