//! What `quickcart demo`, `rail demo` and `rail bench --serve` share.
//!
//! - [`child`]: processes that are killed and started again; [`nodes`] and [`figures`]: three of them as a cluster;
//! - [`ports`]: free ports for them;
//! - [`course`]: waits for orders, and kills the leader; [`board`]: the display meanwhile;
//! - [`ledger`]: what processes record, so that nothing is lost when they are killed; [`clock`]: the times in it;
//! - [`orders`]: real orders; [`outage`]: the times in which none was accepted.

pub mod board;
pub mod child;
pub mod clock;
pub mod course;
pub mod figures;
pub mod ledger;
pub mod nodes;
pub mod orders;
pub mod outage;
pub mod ports;
