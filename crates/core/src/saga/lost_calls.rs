//! A restore also loses cancels and signals. They are resent before the workers start, but clocks run and other signals arrive before
//! that. So a [marked](crate::saga::marked) saga does nothing final until a worker has acked one of its steps or checks.
//!
//! Its halts here have the cause `unproven`, but say nothing about its steps: the inboxes are still asked and believed.

use crate::fault::Fault;
use crate::query::{HaltCause, SagaPhase};
use crate::saga::announce;
use crate::saga::at::At;
use crate::saga::definition::StepKind;
use crate::saga::instance::{Instance, add};
use crate::saga::steps::Steps;
use crate::state::Txn;

impl Instance {
    fn awaits_worker(&self) -> bool {
        self.is_proving() && self.record.proof.as_ref().is_some_and(|proof| proof.awaits_worker)
    }

    /// A worker has acked one of its steps.
    pub(crate) fn note_worker(&mut self) {
        self.record.proof.iter_mut().for_each(|proof| proof.awaits_worker = false);
    }

    fn halt_for_worker(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        if self.record.halt_cause().is_some() {
            return Ok(());
        }
        self.record.keep_pauses();
        self.halt(txn, HaltCause::Unproven)
    }

    /// Halts it if it would complete without a worker. One with open checks waits for those.
    pub(crate) fn screen_end(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        if self.awaits_worker() && self.record.checks().is_empty() { self.halt_for_worker(txn) } else { Ok(()) }
    }

    /// The same if it would pass its pivot.
    pub(crate) fn screen_pivot(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        if !self.awaits_worker() || !self.graph.pivot.has(at.step) {
            return Ok(());
        }
        let needs_worker = self.step(at.step)?.kind() == StepKind::Queue && self.is_wanted(txn, at)? != Ok(false);
        if needs_worker { Ok(()) } else { self.screen_end(txn) }
    }

    /// The window of a step has ended. Halts the saga, and returns true, if it is an optional signal that may have yet to be resent.
    pub(crate) fn screen_window(&mut self, txn: &mut Txn<'_>, at: At) -> Result<bool, Fault> {
        let step = self.step(at.step)?;
        let is_early = self.awaits_worker() && step.kind() == StepKind::Signal && step.optional;
        if is_early {
            self.halt_for_worker(txn)?;
        }
        Ok(is_early)
    }

    /// Whether a subscriber could hear of progress that the earlier cluster has cancelled.
    fn holds_events(&self) -> bool {
        self.awaits_worker() || (self.is_proving() && self.record.halt_cause().is_some())
    }

    /// Publishes the event of a step that is done. If no worker has done it, the event may have to wait.
    pub(crate) fn announce(&mut self, txn: &mut Txn<'_>, step: u32) -> Result<(), Fault> {
        let done = self.step(step)?;
        let is_held = self.holds_events() && done.kind() != StepKind::Queue && !done.publish.is_empty();
        if let Some(proof) = self.record.proof.as_mut().filter(|_| is_held) {
            add(&mut proof.held_events, Steps::of(step));
            return Ok(());
        }
        self.release_events(txn)?;
        announce::done(txn, self, step)
    }

    /// Publishes the events that it has held back, once it goes on.
    pub(crate) fn release_events(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        let goes_on = self.record.phase == i32::from(SagaPhase::Running) && !self.holds_events();
        let Some(proof) = self.record.proof.as_mut().filter(|_| goes_on) else { return Ok(()) };
        let mut held = Vec::from_iter(Steps(std::mem::take(&mut proof.held_events)).iter());
        // A step comes after all that it can see.
        held.sort_by_key(|step| self.graph.visible_to(*step).iter().count());
        held.into_iter().try_for_each(|step| announce::done(txn, self, step))
    }
}
