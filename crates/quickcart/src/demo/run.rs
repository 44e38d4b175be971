//! The course of the demo: starts all processes, causes the faults, waits until each order has ended, and audits the
//! ledgers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use clap::ValueEnum as _;
use ticketrail_client::saga::{Phase, Saga, SagaInfo};
use ticketrail_client::{Client, Error, QueueConfig, Reason};
use ticketrail_demo::board::Board;
use ticketrail_demo::course::{Course, Stuck};
use ticketrail_demo::ledger::{self, Tail};
use ticketrail_demo::nodes::Nodes;
use ticketrail_demo::orders::{Order, orders};
use tokio::sync::watch;

use super::audit::{self, End, Evidence};
use super::database::{Database, Uses};
use super::events;
use super::faults::{Faults, script};
use super::polyglot::Twins;
use super::programs::{Program, Programs};
use super::report::{Material, Report};
use super::watch::{self as sagas, STATES, Seen, State};
use super::{DemoArgs, NO_INBOX};
use crate::basket::Basket;
use crate::checkout::{self, Accepted};
use crate::desk::{Attempt, ledger_of};
use crate::outside::Name;
use crate::outside::company::Flaws;
use crate::shop::SAGA;
use crate::{Worker, stores};

/// How long a worker has an order until another one may get it.
const LEASE: Duration = Duration::from_secs(5);
/// The longest time between two attempts. The default of ten minutes would take longer than the demo.
const BACKOFF_CAP: Duration = Duration::from_secs(3);
/// The definition of the saga.
const DEFINITION: &str = include_str!("../../quickcart-order.yaml");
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
/// The queue with a message for each step that needs a person.
const REVIEW: &str = "orders.review";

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
        let settings = QueueConfig::default().lease(LEASE).backoff_cap(BACKOFF_CAP);
        client.admin().set_namespace_with("default", settings, true).await.context("setting the defaults of queues")?;
        stores::limit(&client).await.context("limiting each store")?;
        self.define(&addresses).await?;
        events::subscribe(&client).await?;
        self.start_database(&addresses).await?;

        let mute = self.args.gateway_mute;
        for name in Name::ALL {
            let flaws = Flaws { busy: 0, mute: if name == Name::Gateway { mute } else { 0 } };
            self.programs.open(name, flaws).await?;
        }
        for worker in Worker::value_variants() {
            self.programs.start(Program::Worker(*worker), &[])?;
        }
        self.wait_for_twins(&client).await?;
        let told = [
            ("--orders", self.orders.len().to_string()),
            ("--rate", self.args.rate().to_string()),
            ("--expire-after", format!("{}s", EXPIRE_AFTER.as_secs())),
        ];
        let told = told.into_iter().chain(self.outbox().map(|database| ("--database-url", database.url.clone())));
        let flags: Vec<String> = told.flat_map(|(flag, value)| [flag.to_owned(), value]).collect();
        self.programs.start(Program::Checkout, &flags)?;
        self.board.event(format_args!("checkout accepts {} orders, {} a second", self.orders.len(), self.args.rate()));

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
            match admin.create_queue_with(queue, QueueConfig::default()).await {
                Ok(_) => {}
                Err(Error::Refused(refusal)) if refusal.reason == Reason::QueueExists => {}
                Err(error) => return Err(error).with_context(|| format!("creating the queue {queue}")),
            }
            while admin.queue_details(queue).await?.workers.is_none_or(|known| known.workers.is_empty()) {
                ensure!(
                    started.elapsed() < TWIN_WITHIN,
                    "expected the {worker} worker to ask for messages within {TWIN_WITHIN:?}, but it did not; see its log"
                );
                self.tick().await?;
            }
        }
        Ok(())
    }

    /// Stores the definition of the saga, as an operator would.
    async fn define(&self, addresses: &[String]) -> anyhow::Result<()> {
        let file = self.dir.join("quickcart-order.yaml");
        std::fs::write(&file, impatient())?;
        let mut apply = tokio::process::Command::new(&self.rail);
        apply.args(["saga", "apply"]).arg(&file).arg("--address").arg(addresses.join(","));
        let applied = apply.kill_on_drop(true).output().await.context("starting `rail saga apply`")?;
        let said = String::from_utf8_lossy(&applied.stderr);
        ensure!(applied.status.success(), "expected to store the definition of the saga, but {}", said.trim_end());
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
        let sagas = sagas::all(orders.list()).await.context("listing the sagas")?;
        let owned = in_review(&client).await?;
        let (refused, unexpected) = events::dead_letters(&client, &self.orders).await?;
        findings.extend(unexpected);
        // The expiry job of a refused order may not have run yet. Then it has no saga at all.
        let promised = |order: &String| if refused.contains(order) { End::NeverStarted } else { End::None };
        let mut ends: BTreeMap<String, End> =
            self.accepted.iter().map(|accepted| (accepted.order.clone(), promised(&accepted.order))).collect();
        let late: BTreeSet<&String> =
            self.accepted.iter().filter(|order| order.late).map(|order| &order.order).collect();
        let end = |saga: &SagaInfo| match (sagas::state(saga), saga.phase) {
            (State::Confirmed, Phase::Completed) => End::Confirmed,
            // It has no input, so the cancel came first. For an order that was in time, that means that its event was lost.
            (State::Cancelled, _) if saga.input_bytes == 0 && late.contains(&saga.key.id) => End::NeverStarted,
            (State::Cancelled, _) if saga.input_bytes == 0 => promised(&saga.key.id),
            (State::Cancelled, _) => End::Cancelled,
            (State::NeedsReview, _) => End::NeedsReview { owned: owned.contains(&saga.key.id) },
            (State::Confirmed | State::Placed | State::Reserved | State::Paid | State::Cancelling, _) => End::None,
        };
        let ended: Vec<(String, End)> = sagas.iter().map(|saga| (saga.key.id.clone(), end(saga))).collect();
        ends.extend(ended);
        let needs = self.orders.iter().map(|order| (order.order.clone(), audit::needs(&Basket::of(order)))).collect();
        let mut evidence = Evidence { ends, needs, ..Evidence::default() };
        for name in Name::ALL {
            evidence.ledgers.insert(name, ledger::read_all(&name.ledger(&self.dir))?);
        }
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

/// The orders with a message in the review queue.
async fn in_review(client: &Client) -> anyhow::Result<BTreeSet<String>> {
    let asked = events::peek_all(client, REVIEW).await?;
    Ok(asked.iter().filter_map(|message| message.tags.get("id").cloned()).collect())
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
