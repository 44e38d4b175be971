//! The stock worker. It reserves the CDs of an order in the warehouse, and puts them back if the order is cancelled.
//!
//! It is called once for each line of the order, and gets only that line. Each line has a key of its own.
//!
//! `payment.rs` explains how such a worker is made.

use ticketrail_client::saga::{Call, Participant};
use ticketrail_client::{TaskError, stop_signal};

use crate::basket::Line;
use crate::desk::Desk;
use crate::outside::{Company, LATEST, Name};
use crate::shop::Shop;

/// Works until the process is asked to stop.
pub(crate) async fn run(shop: &Shop) -> anyhow::Result<()> {
    let desk = Desk::open(shop, "stock", Name::Warehouse)?;
    Participant::new(&shop.client()?, shop.inbox("stock")?)
        .step("stock.reserve", desk.does(reserve))
        .undo("stock.release", desk.does(release))
        .ask("stock.release", desk.asks(Company::look_up))
        .timeout(LATEST)
        .run(stop_signal())
        .await?;
    Ok(())
}

/// Reserves the CDs of a line.
async fn reserve(warehouse: Company, line: Line, call: Call) -> Result<(), TaskError> {
    warehouse.for_line(line.line).hold(&call.idempotency_key, &line.part).await?;
    Ok(())
}

/// Puts them back on the shelf.
async fn release(warehouse: Company, line: Line, call: Call) -> Result<(), TaskError> {
    warehouse.for_line(line.line).release(&call.forward_key, &line.part).await?;
    Ok(())
}
