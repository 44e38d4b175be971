//! The course of the demo: starts all processes, causes the faults, waits until each order has ended, and audits the
//! ledgers.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use ticketrail_client::saga::{Saga, SagaInfo};
use ticketrail_client::{Client, Error, QueueConfig, Reason};
use ticketrail_demo::board::Board;
use ticketrail_demo::course::{Course, Stuck};
use ticketrail_demo::ledger::{self, Tail};
use ticketrail_demo::nodes::Nodes;
use ticketrail_demo::orders::{Order, orders};
use tokio::sync::watch;

use super::database::{Database, Uses};
use super::faults::{Faults, script};
use super::polyglot::Twins;
use super::programs::{Program, Programs};
use super::report::{Material, Report};
use super::setup::{self, DEFINITION};
use super::watch::{self as sagas, STATES, Seen};
use super::{DemoArgs, NO_INBOX, events, evidence, search};
use crate::Worker;
use crate::checkout::{self, Accepted};
use crate::desk::{Attempt, ledger_of};
use crate::shop::SAGA;

/// How long the store and the couriers may take, and how long in the demo, where nobody wants to wait for two minutes.
const WINDOW: (&str, &str) = ("window: 2m", "window: 8s");
/// When an order that is not confirmed is cancelled, instead of ten minutes.
const EXPIRE_AFTER: Duration = Duration::from_secs(20);
/// How often the ledger of checkout is read.
const READ_EVERY: Duration = Duration::from_millis(20);
/// If nothing has happened for this time, the run ends.
const STUCK_AFTER: Duration = Duration::from_secs(60);
/// How long a worker in another language may take to start.
const TWIN_WITHIN: Duration = Duration::from_secs(120);

/// A run of the demo.
#[derive(Debug)]
pub(super) struct Run {
    dir: PathBuf,
    rail: PathBuf,
    pub(super) args: DemoArgs,
    orders: Vec<Order>,
    pub(super) board: Board,
    nodes: Nodes,
    pub(super) programs: Programs,
    /// `None`: there is neither an outbox nor an inbox in PostgreSQL.
    database: Option<Database>,
    checkout: Tail,
    accepted: Vec<Accepted>,
    seen: watch::Receiver<Seen>,
    pub(super) faults: Faults,
    /// Faults without effect.
    pub(super) invalid: Vec<String>,
}

impl Course for Run {
    fn nodes(&mut self) -> &mut Nodes {
        &mut self.nodes
    }

    fn accepted_after(&self, ns: u64) -> bool {
        self.accepted.last().is_some_and(|last| last.at_ns > ns)
    }

    async fn tick(&mut self) -> anyhow::Result<()> {
        tokio::time::sleep(READ_EVERY).await;
        self.accepted.extend(self.checkout.read::<Accepted>()?);
        let standing = self.seen.borrow().standing.clone();
        self.board.show(&STATES.map(|(state, ..)| standing.get(&state).copied().unwrap_or(0)));
        self.nodes.check()?;
        self.database.as_mut().map_or(Ok(()), Database::check)?;
        self.programs.check().map(drop)
    }
}

impl Run {
    /// Starts the nodes of a run in `dir`, with the program `rail`.
    pub(super) fn new(dir: &Path, rail: &Path, twins: Twins, args: &DemoArgs) -> anyhow::Result<Self> {
        let orders = orders(args.orders())?;
        let nodes = Nodes::launch(rail, dir, &[])?;
        Ok(Self {
            dir: dir.to_owned(),
            rail: rail.to_owned(),
            args: args.clone(),
            board: Board::new(orders.len(), &STATES.map(|(_, title, colour)| (title, colour))),
            orders,
            programs: Programs::new(dir, nodes.addresses(), twins),
            nodes,
            database: None,
            checkout: Tail::new(&dir.join(checkout::LEDGER)),
            accepted: Vec::new(),
            seen: watch::channel(Seen::default()).1,
            faults: Faults::default(),
            invalid: Vec::new(),
        })
    }

    /// Runs the demo. If this fails or is dropped, its processes go on until [`Run::end`] kills them.
    pub(super) async fn play(&mut self) -> anyhow::Result<Report> {
        let started = Instant::now();
        self.start().await?;
        for (percent, fault) in script(&self.programs.twins) {
            self.wait_for_percent(percent).await?;
            self.strike(fault).await?;
        }
        let unended = self.wait_for_the_end().await?;
        let mut findings = self.programs.stop_workers().await;
        findings.extend(unended);
        let material = self.collect(findings).await?;
        let report = Report::new(material, started.elapsed());
        self.board.finish();
        self.nodes.stop().await;
        Ok(report)
    }

    /// Kills all remaining processes.
    pub(super) async fn end(&mut self) {
        self.programs.end().await;
        if let Some(database) = self.database.take() {
            database.end().await;
        }
        self.nodes.end().await;
    }

    fn client(&self) -> anyhow::Result<Client> {
        Ok(Client::builder().addresses(self.nodes.addresses()).connect()?)
    }

    /// The database, if it has the outbox. `None`: checkout publishes to the topic.
    fn outbox(&self) -> Option<&Database> {
        self.database.as_ref().filter(|_| !self.args.no_outbox)
    }

    async fn start(&mut self) -> anyhow::Result<()> {
        self.nodes.serve(&self.board).await?;
        let addresses = self.nodes.addresses();
        let client = self.client()?;
        setup::queues(&client).await?;
        setup::define(&self.rail, &self.dir, &addresses, &impatient()).await?;
        events::subscribe(&client).await?;
        self.start_database(&addresses).await?;

        self.programs.open_shop(self.args.gateway_mute).await?;
        self.wait_for_twins(&client).await?;
        let told = [
            ("--orders", self.orders.len().to_string()),
            ("--rate", self.args.rate().to_string()),
            ("--expire-after", format!("{}s", EXPIRE_AFTER.as_secs())),
        ];
        let told = told.into_iter().chain(self.outbox().map(|database| ("--database-url", database.url.clone())));
        let mut flags: Vec<String> = told.flat_map(|(flag, value)| [flag.to_owned(), value]).collect();
        flags.extend(self.args.is_adaptive().then(|| "--adaptive".to_owned()));
        self.programs.start(Program::Checkout, &flags)?;
        let (orders, rate) = (self.orders.len(), self.args.rate());
        let unless = if self.args.is_adaptive() { ", or fewer if they pile up" } else { "" };
        self.board.event(format_args!("checkout accepts {orders} orders, {rate} a second{unless}"));

        let (sender, seen) = watch::channel(Seen::default());
        self.seen = seen;
        tokio::spawn(sagas::follow(client.saga(SAGA), sender));
        Ok(())
    }

    /// Starts PostgreSQL if it is of use. Checkout can do without it, but a participant in another language cannot.
    async fn start_database(&mut self, addresses: &[String]) -> anyhow::Result<()> {
        let uses = Uses { outbox: !self.args.no_outbox, inbox: self.programs.twins.need_inbox() };
        if !uses.outbox && !uses.inbox {
            return Ok(());
        }
        match Database::start(&self.dir, &self.rail, addresses, uses).await {
            Ok(database) => {
                self.programs.inbox_url = database.inbox_url.clone().unwrap_or_default();
                self.database = Some(database);
            }
            Err(why) if uses.inbox => return Err(why.context(NO_INBOX)),
            Err(why) => self.board.event(format_args!("checkout has no outbox, and publishes to the topic: {why:#}")),
        }
        Ok(())
    }

    /// Waits until the workers in other languages ask for messages. Otherwise, orders would expire while a runtime starts.
    async fn wait_for_twins(&mut self, client: &Client) -> anyhow::Result<()> {
        let (admin, started) = (client.admin(), Instant::now());
        for (worker, queue) in self.programs.twins.queues() {
            // Only a queue that exists shows its workers.
            match admin.create_queue(queue, QueueConfig::default()).await {
                Ok(_) => {}
                Err(Error::Refused(refusal)) if refusal.reason == Reason::QueueExists => {}
                Err(error) => return Err(error).with_context(|| format!("creating the queue {queue}")),
            }
            while admin.queue_with_workers(queue).await?.workers.is_none_or(|known| known.workers.is_empty()) {
                ensure!(
                    started.elapsed() < TWIN_WITHIN,
                    "expected the {worker} worker to ask for messages within {TWIN_WITHIN:?}, but it did not; see its log"
                );
                self.tick().await?;
            }
        }
        Ok(())
    }

    async fn wait_for_percent(&mut self, percent: usize) -> anyhow::Result<()> {
        let mut stuck = Stuck::after(STUCK_AFTER);
        while self.accepted.len() * 100 < self.orders.len() * percent {
            self.tick().await?;
            stuck.check(self.accepted.len()).context("waiting for checkout; see checkout.log")?;
        }
        Ok(())
    }

    /// Waits until each order has ended, or until nothing moves any more. Returns what is wrong then.
    async fn wait_for_the_end(&mut self) -> anyhow::Result<Option<String>> {
        let mut stuck = Stuck::after(STUCK_AFTER);
        while !self.programs.check()? {
            self.tick().await?;
            stuck.check(self.accepted.len()).context("waiting for checkout; see checkout.log")?;
        }
        // Checkout may have written its last lines since the last tick.
        self.tick().await?;
        self.board.event("all orders are accepted");
        if let Some(wrong) = self.wait_for_the_events().await? {
            return Ok(Some(wrong));
        }
        // The look that is under way may have missed the last order.
        let enough = self.seen.borrow().looks + 2;
        let mut stuck = Stuck::after(STUCK_AFTER);
        loop {
            let (open, looks) = {
                let seen = self.seen.borrow();
                (seen.open, seen.looks)
            };
            if open == 0 && looks >= enough {
                return Ok(None);
            }
            if stuck.check(open).is_err() {
                return Ok(Some(format!("{open} orders have not come on for {STUCK_AFTER:?}")));
            }
            self.tick().await?;
        }
    }

    /// Waits until the cluster has taken all of checkout's events. Returns what is wrong if it does not.
    async fn wait_for_the_events(&mut self) -> anyhow::Result<Option<String>> {
        let (client, mut stuck) = (self.client()?, Stuck::after(STUCK_AFTER));
        loop {
            // In this order: an event leaves the outbox only when it is in the queue.
            let in_outbox = match self.outbox() {
                Some(database) => database.waiting().await?,
                None => 0,
            };
            let waiting = in_outbox + events::waiting(&client).await?;
            if waiting == 0 {
                return Ok(None);
            }
            if stuck.check(usize::try_from(waiting)?).is_err() {
                return Ok(Some(format!("{waiting} events have not come on for {STUCK_AFTER:?}")));
            }
            self.tick().await?;
        }
    }

    /// Collects all that the report needs: the ledgers, and how the server says that each order ended.
    async fn collect(&mut self, mut findings: Vec<String>) -> anyhow::Result<Material> {
        let client = self.client()?;
        let orders = client.saga(SAGA);
        let (evidence, refused) =
            evidence::gather(&client, &self.dir, &self.orders, &self.accepted, &mut findings).await?;
        // The payment's twin returns no id.
        let by_payment = self.programs.twins.program(Worker::Payment).is_none();
        let found = search::look_for(&orders, &self.orders, &evidence, by_payment, &mut findings).await?;
        let attempts = |worker: &str| ledger::read_all::<Attempt>(&ledger_of(&self.dir, worker));
        let (payments, expiries) = (attempts("payment")?, attempts("expiry")?);
        let relayed_ns = match self.outbox() {
            Some(database) => Some(database.relayed_ns().await?),
            None => None,
        };
        let mut material = Material {
            relayed_ns,
            refused,
            orders: std::mem::take(&mut self.orders),
            accepted: std::mem::take(&mut self.accepted),
            evidence,
            payments,
            expiries,
            store_calls: attempts("store")?,
            twins: self.programs.twins.clone(),
            faults: std::mem::take(&mut self.faults),
            invalid: std::mem::take(&mut self.invalid),
            findings,
            found,
            shown: None,
        };
        material.shown = self.show_one(&orders, &material).await?;
        Ok(material)
    }

    /// The saga of the order that has the most to tell.
    async fn show_one(&self, orders: &Saga, material: &Material) -> anyhow::Result<Option<SagaInfo>> {
        match material.most_eventful() {
            Some(order) => Ok(Some(orders.get(order).await?)),
            None => Ok(None),
        }
    }
}

/// The definition, with the shorter windows of the demo.
fn impatient() -> String {
    DEFINITION.replace(WINDOW.0, WINDOW.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_store_and_the_couriers_have_less_time_in_the_demo() {
        assert_eq!(DEFINITION.matches("window:").count(), 2);
        assert_eq!(impatient().matches(WINDOW.1).count(), 2);
    }
}
