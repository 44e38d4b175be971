//! Clients that record their calls and the answers, so that `check-history` can judge them. They run both in a
//! simulation and against real processes: the caller provides their channels, they only use the clock of `tokio::time`,
//! and all random choices come from a seed. The parts:
//!
//! - [`Caller`] makes one call at a time, retries it, and records it; `attempt` explains how an attempt has ended;
//! - [`Plan`] describes the load, and [`Load`] creates its clients: `producer`, `publisher` of events, `worker`, and
//!   `looker`, which checks the queues; `shape` gives messages groups, priorities and other options; `at_work` counts the clients that may
//!   still enqueue something;
//! - [`KeyPlan`] gives the messages keys, and adds a client that changes their rules and limits;
//! - [`EventLedger`] runs and judges a load of its own: cursors, and sagas that events drive;
//! - [`Meter`] measures the longest time without a write; `methods` calls the API, and `wire` converts
//!   between it and the format of a history.

mod at_work;
mod attempt;
mod caller;
mod events;
mod keys;
mod load;
mod looker;
mod meter;
mod methods;
mod plan;
mod producer;
mod publisher;
mod shape;
mod tally;
mod wire;
mod worker;

pub use attempt::Ended;
pub use caller::{Caller, Dial, Part, Parts, Patience};
pub use events::{EventLedger, EventPlan};
pub use keys::KeyPlan;
pub use load::{Client, Load, Phase};
pub use meter::Meter;
pub use plan::{Mix, Plan};
pub use publisher::{NewEvent, Subscription};
pub use tally::{Count, Tally};
