//! How queues, keys, dependencies, topics, messages, dead letters, deliveries, schedules, singletons, sagas, outboxes, the
//! finds of a search and the audit log are printed.

pub(crate) mod audit;
pub(crate) mod dead_letter;
pub(crate) mod dependency;
pub(crate) mod find;
pub(crate) mod kept;
pub(crate) mod key;
pub(crate) mod outbox;
pub(crate) mod queue;
pub(crate) mod queue_workers;
pub(crate) mod saga;
pub(crate) mod saga_change;
pub(crate) mod saga_graph;
pub(crate) mod saga_migration;
pub(crate) mod saga_preview;
pub(crate) mod saga_step;
pub(crate) mod saga_stuck;
pub(crate) mod saga_waits;
pub(crate) mod schedule;
pub(crate) mod singleton;
pub(crate) mod topic;

pub(crate) use ticketrail_cli::view::{hold, message, ms};
