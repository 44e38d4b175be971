//! QuickCart with its outbox, its operator after a promotion, and the audit of its partners' ledgers.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ticketrail_client::saga::{ListCall, Phase};
use ticketrail_client::{Client, EventFilter, OnFull, QueueConfig, Reason};
use ticketrail_cluster_tests::server::rail;
use ticketrail_poll::{pass, poll};
use ticketrail_postgres::Database;
use tokio::runtime::Runtime;

const SAGA: &str = "quickcart-order";
const DEFINITION: &str = include_str!("../../../../../crates/quickcart/quickcart-order.yaml");
/// The queue whose events start and signal the sagas.
const EVENTS: &str = "orders.events";
const COMPANIES: [&str; 5] = ["warehouse", "gateway", "store", "couriers", "mail"];
/// When the tablet starts, it answers all orders that the store was ever shown. So it resends the lost signals.
const WORKERS: [&str; 8] = ["stock", "fraud", "payment", "store", "tablet", "courier", "notification", "expiry"];
const ORDERS_A_SECOND: &str = "3";
/// Of a thousand requests, how many find no courier at first. So some sagas are running at any moment.
const COURIERS_BUSY: &str = "400";
const BACKOFF_CAP: Duration = Duration::from_secs(2);
/// How long orders may take to get somewhere, and the pause between two looks at them.
const PATIENCE: Duration = Duration::from_secs(300);
const LOOK: Duration = Duration::from_millis(100);

/// A process, which is killed when this is dropped.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(super) struct Shop {
    /// The relay and the workers.
    in_region: Vec<Process>,
    checkout: Option<Process>,
    companies: Vec<Process>,
    database: Database,
    /// Where the sockets, ledgers, inboxes and logs are.
    dir: PathBuf,
    addresses: Vec<String>,
    runtime: Runtime,
}

/// What the operator has done after the promotion.
pub(super) struct Resumed {
    resent: u64,
    /// The restored sagas that were stuck.
    pub(super) retried: usize,
    /// The decisions about those that became stuck again.
    decided: usize,
}

impl fmt::Display for Resumed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resent, retried, decided } = self;
        write!(
            f,
            "all orders have ended: {resent} rows resent, {retried} stuck sagas retried, {decided} decided one by one"
        )
    }
}

impl Shop {
    /// Starts all but checkout. The database goes into `for_postgres`.
    pub(super) fn open(home: &Path, for_postgres: &Path, addresses: &[String]) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (database, dir) = (runtime.block_on(Database::start_in(for_postgres)), home.join("quickcart"));
        fs::create_dir(&dir)?;
        let addresses = addresses.to_vec();
        let mut shop =
            Self { in_region: Vec::new(), checkout: None, companies: Vec::new(), database, dir, addresses, runtime };
        fs::write(shop.dir.join("order.yaml"), DEFINITION)?;
        shop.rail(&["saga", "apply", "order.yaml"])?;
        shop.ask(async |client| {
            client.admin().set_namespace("default", QueueConfig::default().backoff_cap(BACKOFF_CAP), true).await?;
            Ok(client.admin().subscribe("orders", EVENTS, EventFilter::default(), OnFull::Grow).await.map(drop)?)
        })?;
        shop.rail(&["outbox", "install"])?;
        for name in COMPANIES {
            let busy = if name == "couriers" { COURIERS_BUSY } else { "0" };
            shop.companies.push(shop.start("quickcart", &["company", name, "--busy", busy])?);
        }
        shop.start_relay()?;
        shop.start_workers()?;
        Ok(shop)
    }

    fn command(&self, program: &str, args: &[&str]) -> anyhow::Result<Command> {
        let mut command = Command::new(fs::canonicalize(rail()?)?.with_file_name(program));
        command.args(args).current_dir(&self.dir).stdin(Stdio::null());
        // A relative path keeps the paths of its sockets short.
        command.args(["--dir", "."].into_iter().filter(|_| program == "quickcart"));
        command.env("TICKETRAIL_ADDR", self.addresses.join(",")).env("DATABASE_URL", self.database.config());
        Ok(command)
    }

    fn start(&self, program: &str, args: &[&str]) -> anyhow::Result<Process> {
        let name = args.iter().take(2).filter(|arg| !arg.starts_with('-')).copied().collect::<Vec<_>>().join("-");
        let log = File::options().create(true).append(true).open(self.dir.join(format!("{name}.log")))?;
        let child = self.command(program, args)?.stdout(Stdio::null()).stderr(log).spawn();
        Ok(Process(child.with_context(|| format!("start {program}, which `cargo xtask chaos` builds beside rail"))?))
    }

    fn rail(&self, args: &[&str]) -> anyhow::Result<()> {
        let output = self.command("rail", args)?.output()?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "expected {args:?} to succeed, but {}: {said}", output.status);
        Ok(())
    }

    fn ask<T>(&self, question: impl AsyncFnOnce(Client) -> anyhow::Result<T>) -> anyhow::Result<T> {
        self.runtime.block_on(async { question(Client::builder().addresses(&self.addresses).connect()?).await })
    }

    /// The first column of a query of the shop's database, which must be text.
    fn select(&self, sql: &str) -> anyhow::Result<Vec<String>> {
        let rows = self.runtime.block_on(async { self.database.connect().await.query(sql, &[]).await })?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }

    /// The ids of the sagas that `filter` selects.
    fn sagas(&self, filter: impl FnOnce(ListCall) -> ListCall) -> anyhow::Result<BTreeSet<String>> {
        self.ask(async |client| {
            let (list, mut ids, mut next) = (filter(client.saga(SAGA).list()), BTreeSet::new(), Some(String::new()));
            while let Some(token) = next {
                let page = list.clone().after(token).await?;
                ids.extend(page.sagas.into_iter().map(|saga| saga.key.id));
                next = page.next;
            }
            Ok(ids)
        })
    }

    /// The order of each line in a company's ledger that has this effect.
    fn ledger(&self, company: &str, effect: &str) -> Vec<String> {
        let text = fs::read_to_string(self.dir.join(format!("{company}.jsonl"))).unwrap_or_default();
        // The last line may still be incomplete.
        let entries = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        entries
            .filter(|entry| entry["effect"] == effect)
            .filter_map(|entry| entry["order"].as_str().map(Into::into))
            .collect()
    }

    /// The orders whose shoppers were told that they will come. That step is after the pivot.
    fn shipped(&self) -> BTreeSet<String> {
        self.ledger("mail", "held").into_iter().collect()
    }

    fn until(what: &str, mut holds: impl FnMut() -> anyhow::Result<bool>) -> anyhow::Result<()> {
        let held = poll(PATIENCE, || {
            pass(LOOK);
            Ok(holds()?.then_some(()))
        });
        held.with_context(|| format!("wait until {what}"))
    }

    fn start_relay(&mut self) -> anyhow::Result<()> {
        self.in_region.push(self.start("rail", &["outbox", "run"])?);
        Ok(())
    }

    fn start_workers(&mut self) -> anyhow::Result<()> {
        for name in WORKERS {
            self.in_region.push(self.start("quickcart", &["worker", name])?);
        }
        Ok(())
    }

    /// Starts checkout. It needs only the database, so it goes on while there is no cluster.
    pub(super) fn take_orders(&mut self) -> anyhow::Result<()> {
        let url = self.database.config();
        let args = ["checkout", "--orders", "5000", "--rate", ORDERS_A_SECOND, "--database-url", &url];
        self.checkout = Some(self.start("quickcart", &args)?);
        Ok(())
    }

    /// Waits until so many orders are shipped.
    pub(super) fn until_shipped(&self, orders: usize) -> anyhow::Result<()> {
        Self::until("orders are shipped", || Ok(self.shipped().len() >= orders))
    }

    /// Kills the relay and the workers.
    pub(super) fn lose_region(&mut self) -> anyhow::Result<()> {
        for Process(child) in &mut self.in_region {
            ensure!(child.try_wait()?.is_none(), "expected QuickCart to run; see the logs in {}", self.dir.display());
            child.kill()?;
        }
        self.in_region.clear();
        Ok(())
    }

    /// Does what the runbook says once the new cluster serves, and waits until all orders have ended. Checkout closes.
    pub(super) fn resume(&mut self, addresses: &[String], since: &str, lost: &str) -> anyhow::Result<Resumed> {
        (self.addresses, self.checkout) = (addresses.to_vec(), None);
        self.expire_running()?;
        let stuck = self.sagas(|all| all.phase(Phase::Running).stuck())?;
        let moved = ["outbox", "move", "--resend-since", since, "--cluster-id", lost, "-o", "json"];
        let moved = self.command("rail", &moved)?.output()?;
        // Exit code 3 is no failure here: the outbox is younger than `since`, and checkout may have been killed in a transaction.
        let result: Value = serde_json::from_slice(&moved.stdout).with_context(|| format!("{moved:?}"))?;
        let resent = result["resent"].as_u64().context("expected the number of resent rows")?;
        self.start_relay()?;
        let waiting = "SELECT id::text FROM ticketrail_outbox WHERE published_at IS NULL LIMIT 1";
        Self::until("the outbox is empty", || Ok(self.select(waiting)?.is_empty()))?;
        // The resent rows have started the orders of the lost seconds again. Some of those have shipped too.
        Self::until("the events are taken", || {
            self.ask(async |client| Ok(client.admin().queue(EVENTS).await?.stats.depth() == 0))
        })?;
        self.expire_running()?;
        self.start_workers()?;
        // Nobody looks these orders up, so the inboxes alone must stop those that were undone.
        self.retry_all()?;
        let mut decided = 0;
        Self::until("all orders have ended", || {
            decided += self.decide()?;
            self.has_settled()
        })?;
        Ok(Resumed { resent, retried: stuck.len(), decided })
    }

    /// Cancels each restored order, as its expiry job does after a longer outage. Some have shipped in the lost seconds.
    fn expire_running(&self) -> anyhow::Result<()> {
        let running = self.sagas(|all| all.phase(Phase::Running))?;
        self.ask(async |client| {
            for order in running {
                match client.saga(SAGA).cancel(&order, "not confirmed in time").await {
                    Err(error) if error.reason() != Some(&Reason::TooLate) => return Err(error.into()),
                    Ok(_) | Err(_) => {}
                }
            }
            Ok(())
        })
    }

    fn retry_all(&self) -> anyhow::Result<()> {
        self.rail(&["saga", "retry", SAGA, "--all", "--code", "RESTORED", "--reason", "the region is lost"])
    }

    /// Decides the restored sagas that are stuck again by the ledgers: only an order that has not shipped may be undone.
    fn decide(&self) -> anyhow::Result<usize> {
        let stuck = self.sagas(|all| all.phase(Phase::Running).stuck())?;
        let shipped = self.shipped();
        for order in stuck.difference(&shipped) {
            self.rail(&["saga", "cancel", SAGA, order, "--force", "--yes", "--reason", "it has not shipped"])?;
        }
        if !stuck.is_disjoint(&shipped) {
            self.retry_all()?;
        }
        Ok(stuck.len())
    }

    /// Whether no event waits, and no saga moves. One whose undo needs a person has ended, as far as it can.
    fn has_settled(&self) -> anyhow::Result<bool> {
        let is_quiet = self.ask(async |client| {
            let events = client.admin().queue(EVENTS).await?.stats.depth();
            let counts = client.saga(SAGA).counts().await?;
            Ok(events == 0 && counts.unfinished == counts.stuck)
        })?;
        Ok(is_quiet && self.sagas(|all| all.phase(Phase::Running))?.is_empty())
    }

    /// Compares the ledgers with the shop's orders and the cluster's sagas.
    pub(super) fn audit(&self) -> anyhow::Result<Books> {
        // Checkout damages a few baskets on purpose, and those start no saga.
        let orders = self.select("SELECT id FROM quickcart_orders WHERE basket LIKE '%\"pick_up\":%}'")?;
        let (sagas, shipped) = (self.sagas(|all| all)?, self.shipped());
        let (completed, mut charged) = (self.sagas(|all| all.phase(Phase::Completed))?, BTreeSet::new());
        Ok(Books {
            orders: orders.len(),
            shipped: shipped.len(),
            without_saga: orders.into_iter().filter(|order| !sagas.contains(order)).collect(),
            charged_twice: self
                .ledger("gateway", "held")
                .into_iter()
                .filter(|it| !charged.insert(it.clone()))
                .collect(),
            voided: self.ledger("gateway", "released").into_iter().filter(|order| shipped.contains(order)).collect(),
            disputed: shipped.symmetric_difference(&completed).cloned().collect(),
        })
    }
}

/// The result of the audit.
#[derive(Debug)]
pub(super) struct Books {
    pub(super) orders: usize,
    shipped: usize,
    without_saga: Vec<String>,
    charged_twice: Vec<String>,
    /// Orders that were shipped, and whose payment was voided.
    voided: Vec<String>,
    /// Orders that were shipped although their saga has not completed, or the reverse.
    disputed: Vec<String>,
}

impl Books {
    pub(super) fn judge(&self) -> anyhow::Result<()> {
        let wrong = [&self.without_saga, &self.charged_twice, &self.voided, &self.disputed];
        ensure!(wrong.iter().all(|orders| orders.is_empty()), "expected balanced books, but got {self:?}");
        Ok(())
    }
}

impl fmt::Display for Books {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { orders, shipped, .. } = self;
        let [lost, twice, voided] = [&self.without_saga, &self.charged_twice, &self.voided].map(Vec::len);
        write!(
            f,
            "{orders} orders, {shipped} shipped, {lost} lost, {twice} charged twice, {voided} both voided and shipped"
        )
    }
}
