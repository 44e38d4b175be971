//! A backup whose files were compared with its manifest.

use std::path::{Path, PathBuf};

use tempfile::TempDir;
use ticketrail_archive::Location;
use ticketrail_archive::backup::{FileWriter, read_files, read_manifest};
use ticketrail_archive::manifest::Manifest;

use super::Progress;
use super::directory::{self, advised, state_dir};
use crate::exit::Failure;
use crate::store::Access;

pub(super) struct Checked {
    pub(super) manifest: Manifest,
    /// The directory with the files of the state.
    #[cfg_attr(not(feature = "server"), allow(dead_code, reason = "only the server can open the state"))]
    pub(super) state: PathBuf,
    /// Holds the files of a backup from object storage.
    _download: Option<TempDir>,
}

/// Checks the backup in a directory, or downloads the one at a URL to the directory for temporary files.
pub(super) async fn check(place: &Path, access: Access) -> Result<Checked, Failure> {
    let location = Location::parse(place)?;
    if let Location::Folder(dir) = &location {
        let manifest = directory::read(dir)?;
        let mut progress = Progress::new("checked", manifest.bytes());
        directory::verify(&manifest, dir, |bytes| progress.add(bytes))?;
        return Ok(Checked { manifest, state: state_dir(dir), _download: None });
    }
    let store = access.open(&location)?;
    let manifest = read_manifest(&store).await.map_err(advised)?;
    let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    let download = tempfile::Builder::new().prefix("rail-backup-").permissions(private).tempdir()?;
    let (mut progress, mut writer) = (Progress::new("downloaded", manifest.bytes()), FileWriter::default());
    let write = |name: &str, bytes: &[u8]| {
        progress.add(bytes.len() as u64);
        writer.write(download.path(), name, bytes)
    };
    read_files(&store, &manifest, write).await.map_err(advised)?;
    Ok(Checked { manifest, state: download.path().to_owned(), _download: Some(download) })
}
