//! `rail backup restore`, and what `rail backup verify` can say of the state in a backup.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;
use ticketrail_server::backup::{self, BackupError, PauseAll, SavedCluster, SavedFile};

use super::manifest::{Manifest, state_dir};
use super::{Contents, verified as undamaged};
use crate::exit::{Exit, Failure};
use crate::output::{self, Card, Format};

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The directory of the backup; it is not modified
    dir: PathBuf,
    /// The data directory to restore into; must be new or empty
    #[arg(long, env = "TICKETRAIL_DATA_DIR", value_name = "DIR")]
    data_dir: PathBuf,
    /// Pause all queues and schedules, so that nothing is delivered and nothing expires before you resume them; use this if the
    /// original cluster is still running
    #[arg(long)]
    paused: bool,
}

/// The result of a restore.
#[derive(Debug, Serialize)]
struct RestoredCard {
    cluster_id: String,
    restored_from: String,
    node_id: u64,
    data_dir: PathBuf,
    queues: u64,
    messages: u64,
    paused: bool,
}

impl Card for RestoredCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        vec![
            ("cluster", self.cluster_id.clone()),
            ("restored from", self.restored_from.clone()),
            ("only voter", self.node_id.to_string()),
            ("data directory", self.data_dir.display().to_string()),
            ("queues", if self.paused { format!("{}, all paused", self.queues) } else { self.queues.to_string() }),
            ("messages", self.messages.to_string()),
        ]
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        let what = error.to_string();
        match error {
            BackupError::Unreadable(_) => Failure::new(
                Exit::Failed,
                what,
                "take another backup, or read it with the version of rail that made it",
            ),
            BackupError::Taken(_) => Failure::new(Exit::Conflict, what, "name a new directory with --data-dir"),
            BackupError::Failed(_) => Failure::plain(Exit::Failed, what),
        }
    }
}

pub(super) fn run(args: RestoreArgs, format: Format) -> Result<Exit, Failure> {
    let RestoreArgs { dir, data_dir, paused } = args;
    let (manifest, saved) = verified(&dir)?;
    let Contents { queues, messages } = contents(&manifest, &dir, &saved)?;
    drop(saved);
    let files: Vec<_> =
        manifest.files.iter().map(|file| SavedFile { name: file.name.clone(), size: file.size }).collect();
    let pause = paused.then(|| PauseAll {
        reason: format!("restored from a backup of {}", manifest.cluster_time),
        author: "rail backup restore".to_owned(),
    });
    let restored = backup::restore(&state_dir(&dir), &files, &data_dir, pause)?;
    output::say(
        "start a node with this data directory, and wait until it serves; then start the others with empty data directories",
    );
    let card = RestoredCard {
        cluster_id: restored.cluster_id,
        restored_from: manifest.cluster_id,
        node_id: restored.node,
        data_dir,
        queues,
        messages,
        paused,
    };
    output::card(format, &card)?;
    Ok(Exit::Ok)
}

/// The manifest of a backup whose files are undamaged, and its state.
pub(super) fn verified(dir: &Path) -> Result<(Manifest, SavedCluster), Failure> {
    let manifest = undamaged(dir)?;
    let saved = SavedCluster::open(&state_dir(dir))?;
    Ok((manifest, saved))
}

/// What the state holds, if it is the one that the manifest describes.
pub(super) fn contents(manifest: &Manifest, dir: &Path, saved: &SavedCluster) -> Result<Contents, Failure> {
    let found = saved.contents()?;
    let last = found.last.map(|last| (last.term, last.index));
    if last != Some((manifest.term, manifest.index)) {
        let what = format!(
            "expected the state in {} to end at entry {} of term {}, but it ends at {last:?}",
            dir.display(),
            manifest.index,
            manifest.term
        );
        return Err(Failure::new(Exit::Failed, what, "take another backup"));
    }
    Ok(Contents { queues: found.queues, messages: found.messages })
}
