//! A saga holds its steps by their numbers in its version. This gives them those of another.
//!
//! Each record is taken apart without `..`, so a new field does not compile until it says what a migration does with it.

use crate::fault::Fault;
use crate::planted::{Bug, is_planted};
use crate::saga::at::{At, Item};
use crate::saga::clock;
use crate::saga::definition::{SagaDefinition, SagaStep};
use crate::saga::instance::{Instance, OpenStep, OutputSize, SagaRecord};
use crate::saga::items::EachRecord;
use crate::saga::steps::Steps;
use crate::saga::timeline::EventRecord;
use crate::state::Txn;

/// For each step of one version, its number in another. Steps are matched by name, and an inner step only within its list.
pub(crate) struct Numbers(Vec<Option<u32>>);

impl Numbers {
    pub(super) fn between(source: &SagaDefinition, target: &SagaDefinition) -> Self {
        let number = |old: &SagaStep| {
            target
                .number_of(&old.name)
                .filter(|number| target.step(*number).is_some_and(|new| new.parent == old.parent))
        };
        Self(source.steps.iter().map(number).collect())
    }

    /// `None`: the other version lacks the step.
    pub(crate) fn step(&self, step: u32) -> Option<u32> {
        *self.0.get(usize::try_from(step).ok()?)?
    }

    pub(crate) fn item(&self, Item { each, index }: Item) -> Option<Item> {
        Some(Item { each: self.step(each)?, index })
    }

    pub(crate) fn at(&self, At { step, item }: At) -> Option<At> {
        let item = match item {
            Some(item) => Some(self.item(item)?),
            None => None,
        };
        Some(At { step: self.step(step)?, item })
    }

    pub(crate) fn steps(&self, steps: Steps) -> Steps {
        steps.iter().filter_map(|step| self.step(step)).collect()
    }

    /// The same for a set as records hold it.
    pub(crate) fn set(&self, set: u32) -> u32 {
        self.steps(Steps(set)).0
    }

    pub(crate) fn outputs(&self, outputs: &[OutputSize]) -> Vec<OutputSize> {
        let output = |&OutputSize { step, bytes }| Some(OutputSize { step: self.step(step)?, bytes });
        outputs.iter().filter_map(output).collect()
    }

    pub(crate) fn open(&self, open: OpenStep) -> Option<OpenStep> {
        let OpenStep {
            step,
            item,
            // Their messages and timers are renumbered apart.
            message: _,
            until_lease_ms: _,
            wait_until_ms: _,
            undo: _,
            stuck: _,
            since_ms: _,
            review: _,
            failures: _,
            reported_failure: _,
            asks_again: _,
            kept_window_ms: _,
        } = open;
        let At { step, item } = self.at(At { step, item })?;
        Some(OpenStep { step, item, ..open })
    }

    fn each(&self, each: EachRecord) -> Option<EachRecord> {
        let EachRecord {
            step,
            source,
            count: _,
            begun: _,
            done: _,
            open: _,
            to_undo: _,
            undoing: _,
            undone: _,
            given_up: _,
            failed: _,
            has_excerpts: _,
            begun_by_key: _,
            undoes_all: _,
        } = each;
        Some(EachRecord { step: self.step(step)?, source: source.and_then(|step| self.step(step)), ..each })
    }
}

/// Renumbers the record and the timers of a saga, which still has its old definition.
pub(super) fn run(txn: &mut Txn<'_>, saga: &mut Instance, numbers: &Numbers) -> Result<(), Fault> {
    let (mut events, mut failure) = (std::mem::take(&mut saga.record.events), saga.record.failure.take());
    for event in events.iter_mut().chain(&mut failure) {
        renumber_event(saga, event, numbers)?;
    }
    (saga.record.events, saga.record.failure) = (events, failure);
    renumber_timers(txn, saga, numbers);
    renumber_record(&mut saga.record, numbers);
    saga.stirred = saga.record.eaches.iter().flat_map(EachRecord::open_items).collect();
    Ok(())
}

fn renumber_event(saga: &Instance, event: &mut EventRecord, numbers: &Numbers) -> Result<(), Fault> {
    let Some(old) = event.at() else { return Ok(()) };
    let EventRecord { step, item, removed_step, at_ms: _, kind: _, code: _, text: _ } = event;
    let new = numbers.at(old);
    (*step, *item) = (new.map(|at| at.step), new.and_then(|at| at.item));
    if new.is_none() {
        *removed_step = saga.name(old)?;
    }
    Ok(())
}

/// Timers keep their ends. Ticks may have passed the new key of an overdue one: see [`super::clocks::revisit_overdue`].
fn renumber_timers(txn: &mut Txn<'_>, saga: &Instance, numbers: &Numbers) {
    let is_moved = |open: &&OpenStep| numbers.at(open.at()) != Some(open.at()) && !is_planted(Bug::TimerKeepsNumber);
    // All are dropped first, because one step may take the key of another.
    for open in saga.record.open.iter().filter(is_moved) {
        clock::drop_timers(txn, saga.number, open);
    }
    for open in saga.record.open.iter().filter(is_moved) {
        let Some(new) = numbers.open(*open) else { continue };
        if new.wait_until_ms != 0 {
            clock::set_wait(txn, saga.number, &new);
        }
        if new.until_lease_ms != 0 {
            clock::set_limit(txn, saga.number, &new);
        }
    }
}

fn renumber_record(record: &mut SagaRecord, numbers: &Numbers) {
    let SagaRecord {
        done,
        failed,
        unknown,
        undone,
        given_up,
        early,
        skipped,
        cancelled,
        unanswered,
        deferred,
        outputs,
        open,
        eaches,
        proof,
        migration,
        // These two need the names of the steps: see `run`.
        events: _,
        failure: _,
        key: _,
        definition: _,
        version: _,
        phase: _,
        phase_since_ms: _,
        started_ms: _,
        deadline_ms: _,
        pivot_begun: _,
        forget_ms: _,
        input: _,
        input_bytes: _,
        content_type: _,
        search_keys: _,
        events_dropped: _,
        parts: _,
        headers_bytes: _,
        priority: _,
        input_is_paged: _,
        restored: _,
        input_checksum: _,
        payload_keys: _,
        search_gaps: _,
        repeat_window: _,
        held_events: _,
        overflowed_events: _,
        has_noted_id: _,
    } = record;
    for set in [done, failed, undone, given_up, early, skipped, cancelled, unanswered] {
        *set = numbers.set(*set);
    }
    if !is_planted(Bug::SetKeepsNumbers) {
        *unknown = numbers.set(*unknown);
    }
    // These steps ask again, by the target's conditions.
    *deferred = 0;
    *outputs = numbers.outputs(outputs);
    *open = open.iter().filter_map(|open| numbers.open(*open)).collect();
    *eaches = std::mem::take(eaches).into_iter().filter_map(|each| numbers.each(each)).collect();
    *proof = proof.take().map(|proof| proof.renumbered(numbers));
    *migration = migration.take().map(|migration| Box::new(migration.renumbered(numbers)));
}
