//! The configuration of a server: flags override the environment, which overrides a TOML file, which overrides the
//! defaults.
//!
//! - `keys`: the list of all keys, with their documentation and defaults;
//! - `load`: combines the sources, and reports unknown keys;
//! - `check`: checks the values, alone and together;
//! - `peers`: the named peers of a cluster;
//! - `age`: durations as people write them; `address`: an address that can be `none`.

mod address;
mod age;
mod check;
mod keys;
mod load;
mod peers;
#[cfg(test)]
mod reference;

pub use address::{MaybeAddress, address};
pub use age::Age;
pub(crate) use check::DISK_SLACK;
pub use keys::{Config, Key, Overrides};
pub use load::ConfigError;
pub use peers::PeerList;

use serde::{Deserialize, Serialize};
pub use ticketrail_api::Size;

/// What a node becomes when it joins a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JoinAs {
    /// A voter, once it has caught up.
    #[default]
    Voter,
    /// A learner: it follows the leader, and has no vote.
    Learner,
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Pretty on a terminal, JSON elsewhere.
    #[default]
    Auto,
    /// For people.
    Pretty,
    /// For machines.
    Json,
}
