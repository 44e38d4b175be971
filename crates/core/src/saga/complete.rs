//! The end of a step, or of its undo, that no worker holds: a signal arrives, or an operator ends the step.

use bytes::Bytes;

use crate::failure::Failure;
use crate::fault::{Error, Fault};
use crate::feature::Feature;
use crate::limits;
use crate::query::{HaltCause, SagaEventKind, SagaPhase};
use crate::queue::settle;
use crate::refs::SagaKey;
use crate::rejection::{Rejection, invalid};
use crate::saga::at::At;
use crate::saga::change::existing;
use crate::saga::definition::StepKind;
use crate::saga::instance::{Instance, OpenStep, add, remove};
use crate::saga::message::{self, Found, Withdrawn};
use crate::saga::migrate::mended;
use crate::saga::outcome::Effect;
use crate::saga::steps::Steps;
use crate::saga::timeline::Why;
use crate::saga::{give_up, marked, resent_signals, rule};
use crate::state::Txn;

/// Ends a step that no worker holds.
///
/// | the step | |
/// |---|---|
/// | is not reached | kept until it is; never sent. Refused for the pivot (`SagaStepNotReached`). A failure of a step before the pivot that is not optional fails the saga at once |
/// | awaits a signal, or its message waits | ends, and the message is taken away |
/// | is leased | `SagaStepLeased` |
/// | is stuck | done; or failed: a failed pivot compensates. Any other step is given up by an operator alone; another failure is a duplicate, or `SagaTooLate` |
/// | has ended | a duplicate if it has ended in the same way (done with the same output, or failed), else `SagaTooLate` |
///
/// A failure of a step after the pivot makes it stuck, unless it is optional.
///
/// With `undo`, all of this is about the undo of the step. One that is not reached counts as done at once, and a failure makes
/// it stuck. A step that needs no undo has ended. `SagaStepNotWaiting` while the saga runs, unless the step is in doubt. Only the caller can say which of the
/// two it means: a call that comes late, when the saga already compensates, must not stand for the undo.
///
/// An inner step must be open or have ended. A step with `each` can only be given up, while it is stuck.
///
/// A step that is stuck with the code `RESTORED` takes only an output, and the pivot not even that (`SagaStepNotWaiting`).
///
/// When the saga has ended, the rejection is `SagaTooLate`, except for the repeat of a signal.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CompleteStep {
    /// The step's name.
    #[prost(string, tag = "1")]
    pub step: String,
    /// How it has ended.
    #[prost(oneof = "StepResult", tags = "10, 11")]
    pub result: Option<StepResult>,
    /// Why, for the timeline; at most 512 bytes.
    #[prost(string, tag = "2")]
    pub reason: String,
    /// Whether the undo of the step has ended, not the step.
    #[prost(bool, tag = "3")]
    pub undo: bool,
    /// Whether an operator gives up the step, which must be stuck. The result must be a failure.
    #[prost(bool, tag = "4")]
    pub give_up: bool,
}

/// How a step has ended.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum StepResult {
    /// It is done, with this output: at most 64 KiB.
    #[prost(bytes = "bytes", tag = "10")]
    Done(Bytes),
    /// It has failed.
    #[prost(message, tag = "11")]
    Failed(Failure),
}

/// A step that has ended.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct StepCompleted {
    /// Whether it had ended in the same way before. Then nothing has changed.
    #[prost(bool, tag = "1")]
    pub duplicate: bool,
}

/// Carries out the end of a step.
pub(crate) fn run(txn: &mut Txn<'_>, key: &SagaKey, part: &CompleteStep) -> Result<StepCompleted, Error> {
    let result = check_part(part)?;
    let mut saga = existing(txn, key)?;
    let at = saga.named(&part.step)?;
    let why = match result {
        StepResult::Failed(failure) if part.reason.is_empty() => Why { code: &failure.code, text: &failure.text },
        StepResult::Failed(failure) => Why { code: &failure.code, text: &part.reason },
        StepResult::Done(_) => Why::reason(&part.reason),
    };
    if resent_signals::is_kept(&saga, at, part, result)? {
        return resent_signals::keep(txn, saga, at, result, why);
    }
    if marked::screen(txn, &saga, at, part, result, why)? {
        return Ok(StepCompleted { duplicate: true });
    }
    if !part.undo {
        mended::screen(txn, &mut saga, at, result)?;
    }
    if let StepResult::Failed(failure) = result
        && give_up::screen(txn, &saga, at, part, failure, why)?
    {
        return Ok(StepCompleted { duplicate: true });
    }
    let Some(duplicate) = end(txn, &mut saga, at, part.undo, result, why)? else {
        return Err(saga.too_late(txn, &part.step)?.into());
    };
    if !duplicate {
        saga.remember_failure(txn, at, why);
        saga.advance(txn)?;
        // A saga that this failure has halted is stuck only now.
        if matches!(result, StepResult::Failed(_)) && !part.undo && saga.record.is_halted_at(at) {
            saga.remember_failure(txn, at, why);
        }
        saga.save(txn)?;
    }
    Ok(StepCompleted { duplicate })
}

fn check_part(part: &CompleteStep) -> Result<&StepResult, Rejection> {
    check_reason(&part.reason)?;
    let result = part.result.as_ref();
    let result = result.ok_or_else(|| invalid("outcome", "expected an output or a failure, but there is neither"))?;
    match result {
        StepResult::Done(output) if output.len() > limits::OUTPUT_BYTES => {
            Err(invalid("output", format!("expected at most {} bytes, but got {}", limits::OUTPUT_BYTES, output.len())))
        }
        StepResult::Done(_) if part.give_up => Err(invalid("give_up", "expected a failure, but got an output")),
        StepResult::Done(_) => Ok(result),
        StepResult::Failed(failure) => settle::check_failure(Some(failure)).map(|()| result),
    }
}

/// Checks the reason that an operator gives.
pub(crate) fn check_reason(reason: &str) -> Result<(), Rejection> {
    let (len, most) = (reason.len(), limits::NOTE_BYTES);
    if len > most { Err(invalid("reason", format!("expected at most {most} bytes, but got {len}"))) } else { Ok(()) }
}

/// What a change of a step has come to. `Some(true)`: it had ended in the same way before; `None`: in another way.
type Duplicate = Option<bool>;

/// Ends a step or its undo, wherever it is.
fn end(
    txn: &mut Txn<'_>,
    saga: &mut Instance,
    at: At,
    undo: bool,
    result: &StepResult,
    why: Why<'_>,
) -> Result<Duplicate, Error> {
    let kind = saga.step(at.step)?.kind();
    let is_running = match saga.phase()? {
        SagaPhase::Running => true,
        SagaPhase::Compensating => false,
        SagaPhase::Completed | SagaPhase::Compensated => {
            let may_repeat = kind == StepKind::Signal && !undo && txn.header.has(Feature::LateSignals);
            return Ok((may_repeat && is_repeat(txn, saga, at, result)?).then_some(true));
        }
    };
    if kind == StepKind::Each {
        return give_up_list(txn, saga, at.step, undo, result, why);
    }
    let marks = saga.marks(txn, at.item)?;
    match (saga.record.open(at).copied(), undo) {
        (Some(open), true) if is_running && !open.undo => Err(saga.not_waiting(at)),
        // The undo comes after the step, so the step has ended.
        (Some(open), false) if open.undo => Ok(is_repeat(txn, saga, at, result)?.then_some(true)),
        (Some(open), _) => end_open(txn, saga, open, result, why),
        (None, false) if !is_running || saga.has_ended(txn, at)? => {
            Ok(is_repeat(txn, saga, at, result)?.then_some(true))
        }
        (None, false) if at.item.is_some() => Err(saga.not_waiting(at)),
        (None, false) => end_early(txn, saga, at.step, result, why),
        (None, true) if !is_running && at.item.is_none() => end_undo_early(txn, saga, at.step, result, why),
        (None, true) if (marks.undone | marks.given_up).has(at.step) && !saga.step(at.step)?.undo.is_empty() => {
            Ok((marks.undone.has(at.step) == matches!(result, StepResult::Done(_))).then_some(true))
        }
        (None, true) => Err(saga.not_waiting(at)),
    }
}

/// Ends a step, or an undo, that is live or stuck.
fn end_open(
    txn: &mut Txn<'_>,
    saga: &mut Instance,
    open: OpenStep,
    result: &StepResult,
    why: Why<'_>,
) -> Result<Duplicate, Error> {
    let at = open.at();
    let mut was_leased = false;
    if let Some(place) = open.message {
        refuse_leased(txn, saga, &open)?;
        if !open.undo && saga.phase()? == SagaPhase::Compensating {
            // The saga only waits to hear that a deletion has voided the lease of this step.
            return Ok(None);
        }
        was_leased = message::withdraw(txn, &place)? == Withdrawn::Gone { was_leased: true };
    }
    match result {
        StepResult::Done(output) => {
            if at.item.is_some() {
                let kind = if open.undo { SagaEventKind::Undone } else { SagaEventKind::StepDone };
                saga.note_always(txn, kind, Some(at), why);
            }
            saga.done_with(txn, at, output, why)?;
            saga.note_unproven(txn, at)?;
        }
        StepResult::Failed(_) if saga.graph.pivot.has(at.step) && !open.undo => saga.fail_pivot(txn, at.step, why)?,
        StepResult::Failed(_) if open.stuck => saga.give_up(txn, at, open.undo, why)?,
        StepResult::Failed(_) => {
            remove(&mut saga.record.unanswered, Steps::of(at.step));
            saga.failed(txn, at, Effect::Rejected { was_attempted: was_leased }, why)?;
        }
    }
    Ok(Some(false))
}

fn refuse_leased(txn: &mut Txn<'_>, saga: &Instance, open: &OpenStep) -> Result<(), Error> {
    if let Some(Found::Leased(..)) = open.message.map(|place| message::look(txn, &place)).transpose()? {
        return Err(Rejection::SagaStepLeased(saga.reference(&saga.name(open.at())?)).into());
    }
    Ok(())
}

/// Gives up a step with `each` that is stuck: its list could not be read after the pivot, or the undo of an item is stuck.
fn give_up_list(
    txn: &mut Txn<'_>,
    saga: &mut Instance,
    step: u32,
    undo: bool,
    result: &StepResult,
    why: Why<'_>,
) -> Result<Duplicate, Error> {
    let position = saga.record.position();
    let is_about_it = undo == (saga.phase()? == SagaPhase::Compensating);
    let gives_up = is_about_it && matches!(result, StepResult::Failed(_));
    if !(gives_up && position.stuck.has(step)) {
        let has_ended = if undo { position.undone | position.given_up } else { position.done }.has(step);
        return if has_ended {
            Ok((gives_up && position.given_up.has(step)).then_some(true))
        } else {
            Err(saga.not_waiting(step.into()))
        };
    }
    for open in saga.record.open_of_items(step) {
        refuse_leased(txn, saga, &open)?;
    }
    saga.give_up_items(txn, step)?;
    saga.give_up(txn, step.into(), undo, why)?;
    Ok(Some(false))
}

/// Ends a step that is not reached yet. It counts when its turn comes, but a failure that must fail the saga does so at once.
fn end_early(
    txn: &mut Txn<'_>,
    saga: &mut Instance,
    step: u32,
    result: &StepResult,
    why: Why<'_>,
) -> Result<Duplicate, Error> {
    let (this, at) = (Steps::of(step), At::from(step));
    if saga.graph.pivot.has(step) {
        return Err(saga.not_waiting(at));
    }
    saga.note(txn, SagaEventKind::StepEarly, Some(at), why);
    remove(&mut saga.record.deferred, this);
    match result {
        StepResult::Done(output) => saga.put_output(txn, at, output)?,
        StepResult::Failed(_) if saga.fails_saga(at)? && saga.needs_proof() => {
            saga.halt(txn, HaltCause::Failure)?;
            return Ok(Some(false));
        }
        StepResult::Failed(_) if saga.fails_saga(at)? => {
            add(&mut saga.record.failed, this);
            saga.compensate(txn)?;
            return Ok(Some(false));
        }
        StepResult::Failed(_) => add(&mut saga.record.failed, this),
    }
    add(&mut saga.record.early, this);
    Ok(Some(false))
}

/// Whether a step has ended in this way already.
pub(crate) fn is_repeat(txn: &Txn<'_>, saga: &Instance, at: At, result: &StepResult) -> Result<bool, Fault> {
    let marks = saga.marks(txn, at.item)?;
    // While the saga compensates, it is the undo that was given up.
    let has_turned = matches!(saga.phase()?, SagaPhase::Compensating | SagaPhase::Compensated);
    let given_up = if has_turned { Steps::NONE } else { marks.given_up };
    let has_failed = (marks.failed | marks.unknown | given_up).has(at.step);
    match result {
        StepResult::Failed(_) => Ok(has_failed && !Steps(saga.record.unanswered).has(at.step)),
        StepResult::Done(_)
            if has_failed || !(marks.done.without(marks.skipped) | Steps(saga.record.early)).has(at.step) =>
        {
            Ok(false)
        }
        StepResult::Done(output) => Ok(saga.output(txn, at)? == output),
    }
}

/// Ends an undo that is not reached yet.
fn end_undo_early(
    txn: &mut Txn<'_>,
    saga: &mut Instance,
    step: u32,
    result: &StepResult,
    why: Why<'_>,
) -> Result<Duplicate, Error> {
    let position = saga.record.position();
    let needs_undo = rule::needs_undo(&saga.graph, &position).has(step);
    match result {
        StepResult::Done(_) if needs_undo => {
            saga.undone(txn, step.into(), why)?;
            Ok(Some(false))
        }
        StepResult::Failed(_) if needs_undo => {
            saga.stick(txn, step.into(), why)?;
            Ok(Some(false))
        }
        StepResult::Done(_) => Ok(position.undone.has(step).then_some(true)),
        StepResult::Failed(_) => Ok(position.given_up.has(step).then_some(true)),
    }
}

impl Instance {
    /// Whether a step has ended and counts as done, or will when its turn comes.
    fn has_ended(&self, txn: &Txn<'_>, at: At) -> Result<bool, Fault> {
        let is_all_skipped = at.item.map(|item| self.is_all_skipped(txn, item)).transpose()?.unwrap_or_default();
        Ok(is_all_skipped || (self.marks(txn, at.item)?.done | Steps(self.record.early)).has(at.step))
    }

    fn not_waiting(&self, at: At) -> Error {
        self.name(at).map_or_else(Error::from, |name| Rejection::SagaStepNotWaiting(self.reference(&name)).into())
    }

    /// A person says that the pivot has failed. That counts, also if a worker had it.
    fn fail_pivot(&mut self, txn: &mut Txn<'_>, step: u32, why: Why<'_>) -> Result<(), Fault> {
        if self.needs_proof() {
            return self.failed(txn, step.into(), Effect::None, why);
        }
        self.close(txn, step.into())?;
        remove(&mut self.record.unknown, Steps::of(step));
        add(&mut self.record.failed, Steps::of(step));
        self.note(txn, SagaEventKind::StepFailed, Some(step.into()), why);
        self.compensate(txn)
    }
}
