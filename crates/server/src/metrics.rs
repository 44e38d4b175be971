//! The `/metrics` page. All values are read when the page is requested.
//!
//! - `queues`: messages and counters of each queue, from the leader only, and refusals, from each node;
//! - `dependencies`: their breakers and leases, from the leader only;
//! - `sagas`: how many are on their way, finished or stuck, from the leader only;
//! - `schedules`: their runs, from the leader only;
//! - `topics`: the events that they keep, from the leader only;
//! - `durations`: how long messages and sagas took, from each node that has led;
//! - `members`: which of them are alive and how far they are behind, from the leader only;
//! - `raft`: the node's role, its log, and what waits for the log;
//! - `log_sync`: the synced writes of the log;
//! - `calls`: gRPC calls by method and code;
//! - `quotas`: what quotas of the access file have refused;
//! - `traces`: spans for the collector, if there is one;
//! - `connections`: connections of each port, and why they were closed;
//! - `certificates`: when they expire;
//! - `files`: whether what was changed in them counts;
//! - `machine`: this process and its disk;
//! - `page`: the text format.

pub(crate) mod calls;
pub(crate) mod certificates;
mod connections;
mod dependencies;
mod durations;
mod files;
mod issuers;
mod keys;
mod log_sync;
mod machine;
mod members;
mod page;
mod queues;
mod quotas;
mod raft;
#[cfg(test)]
mod reference;
mod sagas;
mod schedules;
mod topics;
mod traces;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use ticketrail_api::Access;

pub(crate) use self::page::CONTENT_TYPE;

use self::calls::Calls;
use self::certificates::Certificates;
use self::page::Family;
use self::queues::Queues;
use crate::connections::Ports;
use crate::phase::Phase;
use crate::reload::Files;
use crate::run::Guards;

/// The sources of all metrics.
pub(crate) struct Metrics {
    calls: Arc<Calls>,
    ports: Ports,
    access: Option<Access>,
    files: Files,
    certificates: Certificates,
    queues: Queues,
    data_dir: PathBuf,
    disk_low_bytes: u64,
}

impl Metrics {
    /// For a server with its data in `data_dir`. It refuses enqueues while less than `disk_low_bytes` are free.
    pub(crate) fn new(
        calls: Arc<Calls>,
        ports: Ports,
        guards: &Guards,
        certificates: Certificates,
        data_dir: PathBuf,
        disk_low_bytes: u64,
    ) -> Self {
        let (access, files) = (guards.access.clone(), guards.files.clone());
        Self { calls, ports, access, files, certificates, queues: Queues::default(), data_dir, disk_low_bytes }
    }

    /// The page with the current values.
    pub(crate) async fn page(&self, phase: &Phase) -> anyhow::Result<String> {
        let mut families = vec![build()];
        if let Some(running) = phase.running() {
            let status = running.node.status();
            if status.leading {
                // The queues and sagas of a sealed cluster are its successor's. Here they only age, and would raise alerts.
                if !running.node.is_all_sealed() {
                    families.extend(self.queues.families(&running.node, status.uptime_ms).await?);
                }
                families.extend(members::families(&running.node.cluster()));
            }
            let node = running.node.clone();
            let durations = tokio::task::spawn_blocking(move || node.durations()).await;
            families.extend(durations::families(durations.context("read the histograms of messages and sagas")?));
            families.push(queues::refusals(running.node.refusals()));
            families.extend(raft::families(&status, &running.node.statuses()));
            families.extend(log_sync::families(&running.syncs));
        }
        families.extend(self.calls.families());
        families.extend(self.access.as_ref().map(|access| quotas::refusals(access.refusals())));
        families.extend(self.access.iter().flat_map(|access| issuers::families(&access.key_fetches())));
        families.extend(self.calls.spans().map(traces::family));
        families.extend(connections::families(&self.ports));
        families.push(self.certificates.family());
        families.push(files::family(&self.files));
        let (dir, low) = (self.data_dir.clone(), self.disk_low_bytes);
        let machine = tokio::task::spawn_blocking(move || machine::families(&dir, low)).await;
        families.extend(machine.context("look at this process and its disk")?);
        page::write(families).context("expected to write the metrics, but a figure has no text")
    }
}

fn build() -> Family {
    let version = vec![("version", env!("CARGO_PKG_VERSION").to_owned())];
    Family::info("ticketrail_build", "The program's version.", version)
}
