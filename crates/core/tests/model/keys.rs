//! Keys of the model: `docs/reference/key-rules.md`. Depths, leases and ready messages are counted anew each time. Only what the
//! rules make depend on the past is kept: who stands in line, and what each key's last review found.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher as _;

use siphasher::sip128::{Hasher128 as _, SipHasher13};
use ticketrail_core::Space;
use ticketrail_core::command::{KeyRule, Verdict};
use ticketrail_core::query::{KeyHoldReason, KeyLimits, LimitKind};
use ticketrail_history::rules::clock::Clock;

use super::Model;
use super::dependencies::{Credit, MESSAGE, of_rate, rate, saved};
use super::queue::{Message, Queue, Ready, State};

/// What a queue knows of its keys.
#[derive(Debug, Clone, Default)]
pub(crate) struct Keys {
    pub(crate) rules: BTreeMap<String, KeyRule>,
    pub(crate) known: BTreeMap<String, Key>,
    /// By priority: the keys in line, each with the deliveries that it has had in this turn.
    lines: [Vec<(String, u32)>; 10],
    /// By priority: whether a key had the last delivery, so that an older message has the next.
    is_older_next: [bool; 10],
    /// Timers ever set: those of one millisecond fire in this order.
    timers: u64,
    /// The first sequence after the last purge.
    purged_below: u64,
    /// The keys of purged messages that are not swept yet.
    pub(crate) unswept: BTreeSet<String>,
    /// Reviews ever made.
    pub(crate) reviews: u64,
    /// How often a turn found its key held.
    pub(crate) found_held: u64,
}

/// A key, as its last review left it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Key {
    credit: Credit,
    /// That of its queue. If that has another, it has not been reviewed since a purge.
    purged_below: u64,
    pub(crate) offered: u64,
    /// When its timer fires, and as the how manieth it was set.
    pub(crate) timer: Option<(u64, u64)>,
    /// By priority: deliveries made while it had both new and returned messages.
    contested: [u64; 10],
    /// When each of these ends. Only a review notices that it has.
    pub(crate) paused_until: Option<u64>,
    pub(crate) held_until: Option<u64>,
    pub(crate) probing_until: Option<u64>,
    /// The sequence of the message that is leased as its probe.
    pub(super) probe: Option<u64>,
    /// Whether a probe has failed since the probing began.
    probe_failed: bool,
}

/// What a receive finds next in a queue.
pub(super) enum Next {
    /// A message, and whether there were both new and returned ones.
    Message(u64, bool),
    /// The key whose turn it is, but which is held.
    Held(String),
}

/// The key that a value stands for.
pub(crate) fn key_of(value: &str) -> String {
    if value.len() <= 256 {
        return value.into();
    }
    let mut hasher = SipHasher13::new();
    hasher.write(value.as_bytes());
    format!("hash:{:032x}", hasher.finish128().as_u128())
}

impl Message {
    pub(crate) fn is_ready(&self) -> bool {
        matches!(self.state, State::Ready(_))
    }
}

impl Queue {
    pub(crate) fn has_keys(&self) -> bool {
        !self.settings.key_by().is_empty() || self.keeps_keys()
    }

    /// Whether it would have keys without its `key_by`.
    pub(super) fn keeps_keys(&self) -> bool {
        !self.keys.rules.is_empty() || self.messages.iter().any(|message| message.key.is_some())
    }

    /// The key of a message that enters now.
    pub(super) fn key_for(&self, message: &Message) -> Option<String> {
        let key_by = self.settings.key_by();
        let header = key_by.strip_prefix("header:").and_then(|name| message.content.headers.get(name));
        let tag = key_by.strip_prefix("tag:").and_then(|name| message.content.tags.get(name));
        let value = header.or(tag).or((key_by == "group").then_some(&message.group));
        self.has_keys().then(|| key_of(value.map_or("", String::as_str)))
    }

    pub(super) fn of_key(&self, name: &str) -> impl Iterator<Item = &Message> {
        self.messages.iter().filter(move |message| message.key.as_deref() == Some(name))
    }

    pub(super) fn key_limits(&self, name: &str) -> KeyLimits {
        let rule = self.keys.rules.get(name).copied().unwrap_or_default();
        let limit = |own: Option<u64>, usual: Option<u64>| own.or(usual.filter(|_| !name.is_empty())).unwrap_or(0);
        KeyLimits {
            weight: rule.weight.unwrap_or(1),
            max_leased: limit(rule.max_leased, self.settings.key_max_leased),
            rate_milli: limit(rule.rate_milli, self.settings.key_rate_milli),
            burst: limit(rule.burst, self.settings.key_burst),
            max_depth: limit(rule.max_depth, self.settings.key_max_depth),
            paused: rule.paused == Some(true)
                || self.keys.known.get(name).is_some_and(|key| key.paused_until.is_some()),
        }
    }

    fn key_rate(&self, name: &str) -> Option<(u64, u64)> {
        let limits = self.key_limits(name);
        rate(Some(limits.rate_milli), Some(limits.burst))
    }

    /// How many leases a key may get now, or what holds it.
    pub(super) fn room(&self, name: &str, lease_now: u64) -> Result<u64, KeyHoldReason> {
        let limits = self.key_limits(name);
        let leased = self.of_key(name).filter(|message| message.lease().is_some()).count() as u64;
        let slots = if limits.max_leased == 0 { u64::MAX } else { limits.max_leased.saturating_sub(leased) };
        let credit = self.keys.known.get(name).and_then(|key| key.credit);
        let paid = self.key_rate(name).map_or(u64::MAX, |rate| saved(rate, credit, lease_now) / MESSAGE);
        let probed = self.keys.known.get(name).filter(|key| key.probing_until.is_some());
        let is_unavailable = probed.is_some_and(|key| key.held_until.is_some() || key.probe.is_some());
        let slots = if probed.is_some() { slots.min((!is_unavailable).into()) } else { slots };
        match (limits.paused, slots, paid) {
            (true, _, _) => Err(KeyHoldReason::Paused),
            (false, 0, _) if is_unavailable => Err(KeyHoldReason::Unavailable),
            (false, 0, _) => Err(KeyHoldReason::MaxLeased),
            (false, _, 0) => Err(KeyHoldReason::Rate),
            (false, _, _) => Ok(slots.min(paid)),
        }
    }

    /// When the pause of a key ends, or else its hold.
    pub(super) fn held_until(&self, name: &str) -> Option<u64> {
        self.keys.known.get(name).and_then(|key| key.paused_until.or(key.held_until))
    }

    /// Brings the credit of a key up to date, less so many messages.
    pub(super) fn accrue(&mut self, name: &str, lease_now: u64, spent: u64) {
        let rate = self.key_rate(name);
        let key = self.keys.known.entry(name.into()).or_default();
        key.credit = rate.map(|rate| (saved(rate, key.credit, lease_now) - spent * MESSAGE, lease_now));
    }

    /// The four steps of a review.
    pub(super) fn review(&mut self, name: &str, clock: &Clock) {
        self.accrue(name, clock.lease, 0);
        let leased: Vec<u64> = self.of_key(name).filter(|m| m.lease().is_some()).map(|m| m.sequence).collect();
        let key = self.keys.known.entry(name.into()).or_default();
        for end in [&mut key.paused_until, &mut key.held_until, &mut key.probing_until] {
            end.take_if(|end| *end <= clock.cluster);
        }
        key.probe = key.probe.filter(|probe| key.probing_until.is_some() && leased.contains(probe));
        let ready: Vec<u8> = self.of_key(name).filter(|m| m.is_ready()).map(|message| message.priority).collect();
        let (room, rate) = (self.room(name, clock.lease), self.key_rate(name));
        let is_empty = self.of_key(name).next().is_none();
        let keys = &mut self.keys;
        keys.reviews += 1;
        let key = keys.known.entry(name.into()).or_default();
        // A full credit is forgotten.
        key.credit = key.credit.filter(|(saved, _)| rate.is_some_and(|(_, burst)| *saved < burst * MESSAGE));
        key.purged_below = keys.purged_below;
        key.offered = room.unwrap_or(0).min(ready.len() as u64);
        for (priority, line) in keys.lines.iter_mut().enumerate() {
            let has_ready = ready.contains(&(priority as u8));
            if !has_ready {
                key.contested[priority] = 0;
            }
            if !has_ready || key.offered == 0 {
                line.retain(|(other, _)| other != name);
            } else if !line.iter().any(|(other, _)| other == name) {
                line.push((name.into(), 0));
            }
        }
        let due = match (rate, key.credit) {
            (Some((milli, burst)), Some((saved, _))) if is_empty => {
                Some(clock.cluster + (burst * MESSAGE - saved).div_ceil(milli))
            }
            (Some(rate), credit) if room == Err(KeyHoldReason::Rate) && !ready.is_empty() => {
                Some(of_rate(rate, credit, clock.cluster, clock.lease).1.0)
            }
            (_, _) => None,
        };
        let due = [due, key.paused_until, key.held_until, key.probing_until].into_iter().flatten().min();
        if due != key.timer.map(|(due, _)| due) {
            keys.timers += 1;
            key.timer = due.map(|due| (due, keys.timers));
        }
        if is_empty && due.is_none() {
            keys.known.remove(name);
        }
    }

    /// Of the highest priority that has a key in line or an older message, the one whose turn it is.
    pub(super) fn next(&self, lease_now: u64) -> Option<Next> {
        (0..10).rev().find_map(|priority| {
            let at = usize::from(priority);
            let older = self.next_of(None, priority, self.contested[at]);
            let Some((name, _)) =
                self.keys.lines[at].first().filter(|_| older.is_none() || !self.keys.is_older_next[at])
            else {
                return older;
            };
            if self.room(name, lease_now).is_err() {
                return Some(Next::Held(name.clone()));
            }
            self.next_of(Some(name), priority, self.keys.known[name].contested[at])
        })
    }

    /// Among the ready messages of one key, or of none, and one priority: returned ones in order of return before new ones by
    /// sequence, but every fourth delivery made while there are both is a new one.
    fn next_of(&self, key: Option<&str>, priority: u8, contested: u64) -> Option<Next> {
        let ready = self.messages.iter().filter_map(|message| match message.state {
            State::Ready(ready) if message.priority == priority && message.key.as_deref() == key => {
                Some((ready, message.sequence))
            }
            State::Ready(_) | State::Delayed(_) | State::Blocked { .. } | State::Leased(_) => None,
        });
        let new = ready.clone().find(|(ready, _)| ready.is_new).map(|(_, sequence)| sequence);
        let returned = ready.filter(|(ready, _)| !ready.is_new).min_by_key(|(ready, _)| ready.returned);
        let probes_anew =
            key.map(|name| &self.keys.known[name]).is_some_and(|key| key.probing_until.is_some() && key.probe_failed);
        match (returned, new) {
            (Some(_), Some(new)) if probes_anew || (contested + 1).is_multiple_of(4) => Some(Next::Message(new, true)),
            (Some((_, returned)), new) => Some(Next::Message(returned, new.is_some())),
            (None, new) => new.map(|new| Next::Message(new, false)),
        }
    }

    /// A message has just been leased. That costs its key credit, and one delivery of its turn.
    pub(super) fn count_delivery(&mut self, sequence: u64, contested: bool, clock: &Clock) {
        let Some(message) = self.message(sequence) else { return };
        let (at, name) = (usize::from(message.priority), message.key.clone());
        let is_older = |other: &Message| other.is_ready() && other.key.is_none() && other.priority == message.priority;
        self.keys.is_older_next[at] = name.is_some() && self.messages.iter().any(is_older);
        let Some(name) = name else {
            self.contested[at] += u64::from(contested);
            return;
        };
        self.accrue(&name, clock.lease, 1);
        let key = self.keys.known.entry(name.clone()).or_default();
        key.probe = Some(sequence);
        key.contested[at] += u64::from(contested);
        let weight = self.key_limits(&name).weight;
        let line = &mut self.keys.lines[at];
        line[0].1 += 1;
        if line[0].1 >= weight {
            line[0].1 = 0;
            line.rotate_left(1);
        }
        self.review(&name, clock);
    }

    /// A purge visits no key: each keeps its credit and its timer, and has nothing to offer.
    pub(super) fn purge_keys(&mut self, taken: &[Message]) {
        (self.keys.lines, self.keys.is_older_next) = Default::default();
        self.keys.purged_below = self.next_sequence;
        self.keys.unswept.extend(taken.iter().filter_map(|message| message.key.clone()));
        for key in self.keys.known.values_mut() {
            (key.offered, key.contested) = (0, [0; 10]);
        }
    }

    /// The sweep reviews the keys of purged messages, unless something else has since the purge.
    pub(super) fn sweep_keys(&mut self, clock: &Clock) {
        for name in std::mem::take(&mut self.keys.unswept) {
            if self.keys.known.get(&name).is_some_and(|key| key.purged_below != self.keys.purged_below) {
                self.review(&name, clock);
            }
        }
    }
}

impl Model {
    /// "A key that is unavailable": what the verdict on a leased message does to its key.
    /// Returns whether a closed breaker does not hear it.
    pub(super) fn tell_key(&mut self, index: usize, sequence: u64, verdict: &Verdict) -> bool {
        let (now, queue) = (self.clock.cluster, &mut self.queues[index]);
        let name = queue.message(sequence).and_then(|message| message.key.clone());
        let Some(name) = name.filter(|name| self.holds_keys && !name.is_empty()) else { return false };
        let key = queue.keys.known.entry(name.clone()).or_default();
        let is_known = key.probing_until > Some(now);
        let is_timeout =
            matches!(verdict, Verdict::Retry(it) if it.failure.as_ref().is_some_and(|it| it.code == "TIMEOUT"));
        let as_unavailable = Verdict::Unavailable(Default::default());
        key.held_until = match if is_timeout { &as_unavailable } else { verdict } {
            Verdict::Unavailable(it) => {
                key.probe = key.probe.filter(|_| is_known);
                key.probe_failed = (is_known && key.probe_failed) || key.probe == Some(sequence);
                key.held_until.max(Some(now + it.delay_ms.max(if key.probe == Some(sequence) { 200 } else { 0 })))
            }
            Verdict::Release(_) | Verdict::Extend(_) => return false,
            _ if !is_known || key.held_until > Some(now) => return false,
            Verdict::Ack(_) | Verdict::Retry(_) | Verdict::Reject(_) | Verdict::NoEffect(_) => None,
        };
        key.probing_until = key.held_until.map(|until| until + 300_000);
        queue.review(&name, &self.clock);
        is_known && matches!(verdict, Verdict::Unavailable(_))
    }

    /// Whether a message is a dead letter that would get this key in the queue that it came from.
    pub(crate) fn came_with_key(&self, message: &Message, value: &str) -> bool {
        let source = message.dead_letter.as_ref().and_then(|dead| self.queue(&dead.source));
        let source = source.map(|index| &self.queues[index]).filter(|queue| !queue.settings.key_by().is_empty());
        source.and_then(|queue| queue.key_for(message)) == Some(key_of(value))
    }

    /// Whether a `max_leased` counts the lease of a message.
    pub(crate) fn counts_lease(&self, index: usize, sequence: u64) -> bool {
        let queue = &self.queues[index];
        let key = queue.message(sequence).and_then(|message| message.key.as_ref());
        key.is_some_and(|name| queue.key_limits(name).max_leased > 0)
            || self.limits(index).iter().any(|limit| limit.kind == LimitKind::Leases)
    }

    /// Reviews the key of a message, if it has one.
    pub(super) fn review(&mut self, index: usize, sequence: u64) {
        let queue = &mut self.queues[index];
        if let Some(name) = queue.message(sequence).and_then(|message| message.key.clone()) {
            queue.review(&name, &self.clock);
        }
    }

    /// A message that has just entered a queue gets its key. With one it is stored in the deferred space, and stands in the
    /// queue's returned lane while it is ready, though for its key it is new.
    pub(super) fn give_key(&mut self, index: usize, sequence: u64) {
        let queue = &mut self.queues[index];
        let key = queue.message(sequence).and_then(|message| queue.key_for(message));
        let Some(message) = queue.message_mut(sequence).filter(|_| key.is_some()) else { return };
        (message.key, message.space) = (key, Space::Deferred);
        if let State::Ready(Ready { returned, .. }) = &mut message.state {
            self.returns += 1;
            *returned = Some(self.returns);
        }
    }
}
