//! Which queues a prune deletes: those that the files neither name nor imply.

use std::collections::{BTreeMap, BTreeSet};

use ticketrail_client::{QueueConfig, QueueInfo};

use super::workflows::Pruned;
use super::{Action, Change, There, Wanted, topics};

const SUFFIX: &str = ".dlq";
/// The longest name of a queue that leaves room for the suffix. The server shortens a longer one to name its dead-letter queue.
const ROOMY_NAME_BYTES: usize = 196;

/// The schedules, definitions and queues to delete, in this order.
pub(super) fn deletions(there: &There, wanted: &Wanted) -> Vec<Change> {
    let pruned = wanted.workflows.pruned(there);
    let kept = kept_now(there, wanted, &pruned);
    let change = |queue: &QueueInfo| Change {
        action: Action::DeleteQueue { queue: queue.name.clone(), messages: queue.stats.depth() },
        namespace: there.namespace.name.clone(),
        differences: Vec::new(),
    };
    let queues = there.queues.iter().filter(|queue| !kept.contains(&queue.name)).map(change);
    pruned.deletions.into_iter().chain(queues).collect()
}

/// The queues that are kept only because they are in use until the changes are made.
pub(super) fn kept_for_now(there: &There, wanted: &Wanted) -> Vec<String> {
    let pruned = wanted.workflows.pruned(there);
    let (now, later) = (kept_now(there, wanted, &pruned), kept(there, wanted, &pruned.used, true));
    let queues = there.queues.iter().filter(|queue| now.contains(&queue.name) && !later.contains(&queue.name));
    queues.map(|queue| format!("{}/{}", there.namespace.name, queue.name)).collect()
}

fn kept_now(there: &There, wanted: &Wanted, pruned: &Pruned) -> BTreeSet<String> {
    kept(there, wanted, &(&pruned.used | &pruned.used_so_far), false)
}

/// The queues that the files name or that are `used`, their dead-letter queues, the dead-letter queues of those, and so on.
fn kept(there: &There, wanted: &Wanted, used: &BTreeSet<String>, after_changes: bool) -> BTreeSet<String> {
    let found: BTreeMap<&String, &QueueConfig> = there.queues.iter().map(|it| (&it.name, &it.settings)).collect();
    let longest = found.keys().map(|name| name.len()).max().unwrap_or(0);
    let subscribed = wanted.topics.values().flat_map(topics::Wanted::queues);
    let mut pending: Vec<String> = wanted.queues.keys().chain(subscribed).chain(used).cloned().collect();
    let (mut kept, default) = (BTreeSet::new(), QueueConfig::default());
    while let Some(name) = pending.pop() {
        if !kept.insert(name.clone()) {
            continue;
        }
        let given = wanted.queues.get(&name);
        let is_replaced = after_changes && given.is_some_and(|given| given.dead_letter_queue.is_some());
        // A queue that does not exist may still have dead letters from when it did.
        let stored = (!is_replaced).then(|| found.get(&name).copied().unwrap_or(&default));
        let next = stored.into_iter().chain(given).map(|settings| dead_letter_queue(&name, settings));
        pending.extend(next.filter(|next| next.len() <= longest));
    }
    kept
}

/// Whether only a dead letter can create this queue: its name is too long to be given without a dead-letter queue of its own.
/// An export leaves it to the queue that implies it.
pub(super) fn is_only_implied(queue: &QueueInfo, all: &[QueueInfo]) -> bool {
    let implies =
        |other: &QueueInfo| other.name != queue.name && dead_letter_queue(&other.name, &other.settings) == queue.name;
    queue.name.len() > ROOMY_NAME_BYTES && named(&queue.settings).is_none() && all.iter().any(implies)
}

fn named(settings: &QueueConfig) -> Option<&str> {
    settings.dead_letter_queue.as_deref().filter(|name| !name.is_empty())
}

fn dead_letter_queue(queue: &str, settings: &QueueConfig) -> String {
    let derived = || queue.chars().take(ROOMY_NAME_BYTES).chain(SUFFIX.chars()).collect();
    named(settings).map_or_else(derived, str::to_owned)
}
