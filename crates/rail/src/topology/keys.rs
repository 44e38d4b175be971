//! The rules of keys in a file, and how they differ from those of the server.

use ticketrail_client::{QueueConfig, QueueInfo};

use super::{Action, Change, There, compare};
use crate::settings::has_key_by;
use crate::settings::rule::{RuleTable, Rules};
use crate::settings::table::{QueueTable, Table};

/// The longest key. The server lists a longer value by its hash, so a file that named it would never match.
const KEY_BYTES: usize = 256;

/// Refuses rules that a file cannot have.
pub(super) fn check(rules: &Rules) -> Result<(), String> {
    match rules.keys().find(|key| key.len() > KEY_BYTES) {
        Some(key) => Err(format!(
            "expected keys of at most {KEY_BYTES} bytes, but one has {}; name it by its hash, which `rail queue keys QUEUE --key KEY` \
             shows",
            key.len()
        )),
        None => Ok(()),
    }
}

/// Whether a queue is about to take its keys from a tag or the group. The steps of sagas must have their `key` first.
pub(super) fn needs_step_keys(found: &QueueInfo, wanted: &QueueConfig) -> bool {
    let is_new = wanted.key_by != found.settings.key_by;
    is_new && wanted.key_by.as_deref().is_some_and(|source| source == "group" || source.starts_with("tag:"))
}

/// A queue as an export has it, and what that leaves out: without `key_by`, a new queue would refuse rules and limits of keys.
pub(super) fn table(queue: &QueueInfo, there: &There) -> (QueueTable, Vec<&'static str>) {
    let defaults = &there.namespace.defaults;
    let mut settings = Table::of(&queue.settings, defaults);
    let keys = there.rules.get(&queue.name).filter(|rules| !rules.is_empty());
    if has_key_by(&queue.settings) {
        return (QueueTable { settings, keys: keys.cloned() }, Vec::new());
    }
    let mut left_out = settings.remove_key_limits();
    left_out.retain(|name| !is_inherited(name, &queue.settings, defaults));
    left_out.extend(keys.map(|_| "the rules of its keys"));
    (QueueTable { settings, keys: None }, left_out)
}

fn is_inherited(name: &str, settings: &QueueConfig, defaults: &QueueConfig) -> bool {
    crate::settings::named(name).is_ok_and(|setting| setting.value(settings) == setting.value(defaults))
}

/// The changes that remove a rule, and those that set one. The first must come before the change of the queue, which may be allowed
/// only without rules; the others after it, because they need its `key_by`.
pub(super) fn changes(there: &There, queue: &str, wanted: &Rules, prune: bool) -> (Vec<Change>, Vec<Change>) {
    let found = there.rules.get(queue);
    let change = |(key, rule): (&String, RuleTable)| {
        let before = found.and_then(|found| found.get(key));
        (before.copied().unwrap_or_default() != rule).then(|| Change {
            action: Action::PutKeyRule { queue: queue.to_owned(), key: key.clone(), rule, is_new: before.is_none() },
            namespace: there.namespace.name.clone(),
            differences: compare::differences(&RuleTable::NAMES, before, rule),
        })
    };
    let unnamed = found.into_iter().flat_map(Rules::keys).filter(|key| prune && !wanted.contains_key(*key));
    let all = unnamed.map(|key| (key, RuleTable::default())).chain(wanted.iter().map(|(key, rule)| (key, *rule)));
    let (removed, set): (Vec<_>, Vec<_>) = all.partition(|(_, rule)| rule.is_empty());
    (removed.into_iter().filter_map(change).collect(), set.into_iter().filter_map(change).collect())
}
