//! The applied state on RocksDB. Only this folder uses RocksDB.

mod heap;
pub(crate) mod old_log;
mod state;

pub use state::{RocksState, SavedState, StateCheckpoint, StateIncoming, StateOptions};
