//! Many rules of keys: whether their queue has room for them, and which go in one request.

use std::collections::BTreeSet;

use ticketrail_client::{Client, KeyRule};

use crate::exit::Failure;
use crate::settings::rule::Rules;
use crate::topology::{Action, Change, There};

/// The most rules in a queue.
const RULES: usize = 10_000;
/// The most rules in a request.
const BATCH: usize = 500;

/// The changes in their order, as requests: the rules of one queue go together, and all else alone.
pub(super) fn batches<'a, 'b>(changes: &'a [&'b Change]) -> Vec<&'a [&'b Change]> {
    let runs = changes.chunk_by(|a, b| queue_of(a).is_some() && queue_of(a) == queue_of(b));
    runs.flat_map(|run| run.chunks(BATCH)).collect()
}

/// The namespace and the queue, if it changes a rule.
fn queue_of(change: &Change) -> Option<(&str, &str)> {
    if let Action::PutKeyRule { queue, .. } = &change.action { Some((&change.namespace, queue)) } else { None }
}

/// The keys and rules of a batch.
pub(super) fn of<'a>(batch: &[&'a Change]) -> Vec<(&'a str, KeyRule)> {
    let rule = |change: &&'a Change| {
        let Action::PutKeyRule { key, rule, .. } = &change.action else { return None };
        Some((key.as_str(), KeyRule::from(*rule)))
    };
    batch.iter().filter_map(rule).collect()
}

/// The rules of a queue once the changes are made.
fn after(there: &There, queue: &str, changes: &[Change]) -> Rules {
    let mut rules = there.rules.get(queue).cloned().unwrap_or_default();
    let own: Vec<&Change> =
        changes.iter().filter(|change| queue_of(change) == Some((&there.namespace.name, queue))).collect();
    rules.extend(of(&own).into_iter().map(|(key, rule)| (key.to_owned(), rule.into())));
    rules.retain(|_, rule| !rule.is_empty());
    rules
}

/// Refuses changes that would give a queue of this namespace too many rules. Deletions come first, so only the end counts.
pub(super) async fn check_count(client: &Client, there: &There, changes: &[Change]) -> Result<(), Failure> {
    let new = changes.iter().filter(|change| matches!(change.action, Action::PutKeyRule { is_new: true, .. }));
    let growing: BTreeSet<_> =
        new.filter_map(queue_of).filter(|(namespace, _)| *namespace == there.namespace.name).collect();
    for (namespace, queue) in growing {
        let mut counted: BTreeSet<String> = after(there, queue, changes).into_keys().collect();
        let stats = there.queues.iter().find(|found| found.name == queue).and_then(|found| found.stats.keys);
        if stats.is_some_and(|keys| keys.paused_keys > 0) {
            let admin = client.in_namespace(namespace).admin();
            let keys = admin.list_keys(queue).rules_only().all_pages().await?.into_iter();
            let paused: BTreeSet<String> =
                keys.filter(|key| key.rule.is_some_and(|rule| rule.paused == Some(true))).map(|key| key.key).collect();
            counted = &counted - &paused;
        }
        if counted.len() > RULES {
            return Err(Failure::usage(
                format!(
                    "nothing was changed: expected at most {RULES} rules in queue {namespace}/{queue}, but it would have {}",
                    counted.len()
                ),
                "put the most common limits in the queue's own key settings; --prune deletes the rules that the file does not list",
            ));
        }
    }
    Ok(())
}
