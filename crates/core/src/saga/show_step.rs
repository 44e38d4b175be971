//! What queries show of a saga's steps and items.

use crate::fault::Fault;
use crate::ids::{PlaceRecord, QueueId};
use crate::query::held_by::key_hold;
use crate::query::size::Page;
use crate::query::{
    SagaEventKind, SagaItem, SagaItemPage, SagaItems, SagaPhase, SagaStepAttempts, SagaStepInfo, SagaStepLease,
    SagaStepState, answer,
};
use crate::queue::message as stored_message;
use crate::queue::report;
use crate::saga::at::{At, Item};
use crate::saga::definition::StepKind;
use crate::saga::instance::Instance;
use crate::saga::items::EachRecord;
use crate::saga::steps::Steps;
use crate::state::Txn;
use crate::time::Timestamp;
use crate::{keys, limits};

/// The most that a step takes in an answer, without its output: its names, and four failures.
const STEP_BYTES: usize = 5 << 10;

impl Instance {
    /// Where a step is.
    pub(crate) fn show_step(&self, txn: &mut Txn<'_>, at: At, with_payloads: bool) -> Result<SagaStepInfo, Fault> {
        let open = self.record.open(at).or(self.record.check(at)).copied().unwrap_or_default();
        let output_bytes = self.output_size(txn, at)?;
        let definition = self.step(at.step)?;
        let is_check = self.record.check(at).is_some();
        let queue = if open.undo || is_check { &definition.undo } else { &definition.queue };
        let each = self.record.each(at.step);
        Ok(SagaStepInfo {
            name: self.name(at)?,
            state: self.state(txn, at)?,
            since: Some(open.since_ms).filter(|since| *since != 0).or_else(|| self.changed_ms(at)).map(Timestamp),
            queue: open.message.map(|_| queue.clone()).unwrap_or_default(),
            message: open.message.and_then(|place| place.message_id()),
            attempts: open.message.map(|place| attempts(txn, &place, with_payloads)).transpose()?.unwrap_or_default(),
            window_remaining_ms: (open.until_lease_ms != 0)
                .then(|| open.until_lease_ms.saturating_sub(txn.header.lease_ms)),
            wait_until: Some(open.wait_until_ms).filter(|until| *until != 0).map(Timestamp),
            output: (with_payloads && output_bytes > 0).then(|| self.output(txn, at)).transpose()?,
            output_bytes,
            signal: definition.kind() == StepKind::Signal,
            waits_for_undo: self.marks(txn, at.item)?.deferred.has(at.step) && !self.record.awaits_checks(),
            past: self.past_attempts(txn, at, with_payloads)?,
            items: each.map(|each| self.show_list(txn, each)).transpose()?,
            restored: self.record.is_halted_at(at),
            asks_again: open.asks_again,
        })
    }

    /// The open steps that people should see first: stuck ones, then those that fail most.
    pub(crate) fn show_current(&self, txn: &mut Txn<'_>) -> Result<Vec<SagaStepInfo>, Fault> {
        let mut open = self.record.open.clone();
        open.extend(self.record.checks().iter().filter(|check| self.record.open(check.at()).is_none()));
        open.sort_by_key(|open| (!open.stuck, std::cmp::Reverse(open.failures)));
        open.iter().take(limits::SAGA_CURRENT_STEPS).map(|open| self.show_step(txn, open.at(), false)).collect()
    }

    fn show_list(&self, txn: &mut Txn<'_>, each: &EachRecord) -> Result<SagaItems, Fault> {
        let mut open = self.record.open_of_items(each.step);
        // With undos of steps in doubt there are more than an answer has room for. Stuck ones are left out last.
        open.sort_by_key(|open| (!open.stuck, open.at().number()));
        open.truncate(limits::SAGA_OPEN_ITEMS);
        open.sort_by_key(|open| open.at().number());
        let open = open.iter().map(|open| self.show_step(txn, open.at(), false));
        let EachRecord { count, begun, done, undone, .. } = *each;
        Ok(SagaItems { count, begun, done, undone, open: open.collect::<Result<_, _>>()? })
    }

    /// The items of a step, from the index `from` on: as many as an answer has room for. `None`: it is no step with `each`.
    pub(crate) fn show_items(
        &self,
        txn: &mut Txn<'_>,
        step: &str,
        from: u32,
        limit: usize,
        with_payloads: bool,
    ) -> Result<Option<SagaItemPage>, Fault> {
        let found = self.definition.number_of(step).and_then(|each| Some((each, self.graph.chain(each)?)));
        let Some((each, chain)) = found else { return Ok(None) };
        let count = self.record.each(each).map_or(0, |each| each.count);
        let (mut page, mut next) = (Page::new(), from);
        for index in (from..count).take(limit.clamp(1, limits::PAGE)) {
            let (item, mut steps, mut bytes) = (Item { each, index }, Vec::new(), 0usize);
            for step in chain.all.iter() {
                let info = self.show_step(txn, At::inner(step, item), with_payloads)?;
                let output = info.output.as_ref().map_or(0, |output| output.len());
                let reports = info.past.iter().map(|past| past.stack_trace.len()).chain([info.attempts.progress.len()]);
                bytes = reports.chain([STEP_BYTES, output]).fold(bytes, usize::saturating_add);
                steps.push(info);
            }
            if !page.add(SagaItem { index, steps }, bytes) {
                break;
            }
            next = index.saturating_add(1);
        }
        Ok(Some(SagaItemPage { items: page.items, next: (next < count).then_some(next) }))
    }

    /// When a step that is not open came into its state, on cluster time. Only the timeline knows it.
    fn changed_ms(&self, at: At) -> Option<u64> {
        use SagaEventKind::{
            GivenUp, StepDone, StepFailed, StepSkipped, StepStarted, StepUnknown, UndoStarted, Undone,
        };
        let ends = [StepDone, StepFailed, StepUnknown, Undone, GivenUp, StepSkipped].map(i32::from);
        let has_items = self.record.each(at.step).is_some_and(|each| !each.open.is_empty());
        let begins = [StepStarted, UndoStarted].map(i32::from);
        let counts = |kind: &i32| ends.contains(kind) || (has_items && begins.contains(kind));
        let event = self.record.events.iter().rfind(|event| event.at() == Some(at) && counts(&event.kind));
        event.map(|event| event.at_ms)
    }

    /// The state of a step, as people see it.
    fn state(&self, txn: &Txn<'_>, at: At) -> Result<SagaStepState, Fault> {
        let (marks, is_running) = (self.marks(txn, at.item)?, self.phase()? == SagaPhase::Running);
        if let Some(each) = self.record.each(at.step) {
            return Ok(self.state_of_list(each, is_running));
        }
        if let Some(open) = self.record.open(at) {
            let live = if open.undo { SagaStepState::Undoing } else { SagaStepState::Live };
            return Ok(if open.stuck { SagaStepState::Stuck } else { live });
        }
        if let Some(item) = at.item
            && self.is_all_skipped(txn, item)?
        {
            return Ok(SagaStepState::Skipped);
        }
        let early = Steps(self.record.early);
        let states = [
            (marks.skipped, SagaStepState::Skipped),
            (marks.given_up, SagaStepState::GivenUp),
            (marks.undone, SagaStepState::Undone),
            (marks.unknown, SagaStepState::Unknown),
            // What was told early shows when the step is reached, or when it never will be.
            (if is_running { Steps::NONE } else { early.without(marks.failed) }, SagaStepState::Done),
            (marks.cancelled, SagaStepState::Cancelled),
            (marks.failed.without(early), SagaStepState::Failed),
            (marks.done, SagaStepState::Done),
        ];
        let found = states.into_iter().find(|(steps, _)| steps.has(at.step));
        Ok(found.map_or(SagaStepState::Pending, |(_, state)| state))
    }

    fn state_of_list(&self, each: &EachRecord, is_running: bool) -> SagaStepState {
        let position = self.record.position();
        let states = [
            (position.stuck.has(each.step), SagaStepState::Stuck),
            (each.undoing, SagaStepState::Undoing),
            (position.given_up.has(each.step), SagaStepState::GivenUp),
            (position.undone.has(each.step), SagaStepState::Undone),
            (position.done.has(each.step), SagaStepState::Done),
            (is_running || position.live.has(each.step), SagaStepState::Live),
            (each.failed, SagaStepState::Failed),
        ];
        states.into_iter().find(|(holds, _)| *holds).map_or(SagaStepState::Unknown, |(_, state)| state)
    }
}

/// What workers have done with the message of a live step.
fn attempts(txn: &mut Txn<'_>, place: &PlaceRecord, with_payloads: bool) -> Result<SagaStepAttempts, Fault> {
    let place = stored_message::place(place, &keys::queue(QueueId(place.queue)))?;
    // It may be purged, and the saga will soon hear of it.
    let Some(found) = stored_message::find_at(txn, place)? else { return Ok(SagaStepAttempts::default()) };
    Ok(SagaStepAttempts {
        failures: found.history(),
        last_failure: if found.history() > 0 { answer::history(txn, place)?.pop() } else { None },
        progress: report::read(txn, place, with_payloads && found.has_report())?.progress,
        due: found.due().map(Timestamp),
        key_hold: key_hold(txn, &found)?,
        lease: found.lease.map(|lease| SagaStepLease {
            worker: lease.worker,
            granted_at: Timestamp(lease.granted_at_ms),
            remaining_ms: lease.deadline_ms.saturating_sub(txn.header.lease_ms),
        }),
    })
}
