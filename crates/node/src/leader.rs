//! The work that only the leader does.
//!
//! - `leadership`: what a new leader does before it serves.
//! - `term_clock`: the time that it stamps on entries, with the outages in which the lease clock stands still.
//! - `proposal_queue`: requests that wait for their log entry. It refuses requests when it is full. (A full message queue
//!   is refused in `request::admission`.)
//! - `batching`: proposes the waiting requests, many in one log entry, and answers them.
//! - `in_flight`: what these requests need from each message queue, until their outcomes are known.
//! - `waiting_receives`: where a long poll waits until there are messages for it.
//! - `workers`: which workers have asked for each queue.
//! - `scheduler`: ends expired leases, and fires timers when they are due.
//! - `overdue_timers`: picks the timers that should not wait for a burst of others.
//! - `stalled_sagas`: finds sagas that nothing moves any more.
//! - `silent_leases`: logs handlers that may be hung.
//! - `saga_events`: works off the queues that feed sagas with events.
//! - `schedule_runner`: starts the runs of schedules.
//! - `topic_runner`: moves the cursors of subscriptions, and removes the events that topics need not keep.
//! - `format_upgrade`: raises the format where no operator has to ask for it, as in a new cluster.
//! - `lease_release`: releases messages that were leased to a receiver which has disconnected.

pub(crate) mod batching;
pub(crate) mod format_upgrade;
pub(crate) mod in_flight;
pub(crate) mod leadership;
pub(crate) mod lease_release;
mod overdue_timers;
pub(crate) mod proposal_queue;
pub(crate) mod saga_events;
pub(crate) mod schedule_runner;
pub(crate) mod scheduler;
mod silent_leases;
pub(crate) mod stalled_sagas;
pub(crate) mod term_clock;
pub(crate) mod topic_runner;
pub(crate) mod waiting_receives;
pub(crate) mod workers;
