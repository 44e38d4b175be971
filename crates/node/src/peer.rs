//! The other members, and the connections to them.
//!
//! - `members`: the members of a cluster, as the newest membership has them.
//! - `program`: the version that a member runs, and the formats that it can read.
//! - `addresses`: at which address each member is reached now.
//! - `discovery`: finds nodes that the list of peers does not name.
//! - `connections`: the connections to them, and the header on each message.
//! - `handshake`: proves at the start of a connection that both ends belong to the cluster. `credentials`: with what, which is
//!   a `secret`, a `certificate`, or both. `encrypted`: the connection after that. `noise`: its encryption with the secret.
//! - `failure_detector`: notices when a member is lost, and when it is back.
//! - `acknowledged_indexes`: remembers how much of the log each member has acknowledged, to find disks that were rolled
//!   back.

pub(crate) mod acknowledged_indexes;
pub(crate) mod addresses;
pub(crate) mod certificate;
pub(crate) mod connections;
pub(crate) mod credentials;
pub(crate) mod discovery;
pub(crate) mod encrypted;
pub(crate) mod failure_detector;
pub(crate) mod handshake;
pub(crate) mod members;
pub(crate) mod noise;
pub(crate) mod program;
pub(crate) mod secret;
