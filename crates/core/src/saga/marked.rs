//! Marked sagas: those that a restore found running before their pivot, and those whose start is resent. After the restored moment, the
//! earlier cluster may have passed the pivot, or undone the saga. To compensate could void the payment of a shipped order, and to extend
//! the deadline could ship a voided one.
//!
//! So a marked saga compensates only on proof, which is a worker's `no_effect`. Whatever else would compensate it *halts* it: its open
//! steps are closed, and each step whose turn has come is stuck instead of starting, until an operator retries or cancels by force.
//!
//! It also goes on only on [proof](crate::saga::proof).

use crate::fault::{Error, Fault};
use crate::feature::Feature;
use crate::planted::{Bug, is_planted};
use crate::query::{HaltCause, SagaPhase};
use crate::rejection::{Rejection, SagaStepRef, StepObstacle};
use crate::saga::at::At;
use crate::saga::complete::{CompleteStep, StepResult, is_repeat};
use crate::saga::definition::StepKind;
use crate::saga::instance::{Instance, OpenStep, SagaRecord};
use crate::saga::message::{self, Withdrawn};
use crate::saga::outcome::Effect;
use crate::saga::start::{self, StartSaga};
use crate::saga::timeline::Why;
use crate::saga::{clock, give_up};
use crate::state::Txn;

/// The code of the steps at which a halted saga is stuck.
const RESTORED: &str = "RESTORED";

/// A start with this header, whatever its value, may have been carried out by an earlier cluster. Its saga is marked.
pub const RESENT_HEADER: &str = "ticketrail-resent";

/// Beside that, when the start was first made, in milliseconds since the Unix epoch.
pub(super) const FIRST_SENT_HEADER: &str = "ticketrail-first-sent";

impl StartSaga {
    /// Makes the start count as resent if it was due before the last restore.
    pub(crate) fn due_at(mut self, txn: &Txn<'_>, due_ms: u64) -> Self {
        if (1..=txn.header.doubt_until_ms).contains(&due_ms) {
            let is_first = self.headers.insert(RESENT_HEADER.to_owned(), "true".to_owned()).is_none();
            if is_first && txn.header.has(Feature::RestoredMoments) {
                self.headers.insert(FIRST_SENT_HEADER.to_owned(), due_ms.to_string());
                // The start's own headers may leave no room.
                if start::check_part(&self).is_err() {
                    self.headers.remove(FIRST_SENT_HEADER);
                }
            }
        }
        self
    }

    pub(crate) fn is_resent(&self, txn: &Txn<'_>) -> bool {
        txn.header.has(Feature::Restores)
            && self.headers.contains_key(RESENT_HEADER)
            && !is_planted(Bug::ResentUnmarked)
    }
}

/// The mark of a restore. The saga keeps it to its end.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct RestoredRecord {
    /// How long a full deadline is, in milliseconds.
    #[prost(uint64, tag = "1")]
    pub full_deadline_ms: u64,
    /// Why the saga is halted; absent: it is not.
    #[prost(enumeration = "HaltCause", optional, tag = "2")]
    pub halt: Option<i32>,
    /// The header's `lost_since_ms` when it was marked. A later restore must not change which saga it repeats.
    #[prost(uint64, tag = "3")]
    pub lost_since_ms: u64,
}

impl SagaRecord {
    /// Why it is halted; `None`: it is not.
    pub(crate) fn halt_cause(&self) -> Option<HaltCause> {
        self.restored?.halt.and_then(|cause| HaltCause::try_from(cause).ok())
    }

    /// Whether a step is stuck because the saga is halted.
    pub(crate) fn is_halted_at(&self, at: At) -> bool {
        self.halt_cause().is_some() && self.open(at).is_some_and(|open| open.stuck && !open.undo)
    }

    /// Sets the cause of its halt, whatever it was.
    pub(super) fn set_halt(&mut self, cause: Option<HaltCause>) {
        if let Some(restored) = &mut self.restored {
            restored.halt = cause.map(i32::from);
        }
    }
}

impl Instance {
    /// Marks it, unless an earlier restore has.
    pub(crate) fn mark_restored(&mut self, txn: &Txn<'_>) {
        let own_ms = self.record.deadline_ms.saturating_sub(self.record.started_ms);
        let full_deadline_ms = own_ms.max(self.definition.deadline_ms);
        let lost_since_ms = txn.header.lost_since_ms;
        self.record.restored.get_or_insert(RestoredRecord { full_deadline_ms, halt: None, lost_since_ms });
    }

    /// Whether it compensates only on proof: it is marked and running, and its pivot has not begun.
    pub(crate) fn needs_proof(&self) -> bool {
        self.record.restored.is_some() && self.record.phase == i32::from(SagaPhase::Running) && !self.has_begun_pivot()
    }

    /// Whether a worker of the earlier cluster may have had the message of an open step.
    pub(crate) fn may_have_run_before(&self, at: At) -> bool {
        self.record.restored.is_some() && self.record.open(at).is_some_and(|open| open.message.is_some())
    }

    /// Compensates, or halts if that needs proof.
    pub(crate) fn compensate_or_halt(&mut self, txn: &mut Txn<'_>, cause: HaltCause) -> Result<(), Fault> {
        if (self.needs_proof() || self.has_lost_pivot()) && !is_planted(Bug::MarkIgnored) {
            self.halt(txn, cause)
        } else {
            self.compensate(txn)
        }
    }

    /// Closes the open steps, so that `advance` finds them again and makes them stuck. A worker keeps its step for up to a minute, and
    /// the undos of steps in doubt go on.
    pub(crate) fn halt(&mut self, txn: &mut Txn<'_>, cause: HaltCause) -> Result<(), Fault> {
        if self.record.halt_cause().is_none_or(|earlier| precedence(cause) > precedence(earlier)) {
            self.record.set_halt(Some(cause));
            self.show_cause(txn, cause)?;
        }
        self.end_deadline(txn);
        self.end_deferrals(txn, None)?;
        for open in self.record.open.clone().into_iter().filter(|open| !open.undo && !open.stuck) {
            match open.message.map(|place| message::withdraw(txn, &place)).transpose()? {
                Some(Withdrawn::Leased) => {
                    clock::drop_timers(txn, self.number, &open);
                    self.stop_clock(open.at());
                }
                Some(Withdrawn::Gone { .. }) => {
                    self.settle_effect(txn, open.at(), Effect::Unknown)?;
                    self.close(txn, open.at())?;
                }
                None => self.close(txn, open.at())?,
            }
        }
        Ok(())
    }

    /// Gives the steps that are stuck already a new cause.
    fn show_cause(&mut self, txn: &mut Txn<'_>, cause: HaltCause) -> Result<(), Fault> {
        if !txn.header.has(Feature::StepChecks) || is_planted(Bug::CancelHidden) {
            return Ok(());
        }
        for before in self.record.open.clone().into_iter().filter(|open| open.stuck && !open.undo) {
            self.stick_halted(txn, before.at(), cause)?;
            if let Some(open) = self.record.open_mut(before.at()) {
                open.reported_failure = before.reported_failure;
            }
        }
        Ok(())
    }

    /// Makes a step of a halted saga stuck, with the cause and the advice.
    pub(crate) fn stick_halted(&mut self, txn: &mut Txn<'_>, at: At, cause: HaltCause) -> Result<(), Fault> {
        let doubt = "but it may have gone further or been undone before the restore";
        let advice = if self.record.has_lost_version() {
            "check, also for steps that ran in another version and are skipped here, then retry it or cancel it by force"
        } else {
            "check, then retry it or cancel it by force"
        };
        let text = match cause {
            HaltCause::Deadline => format!("the deadline has passed, {doubt}; {advice}"),
            HaltCause::Cancelled => format!("the saga was cancelled, {doubt}; {advice}"),
            HaltCause::Failure => format!("a step has failed, {doubt}; {advice}"),
            HaltCause::Unproven => format!(
                "a done step is unproven, or no worker has acked one yet: the saga may have been undone or cancelled before the \
                 restore; {advice}"
            ),
            HaltCause::Migrated => format!(
                "a new version has changed {}, and its workers may not know what was done or undone before the restore; ask the \
                 workers of the old version, then retry it or cancel it by force",
                self.record.unconfirmed_changes().unwrap_or_default()
            ),
            HaltCause::Undone if self.record.has_lost_version() => {
                "a step was undone before the restore, perhaps in another version; undo by hand any step that ran there and is skipped \
                 or missing here, then cancel the saga by force"
                    .to_owned()
            }
            HaltCause::Undone => "a step was undone before the restore; cancel the saga by force".to_owned(),
        };
        let text = match self.record.held_events.len() {
            0 => text,
            // Without a count, since more may follow while this text stays.
            _ => format!("{text}; it holds events until it goes on"),
        };
        self.stick(txn, at, Why { code: RESTORED, text: &text })
    }

    /// Continues a halted saga with a full deadline. Its stuck steps start at the next `advance`.
    pub(crate) fn resume(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        self.note_retry();
        for at in self.end_halt() {
            self.close(txn, at)?;
            if !self.marks(txn, at.item)?.done.has(at.step) {
                self.forget_failure(txn, at)?;
            }
        }
        if !self.has_begun_pivot() {
            // A migration may have given it a definition with a longer one since it was marked.
            let marked_ms = self.record.restored.map_or(0, |restored| restored.full_deadline_ms);
            let full_deadline_ms = marked_ms.max(self.definition.deadline_ms);
            self.record.deadline_ms = txn.header.cluster_ms.saturating_add(full_deadline_ms);
            clock::set_deadline(txn, self);
        }
        self.halt_if_unproven(txn)
    }

    /// Ends the halt of a saga that compensates. Its stuck steps keep the outcomes that they have.
    pub(crate) fn close_halted(&mut self, txn: &mut Txn<'_>) -> Result<(), Fault> {
        for at in self.end_halt() {
            let marks = self.marks(txn, at.item)?;
            if (marks.done | marks.failed | marks.unknown).has(at.step) {
                self.close(txn, at)?;
            }
        }
        Ok(())
    }

    /// Returns the steps at which it was halted.
    fn end_halt(&mut self) -> Vec<At> {
        let halted = self.record.open.iter().map(OpenStep::at).filter(|at| self.record.is_halted_at(*at)).collect();
        self.record.set_halt(None);
        halted
    }
}

/// A cause replaces one of lower precedence: an operator must hear of whatever speaks against a retry.
fn precedence(cause: HaltCause) -> u8 {
    match cause {
        HaltCause::Deadline | HaltCause::Failure | HaltCause::Unproven | HaltCause::Migrated => 0,
        HaltCause::Cancelled => 1,
        HaltCause::Undone => 2,
    }
}

/// Looks at a call that ends a step at which its saga is halted. Returns whether it is a duplicate.
///
/// A result is recorded, and the saga stays halted at the next step. But the pivot's result would pass the point of no return, and a
/// failure would give the step up or compensate, so those are refused. Nor does the pivot end while checks are open.
pub(crate) fn screen(
    txn: &Txn<'_>,
    saga: &Instance,
    at: At,
    part: &CompleteStep,
    result: &StepResult,
    why: Why<'_>,
) -> Result<bool, Error> {
    let refuse = |obstacle: StepObstacle| {
        Err(Rejection::SagaStepNotWaiting(SagaStepRef { obstacle: obstacle.into(), ..saga.reference(&part.step) })
            .into())
    };
    if part.undo || !saga.record.is_halted_at(at) {
        let must_wait = !part.undo && saga.graph.pivot.has(at.step) && saga.record.awaits_checks();
        return if must_wait { refuse(StepObstacle::Checking) } else { Ok(false) };
    }
    let is_repeated = match result {
        StepResult::Done(_) if saga.marks(txn, at.item)?.done.has(at.step) => is_repeat(txn, saga, at, result)?,
        StepResult::Done(_) if saga.graph.pivot.has(at.step) || saga.step(at.step)?.kind() == StepKind::Each => false,
        StepResult::Done(_) => return Ok(false),
        StepResult::Failed(_) => {
            let reported = saga.record.open(at).and_then(|open| open.reported_failure);
            !part.give_up && reported == Some(give_up::fingerprint(why))
        }
    };
    if is_repeated { Ok(true) } else { refuse(StepObstacle::Restored) }
}
