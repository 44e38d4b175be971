//! Conversions between protobuf and the domain types. Every limit is checked here. A field that passes a limit is
//! refused with its name, the limit and the value; nothing is cut off.
//!
//! - [`field`]: names, texts, times, counts;
//! - [`message`]: enqueues, messages and deliveries;
//! - [`receive`], [`settle`]: the requests of workers; [`cancel`]: cancels and reschedules; [`commit`]: commits of
//!   several changes;
//! - [`topic`]: topics, subscriptions and events; [`retention`]: what topics keep, and replays;
//! - [`saga`]: sagas and their definitions;
//! - [`dead_letter`]: causes and redrives of dead letters;
//! - [`settings`]: queues; [`key`]: their keys;
//! - [`schedule`]: schedules; [`singleton`]: singletons and fences; [`dependency`]: dependencies;
//! - [`find`]: what a search finds; [`audit_log`]: the audit log; [`node`]: the status of a node.

pub(crate) mod audit_log;
pub(crate) mod cancel;
pub(crate) mod change;
pub(crate) mod commit;
pub(crate) mod dead_letter;
pub(crate) mod dependency;
pub(crate) mod field;
pub(crate) mod find;
pub(crate) mod key;
pub(crate) mod log;
pub(crate) mod message;
pub(crate) mod node;
pub(crate) mod receive;
pub(crate) mod retention;
pub(crate) mod saga;
pub(crate) mod schedule;
pub(crate) mod settings;
pub(crate) mod settle;
pub(crate) mod singleton;
pub(crate) mod topic;

pub(crate) use field::duration;
