//! What the end of a step means: for the step, and for its saga.

use bytes::Bytes;

use crate::fault::Fault;
use crate::feature::Feature;
use crate::planted::{Bug, is_planted};
use crate::query::{HaltCause, SagaEventKind, SagaPhase};
use crate::saga::at::{At, Item};
use crate::saga::definition::StepKind;
use crate::saga::instance::{Instance, OpenStep, add, remove};
use crate::saga::items::EachRecord;
use crate::saga::lost_steps::STEP_UNDONE;
use crate::saga::message::{self, Withdrawn};
use crate::saga::steps::Steps;
use crate::saga::timeline::{EventRecord, Why};
use crate::saga::{announce, clock, review};
use crate::state::Txn;

/// The code of a step whose condition, list or time could not be read.
pub(crate) const CONDITION: &str = "CONDITION";

/// What is known of a step that has ended without success.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Its last message certainly had no effect.
    None,
    /// It may have had one.
    Unknown,
    /// A worker or a call has rejected it. Its last message had no effect, unless it was attempted before.
    Rejected { was_attempted: bool },
    /// A worker vouches that no attempt of any of its messages had one, or can have one.
    NoneAtAll,
}

impl Effect {
    /// A message that ended without an ack. A step that was never leased had no effect.
    pub(crate) fn of(was_leased: bool) -> Self {
        if was_leased { Effect::Unknown } else { Effect::None }
    }
}

impl Instance {
    /// A step is done, or its undo is. Its output is stored already.
    pub(crate) fn done(&mut self, txn: &mut Txn<'_>, at: At, why: Why<'_>) -> Result<(), Fault> {
        let is_undo = self.record.open(at).is_some_and(|open| open.undo);
        if !is_undo {
            self.hint_step(txn, at)?;
        }
        self.close(txn, at)?;
        if is_undo {
            return self.undone(txn, at, why);
        }
        self.mark(txn, at, |marks| {
            marks.done.insert(at.step);
            marks.unknown.remove(at.step);
            marks.failed.remove(at.step);
        })?;
        self.note(txn, SagaEventKind::StepDone, Some(at), why);
        if self.step(at.step)?.optional {
            self.note_unsure(at.step);
        }
        if self.graph.pivot.has(at.step) {
            self.hint_pivot(txn);
            self.end_deadline(txn);
        }
        // A worker may finish its step after the saga was cancelled. That is no news for anybody outside.
        let is_news = self.phase()? == SagaPhase::Running && at.item.is_none();
        if is_news { announce::done(txn, self, at.step) } else { Ok(()) }
    }

    /// The undo of a step is done.
    pub(crate) fn undone(&mut self, txn: &mut Txn<'_>, at: At, why: Why<'_>) -> Result<(), Fault> {
        self.mark(txn, at, |marks| marks.undone.insert(at.step))?;
        self.note(txn, SagaEventKind::Undone, Some(at), why);
        self.end_deferrals(txn, at.item)
    }

    /// A step is not wanted.
    pub(crate) fn skip(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        self.mark(txn, at, |marks| {
            marks.done.insert(at.step);
            marks.skipped.insert(at.step);
        })?;
        self.note(txn, SagaEventKind::StepSkipped, Some(at), Why::default());
        if self.graph.pivot.has(at.step) {
            self.hint_pivot(txn);
            self.end_deadline(txn);
        }
        self.undo_lost_fallback(txn, at)
    }

    /// The condition, the list or the time of a step cannot be read. Not even an optional step goes on then: a typo must not skip
    /// a payment.
    pub(crate) fn fail_condition(&mut self, txn: &mut Txn<'_>, at: At, text: &str) -> Result<(), Fault> {
        if is_planted(Bug::ConditionErrorSkips) {
            return self.skip(txn, at);
        }
        let why = Why { code: CONDITION, text };
        self.settle_effect(txn, at, Effect::None)?;
        self.note_unanswered(txn, at)?;
        self.note(txn, SagaEventKind::StepFailed, Some(at), why);
        if self.graph.after_pivot().has(at.outer()) { self.stick(txn, at, why) } else { self.fail_saga(txn, at) }
    }

    /// A step has ended without success, or its undo has.
    pub(crate) fn failed(&mut self, txn: &mut Txn<'_>, at: At, effect: Effect, why: Why<'_>) -> Result<(), Fault> {
        if self.record.open(at).is_some_and(|open| open.undo) {
            return self.stick(txn, at, why);
        }
        let effect = self.effect_of_all_attempts(at, effect);
        let is_unknown = self.settle_effect(txn, at, effect)?;
        let kind = if is_unknown { SagaEventKind::StepUnknown } else { SagaEventKind::StepFailed };
        self.note(txn, kind, Some(at), why);
        let has_turned = self.phase()? != SagaPhase::Running;
        let is_later = self.graph.after_pivot().has(at.outer());
        let is_unknown_pivot = self.graph.pivot.has(at.step) && is_unknown && !self.needs_proof();
        let is_optional = self.step(at.step)?.optional;
        if !has_turned && !is_optional && (is_later || is_unknown_pivot) {
            return self.stick(txn, at, why);
        }
        self.close(txn, at)?;
        match (has_turned, is_optional) {
            (true, _) => Ok(()),
            (false, true) if self.keeps_in_doubt(at, effect)? => self.halt(txn, HaltCause::Failure),
            // The earlier cluster has either compensated, or gone on without this step.
            (false, true) if why.code == STEP_UNDONE && self.is_proving() && !is_planted(Bug::UndoneOptionPasses) => {
                self.go_on_without(txn, at, is_unknown)?;
                // Nobody looks up a saga that is only overdue, and its retry would not run this step again.
                if self.record.halt_cause() == Some(HaltCause::Deadline) {
                    self.record.set_halt(None);
                }
                self.halt(txn, HaltCause::Failure)
            }
            (false, true) => self.go_on_without(txn, at, is_unknown),
            (false, false) if why.code == STEP_UNDONE && self.is_proving() => self.follow_lost_undo(txn, at),
            (false, false) if effect == Effect::NoneAtAll => self.fail_without_effect(txn, at),
            (false, false) => self.fail_saga(txn, at),
        }
    }

    /// Goes on after an optional step has failed. If it may have had an effect, that is undone at once: no later step relies on it, and a
    /// saga that completes would never undo it.
    pub(crate) fn go_on_without(&mut self, txn: &mut Txn<'_>, at: At, is_unknown: bool) -> Result<(), Fault> {
        self.mark(txn, at, |marks| marks.done.insert(at.step))?;
        self.note_unsure(at.step);
        let is_in_doubt = is_unknown && !self.step(at.step)?.undo.is_empty() && txn.header.has(Feature::UndoInDoubt);
        if is_in_doubt && !is_planted(Bug::DoubtNotUndone) { self.undo(txn, at) } else { Ok(()) }
    }

    /// Records what is known of a step that has ended without success, and returns whether it is unknown. Once unknown, it stays
    /// so until it is done, or a worker vouches for it.
    pub(crate) fn settle_effect(&mut self, txn: &Txn<'_>, at: At, effect: Effect) -> Result<bool, Fault> {
        let is_unknown = match effect {
            Effect::None | Effect::Rejected { was_attempted: false } => {
                self.may_have_run_before(at) || self.marks(txn, at.item)?.unknown.has(at.step)
            }
            Effect::Unknown | Effect::Rejected { was_attempted: true } => true,
            Effect::NoneAtAll => false,
        };
        self.mark(txn, at, |marks| {
            let (unknown, failed) = (&mut marks.unknown, &mut marks.failed);
            let (is, is_not) = if is_unknown { (unknown, failed) } else { (failed, unknown) };
            is.insert(at.step);
            is_not.remove(at.step);
        })?;
        Ok(is_unknown)
    }

    /// Forgets the failure of a step that starts again from its condition.
    pub(crate) fn forget_failure(&mut self, txn: &Txn<'_>, at: At) -> Result<(), Fault> {
        remove(&mut self.record.unanswered, Steps::of(at.step));
        self.mark(txn, at, |marks| marks.failed.remove(at.step))
    }

    /// Notes that a signal step has ended without its signal, so that a signal which comes later is not taken for a repeat.
    fn note_unanswered(&mut self, txn: &Txn<'_>, at: At) -> Result<(), Fault> {
        if txn.header.has(Feature::LateSignals) && self.step(at.step)?.kind() == StepKind::Signal {
            add(&mut self.record.unanswered, Steps::of(at.step));
        }
        Ok(())
    }

    /// A step or an undo needs a person.
    pub(crate) fn stick(&mut self, txn: &mut Txn<'_>, at: At, why: Why<'_>) -> Result<(), Fault> {
        let undo = self.phase()? == SagaPhase::Compensating || self.record.open(at).is_some_and(|open| open.undo);
        self.close(txn, at)?;
        let review = review::ask(txn, self, at, undo, why)?;
        self.record.open.push(OpenStep { stuck: true, review, ..OpenStep::new(txn, at, undo) });
        self.note(txn, SagaEventKind::Stuck, Some(at), why);
        Ok(())
    }

    /// A required step has failed, and no worker vouches that it had no effect.
    fn fail_saga(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        if self.needs_proof() { self.halt(txn, HaltCause::Failure) } else { self.compensate_for(txn, at) }
    }

    /// Compensates because of this step.
    pub(crate) fn compensate_for(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        if let Some(each) = at.item.and_then(|item| self.record.each_mut(item.each)) {
            each.failed = true;
        }
        self.compensate(txn)
    }

    /// Turns round. All that is awaited ends, and all messages that no worker holds are taken away. A step that was told done
    /// before its turn may have had its effect, so it is undone like the others. The undos of steps in doubt go on.
    ///
    /// The last event of the timeline must be the cause.
    pub(crate) fn compensate(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        if txn.header.has(Feature::FailureDetails) && self.phase()? == SagaPhase::Running {
            self.record.failure = self.record.events.last().cloned();
        }
        announce::drop_held(txn, self);
        self.withdraw_checks(txn)?;
        self.close_halted(txn)?;
        self.end_deferrals(txn, None)?;
        self.enter(txn, SagaPhase::Compensating);
        self.end_deadline(txn);
        remove(&mut self.record.early, self.graph.pivot);
        let done_early = Steps(self.record.early).without(Steps(self.record.failed)) & self.graph.undoable;
        add(&mut self.record.done, done_early);
        for open in self.record.open.clone().into_iter().filter(|open| !open.undo) {
            clock::drop_timers(txn, self.number, &open);
            match open.message.map(|place| message::withdraw(txn, &place)).transpose()? {
                Some(Withdrawn::Leased) => self.stop_clock(open.at()),
                Some(Withdrawn::Gone { was_leased }) => self.withdrawn(txn, open.at(), Effect::of(was_leased))?,
                None => self.withdrawn(txn, open.at(), Effect::None)?,
            }
        }
        Ok(())
    }

    /// A step has ended because its saga turns round.
    fn withdrawn(&mut self, txn: &mut Txn<'_>, at: At, effect: Effect) -> Result<(), Fault> {
        if !self.settle_effect(txn, at, effect)? && txn.header.has(Feature::StepAttempts) {
            self.mark(txn, at, |marks| marks.cancelled.insert(at.step))?;
            self.note_unanswered(txn, at)?;
        }
        self.close(txn, at)
    }

    /// Lets the steps that wait for an undo, or for checks, ask again: those of one item, or else all.
    pub(crate) fn end_deferrals(&mut self, txn: &Txn<'_>, item: Option<Item>) -> Result<(), Fault> {
        let may_defer = !self.expressions.is_empty() || self.record.proof.is_some() || self.record.migration.is_some();
        if !may_defer || self.phase()? != SagaPhase::Running {
            return Ok(());
        }
        let items: Vec<Item> = match item {
            Some(item) => vec![item],
            None => {
                self.record.deferred = 0;
                self.record.eaches.iter().flat_map(EachRecord::open_items).collect()
            }
        };
        for item in items {
            if !self.marks(txn, Some(item))?.deferred.is_empty() {
                self.item_mut(txn, item)?.mark(|marks| marks.deferred = Steps::NONE);
            }
        }
        Ok(())
    }

    /// The time of a step or an undo is over. A step before the pivot fails its saga, even if a worker has its message. In all
    /// other cases the end of that lease decides.
    pub(crate) fn time_over(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        self.note(txn, SagaEventKind::Overdue, Some(at), Why::default());
        if self.screen_window(txn, at)? {
            return Ok(());
        }
        self.note_unanswered(txn, at)?;
        let message = self.record.open(at).and_then(|open| open.message);
        // The message takes its history along, and a person will ask why it took so long.
        let text = message.map(|place| message::last_error(txn, &place)).transpose()?.unwrap_or_default();
        let why = Why { code: "window", text: &text };
        match message.map(|place| message::withdraw(txn, &place)).transpose()? {
            Some(Withdrawn::Leased) if self.fails_saga(at)? => self.fail_saga(txn, at),
            Some(Withdrawn::Leased) => {
                self.stop_clock(at);
                Ok(())
            }
            Some(Withdrawn::Gone { was_leased }) => self.failed(txn, at, Effect::of(was_leased), why),
            None => self.failed(txn, at, Effect::None, why),
        }
    }

    /// Whether a failure of this step makes the saga compensate, whatever is known of the effect of the step.
    pub(crate) fn fails_saga(&self, at: At) -> Result<bool, Fault> {
        let from_pivot_on = self.graph.pivot | self.graph.after_pivot();
        let is_undo = self.record.open(at).is_some_and(|open| open.undo) && !is_planted(Bug::LateUndoCompensates);
        Ok(self.phase()? == SagaPhase::Running
            && !is_undo
            && !self.step(at.step)?.optional
            && !from_pivot_on.has(at.outer()))
    }

    /// A person gives up a stuck step after the pivot, or a stuck undo.
    pub(crate) fn give_up(&mut self, txn: &mut Txn<'_>, at: At, undo: bool, why: Why<'_>) -> Result<(), Fault> {
        self.close(txn, at)?;
        self.mark(txn, at, |marks| {
            marks.given_up.insert(at.step);
            if !undo {
                marks.done.insert(at.step);
            }
        })?;
        if let Some(each) = at.item.and_then(|item| self.record.each_mut(item.each)) {
            each.given_up = each.given_up.saturating_add(1);
        }
        // It is this failure that a repeat would repeat.
        remove(&mut self.record.unanswered, Steps::of(at.step));
        self.note(txn, SagaEventKind::GivenUp, Some(at), why);
        if undo { self.end_deferrals(txn, at.item) } else { Ok(()) }
    }

    /// Starts a step that has ended before its turn came.
    pub(crate) fn start_early(&mut self, txn: &mut Txn<'_>, step: u32) -> Result<(), Fault> {
        remove(&mut self.record.early, Steps::of(step));
        if !Steps(self.record.failed).has(step) {
            self.done(txn, step.into(), Why::default())?;
            return self.note_unproven(txn, step.into());
        }
        // The timeline has what was reported, unless it has been dropped since.
        let is_report =
            |event: &&EventRecord| event.kind == i32::from(SagaEventKind::StepEarly) && event.step == Some(step);
        let report =
            self.record.events.iter().rfind(is_report).filter(|_| txn.header.has(Feature::ExplicitGiveUp)).cloned();
        let why = report.as_ref().map_or(Why::code("early"), |event| Why { code: &event.code, text: &event.text });
        self.failed(txn, step.into(), Effect::Rejected { was_attempted: false }, why)?;
        self.remember_failure(txn, step.into(), why);
        Ok(())
    }

    /// Takes a step off the open ones. If it was stuck, it needs nobody any more.
    pub(crate) fn close(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        let open = self.record.open(at).copied();
        self.record.open.retain(|open| open.at() != at);
        self.stirred.extend(at.item);
        if let Some(open) = &open {
            clock::drop_timers(txn, self.number, open);
        }
        open.and_then(|open| open.review).map_or(Ok(()), |asked| review::take_back(txn, &asked))
    }

    /// Only the end of its lease ends a step from now on.
    pub(crate) fn stop_clock(&mut self, at: At) {
        if let Some(open) = self.record.open_mut(at) {
            open.until_lease_ms = 0;
        }
    }

    /// Stores the output of a step that has ended, and ends it as done.
    pub(crate) fn done_with(&mut self, txn: &mut Txn<'_>, at: At, output: &Bytes, why: Why<'_>) -> Result<(), Fault> {
        if !self.record.open(at).is_some_and(|open| open.undo) {
            self.put_output(txn, at, output)?;
        }
        self.done(txn, at, why)
    }
}
