//! What a saga keeps of its migrations.

use super::Versions;
use super::branches::Branches;
use super::foresight::reads_otherwise;
use super::progress::Progress;
use super::renumber::Numbers;
use super::workers::Workers;
use super::{events, missed, undos};
use crate::query::SagaPhase;
use crate::saga::at::{At, Item};
use crate::saga::definition::SagaStep;
use crate::saga::instance::{Instance, SagaRecord, add};
use crate::saga::items::{has_bit, set_bit};
use crate::saga::outcome::Effect;
use crate::saga::steps::Steps;

/// How many changed steps the text of a halt names.
const NAMED_STEPS: usize = 4;

/// What a saga must know of the versions that it has left. An inner step in a set stands for all items.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct MigrationRecord {
    /// The oldest version that it has had. The queues of events since then keep feeding it.
    #[prost(uint32, tag = "1")]
    oldest_version: u32,
    /// The steps that got their undo's queue after an earlier cluster may have run them. The inbox there may not know them.
    #[prost(uint32, tag = "2")]
    new_undos: u32,
    /// The steps that an earlier cluster may have attempted in another queue than their present one.
    #[prost(uint32, tag = "3")]
    attempted_elsewhere: u32,
    /// The steps that were under way when their condition changed. A restore or a halt makes them start again, but not ask again.
    #[prost(message, repeated, tag = "4")]
    wanted: Vec<WantedStep>,
    /// The names of the changed steps that an earlier cluster may have run. The saga is halted until an operator confirms them.
    #[prost(string, repeated, tag = "5")]
    unconfirmed: Vec<String>,
    /// The undos that had ended when their step got another undo.
    #[prost(message, repeated, tag = "6")]
    former_undos: Vec<FormerUndo>,
    /// The deadline of the version that it started with, as a duration.
    #[prost(uint64, tag = "7")]
    first_deadline_ms: u64,
    /// Whether an earlier cluster may have run it in a version with other steps.
    #[prost(bool, tag = "8")]
    has_lost_version: bool,
    /// The new undos of a resent saga, which are sent only at a retry.
    #[prost(uint32, tag = "9")]
    unconfirmed_undos: u32,
    /// The names of the steps, and of other parts of the definition, in which its past differs from a version that it has moved to.
    #[prost(string, repeated, tag = "10")]
    changed_past: Vec<String>,
    /// Where steps were attempted, if that is known.
    #[prost(message, optional, tag = "11")]
    workers: Option<Workers>,
    /// The queues of events of the versions that it has left.
    #[prost(string, repeated, tag = "12")]
    former_event_queues: Vec<String>,
    /// The index of the entry that last moved it.
    #[prost(uint64, tag = "13")]
    moved_index: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct FormerUndo {
    #[prost(uint32, tag = "1")]
    step: u32,
    /// Empty: the step had no undo, and was given up.
    #[prost(string, tag = "2")]
    queue: String,
    /// A bit for each item. An outer step has the first.
    #[prost(bytes = "vec", tag = "3")]
    items: Vec<u8>,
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
        let Self {
            oldest_version,
            new_undos,
            attempted_elsewhere,
            wanted,
            unconfirmed,
            former_undos,
            first_deadline_ms,
            has_lost_version,
            unconfirmed_undos,
            changed_past,
            workers,
            former_event_queues,
            moved_index,
        } = self;
        let wanted = wanted.into_iter().filter_map(|WantedStep { step, item }| numbers.at(At { step, item }));
        let former_undos =
            former_undos.into_iter().filter_map(|undo| Some(FormerUndo { step: numbers.step(undo.step)?, ..undo }));
        Self {
            oldest_version,
            new_undos: numbers.set(new_undos),
            attempted_elsewhere: numbers.set(attempted_elsewhere),
            wanted: wanted.map(WantedStep::from).collect(),
            unconfirmed,
            former_undos: former_undos.collect(),
            first_deadline_ms,
            has_lost_version,
            unconfirmed_undos: numbers.set(unconfirmed_undos),
            changed_past,
            workers: workers.map(|workers| workers.renumbered(numbers)),
            former_event_queues,
            moved_index,
        }
    }

    fn former_undo(&self, at: At) -> Option<&FormerUndo> {
        self.former_undos.iter().find(|undo| undo.step == at.step && has_bit(&undo.items, at.bit()))
    }

    /// Keeps the queue in which an undo has ended, unless an earlier migration has.
    fn keep_former_undo(&mut self, at: At, queue: &str) {
        if self.former_undo(at).is_some() {
            return;
        }
        let is_same = |undo: &FormerUndo| undo.step == at.step && undo.queue == queue;
        if !self.former_undos.iter().any(is_same) {
            self.former_undos.push(FormerUndo { step: at.step, queue: queue.to_owned(), items: Vec::new() });
        }
        self.former_undos.iter_mut().filter(|undo| is_same(undo)).for_each(|undo| set_bit(&mut undo.items, at.bit()));
    }
}

impl SagaRecord {
    /// The oldest version that it has had.
    pub(crate) fn oldest_version(&self) -> u32 {
        self.migration.as_ref().map_or(self.version, |migration| migration.oldest_version.min(self.version))
    }

    /// The queues of events of the versions that it has left. They keep feeding it.
    pub(crate) fn former_event_queues(&self) -> &[String] {
        self.migration.as_ref().map_or(&[], |migration| &migration.former_event_queues)
    }

    /// The index of the entry that last moved it; 0: none has.
    pub(super) fn moved_index(&self) -> u64 {
        self.migration.as_ref().map_or(0, |migration| migration.moved_index)
    }

    pub(super) fn note_move(&mut self, index: u64) {
        self.migration.iter_mut().for_each(|migration| migration.moved_index = index);
    }

    pub(super) fn workers(&self) -> Option<&Workers> {
        self.migration.as_ref()?.workers.as_ref()
    }

    /// Whether it must hear of each lease of a step.
    pub(crate) fn notes_workers(&self, at: At) -> bool {
        self.workers().is_some_and(|workers| workers.has(at))
    }

    /// Whether an earlier cluster may have run a step in another queue, and whether with another undo.
    pub(super) fn lost_workers(&self, step: u32) -> (bool, bool) {
        let Some(migration) = &self.migration else { return (false, false) };
        (Steps(migration.attempted_elsewhere).has(step), Steps(migration.new_undos).has(step))
    }

    /// Whether the undo of a step is sent only at a retry.
    pub(crate) fn has_unconfirmed_undo(&self, step: u32) -> bool {
        self.migration.as_ref().is_some_and(|migration| Steps(migration.unconfirmed_undos).has(step))
    }

    /// The names of all in which its past differs from a version that it has moved to.
    pub(super) fn changed_past(&self) -> &[String] {
        self.migration.as_ref().map_or(&[], |migration| &migration.changed_past)
    }

    /// The steps with an undo that has ended in an earlier version.
    pub(super) fn steps_with_former_undos(&self) -> Steps {
        self.migration.iter().flat_map(|migration| &migration.former_undos).map(|undo| undo.step).collect()
    }

    /// The queue of such an undo.
    pub(super) fn former_undo(&self, at: At) -> Option<&str> {
        Some(&self.migration.as_ref()?.former_undo(at)?.queue)
    }

    /// The changed steps that an operator has yet to confirm, for people. `None`: there are none.
    pub(crate) fn unconfirmed_changes(&self) -> Option<String> {
        list_names(&self.migration.as_ref()?.unconfirmed)
    }

    /// Whether an earlier cluster may have run it in a version with other steps.
    pub(crate) fn has_lost_version(&self) -> bool {
        self.migration.as_ref().is_some_and(|migration| migration.has_lost_version)
    }

    /// An operator has confirmed them.
    pub(crate) fn confirm_changes(&mut self) {
        self.migration.iter_mut().for_each(|migration| migration.unconfirmed.clear());
    }

    /// The outer steps, or those of an item, that an earlier version has decided to carry out. They have begun, even if a halt or a check
    /// has closed them.
    pub(super) fn wanted_steps(&self, item: Option<Item>) -> Steps {
        let migration = self.migration.as_ref().filter(|_| self.phase == i32::from(SagaPhase::Running));
        let wanted = migration.into_iter().flat_map(|migration| &migration.wanted);
        wanted.filter(|wanted| wanted.item == item).map(|wanted| wanted.step).collect()
    }

    /// Whether an earlier version has decided to carry out a step.
    pub(crate) fn is_still_wanted(&self, at: At) -> bool {
        self.migration.as_ref().is_some_and(|migration| migration.wanted.contains(&at.into()))
    }
}

impl Instance {
    /// The deadline of the version that it started with, as a duration.
    pub(super) fn first_deadline_ms(&self) -> u64 {
        self.record.migration.as_ref().map_or(self.definition.deadline_ms, |migration| migration.first_deadline_ms)
    }

    /// Whether a step may have run with another queue than its present one, and whether with another undo.
    fn has_other_workers(&self, at: At) -> (bool, bool) {
        let step = self.definition.step(at.step);
        self.record.workers().into_iter().flat_map(|workers| workers.of(at)).fold(
            self.record.lost_workers(at.step),
            |(queue, undo), worker| {
                (
                    queue || step.is_some_and(|step| step.queue != worker.queue),
                    undo || step.is_some_and(|step| step.undo != worker.undo),
                )
            },
        )
    }

    /// Whether a step got its undo's queue after it may have run.
    pub(crate) fn has_new_undo(&self, at: At) -> bool {
        self.has_other_workers(at).1
    }

    /// What is known of a step for which its worker has reported `effect`. It cannot vouch for the workers of another queue.
    pub(crate) fn effect_of_all_attempts(&self, at: At, effect: Effect) -> Effect {
        let is_shared = self.has_other_workers(at).0;
        if effect == Effect::NoneAtAll && is_shared { Effect::Rejected { was_attempted: true } } else { effect }
    }

    /// A worker has received a step whose workers are noted.
    pub(crate) fn note_lease(&mut self, at: At) {
        let workers = self.record.migration.as_mut().and_then(|migration| migration.workers.as_mut());
        if let Some((workers, step)) = workers.zip(self.definition.step(at.step)) {
            workers.note(at, step);
        }
    }
}

/// Adds names of changed steps, as far as the text of a halt needs them.
pub(super) fn add_names<'a>(names: &mut Vec<String>, more: impl IntoIterator<Item = &'a String>) {
    for name in more {
        if !names.contains(name) && names.len() <= NAMED_STEPS {
            names.push(name.clone());
        }
    }
}

/// Such names, for people. `None`: there are none.
pub(super) fn list_names(names: &[String]) -> Option<String> {
    let first = names.iter().take(NAMED_STEPS).map(String::as_str).collect::<Vec<_>>().join(", ");
    match names.len() {
        0 => None,
        1 if first == events::CANCELLED => Some(first),
        1 => Some(format!("step {first}")),
        2..=NAMED_STEPS => Some(format!("steps {first}")),
        _ => Some(format!("steps {first} and others")),
    }
}

/// Begins the record of a new saga that an earlier cluster may have run in another version.
pub(super) fn begin(saga: &mut Instance, to_confirm: &[String], new_undos: Steps) {
    saga.record.migration = Some(Box::new(MigrationRecord {
        oldest_version: saga.record.version,
        first_deadline_ms: saga.definition.deadline_ms,
        new_undos: new_undos.0,
        unconfirmed_undos: new_undos.0,
        ..MigrationRecord::default()
    }));
    distrust_steps(saga, to_confirm);
}

/// Notes what the saga must remember of the version that it is about to leave.
pub(super) fn update(
    saga: &mut Instance,
    versions: &Versions,
    progress: &Progress,
    branches: &Branches,
    workers: Workers,
) {
    let changed = |differs: fn(&SagaStep, &SagaStep) -> bool| versions.changed(differs);
    let (oldest_version, is_changed) = (saga.record.oldest_version(), changed(|old, new| old.when != new.when));
    let was_wanted = |at: &&At| saga.record.is_still_wanted(**at);
    let under_way = branches.under_way.iter().filter(|at| is_changed.has(at.step) || was_wanted(at));
    let wanted =
        under_way.chain(branches.unreadable.iter().filter(was_wanted)).map(|at| WantedStep::from(*at)).collect();

    let (outer, has_other_undo) = (saga.record.marks(), changed(|old, new| old.undo != new.undo));
    let first_deadline_ms = saga.first_deadline_ms();
    let record = saga.record.migration.get_or_insert_default();
    for (item, marks) in
        [(None, outer)].into_iter().chain(progress.items.iter().map(|(item, marks)| (Some(*item), *marks)))
    {
        for step in (missed::ended_undos(outer, item, marks) & has_other_undo).iter() {
            let queue = versions.source.definition.step(step).map(|step| step.undo.as_str()).unwrap_or_default();
            record.keep_former_undo(At { step, item }, queue);
        }
    }
    (record.oldest_version, record.first_deadline_ms, record.wanted) = (oldest_version, first_deadline_ms, wanted);
    let more = Vec::from_iter(branches.changed_past.iter().filter(|name| !record.changed_past.contains(name)).cloned());
    record.changed_past.extend(more);
    let event_queue = versions.source.definition.events.as_ref().map(|events| events.queue.clone());
    record.former_event_queues.extend(event_queue.filter(|name| !record.former_event_queues.contains(name)));
    record.workers = Some(workers).filter(|workers| !workers.steps().is_empty());
    if progress.may_have_lost_work || progress.is_recovered {
        let attempted = if progress.is_recovered { Steps(u32::MAX) } else { progress.attempted };
        add(&mut record.new_undos, has_other_undo & attempted);
        add(&mut record.attempted_elsewhere, changed(|old, new| old.queue != new.queue) & attempted);
    }
    for open in saga.record.open.iter_mut().filter(|open| branches.unreadable.contains(&open.at())) {
        // A gained undo lets a condition ask whether its step has failed.
        open.asks_again |= changed(reads_otherwise).has(open.step) || !undos::gained(versions).is_empty();
    }
}

/// Notes the steps that an earlier cluster may have run in another way. If there are any, that cluster may have gone on without any
/// step of this version, so no failure proves anything. The saga has been renumbered.
pub(super) fn distrust_steps(saga: &mut Instance, to_confirm: &[String]) {
    let all = Steps::first(saga.definition.steps.len());
    if let Some(record) = saga.record.migration.as_mut().filter(|_| !to_confirm.is_empty()) {
        add_names(&mut record.unconfirmed, to_confirm);
        add(&mut record.attempted_elsewhere, all);
        record.has_lost_version = true;
    }
}
