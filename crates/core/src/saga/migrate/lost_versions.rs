//! The lost cluster may have run a saga in any version since the restored moment. The restored cluster's decisions are no evidence of
//! the lost cluster's. So a definition notes how those versions differ. Any difference [refuses](super::repeats) a migration, whatever
//! the saga's own progress. A saga that moves all the same, or whose start is resent, halts if a step was added or replaced.

use super::edits::Edits;
use super::{Versions, events, record};
use crate::cluster::recovery::{Loss, has_restored_numbers, may_be_resent};
use crate::fault::{Error, Fault};
use crate::feature::Feature;
use crate::keys;
use crate::refs::SagaName;
use crate::saga::at::At;
use crate::saga::definition::{SagaDefinition, SagaStep};
use crate::saga::definitions::{self, DefinitionRecord, Plan};
use crate::saga::instance::{Instance, OpenStep, add};
use crate::saga::steps::Steps;
use crate::saga::timeline::Why;
use crate::state::Txn;

/// What the versions of a definition have changed since a restore.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ChangesSinceRestore {
    /// The beginning of the last loss at that time. If the header's `lost_since_ms` is later, the restored state had all these versions.
    #[prost(uint64, tag = "1")]
    lost_since_ms: u64,
    /// The names of the first steps that were added or replaced.
    #[prost(string, repeated, tag = "2")]
    pub(super) steps: Vec<String>,
    /// The steps of the newest version whose undo one of the others lacked.
    #[prost(uint32, tag = "3")]
    new_undos: u32,
    /// All differences.
    #[prost(message, required, tag = "7")]
    pub(super) edits: Edits,
}

impl ChangesSinceRestore {
    /// The same with the changes between two more versions. `new_undos` stays as it is.
    pub(super) fn with(mut self, versions: &Versions) -> Self {
        let Versions { source, target, numbers } = versions;
        let all = Steps::first(source.definition.steps.len());
        let added = Steps::first(target.definition.steps.len()).without(numbers.steps(all));
        record::add_names(&mut self.steps, names(&source.definition, replaced(versions)));
        record::add_names(&mut self.steps, names(&target.definition, added));
        record::add_names(&mut self.steps, &events::changed(&source.definition, &target.definition));
        self.edits.add(versions);
        self
    }
}

impl DefinitionRecord {
    /// What has changed since the last restore.
    pub(crate) fn changes(&self, txn: &Txn<'_>) -> ChangesSinceRestore {
        self.changes.clone().filter(|changes| changes.lost_since_ms >= txn.header.lost_since_ms).unwrap_or_default()
    }
}

/// Notes how `next` differs from the newest version, which it is about to follow.
pub(crate) fn note_version(txn: &Txn<'_>, known: &mut DefinitionRecord, next: &SagaDefinition) -> Result<(), Error> {
    if has_lost_work(txn)
        && let Some(newest) = definitions::plan(txn, known.number, known.newest)?
    {
        let versions = Versions::between(newest, Plan::of(next.clone())?);
        let new_undos = versions.numbers.set(known.changes(txn).new_undos);
        note(txn, known, &versions, new_undos);
    }
    Ok(())
}

/// Notes how the target of a migration differs from the newest version. The earlier cluster may have moved sagas there that this one
/// has yet to start.
pub(super) fn note_target(txn: &mut Txn<'_>, name: &SagaName, version: u32, target: &Plan) -> Result<(), Fault> {
    if has_lost_work(txn)
        && let Some(mut known) = definitions::find(txn, &name.namespace, &name.name)?
        && known.newest != version
        && let Some(newest) = definitions::plan(txn, known.number, known.newest)?
    {
        let new_undos = known.changes(txn).new_undos;
        note(txn, &mut known, &Versions::between(target.clone(), newest), new_undos);
        txn.put(keys::saga_definition(&name.namespace, &name.name), &known);
    }
    Ok(())
}

/// Whether the work that a restore or a recovery has lost may still be resent.
pub(super) fn is_recently_restored(txn: &Txn<'_>) -> bool {
    let until_ms = txn.header.recovered_ms().unwrap_or(0).max(txn.header.doubt_until_ms);
    until_ms != 0 && may_be_resent(until_ms, txn.header.cluster_ms)
}

fn has_lost_work(txn: &Txn<'_>) -> bool {
    txn.header.has(Feature::Migrations) && (txn.header.doubt_until_ms != 0 || has_restored_numbers(&txn.header))
}

/// The target of `versions` is the newest version, or will be. `new_undos` are those that are known already, by its numbers.
fn note(txn: &Txn<'_>, known: &mut DefinitionRecord, versions: &Versions, mut new_undos: u32) {
    let newest = &versions.target.definition;
    let kept = versions.numbers.steps(versions.changed(|old, new| old.undo == new.undo));
    let has_undo = |step| newest.step(step).is_some_and(|step| !step.undo.is_empty());
    add(&mut new_undos, Steps::first(newest.steps.len()).without(kept).filter(has_undo));
    let lost_since_ms = txn.header.lost_since_ms.max(txn.header.losses.last().map_or(0, Loss::beginning_ms));
    known.changes = Some(ChangesSinceRestore { lost_since_ms, new_undos, ..known.changes(txn).with(versions) });
}

/// The steps of the source that the target lacks, or that differ there in who does them, whether they run, or when.
fn replaced(versions: &Versions) -> Steps {
    let Versions { source, target, numbers } = versions;
    let is_same = |old: &SagaStep, new: &SagaStep| {
        let SagaStep {
            queue,
            when,
            each,
            pivot,
            optional,
            undo,
            // Compared through the kind and the graph.
            signal: _,
            after: _,
            parent: _,
            // Compared as events.
            publish: _,
            status: _,
            // These choose no worker.
            name: _,
            window_ms: _,
            wait_ms: _,
            wait_until: _,
            retry: _,
            done_on: _,
            fail_on: _,
            key: _,
        } = old;
        (old.kind(), queue, when, each) == (new.kind(), &new.queue, &new.when, &new.each)
            && (*pivot, *optional) == (new.pivot, new.optional)
            && (*undo == new.undo || undo.is_empty())
    };
    let all = Steps::first(source.definition.steps.len());
    let shared = numbers.steps(all);
    let keeps_place = |step| {
        let before = numbers.steps(source.graph.visible_to(step));
        numbers.step(step).is_some_and(|number| target.graph.visible_to(number) & shared == before)
    };
    all.without(versions.changed(is_same).filter(keeps_place))
}

fn names(definition: &SagaDefinition, steps: Steps) -> impl Iterator<Item = &String> {
    steps.iter().filter_map(|step| definition.step(step)).map(|step| &step.name)
}

impl Instance {
    /// Halts a saga whose start is resent if the versions differ. A gained undo counts: someone may have made up for it by hand.
    pub(crate) fn follow_changes(&mut self, txn: &mut Txn<'_>, changes: ChangesSinceRestore) -> Result<(), Fault> {
        let (mut steps, new_undos) = (changes.steps, Steps(changes.new_undos));
        record::add_names(&mut steps, names(&self.definition, new_undos));
        if steps.is_empty() || !self.is_proving() {
            return Ok(());
        }
        record::begin(self, &steps, new_undos);
        self.halt_if_unproven(txn)
    }

    /// Makes a new undo of such a saga stuck instead of sending it. A migration asks before it moves a saga, but a start cannot.
    pub(crate) fn hold_undo(&mut self, txn: &mut Txn<'_>, at: At) -> Result<(), Fault> {
        let text = "this undo is new since the restore, and its work may have been done by hand or in another queue; check, then \
                    retry it or complete it";
        self.record.open.push(OpenStep::new(txn, at, true));
        self.stick(txn, at, Why { code: "MAY_REPEAT", text })
    }
}
