//! Tests of Ticketrail from outside, as its users see it. What is where:
//!
//! - [`server`]: starts, kills and stops a `rail serve` process;
//! - [`cluster`]: several of them that belong together;
//! - [`archive`]: an archive, its archiver and its standby;
//! - [`load`]: producers and consumers with a ledger of what they were told, and the audit of it;
//! - [`charges`]: load with a dependency, redrives and a singleton;
//! - [`faults`]: kills a process, fills a disk, copies one;
//! - [`deployment`], [`dockerfile`]: reads `deploy/` and holds it against our rules;
//! - [`monitoring`]: reads the alerts and dashboards of `deploy/`;
//! - [`paths`]: the repository's files, and installed tools; [`ports`]: finds free ones;
//! - [`release`]: what a release has left on its disk, and what it answered;
//! - [`replay`]: replays a stopped node's log and compares the result with its state; compares replicas;
//! - [`sagas`]: the same for sagas, with their workers;
//! - [`size`]: how large a test is.

pub mod archive;
pub mod charges;
pub mod cluster;
pub mod deployment;
pub mod dockerfile;
pub mod faults;
pub mod load;
pub mod monitoring;
pub mod paths;
pub mod release;
pub mod replay;
pub mod sagas;
pub mod server;
pub mod size;

pub use ticketrail_demo::ports;

// Only for its features: see Cargo.toml.
use goldenscript as _;
