//! Events drive a saga: a definition may name a queue whose only worker is the cluster. Each message in it stands for one call.
//!
//! - [`binding`]: which queue feeds which definition;
//! - [`draining`]: a queue that only older versions name;
//! - [`check`]: what is wrong with `events`, `done_on` and `fail_on` in a definition;
//! - [`call`]: the call that a message stands for;
//! - [`take`]: the command that makes these calls, and [`refusal`]: what it says of one that is refused.

pub(crate) mod binding;
pub(crate) mod call;
pub(crate) mod check;
pub(crate) mod draining;
pub(crate) mod refusal;
pub(crate) mod take;

pub(crate) use binding::is_bound;
