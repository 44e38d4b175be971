//! What a key has, and its review: the one place that decides whether it stands in line, and when to look at it again.

use crate::effect::Effect;
use crate::fault::{Fault, broken};
use crate::ids::QueueId;
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::queue::credit::CreditRecord;
use crate::queue::index;
use crate::queue::key::counters::Share;
use crate::queue::key::hold::KeyHoldRecord;
use crate::queue::key::info::KeyHoldReason;
use crate::queue::key::lanes::KeyLanes;
use crate::queue::key::rule::{self, KeyLimits, KeyRule};
use crate::queue::key::turns;
use crate::state::Txn;
use crate::time::timer::Timer;

/// A key that has messages, less than its full credit, a hold, or a pause that ends by itself.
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
    /// When its pause ends, on cluster time; 0: it has none, or its rule has one without an end.
    #[prost(uint64, tag = "9")]
    pub paused_until_ms: u64,
    /// What the verdict `unavailable` has left.
    #[prost(message, optional, tag = "10")]
    pub hold: Option<KeyHoldRecord>,
}

pub(crate) fn record_key(queue: QueueId, name: &str) -> Key {
    Builder::new(Tag::KeyRecord).number(queue.0).text(name).0
}

/// The name at the end of the key of a record or a rule.
pub(super) fn name_in(key: &[u8]) -> Result<String, Fault> {
    let name = key.get(1..).and_then(keys::split).and_then(|(_, name)| std::str::from_utf8(name).ok());
    name.map(str::to_owned).ok_or_else(|| broken("the name of a key", key, "it is no text"))
}

impl KeyRecord {
    /// What is left of it after the purges of its queue: an outdated record has no messages but the leased ones.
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

    /// When its pause ends, or else its hold.
    pub(crate) fn held_until_ms(&self) -> Option<u64> {
        let hold = self.hold.filter(|hold| !hold.is_probing).map(|hold| hold.until_ms);
        Some(self.paused_until_ms).filter(|until| *until != 0).or(hold)
    }

    /// Ends its pause, its hold or its probing if the time has come. Returns when the next of them ends.
    fn pass_time(&mut self, now_ms: u64) -> Option<u64> {
        let pause = Some(self.paused_until_ms).filter(|until| now_ms < *until);
        (self.paused_until_ms, self.hold) = (pause.unwrap_or(0), self.hold.and_then(|hold| hold.at(now_ms)));
        pause.into_iter().chain(self.hold.map(KeyHoldRecord::due_ms)).min()
    }

    /// What it adds to the sums of its queue.
    pub(crate) fn share(&self) -> Share {
        let has_timed_pause = self.paused_until_ms != 0;
        Share { depth: self.depth, leased: self.leased, ready: self.ready(), offered: self.offered, has_timed_pause }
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
        let (config, purged_below) = (found.config.clone(), found.record.purged_below);
        let rule = rule::read(txn, queue, name)?;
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

    pub(super) fn is_paused(&self) -> bool {
        self.limits.paused || self.record.paused_until_ms != 0
    }

    /// How many more leases it may get, or why it may get none.
    pub(crate) fn room(&self, lease_ms: u64) -> Result<u64, KeyHoldReason> {
        let probes = self.record.hold.map_or(u64::MAX, KeyHoldRecord::slots);
        let slots = match self.limits.max_leased {
            0 => u64::MAX,
            most => most.saturating_sub(self.record.leased),
        };
        match (slots, self.credit(lease_ms).map_or(u64::MAX, |credit| credit.messages())) {
            _ if self.is_paused() => Err(KeyHoldReason::Paused),
            _ if probes == 0 => Err(KeyHoldReason::Unavailable),
            (0, _) => Err(KeyHoldReason::MaxLeased),
            (_, 0) => Err(KeyHoldReason::Rate),
            (slots, credit) => Ok(slots.min(credit).min(probes)),
        }
    }

    /// Counts a lease, and takes its credit.
    pub(super) fn count_lease(&mut self, sequence: u64, lease_ms: u64) {
        self.record.hold.iter_mut().for_each(|hold| hold.probe = Some(sequence));
        self.record.leased = self.record.leased.saturating_add(1);
        self.record.credit = self.credit(lease_ms).map(|credit| credit.less(1));
    }

    pub(super) fn count_lease_ended(&mut self, sequence: u64) -> Result<(), Fault> {
        self.record.hold.iter_mut().for_each(|hold| hold.probe = hold.probe.filter(|probe| *probe != sequence));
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
        let (now_ms, lease_ms) = (txn.header.cluster_ms, txn.header.lease_ms);
        let hold_due = self.record.pass_time(now_ms);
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
            Some((rate, credit)) if ready > 0 && room == Err(KeyHoldReason::Rate) => {
                if rate.full_in_ms(credit) < limits::KEY_PUNCTUAL_MS {
                    txn.effects.push(Effect::Punctual(now_ms.saturating_add(rate.wait_ms(credit))));
                }
                Some(rate.wait_ms(credit))
            }
            Some(_) | None => None,
        };
        let credit_due = wait_ms.map(|wait_ms| now_ms.saturating_add(wait_ms));
        self.set_timer(txn, credit_due.into_iter().chain(hold_due).min().unwrap_or(0))?;
        txn.queue_mut(self.queue)?.record.key_counters().replace(self.counted, self.record.share());
        if self.record.offered > self.counted.offered {
            txn.wake(self.queue);
        }
        if self.record.depth > 0 || hold_due.is_some() || (lacking.is_some() && !is_planted(Bug::KeyForgottenEarly)) {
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
