//! How queues, keys, dependencies, topics, messages, dead letters, deliveries, schedules, singletons, sagas, outboxes, the
//! finds of a search and the audit log are printed.

pub(crate) mod audit;
pub(crate) mod dead_letter;
pub(crate) mod delivery;
pub(crate) mod dependency;
pub(crate) mod find;
pub(crate) mod kept;
pub(crate) mod key;
pub(crate) mod message;
pub(crate) mod outbox;
pub(crate) mod queue;
pub(crate) mod queue_workers;
pub(crate) mod saga;
pub(crate) mod saga_change;
pub(crate) mod saga_graph;
pub(crate) mod saga_preview;
pub(crate) mod saga_step;
pub(crate) mod saga_stuck;
pub(crate) mod saga_waits;
pub(crate) mod schedule;
pub(crate) mod singleton;
pub(crate) mod topic;

use crate::output::short;

/// Milliseconds as text for people; `-` if there is no value.
fn ms(value: Option<u64>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| short(std::time::Duration::from_millis(value)))
}
