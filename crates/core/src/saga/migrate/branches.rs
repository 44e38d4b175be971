//! The conditions and paths of a migration.
//!
//! A step that is decided is not asked again. So if the target would have decided it otherwise, and also changes a step that is still to
//! come, the saga could take both arms of an if/else, or neither. It must follow the branches of one version.
//!
//! The target's expressions name steps, so they are evaluated on the saga as it is, before it is renumbered.

use super::Versions;
use super::progress::Progress;
use super::result::MigrationCause::{BranchChanged, Restored, Unreadable};
use super::result::Stop;
use crate::condition::{Flag, Path, Read, Root, TimeSyntax, Undecided};
use crate::fault::Fault;
use crate::limits;
use crate::query::SagaPhase;
use crate::rejection::Rejection;
use crate::saga::at::{At, Item};
use crate::saga::definition::{SagaStep, StepKind};
use crate::saga::definitions::Plan;
use crate::saga::expressions::{path_of, within_reach};
use crate::saga::input;
use crate::saga::instance::Instance;
use crate::saga::marks::Marks;
use crate::saga::preview::Preview;
use crate::saga::steps::Steps;
use crate::state::Txn;

/// What the conditions of a saga mean for its migration. All numbers are those of the version that it leaves.
#[derive(Default)]
pub(super) struct Branches {
    /// The steps that are stuck on their condition or path.
    pub unreadable: Vec<At>,
    /// The steps that are being carried out.
    pub under_way: Vec<At>,
    /// Whether it must halt, because an earlier cluster may have taken another way than the target will.
    pub needs_operator: bool,
}

/// A step that is still to come, and that the two versions may not both carry out.
struct Difference {
    name: String,
    /// Its list, if that has begun.
    each: Option<u32>,
    /// Whether only the target has it.
    is_added: bool,
}

/// A step whose condition has been decided.
struct Decision {
    at: At,
    was_wanted: bool,
    is_done: bool,
}

/// A saga before its migration.
struct Reader<'a, 'v> {
    txn: &'a mut Txn<'v>,
    saga: &'a mut Instance,
    versions: &'a Versions,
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
        let decided = branches.decided(reader.saga, progress);
        branches.under_way = decided.iter().filter(|step| !step.is_done).map(|step| step.at).collect();
        let outer: Steps = decided.iter().filter(|step| step.at.item.is_none()).map(|step| step.at.step).collect();
        let settled = outer | Steps(reader.saga.record.early) | reader.saga.record.marks().done;
        reader.check_outputs(settled, &branches.unreadable)?;
        let differences = reader.differences(settled)?;
        if !differences.is_empty() {
            reader.check_decisions(&decided, &differences)?;
        }
        branches.needs_operator = progress.is_restored && check_restored(reader.saga, &differences)?;
        Ok(branches)
    }

    fn decided(&self, saga: &Instance, progress: &Progress) -> Vec<Decision> {
        let record = &saga.record;
        let mut decided = Vec::new();
        let mut add = |item: Option<Item>, begun: Steps, marks: Marks| {
            // A step that was given up may have failed on its condition.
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

/// Refuses an input that a start of the target would refuse.
fn check_input(txn: &mut Txn<'_>, saga: &Instance, target: &Plan) -> Result<(), Stop> {
    if target.expressions.is_empty() {
        return Ok(());
    }
    let (input, times) =
        (input::whole(txn, saga.number, &saga.record)?, TimeSyntax::of_format(txn.header.entry_format()));
    let mut preview = Preview::of(target, input, txn.header.now(), times);
    let steps = preview.steps();
    txn.count_scanned(preview.scanned);
    match steps {
        Err(Rejection::Invalid(wrong)) => {
            Err(Unreadable.at("", format!("the target would refuse the saga's input: {}", wrong.reason)))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Looks at a saga that an earlier cluster may have run further. Returns whether it must halt.
fn check_restored(saga: &Instance, differences: &[Difference]) -> Result<bool, Stop> {
    if saga.can_still_prove() {
        return Ok(!differences.is_empty());
    }
    // An added step replaces nothing that may have run.
    let Some(Difference { name, .. }) = differences.iter().find(|difference| !difference.is_added) else {
        return Ok(false);
    };
    let text = format!(
        "the saga may have gone past step {name} before the restore, and the target may decide that step otherwise; let the saga end \
         in its version, or store a version without this change"
    );
    Err(Restored.at(name, text))
}

impl Reader<'_, '_> {
    fn stuck_on_expressions(&mut self) -> Result<Vec<At>, Fault> {
        let mut found = Vec::new();
        for open in self.saga.record.open.clone().into_iter().filter(|open| open.stuck && !open.undo) {
            let at = open.at();
            let had_no_effect = self.saga.marks(self.txn, at.item)?.failed.has(at.step);
            if open.asks_again
                || (had_no_effect
                    && !self.saga.record.is_halted_at(at)
                    && self.error(&self.versions.source, at.step, at.item)?.is_some())
            {
                found.push(at);
            }
        }
        Ok(found)
    }

    /// Refuses a new condition or path that is certain to fail when its step is reached. It would fail the saga, or make it stuck.
    fn check_outputs(&mut self, settled: Steps, unreadable: &[At]) -> Result<(), Stop> {
        let Versions { source, target, numbers } = self.versions;
        let outer = target.graph.all.without(numbers.steps(settled)).iter().map(|step| (step, None));
        let inner = unreadable.iter().filter_map(|at| Some((numbers.step(at.step)?, Some(at.item?))));
        for (step, item) in outer.chain(inner) {
            let Some(new) = target.definition.step(step) else { continue };
            if source.definition.step_named(&new.name).is_none_or(|old| reads_otherwise(old, new))
                && let Some(why) = self.error(target, step, item)?
            {
                let name = &new.name;
                return Err(Unreadable.at(name, format!("step {name} would fail in the target: {why}")));
            }
        }
        Ok(())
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
                found.push(Difference { name: old.name.clone(), each, is_added: false });
            }
        }
        let kept = numbers.steps(Steps::first(source.definition.steps.len()));
        for (step, new) in (0u32..).zip(&target.definition.steps).filter(|(step, _)| !kept.has(*step)) {
            let is_left_out = target.graph.each_of(step).is_some_and(|each| numbers.steps(done).has(each));
            if does_work(new) && !is_left_out && self.decide(target, step, None)? != Ok(false) {
                found.push(Difference { name: new.name.clone(), each: None, is_added: true });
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
        let is_same_work = old.each == new.each && old.kind() == new.kind();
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
            if is_same && self.saga.record.migration.is_none() {
                continue;
            }
            let agrees = match self.decide(target, number, at.item)? {
                // An empty list is skipped although it is wanted.
                Ok(true) if old.kind() == StepKind::Each && !was_wanted => {
                    self.decide(source, at.step, None)? == Ok(true)
                }
                Ok(is_wanted) => is_wanted == *was_wanted,
                Err(Undecided::Error(_) | Undecided::NotKnown) => is_same,
            };
            if !agrees && let Some(other) = self.affected(*at, decided, differences)? {
                let (name, what) = (&old.name, if *was_wanted { "has begun" } else { "was skipped" });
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
        differences: &'d [Difference],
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

    /// What the condition of a step of `plan` comes to.
    fn decide(&mut self, plan: &Plan, step: u32, item: Option<Item>) -> Result<Result<bool, Undecided>, Fault> {
        let Some(when) = plan.expressions.when(step) else { return Ok(Ok(true)) };
        if !self.knows(&when.reads(), item)? {
            return Ok(Err(Undecided::NotKnown));
        }
        self.saga.read(self.txn, item, |facts| when.decide(facts))
    }

    /// The error on which a step of `plan` is certain to fail, in its condition or its path.
    fn error(&mut self, plan: &Plan, step: u32, item: Option<Item>) -> Result<Option<String>, Fault> {
        let path = plan.expressions.path(step).zip(plan.definition.step(step));
        let read = match (self.decide(plan, step, item)?, path) {
            (Ok(true), Some((path, step))) => self.follow(path, step.kind(), item)?,
            (decided, _) => decided.map(drop),
        };
        Ok(if let Err(Undecided::Error(why)) = read { Some(why) } else { None })
    }

    fn follow(&mut self, path: &Path, kind: StepKind, item: Option<Item>) -> Result<Result<(), Undecided>, Fault> {
        if !self.knows(&[Read::Text(path.root().clone())], item)? {
            return Ok(Err(Undecided::NotKnown));
        }
        let (now_ms, times) = (self.txn.header.cluster_ms, TimeSyntax::of_format(self.txn.header.entry_format()));
        self.saga.read(self.txn, item, |facts| match kind {
            StepKind::Each => path.items(facts, limits::SAGA_ITEMS).map(drop),
            StepKind::PauseUntil => within_reach(path, path.time_ms(times, facts)?, now_ms).map(drop),
            StepKind::Queue | StepKind::Signal | StepKind::Pause | StepKind::Immediate => path.key(facts).map(drop),
        })
    }

    /// Whether all of this is final.
    fn knows(&self, reads: &[Read], item: Option<Item>) -> Result<bool, Fault> {
        for read in reads {
            let name = match read {
                Read::Text(Root::Input) => continue,
                Read::Text(Root::Item) if item.is_some() => continue,
                Read::Text(Root::Item) => return Ok(false),
                Read::Text(Root::Output(name)) | Read::Flag(name, _) => name,
            };
            let Some(step) = self.saga.definition.number_of(name) else { return Ok(false) };
            let marks = match (self.saga.graph.each_of(step), item) {
                (None, _) => self.saga.record.marks(),
                (Some(each), Some(item)) if each == item.each => self.saga.marks(self.txn, Some(item))?,
                (Some(_), _) => return Ok(false),
            };
            // The target may yet undo a step in doubt.
            let is_in_doubt = matches!(read, Read::Flag(_, Flag::Failed))
                && marks.unknown.without(marks.undone | marks.given_up).has(step)
                && self.versions.target.definition.step_named(name).is_some_and(|step| !step.undo.is_empty());
            if !marks.done.has(step) || is_in_doubt {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Whether two versions of a step differ in their condition or their path.
pub(super) fn reads_otherwise(old: &SagaStep, new: &SagaStep) -> bool {
    old.when != new.when || path_of(old) != path_of(new)
}

/// Whether anything outside the saga depends on a step being carried out.
fn does_work(step: &SagaStep) -> bool {
    step.kind().has_output() || step.kind() == StepKind::Each
}
