//! `rail backup create`: writes what a node sends into a new directory.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use sha2::{Digest as _, Sha256};
use ticketrail_client::{Backup, BackupChunk, BackupInfo};

use super::manifest::{Manifest, SavedFile, state_dir};
use super::{BackupCard, Progress};
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format, hex, timestamp};

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    connection: Connection,
    /// The new directory for the backup; only you can read it
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Take the state of the node as it is, without asking the leader; for a cluster without a majority
    #[arg(long)]
    stale_ok: bool,
}

pub(crate) async fn run(args: CreateArgs, format: Format) -> Result<Exit, Failure> {
    let dir = &args.to;
    if dir.symlink_metadata().is_ok() {
        return Err(exists(dir));
    }
    let backup = args.connection.client()?.admin().back_up(args.stale_ok).await?;
    if let Err(error) = fs::DirBuilder::new().mode(0o700).create(dir) {
        if error.kind() == io::ErrorKind::AlreadyExists {
            return Err(exists(dir));
        }
        return Err(Failure::plain(Exit::Failed, format!("expected to create {}, but {error}", dir.display())));
    }
    let written = write(dir, backup).await;
    if written.is_err() {
        // This command has made the directory. After a kill it stays, without a manifest.
        let _ = fs::remove_dir_all(dir);
    }
    output::card(format, &BackupCard::new(dir, &written?, None))?;
    Ok(Exit::Ok)
}

fn exists(dir: &Path) -> Failure {
    let what = format!("expected to make the directory {}, but it exists", dir.display());
    Failure::new(Exit::Conflict, what, "use a new directory for each backup, such as --to backup-$(date +%F-%H%M)")
}

/// Writes all files and then the manifest.
async fn write(dir: &Path, mut backup: Backup) -> Result<Manifest, Failure> {
    let BackupInfo { cluster_id, node_id, version, term, index, cluster_time, files } = backup.info().clone();
    let state = state_dir(dir);
    fs::create_dir(&state)?;
    let mut progress = Progress::new("copied", files.iter().fold(0, |bytes, file| bytes.saturating_add(file.size)));
    let mut saved = Vec::with_capacity(files.len());
    let mut next = backup.next().await?;
    for (number, expected) in files.iter().enumerate() {
        let (mut file, mut hasher, mut size) = (File::create_new(state.join(&expected.name))?, Sha256::new(), 0);
        while let Some(BackupChunk { data, .. }) = next.take_if(|chunk| chunk.file == number) {
            file.write_all(&data)?;
            hasher.update(&data);
            size += data.len() as u64;
            progress.add(data.len() as u64);
            next = backup.next().await?;
        }
        file.sync_all()?;
        saved.push(SavedFile { name: expected.name.clone(), size, sha256: hex(&hasher.finalize()) });
    }
    File::open(&state)?.sync_all()?;
    let cluster_time = timestamp(cluster_time);
    let manifest = Manifest { cluster_id, node_id, version, term, index, cluster_time, files: saved };
    manifest.write(dir)?;
    // The name of the backup itself must survive a crash, too.
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(parent)?.sync_all()?;
    Ok(manifest)
}
