//! One write after the other to each Raft group, with the time of each acknowledgement.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use parking_lot::Mutex;
use ticketrail_core::command::QueueRef;
use ticketrail_core::{Answer, Query, answer};
use ticketrail_poll::pass_async;
use ticketrail_storage::state::StateStore as _;
use tonic::Status;

use super::Judge;
use super::replica::States;
use crate::nodes::Nodes;
use crate::raft_groups::{QUEUE, add_group, enqueue};
use crate::rng::Rng;
use crate::world::World;

const HOST: &str = "probe";
/// One in each Raft group.
const NAMESPACES: [&str; 2] = ["probe", "probe@2"];
const PAUSE: Duration = Duration::from_millis(40);

/// For each Raft group, the times of its acknowledgements. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Probe(Arc<[Mutex<Vec<u64>>; 2]>);

impl Probe {
    pub(super) fn start(world: &mut World<'_>, judge: &Judge) -> Self {
        let (probe, nodes, judge) = (Self::default(), Nodes::of(world, HOST), judge.clone());
        let (shared, rng) = (probe.clone(), Rng::new(world.options.seed).fork(HOST));
        let groups = if world.options.second_group { 2 } else { 1 };
        world.add_client(HOST, move || {
            let writers =
                (0..groups).map(|at| shared.clone().write(at, nodes.clone(), judge.clone(), rng.fork(NAMESPACES[at])));
            let all = try_join_all(writers);
            async move { Ok(all.await.map(drop)?) }
        });
        probe
    }

    async fn write(self, at: usize, nodes: Nodes, judge: Judge, mut rng: Rng) -> Result<(), Status> {
        if at > 0 {
            // Before the first base, or after it.
            pass_async(rng.millis(0, 6_000)).await;
            add_group(&nodes, &mut rng).await;
        }
        loop {
            enqueue(&nodes, &mut rng, NAMESPACES[at], vec![Bytes::new()]).await?;
            self.0[at].lock().push(judge.now_ms());
            pass_async(PAUSE).await;
        }
    }

    /// How many of the writes that were acknowledged before `until_ms` are not in `states`.
    pub(super) fn missing(&self, states: &States, until_ms: u64) -> Result<u64, String> {
        let mut missing = 0;
        for ((group, namespace), times) in (1..).zip(NAMESPACES).zip(self.0.iter()) {
            let query = Query::Queue(QueueRef { namespace: namespace.to_owned(), name: QUEUE.to_owned() });
            let found = states.of(group).read(|view| answer(view, &query)).map_err(|fault| fault.to_string())?;
            let held = if let Answer::Queue(Some(queue)) = found { queue.stats.depth() } else { 0 };
            missing += (times.lock().partition_point(|at| *at < until_ms) as u64).saturating_sub(held);
        }
        Ok(missing)
    }
}
