//! The courier worker. It finds a courier for an order, and sends the courier away if the order is cancelled.
//!
//! If no courier is free, `assign` returns an error that is retried. The step has a window in `quickcart-order.yaml`: when
//! it is over, the order is cancelled. So this worker counts no minutes.
//!
//! `payment.rs` explains how such a worker is made.

use ticketrail_client::saga::{Call, Participant};
use ticketrail_client::{TaskError, stop_signal};
use ticketrail_demo::orders::Order;

use crate::desk::Desk;
use crate::outside::{Company, LATEST, Name};
use crate::shop::Shop;

/// Works until the process is asked to stop.
pub(crate) async fn run(shop: &Shop) -> anyhow::Result<()> {
    let desk = Desk::open(shop, "courier", Name::Couriers)?;
    Participant::new(&shop.client()?, shop.inbox("courier")?)
        .step("courier.assign", desk.does(assign))
        .undo("courier.cancel", desk.does(cancel))
        .ask("courier.cancel", desk.asks(Company::look_up))
        .timeout(LATEST)
        .run(stop_signal())
        .await?;
    Ok(())
}

/// Finds a courier.
async fn assign(couriers: Company, order: Order, call: Call) -> Result<(), TaskError> {
    couriers.hold(&call.idempotency_key, &order).await?;
    Ok(())
}

/// Sends the courier away.
async fn cancel(couriers: Company, order: Order, call: Call) -> Result<(), TaskError> {
    couriers.release(&call.forward_key, &order).await?;
    Ok(())
}
