//! Forwards clients' calls to the leader. Each follower has one stream to the leader, with many calls on it at a time.
//!
//! - `follower`: opens the stream, sends calls on it, and reads the answers.
//! - `leader`: carries out the calls that followers send.
//! - `room`: keeps the leader from sending messages to a client that cannot take them.
//! - `wire`: converts between the messages on the stream and the types of this crate.

pub(crate) mod follower;
pub(crate) mod leader;
pub(crate) mod room;
#[cfg(test)]
mod tests;
mod wire;

use std::time::Duration;

use crate::config::NodeConfig;

/// How long a stream with open calls may be silent. After that the follower treats it as dead.
fn longest_silence(config: &NodeConfig) -> Duration {
    Duration::from_millis((4 * config.heartbeat_ms).max(2_000))
}

/// How often the leader sends something on a stream with open calls.
fn sign_of_life(config: &NodeConfig) -> Duration {
    longest_silence(config) / 4
}
