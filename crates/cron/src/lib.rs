//! When a schedule runs: [`Timing`] reads its expression and its time zone, and tells the next time. [`admit`] says whether a
//! new schedule may have an expression, and [`Ambiguity`] what else the expression of a stored one may mean.
//!
//! This is a crate of its own because the database of time zones differs between builds, and changes several times a
//! year. The replicas must not depend on it, so `core` must never see it. The leader asks here, and writes the answer into
//! the log. Times are in milliseconds since the Unix epoch, and nothing here reads a clock.
//!
//! What happens when the clocks change (docs/semantics.md "Schedules"):
//!
//! - A local time that is skipped runs right after the gap. One that comes twice runs the first time.
//! - With `*`, `*/n` or `m/n` as the hour, and with `@every`, real time counts: an hourly schedule runs every hour.

mod dialect;
mod error;
mod every;
mod field;
mod firing;
mod foreign;
mod pattern;
mod search;
mod timing;
mod zone;

pub use dialect::{Ambiguity, Reading, admit};
pub use error::TimingError;
pub use firing::{Firing, LATE_MS};
pub use timing::Timing;
