//! The rules and settings of keys, and what is shown of keys.

use std::collections::BTreeSet;

use ticketrail_core::Timestamp;
use ticketrail_core::command::{DeleteKeyRule, KeyRule, PutKeyRule, QueueSettings};
use ticketrail_core::query::{KeyHold, KeyHoldReason, KeyInfo, KeyStats};
use ticketrail_core::reply::{Answered, Full, Rejection, Removed};

use super::keys::key_of;
use super::queue::{Message, Queue, State};
use super::{Answer, Model, invalid};

impl Model {
    pub(super) fn put_key_rule(&mut self, put: &PutKeyRule) -> Answer {
        for (_, new) in put.changes() {
            for (field, value, range) in [
                ("weight", new.weight.map(u64::from), 1..=1_000),
                ("max_leased", new.max_leased, 0..=1_000_000),
                ("rate", new.rate_milli, 0..=1_000_000_000),
                ("burst", new.burst, 0..=1_000_000),
            ] {
                if value.is_some_and(|value| !range.contains(&value)) {
                    return Err(invalid(field));
                }
            }
        }
        let index = self.wanted(&put.queue)?;
        if !self.queues[index].has_keys() {
            return Err(invalid("queue"));
        }
        for (value, new) in put.changes() {
            let name = key_of(value);
            let old = self.queues[index].keys.rules.get(&name).copied().unwrap_or_default();
            let kept = if put.replace { KeyRule::default() } else { old };
            let until = (new.paused() && put.pause_for_ms > 0).then_some(self.clock.cluster + put.pause_for_ms);
            let rule = KeyRule {
                weight: new.weight.or(kept.weight),
                max_leased: new.max_leased.or(kept.max_leased),
                rate_milli: new.rate_milli.or(kept.rate_milli),
                burst: new.burst.or(kept.burst),
                max_depth: new.max_depth.or(kept.max_depth),
                paused: (new.paused.or(old.paused) == Some(true) && until.is_none()).then_some(true),
            };
            self.set_key_rule(index, &name, rule, new.paused, until);
        }
        Ok(self.changed(index))
    }

    pub(super) fn delete_key_rule(&mut self, delete: &DeleteKeyRule) -> Answer {
        let (index, name) = (self.wanted(&delete.queue)?, key_of(&delete.key));
        let count = self.queues[index].keys.rules.contains_key(&name).into();
        self.set_key_rule(index, &name, KeyRule::default(), Some(false), None);
        Ok(Answered::KeyRuleDeleted(Removed { count }))
    }

    /// `paused`: whether the command pauses or resumes the key; `until`: when that pause ends.
    fn set_key_rule(&mut self, index: usize, name: &str, rule: KeyRule, paused: Option<bool>, until: Option<u64>) {
        let queue = &mut self.queues[index];
        let mut key = queue.keys.known.get(name).cloned().unwrap_or_default();
        let before = (queue.keys.rules.get(name).copied().unwrap_or_default(), key.paused_until, key.probing_until);
        if paused.is_some() {
            key.paused_until = until;
        }
        if paused == Some(false) {
            (key.held_until, key.probing_until) = (None, None);
        }
        if before == (rule, key.paused_until, key.probing_until) {
            return;
        }
        queue.keys.known.insert(name.into(), key);
        queue.accrue(name, self.clock.lease, 0);
        queue.keys.rules.insert(name.into(), rule);
        queue.keys.rules.retain(|_, rule| *rule != KeyRule::default());
        queue.review(name, &self.clock);
    }

    /// An update that names a setting of keys reviews the held ones, by name. No story has more keys than one page.
    pub(super) fn review_held_keys(&mut self, index: usize, changes: &QueueSettings) {
        let limits = [changes.key_max_leased, changes.key_rate_milli, changes.key_burst, changes.key_max_depth];
        if !self.holds_keys || (changes.key_by.is_none() && limits == [None; 4]) {
            return;
        }
        let queue = &mut self.queues[index];
        for name in queue.key_names() {
            if queue.ready_of(&name) > 0 && queue.offered_by(&name) == 0 {
                queue.review(&name, &self.clock);
            }
        }
    }
}

fn key_limits(settings: &QueueSettings) -> [(&'static str, u64, u64); 4] {
    [
        ("key_max_leased", settings.key_max_leased(), 1_000_000),
        ("key_rate", settings.key_rate_milli(), 1_000_000_000),
        ("key_burst", settings.key_burst(), 1_000_000),
        ("key_max_depth", settings.key_max_depth(), u64::MAX),
    ]
}

/// What holds for the settings of a queue and for the defaults of a namespace.
pub(super) fn check(settings: &QueueSettings) -> Result<(), Rejection> {
    let key_by = settings.key_by();
    let name = key_by.strip_prefix("header:").or(key_by.strip_prefix("tag:"));
    let is_name = |name: &str| !name.is_empty() && name.trim() == name && !name.contains(char::is_control);
    if key_by.len() > 256 || !(key_by.is_empty() || key_by == "group" || name.is_some_and(is_name)) {
        return Err(invalid("key_by"));
    }
    if let Some((field, ..)) = key_limits(settings).into_iter().find(|(_, value, most)| value > most) {
        return Err(invalid(field));
    }
    if !key_by.is_empty() && settings.max_wait_ms() > 0 {
        return Err(invalid("key_by"));
    }
    Ok(())
}

/// What depends on whether a queue has keys. `keeps_keys`: it has them even without `key_by`.
pub(super) fn check_change(before: &QueueSettings, after: &QueueSettings, keeps_keys: bool) -> Result<(), Rejection> {
    let has_keys = keeps_keys || !after.key_by().is_empty();
    if has_keys && after.max_wait_ms() > 0 {
        return Err(invalid("max_wait"));
    }
    match key_limits(after).into_iter().zip(key_limits(before)).find(|(new, old)| new.1 != 0 && new != old) {
        Some(((field, ..), _)) if !has_keys => Err(invalid(field)),
        Some(_) | None => Ok(()),
    }
}

impl Queue {
    /// The refusal of one more message, if its key is full.
    pub(super) fn key_bound_passed(&self, message: &Message, has_shares: bool) -> Option<Full> {
        let name = self.key_for(message)?;
        let (mut limit, held) = (self.key_limits(&name).max_depth, self.of_key(&name).count() as u64);
        let is_lifted = self.keys.rules.get(&name).is_some_and(|rule| rule.max_depth.is_some());
        if limit == 0 && has_shares && !is_lifted && !self.settings.key_by().is_empty() {
            limit = self.share(message.size()).unwrap_or(0);
        }
        let (queue, bound) = (self.name.clone(), "key_max_depth".into());
        (limit > 0 && held >= limit).then_some(Full {
            queue,
            bound,
            limit,
            held,
            retry_after_ms: 1_000,
            key: Some(name),
        })
    }

    /// The keys with messages, a rule or a hold, by name.
    pub(crate) fn key_names(&self) -> BTreeSet<String> {
        let of_messages = self.messages.iter().filter_map(|message| message.key.clone());
        let held = self.keys.known.keys().filter(|name| self.held_until(name).is_some());
        of_messages.chain(self.keys.rules.keys().chain(held).cloned()).collect()
    }

    fn ready_of(&self, name: &str) -> u64 {
        self.of_key(name).filter(|message| message.is_ready()).count() as u64
    }

    fn offered_by(&self, name: &str) -> u64 {
        self.keys.known.get(name).map_or(0, |key| key.offered)
    }

    /// The sum of all offers, and the older messages.
    pub(super) fn offered(&self) -> u64 {
        let older = self.messages.iter().filter(|message| message.is_ready() && message.key.is_none()).count();
        older as u64 + self.keys.known.values().map(|key| key.offered).sum::<u64>()
    }

    pub(super) fn key_stats(&self) -> Option<KeyStats> {
        let mut stats = self.has_keys().then(KeyStats::default)?;
        for name in self.key_names() {
            let (ready, offered, rule) = (self.ready_of(&name), self.offered_by(&name), self.keys.rules.get(&name));
            stats.keys += u64::from(self.of_key(&name).next().is_some());
            stats.held_keys += u64::from(ready > 0 && offered == 0);
            stats.held_messages += ready - offered;
            stats.rules += u64::from(rule.is_some());
            stats.paused_keys += u64::from(self.key_limits(&name).paused);
        }
        Some(stats)
    }

    /// What holds a key that is paused or has ready messages. One that has room by now, but has not been reviewed since, is
    /// still held by what it waits for: its timer, or else the end of a lease.
    pub(super) fn key_hold(&self, name: &str, lease_now: u64) -> Option<KeyHold> {
        let timer = self.keys.known.get(name).and_then(|key| key.timer).map(|(due, _)| Timestamp(due));
        let waits_for = if timer.is_some() { KeyHoldReason::Rate } else { KeyHoldReason::MaxLeased };
        let reason = self.room(name, lease_now).err().or((self.offered_by(name) == 0).then_some(waits_for))?;
        let until = self.held_until(name).filter(|_| !self.keys.rules.get(name).is_some_and(KeyRule::paused));
        let more_at = until.map(Timestamp).or(timer.filter(|_| reason == KeyHoldReason::Rate));
        (reason == KeyHoldReason::Paused || until.is_some() || self.ready_of(name) > 0).then(|| KeyHold {
            key: name.into(),
            reason,
            more_at,
        })
    }

    pub(crate) fn key_info(&self, name: &str, lease_now: u64) -> KeyInfo {
        // Only the first of each lane counts, as for a queue.
        let ready = self.of_key(name).filter_map(|message| match message.state {
            State::Ready(ready) => Some((ready, message.priority)),
            State::Delayed(_) | State::Blocked { .. } | State::Leased(_) => None,
        });
        let mut lanes = BTreeSet::new();
        let firsts = ready.filter(|(ready, priority)| !ready.is_new || lanes.insert(*priority));
        KeyInfo {
            key: name.into(),
            depth: self.of_key(name).count() as u64,
            ready: self.ready_of(name),
            leased: self.of_key(name).filter(|message| message.lease().is_some()).count() as u64,
            oldest_ready_at: firsts.map(|(ready, _)| Timestamp(ready.since)).min(),
            hold: self.key_hold(name, lease_now),
            rule: self.keys.rules.get(name).copied(),
            limits: self.key_limits(name),
        }
    }
}
