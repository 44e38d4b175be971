//! Load of charges at a payment gateway, through the SDK: workers of two queues share the gateway as a dependency. It takes only so
//! many calls at once, and declines some charges at first: they become dead letters, and are redriven. Two holders take a singleton
//! from each other, and keep a journal that only the holder may write. The parts:
//!
//! - `gateway`: counts the calls that run, and knows what became of each charge;
//! - `journal`: the holders.
//!
//! What the nodes have done is judged afterwards, by [`ticketrail_audit::charges`].

mod gateway;
mod journal;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
pub use ticketrail_audit::charges::{BREAKER_OPENED, Seen};
use ticketrail_audit::charges::{DEAD, DEPENDENCY, JOURNAL, MAX_LEASED, MAX_REFUNDS, NAMESPACE, QUEUES};
use ticketrail_client::{Client, Delivery, DependencySettings, QueueConfig, Reason};
use ticketrail_poll::pass_async;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use self::gateway::{Answer, Gateway};
use crate::load::produce::Pace;
use crate::load::{all, client, runtime, until_done};

/// More than there may be leases.
const WORKERS: usize = 5;
const LEASE: Duration = Duration::from_secs(5);
/// How long a receive waits.
const WAIT: Duration = Duration::from_millis(500);
/// The time between two charges. The gateway can take twice as many.
const EVERY: Duration = Duration::from_millis(70);
/// The time between two redrives.
const REDRIVE: Duration = Duration::from_secs(1);

/// What all clients share.
#[derive(Default)]
struct Shared {
    gateway: Gateway,
    /// No more charges.
    stop: AtomicBool,
    /// All charges are done.
    done: AtomicBool,
}

impl Shared {
    fn is_done(&self) -> bool {
        self.done.load(Ordering::Relaxed)
    }
}

/// Charges that go on until they are stopped.
pub struct Load {
    shared: Arc<Shared>,
    sender: JoinHandle<anyhow::Result<()>>,
    others: Vec<JoinHandle<anyhow::Result<()>>>,
    // Ends whatever still runs.
    runtime: Runtime,
}

impl Load {
    /// Creates the dependency and the queues, and starts the clients.
    ///
    /// # Errors
    /// If the cluster does not take them.
    pub fn start(addresses: &[String]) -> anyhow::Result<Self> {
        let (runtime, shared) = (runtime()?, Arc::<Shared>::default());
        let entered = runtime.enter();
        let own = || Ok::<_, anyhow::Error>(client(addresses)?.in_namespace(NAMESPACE));
        runtime.block_on(define(&own()?)).context("create the dependency of the charges, and their queues")?;
        let mut others = vec![tokio::spawn(redrive(shared.clone(), own()?))];
        for number in 0..WORKERS {
            others.push(tokio::spawn(work(shared.clone(), own()?, number)));
        }
        for holder in journal::HOLDERS {
            others.push(tokio::spawn(journal::keep(shared.clone(), own()?, holder)));
        }
        let sender = tokio::spawn(send(shared.clone(), own()?));
        drop(entered);
        Ok(Self { shared, sender, others, runtime })
    }

    /// Sends no more charges, waits until the gateway has made all of them, and ends the clients.
    ///
    /// # Errors
    /// If a charge is not done, or if a client saw what must not be.
    pub fn finish(self) -> anyhow::Result<Seen> {
        let Self { shared, sender, others, runtime } = self;
        let gateway = &shared.gateway;
        shared.stop.store(true, Ordering::Relaxed);
        runtime.block_on(all(vec![sender])).context("send charges")?;
        until_done(|| Ok(gateway.progress()))
            .with_context(|| format!("wait until all charges are done; wrong so far: {:#?}", gateway.wrong()))?;
        shared.done.store(true, Ordering::Relaxed);
        runtime.block_on(all(others)).context("end the clients of the charges")?;
        let wrong = gateway.wrong();
        ensure!(wrong.is_empty(), "expected the charges to keep to their rules, but: {wrong:#?}");
        Ok(gateway.seen())
    }
}

async fn define(client: &Client) -> anyhow::Result<()> {
    let settings = DependencySettings {
        max_leased: Some(MAX_LEASED),
        breaker_pause: Some(Duration::from_millis(500)),
        breaker_pause_cap: Some(Duration::from_secs(1)),
        ..DependencySettings::default()
    };
    client.dependency(DEPENDENCY).put(settings).await?;
    let bound = |max_leased| {
        QueueConfig::default()
            .dependencies(vec![DEPENDENCY.to_owned()])
            .max_leased(max_leased)
            .dead_letter_queue(DEAD.to_owned())
    };
    let [charges, refunds] = QUEUES;
    let plain = QueueConfig::default;
    for (queue, settings) in [(charges, bound(0)), (refunds, bound(MAX_REFUNDS)), (DEAD, plain()), (JOURNAL, plain())] {
        client.admin().create_queue(queue, settings).await.with_context(|| format!("create {queue}"))?;
    }
    Ok(())
}

/// Sends charges. Each fourth one is a refund.
async fn send(shared: Arc<Shared>, client: Client) -> anyhow::Result<()> {
    let (mut pace, mut number) = (Pace::of(Some(EVERY)), 0);
    while !shared.stop.load(Ordering::Relaxed) {
        pace.next().await;
        let id = shared.gateway.order(number);
        let queue = QUEUES[usize::from(number % 4 == 3)];
        if let Err(error) = client.queue(queue).send(id.clone()).await {
            shared.gateway.complain(format!("send {id}: {error}"));
        }
        number += 1;
    }
    Ok(())
}

/// Redrives dead letters over and over.
async fn redrive(shared: Arc<Shared>, client: Client) -> anyhow::Result<()> {
    while !shared.is_done() {
        match client.dead_letters(DEAD).redrive().await {
            Err(error) if error.reason() != Some(&Reason::RedriveRunning) => {
                shared.gateway.complain(format!("start a redrive: {error}"));
            }
            Ok(_) | Err(_) => {}
        }
        pass_async(REDRIVE).await;
    }
    Ok(())
}

/// Brings charges to the gateway. Every second worker prefers refunds.
async fn work(shared: Arc<Shared>, client: Client, number: usize) -> anyhow::Result<()> {
    let [first, then] = if number.is_multiple_of(2) { QUEUES } else { [QUEUES[1], QUEUES[0]] };
    while !shared.is_done() {
        match client.queue(first).receive().also(then).lease(LEASE).wait(WAIT).await {
            Ok(received) => {
                for delivery in received.deliveries {
                    carry_out(&shared.gateway, delivery).await;
                }
            }
            Err(error) => shared.gateway.complain(format!("receive a charge: {error}")),
        }
    }
    Ok(())
}

async fn carry_out(gateway: &Gateway, delivery: Delivery) {
    let id = String::from_utf8_lossy(&delivery.message.body).into_owned();
    // The answer may have been on its way for longer than the lease: then another worker may have it.
    let lease = delivery.lease_remaining();
    if lease.is_zero() {
        return;
    }
    let (settled, is_ack) = match gateway.call(&id, lease).await {
        Answer::Declined => (delivery.reject("CARD_DECLINED", "try again later").await, false),
        Answer::Made => (delivery.ack().await, true),
    };
    match settled {
        Ok(_) if is_ack => gateway.acked(&id),
        Ok(_) => {}
        Err(error) if error.reason() == Some(&Reason::LeaseLost) => {}
        Err(error) => gateway.complain(format!("settle {id}: {error}")),
    }
}
