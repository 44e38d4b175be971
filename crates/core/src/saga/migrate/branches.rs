//! A migration may change a saga's [past](super::past) or its [future](super::future), but not both.
//!
//! A step that is decided is not asked again. If the target agrees with all such steps, the saga does what the target would have done. If
//! it changes none of the others, the saga does what its own version would have. Otherwise it could take both arms of an if/else, or
//! neither. Only an operator can tell whether two steps are such arms.

use super::foresight::{Reader, check_input};
use super::future::FutureChanges;
use super::progress::Progress;
use super::result::MigrationCause::{BranchChanged, Restored};
use super::result::Stop;
use super::stage::Stage;
use super::{Versions, past, record, undos};
use crate::query::SagaPhase;
use crate::saga::at::At;
use crate::saga::definition::SagaStep;
use crate::saga::instance::Instance;
use crate::saga::steps::Steps;
use crate::state::Txn;

/// What the conditions of a saga mean for its migration. All numbers are those of the version that it leaves.
#[derive(Default)]
pub(super) struct Branches {
    /// The steps that are stuck on their condition or path.
    pub unreadable: Vec<At>,
    /// The steps that are being carried out.
    pub under_way: Vec<At>,
    /// The decided steps with which the target disagrees.
    pub changed_past: Steps,
    conflict: Option<Conflict>,
}

/// Changes of the past and of the future, which may not fit together.
struct Conflict {
    /// The decided steps that an earlier migration has changed.
    earlier: Steps,
    /// Those that may have gone otherwise in the target.
    past: Steps,
    /// Whether the saga keeps a deadline that is longer than the target's. For a shorter one, see `check_deadline`.
    has_longer_deadline: bool,
    future: FutureChanges,
}

impl Branches {
    pub(super) fn of(
        txn: &mut Txn<'_>,
        saga: &mut Instance,
        versions: &Versions,
        progress: &Progress,
    ) -> Result<Self, Stop> {
        check_input(txn, saga, &versions.target)?;
        let (is_running, earlier) = (saga.phase()? == SagaPhase::Running, saga.record.changed_past());
        let (mut reader, mut branches) = (Reader { txn, saga, versions }, Self::default());
        if is_running {
            branches.unreadable = reader.stuck_on_expressions()?;
        }
        let decisions = past::decisions(reader.saga, progress, &branches.unreadable)?;
        let future = reader.future_changes(&decisions)?;
        if is_running {
            let outer = decisions.iter().filter(|step| step.at.item.is_none()).map(|step| step.at.step).collect();
            reader.check_outputs(outer, |at| decisions.iter().any(|known| known.at == at))?;
            if progress.is_restored && !reader.saga.can_still_prove() {
                check_restored(reader.saga, versions, progress, future.switched)?;
            }
            reader.check_deadline(progress.begun)?;
            branches.under_way =
                decisions.iter().filter(|step| step.stage == Stage::UnderWay).map(|step| step.at).collect();
        }
        let mut past = Steps::NONE;
        for decision in &decisions {
            if reader.disagrees(decision)? {
                branches.changed_past.insert(decision.at.step);
            } else if is_running && reader.is_in_suspense(decision)? {
                past.insert(decision.at.step);
            }
        }
        past |= branches.changed_past;
        let has_longer_deadline = is_running
            && !reader.saga.has_begun_pivot()
            && record::first_deadline_ms(reader.saga) > versions.target.definition.deadline_ms;
        branches.conflict =
            Some(Conflict { earlier, past, has_longer_deadline, future }).filter(|conflict| conflict.is_real(versions));
        Ok(branches)
    }

    /// Whether the target changes both the past and the future.
    pub(super) fn has_conflict(&self) -> bool {
        self.conflict.is_some()
    }

    /// Refuses such a target. An operator can overrule that, so the text names every step concerned.
    pub(super) fn check(&self, saga: &Instance) -> Result<(), Stop> {
        let Some(Conflict { earlier, past, has_longer_deadline, future }) = &self.conflict else { return Ok(()) };
        let names = |steps: Steps| -> Vec<&str> {
            steps.iter().filter_map(|step| Some(saga.definition.step(step)?.name.as_str())).collect()
        };
        let findings = [
            ("changed by an earlier migration", names(*earlier)),
            (
                "may have gone otherwise in the target",
                [names(*past), Vec::from_iter(has_longer_deadline.then_some("`deadline`"))].concat(),
            ),
            (
                "may go otherwise there",
                [names(future.steps), future.others.iter().map(String::as_str).collect()].concat(),
            ),
        ];
        let found = || findings.iter().filter(|(_, steps)| !steps.is_empty());
        let text = format!(
            "{}; the saga might follow neither version, so let it end in its own, or allow branch changes if these and all other \
             differences between the versions are unrelated",
            found().map(|(what, steps)| format!("{what}: {}", steps.join(", "))).collect::<Vec<_>>().join("; ")
        );
        Err(BranchChanged.at([*earlier, *past].into_iter().flat_map(names).next().unwrap_or_default(), text))
    }
}

impl Conflict {
    fn is_real(&self, versions: &Versions) -> bool {
        let Self { earlier, past, has_longer_deadline, future } = self;
        // Some items have had an inner step or its undo, and the others get it in its new queue.
        let moved = versions.changed(|old, new| {
            let (queue, undo) = (new.queue.clone(), new.undo.clone());
            !old.parent.is_empty()
                && [SagaStep { queue, ..old.clone() }, SagaStep { undo, ..old.clone() }].contains(new)
        });
        let all = *past | future.steps;
        let only_moves = future.others.is_empty() && all.len() == 1 && all & moved == all;
        !future.is_empty() && (!earlier.is_empty() || *has_longer_deadline || !(past.is_empty() || only_moves))
    }
}

/// Looks at a saga that an earlier cluster may have run further, and that can no longer halt.
fn check_restored(saga: &Instance, versions: &Versions, progress: &Progress, switched: Steps) -> Result<(), Stop> {
    let first = |steps: Steps| steps.iter().find_map(|step| saga.definition.step(step)).map(|step| &step.name);
    if let Some(name) = first(undos::changed_checks(saga, versions, progress)).filter(|_| saga.record.proof.is_some()) {
        let text = format!(
            "the saga has reached its pivot since the restore, but the target's undo of step {name} may have run before; ask that \
             undo's worker before the saga goes on in its version"
        );
        return Err(Restored.at(name, text));
    }
    // The worker of another queue would do the work again. After the pivot, an operator may allow that.
    let is_early = |step| !saga.graph.is_after_pivot(step);
    let moves =
        |old: &SagaStep, new: &SagaStep| old.queue != new.queue || (!old.undo.is_empty() && old.undo != new.undo);
    let (name, change) =
        match (first(versions.changed(moves) & progress.unsettled(saga).filter(is_early)), first(switched)) {
            (Some(name), _) => (name, "sends it to another queue"),
            (None, Some(name)) => (name, "may decide it otherwise"),
            (None, None) => return Ok(()),
        };
    let text = format!(
        "the saga may have gone past step {name} before the restore, and the target {change}; if the lost cluster had moved the \
         saga, ask the target's workers and complete by hand what they have done; then let it end in its version"
    );
    Err(Restored.at(name, text))
}
