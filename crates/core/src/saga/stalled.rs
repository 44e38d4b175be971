//! Finds sagas that nothing will ever move again. There must be none: each is a defect of this machine. So this does not trust
//! the timers, but looks at every unfinished saga.

use bytes::Bytes;

use crate::fault::Fault;
use crate::keys::{self, Key, Tag};
use crate::limits;
use crate::query::{SagaPhase, SagaStatuses, StallReason, StalledSaga, StalledSagas};
use crate::queue::freeze;
use crate::refs::SagaName;
use crate::saga::definition::StepKind;
use crate::saga::instance::{Instance, OpenStep};
use crate::saga::message::{self, Found};
use crate::state::Txn;

/// What is wrong with a saga that stands still.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stall {
    /// The step; `None`: it is about the whole saga.
    pub open: Option<OpenStep>,
    /// What is wrong.
    pub reason: StallReason,
}

/// Looks at up to `limit` unfinished sagas, from the key `from` on; empty: from the first one.
pub(crate) fn find(txn: &mut Txn<'_>, from: &[u8], limit: usize) -> Result<StalledSagas, Fault> {
    let (first, to) = keys::space(Tag::SagaPhase);
    let mut from = if from.is_empty() { first } else { from.to_vec() };
    let mut page = StalledSagas::default();
    let mut left = limit.min(limits::PAGE);
    let is_swept = is_swept(txn)?;
    while left > 0 {
        let Some((key, _)) = txn.overlay.scan(&from, &to, 1)?.into_iter().next() else { return Ok(page) };
        let definition = keys::first_number(&key).unwrap_or(u64::MAX);
        // The finished sagas of a definition stand behind the others.
        let unfinished_end = keys::saga_phase(definition, SagaPhase::Completed.into(), 0, 0);
        let found = if key < unfinished_end { txn.overlay.scan(&from, &unfinished_end, left)? } else { Vec::new() };
        let is_cut = found.len() == left;
        // A definition without unfinished sagas costs a read too.
        left = left.saturating_sub(found.len().max(1));
        from = match found.last() {
            Some((last, _)) if is_cut => keys::after(last),
            Some(_) | None => next_definition(definition),
        };
        for (key, _) in found {
            let Some(saga) = Instance::load(txn, keys::last_number(&key)?)? else { continue };
            page.looked_at = page.looked_at.saturating_add(1);
            let name =
                SagaName { namespace: saga.record.key.namespace.clone(), name: saga.record.key.definition.clone() };
            page.statuses.entry(name).or_insert_with(|| SagaStatuses::none(txn.header.now())).add(saga.status()?, 1);
            if let Some(Stall { open, reason }) = look(txn, &saga, is_swept)? {
                let step = open.map(|open| saga.name(open.at())).transpose()?;
                page.stalled.push(StalledSaga { saga: saga.record.key, step: step.unwrap_or_default(), reason });
            }
        }
    }
    page.next = Bytes::from(from);
    Ok(page)
}

/// Whether no purge goes on. One may be about to tell a saga that its message is gone.
pub(crate) fn is_swept(txn: &Txn<'_>) -> Result<bool, Fault> {
    let (from, to) = keys::space(Tag::Sweep);
    Ok(txn.overlay.scan(&from, &to, 1)?.is_empty())
}

/// Where the sagas of the definition after this one begin.
pub(crate) fn next_definition(definition: u64) -> Key {
    match definition.checked_add(1) {
        Some(next) => keys::saga_phase(next, 0, 0, 0),
        None => keys::space(Tag::SagaPhase).1,
    }
}

/// What is wrong with a saga; `None`: it has ended, or something will move it.
pub(crate) fn look(txn: &mut Txn<'_>, saga: &Instance, is_swept: bool) -> Result<Option<Stall>, Fault> {
    let is_over = |due: u64, now: u64| due != 0 && due.saturating_add(limits::SAGA_STALLED_AFTER_MS) < now;
    if matches!(saga.phase()?, SagaPhase::Completed | SagaPhase::Compensated) {
        return Ok(None);
    }
    // The timers of a frozen saga wait, and after a thaw they need time to catch up.
    let has_just_thawed = txn
        .header
        .freeze
        .is_some_and(|freeze| freeze.thawed_ms != 0 && !is_over(freeze.thawed_ms, txn.header.cluster_ms));
    if has_just_thawed || freeze::is_saga_frozen(txn, saga)? {
        return Ok(None);
    }
    let needs_person = saga.record.open.iter().any(|open| open.stuck);
    if is_over(saga.record.deadline_ms, txn.header.cluster_ms) && !needs_person {
        return Ok(Some(Stall { open: None, reason: StallReason::Deadline }));
    }
    if saga.record.open.is_empty() && saga.record.checks().is_empty() {
        return Ok(Some(Stall { open: None, reason: StallReason::Idle }));
    }
    for open in saga.record.open.iter().filter(|open| !open.stuck) {
        let has_timer_left =
            is_over(open.wait_until_ms, txn.header.cluster_ms) || is_over(open.until_lease_ms, txn.header.lease_ms);
        let reason = if has_timer_left {
            StallReason::StepTime
        } else if awaits_nothing(txn, saga, open, is_swept)? {
            StallReason::Message
        } else {
            continue;
        };
        return Ok(Some(Stall { open: Some(*open), reason }));
    }
    Ok(None)
}

/// Whether a step has lost its message, or never got one.
fn awaits_nothing(txn: &mut Txn<'_>, saga: &Instance, open: &OpenStep, is_swept: bool) -> Result<bool, Fault> {
    let Some(place) = &open.message else {
        let awaits = match saga.step(open.step)?.kind() {
            StepKind::Signal => !open.undo,
            StepKind::Pause | StepKind::PauseUntil => open.wait_until_ms != 0,
            StepKind::Queue | StepKind::Each | StepKind::Immediate => false,
        };
        return Ok(!awaits && !saga.record.key.shadow);
    };
    Ok(is_swept && matches!(message::look(txn, place)?, Found::Purged { .. }))
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::command::{
        Commit, InitCluster, PutSaga, RetryStep, ReviewSagas, SagaChange, SagaDefinition, SagaStep, SagaVerb, StartSaga,
    };
    use crate::refs::SagaKey;
    use crate::reply::Answered;
    use crate::saga::instance::SagaRecord;
    use crate::saga::review_stalled::SagasReviewed;
    use crate::{
        Answer, Command, Entry, LogPosition, MemView, Query, Reply, Request, Timestamp, Write, WriteSet, answer, apply,
    };

    /// The state after a command at this time, in a term of its own: so its clock may leap.
    fn then(view: &MemView, term: u64, ms: u64, command: Command) -> MemView {
        let entry = Entry::new(Timestamp(ms), vec![Request::anonymous(command)]);
        let outcome = apply(view, LogPosition { term, index: term }, &entry).unwrap();
        assert_eq!(outcome.replies.iter().filter(|reply| reply.is_err()).count(), 0, "{:?}", outcome.replies);
        let mut view = view.clone();
        view.commit(&outcome.writes);
        view
    }

    fn found(view: &MemView) -> Vec<(String, String, StallReason)> {
        let (mut from, mut found) = (Bytes::new(), Vec::new());
        loop {
            let Answer::StalledSagas(part) = answer(view, &Query::StalledSagas { from, limit: 1 }).unwrap() else {
                panic!("expected stalled sagas");
            };
            found.extend(part.stalled.into_iter().map(|stalled| (stalled.saga.id, stalled.step, stalled.reason)));
            if part.next.is_empty() {
                return found;
            }
            from = part.next;
        }
    }

    /// Puts both sagas on the list of those that need a person, if they stand still. Returns how many do.
    fn review(view: &MemView, term: u64, ms: u64) -> (MemView, u32) {
        let sagas = ["o-1", "o-2"].map(order).to_vec();
        let entry = Entry::new(Timestamp(ms), vec![Request::anonymous(Command::ReviewSagas(ReviewSagas { sagas }))]);
        let outcome = apply(view, LogPosition { term, index: term }, &entry).unwrap();
        let Some(Ok(Reply { answered: Some(Answered::SagasReviewed(SagasReviewed { sagas })), .. })) =
            outcome.replies.first()
        else {
            panic!("expected an answer, but got {:?}", outcome.replies);
        };
        let mut view = view.clone();
        view.commit(&outcome.writes);
        (view, *sagas)
    }

    fn order(id: &str) -> SagaKey {
        SagaKey { namespace: "shop".into(), definition: "order".into(), id: id.into(), shadow: false }
    }

    /// The phase of a saga, and how many of its steps need a person.
    fn phase(view: &MemView, id: &str) -> (SagaPhase, usize) {
        let query = Query::Saga { saga: order(id), with_payloads: false };
        let Answer::Saga(Some(info)) = answer(view, &query).unwrap() else { panic!("expected a saga") };
        (info.phase, usize::try_from(info.stuck).unwrap())
    }

    /// Two sagas, each of which waits for a worker.
    fn two_orders() -> MemView {
        let pay = SagaStep { name: "pay".into(), queue: "payment".into(), ..SagaStep::default() };
        let definition = SagaDefinition {
            name: "order".into(),
            steps: vec![pay],
            deadline_ms: 900_000,
            ..SagaDefinition::default()
        };
        let put = PutSaga { namespace: "shop".into(), definition: Some(definition) };
        let start = |id| SagaChange { saga: Some(order(id)), verb: Some(SagaVerb::Start(StartSaga::default())) };
        let starts = Commit { saga: vec![start("o-1"), start("o-2")], atomic: true, ..Commit::default() };
        let view = then(
            &MemView::new(),
            1,
            1_000,
            Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 }),
        );
        then(&then(&view, 2, 2_000, Command::PutSaga(put)), 3, 3_000, Command::Commit(starts))
    }

    #[test]
    fn a_saga_that_waits_for_a_worker_is_not_stalled() {
        assert_eq!(found(&two_orders()), []);
        assert_eq!(review(&two_orders(), 4, 4_000).1, 0);
    }

    #[test]
    fn a_deadline_that_never_fired_is_found() {
        let again = || Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 });
        let (due, patience) = (903_000, limits::SAGA_STALLED_AFTER_MS);
        assert_eq!(found(&then(&two_orders(), 4, due + patience, again())), []);
        let late = found(&then(&two_orders(), 4, due + patience + 1, again()));
        let expected = ["o-1", "o-2"].map(|id| (id.to_owned(), String::new(), StallReason::Deadline));
        assert_eq!(late, expected);
        let (view, stalled) = review(&two_orders(), 4, due + patience + 1);
        assert_eq!((stalled, phase(&view, "o-1"), found(&view)), (2, (SagaPhase::Running, 1), vec![]));
    }

    #[test]
    fn a_lost_message_and_a_saga_without_steps_are_found() {
        let mut view = two_orders();
        let (from, to) = keys::space(Tag::FreshMessage);
        let mut writes = WriteSet::new();
        writes.push(Write::DeleteRange { from: from.into(), to: to.into() });
        let key = Bytes::from(keys::saga(1));
        let record = view.range(&key, &keys::after(&key)).next().map(|(_, value)| value.clone()).unwrap();
        let idle = SagaRecord { open: Vec::new(), ..SagaRecord::decode(record).unwrap() };
        writes.push(Write::Put { key, value: idle.encode_to_vec().into() });
        view.commit(&writes);
        let expected = [("o-1", "", StallReason::Idle), ("o-2", "pay", StallReason::Message)]
            .map(|(id, step, reason)| (id.to_owned(), step.to_owned(), reason));
        assert_eq!(found(&view), expected);
        let (view, stalled) = review(&view, 4, 4_000);
        assert_eq!((stalled, found(&view)), (2, vec![]));
        assert_eq!((phase(&view, "o-1"), phase(&view, "o-2")), ((SagaPhase::Running, 1), (SagaPhase::Running, 1)));
        // A person sends a step again.
        let retry = SagaVerb::Retry(RetryStep { step: "pay".into(), ..RetryStep::default() });
        let again =
            Commit { saga: vec![SagaChange { saga: Some(order("o-2")), verb: Some(retry) }], ..Commit::default() };
        assert_eq!(phase(&then(&view, 5, 5_000, Command::Commit(again)), "o-2"), (SagaPhase::Running, 0));
    }
}
