//! The clocks of a saga. What a step may take counts on the lease clock, which stands still in an outage, so that no
//! outage of ours fails a step. All else counts on cluster time. Each is over when its timer has fired.

use std::collections::BTreeSet;

use crate::effect::Effect;
use crate::fault::Fault;
use crate::feature::Feature;
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::query::{HaltCause, SagaEventKind, SagaPhase};
use crate::queue::{freeze, index};
use crate::saga::at::At;
use crate::saga::instance::{Instance, OpenStep, SagaRecord};
use crate::saga::timeline::Why;
use crate::saga::{forget, message, used_ids};
use crate::state::Txn;
use crate::time::timer::Timer;

/// The key of the time limit of a step, on the lease clock.
pub(crate) fn limit_key(due: u64, saga: u64, at: At) -> Key {
    Builder::new(Tag::SagaLimit).number(due).number(saga).number(at.number()).0
}

/// All time limits up to and with `due`, on the lease clock.
pub(crate) fn limits_until(due: u64) -> (Key, Key) {
    (Builder::new(Tag::SagaLimit).0, Builder::new(Tag::SagaLimit).number(due.saturating_add(1)).0)
}

impl Instance {
    /// How long a step or an undo may take, in milliseconds; `None`: as long as the saga.
    pub(crate) fn time_for(&self, at: At, undo: bool) -> Result<Option<u64>, Fault> {
        let review = self.review_after_ms();
        let window = Some(self.step(at.step)?.window_ms).filter(|window| *window > 0);
        let has_begun = self.graph.pivot.has(at.step) && self.record.pivot_begun;
        Ok(match (undo || has_begun, self.graph.after_pivot().has(at.outer())) {
            (true, _) => Some(review),
            (false, true) => window.or(Some(review)),
            (false, false) => window,
        })
    }

    /// How long work that has no window may take before a person is asked.
    pub(crate) fn review_after_ms(&self) -> u64 {
        let review = self.definition.review.as_ref().and_then(|review| review.after_ms);
        review.unwrap_or(limits::SAGA_REVIEW_AFTER_DEFAULT_MS)
    }

    /// How long an open step or undo may take. A step keeps the window with which it started.
    pub(crate) fn full_time(&self, at: At, undo: bool) -> Result<Option<u64>, Fault> {
        let kept = self.record.open(at).map(|open| open.kept_window_ms).filter(|window| *window > 0 && !undo);
        Ok(kept.or(self.time_for(at, undo)?))
    }

    /// The later limit of a step that was open when a queue thawed, on the lease clock. It has all its time from then on: its worker
    /// had no chance before.
    fn limit_after_thaw(&self, txn: &Txn<'_>, at: At) -> Result<Option<u64>, Fault> {
        let thawed = txn.header.freeze.filter(|freeze| freeze.thawed_ms != 0);
        let Some(freeze) = thawed else { return Ok(None) };
        let is_like_undo = self.record.check(at).is_some() || self.record.open(at).is_some_and(|open| open.undo);
        let until = self.full_time(at, is_like_undo)?.map(|time_ms| freeze.thawed_lease_ms.saturating_add(time_ms));
        Ok(until.filter(|until| *until > txn.header.lease_ms))
    }

    /// The limit of an open step, on the lease clock, if its window began now. `None`: it has no window that is running.
    fn limit_from_now(&self, txn: &Txn<'_>, at: At) -> Result<Option<u64>, Fault> {
        let is_running = self.record.open(at).is_some_and(|open| !open.undo && open.until_lease_ms != 0);
        Ok(self.full_time(at, false)?.filter(|_| is_running).map(|time_ms| txn.header.lease_ms.saturating_add(time_ms)))
    }

    /// The later limit of a step whose saga holds events. Its signal or its worker may be waiting for their subscriber.
    fn limit_while_holding(&self, txn: &Txn<'_>, at: At) -> Result<Option<u64>, Fault> {
        if self.record.held_events.is_empty() { Ok(None) } else { self.limit_from_now(txn, at) }
    }

    /// Gives each running window its full length again.
    pub(crate) fn restart_windows(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        for at in Vec::from_iter(self.record.open.iter().map(OpenStep::at)) {
            if let Some((until_lease_ms, open)) = self.limit_from_now(txn, at)?.zip(self.record.open_mut(at)) {
                drop_timers(txn, self.number, open);
                open.until_lease_ms = until_lease_ms;
                set_limit(txn, self.number, open);
            }
        }
        Ok(())
    }

    /// Its deadline has passed.
    pub(crate) fn pass_deadline(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        self.note(txn, SagaEventKind::Deadline, None, Why::default());
        self.compensate_or_halt(txn, HaltCause::Deadline)?;
        self.advance(txn)
    }

    /// Passes the deadline if it is overdue. The pauses before it end first, since one may take the saga past its pivot. Their timers
    /// cannot keep that order: a freeze passes over some, and the leader fires others ahead of their turn.
    pub(crate) fn pass_overdue_deadline(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        while is_due(self.record.deadline_ms, txn.header.cluster_ms) {
            let earlier =
                self.record.open.iter().filter(|open| (1..self.record.deadline_ms).contains(&open.wait_until_ms));
            match earlier.min_by_key(|open| (open.wait_until_ms, open.step)).map(OpenStep::at) {
                Some(at) if !freeze::is_saga_frozen(txn, self)? => self.end_pause(txn, at)?,
                Some(_) | None => return self.pass_deadline(txn),
            }
        }
        Ok(())
    }

    /// Ends the pauses that are overdue, in their order.
    pub(crate) fn end_overdue_pauses(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        let overdue = self.record.open.iter().filter(|open| is_due(open.wait_until_ms, txn.header.cluster_ms));
        for (due, step) in BTreeSet::from_iter(overdue.map(|open| (open.wait_until_ms, open.step))) {
            // An earlier one may have halted the saga.
            if pauses_until(&self.record, step, due) {
                self.end_pause(txn, step.into())?;
            }
        }
        Ok(())
    }

    fn end_pause(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        self.done(txn, at, Why::default())?;
        self.advance(txn)
    }

    /// The deadline counts no more: the pivot has begun, or the saga is undone already.
    pub(crate) fn end_deadline(&mut self, txn: &mut Txn<'_>) {
        let due = std::mem::take(&mut self.record.deadline_ms);
        if due != 0 {
            index::drop_timer(txn, Timer::SagaDeadline { due, saga: self.number });
        }
    }
}

/// Whether a timer with this end is due. An end of 0 is no timer.
pub(crate) fn is_due(end_ms: u64, now_ms: u64) -> bool {
    (1..=now_ms).contains(&end_ms)
}

/// Sets the timer of a saga's deadline.
pub(crate) fn set_deadline(txn: &mut Txn<'_>, saga: &Instance) {
    index::set_timer(txn, Timer::SagaDeadline { due: saga.record.deadline_ms, saga: saga.number });
}

/// Sets the timer of a pause.
pub(crate) fn set_wait(txn: &mut Txn<'_>, saga: u64, open: &OpenStep) {
    index::set_timer(txn, Timer::SagaWait { due: open.wait_until_ms, saga, step: open.step });
}

/// Sets the timer of a time limit.
pub(crate) fn set_limit(txn: &mut Txn<'_>, saga: u64, open: &OpenStep) {
    txn.overlay.put(keys::saga_limit(open.until_lease_ms, saga, open.at()), Vec::new());
    let left = open.until_lease_ms.saturating_sub(txn.header.lease_ms);
    txn.effects.push(Effect::Due(txn.header.cluster_ms.saturating_add(left)));
}

/// Sets the times at which a saga that has ended is forgotten, and its id is free.
pub(crate) fn set_retention(txn: &mut Txn<'_>, saga: &mut Instance) {
    let retention = saga.definition.retention_ms.unwrap_or(limits::SAGA_RETENTION_DEFAULT_MS);
    saga.record.forget_ms = txn.header.cluster_ms.saturating_add(retention);
    index::set_timer(txn, Timer::SagaRetention { due: saga.record.forget_ms, saga: saga.number });
    used_ids::remember(txn, &mut saga.record, saga.definition.id_retention_ms);
}

/// Deletes the timers of a step that is open no more. One that is due soon fires and finds nothing to do, as with
/// [`index::drop_timer`].
pub(crate) fn drop_timers(txn: &mut Txn<'_>, saga: u64, open: &OpenStep) {
    if open.wait_until_ms != 0 {
        index::drop_timer(txn, Timer::SagaWait { due: open.wait_until_ms, saga, step: open.step });
    }
    if open.until_lease_ms > txn.header.lease_ms.saturating_add(limits::TIMER_LAZY_MS) {
        txn.overlay.delete(keys::saga_limit(open.until_lease_ms, saga, open.at()));
    }
}

/// The record of a saga, if a timer finds it as it was set for it.
fn expecting(txn: &Txn<'_>, saga: u64, expects: impl Fn(&SagaRecord) -> bool) -> Result<Option<Instance>, Fault> {
    let record: Option<SagaRecord> = txn.record("a saga", &keys::saga(saga))?;
    record.filter(|record| expects(record)).map(|record| Instance::of(txn, saga, record)).transpose()
}

/// The time limit of a step is over.
pub(crate) fn fire_limit(txn: &mut Txn<'_>, key: &[u8]) -> Result<(), Fault> {
    let due = keys::first_number(key).unwrap_or_default();
    let (saga, step) = keys::last_two_numbers(key)?;
    let overdue = |record: &SagaRecord| {
        let mut all = record.open.iter().chain(record.checks());
        all.find(|open| open.at().number() == step && open.until_lease_ms == due).map(OpenStep::at)
    };
    let found = expecting(txn, saga, |record| overdue(record).is_some())?;
    let Some((at, mut saga)) = found.and_then(|saga| Some((overdue(&saga.record)?, saga))) else { return Ok(()) };
    let check = saga.record.check(at).and_then(|check| check.message);
    let while_holding = saga.limit_while_holding(txn, at)?.filter(|_| check.is_none());
    if let Some(until_lease_ms) = while_holding.or(saga.limit_after_thaw(txn, at)?) {
        let open = if check.is_some() { saga.record.check_mut(at) } else { saga.record.open_mut(at) };
        if let Some(open) = open {
            open.until_lease_ms = until_lease_ms;
            set_limit(txn, saga.number, open);
        }
        return saga.save(txn);
    }
    if let Some(place) = check {
        message::abandon(txn, &place)?;
        saga.end_check(txn, at, Err(Why::code("overdue")))?;
    } else {
        saga.time_over(txn, at)?;
    }
    saga.advance(txn)?;
    saga.save(txn)
}

fn pauses_until(record: &SagaRecord, step: u32, due: u64) -> bool {
    record.open(step.into()).is_some_and(|open| open.wait_until_ms == due)
}

/// A pause is over.
pub(crate) fn fire_wait(txn: &mut Txn<'_>, saga: u64, step: u32, due: u64) -> Result<(), Fault> {
    let expects = |record: &SagaRecord| pauses_until(record, step, due);
    let Some(mut saga) = expecting(txn, saga, expects)? else { return Ok(()) };
    if txn.header.has(Feature::OrderedDeadlines) {
        saga.pass_overdue_deadline(txn)?;
    }
    if expects(&saga.record) {
        saga.end_pause(txn, step.into())?;
    }
    saga.save(txn)
}

/// The deadline of a saga is over.
pub(crate) fn fire_deadline(txn: &mut Txn<'_>, saga: u64, due: u64) -> Result<(), Fault> {
    let expects = |record: &SagaRecord| record.deadline_ms == due && record.phase == i32::from(SagaPhase::Running);
    let Some(mut saga) = expecting(txn, saga, expects)? else { return Ok(()) };
    if txn.header.has(Feature::OrderedDeadlines) {
        saga.pass_overdue_deadline(txn)?;
    } else {
        saga.pass_deadline(txn)?;
    }
    saga.save(txn)
}

/// The retention of a saga is over. It is kept until its events are out.
pub(crate) fn fire_retention(txn: &mut Txn<'_>, saga: u64, due: u64) -> Result<(), Fault> {
    let record: Option<SagaRecord> = txn.record("a saga", &keys::saga(saga))?;
    match record.filter(|record| record.forget_ms == due) {
        Some(mut record) if !record.overflowed_events.is_empty() => {
            record.forget_ms = txn.header.cluster_ms.saturating_add(1);
            index::set_timer(txn, Timer::SagaRetention { due: record.forget_ms, saga });
            txn.put(keys::saga(saga), &record);
            Ok(())
        }
        Some(mut record) => {
            // It may have ended before format 13.
            used_ids::remember(txn, &mut record, None);
            forget::run(txn, saga, &record)
        }
        None => Ok(()),
    }
}
