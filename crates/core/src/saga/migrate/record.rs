//! What a saga keeps of its migrations.

use super::Versions;
use super::branches::Branches;
use super::foresight::reads_otherwise;
use super::progress::Progress;
use super::renumber::Numbers;
use super::undos;
use crate::saga::at::{At, Item};
use crate::saga::definition::SagaStep;
use crate::saga::instance::{Instance, SagaRecord, add};
use crate::saga::outcome::Effect;
use crate::saga::steps::Steps;

/// What a saga must know of the versions that it has left. An inner step in a set stands for all items.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct MigrationRecord {
    /// The oldest version that it has had. The queues of events since then keep feeding it.
    #[prost(uint32, tag = "1")]
    oldest_version: u32,
    /// The steps that got their undo's queue after they may have run. The inbox there may not know them.
    #[prost(uint32, tag = "2")]
    new_undos: u32,
    /// The steps for whose earlier attempts the worker of their present queue cannot vouch.
    #[prost(uint32, tag = "3")]
    attempted_elsewhere: u32,
    /// The steps that were under way when their condition changed. A restore or a halt makes them start again, but not ask again.
    #[prost(message, repeated, tag = "4")]
    wanted: Vec<WantedStep>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct WantedStep {
    #[prost(uint32, tag = "1")]
    step: u32,
    #[prost(message, optional, tag = "2")]
    item: Option<Item>,
}

impl From<At> for WantedStep {
    fn from(At { step, item }: At) -> Self {
        Self { step, item }
    }
}

impl MigrationRecord {
    /// The same in another version.
    pub(super) fn renumbered(self, numbers: &Numbers) -> Self {
        let Self { oldest_version, new_undos, attempted_elsewhere, wanted } = self;
        let wanted = wanted.into_iter().filter_map(|WantedStep { step, item }| numbers.at(At { step, item }));
        Self {
            oldest_version,
            new_undos: numbers.set(new_undos),
            attempted_elsewhere: numbers.set(attempted_elsewhere),
            wanted: wanted.map(WantedStep::from).collect(),
        }
    }
}

impl SagaRecord {
    /// The oldest version that it has had.
    pub(crate) fn oldest_version(&self) -> u32 {
        self.migration.as_ref().map_or(self.version, |migration| migration.oldest_version.min(self.version))
    }

    /// Whether a step got its undo's queue after it may have run.
    pub(crate) fn has_new_undo(&self, step: u32) -> bool {
        self.migration.as_ref().is_some_and(|migration| Steps(migration.new_undos).has(step))
    }

    /// Whether an earlier version has decided to carry out a step.
    pub(crate) fn is_still_wanted(&self, at: At) -> bool {
        self.migration.as_ref().is_some_and(|migration| migration.wanted.contains(&at.into()))
    }

    /// What is known of a step for which its worker has reported `effect`.
    pub(crate) fn effect_of_all_attempts(&self, at: At, effect: Effect) -> Effect {
        let is_shared = self.migration.as_ref().is_some_and(|known| Steps(known.attempted_elsewhere).has(at.step));
        if effect == Effect::NoneAtAll && is_shared { Effect::Rejected { was_attempted: true } } else { effect }
    }
}

/// Notes what the saga must remember of the version that it is about to leave.
pub(super) fn update(saga: &mut Instance, versions: &Versions, progress: &Progress, branches: &Branches) {
    let changed = |differs: fn(&SagaStep, &SagaStep) -> bool| versions.changed(differs);
    let (oldest_version, is_changed) = (saga.record.oldest_version(), changed(|old, new| old.when != new.when));
    let is_wanted = |at: &&At| is_changed.has(at.step) || saga.record.is_still_wanted(**at);
    let wanted = branches.under_way.iter().filter(is_wanted).map(|at| WantedStep::from(*at)).collect();
    // The next items of a list have not been attempted anywhere.
    let unfinished = progress.attempted.without(progress.in_any_item(|marks| marks.done))
        | branches.under_way.iter().map(|at| at.step).filter(|step| progress.attempted.has(*step)).collect();

    let record = saga.record.migration.get_or_insert_default();
    (record.oldest_version, record.wanted) = (oldest_version, wanted);
    add(&mut record.new_undos, changed(|old, new| old.undo != new.undo) & progress.attempted);
    let moved = changed(|old, new| old.queue != new.queue);
    add(&mut record.attempted_elsewhere, moved & if progress.is_restored { progress.attempted } else { unfinished });
    for open in saga.record.open.iter_mut().filter(|open| branches.unreadable.contains(&open.at())) {
        // A gained undo lets a condition ask whether its step has failed.
        open.asks_again |= changed(reads_otherwise).has(open.step) || !undos::gained(versions).is_empty();
    }
}

/// Notes the steps of a restored saga that are new, or come before more steps now. The earlier cluster may have gone on without them,
/// so their failure proves nothing. The saga has been renumbered.
pub(super) fn distrust_new_steps(saga: &mut Instance, Versions { source, target, numbers }: &Versions) {
    let keeps_place = |step: u32| {
        let behind = numbers.step(step).map_or(Steps::NONE, |number| target.graph.behind(number));
        (behind & numbers.steps(source.graph.all.without(source.graph.behind(step)))).is_empty()
    };
    let kept = Steps::first(source.definition.steps.len())
        .filter(|step| keeps_place(source.graph.each_of(step).unwrap_or(step)));
    let new = Steps::first(target.definition.steps.len()).without(numbers.steps(kept));
    add(&mut saga.record.migration.get_or_insert_default().attempted_elsewhere, new);
}
