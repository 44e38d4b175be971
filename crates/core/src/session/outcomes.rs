//! The outcomes of a session's requests. A repeated request has no second effect and gets its first outcome.

use std::collections::BTreeMap;

use prost::Message;

use crate::empty::Empty;
use crate::entry::RequestId;
use crate::fault::{Error, Fault};
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::queue::cancel::CancelOutcome;
use crate::queue::enqueue::EnqueueOutcome;
use crate::queue::lease;
use crate::queue::receive::{Handle, Received};
use crate::queue::reschedule::RescheduleOutcome;
use crate::queue::settle::SettleOutcome;
use crate::records::decode;
use crate::rejection::{LimitReached, Rejection, RequestIdOld, invalid};
use crate::reply::{Answered, Reply};
use crate::saga::change::SagaOutcome;
use crate::session::{OutcomesRow, is_live, touch};
use crate::state::Txn;
use crate::state::overlay::Overlay;
use crate::state::transaction::Session;
use crate::topic::publish::PublishOutcome;

/// A session's outcomes of one entry.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct OutcomesRecord {
    /// The outcomes, in the order in which they were applied.
    #[prost(message, repeated, tag = "1")]
    pub outcomes: Vec<OutcomeRecord>,
}

/// The outcome of one request.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct OutcomeRecord {
    /// The request's number.
    #[prost(uint64, tag = "1")]
    pub seq: u64,
    /// A hash of its command.
    #[prost(fixed64, tag = "2")]
    pub fingerprint: u64,
    /// The answer.
    #[prost(message, required, tag = "3")]
    pub reply: Reply,
}

pub(crate) fn outcomes_key(session: u64, index: u64) -> Key {
    Builder::new(Tag::SessionOutcomes).number(session).number(index).0
}

/// The first outcome of a repeated request; `None`: the request is new. Changes nothing if the request is rejected.
pub(crate) fn find(txn: &mut Txn<'_>, id: &RequestId) -> Result<Option<Reply>, Error> {
    let is_live = is_live(txn, id.session)?;
    let Some(session) = txn.session(id.session)?.filter(|_| is_live) else {
        return Err(Rejection::SessionExpired(Empty {}).into());
    };
    let seen_below = session.record.seen_below.max(id.seen_below);
    if id.seq == 0 {
        return Err(invalid("request_id.seq", "expected a number from 1, but got 0").into());
    }
    if id.seq < seen_below {
        return Err(Rejection::RequestIdOld(RequestIdOld { seen_below }).into());
    }
    let seen = session.record.rows.iter().filter(|row| row.highest < seen_below);
    let stored_after = seen.fold(session.record.stored, |stored, row| stored.saturating_sub(row.count));
    if let Some(outcome) = stored(txn, id.session, id.seq)?
        && !is_planted(Bug::RepeatRunsAgain)
    {
        let reply = repeat(txn, id, outcome)?;
        touch(txn, id)?;
        return Ok(Some(reply));
    }
    if stored_after >= limits::SESSION_OUTCOMES {
        return Err(Rejection::SessionWindow(LimitReached { limit: limits::SESSION_OUTCOMES }).into());
    }
    Ok(None)
}

/// The stored outcome of a request.
fn stored(txn: &mut Txn<'_>, id: u64, seq: u64) -> Result<Option<OutcomeRecord>, Fault> {
    let Some(session) = txn.session(id)? else { return Ok(None) };
    if session.new_outcomes.seqs.contains(&seq) {
        let outcomes = session.new_outcomes.decode(id)?;
        return Ok(outcomes.into_iter().find(|o| o.seq == seq));
    }
    let rows: Vec<u64> = session
        .record
        .rows
        .iter()
        .filter(|row| (row.lowest..=row.highest).contains(&seq))
        .map(|row| row.index)
        .collect();
    for index in rows {
        let record: Option<OutcomesRecord> = txn.record("a session's outcomes", &keys::outcomes(id, index))?;
        if let Some(outcome) = record.into_iter().flat_map(|r| r.outcomes).find(|o| o.seq == seq) {
            return Ok(Some(outcome));
        }
    }
    Ok(None)
}

/// Answers a repeated request with its first outcome. A repeated receive gets the leases that are still live.
pub(super) fn repeat(txn: &mut Txn<'_>, id: &RequestId, outcome: OutcomeRecord) -> Result<Reply, Error> {
    if outcome.fingerprint != id.fingerprint {
        return Err(Rejection::RequestIdReused(Empty {}).into());
    }
    let mut reply = Reply { replayed: true, ..outcome.reply };
    if let Some(Answered::Received(received)) = reply.answered {
        let mut live = Vec::new();
        for handle in received.handles {
            if let Some(lease) = lease::live(txn, &handle)? {
                live.push(Handle { deadline_ms: lease.deadline_ms, ..handle });
                lease::note_repeat(txn, &handle, lease);
            }
        }
        reply.answered = Some(Answered::Received(live.into()));
    } else if let Some(Answered::SingletonLeased(lease)) = reply.answered {
        reply.answered = Some(Answered::SingletonLeased(lease.repeated(txn)?));
    }
    Ok(reply)
}

/// Notes a request that was carried out, and keeps its outcome if it had an effect.
pub(crate) fn remember(txn: &mut Txn<'_>, id: &RequestId, reply: &mut Reply) -> Result<(), Fault> {
    if txn.session(id.session)?.is_none() {
        // The request has ended its own session.
        return Ok(());
    }
    touch(txn, id)?;
    if reply.answered.as_ref().is_some_and(has_effect) {
        let session = txn.session_mut(id.session)?;
        session.record.stored = session.record.stored.saturating_add(1);
        with_outcome(id, reply, |outcome| session.new_outcomes.push(outcome));
    }
    Ok(())
}

/// Calls `store` with the outcome of a request as it is stored: without messages. A repeat reads the leased ones again, and
/// those that were acked as they were received are delivered only once.
pub(crate) fn with_outcome<T>(id: &RequestId, reply: &mut Reply, store: impl FnOnce(&OutcomeRecord) -> T) -> T {
    let messages = match &mut reply.answered {
        Some(Answered::Received(Received { taken, records, .. })) => (std::mem::take(taken), std::mem::take(records)),
        Some(_) | None => Default::default(),
    };
    let outcome = OutcomeRecord { seq: id.seq, fingerprint: id.fingerprint, reply: std::mem::take(reply) };
    let result = store(&outcome);
    *reply = outcome.reply;
    if let Some(Answered::Received(received)) = &mut reply.answered {
        (received.taken, received.records) = messages;
    }
    result
}

/// A session's outcomes of this entry, encoded one by one as an [`OutcomesRecord`].
#[derive(Debug, Clone, Default)]
pub(crate) struct NewOutcomes {
    seqs: Vec<u64>,
    bytes: Vec<u8>,
}

impl NewOutcomes {
    /// The field of `OutcomesRecord` that holds them.
    const FIELD: u32 = 1;

    fn push(&mut self, outcome: &OutcomeRecord) {
        self.seqs.push(outcome.seq);
        prost::encoding::message::encode(Self::FIELD, outcome, &mut self.bytes);
    }

    fn decode(&self, session: u64) -> Result<Vec<OutcomeRecord>, Fault> {
        let key = keys::session(session);
        let record: OutcomesRecord = decode("outcomes of this entry", &key, self.bytes.clone().into())?;
        Ok(record.outcomes)
    }
}

/// Whether an outcome must be stored. A rejection without effect and an empty receive are not: they may end differently
/// when the request is repeated.
pub(crate) fn has_effect(answered: &Answered) -> bool {
    match answered {
        Answered::Committed(committed) => {
            committed.enqueued.iter().any(|r| matches!(r.outcome, Some(EnqueueOutcome::Enqueued(_))))
                || committed.settled.iter().any(|r| !matches!(r.outcome, Some(SettleOutcome::Rejected(_)) | None))
                || committed.cancelled.iter().any(|r| matches!(r.outcome, Some(CancelOutcome::Cancelled(_))))
                || committed.sagas.iter().any(|r| !matches!(r.outcome, Some(SagaOutcome::Rejected(_)) | None))
                || committed.rescheduled.iter().any(|r| matches!(r.outcome, Some(RescheduleOutcome::Rescheduled(_))))
                || committed.published.iter().any(|r| matches!(r.outcome, Some(PublishOutcome::Published(_))))
        }
        Answered::SagasMigrated(migrated) => migrated.has_moved_any(),
        Answered::Received(received) => !received.handles.is_empty() || !received.taken.is_empty(),
        Answered::Expired(_)
        | Answered::Ticked(_)
        | Answered::Initialized(_)
        | Answered::FormatUsed(_)
        | Answered::SessionOpened(_)
        | Answered::SessionClosed(_)
        | Answered::QueueChanged(_)
        | Answered::QueueDeleted(_)
        | Answered::QueuePurged(_)
        | Answered::KeyRuleDeleted(_)
        | Answered::NamespaceChanged(_)
        | Answered::RedriveStarted(_)
        | Answered::RedriveCancelled(_)
        | Answered::TopicCreated(_)
        | Answered::TopicDeleted(_)
        | Answered::Subscribed(_)
        | Answered::Unsubscribed(_)
        | Answered::ReplayChanged(_)
        | Answered::SagaStored(_)
        | Answered::SagaDeleted(_)
        | Answered::SagasReviewed(_)
        | Answered::EventsTaken(_)
        | Answered::SchedulePut(_)
        | Answered::ScheduleDeleted(_)
        | Answered::SchedulePaused(_)
        | Answered::ScheduleTriggered(_)
        | Answered::SchedulesFired(_)
        | Answered::SingletonLeased(_)
        | Answered::SingletonReleased(_)
        | Answered::DependencyPut(_)
        | Answered::DependencyDeleted(_)
        | Answered::BreakerSet(_)
        | Answered::ChangeRecorded(_) => true,
    }
}

/// Writes the sessions that an entry has touched, and their new outcomes, each once.
pub(crate) fn store(overlay: &mut Overlay<'_>, index: u64, sessions: BTreeMap<u64, Option<Session>>) {
    for (id, session) in sessions {
        let Some(mut session) = session.filter(|s| s.changed) else { continue };
        let NewOutcomes { seqs, bytes } = session.new_outcomes;
        if let (Some(lowest), Some(highest)) = (seqs.iter().min(), seqs.iter().max()) {
            let (lowest, highest, count) = (*lowest, *highest, u64::try_from(seqs.len()).unwrap_or(u64::MAX));
            session.record.rows.push(OutcomesRow { index, lowest, highest, count });
            overlay.put(keys::outcomes(id, index), bytes);
        }
        overlay.put(keys::session(id), session.record.encode_to_vec());
    }
}

/// Whether the outcome of a request is stored or forgotten. Then only `apply` may answer it.
pub(crate) fn seen(txn: &mut Txn<'_>, id: u64, seq: u64) -> Result<bool, Fault> {
    match txn.session(id)? {
        Some(session) if seq >= session.record.seen_below => Ok(stored(txn, id, seq)?.is_some()),
        Some(_) | None => Ok(true),
    }
}
