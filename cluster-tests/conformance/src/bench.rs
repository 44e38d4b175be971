//! Messages a second for each SDK, on one node without TLS or a proxy, and what they cost the server and the SDK. Then,
//! on three nodes, how long a send takes when the leader has just been killed.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde_json::json;
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::server::Server;
use ticketrail_poll::pass;
use tokio::runtime::Runtime;

use crate::driver::{Driver, Sdk};
use crate::judge::{Judge, Nodes};

/// The messages in one call, and the calls of one command.
const BATCH: u64 = 100;
const CALLS: u64 = 500;
/// The commands that are measured. One more comes first, for compilers that warm up.
const COMMANDS: u64 = 4;
const BODY_BYTES: usize = 1_024;
/// The handlers of a worker, and the tasks that each send one message at a time.
const CONCURRENCY: usize = 256;
/// The sends of each such task in one command.
const SINGLE_SENDS: u64 = 100;
/// A worker is measured until the queue is empty, or for this long.
const LONGEST: Duration = Duration::from_secs(20);
const LOOK_EVERY: Duration = Duration::from_millis(50);
const KILLS: usize = 10;
/// An SDK avoids a node that it could not reach for this long. After that, it calls the leader directly again.
const AVOIDED: Duration = Duration::from_secs(10);
/// The unit of processor time in `/proc`, which Linux keeps fixed.
const TICK: Duration = Duration::from_millis(10);

/// A moment of a run.
struct Reading {
    at: Instant,
    messages: u64,
    /// The processor time of the server, and of the driver.
    used: [Duration; 2],
}

impl Reading {
    fn take(messages: u64, processes: [u32; 2]) -> anyhow::Result<Self> {
        Ok(Self { at: Instant::now(), messages, used: [used(processes[0])?, used(processes[1])?] })
    }

    /// The cells of a row: messages a second, and microseconds for each in the server and in the driver.
    fn since(&self, first: &Reading) -> String {
        let messages = (self.messages - first.messages) as f64;
        let [server, sdk] = [0, 1].map(|n| (self.used[n] - first.used[n]).as_secs_f64() * 1e6 / messages);
        format!("{:.0} | {server:.0} | {sdk:.0}", messages / (self.at - first.at).as_secs_f64())
    }
}

pub(crate) fn run(sdks: &[Sdk]) -> anyhow::Result<()> {
    println!(
        "One node, bodies of {BODY_BYTES} bytes. Sends: one call of {BATCH} at a time. Worker: {CONCURRENCY} empty handlers. \
         Single sends: {CONCURRENCY} tasks."
    );
    println!("Processor time is in µs for each message.\n");
    println!(
        "| SDK | Sent /s | Server | SDK | Handled /s | Server | SDK | Single sends /s | Server | SDK |\n|---|{}",
        "--:|".repeat(9)
    );
    for sdk in sdks {
        println!("| {} | {} |", sdk.name, measure(sdk).with_context(|| sdk.name.clone())?);
    }
    failover(sdks)
}

/// Kills the leader again and again, and prints how long each SDK's next send has taken. All SDKs meet the same kills.
pub(crate) fn failover(sdks: &[Sdk]) -> anyhow::Result<()> {
    let (dir, mut cluster) = (tempfile::tempdir()?, Cluster::start(&[])?);
    let addresses: Vec<_> = cluster.nodes.iter().map(|node| node.server.url()).collect();
    let drivers = sdks.iter().map(|sdk| Driver::start(sdk, &[], &dir.path().join(&sdk.name)));
    let drivers = drivers.collect::<anyhow::Result<Vec<_>>>()?;
    let send = json!({"do": "send", "queue": "bench", "message": {"body": {"key": "a"}}});
    for driver in &drivers {
        driver.ask(json!({"do": "connect", "addresses": addresses, "namespace": "default"}))?;
    }
    let mut outages = vec![Vec::new(); sdks.len()];
    for kill in 0..KILLS {
        pass(if kill == 0 { Duration::ZERO } else { AVOIDED });
        // The first answer names the leader, and the second call connects to it.
        drivers.iter().chain(&drivers).try_for_each(|driver| driver.ask(send.clone()).map(drop))?;
        let leader = cluster.leader()?.at;
        let killed = Instant::now();
        cluster.node_mut(leader)?.server.kill_9()?;
        std::thread::scope(|scope| {
            let time = |driver: &Driver| driver.ask(send.clone()).map(|_| killed.elapsed());
            let sending: Vec<_> = drivers.iter().map(|driver| scope.spawn(move || time(driver))).collect();
            for (sending, outages) in sending.into_iter().zip(&mut outages) {
                outages.push(sending.join().map_err(|_| anyhow::anyhow!("a thread has panicked"))??);
            }
            anyhow::Ok(())
        })?;
        cluster.restart(leader)?;
    }
    println!("\nThree nodes. Seconds from kill -9 of the leader until a send is confirmed, over {KILLS} kills.\n");
    println!("| SDK | Median | Longest |\n|---|--:|--:|");
    for (sdk, mut outages) in sdks.iter().zip(outages) {
        outages.sort_unstable();
        let [median, longest] = [KILLS / 2, KILLS - 1].map(|at| outages[at].as_secs_f64());
        println!("| {} | {median:.2} | {longest:.2} |", sdk.name);
    }
    Ok(())
}

/// Each SDK gets a new node, so that none pays for the compactions of another.
fn measure(sdk: &Sdk) -> anyhow::Result<String> {
    let dir = tempfile::tempdir()?;
    let mut server = Server::start(dir.path(), &["--ballast-bytes", "0B"])?;
    let nodes = Nodes::plain(&Arc::new(Runtime::new()?), server.url())?;
    let judge = Judge { nodes: &nodes, namespace: "default".to_owned() };
    let driver = Driver::start(sdk, &[], &dir.path().join("stderr"))?;
    let processes = [server.child()?.id(), u32::try_from(driver.pid().as_raw())?];
    driver.ask(json!({"do": "connect", "addresses": [server.url()], "namespace": judge.namespace}))?;

    let message = json!({"body": {"key": "x".repeat(BODY_BYTES - r#"{"key":""}"#.len())}});
    let single = json!({"do": "send", "queue": "single", "message": message});
    let singles = json!({"do": "together", "calls": vec![single; CONCURRENCY], "times": SINGLE_SENDS});
    driver.ask(singles.clone())?;
    let before = Reading::take(judge.stats("single")?.enqueued, processes)?;
    driver.ask(singles)?;
    let singles = Reading::take(judge.stats("single")?.enqueued, processes)?.since(&before);

    let send = json!({"do": "send_many", "queue": "bench", "messages": vec![message; BATCH as usize], "times": CALLS});
    driver.ask(send.clone())?;
    let warm = Reading::take(judge.stats("bench")?.enqueued, processes)?;
    for _ in 0..COMMANDS {
        driver.ask(send.clone())?;
    }
    let sent = Reading::take(judge.stats("bench")?.enqueued, processes)?;

    driver.ask(json!({"do": "work", "queue": "bench", "concurrency": CONCURRENCY, "empty": true}))?;
    let first = judge.until_stats("bench", "a warm worker", |stats| stats.acked >= warm.messages)?;
    let first = Reading::take(first.acked, processes)?;
    let last = loop {
        pass(LOOK_EVERY);
        let last = Reading::take(judge.stats("bench")?.acked, processes)?;
        if last.messages == sent.messages || last.at - first.at > LONGEST {
            break last;
        }
    };
    Ok(format!("{} | {} | {singles}", sent.since(&warm), last.since(&first)))
}

/// The processor time of a process, in user and kernel mode.
fn used(process: u32) -> anyhow::Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The fields after the name, which may have spaces.
    let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
    Ok(TICK * fields.skip(11).take(2).map(str::parse::<u32>).sum::<Result<u32, _>>()?)
}
