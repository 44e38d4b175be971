//! What the conditions and paths of a version are certain to come to, by what a saga knows already.
//!
//! Expressions name steps, so those of the target are evaluated on the saga as it is, before it is renumbered.

use bytes::Bytes;

use super::Versions;
use super::result::MigrationCause::Unreadable;
use super::result::Stop;
use crate::condition::{Facts, Flag, Path, Read, Root, TimeSyntax, Undecided};
use crate::fault::Fault;
use crate::limits;
use crate::rejection::Rejection;
use crate::saga::at::{At, Item};
use crate::saga::definition::{SagaStep, StepKind};
use crate::saga::definitions::Plan;
use crate::saga::expressions::{path_of, within_reach};
use crate::saga::facts::{Scanned, scan};
use crate::saga::input;
use crate::saga::instance::Instance;
use crate::saga::outcome::CONDITION;
use crate::saga::preview::Preview;
use crate::saga::steps::Steps;
use crate::state::Txn;

/// A saga before its migration.
pub(super) struct Reader<'a, 'v> {
    pub txn: &'a mut Txn<'v>,
    pub saga: &'a mut Instance,
    pub versions: &'a Versions,
}

/// A saga as the steps of an item would see it, even if its list has not begun.
struct WithItem<'a, F> {
    outer: &'a mut F,
    item: &'a Scanned,
}

impl<F: Facts> Facts for WithItem<'_, F> {
    fn document(&mut self, root: &Root) -> Scanned {
        if *root == Root::Item { self.item.clone() } else { self.outer.document(root) }
    }

    fn flag(&mut self, step: &str, flag: Flag) -> Result<bool, Undecided> {
        self.outer.flag(step, flag)
    }
}

/// Refuses an input that a start of the target would refuse.
pub(super) fn check_input(txn: &mut Txn<'_>, saga: &Instance, target: &Plan) -> Result<(), Stop> {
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

impl Reader<'_, '_> {
    /// The steps that are stuck on their condition or path, or have halted the saga by it.
    pub(super) fn stuck_on_expressions(&mut self) -> Result<Vec<At>, Fault> {
        let mut found = Vec::new();
        for open in self.saga.record.open.clone().into_iter().filter(|open| open.stuck && !open.undo) {
            let at = open.at();
            let marks = self.saga.marks(self.txn, at.item)?;
            // If a saga halts after its last step, that step is both done and stuck.
            let has_failed = marks.failed.without(marks.done).has(at.step);
            let is_cause = match self.saga.stuck_event(at) {
                _ if open.asks_again => true,
                _ if !has_failed => false,
                // Its last event names the halt.
                _ if self.saga.record.is_halted_at(at) => self.read(&self.versions.source, at.step, at.item)?.is_err(),
                Some(event) if event.code != CONDITION => false,
                // A worker or a caller may use that code too.
                Some(_) if self.saga.step(at.step)?.kind().has_output() => {
                    self.read(&self.versions.source, at.step, at.item)?.is_err()
                }
                Some(_) => true,
                None => self.error(&self.versions.source, at.step, at.item)?.is_some(),
            };
            found.extend(is_cause.then_some(at));
        }
        Ok(found)
    }

    /// Refuses a new condition or path that is certain to fail when its step is reached. It would fail the saga, or make it stuck.
    /// `settled` are the outer steps that will not be asked.
    pub(super) fn check_outputs(&mut self, settled: Steps, is_decided: impl Fn(At) -> bool) -> Result<(), Stop> {
        let Versions { source, target, numbers } = self.versions;
        let is_new = |step: u32| {
            let new = target.definition.step(step);
            new.is_some_and(|new| source.definition.step_named(&new.name).is_none_or(|old| reads_otherwise(old, new)))
        };
        let (settled, done) = (numbers.steps(settled), numbers.steps(self.saga.record.marks().done));
        for step in target.graph.all.without(done).iter() {
            if !settled.has(step)
                && is_new(step)
                && let Some(why) = self.error(target, step, None)?
            {
                return Err(refusal(target, step, &why));
            }
            let inner = target.graph.chain(step).map_or(Steps::NONE, |chain| chain.all);
            let inner = inner.filter(|inner| is_new(step) || is_new(inner));
            if inner.is_empty() || (!settled.has(step) && self.decide(target, step, None)? != Ok(true)) {
                continue;
            }
            for (index, item) in (0u32..).zip(self.items(step)?) {
                self.txn.count_scanned(item.len());
                let item = scan(item);
                for inner in inner.iter() {
                    let at = self.in_source(inner, index);
                    if let Some(why) = self.error_of_item(inner, at, &item)?
                        && !at.is_some_and(&is_decided)
                    {
                        return Err(refusal(target, inner, &why));
                    }
                }
            }
        }
        Ok(())
    }

    /// Refuses a new path that is certain to fail for a step that is under way. A restore or a retry would read it.
    pub(super) fn check_paths(&mut self, under_way: &[At]) -> Result<(), Stop> {
        let versions = self.versions;
        let changed = versions.changed(|old, new| path_of(old) != path_of(new));
        for at in under_way.iter().filter(|at| changed.has(at.step)) {
            if let Some((number, new)) = versions.in_target(at.step)
                && let Some(path) = versions.target.expressions.path(number)
                && let Err(Undecided::Error(why)) = self.follow(path, new.kind(), at.item)?
            {
                return Err(refusal(&versions.target, number, &why));
            }
        }
        Ok(())
    }

    /// The items of a list of the target; none if they are not known yet.
    fn items(&mut self, each: u32) -> Result<Vec<Bytes>, Fault> {
        let Some(path) = self.versions.target.expressions.path(each) else { return Ok(Vec::new()) };
        if !self.knows(&[Read::Text(path.root().clone())], None)? {
            return Ok(Vec::new());
        }
        let items = self.saga.read(self.txn, None, |facts| {
            let (ranges, document) = (path.items(facts, limits::SAGA_ITEMS)?, facts.document(path.root())?);
            let text = document.map(|document| document.text().clone()).unwrap_or_default();
            Ok(ranges.into_iter().filter_map(|range| Some(text.slice_ref(text.get(range)?))).collect())
        })?;
        Ok(items.unwrap_or_default())
    }

    /// An inner step of the target as the saga knows it, if its item has begun.
    fn in_source(&self, inner: u32, index: u32) -> Option<At> {
        let step = self.saga.definition.number_of(&self.versions.target.definition.step(inner)?.name)?;
        let each = self.saga.record.each(self.saga.graph.each_of(step)?)?;
        each.has_begun(index).then_some(At::inner(step, Item { each: each.step, index }))
    }

    /// The error on which an inner step of the target is certain to fail for an item.
    fn error_of_item(&mut self, step: u32, begun: Option<At>, item: &Scanned) -> Result<Option<String>, Fault> {
        let target = &self.versions.target;
        if let Some(at) = begun {
            return self.error(target, step, at.item);
        }
        let (when, key) = (target.expressions.when(step), target.expressions.path(step));
        let is_known = |reads: Vec<Read>| {
            self.knows(&Vec::from_iter(reads.into_iter().filter(|read| *read != Read::Text(Root::Item))), None)
        };
        if !is_known(when.map(|when| when.reads()).unwrap_or_default())? {
            return Ok(None);
        }
        let knows_key = is_known(Vec::from_iter(key.map(|key| Read::Text(key.root().clone()))))?;
        let read = self.saga.read(self.txn, None, |outer| {
            let facts = &mut WithItem { outer, item };
            let is_wanted = when.map_or(Ok(true), |when| when.decide(facts))?;
            key.filter(|_| is_wanted && knows_key).map_or(Ok(()), |key| key.key(facts).map(drop))
        })?;
        Ok(if let Err(Undecided::Error(why)) = read { Some(why) } else { None })
    }

    /// What the condition of a step of `plan` comes to.
    pub(super) fn decide(
        &mut self,
        plan: &Plan,
        step: u32,
        item: Option<Item>,
    ) -> Result<Result<bool, Undecided>, Fault> {
        let Some(when) = plan.expressions.when(step) else { return Ok(Ok(true)) };
        if !self.knows(&when.reads(), item)? {
            return Ok(Err(Undecided::NotKnown));
        }
        self.saga.read(self.txn, item, |facts| when.decide(facts))
    }

    /// The error on which a step of `plan` is certain to fail, in its condition or its path.
    fn error(&mut self, plan: &Plan, step: u32, item: Option<Item>) -> Result<Option<String>, Fault> {
        Ok(if let Err(Undecided::Error(why)) = self.read(plan, step, item)? { Some(why) } else { None })
    }

    /// Reads the condition of a step of `plan`, and its path if the step is wanted.
    fn read(&mut self, plan: &Plan, step: u32, item: Option<Item>) -> Result<Result<(), Undecided>, Fault> {
        let path = plan.expressions.path(step).zip(plan.definition.step(step));
        match (self.decide(plan, step, item)?, path) {
            (Ok(true), Some((path, step))) => self.follow(path, step.kind(), item),
            (decided, _) => Ok(decided.map(drop)),
        }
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
    pub(super) fn knows(&self, reads: &[Read], item: Option<Item>) -> Result<bool, Fault> {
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
            let has_early_output =
                matches!(read, Read::Text(_)) && Steps(self.saga.record.early).without(marks.failed).has(step);
            if !(marks.done.has(step) || has_early_output) || is_in_doubt {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn refusal(target: &Plan, step: u32, why: &str) -> Stop {
    let name = target.definition.step(step).map(|step| step.name.as_str()).unwrap_or_default();
    Unreadable.at(name, format!("step {name} would fail in the target: {why}"))
}

/// Whether two versions of a step differ in their condition or their path.
pub(super) fn reads_otherwise(old: &SagaStep, new: &SagaStep) -> bool {
    old.when != new.when || path_of(old) != path_of(new)
}
