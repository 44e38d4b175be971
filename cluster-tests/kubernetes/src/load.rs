//! Clients of the SDK, with its default retries, that know only the Service.
//!
//! A worker takes half of the messages as they come. The others stay in the cluster until the step is over, so that they must survive
//! all of it. The load of `ticketrail-cluster-tests` has no TLS or tokens, and does not time each send.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use ticketrail_client::{Client, ClientBuilder, Queue};
use ticketrail_poll::{DEADLINE, pass_async, poll, poll_async};
use tokio::task::JoinSet;

use crate::ledger::{Figures, Ledger};
use crate::operator::Operator;

const WORKED: &str = "worked";
const HELD: &str = "held";
/// Senders that keep their client, and the pause between the sends of each.
const STEADY: (usize, Duration) = (3, Duration::from_millis(40));
/// The pause of the sender that connects anew for each message, as `rail msg send` does.
const NEWCOMER: Duration = Duration::from_millis(100);
/// So many sends are acknowledged before and after the action of a step.
const AROUND: u64 = 50;

/// What the clients share.
#[derive(Default)]
pub(crate) struct Load {
    ledger: Mutex<Ledger>,
    stops: AtomicBool,
}

/// Runs `action` under load, empties the queues, and compares.
pub(crate) fn during(operator: &Operator, action: impl FnOnce(&Load) -> anyhow::Result<()>) -> anyhow::Result<Figures> {
    let (load, builder) = (Arc::new(Load::default()), operator.client()?);
    let mut clients = JoinSet::new();
    {
        let _entered = operator.runtime.enter();
        for number in 0..STEADY.0 {
            clients.spawn(Arc::clone(&load).send_steadily(builder.clone().connect()?, number));
        }
        clients.spawn(Arc::clone(&load).send_as_newcomers(builder.clone()));
        clients.spawn(Arc::clone(&load).work(builder.clone().connect()?.queue(WORKED)));
    }
    load.until_more().context("wait for the load to start")?;
    action(&load)?;
    load.until_more().context("wait for the load to go on")?;
    load.stops.store(true, Ordering::Relaxed);
    operator.runtime.block_on(async {
        clients.join_all().await.into_iter().collect::<anyhow::Result<()>>()?;
        let client = builder.connect()?;
        load.empty(&client, WORKED).await?;
        load.empty(&client, HELD).await
    })?;
    Ok(load.ledger().audit())
}

impl Load {
    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn until_more(&self) -> anyhow::Result<()> {
        let wanted = self.ledger().acknowledged() + AROUND;
        poll(DEADLINE, || Ok((self.ledger().acknowledged() >= wanted).then_some(())))
            .with_context(|| format!("first failure: {:?}", self.ledger().audit().failed.first()))
    }

    /// The numbers of a sender's messages, until the load stops.
    fn numbers(&self) -> impl Iterator<Item = u64> {
        (0..).take_while(|_| !self.stops.load(Ordering::Relaxed))
    }

    async fn send(&self, client: &Client, sender: &str, number: u64) {
        let (body, begun) = (format!("{sender}-{number}"), Instant::now());
        let sent = client.queue(if number.is_multiple_of(2) { HELD } else { WORKED }).send(body.clone()).await;
        self.ledger().sent(body, begun.elapsed(), sent.map(|sent| sent.message_id).map_err(|error| error.to_string()));
    }

    async fn send_steadily(self: Arc<Self>, client: Client, sender: usize) -> anyhow::Result<()> {
        for number in self.numbers() {
            self.send(&client, &format!("steady{sender}"), number).await;
            pass_async(STEADY.1).await;
        }
        Ok(())
    }

    async fn send_as_newcomers(self: Arc<Self>, builder: ClientBuilder) -> anyhow::Result<()> {
        for number in self.numbers() {
            let client = builder.clone().connect()?;
            self.send(&client, "newcomer", number).await;
            client.close().await;
            pass_async(NEWCOMER).await;
        }
        Ok(())
    }

    async fn work(self: Arc<Self>, queue: Queue) -> anyhow::Result<()> {
        for _ in self.numbers() {
            // An outage may outlast the call. What it leaves is taken later.
            let _ = self.take(&queue).await;
            pass_async(STEADY.1).await;
        }
        Ok(())
    }

    /// Receives and acknowledges one batch.
    async fn take(&self, queue: &Queue) -> anyhow::Result<()> {
        let received = queue.receive().max(100).wait(Duration::from_millis(100)).lease(Duration::from_secs(3)).await?;
        let mut acks = JoinSet::new();
        for delivery in received.deliveries {
            let message = &delivery.message;
            self.ledger().delivered(String::from_utf8_lossy(&message.body).into_owned(), message.id.clone());
            // If it fails, the message comes again.
            acks.spawn(async move { delivery.ack().await.is_ok() });
        }
        acks.join_all().await;
        Ok(())
    }

    async fn empty(&self, client: &Client, queue: &str) -> anyhow::Result<()> {
        let emptied = poll_async(2 * DEADLINE, async || {
            self.take(&client.queue(queue)).await?;
            Ok((client.admin().queue(queue).await?.stats.depth() == 0).then_some(()))
        });
        emptied.await.with_context(|| format!("empty the queue {queue}"))
    }
}
