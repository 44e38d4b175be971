//! All clients of a load.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ticketrail_history::Recorder;
use ticketrail_history::format::{OnGroup, Remains, Settings};
use tokio::sync::watch;

use crate::at_work::{AtWork, Shift};
use crate::caller::{Caller, Dial, Shared};
use crate::keys::{self, KeyPlan};
use crate::meter::Meter;
use crate::plan::Plan;
use crate::tally::Tally;
use crate::{looker, producer, publisher, worker};
use ticketrail_poll::pass_async;

/// The phase of a load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Producers enqueue, and workers do everything in the plan's mix.
    Load,
    /// No client enqueues any more, and workers ack every message.
    Drain,
    /// All clients end.
    Stop,
}

/// A client. It must run on its own host or task until it ends, which it does in [`Phase::Stop`].
pub struct Client {
    /// Its number, from 0. The first client creates the queues before the others begin.
    pub number: u32,
    /// The work of the client.
    pub run: Pin<Box<dyn Future<Output = ()> + Send>>,
}

/// The role of a client.
enum Role {
    /// Creates the queues and announces that. Then it checks the queues, and reports whether they are empty.
    Looker {
        tell: watch::Sender<bool>,
        made: watch::Sender<bool>,
    },
    Producer(Shift),
    Worker(Shift),
    Publisher(Shift, f64),
    /// A worker for the queue of a subscription and its dead letters.
    Subscriber(Shift, String),
    /// Changes the rules and limits of keys.
    Operator(Shift, KeyPlan),
}

/// A load: controls its clients, and measures what they do.
pub struct Load {
    shared: Arc<Shared>,
    phase: watch::Sender<Phase>,
    /// Whether the last check found all queues empty.
    empty: watch::Receiver<bool>,
}

impl Load {
    /// Creates the clients of `plan` for a cluster with `nodes` nodes. They begin as soon as they run. All random
    /// choices come from `seed`.
    pub fn new(plan: &Plan, nodes: usize, dial: Dial, recorder: Recorder, seed: u64) -> (Self, Vec<Client>) {
        let shared = Arc::new(Shared::new(recorder, dial, nodes));
        let (phase, phases) = watch::channel(Phase::Load);
        let (tell, empty) = watch::channel(false);
        let (made, ready) = watch::channel(false);
        let at_work = AtWork::default();
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut clients = Vec::new();
        let roles = std::iter::once(Role::Looker { tell, made })
            .chain((0..plan.producers).map(|_| Role::Producer(at_work.begin())))
            .chain((0..plan.workers).map(|_| Role::Worker(at_work.begin())))
            .chain(plan.events.map(|events| Role::Publisher(at_work.begin(), events)))
            .chain(plan.subscriptions().into_iter().map(|own| Role::Subscriber(at_work.begin(), own.queue)))
            .chain(plan.keys.clone().map(|keys| Role::Operator(at_work.begin(), keys)));
        for (number, role) in (0u32..).zip(roles) {
            let (shared, plan, phases, seed) = (shared.clone(), plan.clone(), phases.clone(), rng.u64(..));
            let (ready, at_work) = (ready.clone(), at_work.clone());
            let run: Pin<Box<dyn Future<Output = ()> + Send>> = Box::pin(async move {
                let mut caller = Caller::new(shared, number, plan.patience.clone(), plan.mix.free, seed);
                match role {
                    Role::Looker { tell, made } => {
                        make_queues(&mut caller, &plan, &phases).await;
                        made.send_replace(true);
                        looker::run(caller, plan, phases, at_work, tell).await;
                    }
                    Role::Producer(shift) => {
                        if begins(ready).await {
                            producer::run(caller, plan, phases, shift).await;
                        }
                    }
                    Role::Worker(shift) => {
                        if begins(ready).await {
                            let queue = queue_of(&plan, number);
                            worker::run(caller, plan, vec![queue], phases, shift).await;
                        }
                    }
                    Role::Publisher(shift, events) => {
                        if begins(ready).await {
                            publisher::run(caller, plan, events, phases, shift).await;
                        }
                    }
                    Role::Operator(shift, keys) => {
                        if begins(ready).await {
                            keys::run(caller, plan, keys, phases, shift).await;
                        }
                    }
                    Role::Subscriber(shift, queue) => {
                        if begins(ready).await {
                            let own = vec![queue.clone(), format!("{queue}.dlq")];
                            worker::run(caller, plan, own, phases, shift).await;
                        }
                    }
                }
            });
            clients.push(Client { number, run });
        }
        (Self { shared, phase, empty }, clients)
    }

    /// Starts a phase.
    pub fn set(&self, phase: Phase) {
        self.phase.send_replace(phase);
    }

    /// Whether all queues were found empty since [`Phase::Drain`] began.
    pub fn is_drained(&self) -> bool {
        *self.empty.borrow()
    }

    /// What the clients have done so far.
    pub fn tally(&self) -> &Tally {
        &self.shared.tally
    }

    /// Measures the longest time without a write.
    pub fn writes(&self) -> &Meter {
        &self.shared.writes
    }

    /// Creates one more client, for calls that are not part of the load.
    pub fn caller(&self, number: u32, plan: &Plan, seed: u64) -> Caller {
        Caller::new(self.shared.clone(), number, plan.patience.clone(), plan.mix.free, seed)
    }
}

/// Waits until the queues exist. Returns false if the client that creates them is gone, because then the load is over.
async fn begins(mut ready: watch::Receiver<bool>) -> bool {
    ready.wait_for(|made| *made).await.is_ok()
}

/// The queue for a worker. Of ten workers, five serve the first queue, and two the next one. One each serves the two
/// dead-letter queues, and the queue with messages that are acked as they are received.
fn queue_of(plan: &Plan, number: u32) -> String {
    let shares: BTreeMap<u32, usize> = [(5, 4), (6, 1), (7, 1), (8, 2), (9, 3)].into();
    let at = shares.get(&(number % 10)).copied().unwrap_or(0);
    plan.queues().swap_remove(at)
}

/// Creates the queues and the subscriptions, however long that takes.
async fn make_queues(caller: &mut Caller, plan: &Plan, phase: &watch::Receiver<Phase>) {
    let ms = |time: Duration| u64::try_from(time.as_millis()).ok();
    let settings = Settings {
        lease: ms(plan.lease),
        max_attempts: Some(plan.max_attempts),
        base: ms(plan.backoff.0),
        cap: ms(plan.backoff.1),
        dedup: ms(plan.dedup_window),
        ..Settings::default()
    };
    let first = Settings { on_group: Some(OnGroup::Block), retain: Some(10_000), ..settings.clone() };
    let next = Settings { on_group: Some(OnGroup::Follow), on_expired: Some(Remains::DeadLetter), ..settings.clone() };
    let copies = plan.subscriptions().into_iter().map(|subscription| (subscription.queue, settings.clone()));
    let copies: Vec<_> = copies.collect();
    let once = plan.keys.iter().fold(settings, |settings, keys| keys.settings(settings));
    let queues = [(plan.queue.clone(), first), (plan.next(), next), (plan.once(), once)];
    for (queue, settings) in queues.into_iter().chain(copies) {
        while *phase.borrow() != Phase::Stop && caller.create(&queue, settings.clone()).await.is_err() {
            pass_async(plan.look).await;
        }
    }
    for subscription in plan.subscriptions() {
        while *phase.borrow() != Phase::Stop && caller.subscribe(&plan.topic(), &subscription).await.is_err() {
            pass_async(plan.look).await;
        }
    }
}
