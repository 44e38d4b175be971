//! The open steps of a migrated saga follow its new version: their messages, their reviews, and whether they are still stuck.

use std::collections::BTreeSet;

use super::Versions;
use super::branches::Branches;
use super::progress::Progress;
use super::result::MigrationCause::Leased;
use super::result::{SagaMigration, Stop};
use crate::fault::{Fault, broken};
use crate::ids::{Place, QueueId};
use crate::keys;
use crate::planted::{Bug, is_planted};
use crate::query::SagaPhase;
use crate::queue::dead_letter::Past;
use crate::queue::message::{self as stored, MessageRecord, StateRecord, StoredMessage};
use crate::queue::transition::Cause;
use crate::queue::{finish, index};
use crate::saga::at::At;
use crate::saga::definition::{SagaDefinition, SagaStep};
use crate::saga::instance::{Instance, OpenStep};
use crate::saga::message::{self, Found, Work};
use crate::saga::steps::Steps;
use crate::saga::timeline::Why;
use crate::saga::{clock, review};
use crate::state::Txn;

pub(super) fn queue_of(step: &SagaStep, undo: bool) -> &str {
    if undo { &step.undo } else { &step.queue }
}

/// Refuses a saga while a worker holds a message that would have to move.
pub(super) fn check_leases(txn: &mut Txn<'_>, saga: &Instance, versions: &Versions) -> Result<(), Stop> {
    for open in &saga.record.open {
        if let Some(place) = &open.message
            && versions.moves(open)
            && matches!(message::look(txn, place)?, Found::Leased(..))
        {
            let (name, what) = (&saga.step(open.step)?.name, if open.undo { "the undo of step" } else { "step" });
            let text = format!(
                "a worker holds {what} {name}, which has another queue in the target; try again when the worker has answered"
            );
            return Err(Leased.at(name, text));
        }
    }
    Ok(())
}

/// Closes the steps that have not begun or are done, and are stuck only because the saga is halted. It gets stuck again at the target's.
pub(super) fn close_halted(txn: &mut Txn<'_>, saga: &mut Instance, progress: &Progress) -> Result<(), Fault> {
    let (record, under_way) = (&saga.record, progress.begun.without(saga.record.marks().done));
    let is_idle = |open: &&OpenStep| open.item.is_none() && !under_way.has(open.step) && record.is_halted_at(open.at());
    let halted = record.open.iter().filter(is_idle);
    Vec::from_iter(halted.map(OpenStep::at)).into_iter().try_for_each(|at| saga.close(txn, at))
}

/// Renumbers the messages of the open steps, and moves those that belong elsewhere now. Returns the steps whose queue has changed.
pub(super) fn messages(txn: &mut Txn<'_>, saga: &mut Instance, source: &SagaDefinition) -> Result<Steps, Fault> {
    let mut moved = Steps::NONE;
    for open in saga.record.open.clone() {
        let new = saga.step(open.step)?;
        let (Some(place), Some(old)) = (open.message, source.step_named(&new.name)) else { continue };
        let (has_new_queue, has_new_key) = (queue_of(old, open.undo) != queue_of(new, open.undo), old.key != new.key);
        let work = if open.undo { Work::Undo } else { Work::Step };
        let wanted = message::record(txn, saga, open.at(), work)?;
        match message::look(txn, &place)? {
            // Its size is that of the outputs that travel with it, which its queue has counted.
            Found::Waiting(found) if has_new_queue || has_new_key || found.message.size != wanted.size => {
                let place = send_again(txn, saga, open.at(), work, &found)?;
                saga.record.open_mut(open.at()).into_iter().for_each(|open| open.message = Some(place.into()));
                moved |= if has_new_queue { Steps::of(open.step) } else { Steps::NONE };
            }
            // A purged one is still stored, and the sweep will report it to its step.
            Found::Waiting(_) | Found::Leased(..) | Found::Purged { .. } => {
                let key = keys::message(stored::place(&place, &keys::queue(QueueId(place.queue)))?);
                let record: Option<MessageRecord> = txn.record("a message", &key)?;
                if let Some(record) = record.filter(|record| (record.saga, record.retry) != (wanted.saga, wanted.retry))
                {
                    txn.put(key, &MessageRecord { saga: wanted.saga, retry: wanted.retry, ..record });
                }
            }
        }
    }
    Ok(moved)
}

/// Replaces a waiting message with a ready one that has its attempts.
fn send_again(txn: &mut Txn<'_>, saga: &mut Instance, at: At, work: Work, old: &StoredMessage) -> Result<Place, Fault> {
    let past = Past::read(txn, old)?;
    finish::run(txn, old, Cause::Cancelled)?;
    let own_key = saga.own_key(txn, at)?.unwrap_or_default();
    let place = message::send(txn, saga, at, work, own_key.as_deref())?;
    let attempted = old.state.filter(|state| state.receive_count > 0 && !is_planted(Bug::MovedForgetsLease));
    let Some(StateRecord { receive_count, failures, window_ms, expiries, history, has_report, unseen, .. }) = attempted
    else {
        return Ok(place);
    };
    let missing = || broken("a message that was just sent", &keys::message(place), "there is none");
    let new = stored::find_at(txn, place)?.ok_or_else(missing)?;
    let state = new.state.unwrap_or_default();
    let state = StateRecord { receive_count, failures, window_ms, expiries, history, has_report, unseen, ..state };
    index::put_state(txn, place, &state);
    past.put(txn, place);
    // A receive reads the state of a new message only if that has an origin.
    txn.put(keys::message(place), &MessageRecord { origin: Some(place.into()), first_state: None, ..new.message });
    index::put_moved(txn, place.into(), place);
    Ok(place)
}

/// Asks the target's reviewers to look after the stuck steps, if they are others.
pub(super) fn reviews(txn: &mut Txn<'_>, saga: &mut Instance, source: &SagaDefinition) -> Result<(), Fault> {
    let reviewers = |definition: &SagaDefinition| {
        definition.review.as_ref().map(|review| (review.queue.clone(), review.owner.clone())).unwrap_or_default()
    };
    if reviewers(source) == reviewers(&saga.definition) {
        return Ok(());
    }
    for open in saga.record.open.clone().into_iter().filter(|open| open.stuck) {
        open.review.map_or(Ok(()), |asked| review::take_back(txn, &asked))?;
        let event = saga.stuck_event(open.at());
        let why = event.map(|event| Why { code: &event.code, text: &event.text }).unwrap_or_default();
        let review = review::ask(txn, saga, open.at(), open.undo, why)?;
        saga.record.open_mut(open.at()).into_iter().for_each(|open| open.review = review);
    }
    Ok(())
}

/// Starts the windows that live steps have gained.
pub(super) fn windows(txn: &mut Txn<'_>, saga: &mut Instance, versions: &Versions) -> Result<(), Fault> {
    if saga.phase()? != SagaPhase::Running || saga.record.halt_cause().is_some() {
        return Ok(());
    }
    let gained = versions.numbers.steps(versions.changed(|old, new| old.window_ms == 0 && new.window_ms > 0));
    // From the pivot's first lease on, a step always has a clock. One that has stopped is over.
    let gained = gained.filter(|_| !saga.has_begun_pivot());
    let has_no_clock = |open: &OpenStep| !open.stuck && !open.undo && open.until_lease_ms == 0 && gained.has(open.step);
    for at in Vec::from_iter(saga.record.open.iter().filter(|open| has_no_clock(open)).map(OpenStep::at)) {
        let window_ms = saga.step(at.step)?.window_ms;
        if let Some(open) = saga.record.open_mut(at) {
            open.until_lease_ms = txn.header.lease_ms.saturating_add(window_ms);
            clock::set_limit(txn, saga.number, open);
        }
    }
    Ok(())
}

/// Goes on without the steps that are stuck because they have failed, and are optional now.
pub(super) fn optional_steps(
    txn: &mut Txn<'_>,
    saga: &mut Instance,
    versions: &Versions,
    branches: &Branches,
) -> Result<(), Fault> {
    let numbers = &versions.numbers;
    let optional = numbers.steps(versions.changed(|old, new| !old.optional && new.optional));
    for open in saga.record.open.clone().into_iter().filter(|open| open.stuck && !open.undo && optional.has(open.step))
    {
        let (at, marks) = (open.at(), saga.marks(txn, open.item)?);
        let is_unreadable = branches.unreadable.iter().any(|old| numbers.at(*old) == Some(at));
        if (marks.failed | marks.unknown).has(at.step) && !is_unreadable && !saga.record.is_halted_at(at) {
            saga.close(txn, at)?;
            saga.go_on_without(txn, at, marks.unknown.has(at.step))?;
        }
    }
    Ok(())
}

/// Resets the steps that halted the saga with a condition or path that the target replaces. They get stuck again as steps that have
/// not begun.
pub(super) fn mended_steps(txn: &mut Txn<'_>, saga: &mut Instance) -> Result<(), Fault> {
    let mended = saga.record.open.iter().filter(|open| open.asks_again && saga.record.is_halted_at(open.at()));
    for at in Vec::from_iter(mended.map(OpenStep::at)) {
        saga.close(txn, at)?;
        saga.forget_failure(txn, at)?;
    }
    Ok(())
}

/// What was under way before a renumbered saga went on.
pub(super) struct Before {
    open: BTreeSet<(At, bool)>,
    /// The steps that have ended, and the running pauses.
    begun: Steps,
}

impl Before {
    pub(super) fn of(saga: &Instance) -> Self {
        let open = saga.record.open.iter().map(|open| (open.at(), open.undo)).collect();
        let pausing = saga.record.open.iter().filter(|open| open.wait_until_ms != 0).map(|open| open.step).collect();
        Self { open, begun: saga.record.marks().ended() | Steps(saga.record.early) | pausing }
    }

    /// What has happened since.
    pub(super) fn report(&self, saga: &Instance, moved: Steps) -> SagaMigration {
        let opened = |undo: bool| {
            let live = saga.record.open.iter().filter(|open| open.undo == undo && !open.stuck);
            live.filter(|open| !self.open.contains(&(open.at(), undo))).map(|open| open.step).collect::<Steps>()
        };
        let names =
            |steps: Steps| steps.iter().filter_map(|step| Some(saga.definition.step(step)?.name.clone())).collect();
        SagaMigration {
            phase: saga.record.phase,
            started_steps: names(opened(false) | saga.record.marks().succeeded().without(self.begun)),
            started_undos: names(opened(true)),
            moved_steps: names(moved),
            halted: saga.record.halt_cause().is_some(),
            ..SagaMigration::default()
        }
    }
}
