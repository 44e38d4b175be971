//! What a key has, and its review: the one place that decides whether it stands in line, and when to look at it again.

use crate::fault::{Fault, broken};
use crate::ids::QueueId;
use crate::keys::{Builder, Key, Tag};
use crate::planted::{Bug, is_planted};
use crate::queue::credit::CreditRecord;
use crate::queue::index;
use crate::queue::key::counters::Share;
use crate::queue::key::info::KeyHoldReason;
use crate::queue::key::lanes::KeyLanes;
use crate::queue::key::rule::{self, KeyLimits, KeyRule};
use crate::queue::key::turns;
use crate::state::Txn;
use crate::time::timer::Timer;

/// A key that has messages, or less than its full credit.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct KeyRecord {
    /// Its messages, in all states.
    #[prost(uint64, tag = "1")]
    pub depth: u64,
    /// Its leases.
    #[prost(uint64, tag = "2")]
    pub leased: u64,
    /// What its rate has saved; absent: a whole burst.
    #[prost(message, optional, tag = "3")]
    pub credit: Option<CreditRecord>,
    /// How many messages it could deliver at its last review.
    #[prost(uint64, tag = "4")]
    pub offered: u64,
    /// The `purged_below` of its queue at its last review. If the queue has another, the record is outdated.
    #[prost(uint64, tag = "5")]
    pub purged_below: u64,
    /// When its timer fires, on cluster time; 0: it has none.
    #[prost(uint64, tag = "6")]
    pub due_ms: u64,
    /// The number of that timer.
    #[prost(uint64, tag = "7")]
    pub timer: u64,
    /// Its ready messages, for each priority that has any.
    #[prost(message, repeated, tag = "8")]
    pub lanes: Vec<KeyLanes>,
}

pub(crate) fn record_key(queue: QueueId, name: &str) -> Key {
    Builder::new(Tag::KeyRecord).number(queue.0).text(name).0
}

impl KeyRecord {
    /// What is left of it after the purges of its queue: an outdated record keeps only its leases, its credit and its timer.
    pub(crate) fn after_purges(self, purged_below: u64) -> Self {
        if self.purged_below == purged_below {
            return self;
        }
        Self { depth: self.leased, offered: 0, purged_below, lanes: Vec::new(), ..self }
    }

    /// Its ready messages.
    pub(crate) fn ready(&self) -> u64 {
        self.lanes.iter().map(KeyLanes::ready).fold(0, u64::saturating_add)
    }

    /// What it adds to the sums of its queue.
    pub(crate) fn share(&self) -> Share {
        Share { depth: self.depth, leased: self.leased, ready: self.ready(), offered: self.offered }
    }
}

/// A key while it is changed. The change ends with [`KeyState::review`].
pub(crate) struct KeyState {
    pub queue: QueueId,
    pub name: String,
    pub record: KeyRecord,
    pub rule: KeyRule,
    pub limits: KeyLimits,
    /// Whether its stored record is from before a purge.
    pub was_outdated: bool,
    is_stored: bool,
    /// What the sums of its queue have of it.
    counted: Share,
}

impl KeyState {
    /// Reads a key. One without a record has no messages, and its full credit.
    pub(crate) fn load(txn: &mut Txn<'_>, queue: QueueId, name: &str) -> Result<Self, Fault> {
        let found = txn.existing_queue(queue)?;
        let (config, purged_below, rules) = (found.config.clone(), found.record.purged_below, found.record.key_rules());
        let rule = if rules > 0 { rule::read(txn, queue, name)? } else { KeyRule::default() };
        let stored: Option<KeyRecord> = txn.record("a key", &record_key(queue, name))?;
        let is_stored = stored.is_some();
        let was_outdated = stored.as_ref().is_some_and(|record| record.purged_below != purged_below);
        let record = stored.unwrap_or_default().after_purges(purged_below);
        let limits = KeyLimits::of(&config.settings, name, &rule);
        Ok(Self {
            queue,
            name: name.to_owned(),
            counted: record.share(),
            record,
            rule,
            limits,
            was_outdated,
            is_stored,
        })
    }

    /// Its credit at a time on the lease clock; `None`: it has no rate.
    pub(crate) fn credit(&self, lease_ms: u64) -> Option<CreditRecord> {
        self.limits.rate().map(|rate| rate.at(self.record.credit, lease_ms))
    }

    /// How many more leases it may get, or why it may get none.
    pub(crate) fn room(&self, lease_ms: u64) -> Result<u64, KeyHoldReason> {
        let slots = match self.limits.max_leased {
            0 => u64::MAX,
            most => most.saturating_sub(self.record.leased),
        };
        match (slots, self.credit(lease_ms).map_or(u64::MAX, |credit| credit.messages())) {
            _ if self.limits.paused => Err(KeyHoldReason::Paused),
            (0, _) => Err(KeyHoldReason::MaxLeased),
            (_, 0) => Err(KeyHoldReason::Rate),
            (slots, credit) => Ok(slots.min(credit)),
        }
    }

    /// Counts a lease, and takes its credit.
    pub(super) fn count_lease(&mut self, lease_ms: u64) {
        self.record.leased = self.record.leased.saturating_add(1);
        self.record.credit = self.credit(lease_ms).map(|credit| credit.less(1));
    }

    pub(super) fn count_lease_ended(&mut self) -> Result<(), Fault> {
        self.record.leased = self.record.leased.checked_sub(1).ok_or_else(|| self.broken("it has no lease"))?;
        Ok(())
    }

    pub(super) fn count_ended(&mut self) -> Result<(), Fault> {
        self.record.depth = self.record.depth.checked_sub(1).ok_or_else(|| self.broken("it has no message"))?;
        Ok(())
    }

    /// The fault that its record does not agree with its messages.
    pub(super) fn broken(&self, found: &str) -> Fault {
        broken("a key that counts its messages", &record_key(self.queue, &self.name), found)
    }

    /// Brings its credit, its offer, its turns and its timer up to date, and stores it.
    pub(crate) fn review(mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        let lease_ms = txn.header.lease_ms;
        let (rate, ready, room) = (self.limits.rate(), self.record.ready(), self.room(lease_ms));
        let lacking = rate.zip(self.credit(lease_ms)).filter(|(rate, credit)| rate.full_in_ms(*credit) > 0);
        self.record.credit = lacking.map(|(_, credit)| credit);
        self.record.offered = room.unwrap_or(0).min(ready);
        for lanes in &mut self.record.lanes {
            match (self.record.offered > 0 && lanes.ready() > 0, lanes.turn != 0) {
                (true, false) => turns::join(txn, self.queue, &self.name, lanes)?,
                (false, true) => turns::leave(txn, self.queue, lanes)?,
                (true, true) | (false, false) => {}
            }
        }
        self.record.lanes.retain(|lanes| lanes.ready() > 0);
        let wait_ms = match lacking {
            Some((rate, credit)) if self.record.depth == 0 => Some(rate.full_in_ms(credit)),
            Some((rate, credit)) if ready > 0 && room == Err(KeyHoldReason::Rate) => Some(rate.wait_ms(credit)),
            Some(_) | None => None,
        };
        self.set_timer(txn, wait_ms.map_or(0, |wait_ms| txn.header.cluster_ms.saturating_add(wait_ms)))?;
        txn.queue_mut(self.queue)?.record.key_counters().replace(self.counted, self.record.share());
        if self.record.offered > self.counted.offered {
            txn.wake(self.queue);
        }
        if self.record.depth > 0 || (lacking.is_some() && !is_planted(Bug::KeyForgottenEarly)) {
            txn.put(record_key(self.queue, &self.name), &self.record);
        } else if self.is_stored {
            txn.overlay.delete(record_key(self.queue, &self.name));
        }
        Ok(())
    }

    /// Replaces its timer; 0: by none.
    fn set_timer(&mut self, txn: &mut Txn<'_>, due: u64) -> Result<(), Fault> {
        let (queue, record) = (self.queue, &mut self.record);
        if record.due_ms == due {
            return Ok(());
        }
        if record.due_ms != 0 {
            index::drop_timer(txn, Timer::KeyDue { due: record.due_ms, queue, number: record.timer });
        }
        (record.due_ms, record.timer) = (due, 0);
        if due != 0 {
            let counters = txn.queue_mut(queue)?.record.key_counters();
            counters.last_timer = counters.last_timer.saturating_add(1);
            record.timer = counters.last_timer;
            index::set_timer_for(
                txn,
                Timer::KeyDue { due, queue, number: record.timer },
                self.name.clone().into_bytes(),
            );
        }
        Ok(())
    }
}

/// The timer of a key has fired. One that was replaced does nothing.
pub(crate) fn fire(txn: &mut Txn<'_>, queue: QueueId, number: u64, name: &str) -> Result<(), Fault> {
    if txn.queue(queue)?.is_none() {
        return Ok(());
    }
    let mut key = KeyState::load(txn, queue, name)?;
    if key.record.timer != number {
        return Ok(());
    }
    (key.record.due_ms, key.record.timer) = (0, 0);
    key.review(txn)
}
