//! A backup in a store. It has the same files as one in a directory.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use sha2::{Digest as _, Sha256};
use ticketrail_client::{Admin, Backup};

use crate::chunk::EntryId;
use crate::manifest::{self, Manifest, STATE};
use crate::{Error, Store, text};

/// The first object of a backup. The process that creates this object owns the folder.
pub(crate) const STARTED: &str = "STARTED";

/// A backup on its way from a node.
pub struct Incoming {
    pub(crate) manifest: Manifest,
    /// For each Raft group: its number, its last entry, and a time that its state has not passed.
    pub(crate) groups: Vec<(u32, EntryId, u64)>,
    /// The bytes of the files in their order, each with the position of its file.
    pub(crate) pieces: BoxStream<'static, Result<(usize, Bytes), Error>>,
}

impl Incoming {
    /// A backup with these fields.
    pub fn new(
        manifest: Manifest,
        groups: Vec<(u32, EntryId, u64)>,
        pieces: BoxStream<'static, Result<(usize, Bytes), Error>>,
    ) -> Self {
        Self { manifest, groups, pieces }
    }
}

impl From<Backup> for Incoming {
    fn from(backup: Backup) -> Self {
        let groups = backup.raft_groups().iter();
        let groups = groups.map(|group| (group.number, group.last.into(), text::unix_ms(group.cluster_time))).collect();
        let manifest = Manifest::of(backup.info());
        let next = |mut backup: Backup| async move {
            let chunk = backup.next().await?;
            Ok::<_, Error>(chunk.map(|chunk| ((chunk.file, chunk.data), backup)))
        };
        Self::new(manifest, groups, futures::stream::try_unfold(backup, next).boxed())
    }
}

/// Copies the state of a cluster to an empty folder. Calls `progress` with the bytes of each piece and of the whole.
pub async fn create(
    store: &Store,
    admin: &Admin,
    stale_ok: bool,
    progress: impl FnMut(u64, u64),
) -> Result<Manifest, Error> {
    if store.list(None).try_next().await?.is_some() {
        return Err(taken(store));
    }
    claim(store).await?;
    let written = async { upload(store, admin.back_up(stale_ok).await?.into(), progress).await }.await;
    if written.is_err() {
        // If the store has failed, the files stay, without a manifest.
        let _ = store.remove().await;
    }
    written
}

fn taken(store: &Store) -> Error {
    Error::Conflict(format!("expected nothing in {store} yet, but it exists"))
}

/// Takes a new folder for a backup.
pub(crate) async fn claim(store: &Store) -> Result<(), Error> {
    let own = Bytes::from(text::unique());
    if store.claim(STARTED, own.clone()).await? == own { Ok(()) } else { Err(taken(store)) }
}

/// Writes all files to a folder that is claimed, and then the manifest.
pub(crate) async fn upload(
    store: &Store,
    backup: Incoming,
    mut progress: impl FnMut(u64, u64),
) -> Result<Manifest, Error> {
    let Incoming { mut manifest, mut pieces, groups: _ } = backup;
    let (store, all) = (store.patient(), manifest.bytes());
    let mut next = pieces.try_next().await?;
    for (number, file) in manifest.files.iter_mut().enumerate() {
        let (mut upload, mut hasher) =
            (store.upload(format!("{STATE}/{}", file.name), file.size).await?, Sha256::new());
        let copied = async {
            while let Some((_, bytes)) = next.take_if(|(of, _)| *of == number) {
                hasher.update(&bytes);
                progress(bytes.len() as u64, all);
                upload.write(bytes).await?;
                next = pieces.try_next().await?;
            }
            Ok::<_, Error>(())
        };
        if let Err(error) = copied.await {
            upload.abort().await;
            return Err(error);
        }
        upload.finish().await?;
        file.sha256 = base16ct::lower::encode_string(&hasher.finalize());
    }
    // Not `create`: S3 also reports a conflict if no attempt has created the object.
    store.claim(manifest::NAME, manifest.encode().into()).await?;
    Ok(manifest)
}

/// Reads the manifest of a backup.
pub async fn read_manifest(store: &Store) -> Result<Manifest, Error> {
    match store.get(manifest::NAME).await? {
        Some(bytes) => Manifest::decode(&store.url(manifest::NAME), &bytes),
        None if store.exists(STARTED).await? => Err(Error::Damaged(format!(
            "expected a complete backup in {store}, but it has no {}: it was interrupted, or is still being written",
            manifest::NAME
        ))),
        None => Err(Error::NotFound(format!("expected a backup in {store}, but it has no {}", manifest::NAME))),
    }
}

/// Gives the bytes of all files to `write`, with each file's name, and at least once for each file. Fails at the end of a file that is
/// not as the manifest says.
pub async fn read_files(
    store: &Store,
    manifest: &Manifest,
    mut write: impl FnMut(&str, &[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    for file in &manifest.files {
        let name = format!("{STATE}/{}", file.name);
        let shown = store.url(&name);
        let mut pieces = store.download(&name).await?.ok_or_else(|| Error::damaged(&shown, "it is missing"))?;
        let (mut hasher, mut size) = (Sha256::new(), 0);
        write(&file.name, &[])?;
        while let Some(bytes) = pieces.try_next().await? {
            hasher.update(&bytes);
            size += bytes.len() as u64;
            write(&file.name, &bytes)?;
        }
        file.check(&shown, size, &base16ct::lower::encode_string(&hasher.finalize()))?;
    }
    Ok(())
}

/// Writes what [`read_files`] gives into a directory.
#[derive(Debug, Default)]
pub struct FileWriter(Option<(String, File)>);

impl FileWriter {
    /// Appends to the file `name` in `dir`. Another name begins a new file.
    pub fn write(&mut self, dir: &Path, name: &str, bytes: &[u8]) -> Result<(), Error> {
        let failed = |error| Error::Disk(format!("expected to write {}, but {error}", dir.join(name).display()));
        let (_, file) = match self.0.take().filter(|(open, _)| open == name) {
            Some(open) => self.0.insert(open),
            None => self.0.insert((name.to_owned(), File::create_new(dir.join(name)).map_err(failed)?)),
        };
        file.write_all(bytes).map_err(failed)
    }
}
