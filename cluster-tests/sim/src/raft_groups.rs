//! A second Raft group. It is added among the faults, and must hold each acknowledged order once, in order. Without faults,
//! [`carried`] measures what it adds.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::ensure;
use bytes::Bytes;
use futures::future::try_join_all;
use ticketrail_core::command::QueueRef;
use ticketrail_core::query::{Filter, MessageState};
use ticketrail_core::{Answer, Query, answer, limits};
use ticketrail_history::Recorder;
use ticketrail_poll::pass_async;
use ticketrail_proto::v1;
use ticketrail_proto::v1::cluster_service_client::ClusterServiceClient;
use ticketrail_proto::v1::queue_service_client::QueueServiceClient;
use tonic::Status;

use crate::checks;
use crate::nodes::{Nodes, request_id};
use crate::options::Options;
use crate::rng::Rng;
use crate::run::{FOUNDED, is_whole, positions};
use crate::sagas::Counts;
use crate::trace::Trace;
use crate::world::World;

const HOST: &str = "orders";
const NAMESPACE: &str = "shop@2";
pub(crate) const QUEUE: &str = "orders";
/// The pause between two calls. With it, all orders of a run fit into one page.
const PAUSE: Duration = Duration::from_millis(40);

/// A client that adds the group, and then enqueues one order after the other.
#[derive(Clone, Default)]
pub struct Orders {
    acknowledged: Arc<AtomicU64>,
    calm: Arc<AtomicBool>,
    done: Arc<AtomicBool>,
}

impl Orders {
    /// Starts the client.
    pub fn start(world: &mut World<'_>) -> Self {
        let (orders, nodes, seed) = (Self::default(), Nodes::of(world, HOST), world.options.seed);
        let client = orders.clone();
        world.add_client(HOST, move || client.clone().run(nodes.clone(), Rng::new(seed).fork(HOST)));
        orders
    }

    async fn run(self, nodes: Nodes, mut rng: Rng) -> turmoil::Result {
        add_group(&nodes, &mut rng).await;
        while !self.are_done() {
            // The last order begins after the faults.
            let is_last = self.calm.load(Relaxed);
            enqueue(&nodes, &mut rng, NAMESPACE, vec![self.acknowledged.load(Relaxed).to_string().into()]).await?;
            self.acknowledged.fetch_add(1, Relaxed);
            self.done.store(is_last, Relaxed);
            pass_async(PAUSE).await;
        }
        Ok(())
    }

    /// The faults are over.
    pub fn calm(&self) {
        self.calm.store(true, Relaxed);
    }

    /// Whether the client has ended.
    pub fn are_done(&self) -> bool {
        self.done.load(Relaxed)
    }

    /// Compares the queue with what was acknowledged. Returns a text for each breach, and the number of orders.
    pub fn check(&self, world: &World<'_>) -> anyhow::Result<(Vec<String>, Counts)> {
        let queue = QueueRef { namespace: NAMESPACE.to_owned(), name: QUEUE.to_owned() };
        let (state, filter) = (MessageState::Ready, Filter::default());
        let peek = Query::Peek { queue, state, after: Bytes::new(), limit: limits::PAGE, filter };
        let mut held = Vec::new();
        if let Answer::Messages(Some(page)) =
            answer(&checks::copy_of(&world.places[0].disk.contents().second_state), &peek)?
        {
            held.extend(page.messages.into_iter().map(|message| message.content.body));
        }
        let count = self.acknowledged.load(Relaxed);
        let is_right = held.iter().cloned().eq((0..count).map(|order| Bytes::from(order.to_string())));
        let wrong = (!is_right).then(|| format!("expected {count} orders in the second group, but it has {held:?}"));
        Ok((wrong.into_iter().collect(), [("orders", count)].into()))
    }
}

/// Asks until the cluster has a second group.
pub(crate) async fn add_group(nodes: &Nodes, rng: &mut Rng) {
    let request = v1::AddRaftGroupRequest { raft_group: 2 };
    let add = |channel| async move { ClusterServiceClient::new(channel).add_raft_group(request).await };
    while nodes.insist(rng, add).await.is_err() {
        pass_async(PAUSE).await;
    }
}

/// Sends one request until it is answered.
pub(crate) async fn enqueue(nodes: &Nodes, rng: &mut Rng, namespace: &str, bodies: Vec<Bytes>) -> Result<(), Status> {
    let request = &v1::EnqueueRequest {
        request_id: request_id(rng),
        namespace: namespace.to_owned(),
        queue: QUEUE.to_owned(),
        messages: bodies.into_iter().map(|body| v1::NewMessage { body, ..Default::default() }).collect(),
        ..Default::default()
    };
    nodes
        .insist(rng, |channel| async move { QueueServiceClient::new(channel).enqueue(request.clone()).await })
        .await
        .map(drop)
}

/// Messages a second that four nodes take from 2,048 callers, which share these namespaces. A sync takes 50 ms however much
/// it writes, and computing takes no time. So the limit is what one group may have in flight. `dir` is for the history.
pub fn carried(namespaces: [&'static str; 2], dir: &Path) -> anyhow::Result<u64> {
    const CONNECTIONS: usize = 16;
    const CALLERS: usize = 128;
    const SECOND: Duration = Duration::from_secs(1);
    let (latency_from_us, latency_to_us, log_retention_bytes) = (200, 1_000, 1 << 30);
    let options = Options { latency_from_us, latency_to_us, log_retention_bytes, skews_ms: [0; 3], ..Options::of(1) };
    let mut world = World::new(options, Trace::new(None)?, Recorder::create(dir, Duration::default)?);
    let until = |world: &mut World<'_>, longest, done: &dyn Fn(&World<'_>) -> bool| {
        world.until(longest, |world| done(world)).map_err(anyhow::Error::msg)
    };
    world.add_place();
    ensure!(until(&mut world, FOUNDED, &is_whole)?, "expected four voters, but {}", positions(&world));
    world.places.iter().for_each(|place| place.disk.set_speed((50_000, 50_000)));
    let (nodes, count) = (Nodes::of(&world, HOST), Arc::new(AtomicU64::new(0)));
    let (leader, counted) = (world.places[world.leader().unwrap_or(0)].name.clone(), count.clone());
    world.add_client(HOST, move || {
        let (nodes, leader, count) = (nodes.clone(), leader.clone(), counted.clone());
        async move {
            add_group(&nodes, &mut Rng::new(1)).await;
            // The new group hands its leadership to the leader of the first.
            pass_async(2 * SECOND).await;
            let connections: Vec<_> = (0..CONNECTIONS).map(|_| nodes.only(&leader)).collect();
            let callers = (0..CONNECTIONS * CALLERS).map(|caller| {
                let (nodes, count) = (&connections[caller % CONNECTIONS], &count);
                async move {
                    let mut rng = Rng::new(1).fork(&caller.to_string());
                    loop {
                        match enqueue(nodes, &mut rng, namespaces[caller % 2], vec![Bytes::new()]).await {
                            Ok(()) => count.fetch_add(1, Relaxed),
                            refused => return refused,
                        };
                    }
                }
            });
            try_join_all(callers).await?;
            Ok(())
        }
    });
    let is_warm = |_: &World<'_>| count.load(Relaxed) > (CONNECTIONS * CALLERS) as u64;
    ensure!(until(&mut world, 2 * FOUNDED, &is_warm)?, "expected answers, but {}", positions(&world));
    let before = count.load(Relaxed);
    until(&mut world, SECOND, &|_| false)?;
    Ok(count.load(Relaxed) - before)
}
