//! A migration may change a saga's [past](super::past) or its [future](super::future), but not both.
//!
//! A step that is decided is not asked again. If the target agrees with all such steps, the saga does what the target would have done. If
//! it changes none of the others, the saga does what its own version would have. Otherwise it could take both arms of an if/else, or
//! neither. Only an operator can tell whether two steps are such arms.

use super::foresight::{Reader, check_input};
use super::future::FutureChanges;
use super::past::{Decision, PastChanges, START};
use super::progress::Progress;
use super::result::MigrationCause::{BranchChanged, Restored};
use super::result::{Refusal, Stop};
use super::stage::Stage;
use super::{Versions, undos};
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
    /// The names of the steps, and of other parts of the definition, with which the saga may have gone otherwise so far.
    pub changed_past: Vec<String>,
    conflict: Option<Conflict>,
}

/// The names of what has changed, if the changes may not fit together.
struct Conflict {
    /// In the past, by an earlier migration.
    earlier: Vec<String>,
    past: Vec<String>,
    future: Vec<String>,
}

impl Conflict {
    fn of(
        saga: &Instance,
        versions: &Versions,
        past: &PastChanges,
        future: &FutureChanges,
        is_running: bool,
    ) -> Option<Self> {
        // A forgotten undo is due whatever has turned the saga round.
        let only_gains_undos =
            !is_running && future.others.is_empty() && future.steps.without(undos::gained(versions)).is_empty();
        let steps = if only_gains_undos { past.with_effect } else { past.steps };
        let is_effective = |name: &str| saga.definition.number_of(name).is_some_and(|step| past.effective.has(step));
        let counts = |name: &&String| !only_gains_undos || *name == START || is_effective(name);
        let conflict = Self {
            earlier: saga.record.changed_past().iter().filter(counts).cloned().collect(),
            past: names(
                saga,
                steps | past.present | past.in_suspense,
                &Vec::from_iter(past.others.iter().filter(counts).cloned()),
            ),
            future: names(saga, future.steps | past.present, &future.others),
        };
        // One edit that takes effect in the middle of a step, or between the items of a list, has nothing to conflict with.
        let is_gradual = || {
            !past.present.without(steps | future.steps).is_empty()
                || !(moved_inner_steps(versions) & (steps | past.present)).is_empty()
        };
        let is_one_name = conflict.earlier.is_empty() && conflict.past.len() == 1 && conflict.past == conflict.future;
        let has_past = !(conflict.earlier.is_empty() && conflict.past.is_empty());
        (has_past && !conflict.future.is_empty() && !(is_one_name && is_gradual())).then_some(conflict)
    }
}

impl Branches {
    pub(super) fn of(
        txn: &mut Txn<'_>,
        saga: &mut Instance,
        versions: &Versions,
        progress: &Progress,
    ) -> Result<Self, Stop> {
        check_input(txn, saga, &versions.target)?;
        let is_running = saga.phase()? == SagaPhase::Running;
        let mut reader = Reader { txn, saga, versions };
        let unreadable = if is_running { reader.stuck_on_expressions()? } else { Vec::new() };
        let decisions = reader.decisions(progress, &unreadable)?;
        let future = reader.future_changes(&decisions)?;
        let is_open = |step: &&Decision| is_running && matches!(step.stage, Stage::UnderWay { .. } | Stage::Stuck);
        let under_way = Vec::from_iter(decisions.iter().filter(is_open).map(|step| step.at));
        if is_running {
            let outer = decisions.iter().filter(|step| step.at.item.is_none()).map(|step| step.at.step).collect();
            reader.check_outputs(outer, |at| decisions.iter().any(|known| known.at == at))?;
            reader.check_paths(&under_way)?;
            if progress.is_restored && !reader.saga.can_still_prove() {
                check_restored(reader.saga, versions, progress, future.switched)?;
            }
            reader.check_deadline(progress.begun)?;
        }
        let past = reader.past_changes(&decisions)?;
        Ok(Self {
            unreadable,
            under_way,
            changed_past: names(saga, past.steps | past.present, &past.others),
            conflict: Conflict::of(saga, versions, &past, &future, is_running),
        })
    }

    /// Whether the target changes both the past and the future.
    pub(super) fn has_conflict(&self) -> bool {
        self.conflict.is_some()
    }

    /// Refuses such a target. An operator can overrule that, so the text names every step concerned.
    pub(super) fn check(&self, saga: &Instance) -> Result<(), Stop> {
        let Some(Conflict { earlier, past, future }) = &self.conflict else { return Ok(()) };
        let findings = [("may have gone otherwise in the target", past), ("may go otherwise there", future)];
        let found = findings.iter().filter(|(_, names)| !names.is_empty());
        let text = format!(
            "{}; the saga might follow neither version, so let it end in its own, or allow branch changes if these and all other \
             differences between the versions are unrelated",
            found.map(|(what, names)| format!("{what}: {}", names.join(", "))).collect::<Vec<_>>().join("; ")
        );
        let step = earlier.iter().chain(past).find(|name| saga.definition.step_named(name).is_some());
        Err(BranchChanged.at(step.map_or("", String::as_str), text))
    }
}

/// Adds to a refusal what earlier migrations have changed. No comparison of the two versions shows that, and the refusal may pass
/// before an operator allows branch changes for all sagas.
pub(super) fn with_earlier_changes(saga: &Instance, mut refusal: Refusal) -> Refusal {
    if let names @ [_, ..] = saga.record.changed_past() {
        refusal.text.insert_str(0, &format!("changed by an earlier migration: {}; ", names.join(", ")));
    }
    refusal
}

/// The names of these steps, and then the others.
fn names(saga: &Instance, steps: Steps, others: &[String]) -> Vec<String> {
    steps.iter().filter_map(|step| saga.definition.step(step)).map(|step| &step.name).chain(others).cloned().collect()
}

/// The inner steps that differ only in their queue, or only in that of their undo.
fn moved_inner_steps(versions: &Versions) -> Steps {
    versions.changed(|old, new| {
        let (queue, undo) = (new.queue.clone(), new.undo.clone());
        let moved = [SagaStep { queue, ..old.clone() }, SagaStep { undo, ..old.clone() }];
        !old.parent.is_empty() && old != new && moved.contains(new)
    })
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
    let is_up_to_pivot = |step| !saga.graph.is_after_pivot(step);
    let moves =
        |old: &SagaStep, new: &SagaStep| old.queue != new.queue || (!old.undo.is_empty() && old.undo != new.undo);
    let (name, change) =
        match (first(versions.changed(moves) & progress.unsettled(saga).filter(is_up_to_pivot)), first(switched)) {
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
