//! The notification worker. It tells the shopper that the order will come.
//!
//! A mail cannot be taken back. So this step comes after the point of no return, and has no undo: if it fails, it is tried
//! again until it succeeds.

use ticketrail_client::saga::{Call, Participant};
use ticketrail_client::{TaskError, stop_signal};
use ticketrail_demo::orders::Order;

use crate::desk::Desk;
use crate::outside::{Company, Name};
use crate::shop::Shop;

/// Works until the process is asked to stop.
pub(crate) async fn run(shop: &Shop) -> anyhow::Result<()> {
    let desk = Desk::open(shop, "notification", Name::Mail)?;
    Participant::new(&shop.client()?, shop.inbox("notification")?)
        .step("notify.confirmed", desk.does(tell))
        .run(stop_signal())
        .await?;
    Ok(())
}

/// Sends the mail.
async fn tell(mail: Company, order: Order, call: Call) -> Result<(), TaskError> {
    mail.hold(&call.idempotency_key, &order).await?;
    Ok(())
}
