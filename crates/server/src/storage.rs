//! The data directory and its disk.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use nix::sys::statvfs::statvfs;
use ticketrail_storage::dir::{DataDir, Store};
use ticketrail_storage::disk::{DiskGuard, DiskOptions};

use crate::config::{Config, DISK_SLACK};

/// How often free space is checked. Below the low mark, a burst at disk speed must not fill the disk between two checks.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Opens the data directory and locks it for this process. Blocks.
pub(crate) fn lock(config: &Config) -> anyhow::Result<DataDir> {
    let dir = DataDir::open(&config.data_dir)?;
    crate::standby::refuse_unfinished(&dir)?;
    Ok(dir)
}

/// Opens the stores in a directory that has an identity. Blocks.
pub(crate) fn open(config: &Config, dir: DataDir) -> anyhow::Result<Store> {
    Ok(dir.open_store(DiskOptions {
        low: config.disk_low_bytes.0,
        critical: config.disk_critical_bytes.0,
        slack: DISK_SLACK.0,
        ballast: config.ballast_bytes.0,
    })?)
}

/// Checks the free space regularly, for ever.
pub(crate) async fn watch(disk: Arc<DiskGuard>) {
    let mut every = tokio::time::interval(LOOK_EVERY);
    every.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        every.tick().await;
        let disk = disk.clone();
        match tokio::task::spawn_blocking(move || disk.check()).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::warn!(%error, "expected to look at the disk's free space, but cannot"),
            // The task did not run, because the runtime is ending.
            Err(_) => return,
        }
    }
}

/// The free space of the disk under `dir`, for the status of the node.
pub(crate) fn figures(dir: &Path, low_watermark_bytes: u64) -> Option<ticketrail_api::Disk> {
    let stat = statvfs(dir).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(stat.fragment_size());
    Some(ticketrail_api::Disk {
        free_bytes: bytes(stat.blocks_available()),
        total_bytes: bytes(stat.blocks()),
        low_watermark_bytes,
    })
}

/// A file that tells other programs that the server is ready, and its address. It is removed when the server ends.
pub(crate) struct ReadyFile(Option<PathBuf>);

impl ReadyFile {
    /// Prepares the file at `path`, and removes an old one. Empty: no file.
    pub(crate) fn prepare(path: &Path) -> Self {
        let file = Self((!path.as_os_str().is_empty()).then(|| path.to_path_buf()));
        file.remove();
        file
    }

    /// Writes `text` atomically.
    pub(crate) fn write(&self, text: &str) -> anyhow::Result<()> {
        let Some(path) = &self.0 else { return Ok(()) };
        let mut name = path.as_os_str().to_owned();
        name.push(".tmp");
        // Other users may wait for this server, so everyone can read the file.
        let open_to_all = std::fs::Permissions::from_mode(0o644);
        std::fs::write(&name, text)
            .and_then(|()| std::fs::set_permissions(&name, open_to_all))
            .and_then(|()| std::fs::rename(&name, path))
            .with_context(|| format!("expected to write the ready file {}, but cannot", path.display()))
    }

    /// Removes the file, because the server does not serve any more.
    pub(crate) fn remove(&self) {
        if let Some(path) = &self.0 {
            // The file may not exist.
            let _ = std::fs::remove_file(path);
        }
    }
}

impl Drop for ReadyFile {
    fn drop(&mut self) {
        self.remove();
    }
}
