//! A producer process of the demo. It sends its share of the orders, and records which ones were acknowledged.
//!
//! The first producer uses calls. At every 100th order, it cuts its connection after the request was sent and before
//! the reply is read. The SDK then repeats the request with the same id. If a cut had no effect (the reply was not the
//! outcome of an earlier attempt), the producer tries it again at the next order. The other producers use a stream.
//!
//! The last orders are sent slowly until the command `hurry` comes on stdin. So no fault comes after all orders are sent.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use ticketrail_client::{Client, Error, NewMessage, Producer, Sent};
use ticketrail_demo::clock::monotonic_ns;
use ticketrail_demo::ledger::Ledger;
use ticketrail_demo::orders::{Order, orders};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::cut::Cut;
use super::ledger::ProducerLine;
use super::mishaps::Mishaps as _;
use super::stage::Stage;
use crate::exit::{Exit, Failure};

/// The most orders of one producer in flight.
const IN_FLIGHT: usize = 32;
/// The connection is cut once in this many orders.
pub(crate) const CUT_EVERY: usize = 100;
/// The position of the cut within each hundred orders. It is not at the end, so that a cut without effect can be
/// repeated before the orders end.
const CUT_AT: usize = 50;
/// If a cut has had no effect after this time, it counts as failed.
const CUT_WITHIN: Duration = Duration::from_secs(30);
/// The timeout for one order. A change of leader takes only a small part of it.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The command to send the last orders as fast as the others.
pub(crate) const HURRY: &str = "hurry";
/// The percentage of the orders after which the producer slows down.
const SLOW_FROM_PERCENT: usize = 75;
/// How many times slower the last orders are.
const SLOWLY: u32 = 4;
/// The shortest pause between two of the last orders.
const SLOW_MIN: Duration = Duration::from_millis(20);

#[derive(Debug, Args)]
pub(crate) struct ProducerArgs {
    /// The servers' addresses
    #[arg(long, value_delimiter = ',')]
    addresses: Vec<String>,
    /// The ledger to append to
    #[arg(long)]
    ledger: PathBuf,
    /// Orders to send, over all producers
    #[arg(long)]
    orders: usize,
    /// The number of this producer, from 0; the first one cuts its connections
    #[arg(long)]
    number: usize,
    /// The number of producers
    #[arg(long)]
    producers: usize,
    /// Orders a second, over all producers; 0: as fast as possible
    #[arg(long)]
    rate: u32,
}

/// How many cuts there are in the first `orders` orders.
pub(crate) fn cuts(orders: usize) -> usize {
    (0..orders).filter(|index| is_cut(*index)).count()
}

fn is_cut(index: usize) -> bool {
    index % CUT_EVERY == CUT_AT - 1
}

/// The producer of the order at `index`. Orders with a cut belong to the first producer; the others are shared in turn.
fn owner(index: usize, producers: usize) -> usize {
    if is_cut(index) { 0 } else { index % producers }
}

pub(crate) async fn run(args: ProducerArgs) -> Result<Exit, Failure> {
    let (hurry, hurried) = watch::channel(false);
    tokio::select! {
        done = produce(args, hurried) => done,
        () = listen(hurry) => Err(Failure::new(Exit::Failed, "stdin was closed", "run `rail demo`")),
    }
}

/// Reads commands until the parent process is gone.
async fn listen(hurry: watch::Sender<bool>) {
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if line == HURRY {
            hurry.send_replace(true);
        }
    }
}

async fn produce(args: ProducerArgs, hurried: watch::Receiver<bool>) -> Result<Exit, Failure> {
    let orders = orders(args.orders)?;
    let client = Client::builder().addresses(&args.addresses).timeout(CALL_TIMEOUT).connect()?;
    let cut = Cut::default();
    let cutting = Client::builder().channel(cut.channel(&args.addresses)?).timeout(CALL_TIMEOUT).connect()?;
    let way = match args.number {
        0 => Way::Calls(client),
        _ => Way::Stream(Arc::new(client.queue(Stage::Orders.queue()).producer())),
    };

    let (lines, written) = mpsc::channel(IN_FLIGHT * 2);
    let ledger = Ledger::open(&args.ledger)?;
    let writer = tokio::task::spawn_blocking(move || write(ledger, written));

    let room = Arc::new(Semaphore::new(IN_FLIGHT));
    let mut flying = JoinSet::new();
    let mut pace = Pace::new(&args, hurried);
    let mut owed = Owed::default();
    for (index, order) in orders.into_iter().enumerate() {
        if owner(index, args.producers) != args.number {
            continue;
        }
        pace.wait(index).await?;
        if is_cut(index) {
            owed.add();
        }
        if owed.any() {
            let line = send_cut(&cutting, &cut, order).await;
            let took_effect = matches!(&line, ProducerLine::Acknowledged { replayed: true, .. });
            lines.send(line).await.context("the ledger's writer has ended")?;
            owed.tried(took_effect)?;
            continue;
        }
        let permit = Arc::clone(&room).acquire_owned().await.context("the semaphore is never closed")?;
        let (way, lines) = (way.clone(), lines.clone());
        flying.spawn(async move {
            let line = line(&order.order, false, way.send(&order).await);
            let sent = lines.send(line).await;
            drop(permit);
            sent
        });
        while let Some(done) = flying.try_join_next() {
            done.context("an order's task")?.context("the ledger's writer has ended")?;
        }
    }
    while let Some(done) = flying.join_next().await {
        done.context("an order's task")?.context("the ledger's writer has ended")?;
    }
    drop(lines);
    writer.await.context("the ledger's writer")??;
    owed.settled()
}

/// The times at which orders are due.
#[derive(Debug)]
struct Pace {
    /// The time between two orders, over all producers.
    every: Duration,
    /// The time between two of the last orders, until the command to hurry.
    slowly: Duration,
    slow_from: usize,
    hurried: watch::Receiver<bool>,
    due: Instant,
    last: usize,
}

impl Pace {
    fn new(args: &ProducerArgs, hurried: watch::Receiver<bool>) -> Self {
        let every = Duration::from_secs(1).checked_div(args.rate).unwrap_or_default();
        Self {
            every,
            slowly: (every * SLOWLY).max(SLOW_MIN),
            slow_from: args.orders * SLOW_FROM_PERCENT / 100,
            hurried,
            due: Instant::now(),
            last: 0,
        }
    }

    /// Waits until the order at `index` is due.
    async fn wait(&mut self, index: usize) -> anyhow::Result<()> {
        let passed = u32::try_from(index - self.last).context("more orders than can be counted")?;
        self.last = index;
        let hurries = index < self.slow_from || *self.hurried.borrow();
        self.due += passed * if hurries { self.every } else { self.slowly };
        if hurries {
            sleep_until(self.due).await;
            return Ok(());
        }
        tokio::select! {
            () = sleep_until(self.due) => {}
            hurried = self.hurried.changed() => {
                hurried.context("expected the parent to say when to hurry, but it is gone")?;
                self.due = Instant::now();
            }
        }
        Ok(())
    }
}

/// Cuts that still have to take effect.
#[derive(Debug, Default)]
struct Owed {
    cuts: usize,
    since: Option<Instant>,
}

impl Owed {
    fn add(&mut self) {
        self.cuts += 1;
    }

    fn any(&self) -> bool {
        self.cuts > 0
    }

    fn tried(&mut self, took_effect: bool) -> Result<(), Failure> {
        if took_effect {
            self.cuts -= 1;
            self.since = None;
            return Ok(());
        }
        let since = *self.since.get_or_insert_with(Instant::now);
        if since.elapsed() > CUT_WITHIN { Err(self.invalid()) } else { Ok(()) }
    }

    fn settled(&self) -> Result<Exit, Failure> {
        if self.any() { Err(self.invalid()) } else { Ok(Exit::Ok) }
    }

    fn invalid(&self) -> Failure {
        let what = format!("INVALID: {} cut connections took no effect", self.cuts);
        Failure::plain(Exit::Usage, what)
    }
}

/// How a producer sends its orders.
#[derive(Debug, Clone)]
enum Way {
    /// One call for each order.
    Calls(Client),
    /// One stream for all orders.
    Stream(Arc<Producer>),
}

impl Way {
    async fn send(&self, order: &Order) -> anyhow::Result<Sent> {
        let message = message(order)?;
        Ok(match self {
            Way::Calls(client) => client.queue(Stage::Orders.queue()).send(message).await?,
            Way::Stream(producer) => producer.send(message).await?.await?,
        })
    }
}

fn message(order: &Order) -> anyhow::Result<NewMessage> {
    Ok(NewMessage::new(order.body()?)
        .content_type("application/json")
        .message_type("order.placed")
        .tag("order", &order.order)
        .tag("customer", &order.customer))
}

/// Sends an order over a connection that is cut before the reply is read.
async fn send_cut(client: &Client, cut: &Cut, order: Order) -> ProducerLine {
    // Connects and opens a session before the cut is armed, so that the cut hits the reply to the order itself.
    let warm = async {
        client.admin().status().await?;
        client.warm_up().await
    };
    let warm: Result<(), Error> = warm.await;
    if let Err(error) = warm {
        return line(&order.order, false, Err(error.into()));
    }
    cut.arm();
    line(&order.order, true, Way::Calls(client.clone()).send(&order).await)
}

fn line(order: &str, cut: bool, result: anyhow::Result<Sent>) -> ProducerLine {
    let order = order.to_owned();
    match result {
        Ok(sent) => ProducerLine::Acknowledged {
            order,
            message: sent.message_id,
            replayed: sent.position.replayed,
            cut,
            at_ns: monotonic_ns(),
        },
        Err(error) => ProducerLine::Failed { order, error: format!("{error:#}") },
    }
}

/// Writes lines to the ledger. All waiting lines are synced together.
fn write(mut ledger: Ledger, mut lines: mpsc::Receiver<ProducerLine>) -> anyhow::Result<()> {
    let mut batch = Vec::new();
    while lines.blocking_recv_many(&mut batch, IN_FLIGHT * 2) > 0 {
        ledger.append_synced(&batch)?;
        batch.clear();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ticketrail_demo::orders::ORDERS;

    use super::*;

    #[test]
    fn every_hundredth_order_is_the_first_producers_cut() {
        assert_eq!(cuts(5_000), 50);
        assert_eq!(cuts(ORDERS), 697);
        assert_eq!(cuts(99), 1, "the 50th is the first");
        let shares: Vec<usize> =
            (0..3).map(|number| (0..5_000).filter(|index| owner(*index, 3) == number).count()).collect();
        assert_eq!(shares.iter().sum::<usize>(), 5_000);
        assert!((0..5_000).filter(|index| is_cut(*index)).all(|index| owner(index, 3) == 0));
    }

    #[tokio::test]
    async fn a_cut_without_effect_is_owed_until_it_has_one() {
        let mut owed = Owed::default();
        owed.add();
        owed.tried(false).expect("not late yet");
        assert!(owed.any());
        assert!(owed.settled().is_err());
        owed.tried(true).expect("made up for");
        assert!(!owed.any());
        assert!(owed.settled().is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_orders_are_slow_until_it_is_told_to_hurry() {
        let (hurry, hurried) = watch::channel(false);
        let args = ProducerArgs {
            addresses: Vec::new(),
            ledger: PathBuf::new(),
            orders: 100,
            number: 0,
            producers: 1,
            rate: 10,
        };
        let mut pace = Pace::new(&args, hurried);
        let started = Instant::now();
        pace.wait(74).await.expect("due");
        assert_eq!(started.elapsed(), Duration::from_millis(7_400));
        pace.wait(76).await.expect("due");
        assert_eq!(started.elapsed(), Duration::from_millis(8_200));
        hurry.send_replace(true);
        pace.wait(80).await.expect("due");
        assert_eq!(started.elapsed(), Duration::from_millis(8_600));
    }
}
