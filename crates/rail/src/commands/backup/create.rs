//! `rail backup create`: writes what a node sends into a new directory, or to object storage.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use sha2::{Digest as _, Sha256};
use ticketrail_archive::manifest::Manifest;
use ticketrail_archive::{Error, Location, backup};
use ticketrail_client::{Backup, BackupChunk};

use super::directory::{self, state_dir};
use super::{BackupCard, Progress};
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format};
use crate::store::Access;

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    connection: Connection,
    /// The new directory for the backup, which only you can read; or s3://BUCKET/PREFIX
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    #[command(flatten)]
    access: Access,
    /// Take the state of the node as it is, without asking the leader; for a cluster without a majority
    #[arg(long)]
    stale_ok: bool,
}

pub(crate) async fn run(args: CreateArgs, format: Format) -> Result<Exit, Failure> {
    let location = Location::parse(&args.to)?;
    let Location::Folder(dir) = &location else {
        let (store, admin, mut progress) = (args.access.open(&location)?, args.connection.client()?.admin(), None);
        let count = |bytes, all| progress.get_or_insert_with(|| Progress::new("copied", all)).add(bytes);
        let written = backup::create(&store, &admin, args.stale_ok, count).await;
        drop(progress);
        let manifest =
            written.map_err(|error| if let Error::Conflict(_) = error { exists(&args.to) } else { error.into() })?;
        output::card(format, &BackupCard::new(&args.to, &manifest, None))?;
        return Ok(Exit::Ok);
    };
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
    let mut manifest = Manifest::of(backup.info());
    let state = state_dir(dir);
    fs::create_dir(&state)?;
    let mut progress = Progress::new("copied", manifest.bytes());
    let mut next = backup.next().await?;
    for (number, saved) in manifest.files.iter_mut().enumerate() {
        let (mut file, mut hasher) = (File::create_new(state.join(&saved.name))?, Sha256::new());
        while let Some(BackupChunk { data, .. }) = next.take_if(|chunk| chunk.file == number) {
            file.write_all(&data)?;
            hasher.update(&data);
            progress.add(data.len() as u64);
            next = backup.next().await?;
        }
        file.sync_all()?;
        saved.sha256 = base16ct::lower::encode_string(&hasher.finalize());
    }
    File::open(&state)?.sync_all()?;
    directory::write(&manifest, dir)?;
    // The name of the backup itself must survive a crash, too.
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(parent)?.sync_all()?;
    Ok(manifest)
}
