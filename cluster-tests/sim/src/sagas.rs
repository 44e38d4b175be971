//! Sagas through all faults. The parts:
//!
//! - [`definitions`]: their steps; `order`: the inputs of those that choose their steps;
//! - `customer`: starts, cancels and looks after one saga;
//! - `participant`: workers that carry out the steps, and undo them; [`ledger`]: what they remember;
//! - `versions`: drafts of the definitions, and their mended versions; `mender`: moves sagas from one to the other;
//! - `resend`: what happens to the orders in a cluster that has taken over;
//! - `judge`: what must hold of each saga in the end; `steps`: of each step; `timeline`: of its events.

mod customer;
pub mod definitions;
mod judge;
pub mod ledger;
mod mender;
mod order;
mod participant;
mod resend;
mod steps;
mod timeline;
mod versions;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use ticketrail_core::{Fault, MemView};
use ticketrail_poll::pass_async;
use ticketrail_proto::v1;
use ticketrail_proto::v1::admin_service_client::AdminServiceClient;
use ticketrail_proto::v1::saga_service_client::SagaServiceClient;
use tokio::sync::Notify;
use tonic::Code;

use self::customer::Customer;
use self::definitions::{QUEUES, REVIEW};
pub use self::judge::phase;
use self::ledger::{Ledger, Of};
use self::mender::{Mender, Tally};
use self::order::Order;
use self::participant::Participant;
use crate::nodes::Nodes;
use crate::rng::Rng;
use crate::trace::Trace;
use crate::trap::{Point, Trap};
use crate::world::World;

/// How many there are of each kind, by name.
pub type Counts = Vec<(&'static str, u64)>;

/// The host of all of them.
const HOST: &str = "sagas";
/// The number of workers.
const WORKERS: u32 = 4;
/// The last part of the id of a saga whose payment can never be undone.
const LOST: &str = "-lost";
/// The last part of the id of a saga that no courier takes.
pub const REFUSED: &str = "-refused";

/// The work at whose ack a node loses its power.
#[derive(Clone)]
pub struct Aim {
    /// The step.
    pub of: Of,
    /// Whether it is undone.
    pub undo: bool,
    /// The place of the node. The worker sends the ack to it.
    pub victim: usize,
    /// The point on the way of the ack.
    pub point: Point,
}

/// What all clients of sagas share.
#[derive(Clone)]
struct Shared {
    nodes: Nodes,
    ledger: Ledger,
    trace: Trace,
    /// Whether the faults are over. Then the workers do their work.
    calm: Arc<AtomicBool>,
    /// Whether the cluster continues a lost one. Its couriers refuse no order.
    has_taken_over: bool,
    /// Whether the sagas start with drafts, and are moved.
    has_drafts: bool,
    migrations: Arc<Mutex<Tally>>,
    /// The sagas to start.
    orders: Arc<Orders>,
    /// The sagas that have ended, or that no operator can help.
    ended: Arc<AtomicUsize>,
    aim: Arc<Mutex<Option<Aim>>>,
    trap: Trap,
    /// What clients were told and must not be told.
    wrong: Arc<Mutex<Vec<String>>>,
}

impl Shared {
    fn is_calm(&self) -> bool {
        self.calm.load(Ordering::Relaxed)
    }

    fn now(&self) -> Duration {
        self.trace.now()
    }

    fn tell(&self, what: fmt::Arguments<'_>) {
        self.trace.tell("sagas", what);
    }

    fn wrong(&self, text: String) {
        self.wrong.lock().push(text);
    }
}

#[derive(Default)]
struct Orders {
    keys: Mutex<Vec<v1::SagaKey>>,
    came: Notify,
}

/// Whether a worker never carries out a step.
fn is_refused((id, step): &Of) -> bool {
    id.ends_with(REFUSED) && step == "ship"
}

/// Whether the undo of a step never succeeds.
fn is_hopeless((id, step): &Of) -> bool {
    id.ends_with(LOST) && step == "pay"
}

/// The sagas of a run, with their customers and workers.
pub struct Sagas {
    shared: Shared,
    keys: Vec<v1::SagaKey>,
    /// [`Options::choices`](crate::options::Options::choices).
    choices: bool,
}

impl Sagas {
    /// Starts the workers.
    pub fn start(world: &mut World<'_>) -> Self {
        Self::start_with(world, None)
    }

    /// `survived`: the ledger of a lost cluster's workers.
    fn start_with(world: &mut World<'_>, survived: Option<Ledger>) -> Self {
        let shared = Shared {
            nodes: Nodes::of(world, HOST),
            has_taken_over: survived.is_some(),
            has_drafts: world.options.migrations,
            migrations: Arc::default(),
            ledger: survived.unwrap_or_default(),
            trace: world.trace.clone(),
            calm: Arc::default(),
            orders: Arc::default(),
            ended: Arc::default(),
            aim: Arc::default(),
            trap: world.trap.clone(),
            wrong: Arc::default(),
        };
        let rng = Rng::new(world.options.seed).fork(HOST);
        // Most sagas must start before their definition is mended, and that must happen during the faults.
        let latest_ms = world.options.safety_ms / if shared.has_drafts { 3 } else { 1 };
        let lease = Duration::from_millis(world.options.lease_ms);
        let (of_host, choices) = (shared.clone(), world.options.choices);
        world.add_client(HOST, move || {
            let (shared, rng) = (of_host.clone(), rng.clone());
            async move {
                define(&shared, choices, &mut rng.fork("define")).await;
                for number in 0..WORKERS {
                    let rng = rng.fork(&format!("worker {number}"));
                    tokio::spawn(Participant { shared: shared.clone(), rng, lease }.run());
                }
                tokio::spawn(purge(shared.clone(), rng.fork("purge")));
                loop {
                    let keys = std::mem::take(&mut *shared.orders.keys.lock());
                    if shared.has_drafts {
                        mend(&shared, &keys, latest_ms * 2, &rng);
                    }
                    for saga in keys {
                        let rng = rng.fork(&saga.id);
                        let customer = Customer { shared: shared.clone(), rng, saga, latest_ms };
                        let ended = shared.ended.clone();
                        tokio::spawn(async move {
                            customer.run().await;
                            ended.fetch_add(1, Ordering::Relaxed);
                        });
                    }
                    shared.orders.came.notified().await;
                }
            }
        });
        Self { shared, keys: Vec::new(), choices }
    }

    /// Starts this many sagas of all kinds, at different times.
    pub fn order_some(&mut self, seed: u64, count: u32) {
        let mut rng = Rng::new(seed).fork("orders");
        let definitions = if self.choices { definitions::with_choices().to_vec() } else { definitions::all().to_vec() };
        for number in 1..=count {
            let kind = *rng.pick(&[LOST, REFUSED, "", "", "", "", "", ""]).unwrap_or(&"");
            let order = if self.choices { Order::draw(&mut rng) } else { String::new() };
            let name = rng.pick(&definitions).map_or("", |definition| &definition.name);
            self.order(name, format!("o-{number}{order}{kind}"));
        }
    }

    /// Starts a saga.
    pub fn order(&mut self, definition: &str, id: String) {
        let key = v1::SagaKey { namespace: String::new(), definition: definition.to_owned(), id };
        self.keys.push(key.clone());
        self.shared.orders.keys.lock().push(key);
        self.shared.orders.came.notify_one();
    }

    /// Cuts the power of a node when a worker acks this.
    pub fn aim(&self, aim: Aim) {
        *self.shared.aim.lock() = Some(aim);
    }

    /// The faults are over: workers do their work from now on.
    pub fn calm(&self) {
        self.shared.calm.store(true, Ordering::Relaxed);
    }

    /// Whether all sagas have ended, or wait for a person who cannot help.
    pub fn have_ended(&self) -> bool {
        self.shared.ended.load(Ordering::Relaxed) == self.keys.len()
    }

    /// Compares the sagas of the final state with what their workers did. Returns a text for each breach, and counts.
    pub fn check(&self, view: &MemView) -> Result<(Vec<String>, Counts), Fault> {
        let mut breaches = std::mem::take(&mut *self.shared.wrong.lock());
        let mut counts = judge::check(view, &self.shared.ledger, &self.keys, &mut breaches)?;
        let (effects, undone) = self.shared.ledger.totals();
        counts.extend([("effects", effects), ("effects undone", undone)]);
        counts.extend(self.shared.migrations.lock().clone());
        Ok((breaches, counts))
    }
}

/// Creates the queues, and stores the definitions.
async fn define(shared: &Shared, choices: bool, rng: &mut Rng) {
    for queue in QUEUES.iter().chain(&[REVIEW]).chain(shared.has_drafts.then_some(&versions::TYPO)) {
        let request = v1::CreateQueueRequest { queue: (*queue).to_owned(), ..Default::default() };
        let create = |channel| {
            let request = request.clone();
            async move { AdminServiceClient::new(channel).create_queue(request).await }
        };
        let created = shared.nodes.insist(rng, create).await;
        if let Err(status) = created.map(drop)
            && status.code() != Code::AlreadyExists
        {
            shared.wrong(format!("expected a new queue {queue}, but got {status}"));
        }
    }
    if shared.has_drafts {
        put(shared, versions::with_all_queues(), rng).await;
    }
    for definition in definitions::all().into_iter().chain(definitions::with_choices().into_iter().filter(|_| choices))
    {
        put(shared, if shared.has_drafts { versions::draft(definition) } else { definition }, rng).await;
    }
}

/// Stores a definition. Returns its version; 0: it was refused.
async fn put(shared: &Shared, definition: v1::SagaDefinition, rng: &mut Rng) -> u32 {
    let request = &v1::PutSagaDefinitionRequest { definition: Some(definition), ..Default::default() };
    let call = |channel| async move { SagaServiceClient::new(channel).put_saga_definition(request.clone()).await };
    match shared.nodes.insist(rng, call).await {
        Ok(stored) => stored.version,
        Err(status) => {
            shared.wrong(format!("expected a new definition, but got {status}"));
            0
        }
    }
}

/// Starts a mender for each definition that some of these sagas have.
fn mend(shared: &Shared, keys: &[v1::SagaKey], latest_ms: u64, rng: &Rng) {
    for definition in definitions::all().into_iter().chain(definitions::with_choices()) {
        let pending = keys.iter().filter(|key| key.definition == definition.name).map(|key| key.id.clone()).collect();
        let rng = rng.fork(&format!("mender of {}", definition.name));
        tokio::spawn(Mender { shared: shared.clone(), rng, definition, pending }.run(latest_ms));
    }
}

/// Purges a queue now and then, until all is calm.
async fn purge(shared: Shared, mut rng: Rng) {
    loop {
        pass_async(rng.millis(1_000, 6_000)).await;
        let Some(queue) = rng.pick(&QUEUES).filter(|_| !shared.is_calm()) else { return };
        shared.tell(format_args!("purge {queue}"));
        let request = v1::PurgeQueueRequest { queue: (*queue).to_owned(), ..Default::default() };
        let purge = |channel| async move { AdminServiceClient::new(channel).purge_queue(request).await };
        // Whether it was purged or not, its sagas must end.
        let _ = shared.nodes.ask(&mut rng, Duration::ZERO, purge).await;
    }
}
