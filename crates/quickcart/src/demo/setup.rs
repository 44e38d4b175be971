//! What an operator does before the first order: the settings of the queues, and the definition of the saga.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use ticketrail_client::{Client, QueueConfig};

use crate::stores;

/// How long a worker has an order until another one may get it.
const LEASE: Duration = Duration::from_secs(5);
/// The longest time between two attempts. The default of ten minutes would take longer than the demo.
const BACKOFF_CAP: Duration = Duration::from_secs(3);
/// The definition of the saga.
pub(super) const DEFINITION: &str = include_str!("../../quickcart-order.yaml");

/// Sets the defaults of all queues, and the limit of each store.
pub(super) async fn queues(client: &Client) -> anyhow::Result<()> {
    let settings = QueueConfig::default().lease(LEASE).backoff_cap(BACKOFF_CAP);
    client.admin().set_namespace("default", settings, true).await.context("setting the defaults of queues")?;
    stores::limit(client).await.context("limiting each store")
}

/// Writes a definition to a file in `dir`, and stores it with the program `rail`.
pub(super) async fn define(rail: &Path, dir: &Path, addresses: &[String], definition: &str) -> anyhow::Result<()> {
    let file = dir.join("quickcart-order.yaml");
    std::fs::write(&file, definition)?;
    let mut apply = tokio::process::Command::new(rail);
    apply.args(["saga", "apply"]).arg(&file).arg("--address").arg(addresses.join(","));
    let applied = apply.kill_on_drop(true).output().await.context("starting `rail saga apply`")?;
    let said = String::from_utf8_lossy(&applied.stderr);
    ensure!(applied.status.success(), "expected to store the definition of the saga, but {}", said.trim_end());
    Ok(())
}
