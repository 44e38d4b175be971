//! Charges at a payment gateway that is out of order again and again, through all faults. Two queues share a dependency, dead
//! letters are redriven, and a singleton keeps a journal. The parts:
//!
//! - [`gateway`]: what it did, and when it answers; `worker`: sends it the charges;
//! - `operator`: opens and closes the breaker, pauses keys, and redrives dead letters;
//! - `journal`: the holders of the singleton, and what they wrote.
//!
//! What must hold is in [`ticketrail_audit::charges`].

pub mod gateway;
mod journal;
mod operator;
mod worker;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use ticketrail_audit::charges::{
    Counts, DEAD, DEPENDENCY, JOURNAL, MAX_LEASED, MAX_REFUNDS, NAMESPACE, QUEUES, Seen, judge_end, judge_log,
};
use ticketrail_core::MemView;
use ticketrail_poll::pass_async;
use ticketrail_proto::v1;
use ticketrail_proto::v1::admin_service_client::AdminServiceClient;
use ticketrail_proto::v1::dependency_service_client::DependencyServiceClient;
use ticketrail_proto::v1::queue_service_client::QueueServiceClient;
use ticketrail_storage::mem::MemLog;
use tonic::{Code, Status};

use self::gateway::Gateway;
use self::journal::Journal;
use crate::nodes::Nodes;
use crate::rng::Rng;
use crate::sagas::definitions::duration;
use crate::trace::Trace;
use crate::world::World;

/// The host of all clients.
const HOST: &str = "charges";
/// The number of workers: more than there may be leases.
const WORKERS: u32 = 5;
/// The customers. The charges of each are a group, which is also their key.
const CUSTOMERS: u64 = 6;

/// What all clients share.
#[derive(Clone)]
struct Shared {
    nodes: Nodes,
    gateway: Gateway,
    journal: Journal,
    trace: Trace,
    /// Whether the faults are over.
    calm: Arc<AtomicBool>,
    /// Whether everything is done.
    done: Arc<AtomicBool>,
    /// What clients were told and must not be told.
    wrong: Arc<Mutex<Vec<String>>>,
}

impl Shared {
    fn is_calm(&self) -> bool {
        self.calm.load(Ordering::Relaxed)
    }

    fn wrong(&self, text: String) {
        self.wrong.lock().push(text);
    }

    /// Notes an answer that there must not be.
    fn expect<T>(&self, what: &str, answered: Result<T, Status>, lawful: &[Code]) {
        if let Err(status) = answered
            && !lawful.contains(&status.code())
        {
            self.wrong(format!("expected to {what}, but got {:?}: {}", status.code(), status.message()));
        }
    }
}

/// The charges of a run.
pub struct Charges {
    shared: Shared,
}

impl Charges {
    /// Starts the clients. They send `count` charges while there are faults.
    pub fn start(world: &mut World<'_>, count: u32) -> Self {
        let shared = Shared {
            nodes: Nodes::of(world, HOST),
            gateway: Gateway::default(),
            journal: Journal::default(),
            trace: world.trace.clone(),
            calm: Arc::default(),
            done: Arc::default(),
            wrong: Arc::default(),
        };
        let rng = Rng::new(world.options.seed).fork(HOST);
        let (safety_ms, lease) = (world.options.safety_ms, Duration::from_millis(world.options.lease_ms));
        let of_host = shared.clone();
        world.add_client(HOST, move || {
            let (shared, rng) = (of_host.clone(), rng.clone());
            async move {
                define(&shared, &mut rng.fork("define")).await;
                for number in 0..WORKERS {
                    let rng = rng.fork(&format!("worker {number}"));
                    tokio::spawn(worker::run(shared.clone(), rng, lease));
                }
                for holder in journal::HOLDERS {
                    tokio::spawn(journal::keep(shared.clone(), rng.fork(holder), holder));
                }
                tokio::spawn(gateway::fail_now_and_then(shared.clone(), rng.fork("outages")));
                let sending = tokio::spawn(send(shared.clone(), rng.fork("send"), count, safety_ms));
                operator::run(shared.clone(), rng.fork("operator"), sending).await;
                shared.done.store(true, Ordering::Relaxed);
                Ok(())
            }
        });
        Self { shared }
    }

    /// The faults are over: the gateway answers from now on.
    pub fn calm(&self) {
        self.shared.calm.store(true, Ordering::Relaxed);
    }

    /// Whether each charge is done, and the journal closed.
    pub fn are_done(&self) -> bool {
        self.shared.done.load(Ordering::Relaxed) && self.shared.journal.is_closed()
    }

    /// Compares the log and the final state with what the clients saw. Returns a text for each breach, and counts.
    pub fn check(&self, log: &MemLog, last: u64, view: &MemView) -> anyhow::Result<(Vec<String>, Counts)> {
        let mut breaches = std::mem::take(&mut *self.shared.wrong.lock());
        let charges = self.shared.gateway.all().into_iter().map(|(id, charge)| (id, charge.made)).collect();
        let seen = Seen { charges, written: self.shared.journal.written(), is_done: self.are_done() };
        let mut counts = judge_log(log, last, &mut breaches)?;
        counts.extend(judge_end(view, &seen, &mut breaches)?);
        Ok((breaches, counts))
    }
}

/// Creates the dependency and the queues.
async fn define(shared: &Shared, rng: &mut Rng) {
    let settings = v1::DependencySettings {
        max_leased: Some(MAX_LEASED),
        breaker_signals: Some(3),
        breaker_window: Some(duration(Duration::from_secs(5))),
        breaker_pause: Some(duration(Duration::from_millis(300))),
        breaker_pause_cap: Some(duration(Duration::from_secs(1))),
        breaker_probes: Some(2),
        ..v1::DependencySettings::default()
    };
    let put = |channel| {
        let request = v1::PutDependencyRequest {
            namespace: NAMESPACE.to_owned(),
            dependency: DEPENDENCY.to_owned(),
            settings: Some(settings),
            ..Default::default()
        };
        async move { DependencyServiceClient::new(channel).put_dependency(request).await }
    };
    shared.expect("create the dependency", shared.nodes.insist(rng, put).await, &[]);
    let bound = |max_leased| v1::QueueSettings {
        dependencies: Some(v1::DependencyNames { names: vec![DEPENDENCY.to_owned()] }),
        max_leased: Some(max_leased),
        // With few attempts there are dead letters within seconds.
        max_attempts: Some(2),
        backoff_base: Some(duration(Duration::from_millis(100))),
        backoff_cap: Some(duration(Duration::from_millis(500))),
        dead_letter_queue: Some(DEAD.to_owned()),
        ..v1::QueueSettings::default()
    };
    let queues = [
        (QUEUES[0], v1::QueueSettings { key_by: Some("group".to_owned()), ..bound(0) }),
        (QUEUES[1], bound(MAX_REFUNDS)),
        (DEAD, v1::QueueSettings::default()),
        (JOURNAL, v1::QueueSettings::default()),
    ];
    for (queue, settings) in queues {
        let create = |channel| {
            let request = v1::CreateQueueRequest {
                namespace: NAMESPACE.to_owned(),
                queue: queue.to_owned(),
                settings: Some(settings.clone()),
                ..Default::default()
            };
            async move { AdminServiceClient::new(channel).create_queue(request).await }
        };
        shared.expect("create a queue", shared.nodes.insist(rng, create).await, &[Code::AlreadyExists]);
    }
}

/// Sends all charges, some of them twice. The dedup id keeps the second one out.
async fn send(shared: Shared, mut rng: Rng, count: u32, safety_ms: u64) {
    for number in 0..count {
        pass_async(rng.millis(0, 2 * safety_ms / u64::from(count.max(1)))).await;
        let id = format!("c-{number}");
        let queue = *rng.pick(&QUEUES).unwrap_or(&QUEUES[0]);
        let message = v1::NewMessage {
            body: id.clone().into_bytes().into(),
            dedup_id: id,
            group: format!("customer-{}", rng.below(CUSTOMERS)),
            ..v1::NewMessage::default()
        };
        for _ in 0..if rng.chance(20) { 2 } else { 1 } {
            let enqueue = |channel| {
                let request = v1::EnqueueRequest {
                    namespace: NAMESPACE.to_owned(),
                    queue: queue.to_owned(),
                    messages: vec![message.clone()],
                    all_or_nothing: true,
                    ..Default::default()
                };
                async move { QueueServiceClient::new(channel).enqueue(request).await }
            };
            shared.expect("send a charge", shared.nodes.insist(&mut rng, enqueue).await, &[]);
        }
    }
}
