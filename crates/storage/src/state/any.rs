//! A state store whose type is known only at run time.
//!
//! Raft is generic over its stores, so code that names their types is compiled again in each program that opens one. Behind
//! this type it is compiled once. The cost is one dynamic call for each entry and each chunk of a snapshot, which is
//! negligible.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use ticketrail_core::{Fault, View, WriteSet};

use super::{Applied, StateError, StateFile, StateStore};

/// Any [`StateStore`]. Clones use the same store.
#[derive(Clone)]
pub struct AnyState(Arc<dyn Store>);

/// A checkpoint of any store. Its files are removed when the last clone is dropped.
#[derive(Clone)]
pub struct AnyCheckpoint(Arc<dyn Checkpoint>);

/// A checkpoint of any store that is being received. Its files are removed when it is dropped.
pub struct AnyIncoming(Box<dyn Incoming>);

trait Store: Send + Sync {
    fn read(&self, read: &mut dyn FnMut(&dyn View));
    fn read_from_memory(&self, read: &mut dyn FnMut(&dyn View));
    fn applied(&self) -> Applied;
    fn commit(&self, writes: &WriteSet, applied: &Applied) -> Result<(), StateError>;
    fn commit_to_memory(&self, writes: &WriteSet, applied: &Applied) -> Result<bool, StateError>;
    fn flush(&self) -> Result<Applied, StateError>;
    fn flushed(&self) -> Applied;
    fn unflushed_bytes(&self) -> u64;
    fn empty_cache(&self);
    fn checkpoint(self: Arc<Self>) -> Result<AnyCheckpoint, StateError>;
    fn install(&self, checkpoint: &dyn Any) -> Result<(), StateError>;
    fn begin_incoming(self: Arc<Self>, files: &[StateFile]) -> Result<AnyIncoming, StateError>;
}

trait Checkpoint: Send + Sync {
    fn applied(&self) -> Applied;
    fn files(&self) -> Result<Vec<StateFile>, StateError>;
    fn read_chunk(&self, name: &str, offset: u64, len: usize) -> Result<Bytes, StateError>;
    /// The store's own checkpoint.
    fn inner(&self) -> &dyn Any;
}

trait Incoming: Send + Sync {
    fn write_chunk(&mut self, file: usize, offset: u64, data: &[u8]) -> Result<(), StateError>;
    fn finish(self: Box<Self>) -> Result<AnyCheckpoint, StateError>;
}

/// A checkpoint, complete or incoming, together with the store that can read and write it.
struct Of<S, T> {
    // Declared first, so dropped first: its databases must be closed before the store unlocks the data directory.
    inner: T,
    store: Arc<S>,
}

impl AnyState {
    /// Hides the type of `store`.
    pub fn new<S: StateStore>(store: Arc<S>) -> Self {
        Self(store)
    }

    /// Runs `read` on a consistent view of the latest committed state.
    pub fn read<T>(&self, read: impl FnOnce(&dyn View) -> Result<T, Fault>) -> Result<T, Fault> {
        let (mut read, mut result) = (Some(read), None);
        self.0.read(&mut |view| result = read.take().map(|read| read(view)));
        result.unwrap_or_else(|| {
            let found = "the store has not run it".to_owned();
            Err(Fault::Broken { expected: "a read of the state", key: String::new(), found })
        })
    }

    /// As [`StateStore::read_from_memory`], for a `read` that may find nothing.
    pub fn read_from_memory<T>(&self, read: impl FnOnce(&dyn View) -> Option<T>) -> Option<T> {
        let (mut read, mut result) = (Some(read), None);
        self.0.read_from_memory(&mut |view| result = read.take().and_then(|read| read(view)));
        result
    }

    /// As [`StateStore::applied`].
    pub fn applied(&self) -> Applied {
        self.0.applied()
    }

    /// As [`StateStore::commit`].
    pub fn commit(&self, writes: &WriteSet, applied: &Applied) -> Result<(), StateError> {
        self.0.commit(writes, applied)
    }

    /// As [`StateStore::commit_to_memory`].
    pub fn commit_to_memory(&self, writes: &WriteSet, applied: &Applied) -> Result<bool, StateError> {
        self.0.commit_to_memory(writes, applied)
    }

    /// As [`StateStore::flush`].
    pub fn flush(&self) -> Result<Applied, StateError> {
        self.0.flush()
    }

    /// As [`StateStore::flushed`].
    pub fn flushed(&self) -> Applied {
        self.0.flushed()
    }

    /// As [`StateStore::empty_cache`].
    pub fn empty_cache(&self) {
        self.0.empty_cache();
    }

    /// As [`StateStore::unflushed_bytes`].
    pub fn unflushed_bytes(&self) -> u64 {
        self.0.unflushed_bytes()
    }

    /// As [`StateStore::checkpoint`].
    pub fn checkpoint(&self) -> Result<AnyCheckpoint, StateError> {
        self.0.clone().checkpoint()
    }

    /// As [`StateStore::install`]. Refuses the checkpoint of a store of another type.
    pub fn install(&self, checkpoint: &AnyCheckpoint) -> Result<(), StateError> {
        self.0.install(checkpoint.0.inner())
    }

    /// As [`StateStore::begin_incoming`].
    pub fn begin_incoming(&self, files: &[StateFile]) -> Result<AnyIncoming, StateError> {
        self.0.clone().begin_incoming(files)
    }
}

impl AnyCheckpoint {
    /// How far the state in the checkpoint is, read from the checkpoint itself.
    pub fn applied(&self) -> Applied {
        self.0.applied()
    }

    /// Its files, ordered by name.
    pub fn files(&self) -> Result<Vec<StateFile>, StateError> {
        self.0.files()
    }

    /// Reads up to `len` bytes of a file from `offset` on. Returns fewer only at the end of the file. Blocks.
    pub fn read_chunk(&self, name: &str, offset: u64, len: usize) -> Result<Bytes, StateError> {
        self.0.read_chunk(name, offset, len)
    }
}

impl AnyIncoming {
    /// As [`StateStore::write_chunk`].
    pub fn write_chunk(&mut self, file: usize, offset: u64, data: &[u8]) -> Result<(), StateError> {
        self.0.write_chunk(file, offset, data)
    }

    /// As [`StateStore::finish_incoming`].
    pub fn finish(self) -> Result<AnyCheckpoint, StateError> {
        self.0.finish()
    }
}

impl<S: StateStore> Store for S {
    fn read(&self, read: &mut dyn FnMut(&dyn View)) {
        StateStore::read(self, read);
    }

    fn read_from_memory(&self, read: &mut dyn FnMut(&dyn View)) {
        StateStore::read_from_memory(self, read);
    }

    fn applied(&self) -> Applied {
        StateStore::applied(self)
    }

    fn commit(&self, writes: &WriteSet, applied: &Applied) -> Result<(), StateError> {
        StateStore::commit(self, writes, applied)
    }

    fn commit_to_memory(&self, writes: &WriteSet, applied: &Applied) -> Result<bool, StateError> {
        StateStore::commit_to_memory(self, writes, applied)
    }

    fn flush(&self) -> Result<Applied, StateError> {
        StateStore::flush(self)
    }

    fn flushed(&self) -> Applied {
        StateStore::flushed(self)
    }

    fn unflushed_bytes(&self) -> u64 {
        StateStore::unflushed_bytes(self)
    }

    fn empty_cache(&self) {
        StateStore::empty_cache(self);
    }

    fn checkpoint(self: Arc<Self>) -> Result<AnyCheckpoint, StateError> {
        let inner = StateStore::checkpoint(&*self)?;
        Ok(AnyCheckpoint(Arc::new(Of { store: self, inner })))
    }

    fn install(&self, checkpoint: &dyn Any) -> Result<(), StateError> {
        match checkpoint.downcast_ref::<S::Checkpoint>() {
            Some(checkpoint) => StateStore::install(self, checkpoint),
            None => Err(StateError { action: "install", reason: "the checkpoint is of another type of store".into() }),
        }
    }

    fn begin_incoming(self: Arc<Self>, files: &[StateFile]) -> Result<AnyIncoming, StateError> {
        let inner = StateStore::begin_incoming(&*self, files)?;
        Ok(AnyIncoming(Box::new(Of { store: self, inner })))
    }
}

impl<S: StateStore> Checkpoint for Of<S, S::Checkpoint> {
    fn applied(&self) -> Applied {
        self.store.checkpoint_applied(&self.inner)
    }

    fn files(&self) -> Result<Vec<StateFile>, StateError> {
        self.store.checkpoint_files(&self.inner)
    }

    fn read_chunk(&self, name: &str, offset: u64, len: usize) -> Result<Bytes, StateError> {
        self.store.read_chunk(&self.inner, name, offset, len)
    }

    fn inner(&self) -> &dyn Any {
        &self.inner
    }
}

impl<S: StateStore> Incoming for Of<S, S::Incoming> {
    fn write_chunk(&mut self, file: usize, offset: u64, data: &[u8]) -> Result<(), StateError> {
        self.store.write_chunk(&mut self.inner, file, offset, data)
    }

    fn finish(self: Box<Self>) -> Result<AnyCheckpoint, StateError> {
        let Of { store, inner } = *self;
        let inner = store.finish_incoming(inner)?;
        Ok(AnyCheckpoint(Arc::new(Of { store, inner })))
    }
}
