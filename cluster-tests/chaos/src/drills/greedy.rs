//! Drill 47: greedy clients ask the leader for several times its memory.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::future::{BoxFuture, try_join_all};
use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt as _, StreamExt as _};
use ticketrail_client::QueueConfig;
use ticketrail_cluster_tests::load;
use ticketrail_proto::v1::queue_service_client::QueueServiceClient;
use ticketrail_proto::v1::{ConsumeRequest, ConsumeStart, EnqueueRequest, NewMessage, ProduceRequest, ReceiveRequest};
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use crate::cgroup::Cgroup;
use crate::scene::Scene;
use crate::traffic::usual;
use crate::world::USUAL;

use super::Drill;

pub(super) const DRILL: Drill = Drill {
    number: 47,
    name: "greedy",
    broken: "Each node has 1 GiB, as in the chart. Clients keep idle streams after large requests, open 60,000 long polls, leave replies \
             unread, flood streams, and send 900 MiB of requests at once.",
    holds: "They are refused or cut off, no node is killed for its memory, and the usual load is served afterwards.",
    tools: &[],
    setup: USUAL,
    run,
};

const CAP_MIB: u64 = 1_024;
const FAULT: &str = "greedy clients";
/// Has large messages, and is full.
const LARGE: &str = "large";
const LARGE_MESSAGES: u64 = 600;
const LARGE_BYTES: usize = 1 << 20;
/// Has no messages.
const EMPTY: &str = "empty";
/// How long each kind of greed has before the next one is added.
const EACH: Duration = Duration::from_secs(10);

/// A call. It ends if it is refused or answered.
type Call = BoxFuture<'static, Result<(), Status>>;

/// A kind of greed: so many calls on each of so many connections.
struct Greed {
    name: &'static str,
    connections: usize,
    calls: usize,
    call: fn(QueueServiceClient<Channel>) -> Call,
}

const ALL: [Greed; 5] = [
    Greed { name: "idle streams with large buffers", connections: 100, calls: 4, call: idle_after_large },
    Greed { name: "long polls", connections: 60, calls: 1_000, call: poll },
    Greed { name: "unread replies", connections: 150, calls: 4, call: leave_unread },
    Greed { name: "flooded streams", connections: 150, calls: 4, call: flood },
    Greed { name: "large requests", connections: 100, calls: 3, call: send_large },
];

fn run(scene: &mut Scene) -> anyhow::Result<()> {
    let groups = (0..3).map(|at| start_capped(scene, at)).collect::<anyhow::Result<Vec<_>>>()?;
    scene.start()?;
    let addresses = scene.world.cluster.addresses();
    let (runtime, client) = load::connect(&addresses)?;
    runtime.block_on(async {
        client.admin().create_queue_with(EMPTY, QueueConfig::default()).await?;
        client.admin().create_queue_with(LARGE, QueueConfig::default().max_depth(LARGE_MESSAGES)).await?;
        for _ in 0..LARGE_MESSAGES {
            client.queue(LARGE).send(vec![7; LARGE_BYTES]).await?;
        }
        anyhow::Ok(())
    })?;
    let leader = scene.load_with(usual(scene.options.short))?.at;
    let (name, endpoint) = (scene.world.name(leader).to_owned(), Endpoint::from_shared(addresses[leader].clone())?);
    scene.nemesis.begin(FAULT, &name, &format!("memory.limit_in_bytes {CAP_MIB} MiB"));
    let (mut calls, mut peak_mib) = (FuturesUnordered::new(), 0);
    for greed in ALL {
        let mut refused = 0;
        let pressed = runtime.block_on(async {
            for channel in try_join_all((0..greed.connections).map(|_| endpoint.connect())).await? {
                calls.extend((0..greed.calls).map(|_| (greed.call)(QueueServiceClient::new(channel.clone()))));
            }
            let begun = Instant::now();
            while begun.elapsed() < EACH {
                let count = async {
                    while let Some(ended) = calls.next().await {
                        refused += u64::from(ended.is_err_and(|status| status.code() == Code::ResourceExhausted));
                    }
                    std::future::pending::<()>().await;
                };
                // It never ends, so this is the pause between two looks at the memory.
                let _ = timeout(Duration::from_millis(100), count).await;
                peak_mib = peak_mib.max(scene.world.cluster.node_mut(leader)?.anonymous_mib()?);
            }
            anyhow::Ok(())
        });
        none_is_killed(&groups).and(pressed).with_context(|| format!("add {}", greed.name))?;
        scene.nemesis.effect(
            FAULT,
            &name,
            &format!("with {}, {refused} refusals and {peak_mib} MiB", greed.name),
            refused,
        );
        scene.say(format!("with {}: {refused} refusals, and at most {peak_mib} MiB", greed.name));
    }
    drop(calls);
    // No worker acks the messages of this queue, and the final check expects all queues to be empty.
    runtime.block_on(client.admin().delete_queue(LARGE))?;
    drop((client, runtime));
    scene.nemesis.end(FAULT, &name, "gone");
    scene.nemesis.demand(FAULT, 1)?;
    scene.note(format!("{peak_mib} MiB at most"));
    scene.forget_outage()?;
    scene.finish()?;
    none_is_killed(&groups)
}

/// Starts a node in a control group of its own.
fn start_capped(scene: &mut Scene, at: usize) -> anyhow::Result<Cgroup> {
    let group = Cgroup::make("memory", &scene.options.run, scene.world.name(at))?;
    group.set("memory.limit_in_bytes", &(CAP_MIB << 20).to_string())?;
    scene.world.cluster.spawn(at)?;
    group.hold(scene.world.cluster.node_mut(at)?.server.child()?.id())?;
    Ok(group)
}

fn none_is_killed(groups: &[Cgroup]) -> anyhow::Result<()> {
    for group in groups {
        let killed = group.number("memory.oom_control", Some("oom_kill"))?;
        ensure!(killed == 0, "expected each node to stay below {CAP_MIB} MiB, but one was killed for its memory");
    }
    Ok(())
}

fn poll(mut client: QueueServiceClient<Channel>) -> Call {
    let wait = Duration::from_secs(60).try_into().ok();
    let request = ReceiveRequest { queue: EMPTY.into(), wait, ..ReceiveRequest::default() };
    async move { client.receive(request).await.map(drop) }.boxed()
}

fn leave_unread(mut client: QueueServiceClient<Channel>) -> Call {
    let start = Some(ConsumeStart { queue: LARGE.into(), ..ConsumeStart::default() });
    let request = ConsumeRequest { start, add_credits: 10_000, ..ConsumeRequest::default() };
    async move { hold(client.consume(stream::iter([request]).chain(stream::pending())).await?).await }.boxed()
}

fn flood(mut client: QueueServiceClient<Channel>) -> Call {
    let request =
        ProduceRequest { queue: LARGE.into(), messages: vec![message(64 << 10)], ..ProduceRequest::default() };
    async move { hold(client.produce(stream::repeat(request).take(1_000).chain(stream::pending())).await?).await }
        .boxed()
}

fn idle_after_large(mut client: QueueServiceClient<Channel>) -> Call {
    static TURNS: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(4);
    let request =
        ProduceRequest { queue: LARGE.into(), messages: vec![message(LARGE_BYTES); 3], ..ProduceRequest::default() };
    async move {
        // A few at a time, so that none is refused for the others.
        let turn = TURNS.acquire().await;
        let mut replies = client.produce(stream::iter([request]).chain(stream::pending())).await?.into_inner();
        replies.message().await?;
        drop(turn);
        hold(replies).await
    }
    .boxed()
}

fn send_large(mut client: QueueServiceClient<Channel>) -> Call {
    let request =
        EnqueueRequest { queue: LARGE.into(), messages: vec![message(LARGE_BYTES); 3], ..EnqueueRequest::default() };
    async move { client.enqueue(request).await.map(drop) }.boxed()
}

fn message(bytes: usize) -> NewMessage {
    NewMessage { body: vec![7; bytes].into(), ..NewMessage::default() }
}

/// Keeps a stream open, and reads nothing.
async fn hold<T>(_replies: T) -> Result<(), Status> {
    std::future::pending().await
}
