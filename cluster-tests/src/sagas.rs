//! Load of sagas: clients start them, cancel some, and workers carry out their steps. In the end, each saga must have ended as
//! its client was told, and the ledger of the partners must agree with that.
//!
//! There are sagas with a pivot, without one, and with steps beside each other. Of ten sagas, a partner refuses a step of two,
//! one is cancelled while it runs, one before its start, one is started twice, and in one all partners are busy at first.
//! Sagas with conditions, items and steps in doubt are in `basket`.

mod basket;
mod judge;
mod ledger;
mod partner;
mod post;
mod shape;
mod worker;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use ticketrail_client::saga::{MemoryInbox, Phase, Saga};
use ticketrail_client::{Client, Error, QueueConfig, Reason, Worked};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use self::basket::{Basket, Trouble};
use self::judge::{End, judge};
use self::ledger::{Deed, What};
pub use self::partner::Mood;
use self::partner::Partners;
pub use self::post::Post;
use self::shape::{Kind, SHAPES, Shape};
use crate::load::ledger::Meter;
use crate::load::produce::{Pace, body};
use crate::load::{all, client, runtime, until_done};

/// Sagas that break a rule are shown up to this number.
const SHOWN: usize = 5;
/// The longest backoff of an undo.
const BACKOFF_CAP: Duration = Duration::from_secs(1);

/// How many sagas there are, and how fast they come.
#[derive(Debug, Clone)]
pub struct Plan {
    /// Clients that start sagas, one after the other.
    pub starters: usize,
    /// Sagas that start each second, over all clients. `None`: as fast as possible.
    pub per_second: Option<u32>,
    /// The number of sagas. `None`: they go on until the load is stopped.
    pub sagas: Option<u64>,
    /// The size of their inputs, in bytes.
    pub input: usize,
    /// Who carries out the steps.
    pub workers: Workers,
    /// Whether a third of the sagas have conditions, items and steps in doubt. The cluster must use the newest format.
    pub baskets: bool,
}

/// Who carries out the steps of the sagas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workers {
    /// Workers of the load.
    Own,
    /// The same, but only once all sagas have started.
    Late,
    /// [`Post`]s.
    Posts,
}

/// What becomes of a saga.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Fine,
    /// Each partner is busy when it is asked first.
    Busy,
    /// Its start is sent again, as a relay does that died before it noted the first one.
    Twice,
    /// A partner refuses a step.
    Refused,
    /// It is cancelled while it runs.
    Cancelled,
    /// It is cancelled before it is started.
    Late,
}

impl Fate {
    fn of(number: u64) -> Self {
        match number % 10 {
            0 | 5 => Fate::Refused,
            1 => Fate::Busy,
            2 => Fate::Twice,
            3 => Fate::Cancelled,
            4 => Fate::Late,
            _ => Fate::Fine,
        }
    }
}

/// A saga: the name of its definition, and its id.
type Key = (String, String);

/// What the clients were told.
#[derive(Debug, Default)]
struct Told {
    /// How each saga must end.
    ends: Mutex<BTreeMap<Key, End>>,
    /// How long no start was acknowledged.
    meter: Mutex<Meter>,
    started: AtomicU64,
    next: AtomicU64,
    stop: AtomicBool,
    /// Whether all sagas of the plan have started.
    complete: watch::Sender<bool>,
}

/// Sagas that go on until they are stopped.
pub struct Load {
    told: Arc<Told>,
    partners: Arc<Partners>,
    client: Client,
    /// The names of the definitions.
    names: Vec<&'static str>,
    starters: Vec<JoinHandle<anyhow::Result<()>>>,
    workers: Vec<JoinHandle<Result<Worked, Error>>>,
    working: watch::Sender<bool>,
    runtime: Runtime,
}

impl Load {
    /// Stores the definitions, starts the workers, and begins to start sagas. The partners' ledger is at `ledger`.
    ///
    /// # Errors
    /// If the cluster does not take the definitions.
    pub fn start(addresses: &[String], ledger: &Path, plan: &Plan) -> anyhow::Result<Self> {
        let (runtime, told) = (runtime()?, Arc::new(Told::default()));
        let partners = Partners::open(ledger, None)?;
        let entered = runtime.enter();
        let own = client(addresses)?;
        runtime.block_on(define(&own, plan))?;
        let (working, stopped) = watch::channel(true);
        let mut workers = Vec::new();
        let mut participants = Vec::new();
        for shape in SHAPES.iter().filter(|_| plan.workers != Workers::Posts) {
            participants.push(worker::participant(&client(addresses)?, shape, MemoryInbox::new(), &partners));
        }
        if plan.baskets {
            participants.push(basket::participant(&client(addresses)?, MemoryInbox::new(), &partners));
        }
        for participant in participants {
            let (mut stopped, mut complete) = (stopped.clone(), told.complete.subscribe());
            let is_late = plan.workers == Workers::Late;
            workers.push(runtime.spawn(async move {
                // The sender is gone only if the load is.
                let _ = complete.wait_for(|complete| *complete || !is_late).await;
                // The sender is gone only if the load is.
                participant.run(async move { drop(stopped.wait_for(|working| !working).await) }).await
            }));
        }
        let mut starters = Vec::new();
        for _ in 0..plan.starters {
            starters.push(runtime.spawn(start_sagas(client(addresses)?, told.clone(), plan.clone())));
        }
        drop(entered);
        let names = SHAPES.iter().map(|shape| shape.name).chain(plan.baskets.then_some(basket::NAME)).collect();
        Ok(Self { told, partners, client: own, names, starters, workers, working, runtime })
    }

    /// Sagas started so far.
    pub fn started(&self) -> u64 {
        self.told.started.load(Ordering::Relaxed)
    }

    /// Waits until `more` sagas than now have started.
    ///
    /// # Errors
    /// If there are no new ones for too long.
    pub fn until_more(&self, more: u64) -> anyhow::Result<()> {
        self.until_started(self.started() + more)
    }

    /// Waits until this many sagas have started in all.
    ///
    /// # Errors
    /// If there are no new ones for too long.
    pub fn until_started(&self, wanted: u64) -> anyhow::Result<()> {
        until_done(|| Ok((wanted, self.started()))).context("wait until sagas have started")
    }

    /// The longest time between two starts since this was asked last, and up to now.
    pub fn longest_gap(&self) -> Duration {
        self.told.meter.lock().unwrap().take(Instant::now())
    }

    /// The steps that have workers, by name; `true`: the undo of the step.
    pub fn places() -> Vec<(&'static str, bool)> {
        let stages = SHAPES.iter().flat_map(|shape| shape.stages).filter(|stage| stage.has_worker());
        let places = stages.flat_map(|stage| {
            let undo = (stage.kind == Kind::Undoable).then_some((stage.name, true));
            [Some((stage.name, false)), undo]
        });
        places.flatten().collect()
    }

    /// Changes how the partners behave.
    pub fn partners(&self, mood: Mood) {
        self.partners.mood.send_replace(mood);
    }

    /// How many requests the partners have let wait, or not answered, so far.
    pub fn troubled(&self) -> u64 {
        self.partners.troubled.load(Ordering::Relaxed)
    }

    /// How many sagas have not ended yet.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn unfinished(&self) -> anyhow::Result<u64> {
        self.runtime.block_on(async {
            let mut unfinished = 0;
            for name in &self.names {
                let info = self.client.admin().saga_definition(name).await?;
                ensure!(info.stuck == 0, "expected no {name} to need a person, but {} do", info.stuck);
                unfinished += info.unfinished;
            }
            Ok(unfinished)
        })
    }

    /// Starts no more sagas, waits until all have ended, and judges them.
    ///
    /// # Errors
    /// If a saga does not end, or if one breaks a rule: then its events are in the error.
    pub fn finish(mut self) -> anyhow::Result<Sum> {
        self.told.stop.store(true, Ordering::Relaxed);
        self.runtime.block_on(all(std::mem::take(&mut self.starters))).context("start sagas")?;
        let started = self.started();
        until_done(|| Ok((started, started.saturating_sub(self.unfinished()?))))
            .context("wait for the end of all sagas")?;
        self.working.send_replace(false);
        let mut sum = Sum::default();
        for worker in std::mem::take(&mut self.workers) {
            let worked = self.runtime.block_on(worker)?.context("carry out steps")?;
            sum.again += worked.retried + worked.released + worked.lost;
        }
        self.judge(&mut sum)?;
        Ok(sum)
    }

    /// Compares what the clients were told, what the cluster says, and what the partners did.
    fn judge(&self, sum: &mut Sum) -> anyhow::Result<()> {
        let mut seen = BTreeMap::new();
        for name in &self.names {
            seen.extend(self.runtime.block_on(list(&self.client.saga(*name)))?);
        }
        let deeds = self.partners.ledger.read()?;
        let mut by_saga: BTreeMap<Key, Vec<&Deed>> = BTreeMap::new();
        for deed in &deeds {
            by_saga.entry((deed.definition.clone(), deed.id.clone())).or_default().push(deed);
            if deed.what == What::Did {
                *if deed.undo { &mut sum.undos } else { &mut sum.steps } += 1;
            }
        }
        let ends = self.told.ends.lock().unwrap();
        let strange: Vec<_> = seen.keys().chain(by_saga.keys()).filter(|key| !ends.contains_key(*key)).collect();
        ensure!(strange.is_empty(), "expected only sagas that were started, but there are {strange:?}");
        let mut wrong = Vec::new();
        for (key, end) in &*ends {
            *match end {
                End::Done => &mut sum.done,
                End::Undone => &mut sum.undone,
                End::Never => &mut sum.never,
            } += 1;
            let seen = seen.get(key).map(|(phase, status)| (*phase, status.as_str()));
            let own = by_saga.get(key).map(Vec::as_slice).unwrap_or_default();
            let breaches = match SHAPES.iter().find(|shape| shape.name == key.0) {
                Some(shape) => judge(shape, *end, seen, own),
                None => Basket::of(key.1.parse()?).judge(*end, seen, own),
            };
            if !breaches.is_empty() {
                wrong.push((key, format!("{}; its partners: {own:?}", breaches.join(", "))));
            }
        }
        if wrong.is_empty() {
            return Ok(());
        }
        let mut text = format!("expected each saga to end as it must, but {} of {} did not:", wrong.len(), ends.len());
        for (key, why) in wrong.iter().take(SHOWN) {
            let saga = self.runtime.block_on(async { self.client.saga(&key.0).get(&key.1).await });
            text.push_str(&format!("\n{} {}: {why}\n  {saga:?}", key.0, key.1));
        }
        bail!(text)
    }
}

async fn define(client: &Client, plan: &Plan) -> anyhow::Result<()> {
    // The queues of undos have no retry policy of their own.
    let settings = QueueConfig::default().backoff_cap(BACKOFF_CAP);
    client.admin().set_namespace(client.namespace(), settings, true).await?;
    for shape in &SHAPES {
        client.admin().put_saga_definition(shape.definition()).await?;
    }
    if plan.baskets {
        client.admin().put_saga_definition(basket::definition()).await?;
    }
    Ok(())
}

/// All sagas of a definition, with phase and status.
async fn list(sagas: &Saga) -> anyhow::Result<BTreeMap<Key, (Phase, String)>> {
    let (mut all, mut next) = (BTreeMap::new(), String::new());
    loop {
        let page = sagas.list().page_size(1_000).after(next).await?;
        for saga in page.sagas {
            let key = (saga.key.definition, saga.key.id);
            ensure!(all.insert(key.clone(), (saga.phase, saga.status)).is_none(), "expected {key:?} once in the list");
        }
        match page.next {
            Some(token) => next = token,
            None => return Ok(all),
        }
    }
}

async fn start_sagas(client: Client, told: Arc<Told>, plan: Plan) -> anyhow::Result<()> {
    let starters = u32::try_from(plan.starters).unwrap_or(u32::MAX);
    let mut pace = Pace::of(plan.per_second.map(|rate| Duration::from_secs(1) * starters / rate.max(1)));
    while !told.stop.load(Ordering::Relaxed) {
        pace.next().await;
        let number = told.next.fetch_add(1, Ordering::Relaxed);
        if plan.sagas.is_some_and(|sagas| number >= sagas) {
            return Ok(());
        }
        // Of nine sagas, three in a row: so each shape keeps its turn.
        let (name, end) = if plan.baskets && number % 9 < 3 {
            (basket::NAME, start_basket(&client, number).await)
        } else {
            (Shape::of(number).name, start(&client, number, plan.input).await)
        };
        let end = end.with_context(|| format!("saga number {number}"))?;
        told.ends.lock().unwrap().insert((name.to_owned(), number.to_string()), end);
        told.meter.lock().unwrap().tick(Instant::now());
        let started = told.started.fetch_add(1, Ordering::Relaxed) + 1;
        if plan.sagas == Some(started) {
            told.complete.send_replace(true);
        }
    }
    Ok(())
}

/// Starts a saga, and does to it what its fate says. Returns how it must end.
async fn start(client: &Client, number: u64, size: usize) -> anyhow::Result<End> {
    let (shape, fate) = (Shape::of(number), Fate::of(number));
    let (sagas, id) = (client.saga(shape.name), number.to_string());
    let wish = match fate {
        Fate::Refused => shape.refused[usize::from(number % 2 == 1)],
        Fate::Busy => worker::BUSY,
        Fate::Fine | Fate::Twice | Fate::Cancelled | Fate::Late => "fine",
    };
    if fate == Fate::Late {
        sagas.cancel(&id, "the order has expired").await?;
    }
    let start = sagas.start_bytes(&id, body(wish, size));
    let started = start.clone().await?;
    match fate {
        Fate::Fine | Fate::Busy => Ok(End::Done),
        Fate::Refused => Ok(End::Undone),
        Fate::Twice => {
            ensure!(start.await?.already_started, "expected the second start to find the first");
            Ok(End::Done)
        }
        Fate::Late => {
            ensure!(started.phase == Phase::Compensated, "expected a late start to find the cancel, but {started:?}");
            Ok(End::Never)
        }
        Fate::Cancelled => cancel(&sagas, &id).await,
    }
}

/// The same for a basket.
async fn start_basket(client: &Client, number: u64) -> anyhow::Result<End> {
    let (basket, sagas, id) = (Basket::of(number), client.saga(basket::NAME), number.to_string());
    sagas.start_bytes(&id, basket.input()).await?;
    match basket.trouble {
        Trouble::None | Trouble::NoCourier | Trouble::SilentCourier => Ok(End::Done),
        Trouble::SoldOut | Trouble::Declined => Ok(End::Undone),
        Trouble::Cancelled => cancel(&sagas, &id).await,
    }
}

/// Cancels a saga that would otherwise be done. Returns how it must end.
async fn cancel(sagas: &Saga, id: &str) -> anyhow::Result<End> {
    match sagas.cancel(id, "the shopper changed her mind").await {
        Ok(_) => Ok(End::Undone),
        Err(error) if error.reason() == Some(&Reason::TooLate) => Ok(End::Done),
        Err(error) => Err(error.into()),
    }
}

/// What became of all sagas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sum {
    /// Sagas whose steps are all done.
    pub done: u64,
    /// Sagas that were undone.
    pub undone: u64,
    /// Sagas that were cancelled before their start.
    pub never: u64,
    /// Steps that partners did.
    pub steps: u64,
    /// Steps that they undid.
    pub undos: u64,
    /// Deliveries that did not end with an ack.
    pub again: u64,
}

impl fmt::Display for Sum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { done, undone, never, steps, undos, again } = self;
        let sagas = done + undone + never;
        write!(
            f,
            "{sagas} sagas: {done} done, {undone} undone, {never} cancelled before their start; {steps} steps done, {undos} undone, \
             {again} deliveries in vain; the ledger agrees"
        )
    }
}
