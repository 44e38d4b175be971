//! A schedule that runs every second, and the check that it has had each run once.

use std::time::SystemTime;

use anyhow::{Context as _, ensure};
use ticketrail_client::{Client, DependencySettings, Overlap, Pause};
use ticketrail_poll::DEADLINE;
use tokio::runtime::Runtime;

/// The name of the schedule, of its queue and of their namespace.
const NAME: &str = "ticker";
/// More runs than any outage of the drill misses.
const CATCH_UP: u32 = 100;

/// The running schedule.
pub(super) struct Ticker {
    client: Client,
    first: SystemTime,
    runtime: Runtime,
}

impl Ticker {
    pub(super) fn start(addresses: &[String]) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let (client, first) = runtime.block_on(async {
            let client = Client::builder().addresses(addresses).timeout(DEADLINE).connect()?.in_namespace(NAME);
            // The history's model knows no schedules. It leaves out a namespace that has a dependency.
            client.dependency(NAME).put(DependencySettings::default()).await?;
            let put = client.schedule(NAME).put("* * * * * *").overlap(Overlap::Allow).catch_up(CATCH_UP);
            let first = put.enqueue(NAME, "tick").await?.next_runs.first().copied().context("expected a first run")?;
            Ok::<_, anyhow::Error>((client, first))
        })?;
        Ok(Self { client, first, runtime })
    }

    /// Ends the schedule, and returns the number of its runs.
    pub(super) fn finish(self) -> anyhow::Result<u64> {
        let Self { client, first, runtime } = self;
        runtime.block_on(async {
            let schedule = client.schedule(NAME);
            schedule.pause(Pause { reason: "the drill is over".to_owned(), ..Pause::default() }).await?;
            let info = schedule.get(0).await?;
            let last = info.runs.iter().map(|run| run.planned_at).max().context("expected a run")?;
            let planned = last.duration_since(first)?.as_secs() + 1;
            let enqueued = client.admin().queue(NAME).await?.stats.enqueued;
            let found = (info.started, enqueued, info.skipped, info.missed);
            ensure!(
                found == (planned, planned, 0, 0),
                "expected {planned} runs with a message each, but (started, enqueued, skipped, missed) is {found:?}"
            );
            client.close().await;
            Ok(planned)
        })
    }
}
