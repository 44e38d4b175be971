//! The sums over the keys of a queue. They are part of its record, so neither a query nor a purge visits a key.

use crate::planted::{Bug, is_planted};
use crate::queue::counters::QueueRecord;
use crate::queue::key::info::KeyStats;
use crate::queue::key::turns::TurnsRecord;

/// What a queue counts of its keys. It has this record from its first key on.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct KeyCounters {
    /// Messages with a key.
    #[prost(uint64, tag = "1")]
    pub messages: u64,
    /// Those that are leased.
    #[prost(uint64, tag = "2")]
    pub leased: u64,
    /// Keys with messages.
    #[prost(uint64, tag = "3")]
    pub keys: u64,
    /// Keys with leases: those that still have messages after a purge.
    #[prost(uint64, tag = "4")]
    pub leasing_keys: u64,
    /// Keys that have ready messages, and offer none.
    #[prost(uint64, tag = "5")]
    pub held_keys: u64,
    /// What all keys offer.
    #[prost(uint64, tag = "6")]
    pub offered: u64,
    /// Keys with a rule.
    #[prost(uint64, tag = "7")]
    pub rules: u64,
    /// Keys that their rule pauses.
    #[prost(uint64, tag = "8")]
    pub paused: u64,
    /// The number of the last timer of a key.
    #[prost(uint64, tag = "9")]
    pub last_timer: u64,
    /// Whether the timer for the [heads](crate::queue::key::heads) of the returned lanes is set.
    #[prost(bool, tag = "10")]
    pub heads_lag: bool,
    /// The turns of each priority that a key has used.
    #[prost(message, repeated, tag = "11")]
    pub turns: Vec<TurnsRecord>,
    /// Keys that are paused for a time.
    #[prost(uint64, tag = "12")]
    pub timed_pauses: u64,
    /// The key from which the [review](crate::queue::key::review) of held keys goes on; absent: none is under way.
    #[prost(string, optional, tag = "13")]
    pub review_from: Option<String>,
}

/// What one key adds to the sums.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Share {
    pub depth: u64,
    pub leased: u64,
    pub ready: u64,
    pub offered: u64,
    pub has_timed_pause: bool,
}

impl KeyCounters {
    /// Replaces the share of a key.
    pub(super) fn replace(&mut self, before: Share, after: Share) {
        let change =
            |sum: &mut u64, of: fn(&Share) -> u64| *sum = sum.saturating_add(of(&after)).saturating_sub(of(&before));
        change(&mut self.messages, |share| share.depth);
        change(&mut self.leased, |share| share.leased);
        change(&mut self.keys, |share| (share.depth > 0).into());
        change(&mut self.leasing_keys, |share| (share.leased > 0).into());
        change(&mut self.held_keys, |share| (share.ready > 0 && share.offered == 0).into());
        change(&mut self.offered, |share| share.offered);
        change(&mut self.timed_pauses, |share| share.has_timed_pause.into());
    }

    /// Forgets all messages that are not leased. Each key does the same when it is next read.
    pub(crate) fn purge(&mut self) {
        (self.messages, self.keys, self.held_keys) = (self.leased, self.leasing_keys, 0);
        if !is_planted(Bug::OfferedSurvivesPurge) {
            self.offered = 0;
        }
        self.turns.iter_mut().for_each(TurnsRecord::purge);
    }
}

impl QueueRecord {
    /// The sums over its keys, to change them.
    pub(crate) fn key_counters(&mut self) -> &mut KeyCounters {
        self.keys.get_or_insert_default()
    }

    /// How many of its keys have a rule.
    pub(crate) fn key_rules(&self) -> u64 {
        self.keys.as_ref().map_or(0, |counters| counters.rules)
    }

    /// Whether it has a rule, or a message with a key.
    pub(crate) fn keeps_keys(&self) -> bool {
        self.keys.as_ref().is_some_and(|counters| counters.messages > 0 || counters.rules > 0)
    }

    /// What queries show of the sums.
    pub(crate) fn key_stats(&self) -> KeyStats {
        let Some(counters) = &self.keys else { return KeyStats::default() };
        let ready = counters.turns.iter().map(|turns| turns.ready).fold(0, u64::saturating_add);
        KeyStats {
            keys: counters.keys,
            held_keys: counters.held_keys,
            held_messages: ready.saturating_sub(counters.offered),
            rules: counters.rules,
            paused_keys: counters.paused.saturating_add(counters.timed_pauses),
        }
    }
}
