//! The interface of the applied state of a group.

mod any;

use bytes::Bytes;
use ticketrail_core::{View, WriteSet};

use crate::log::LogId;

pub use self::any::{AnyCheckpoint, AnyIncoming, AnyState};

/// How far a state is. This is committed together with the effects of the entries.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Applied {
    /// The last entry whose effects are in the state.
    pub last: Option<LogId>,
    /// The membership at that entry, encoded by the caller. Empty if there is none yet.
    pub membership: Bytes,
}

/// An error of a state store. The node must stop.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected to {action} the applied state, but {reason}")]
pub struct StateError {
    /// What the store tried to do: "open", "commit", "flush", …
    pub action: &'static str,
    /// What went wrong, with the file if one is the cause.
    pub reason: String,
}

/// One file of a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StateFile {
    /// Its name: 1 to 255 of `A-Z a-z 0-9 . _ -`, and not only dots.
    pub name: String,
    /// Its size in bytes.
    pub size: u64,
}

impl StateFile {
    /// Whether the name is safe as a file name in our directories, and cannot lead out of them.
    pub fn has_plain_name(&self) -> bool {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        (1..=255).contains(&self.name.len())
            && self.name.bytes().all(plain)
            && self.name.bytes().any(|byte| byte != b'.')
    }
}

/// The applied state of one group. It has one writer and any number of readers.
pub trait StateStore: Send + Sync + 'static {
    /// A complete copy of a state, apart from the live one. It was taken here, or received. Its files are removed when it
    /// is dropped.
    type Checkpoint: Send + Sync + 'static;
    /// A checkpoint that is being received. Its files are removed when it is dropped.
    type Incoming: Send + Sync + 'static;

    /// Runs `read` on a consistent view of the latest committed state.
    fn read<R>(&self, read: impl FnOnce(&dyn View) -> R) -> R;

    /// As `read`, but the view fails instead of waiting for the disk. Such a failure says nothing about the store.
    fn read_from_memory<R>(&self, read: impl FnOnce(&dyn View) -> R) -> R {
        self.read(read)
    }

    /// How far the state is.
    fn applied(&self) -> Applied;

    /// Commits the effects of one or more entries, together with how far the state then is. A crash may lose this until the
    /// next flush. Then the synced log is replayed.
    fn commit(&self, writes: &WriteSet, applied: &Applied) -> Result<(), StateError>;

    /// As `commit`, unless that may wait for the disk. Then it changes nothing, and returns false.
    fn commit_to_memory(&self, writes: &WriteSet, applied: &Applied) -> Result<bool, StateError> {
        self.commit(writes, applied).map(|()| true)
    }

    /// Syncs everything that was committed so far. Returns how far that is.
    fn flush(&self) -> Result<Applied, StateError>;

    /// How far the state is synced. The log may be purged up to here.
    fn flushed(&self) -> Applied;

    /// Bytes of the write sets committed since the last flush. They help decide when the next one is due.
    fn unflushed_bytes(&self) -> u64;

    /// Frees the memory of what was read, if the store keeps any. Later reads fill it again.
    fn empty_cache(&self) {}

    /// Takes a checkpoint of the state as it is now. Commits can go on meanwhile.
    fn checkpoint(&self) -> Result<Self::Checkpoint, StateError>;

    /// How far the state in `checkpoint` is, read from the checkpoint itself.
    fn checkpoint_applied(&self, checkpoint: &Self::Checkpoint) -> Applied;

    /// Makes `checkpoint` the live state, and syncs that. After a crash at any point, either the old or the new state is
    /// there.
    fn install(&self, checkpoint: &Self::Checkpoint) -> Result<(), StateError>;

    /// The files of `checkpoint`, ordered by name. Another store can make the same checkpoint from them.
    fn checkpoint_files(&self, checkpoint: &Self::Checkpoint) -> Result<Vec<StateFile>, StateError>;

    /// Reads up to `len` bytes from `offset` on in a file of `checkpoint`. Returns fewer only at the end of the file.
    /// Blocks.
    fn read_chunk(
        &self,
        checkpoint: &Self::Checkpoint,
        name: &str,
        offset: u64,
        len: usize,
    ) -> Result<Bytes, StateError>;

    /// Starts to receive a checkpoint with these files. Refuses unsafe or repeated names.
    fn begin_incoming(&self, files: &[StateFile]) -> Result<Self::Incoming, StateError>;

    /// Writes bytes of a file. `file` is its position in the list that `begin_incoming` was given. Refuses bytes beyond the
    /// size of the file. Blocks.
    fn write_chunk(
        &self,
        incoming: &mut Self::Incoming,
        file: usize,
        offset: u64,
        data: &[u8],
    ) -> Result<(), StateError>;

    /// Makes a checkpoint of the received files. It is synced, verified to be complete, and prepared so that installing it
    /// is only a swap. Blocks.
    fn finish_incoming(&self, incoming: Self::Incoming) -> Result<Self::Checkpoint, StateError>;
}

/// Refuses files that cannot belong to one checkpoint.
pub(crate) fn check_files(files: &[StateFile]) -> Result<(), StateError> {
    let refused = |reason| StateError { action: "receive", reason };
    let mut names = std::collections::BTreeSet::new();
    for file in files {
        if !file.has_plain_name() {
            return Err(refused(format!("the file name {:?} is not plain", file.name)));
        }
        if !names.insert(&file.name) {
            return Err(refused(format!("the file {} comes twice", file.name)));
        }
    }
    Ok(())
}
