//! A [marked](crate::saga::marked) saga goes on only on proof that the earlier cluster has undone none of its steps.
//!
//! Each done step that has an undo gets a *check*, at the restore or at its ack. It goes to the undo's worker, whose inbox alone is sure to
//! know of an undo. No step starts while a check is open. Any step for which no inbox speaks halts the saga as unproven.

use crate::fault::Fault;
use crate::feature::Feature;
use crate::ids::QueueId;
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::query::{HaltCause, SagaEventKind, SagaPhase};
use crate::saga::at::{At, Item};
use crate::saga::clock;
use crate::saga::instance::{Instance, OpenStep, SagaRecord};
use crate::saga::lost_steps::STEP_UNDONE;
use crate::saga::message::{self, Found, Work};
use crate::saga::migrate::renumber::Numbers;
use crate::saga::outcome::Effect;
use crate::saga::timeline::Why;
use crate::state::Txn;

/// What a saga has found out since the last restore.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ProofRecord {
    /// The open checks. If there is none, none is left to send.
    #[prost(message, repeated, tag = "1")]
    pub checks: Vec<OpenStep>,
    /// The first outer step whose checks are not all sent.
    #[prost(uint32, tag = "2")]
    next_step: u32,
    /// The first such item of that step.
    #[prost(uint32, tag = "3")]
    next_index: u32,
    /// Whether a done step has no proof.
    #[prost(bool, tag = "4")]
    pub unproven: bool,
    /// Whether an operator has vouched for all steps without proof.
    #[prost(bool, tag = "5")]
    vouched: bool,
    /// Whether a worker has received the pivot.
    #[prost(bool, tag = "6")]
    pub pivot_leased: bool,
    /// The [unsure](crate::saga::lost_branches) steps, also from earlier restores.
    #[prost(uint32, tag = "7")]
    pub unsure: u32,
    /// The pauses that may have been closed for lack of proof. They keep their ends.
    #[prost(message, repeated, tag = "8")]
    pauses: Vec<OpenStep>,
    /// Whether it [awaits a worker](crate::saga::lost_calls).
    #[prost(bool, tag = "9")]
    pub awaits_worker: bool,
}

impl ProofRecord {
    /// The same in another version, once its checks have been withdrawn.
    pub(crate) fn renumbered(self, numbers: &Numbers) -> Self {
        let Self {
            checks: _,
            next_step: _,
            next_index: _,
            unproven,
            vouched,
            pivot_leased,
            unsure,
            pauses,
            awaits_worker,
        } = self;
        let (unsure, pauses) =
            (numbers.set(unsure), pauses.into_iter().filter_map(|open| numbers.open(open)).collect());
        Self {
            checks: Vec::new(),
            next_step: u32::MAX,
            next_index: 0,
            unproven,
            vouched,
            pivot_leased,
            unsure,
            pauses,
            awaits_worker,
        }
    }
}

impl SagaRecord {
    /// Its open checks.
    pub(crate) fn checks(&self) -> &[OpenStep] {
        self.proof.as_ref().map_or(&[], |proof| &proof.checks)
    }

    /// The open check of a step.
    pub(crate) fn check(&self, at: At) -> Option<&OpenStep> {
        self.checks().iter().find(|check| check.at() == at)
    }

    /// The same, to change it.
    pub(crate) fn check_mut(&mut self, at: At) -> Option<&mut OpenStep> {
        self.proof.as_mut()?.checks.iter_mut().find(|check| check.at() == at)
    }

    /// When a pause ends that had begun before, on cluster time.
    pub(crate) fn kept_pause(&self, step: u32) -> Option<u64> {
        self.proof.as_ref()?.pauses.iter().find(|pause| pause.step == step).map(|pause| pause.wait_until_ms)
    }

    pub(crate) fn keep_pauses(&mut self) {
        let is_new = |open: &OpenStep| open.wait_until_ms != 0 && self.kept_pause(open.step).is_none();
        let pauses = Vec::from_iter(self.open.iter().copied().filter(is_new));
        if let Some(proof) = &mut self.proof {
            proof.pauses.extend(pauses);
        }
    }

    /// Whether open checks keep it from going on.
    pub(crate) fn awaits_checks(&self) -> bool {
        !self.checks().is_empty() && !is_planted(Bug::CheckNotAwaited)
    }
}

impl Instance {
    /// Whether it goes on only on proof.
    pub(crate) fn is_proving(&self) -> bool {
        self.record.proof.is_some() && self.record.phase == i32::from(SagaPhase::Running) && !self.has_passed_pivot()
    }

    /// Whether only the earlier cluster has begun the pivot. It may have failed there, and a cancel may have been confirmed since.
    pub(crate) fn has_lost_pivot(&self) -> bool {
        self.is_proving()
            && self.record.pivot_begun
            && self.record.proof.as_ref().is_some_and(|proof| !proof.pivot_leased)
    }

    /// Forgets all earlier proof, sends the first checks, and takes back the steps that must wait for them.
    pub(crate) fn begin_proof(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        if !txn.header.has(Feature::StepChecks) || self.record.key.shadow || self.is_known_undone() {
            return Ok(());
        }
        self.withdraw_checks(txn)?;
        let ProofRecord { unsure, pauses, .. } = self.record.proof.take().unwrap_or_default();
        self.record.proof = Some(ProofRecord { unsure, pauses, awaits_worker: true, ..ProofRecord::default() });
        self.send_checks(txn)?;
        self.take_back(txn, self.record.open.clone())
    }

    /// Sends all checks again, to the undos of a new version. What it has found out stays. If some checks are new, the steps that no
    /// worker holds wait for them.
    pub(crate) fn prove_again(&mut self, txn: &mut Txn<'_>, has_new_checks: bool) -> Result<(), Fault> {
        if self.is_known_undone() {
            return Ok(());
        }
        let Some(proof) = &mut self.record.proof else { return Ok(()) };
        (proof.next_step, proof.next_index) = (0, 0);
        self.send_checks(txn)?;
        let mut waiting = Vec::new();
        for open in self.record.open.iter().filter(|_| has_new_checks) {
            if !matches!(open.message.map(|place| message::look(txn, &place)).transpose()?, Some(Found::Leased(..))) {
                waiting.push(*open);
            }
        }
        self.take_back(txn, waiting)
    }

    /// If checks are open, closes these steps, which start again after the answers.
    fn take_back(&mut self, txn: &mut Txn<'_>, steps: Vec<OpenStep>) -> Result<(), Fault> {
        if self.record.checks().is_empty() || is_planted(Bug::OpenStepKept) {
            return Ok(());
        }
        self.record.keep_pauses();
        for open in steps.into_iter().filter(|open| !open.undo && !open.stuck) {
            if let Some(place) = &open.message {
                message::abandon(txn, place)?;
                self.settle_effect(txn, open.at(), Effect::Unknown)?;
            }
            // Other signals and pauses keep their clocks.
            if open.message.is_some() || self.graph.pivot.has(open.step) {
                self.close(txn, open.at())?;
            }
        }
        Ok(())
    }

    /// Halts it for the steps that a migration has changed. If it is halted for others already, its stuck steps name all.
    pub(crate) fn halt_for_changes(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        if self.record.halt_cause() == Some(HaltCause::Migrated) {
            self.record.set_halt(None);
        }
        self.halt_if_unproven(txn)
    }

    /// Whether it goes on only on proof, and no worker of this cluster has had its pivot.
    pub(crate) fn can_still_prove(&self) -> bool {
        self.is_proving() && self.record.proof.as_ref().is_some_and(|proof| !proof.pivot_leased)
    }

    /// Sends as many checks as may be open.
    fn send_checks(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        let Some(mut proof) = self.record.proof.take() else { return Ok(()) };
        while proof.checks.len() < limits::SAGA_OPEN_CHECKS && self.definition.step(proof.next_step).is_some() {
            for at in self.next_to_check(txn, &mut proof)? {
                proof.checks.push(self.send_check(txn, at)?);
            }
        }
        self.record.proof = Some(proof);
        Ok(())
    }

    /// Moves on by one outer step or one item, and returns what needs proof there.
    fn next_to_check(&self, txn: &Txn<'_>, proof: &mut ProofRecord) -> Result<Vec<At>, Fault> {
        let (step, index) = (proof.next_step, proof.next_index);
        let each = self.record.each(step).filter(|each| index < each.count && !is_planted(Bug::ItemsUnchecked));
        let Some((each, chain)) = each.zip(self.graph.chain(step)) else {
            (proof.next_step, proof.next_index) = (step.saturating_add(1), 0);
            let is_needed = self.record.marks().succeeded().has(step) && !self.step(step)?.undo.is_empty();
            return Ok(Vec::from_iter(is_needed.then_some(step.into())));
        };
        proof.next_index = index.saturating_add(1);
        if !each.awaits_undo(index) && !each.open.contains(&index) {
            return Ok(Vec::new());
        }
        let item = Item { each: step, index };
        let steps = self.marks(txn, Some(item))?.succeeded() & chain.undoable;
        Ok(steps.iter().map(|step| At::inner(step, item)).collect())
    }

    /// Checks a step that an inbox has acked. Its undo may not go through that inbox.
    pub(crate) fn check_acked(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        // That inbox has spoken, so a check could only find the saga unproven.
        let is_decided = self.is_known_undone() || self.record.proof.as_ref().is_some_and(|proof| proof.unproven);
        if self.may_be_undone(txn, at)? && !is_decided && !is_planted(Bug::AckUnchecked) {
            let check = self.send_check(txn, at)?;
            self.record.proof.get_or_insert_default().checks.push(check);
        }
        Ok(())
    }

    /// Whether a step is done here, and needs proof that the earlier cluster has not undone it.
    fn may_be_undone(&self, txn: &Txn<'_>, at: At) -> Result<bool, Fault> {
        Ok(self.is_proving()
            && !self.step(at.step)?.undo.is_empty()
            && self.marks(txn, at.item)?.succeeded().has(at.step))
    }

    fn is_known_undone(&self) -> bool {
        self.record.halt_cause() == Some(HaltCause::Undone)
    }

    /// A check has as much time as an undo, so that workers which start late still answer it.
    fn send_check(&mut self, txn: &mut Txn<'_>, at: At) -> Result<OpenStep, Fault> {
        let own_key = self.own_key(txn, at)?.unwrap_or_default();
        let message = Some(message::send(txn, self, at, Work::Check, own_key.as_deref())?.into());
        let until_lease_ms = txn.header.lease_ms.saturating_add(self.review_after_ms());
        let check = OpenStep { message, until_lease_ms, ..OpenStep::new(txn, at, false) };
        clock::set_limit(txn, self.number, &check);
        self.count_check(txn, &check, u64::saturating_add)?;
        Ok(check)
    }

    /// Adds a check to the counters of its queue, or subtracts it. The queue may have been deleted.
    fn count_check(&self, txn: &mut Txn<'_>, check: &OpenStep, change: fn(u64, u64) -> u64) -> Result<(), Fault> {
        let Some(queue) = check.message.map(|place| QueueId(place.queue)) else { return Ok(()) };
        if txn.queue(queue)?.is_some() {
            let bytes = message::size(txn, self, check.at(), false)?;
            let record = &mut txn.queue_mut(queue)?.record;
            record.checks = change(record.checks, 1);
            record.check_bytes = change(record.check_bytes, bytes);
        }
        Ok(())
    }

    /// The message of a check has ended, with an ack or a failure.
    pub(crate) fn end_check(&mut self, txn: &mut Txn<'_>, at: At, answer: Result<(), Why<'_>>) -> Result<(), Fault> {
        if let Some(check) = self.record.check(at) {
            clock::drop_timers(txn, self.number, check);
            self.count_check(txn, check, u64::saturating_sub)?;
        }
        let Some(proof) = &mut self.record.proof else { return Ok(()) };
        proof.checks.retain(|check| check.at() != at);
        match answer {
            Ok(()) => proof.awaits_worker = false,
            Err(why) if why.code == STEP_UNDONE => {
                self.note(txn, SagaEventKind::StepFailed, Some(at), why);
                return self.follow_lost_undo(txn, at);
            }
            Err(why) => {
                proof.unproven |= !is_planted(Bug::FailedCheckProves);
                // Whoever has vouched could count on an answer, and is asked again.
                proof.vouched &= !matches!(why.code, "purged" | "overdue");
            }
        }
        self.send_checks(txn)?;
        if self.record.checks().is_empty() {
            self.end_deferrals(txn, None)?;
        }
        self.halt_if_unproven(txn)
    }

    /// Ends the open checks, whose answers no longer matter.
    pub(crate) fn withdraw_checks(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        let Some(proof) = &mut self.record.proof else { return Ok(()) };
        for check in std::mem::take(&mut proof.checks) {
            self.count_check(txn, &check, u64::saturating_sub)?;
            clock::drop_timers(txn, self.number, &check);
            check.message.map_or(Ok(()), |place| message::abandon(txn, &place))?;
        }
        Ok(())
    }

    /// An operator waits no longer for the answers. Whoever has vouched before could count on them, and is asked again.
    pub(crate) fn give_up_checks(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        self.withdraw_checks(txn)?;
        self.end_deferrals(txn, None)?;
        self.record.proof.get_or_insert_default().vouched = false;
        self.lack_proof(txn)
    }

    /// A step has ended, and no inbox has said so. A partner answers a repeated key with its old result, even after the undo.
    pub(crate) fn note_unproven(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        if !self.step(at.step)?.queue.is_empty() && !is_planted(Bug::PlainOutputSure) {
            self.note_unsure(at.step);
        }
        if self.may_be_undone(txn, at)? { self.lack_proof(txn) } else { Ok(()) }
    }

    /// A step has failed at a worker without an inbox, which may have acked it in the earlier cluster.
    pub(crate) fn fail_without_inbox(
        &mut self,
        txn: &mut Txn<'_>,
        at: At,
        effect: Effect,
        why: Why<'_>,
    ) -> Result<(), Fault> {
        if !self.is_proving() || self.graph.pivot.has(at.step) {
            return self.failed(txn, at, effect, why);
        }
        let step = self.step(at.step)?;
        let (is_optional, has_undo) = (step.optional, !step.undo.is_empty());
        // A step that only reads has no effect even when it succeeds.
        let may_only_read = !is_optional && !has_undo;
        self.failed(txn, at, if may_only_read { Effect::Unknown } else { effect }, why)?;
        // A partner may refuse a step because it was undone.
        let may_be_undone = is_optional && has_undo && matches!(effect, Effect::Rejected { .. });
        if may_be_undone { self.lack_proof(txn) } else { Ok(()) }
    }

    /// No inbox can say what the earlier cluster has done with one of its steps.
    pub(crate) fn lack_proof(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        if let Some(proof) = &mut self.record.proof {
            proof.unproven = true;
        }
        self.halt_if_unproven(txn)
    }

    /// Whether an optional step that has ended so must not be undone unasked: the earlier cluster may have completed the saga with it.
    pub(crate) fn keeps_in_doubt(&self, at: At, effect: Effect) -> Result<bool, Fault> {
        Ok(matches!(effect, Effect::None | Effect::Unknown)
            && self.is_proving()
            && !self.step(at.step)?.undo.is_empty()
            && !is_planted(Bug::SilenceUndoes))
    }

    /// An operator continues it, which answers only the cause of its halt. Open checks go on, since an inbox may know better.
    pub(crate) fn note_retry(&mut self) {
        let cause = self.record.halt_cause();
        if let Some(proof) = &mut self.record.proof {
            let is_answered = cause == Some(HaltCause::Unproven);
            proof.vouched |= (is_answered && proof.unproven) || is_planted(Bug::AnyRetryVouches);
            proof.awaits_worker &= !is_answered;
        }
        if cause == Some(HaltCause::Migrated) {
            self.record.confirm_changes();
        }
    }

    /// Halts it if a step lacks proof, or a new version has changed one. An earlier halt keeps its cause, so that a retry which is meant
    /// for that cause vouches for nothing.
    pub(crate) fn halt_if_unproven(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        if self.record.unconfirmed_changes().is_some() && self.is_proving() {
            return self.halt_unless_halted(txn, HaltCause::Migrated);
        }
        if self.is_unproven() { self.halt_unless_halted(txn, HaltCause::Unproven) } else { Ok(()) }
    }

    /// Halts the saga, whose pauses keep their ends. An earlier halt keeps its cause.
    pub(super) fn halt_unless_halted(&mut self, txn: &mut Txn<'_>, cause: HaltCause) -> Result<(), Fault> {
        if self.record.halt_cause().is_some() {
            return Ok(());
        }
        self.record.keep_pauses();
        self.halt(txn, cause)
    }

    fn is_unproven(&self) -> bool {
        self.record.proof.as_ref().is_some_and(|proof| proof.unproven && !proof.vouched)
    }
}
