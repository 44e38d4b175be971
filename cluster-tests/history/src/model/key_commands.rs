//! The commands that change what keys may do: updates of a queue, and rules.

use super::keys::Keys;
use super::{Model, Step};
use crate::format::{Applied, BY_GROUP, BY_HEADER, QueueName, Refusal, RuleChange, Settings};
use crate::key_settings::KeySettings;

/// Rules in one queue.
const RULES: usize = 10_000;
/// The highest `max_leased`, rate and burst.
const MOST: [u64; 3] = [1_000_000, 1_000_000_000, 1_000_000];

fn refused(why: &str) -> Step<Applied> {
    Ok(Applied::Refused(Refusal::new(why)))
}

/// Whether the settings of keys are within their limits, and go with this `max_wait`.
pub(super) fn in_range(settings: &KeySettings, max_wait: u64) -> bool {
    let has_source = [BY_HEADER, BY_GROUP].contains(&settings.key_by.as_str());
    (settings.key_by.is_empty() || (has_source && max_wait == 0))
        && settings.defaults.iter().zip(MOST).all(|(limit, most)| *limit <= most)
}

impl Keys {
    /// The settings after `changes`, in a queue that will have this `max_wait`. `None`: they are refused.
    pub(super) fn updated(&self, changes: &Settings, max_wait: u64) -> Option<KeySettings> {
        let mut after = self.settings.clone();
        after.update(changes);
        let has_new_limit = after.defaults.iter().zip(self.settings.defaults).any(|(new, old)| *new > 0 && *new != old);
        let has_keys = !after.key_by.is_empty() || self.outlast_key_by();
        let fits = if has_keys { max_wait == 0 } else { !has_new_limit };
        (fits && in_range(&after, max_wait)).then_some(after)
    }
}

impl Model {
    /// The keys of a queue of this name that is made now, with the defaults of its namespace.
    pub(super) fn inherited_keys(&self, name: &QueueName) -> Keys {
        let mut keys = Keys::default();
        if let Some(namespace) = self.namespaces.get(name.namespace()) {
            keys.settings.update(&namespace.defaults);
        }
        keys
    }

    /// Carries out an update of a queue.
    pub(super) fn update(&mut self, name: &QueueName, changes: &Settings) -> Step<Applied> {
        let Some(id) = self.names.get(name).copied() else { return refused("QUEUE_NOT_FOUND") };
        let queue = self.queue_mut(id)?;
        let settings = queue.settings.clone().with(changes);
        let Some(of_keys) = queue.keys.updated(changes, settings.max_wait).filter(|_| settings.lawful(name)) else {
            return refused("INVALID");
        };
        let is_other_rate = of_keys.defaults[1..3] != queue.keys.settings.defaults[1..3];
        (queue.settings, queue.keys.settings) = (settings, of_keys);
        self.credit_in_doubt |= is_other_rate && self.queue_mut(id)?.keys.purged_credit;
        let limits = [changes.key_max_leased, changes.key_rate, changes.key_burst, changes.key_max_depth];
        if self.reviews_keys && (changes.key_by.is_some() || limits != [None; 4]) {
            self.queue_mut(id)?.keys.review_held();
        }
        Ok(Applied::Changed { q: id })
    }

    pub(super) fn put_key_rule(&mut self, name: &QueueName, change: &RuleChange) -> Step<Applied> {
        let rule = change.rule;
        let mut limits = [rule.max_leased, rule.rate, rule.burst].into_iter().zip(MOST);
        if rule.weight.is_some_and(|weight| !(1..=1_000).contains(&weight)) || limits.any(|(it, most)| it > Some(most))
        {
            return refused("INVALID");
        }
        let Some(id) = self.names.get(name).copied() else { return refused("QUEUE_NOT_FOUND") };
        let queue = self.queue_mut(id)?;
        let mut after = queue.keys.settings.clone();
        let is_changed = after.put(change);
        if !queue.keys.are_on() || after.rules.len() > RULES {
            return refused("INVALID");
        }
        queue.keys.put_rule(change);
        queue.head.changed |= is_changed;
        Ok(Applied::Changed { q: id })
    }

    pub(super) fn delete_key_rule(&mut self, name: &QueueName, key: &str) -> Step<Applied> {
        let Some(id) = self.names.get(name).copied() else { return refused("QUEUE_NOT_FOUND") };
        let queue = self.queue_mut(id)?;
        let had_one = queue.keys.settings.rules.contains_key(key);
        queue.keys.put_rule(&RuleChange::deletion(key.to_owned()));
        queue.head.changed |= had_one;
        Ok(Applied::Removed { n: had_one.into() })
    }
}
