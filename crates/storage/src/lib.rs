//! Stores the data of a replica, behind types of our own.
//!
//! - [`log`]: the interface of the Raft log, with the vote and the committed position of each group.
//! - [`state`]: the interface of the applied state of a group, with its checkpoints.
//! - [`mem`]: both of them in memory. `segment`: the log in files. `rocks`: the state on RocksDB. These two come with
//!   the feature `rocksdb`.
//! - [`identity`]: the cluster and node that a data directory belongs to. [`lock`]: makes sure that only one process uses
//!   it. [`watermark`]: what the log must hold. [`disk`]: how much space is left.
//! - [`metadata`]: the small files beside the stores.
//! - [`histogram`]: counts values without a lock.
//! - `dir` (feature `rocksdb`): a data directory as a whole. `exchange`: replaces its content.
//! - [`error`]: why a directory is refused, and what to do.
//!
//! The stores in memory also model what survives a power failure and what does not.

mod checksummed;
#[cfg(feature = "rocksdb")]
mod codec;
pub mod disk;
pub mod error;
#[cfg(feature = "rocksdb")]
mod exchange;
mod files;
pub mod histogram;
pub mod identity;
pub mod lock;
pub mod log;
pub mod mem;
pub mod metadata;
pub mod state;
pub mod watermark;

#[cfg(feature = "rocksdb")]
pub mod dir;
#[cfg(feature = "rocksdb")]
pub mod rocks;
#[cfg(feature = "rocksdb")]
pub mod segment;

pub use error::OpenError;
pub use identity::{ClusterId, Identity};
