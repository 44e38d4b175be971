//! The applied state on RocksDB. Only this folder uses RocksDB.

mod heap;
pub(crate) mod old_log;
mod purge;
mod state;

pub use purge::release_free_memory;
pub use state::{RocksState, SavedState, StateCheckpoint, StateIncoming, StateOptions};
