//! The keys of each queue that has some, summed up. No key is ever a label: their number has no limit.

use ticketrail_core::query::{KeyStats, QueueInfo};

use super::page::Family;
use super::queues::labels;

macro_rules! of_keyed_queues {
    ($what:literal) => {
        concat!($what, " Reported by the leader only, for queues with keys.")
    };
}

/// A gauge: its name, its help text, and its value for one queue.
type Gauge = (&'static str, &'static str, fn(&KeyStats) -> u64);

const GAUGES: [Gauge; 5] = [
    ("ticketrail_queue_keys", of_keyed_queues!("Keys that have messages."), |stats| stats.keys),
    (
        "ticketrail_queue_keys_held",
        of_keyed_queues!("Keys that have ready messages, and are paused or at a limit."),
        |stats| stats.held_keys,
    ),
    ("ticketrail_queue_keys_paused", of_keyed_queues!("Keys that are paused."), |stats| stats.paused_keys),
    ("ticketrail_queue_key_rules", of_keyed_queues!("Keys that have a rule."), |stats| stats.rules),
    (
        "ticketrail_queue_key_held_messages",
        of_keyed_queues!("Ready messages beyond what their keys allow now."),
        |stats| stats.held_messages,
    ),
];

pub(super) fn families(queues: &[QueueInfo]) -> impl Iterator<Item = Family> {
    GAUGES.into_iter().map(|(name, help, value)| {
        Family::gauges(name, help, queues.iter().filter_map(|queue| Some((labels(queue), value(&queue.stats.keys?)))))
    })
}
