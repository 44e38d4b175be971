//! The keys of a queue, as `docs/reference/key-rules.md` describes them. Nothing is summed up or indexed: each question
//! scans all keys.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::format::{KeyStats, RuleChange};
use crate::key_settings::{Credit, KeySettings, MESSAGE};
use crate::rules::clock::Clock;

/// While both lanes of a priority hold something, one of so many deliveries comes from the fresh lane.
pub(super) const FRESH_TURN: u64 = 4;
/// A key with a fast rate waits for the credit of so many milliseconds.
const GATHER: u64 = 10;

/// A key.
pub(crate) type KeyName = Arc<str>;

/// All keys of a queue.
#[derive(Debug, Clone, Default)]
pub(crate) struct Keys {
    pub(crate) settings: KeySettings,
    /// The time of the current request.
    pub(crate) now: Clock,
    /// For each priority, whether an older message has the next delivery.
    pub(crate) older_is_next: [bool; 10],
    /// Whether a purge has met a key with less than its full credit.
    pub(crate) purged_credit: bool,
    table: BTreeMap<KeyName, Key>,
    /// The last number given to a place in line, or to a timer.
    last_number: u64,
}

/// A key that has messages, or less than its full credit.
#[derive(Debug, Clone, Default)]
struct Key {
    depth: u64,
    leased: u64,
    /// `None`: a whole burst.
    credit: Option<Credit>,
    /// What it offered at its last review.
    offered: u64,
    /// Its timer: the cluster time, and a number that orders the timers of one millisecond.
    timer: Option<(u64, u64)>,
    /// Its ready messages, by priority.
    lanes: BTreeMap<u8, Lanes>,
}

/// What a key has at one priority.
#[derive(Debug, Clone, Default)]
struct Lanes {
    /// Sequences.
    fresh: VecDeque<u64>,
    returned: VecDeque<u64>,
    /// Deliveries made while both lanes held something.
    contested: u64,
    /// Its place in line: the lowest number is the first. `None`: it is not in line.
    place: Option<u64>,
    /// Deliveries in its turn so far.
    served: u32,
}

impl Key {
    fn ready(&self) -> u64 {
        self.lanes.values().map(Lanes::len).sum()
    }
}

impl Lanes {
    fn len(&self) -> u64 {
        (self.fresh.len() + self.returned.len()) as u64
    }

    fn next(&self) -> Option<u64> {
        let (fresh, returned) = (self.fresh.front(), self.returned.front());
        if self.contested % FRESH_TURN == FRESH_TURN - 1 { fresh.or(returned) } else { returned.or(fresh) }.copied()
    }

    fn remove(&mut self, sequence: u64) {
        self.fresh.retain(|other| *other != sequence);
        self.returned.retain(|other| *other != sequence);
    }

    fn leave_line(&mut self) {
        (self.place, self.served) = (None, 0);
    }
}

impl Keys {
    /// Whether the queue has keys.
    pub(crate) fn are_on(&self) -> bool {
        !self.settings.key_by.is_empty() || self.outlast_key_by()
    }

    /// Whether the queue has a rule, or a message with a key.
    pub(crate) fn outlast_key_by(&self) -> bool {
        !self.settings.rules.is_empty() || self.table.values().any(|key| key.depth > 0)
    }

    /// Whether a key has as many messages as it may have. `share` is the limit of one that has no `max_depth`.
    pub(crate) fn is_full(&self, name: &str, share: Option<u64>) -> bool {
        let share = share.filter(|_| self.settings.rules.get(name).is_none_or(|rule| rule.max_depth.is_none()));
        let most = Some(self.settings.limits(name).max_depth).filter(|most| *most > 0).or(share).unwrap_or(0);
        most > 0 && self.table.get(name).is_some_and(|key| key.depth >= most)
    }

    /// A message that is not ready enters the queue.
    pub(crate) fn add_waiting(&mut self, name: &KeyName) {
        self.change(name, |key| key.depth += 1);
    }

    /// A ready message enters the queue.
    pub(crate) fn add_fresh(&mut self, name: &KeyName, priority: u8, sequence: u64) {
        self.change(name, |key| {
            key.depth += 1;
            key.lanes.entry(priority).or_default().fresh.push_back(sequence);
        });
    }

    /// A message becomes ready. `joins`: it had no key until now.
    pub(crate) fn add_returned(&mut self, name: &KeyName, priority: u8, sequence: u64, joins: bool) {
        self.change(name, |key| {
            key.depth += u64::from(joins);
            key.lanes.entry(priority).or_default().returned.push_back(sequence);
        });
    }

    /// A message stops being ready, other than by a delivery.
    pub(crate) fn remove_ready(&mut self, name: &KeyName, priority: u8, sequence: u64) {
        self.change(name, |key| key.lanes.entry(priority).or_default().remove(sequence));
    }

    pub(crate) fn end_lease(&mut self, name: &KeyName) {
        self.change(name, |key| key.leased -= 1);
    }

    pub(crate) fn end_message(&mut self, name: &KeyName) {
        self.change(name, |key| key.depth -= 1);
    }

    /// The first key in line at the highest priority that has a line: the priority, the key, and its next message.
    pub(crate) fn first(&self) -> Option<(u8, KeyName, u64)> {
        let in_line = self.table.iter().flat_map(|(name, key)| {
            key.lanes.iter().filter_map(move |(priority, lanes)| Some((*priority, lanes.place?, name, lanes.next()?)))
        });
        let (priority, _, name, sequence) = in_line.min_by_key(|(priority, place, _, _)| (9 - priority, *place))?;
        Some((priority, name.clone(), sequence))
    }

    /// Whether a key may get no lease now.
    pub(crate) fn is_held(&self, name: &str) -> bool {
        self.table.get(name).is_some_and(|key| self.slots(name, key) == 0 || self.affordable(name, key) == 0)
    }

    /// The next message of the key whose turn it is gets a lease.
    pub(crate) fn deliver(&mut self, name: &KeyName, priority: u8, sequence: u64) {
        let (limits, at) = (self.settings.limits(name), self.now.lease);
        self.change(name, |key| {
            key.leased += 1;
            key.credit = limits.rate.map(|rate| Credit { saved: rate.saved(key.credit, at) - MESSAGE, at });
            let lanes = key.lanes.entry(priority).or_default();
            lanes.contested += u64::from(!lanes.fresh.is_empty() && !lanes.returned.is_empty());
            lanes.remove(sequence);
            lanes.served += 1;
            if lanes.served >= limits.weight {
                lanes.leave_line();
            }
        });
    }

    /// Changes a rule. That applies at once, and refills no credit.
    pub(crate) fn put_rule(&mut self, change: &RuleChange) {
        let (before, at) = (self.settings.limits(&change.k).rate, self.now.lease);
        if self.settings.put(change) {
            let name = change.k.as_str().into();
            self.change(&name, |key| key.credit = before.map(|rate| Credit { saved: rate.saved(key.credit, at), at }));
        }
    }

    /// Forgets all messages that are not leased. Rules, credit and leases stay.
    pub(crate) fn purge(&mut self) {
        self.older_is_next = [false; 10];
        self.purged_credit |= self.table.values().any(|key| key.credit.is_some());
        for name in self.table.keys().cloned().collect::<Vec<_>>() {
            self.change(&name, |key| (key.depth, key.lanes) = (key.leased, BTreeMap::new()));
        }
    }

    /// The timers of all keys: the cluster time, and the number.
    pub(crate) fn timers(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        self.table.values().filter_map(|key| key.timer)
    }

    /// Fires a timer, unless a review has replaced it.
    pub(crate) fn fire(&mut self, timer: (u64, u64)) {
        let found = self.table.iter().find(|(_, key)| key.timer == Some(timer));
        if let Some(name) = found.map(|(name, _)| name.clone()) {
            self.review(&name);
        }
    }

    /// The ready messages of paused keys.
    pub(crate) fn paused_messages(&self) -> u64 {
        self.table.iter().filter(|(name, _)| self.settings.limits(name).paused).map(|(_, key)| key.ready()).sum()
    }

    /// As a look at the queue shows them; `None`: it has no keys.
    pub(crate) fn stats(&self) -> Option<KeyStats> {
        let sum = |of: fn(&Key) -> u64| self.table.values().map(of).sum();
        self.are_on().then(|| KeyStats {
            keys: sum(|key| u64::from(key.depth > 0)),
            held_keys: sum(|key| u64::from(key.ready() > 0 && key.offered == 0)),
            held_messages: sum(|key| key.ready() - key.offered),
            rules: self.settings.rules.len() as u64,
            paused_keys: self.settings.rules.values().filter(|rule| rule.paused.is_some()).count() as u64,
        })
    }

    /// Reviews the keys that have ready messages and offer none, by name. No history has more keys than one page.
    pub(crate) fn review_held(&mut self) {
        let held = self.table.iter().filter(|(_, key)| key.ready() > 0 && key.offered == 0);
        for name in held.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.review(&name);
        }
    }

    pub(crate) fn review(&mut self, name: &KeyName) {
        self.change(name, |_| {});
    }

    /// Its free slots; none during a pause.
    fn slots(&self, name: &str, key: &Key) -> u64 {
        let limits = self.settings.limits(name);
        match limits.max_leased {
            _ if limits.paused => 0,
            0 => u64::MAX,
            most => most.saturating_sub(key.leased),
        }
    }

    /// The messages that its credit pays for.
    fn affordable(&self, name: &str, key: &Key) -> u64 {
        self.settings.limits(name).rate.map_or(u64::MAX, |rate| rate.saved(key.credit, self.now.lease) / MESSAGE)
    }

    /// Changes a key, and reviews it: its credit, its offer, its places in line, and its timer.
    fn change(&mut self, name: &KeyName, change: impl FnOnce(&mut Key)) {
        let mut key = self.table.remove(name).unwrap_or_default();
        change(&mut key);

        let (rate, at) = (self.settings.limits(name).rate, self.now.lease);
        let lacking = rate.map(|rate| (rate, rate.saved(key.credit, at))).filter(|(rate, saved)| *saved < rate.full());
        key.credit = lacking.map(|(_, saved)| Credit { saved, at });

        let (ready, slots) = (key.ready(), self.slots(name, &key));
        key.offered = ready.min(slots).min(self.affordable(name, &key));

        key.lanes.retain(|_, lanes| lanes.len() > 0);
        for lanes in key.lanes.values_mut() {
            if key.offered == 0 {
                lanes.leave_line();
            } else if lanes.place.is_none() {
                lanes.place = Some(self.number());
            }
        }

        let due = lacking.and_then(|(rate, saved)| {
            let wanted = match key.depth {
                0 => rate.full(),
                _ if ready > 0 && slots > 0 && saved < MESSAGE => {
                    (rate.milli * GATHER / MESSAGE).clamp(1, rate.burst) * MESSAGE
                }
                _ => return None,
            };
            Some(self.now.cluster + (wanted - saved).div_ceil(rate.milli))
        });
        if due != key.timer.map(|(due, _)| due) {
            key.timer = due.map(|due| (due, self.number()));
        }
        if key.depth > 0 || key.credit.is_some() {
            self.table.insert(name.clone(), key);
        }
    }

    fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}
