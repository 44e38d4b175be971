//! A load of events with a ledger of its own, in a namespace of its own. The parts:
//!
//! - `cursors`: topics with a retention, and subscriptions that catch up or get a replay through small queues;
//!   `copies`: what must hold of the copies that each got;
//! - `orders`: sagas that events drive, some of which come twice, too early or too late; `scripts`: those events, and what must
//!   come of them;
//! - `calls`: asks any node, until one answers.

mod calls;
mod copies;
mod cursors;
mod orders;
mod scripts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fastrand::Rng;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::transport::Channel;

use self::calls::Calls;

/// The size of a load of events.
#[derive(Debug, Clone)]
pub struct EventPlan {
    /// The namespace, which nothing else may use.
    pub namespace: String,
    /// The events of each topic with cursors.
    pub events: u64,
    /// The subscriptions of each such topic, at most 64.
    pub readers: u32,
    /// The sagas.
    pub orders: u32,
    /// About how long events are published.
    pub length: Duration,
    /// The lease for receives.
    pub lease: Duration,
}

/// What a load of events has found so far. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct EventLedger(Arc<Mutex<Findings>>);

#[derive(Debug, Default)]
struct Findings {
    breaches: Vec<String>,
    counts: BTreeMap<&'static str, u64>,
    /// The clients that have begun and not ended.
    unfinished: BTreeSet<String>,
    is_done: bool,
}

impl EventLedger {
    /// Runs a load against these nodes, until every cursor and saga has ended and is judged.
    pub async fn run(self, plan: EventPlan, nodes: Vec<Channel>, seed: u64) {
        let mut calls = Calls::new(plan, nodes, self.clone(), Rng::with_seed(seed));
        let start = calls.spawn("the load", |mut calls| async move {
            calls.until_upgraded().await?;
            // From its first topic with a retention on, a history leaves out the namespace.
            cursors::create_whole_topic(&mut calls).await?;
            let parts = [calls.spawn("the cursors", cursors::run), calls.spawn("the orders", orders::run)];
            join(parts).await
        });
        if let Err(status) = join([start]).await {
            self.wrong(status.message().to_owned());
        }
        self.findings().is_done = true;
    }

    /// Whether the load has ended.
    pub fn is_done(&self) -> bool {
        self.findings().is_done
    }

    /// A text for each rule that does not hold. While the load runs, that it has not ended is one.
    pub fn breaches(&self) -> Vec<String> {
        let Findings { breaches, unfinished, is_done, counts: _ } = &*self.findings();
        let waits =
            (!is_done).then(|| format!("expected the events to come to an end, but these have not: {unfinished:?}"));
        breaches.iter().cloned().chain(waits).collect()
    }

    /// How often each thing has happened.
    pub fn counts(&self) -> Vec<(&'static str, u64)> {
        self.findings().counts.iter().map(|(what, count)| (*what, *count)).collect()
    }

    fn findings(&self) -> MutexGuard<'_, Findings> {
        lock(&self.0)
    }

    fn wrong(&self, text: String) {
        self.findings().breaches.push(text);
    }

    fn count(&self, what: &'static str, count: u64) {
        *self.findings().counts.entry(what).or_default() += count;
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits for clients to end. They report their own errors, so this fails only if one has panicked.
async fn join(clients: impl IntoIterator<Item = JoinHandle<()>>) -> Result<(), Status> {
    for client in clients {
        client.await.map_err(|error| Status::internal(format!("expected a client to end, but {error}")))?;
    }
    Ok(())
}
