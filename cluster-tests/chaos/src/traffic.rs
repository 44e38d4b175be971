//! The load of a drill: clients that record their calls and the answers (load L1), clients that use the SDK and keep their own
//! ledger, and charges at a partner with a limit.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use ticketrail_cluster_tests::charges::{self, Seen};
use ticketrail_cluster_tests::load::{self as sdk, Tally as SdkTally};
use ticketrail_history::Recorder;
use ticketrail_history::format::Kind;
use ticketrail_load::{Dial, Load, Phase, Plan, Tally};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint};

use crate::switch::client_address;
use ticketrail_poll::{DEADLINE, poll};

/// The queue for clients of the SDK.
pub const SDK_QUEUE: &str = "sdk";
/// The timeout for connecting, and how long a connection may be silent before it is closed.
const CONNECT: Duration = Duration::from_secs(1);
const SILENT: Duration = Duration::from_secs(2);
/// How long it may take to finish every message after the last one is sent. This includes expired leases and retries.
const DRAINED: Duration = Duration::from_secs(90);

/// The parts of the load.
#[derive(Debug, Clone)]
pub struct Mixed {
    /// The clients that record their calls.
    pub recorded: Plan,
    /// The clients that use the SDK. Their queue is [`SDK_QUEUE`].
    pub sdk: sdk::Plan,
}

/// The usual load. Its rate leaves processor time for the nodes. In the short form, leases are short too, because a
/// worker that never settles delays the end.
pub fn usual(short: bool) -> Mixed {
    let lease = Duration::from_secs(if short { 2 } else { 5 });
    let recorded = Plan { producers: 8, rate: Some(120.0), workers: 10, lease, ..Plan::default() };
    let sdk = sdk::Plan {
        callers: 3,
        streamers: 1,
        per_second: Some(60),
        consumers: 1,
        receivers: 1,
        body: 512,
        ..sdk::Plan::of(SDK_QUEUE)
    };
    Mixed { recorded, sdk }
}

/// The running load.
pub struct Traffic {
    recorded: Load,
    clients: Vec<JoinHandle<()>>,
    sdk: sdk::Load,
    charges: charges::Load,
    runtime: Runtime,
}

/// The results of the load.
#[derive(Debug)]
pub struct Sum {
    /// The results of the SDK's clients.
    pub sdk: SdkTally,
    /// What the clients of the charges saw.
    pub charges: Seen,
    /// Successful calls of the recording clients, of all kinds.
    pub ok: u64,
    /// Calls that certainly had no effect.
    pub failed: u64,
    /// Calls with an unknown outcome.
    pub unknown: u64,
    /// The same counts as text, by kind, with other observations.
    pub text: String,
}

impl Traffic {
    /// Starts the clients. Each recording client calls from its own address.
    ///
    /// # Errors
    /// If an address is not valid, or if the cluster does not take what the clients need.
    pub fn start(addresses: Vec<String>, load: Mixed, recorder: Recorder, seed: u64) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
        let endpoints = addresses.iter().map(|address| Ok(Endpoint::from_shared(address.clone())?));
        let endpoints = endpoints.collect::<anyhow::Result<Vec<_>>>()?;
        let nodes = endpoints.len();
        let dial: Dial = Arc::new(move |client, node| channel(&endpoints, client, node));
        let entered = runtime.enter();
        let (recorded, clients) = Load::new(&load.recorded, nodes, dial, recorder, seed);
        let clients = clients.into_iter().map(|client| runtime.spawn(client.run)).collect();
        drop(entered);
        let sdk = sdk::Load::start(&addresses, load.sdk)?;
        let charges = charges::Load::start(&addresses)?;
        Ok(Self { recorded, clients, sdk, charges, runtime })
    }

    /// How many calls that enqueue messages have succeeded so far.
    pub fn acknowledged(&self) -> u64 {
        self.recorded.tally().of(Kind::Enqueue).ok
    }

    /// Waits until the recording clients have this many more acknowledged messages, and the SDK's clients some.
    ///
    /// # Errors
    /// If that takes too long.
    pub fn until_more(&self, more: u64) -> anyhow::Result<()> {
        let wanted = self.acknowledged() + more;
        poll(DEADLINE, || Ok((self.acknowledged() >= wanted).then_some(()))).with_context(|| {
            let (is, calls) = (self.acknowledged(), self.recorded.tally().calls());
            format!("wait until {wanted} enqueues are acknowledged, of which there are {is}; all calls: {calls:?}")
        })
    }

    /// The same for the clients of the SDK.
    ///
    /// # Errors
    /// If that takes too long.
    pub fn until_more_by_sdk(&self, more: u64) -> anyhow::Result<()> {
        self.sdk.until_more(more)
    }

    /// The longest times between two acknowledged enqueues since the last call of this function: of the recording
    /// clients, and of the SDK's clients. The time since the last enqueue counts too.
    pub fn longest_gaps(&self) -> (Duration, Duration) {
        let _entered = self.runtime.enter();
        (self.recorded.writes().take(), self.sdk.longest_gap())
    }

    /// The counts of the recording clients so far.
    pub fn tally(&self) -> &Tally {
        self.recorded.tally()
    }

    /// Operations acknowledged so far, for all clients.
    pub fn operations(&self) -> u64 {
        let recorded: u64 = self.recorded.tally().calls().values().map(|count| count.ok).sum();
        recorded + self.sdk.acknowledged()
    }

    /// Stops the producers, waits until every message is finished, and ends all clients.
    ///
    /// # Errors
    /// If a message or a charge is left, or if a client of the SDK got a wrong answer.
    pub fn drain(self) -> anyhow::Result<Sum> {
        let Self { recorded, clients, sdk, charges, runtime } = self;
        recorded.set(Phase::Drain);
        let charges = charges.finish()?;
        let told = sdk.finish()?;
        poll(DRAINED, || Ok(recorded.is_drained().then_some(()))).with_context(|| {
            format!("wait until each message is finished; all seen: {:?}", recorded.tally().all_seen())
        })?;
        recorded.set(Phase::Stop);
        runtime.block_on(async {
            for client in clients {
                tokio::time::timeout(DRAINED, client).await.context("wait until a client ends")??;
            }
            Ok::<_, anyhow::Error>(())
        })?;
        let calls = recorded.tally().calls();
        let sum = |part: fn(&ticketrail_load::Count) -> u64| calls.values().map(part).sum();
        let by_kind: Vec<String> = calls.iter().map(|(kind, count)| format!("{} {}", kind.name(), count.ok)).collect();
        let seen = recorded.tally().all_seen();
        let seen: Vec<String> = seen.iter().map(|(what, times)| format!("{what} {times}")).collect();
        Ok(Sum {
            sdk: told,
            charges,
            ok: sum(|count| count.ok),
            failed: sum(|count| count.failed),
            unknown: sum(|count| count.unknown),
            text: format!("{}; {}", by_kind.join(", "), seen.join(", ")),
        })
    }
}

/// The connection from a client to a node.
pub(crate) fn channel(endpoints: &[Endpoint], client: u32, node: usize) -> Channel {
    let from = client_address(usize::try_from(client).unwrap_or(0));
    // There is an endpoint for each node of the load.
    let endpoint = endpoints.get(node).cloned().unwrap_or_else(|| Endpoint::from_static("http://127.0.0.1:1"));
    endpoint
        .local_address(Some(from.into()))
        .connect_timeout(CONNECT)
        .http2_keep_alive_interval(SILENT)
        .keep_alive_timeout(SILENT)
        .keep_alive_while_idle(true)
        .tcp_nodelay(true)
        .connect_lazy()
}
