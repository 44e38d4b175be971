//! Copies a cluster's log to object storage as it grows, and replays it. A backup and the entries after it give any later state.
//!
//! ```text
//! CLUSTER/base/TIME-RANDOM/   a backup, and BASE.json with the place of each Raft group in its chain
//! CLUSTER/log/GROUP/NUMBER    the chunks of a Raft group: its chain
//! CLUSTER/seal/after-INDEX    says that this archive decides the next seal
//! CLUSTER/seal/NUMBER         says that a hand-over was taken by a standby, or cancelled
//! CLUSTER/PROMOTED            says that a standby has taken over
//! CLUSTER/successors/ID       names a cluster that has taken its place
//! ```
//!
//! No object is ever overwritten. An archiver that finds a chunk's name taken continues after that chunk, so two archivers need no lock.
//!
//! - [`Store`]: a folder in S3 or on a disk; [`backup`] and [`manifest`]: a backup in it;
//! - `chunk`, `chain`, `base`: the objects; [`Archive`]: those of one cluster; [`Catalog`]: which times they can restore;
//! - [`archiver`]: writes them, from a `source`; `inspection`: finds damage; [`Monitor`]: its figures and problems;
//! - [`replay`]: applies them to a [`Replica`](replay::Replica); [`standby`]: does so for ever; [`promotion`]: ends that;
//! - [`simulation`]: stands in for the store and the cluster in tests.

mod archive;
pub mod archiver;
pub mod backup;
mod base;
mod catalog;
mod chain;
mod chunk;
mod error;
pub mod handover;
mod inspection;
pub mod manifest;
mod monitor;
mod patience;
mod position;
pub mod promotion;
pub mod replay;
pub mod simulation;
mod source;
pub mod standby;
mod store;
mod succession;
#[cfg(test)]
mod tests;
mod text;
mod unreadable;

pub use archive::Archive;
pub use base::Base;
pub use catalog::{Catalog, ChainEnd, Window};
pub use chunk::{Entry, EntryId};
pub use error::Error;
pub use monitor::{Health, Monitor};
pub use patience::Patience;
pub use position::Position;
pub use store::{Credentials, Location, Store};
pub use succession::RECOVERY_STEP;
