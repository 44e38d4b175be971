//! The course of the drill.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures::{StreamExt as _, TryStreamExt as _};
use ticketrail_client::{Client, Pause, QueueConfig};
use ticketrail_demo::board::Board;
use ticketrail_demo::clock::monotonic_ns;
use ticketrail_demo::course::{Course, LeaderKill, Stuck};
use ticketrail_demo::ledger::Tail;
use ticketrail_demo::nodes::Nodes;
use ticketrail_demo::orders::{ORDERS, Order, orders};
use tokio::sync::watch;

use super::operator::{self, MENDED, Operator};
use super::report::{KILLS, Material, Report};
use crate::basket::Basket;
use crate::checkout::{self, Accepted};
use crate::demo::polyglot::Twins;
use crate::demo::programs::Programs;
use crate::demo::setup::{self, DEFINITION};
use crate::demo::watch::{self as sagas, STATES, Seen};
use crate::demo::{events, evidence, search};
use crate::fraud;
use crate::outside::Name;
use crate::outside::book::{Effect, Entry, SHELF};
use crate::shop::{SAGA, TOPIC};

/// What version 1 has in place of each of these.
const MISTAKES: [(&str, &str); 3] =
    [("undo: payment.void,", ""), ("queue: store.ask,", "queue: stoer.ask,"), ("\nsearch:", "\n# search:")];
/// Of a thousand requests, how many the gateway carries out and never answers. So some payments are open when their orders move.
const GATEWAY_MUTE: u64 = 20;
/// How many orders are cancelled before they move.
const CANCELLED_EARLY: usize = 30;
/// The queue of the stock's undo. While it is paused, a cancelled order cannot end, so it can still move.
const RELEASE: &str = "stock.release";
/// The most orders that are being placed at one time.
const IN_FLIGHT: usize = 32;
/// The pause between two looks at the run.
const TICK: Duration = Duration::from_millis(20);
/// If nothing has happened for this time, the run ends.
const STUCK_AFTER: Duration = Duration::from_secs(60);

/// A run of the drill.
#[derive(Debug)]
pub(super) struct Drill {
    dir: PathBuf,
    rail: PathBuf,
    orders: Vec<Order>,
    board: Board,
    nodes: Nodes,
    programs: Programs,
    client: Client,
    operator: Operator,
    seen: watch::Receiver<Seen>,
}

impl Course for Drill {
    fn nodes(&mut self) -> &mut Nodes {
        &mut self.nodes
    }

    /// Here it is the migration that accepts orders.
    fn accepted_after(&self, ns: u64) -> bool {
        self.operator.answers.last().is_some_and(|last| last.answered_ns > ns)
    }

    async fn tick(&mut self) -> anyhow::Result<()> {
        tokio::time::sleep(TICK).await;
        self.operator.go_on()?;
        let standing = self.seen.borrow().standing.clone();
        self.board.show(&STATES.map(|(state, ..)| standing.get(&state).copied().unwrap_or(0)));
        self.nodes.check()?;
        self.programs.check().map(drop)
    }
}

impl Drill {
    /// Starts the nodes of a run in `dir`, with the program `rail`.
    pub(super) fn new(dir: &Path, rail: &Path, count: usize) -> anyhow::Result<Self> {
        // The others would end before they can move.
        let gets_to_pay = |order: &Order| order.cents <= fraud::MOST && order.items <= SHELF;
        let orders: Vec<Order> = orders(ORDERS)?.into_iter().filter(gets_to_pay).take(count).collect();
        let nodes = Nodes::launch(rail, dir, &[])?;
        let client = Client::builder().addresses(nodes.addresses()).timeout(STUCK_AFTER).connect()?;
        Ok(Self {
            dir: dir.to_owned(),
            rail: rail.to_owned(),
            board: Board::new(orders.len(), &STATES.map(|(_, title, colour)| (title, colour))),
            orders,
            programs: Programs::new(dir, nodes.addresses(), Twins::default()),
            nodes,
            operator: Operator::new(client.clone()),
            client,
            seen: watch::channel(Seen::default()).1,
        })
    }

    /// Runs the drill. If this fails or is dropped, its processes go on until [`Drill::end`] kills them.
    pub(super) async fn play(&mut self) -> anyhow::Result<Report> {
        let started = Instant::now();
        self.start().await?;
        let accepted = self.place_orders().await?;
        self.cancel_some().await?;
        setup::define(&self.rail, &self.dir, &self.nodes.addresses(), DEFINITION).await?;
        self.board.event("version 2 has the payment's undo, the right queue and `search`");
        let (leader_kills, invalid) = self.migrate().await?;
        let mut findings = Vec::from_iter(self.wait_for_the_end().await.err().map(|error| format!("{error:#}")));
        findings.extend(self.programs.stop_workers().await);

        let sagas = self.client.saga(SAGA);
        let (evidence, _) = evidence::gather(&self.client, &self.dir, &self.orders, &accepted, &mut findings).await?;
        let found = search::look_for(&sagas, &self.orders, &evidence, true, &mut findings).await?;
        let migrated = sagas::all(sagas.list()).await?.iter().filter(|saga| saga.version == MENDED).count();
        let answers = std::mem::take(&mut self.operator.answers);
        let material = Material { answers, migrated, evidence, found, leader_kills, findings, invalid };
        let report = Report::new(material, started.elapsed());
        self.board.finish();
        self.nodes.stop().await;
        Ok(report)
    }

    /// Kills all remaining processes.
    pub(super) async fn end(&mut self) {
        self.programs.end().await;
        self.nodes.end().await;
    }

    async fn start(&mut self) -> anyhow::Result<()> {
        self.nodes.serve(&self.board).await?;
        setup::queues(&self.client).await?;
        self.client.admin().create_queue(RELEASE, QueueConfig::default()).await?;
        self.client.admin().pause_queue(RELEASE, Pause::default()).await?;
        setup::define(&self.rail, &self.dir, &self.nodes.addresses(), &mistaken()).await?;
        self.board.event("version 1 forgets the payment's undo, and misspells the store's queue");
        events::subscribe(&self.client).await?;
        self.programs.open_shop(GATEWAY_MUTE).await?;
        let (sender, seen) = watch::channel(Seen::default());
        self.seen = seen;
        tokio::spawn(sagas::follow(self.client.saga(SAGA), sender));
        Ok(())
    }

    /// Publishes the event of each order. Waits until all have started, and half have paid.
    async fn place_orders(&mut self) -> anyhow::Result<Vec<Accepted>> {
        let topic = self.client.topic(TOPIC);
        let placed = self.orders.iter().map(async |order| {
            topic.publish(checkout::placed(&order.order, &serde_json::to_string(&Basket::of(order))?)).await?;
            anyhow::Ok(Accepted { order: order.order.clone(), at_ns: monotonic_ns(), late: false })
        });
        let accepted = futures::stream::iter(placed).buffer_unordered(IN_FLIGHT).try_collect().await?;
        let (count, mut paid) = (self.orders.len(), 0);
        let mut gateway = Tail::new(&Name::Gateway.ledger(&self.dir));
        self.until("the orders to start and to pay", |drill| {
            paid += gateway.read::<Entry>()?.iter().filter(|entry| entry.effect == Effect::Held).count();
            Ok(count.saturating_sub(drill.seen.borrow().open) + (count / 2).saturating_sub(paid))
        })
        .await?;
        self.board.event(format_args!("{count} orders are running, and at least half have paid"));
        Ok(accepted)
    }

    /// Cancels some orders that have paid. Version 1 sends them no refund.
    async fn cancel_some(&mut self) -> anyhow::Result<()> {
        let paid = sagas::all(self.client.saga(SAGA).list().status("PAYMENT_AUTHORISED")).await?;
        for saga in paid.iter().take(CANCELLED_EARLY) {
            operator::cancel(&self.client, &saga.key.id).await?;
        }
        self.board.event(format_args!("{CANCELLED_EARLY} paid orders are cancelled, and get no refund"));
        Ok(())
    }

    /// Moves all orders, and kills the leader at the beginning of each third. Returns the kills, and why others prove nothing.
    async fn migrate(&mut self) -> anyhow::Result<(Vec<LeaderKill>, Vec<String>)> {
        let orders: Vec<String> = self.orders.iter().map(|order| order.order.clone()).collect();
        let (mut kills, mut invalid) = (Vec::new(), Vec::new());
        for part in orders.chunks(orders.len().div_ceil(KILLS)) {
            let before = self.operator.answers.len();
            self.operator.due.extend(part.iter().cloned());
            self.until("a first answer", |drill| Ok(usize::from(drill.operator.answers.len() == before))).await?;
            match self.kill_leader().await? {
                Ok(kill) => {
                    self.board.event(&kill);
                    kills.push(kill);
                }
                Err(why) => invalid.push(why),
            }
            self.until("the migration", |drill| Ok(before + part.len() - drill.operator.answers.len())).await?;
        }
        self.board.event("the migration is over");
        Ok((kills, invalid))
    }

    async fn wait_for_the_end(&mut self) -> anyhow::Result<()> {
        // The audit expects the money back before the stock.
        let undoing = self.operator.answers.iter().filter(|answer| !answer.saga.started_undos.is_empty());
        let mut owed: BTreeSet<String> = undoing.map(|answer| answer.saga.id.clone()).collect();
        let mut gateway = Tail::new(&Name::Gateway.ledger(&self.dir));
        self.until("the refunds that the migration has started", |_| {
            for entry in gateway.read::<Entry>()? {
                if matches!(entry.effect, Effect::Released | Effect::Refused) {
                    owed.remove(&entry.order);
                }
            }
            Ok(owed.len())
        })
        .await?;
        self.client.admin().resume_queue(RELEASE).await?;
        self.until("the orders to end", |drill| Ok(drill.seen.borrow().open)).await
    }

    /// Waits until nothing is `left`. Fails if that count stands still.
    async fn until(&mut self, what: &str, mut left: impl FnMut(&Self) -> anyhow::Result<usize>) -> anyhow::Result<()> {
        let mut stuck = Stuck::after(STUCK_AFTER);
        loop {
            match left(self)? {
                0 => return Ok(()),
                left => stuck.check(left).with_context(|| format!("waiting for {what}, with {left} left"))?,
            }
            self.tick().await?;
        }
    }
}

/// Version 1.
fn mistaken() -> String {
    MISTAKES.iter().fold(DEFINITION.to_owned(), |text, (right, wrong)| text.replace(right, wrong))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_has_each_mistake() {
        for (right, _) in MISTAKES {
            assert_eq!((DEFINITION.matches(right).count(), mistaken().matches(right).count()), (1, 0), "{right}");
        }
    }
}
