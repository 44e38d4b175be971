//! The store. A worker shows it an order, and the store answers when it has looked at it.
//!
//! The answer comes from people, so no worker waits for it. The saga has a step without a queue, `store-accepts`, and the
//! store's [`tablet`] ends that step with an event. If the store does not answer within the step's window, the order is
//! cancelled.
//!
//! The cluster gives this worker only a few orders of one store at a time (`stores.rs`), so the worker counts nothing.
//!
//! `payment.rs` explains how a worker with an undo is made.

use std::time::Duration;

use ticketrail_client::saga::{Call, Participant};
use ticketrail_client::{Error, NewEvent, TaskError, Topic, stop_signal};
use ticketrail_demo::ledger::Tail;
use ticketrail_demo::orders::{Order, share};

use crate::desk::Desk;
use crate::outside::book::{Effect, Entry};
use crate::outside::{Company, LATEST, Name};
use crate::shop::{Shop, TOPIC};

/// Of a thousand orders, how many the store does not accept.
const DECLINED: u64 = 5;
/// How often the tablet looks for new orders.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// How many orders the tablet answers at one time.
const AT_ONCE: usize = 16;

/// Works until the process is asked to stop.
pub(crate) async fn run(shop: &Shop) -> anyhow::Result<()> {
    let desk = Desk::open(shop, "store", Name::Store)?;
    Participant::new(&shop.client()?, shop.inbox("store")?)
        .step("store.ask", desk.does(ask))
        .undo("store.withdraw", desk.does(withdraw))
        .ask("store.withdraw", desk.asks(Company::look_up))
        .timeout(LATEST)
        .run(stop_signal())
        .await?;
    Ok(())
}

/// Shows the order to the store.
async fn ask(store: Company, order: Order, call: Call) -> Result<(), TaskError> {
    store.hold(&call.idempotency_key, &order).await?;
    Ok(())
}

/// Takes it off the store's list.
async fn withdraw(store: Company, order: Order, call: Call) -> Result<(), TaskError> {
    store.release(&call.forward_key, &order).await?;
    Ok(())
}

/// The store's tablet: it shows the orders, and someone accepts them or not.
pub(crate) async fn tablet(shop: &Shop) -> anyhow::Result<()> {
    use futures::{StreamExt as _, TryStreamExt as _};
    let orders = shop.client()?.topic(TOPIC);
    let mut shown = Tail::new(&Name::Store.ledger(&shop.dir));
    let mut stop = std::pin::pin!(stop_signal());
    loop {
        let new = shown.read::<Entry>()?.into_iter().filter(|entry| entry.effect == Effect::Held);
        let answers = futures::stream::iter(new.map(|entry| answer(&orders, entry.order)));
        answers.buffer_unordered(AT_ONCE).try_collect::<()>().await?;
        tokio::select! {
            () = tokio::time::sleep(LOOK_EVERY) => {}
            () = &mut stop => return Ok(()),
        }
    }
}

/// Answers for an order. An answer that is early counts as soon as the saga comes to the step. One for an order that was
/// cancelled meanwhile becomes a dead letter with the code `TOO_LATE`.
async fn answer(orders: &Topic, order: String) -> Result<(), Error> {
    let event = match share(&order, "declined") < DECLINED {
        true => NewEvent::new("the store closes early today").event_type("StoreDeclined"),
        false => NewEvent::new("ready in 12 minutes").event_type("StoreAccepted"),
    };
    orders.publish(event.aggregate(order, 2)).await.map(drop)
}
