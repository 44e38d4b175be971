//! A [marked](crate::saga::marked) saga may take another branch than the earlier cluster did, if a condition or a list reads a step
//! that is *unsure*: one that has ended since the restore, and may have ended otherwise there.

use crate::condition::{Condition, Read, Root};
use crate::fault::Fault;
use crate::planted::{Bug, is_planted};
use crate::saga::at::At;
use crate::saga::instance::{Instance, add};
use crate::saga::outcome::Effect;
use crate::saga::steps::Steps;
use crate::state::Txn;

impl Instance {
    /// Notes that a step is unsure. That of an item counts for all items.
    pub(crate) fn note_unsure(&mut self, step: u32) {
        if let Some(proof) = &mut self.record.proof {
            add(&mut proof.unsure, Steps::of(step));
        }
    }

    /// Whether the earlier cluster may have decided otherwise about carrying out a step.
    pub(crate) fn depends_on_unsure(&self, at: At) -> bool {
        !(self.unsure_reads(at.step) | self.unsure_reads(at.outer())).is_empty() && !is_planted(Bug::SkippedStepProves)
    }

    /// Halts before a step with an undo is decided by an unsure one.
    pub(crate) fn screen_branch(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        self.screen_lasting_fallbacks(txn, at)?;
        let reads = self.unsure_reads(at.step);
        if reads.is_empty() {
            return Ok(());
        }
        self.note_unsure(at.step);
        // Such a step ends only by an answer, so the saga can settle its fallback by itself.
        let is_answered = |step| self.definition.step(step).is_some_and(|step| step.optional && !step.undo.is_empty());
        let needs_person = if self.step(at.step)?.undo.is_empty() {
            self.graph.undoable.has(at.step)
        } else {
            !reads.iter().all(is_answered)
        };
        if needs_person && !is_planted(Bug::BranchUnasked) { self.lack_proof(txn) } else { Ok(()) }
    }

    /// Halts before a fallback without an undo is skipped. The pivot is the last chance for those behind it.
    fn screen_lasting_fallbacks(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        let later = if self.graph.pivot.has(at.step) { self.graph.after_pivot() } else { Steps::NONE };
        for fallback in later.iter().map(At::from).chain([at]) {
            let is_replaced =
                |step| self.definition.step(step).is_some_and(|step| step.optional && !step.undo.is_empty());
            let is_fallback = self.unsure_reads(fallback.step).iter().any(is_replaced);
            let step = self.step(fallback.step)?;
            let lasts = !step.queue.is_empty() && step.undo.is_empty();
            if is_fallback && lasts && self.is_wanted(txn, fallback)? == Ok(false) {
                return self.lack_proof(txn);
            }
        }
        Ok(())
    }

    /// Undoes a skipped step that the earlier cluster may have wanted, because an optional step ended otherwise there.
    pub(crate) fn undo_lost_fallback(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        // Without proof, the fallback may be all that stands. An operator has decided that.
        let is_proven = self.record.proof.as_ref().is_some_and(|proof| !proof.unproven);
        let may_stand = !self.unsure_reads(at.step).is_empty() && !self.step(at.step)?.undo.is_empty();
        if !is_proven || !may_stand || is_planted(Bug::FallbackKept) {
            return Ok(());
        }
        self.settle_effect(txn, at, Effect::Unknown)?;
        self.undo(txn, at)
    }

    /// Whether the condition of an outer step is false in every cluster.
    pub(crate) fn is_never_wanted(&mut self, txn: &mut Txn<'_>, step: u32) -> Result<bool, Fault> {
        let is_decided = self.condition_reads(step).without(Steps(self.record.done)).is_empty()
            && self.unsure_reads(step).is_empty();
        Ok(is_decided && self.is_wanted(txn, step.into())? == Ok(false))
    }

    /// The unsure steps that the condition or the list of a step reads.
    fn unsure_reads(&self, step: u32) -> Steps {
        let Some(proof) = self.record.proof.as_ref().filter(|_| self.is_proving()) else { return Steps::NONE };
        let of_list = self.graph.chain(step).and(self.expressions.path(step)).and_then(|path| self.source(path));
        (self.condition_reads(step) | of_list.map_or(Steps::NONE, Steps::of)) & Steps(proof.unsure)
    }

    fn condition_reads(&self, step: u32) -> Steps {
        let steps = self.expressions.when(step).into_iter().flat_map(Condition::reads).filter_map(|read| match read {
            Read::Flag(name, _) | Read::Text(Root::Output(name)) => self.definition.number_of(&name),
            Read::Text(Root::Input | Root::Item) => None,
        });
        steps.fold(Steps::NONE, |all, step| all | Steps::of(step))
    }
}
