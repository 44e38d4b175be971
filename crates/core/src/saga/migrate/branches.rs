//! A migration may change a saga's [past](super::past) or its [future](super::future), but not both.
//!
//! A step that is decided is not asked again. If the target agrees with all such steps, the saga does what the target would have done. If
//! it changes none of the others, the saga does what its own version would have. Otherwise it could take both arms of an if/else, or
//! neither. Only an operator can tell whether two steps are such arms.

use super::foresight::{Reader, check_input};
use super::future::{Difference, FutureChange};
use super::past::{self, Decision};
use super::progress::Progress;
use super::result::MigrationCause::{BranchChanged, Restored};
use super::result::Stop;
use super::stage::Stage;
use super::{Versions, undos};
use crate::fault::Fault;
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
    conflict: Conflict,
}

/// Changes that may not fit together.
#[derive(Default)]
struct Conflict {
    /// The decided steps that an earlier migration has changed.
    earlier: Steps,
    /// Those that the target changes.
    past: Steps,
    /// The names of the other steps that it changes.
    future: Vec<String>,
    /// The done steps that get both another queue and another undo.
    undos: Steps,
}

impl Branches {
    pub(super) fn of(
        txn: &mut Txn<'_>,
        saga: &mut Instance,
        versions: &Versions,
        progress: &Progress,
    ) -> Result<Self, Stop> {
        check_input(txn, saga, &versions.target)?;
        let undos = undos::of_other_work(saga, versions, progress)?;
        if saga.phase()? != SagaPhase::Running {
            return Ok(Self { conflict: Conflict { undos, ..Conflict::default() }, ..Self::default() });
        }
        let mut reader = Reader { txn, saga, versions };
        let unreadable = reader.stuck_on_expressions()?;
        let decisions = past::decisions(reader.saga, progress, &unreadable);
        let outer = decisions.iter().filter(|step| step.at.item.is_none()).map(|step| step.at.step).collect();
        reader.check_outputs(outer, |at| decisions.iter().any(|known| known.at == at))?;
        let future = reader.future_changes(&decisions)?;
        if progress.is_restored && !reader.saga.can_still_prove() {
            check_restored(reader.saga, versions, progress, &future)?;
        }
        reader.check_deadline(progress.begun)?;

        let (mut changed_past, mut past) = (Steps::NONE, Steps::NONE);
        for decision in &decisions {
            let disagrees = reader.disagrees(decision)?;
            if disagrees {
                changed_past.insert(decision.at.step);
            }
            if (disagrees || reader.is_in_suspense(decision)?) && reader.has_future(decision, &future, &decisions)? {
                past.insert(decision.at.step);
            }
        }
        let earlier = if future.is_empty() { Steps::NONE } else { reader.saga.record.changed_past() };
        Ok(Self {
            unreadable,
            under_way: decisions.iter().filter(|step| step.stage == Stage::UnderWay).map(|step| step.at).collect(),
            changed_past,
            conflict: Conflict { earlier, past, future: future.into_iter().map(|change| change.name).collect(), undos },
        })
    }

    /// Refuses a target that changes both the past and the future. An operator can overrule that, so the text names every such step.
    pub(super) fn check(&self, saga: &Instance) -> Result<(), Stop> {
        let Conflict { earlier, past, future, undos } = &self.conflict;
        let names = |steps: Steps| steps.iter().filter_map(|step| Some(saga.definition.step(step)?.name.as_str()));
        let Some(first) = names(*earlier).chain(names(*past)).chain(names(*undos)).next() else { return Ok(()) };
        let list = |steps| names(steps).collect::<Vec<_>>().join(", ");
        let future = if (*earlier | *past).is_empty() { String::new() } else { future.join(", ") };
        let findings = [
            ("decided, and changed by an earlier migration", list(*earlier)),
            ("decided, and different in the target", list(*past)),
            ("still to come, and different in the target", future),
            ("done in another queue, and given another undo", list(*undos)),
        ];
        let found =
            findings.iter().filter(|(_, steps)| !steps.is_empty()).map(|(what, steps)| format!("{what}: {steps}; "));
        let text = format!(
            "{}the saga would follow neither version, so let it end in its own, or allow branch changes if no work has moved between \
             these steps or to another partner",
            found.collect::<String>()
        );
        Err(BranchChanged.at(first, text))
    }
}

impl Reader<'_, '_> {
    /// Whether any of these changes applies to the saga or the item that has made a decision.
    fn has_future(&mut self, of: &Decision, future: &[FutureChange], decisions: &[Decision]) -> Result<bool, Fault> {
        for change in future {
            if of.at.item.map_or(Ok(true), |item| self.affects(change, item, decisions))? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Looks at a saga that an earlier cluster may have run further, and that can no longer halt.
fn check_restored(
    saga: &Instance,
    versions: &Versions,
    progress: &Progress,
    future: &[FutureChange],
) -> Result<(), Stop> {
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
    // An added step replaces nothing that may have run.
    let decided = future.iter().find(|change| change.how == Difference::Switched);
    let (name, change) = match (first(versions.changed(moves) & progress.unsettled(saga).filter(is_early)), decided) {
        (Some(name), _) => (name, "sends it to another queue"),
        (None, Some(switched)) => (&switched.name, "may decide it otherwise"),
        (None, None) => return Ok(()),
    };
    let text = format!(
        "the saga may have gone past step {name} before the restore, and the target {change}; if the lost cluster had moved the \
         saga, ask the target's workers and complete by hand what they have done; then let it end in its version"
    );
    Err(Restored.at(name, text))
}
