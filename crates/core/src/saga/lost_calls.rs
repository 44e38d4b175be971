//! A restore also loses cancels and signals. They are resent before the workers start, but clocks run and other signals arrive before
//! that. So a [marked](crate::saga::marked) saga does nothing final until a worker has acked one of its steps or checks.
//!
//! That includes its events. Their steps end as usual, so no signal is refused, and the events wait in the saga's record until it goes
//! on or compensates. Its next step may depend on their subscribers, so it releases them first: it holds events only during a halt
//! or a check, when no step begins, and its windows count from their release.
//!
//! Its halts here have the cause `unproven`, but say nothing about its steps: the inboxes are still asked and believed.

use crate::fault::Fault;
use crate::query::HaltCause;
use crate::saga::announce;
use crate::saga::at::At;
use crate::saga::definition::StepKind;
use crate::saga::instance::Instance;
use crate::state::Txn;

impl Instance {
    fn awaits_worker(&self) -> bool {
        self.is_proving() && self.record.proof.as_ref().is_some_and(|proof| proof.awaits_worker)
    }

    /// A worker has acked one of its steps.
    pub(crate) fn note_worker(&mut self) {
        self.record.proof.iter_mut().for_each(|proof| proof.awaits_worker = false);
    }

    /// Halts the saga if no worker has answered it. One with open checks waits for those.
    fn halt_without_worker(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        if self.awaits_worker() && self.record.checks().is_empty() {
            self.halt_unless_halted(txn, HaltCause::Unproven)
        } else {
            Ok(())
        }
    }

    /// Halts the saga if it would complete without a worker, unless it only follows signals: it then does no work that a cancel would stop.
    pub(crate) fn screen_end(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        let only_follows = self.definition.steps.iter().all(|step| step.kind() == StepKind::Signal);
        if only_follows { Ok(()) } else { self.halt_without_worker(txn) }
    }

    /// Halts the saga if it would pass its pivot without a worker.
    pub(crate) fn screen_pivot(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        if !self.awaits_worker() || !self.graph.pivot.has(at.step) {
            return Ok(());
        }
        let needs_worker = self.step(at.step)?.kind() == StepKind::Queue && self.is_wanted(txn, at)? != Ok(false);
        if needs_worker { Ok(()) } else { self.halt_without_worker(txn) }
    }

    /// The window of a step has ended. Halts the saga, and returns true, if it is an optional signal that may have yet to be resent.
    pub(crate) fn screen_window(&mut self, txn: &mut Txn<'_>, at: At) -> Result<bool, Fault> {
        let step = self.step(at.step)?;
        let is_early = self.awaits_worker() && step.kind() == StepKind::Signal && step.optional;
        if is_early {
            self.halt_unless_halted(txn, HaltCause::Unproven)?;
        }
        Ok(is_early)
    }

    /// Publishes the held events, unless a halt or a check keeps the saga from going on. It halts if no worker has answered it.
    pub(crate) fn screen_events(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        if self.record.held_events.is_empty() || self.record.awaits_checks() || self.record.halt_cause().is_some() {
            return Ok(());
        }
        if self.awaits_worker() {
            self.halt_unless_halted(txn, HaltCause::Unproven)
        } else {
            announce::release(txn, self)
        }
    }
}
