//! The branches that a saga has taken, and those that it would take in the target.
//!
//! A step that is decided is not asked again. So if the target would have decided it otherwise, and also changes a step that is still to
//! come, the saga could take both arms of an if/else, or neither. It must follow the branches of one version.

use super::foresight::{Reader, check_input};
use super::progress::Progress;
use super::result::MigrationCause::{BranchChanged, Restored};
use super::result::Stop;
use super::{Versions, undos};
use crate::condition::Undecided;
use crate::fault::Fault;
use crate::query::SagaPhase;
use crate::saga::at::{At, Item};
use crate::saga::definition::{SagaStep, StepKind};
use crate::saga::instance::Instance;
use crate::saga::marks::Marks;
use crate::saga::steps::Steps;
use crate::state::Txn;

/// What the conditions of a saga mean for its migration. All numbers are those of the version that it leaves.
#[derive(Default)]
pub(super) struct Branches {
    /// The steps that are stuck on their condition or path.
    pub unreadable: Vec<At>,
    /// The steps that are being carried out.
    pub under_way: Vec<At>,
}

/// A step that is still to come, and that the two versions may not both carry out.
struct Difference {
    name: String,
    /// Its list, if that has begun.
    each: Option<u32>,
    /// Whether only the target has it.
    is_added: bool,
    /// Whether the target adds it for every saga.
    is_for_all: bool,
}

/// A step whose condition has been decided.
struct Decision {
    at: At,
    was_wanted: bool,
    is_done: bool,
}

impl Branches {
    pub(super) fn of(
        txn: &mut Txn<'_>,
        saga: &mut Instance,
        versions: &Versions,
        progress: &Progress,
    ) -> Result<Self, Stop> {
        check_input(txn, saga, &versions.target)?;
        let mut branches = Self::default();
        if saga.phase()? != SagaPhase::Running {
            return Ok(branches);
        }
        let mut reader = Reader { txn, saga, versions };
        branches.unreadable = reader.stuck_on_expressions()?;
        let mut decided = branches.decided(reader.saga, progress);
        branches.under_way = decided.iter().filter(|step| !step.is_done).map(|step| step.at).collect();
        let outer: Steps = decided.iter().filter(|step| step.at.item.is_none()).map(|step| step.at.step).collect();
        let settled = outer | Steps(reader.saga.record.early) | reader.saga.record.marks().done;
        reader.check_outputs(settled, |at| decided.iter().any(|known| known.at == at))?;
        let differences = reader.differences(settled)?;
        if !differences.is_empty() {
            decided.extend(reader.ended_unasked(progress)?);
            reader.check_decisions(&decided, &differences)?;
        }
        if progress.is_restored && !reader.saga.can_still_prove() {
            check_restored(reader.saga, versions, progress, &differences)?;
        }
        reader.check_deadline(progress.begun)?;
        Ok(branches)
    }

    fn decided(&self, saga: &Instance, progress: &Progress) -> Vec<Decision> {
        let record = &saga.record;
        let mut decided = Vec::new();
        let mut add = |item: Option<Item>, begun: Steps, marks: Marks| {
            // A step that was given up may have failed on its condition: see `ended_unasked`.
            for at in begun.without(marks.given_up).iter().map(|step| At { step, item }) {
                if !self.unreadable.contains(&at) {
                    decided.push(Decision {
                        at,
                        was_wanted: !marks.skipped.has(at.step),
                        is_done: marks.done.has(at.step),
                    });
                }
            }
        };
        add(None, progress.begun.without(Steps(record.early)), record.marks());
        for (item, marks) in &progress.items {
            let open = record.open.iter().filter(|open| open.item == Some(*item) && !record.is_halted_at(open.at()));
            add(Some(*item), marks.ended() | open.map(|open| open.step).collect(), *marks);
        }
        decided
    }
}

/// Looks at a saga that an earlier cluster may have run further, and that can no longer halt.
fn check_restored(
    saga: &Instance,
    versions: &Versions,
    progress: &Progress,
    differences: &[Difference],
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
    let decided = differences.iter().find(|difference| !difference.is_added);
    let (name, change) = match (first(versions.changed(moves) & progress.unsettled(saga).filter(is_early)), decided) {
        (Some(name), _) => (name, "sends it to another queue"),
        (None, Some(difference)) => (&difference.name, "may decide it otherwise"),
        (None, None) => return Ok(()),
    };
    let text = format!(
        "the saga may have gone past step {name} before the restore, and the target {change}; if the lost cluster had moved the \
         saga, ask the target's workers and complete by hand what they have done; then let it end in its version"
    );
    Err(Restored.at(name, text))
}

impl Reader<'_, '_> {
    /// What the version that has decided a step says of it. After an earlier migration, that may be a third version, which is not known.
    fn decided_as(&mut self, step: u32, item: Option<Item>) -> Result<Result<bool, Undecided>, Fault> {
        if self.saga.record.migration.is_some() {
            return Ok(Err(Undecided::NotKnown));
        }
        self.decide(&self.versions.source, step, item)
    }

    /// The steps that have taken their branch although their marks do not say that they were wanted: those that have ended early, which
    /// are never skipped, and those that were given up for another cause than their condition.
    fn ended_unasked(&mut self, progress: &Progress) -> Result<Vec<Decision>, Fault> {
        let mut steps = Vec::from_iter(Steps(self.saga.record.early).iter().map(At::from));
        let of_items = progress.items.iter().map(|(item, marks)| (Some(*item), *marks));
        for (item, marks) in of_items.chain([(None, self.saga.record.marks())]) {
            for step in marks.given_up.iter() {
                let is_unreadable = matches!(self.decided_as(step, item)?, Err(Undecided::Error(_)));
                if !is_unreadable || marks.unknown.has(step) {
                    steps.push(At { step, item });
                }
            }
        }
        Ok(steps.into_iter().map(|at| Decision { at, was_wanted: true, is_done: true }).collect())
    }

    /// The steps that are still to come, and that the two versions may not both carry out.
    fn differences(&mut self, settled: Steps) -> Result<Vec<Difference>, Fault> {
        let Versions { source, target, numbers } = self.versions;
        let (done, mut found) = (self.saga.record.marks().done, Vec::new());
        for (step, old) in (0u32..).zip(&source.definition.steps) {
            let list = source.graph.each_of(step);
            let is_to_come = list.map_or(!settled.has(step), |each| !done.has(each));
            if is_to_come && self.differs(step, None)? {
                let each = list.filter(|each| self.saga.record.each(*each).is_some());
                found.push(Difference { name: old.name.clone(), each, is_added: false, is_for_all: false });
            }
        }
        let kept = numbers.steps(Steps::first(source.definition.steps.len()));
        for (step, new) in (0u32..).zip(&target.definition.steps).filter(|(step, _)| !kept.has(*step)) {
            let is_left_out = target.graph.each_of(step).is_some_and(|each| numbers.steps(done).has(each));
            if does_work(new) && !is_left_out && self.decide(target, step, None)? != Ok(false) {
                let is_for_all = new.when.is_empty() && new.each.is_empty() && target.graph.each_of(step).is_none();
                found.push(Difference { name: new.name.clone(), each: None, is_added: true, is_for_all });
            }
        }
        Ok(found)
    }

    /// Whether the target may decide a step of the source otherwise.
    fn differs(&mut self, step: u32, item: Option<Item>) -> Result<bool, Fault> {
        let Versions { source, target, numbers } = self.versions;
        let Some(old) = source.definition.step(step) else { return Ok(false) };
        let Some((number, new)) = numbers.step(step).and_then(|number| Some((number, target.definition.step(number)?)))
        else {
            return Ok(does_work(old) && self.decide(source, step, item)? != Ok(false));
        };
        let is_same_work =
            old.each == new.each && old.kind() == new.kind() && old.publish.is_empty() == new.publish.is_empty();
        if old.when == new.when && is_same_work {
            return Ok(false);
        }
        Ok(match (self.decide(source, step, item)?, self.decide(target, number, item)?) {
            (Ok(false), Ok(false)) => false,
            (Ok(true), Ok(true)) => !is_same_work,
            _ => true,
        })
    }

    /// Refuses a saga that has left the target's branches, and would now leave those of its own version too.
    fn check_decisions(&mut self, decided: &[Decision], differences: &[Difference]) -> Result<(), Stop> {
        let Versions { source, target, numbers } = self.versions;
        for Decision { at, was_wanted, .. } in decided {
            let Some((number, old)) = numbers.step(at.step).zip(source.definition.step(at.step)) else { continue };
            let is_same = target.definition.step(number).is_some_and(|new| new.when == old.when);
            // After an earlier migration, the step may have been decided by a third version.
            // The condition of an early step may read what is still to come.
            let is_early = Steps(self.saga.record.early).has(at.step);
            if is_same && self.saga.record.migration.is_none() && !is_early {
                continue;
            }
            let agrees = match self.decide(target, number, at.item)? {
                // An empty list is skipped although it is wanted.
                Ok(true) if old.kind() == StepKind::Each && !was_wanted => {
                    self.saga.list(self.txn, at.step)?.is_ok_and(|(_, items)| items.is_empty())
                }
                Ok(false) if is_early => self.decided_as(at.step, None)? == Ok(false),
                Ok(is_wanted) => is_wanted == *was_wanted,
                Err(Undecided::Error(_) | Undecided::NotKnown) => is_same && !is_early,
            };
            // A step for every saga is not the other branch of one that some sagas still take.
            let is_switched_off = target.expressions.when(number).is_some_and(|when| when.reads().is_empty());
            let rivals = differences.iter().filter(|difference| is_switched_off || !difference.is_for_all);
            if !agrees && let Some(other) = self.affected(*at, decided, rivals)? {
                let what = match (is_early, *was_wanted) {
                    (true, _) => "has ended before its turn",
                    (false, true) => "has begun",
                    (false, false) => "was skipped",
                };
                let name = &old.name;
                let text = format!(
                    "step {name} {what}, which the target's condition does not agree with, and the target also changes whether \
                     {other} runs; the saga could take both branches or neither, so let it end in its version"
                );
                return Err(BranchChanged.at(name, text));
            }
        }
        Ok(())
    }

    /// A step that differs, and may be the other branch of `at`. Other items of its list take their own branches.
    fn affected<'d>(
        &mut self,
        at: At,
        decided: &[Decision],
        differences: impl Iterator<Item = &'d Difference>,
    ) -> Result<Option<&'d str>, Fault> {
        for Difference { name, each, .. } in differences {
            let sibling = at.item.filter(|item| Some(item.each) == *each).zip(self.saga.definition.number_of(name));
            let Some((item, step)) = sibling else { return Ok(Some(name)) };
            let is_open = self.saga.record.each(item.each).is_some_and(|each| each.open.contains(&item.index));
            if is_open
                && !decided.iter().any(|known| known.at == At::inner(step, item))
                && self.differs(step, Some(item))?
            {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }
}

/// Whether anything outside the saga depends on a step being carried out.
fn does_work(step: &SagaStep) -> bool {
    step.kind().has_output() || step.kind() == StepKind::Each || !step.publish.is_empty()
}
