//! The records of the audit log. Each new one deletes the oldest, so the log costs the same however long it runs.

use crate::audit::{AuditNote, NotedChange};
use crate::command::Command;
use crate::fault::{Error, Fault};
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::reply::Answered;
use crate::saga::cancel::SagaCancelled;
use crate::saga::change::SagaOutcome;
use crate::saga::complete::StepCompleted;
use crate::state::Txn;

/// A change by an operator, as the audit log keeps it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuditRecord {
    /// The index of the log entry with the change.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The number of its request in that entry, from 0.
    #[prost(uint32, tag = "2")]
    pub ordinal: u32,
    /// When it was applied, on cluster time in milliseconds.
    #[prost(uint64, tag = "3")]
    pub at_ms: u64,
    /// The name of the identity that asked for it. Empty: the server has no access file.
    #[prost(string, tag = "4")]
    pub identity: String,
    /// The IP address from which it came. `console`: it came from the console of a node.
    #[prost(string, tag = "5")]
    pub address: String,
    /// Why. Empty: the caller gave no reason.
    #[prost(string, tag = "6")]
    pub reason: String,
    /// What was done, such as `purge queue`.
    #[prost(string, tag = "7")]
    pub action: String,
    /// The namespace. Empty: the change is one of the cluster.
    #[prost(string, tag = "8")]
    pub namespace: String,
    /// What was changed: see [`NotedChange::target`].
    #[prost(string, tag = "9")]
    pub target: String,
    /// The saga's id. Empty: the change is not one of a saga.
    #[prost(string, tag = "10")]
    pub saga_id: String,
    /// Settings and the like.
    #[prost(string, tag = "11")]
    pub details: String,
    /// How many messages were deleted. Absent: the change is not about that.
    #[prost(uint64, optional, tag = "12")]
    pub messages: Option<u64>,
}

/// The key of a record. The newest one comes first, because people look at it first.
pub(crate) fn audit_key(number: u64) -> Key {
    Builder::new(Tag::Audit).number(u64::MAX.saturating_sub(number)).0
}

/// The number of the oldest record that is kept.
pub(crate) fn oldest(last: u64) -> u64 {
    last.saturating_sub(limits::AUDIT_RECORDS).saturating_add(1)
}

/// Keeps the note of a request that was not refused. What had no effect is left out: programs create their topics and
/// subscriptions again whenever they start.
pub(crate) fn keep(
    txn: &mut Txn<'_>,
    ordinal: u32,
    note: &AuditNote,
    command: &Command,
    answered: &Answered,
) -> Result<(), Error> {
    note.check()?;
    let has_effect = matches!(command, Command::RecordChange(_) | Command::AddRaftGroup(_)) || txn.has_changed()?;
    let messages = if let Answered::QueueDeleted(removed) | Answered::QueuePurged(removed) = answered {
        Some(removed.count)
    } else {
        None
    };
    for change in &note.changes {
        if change.part.map_or(has_effect, |part| has_changed_saga(answered, part)) {
            add(txn, ordinal, note, change, messages)?;
        }
    }
    Ok(())
}

/// Whether this part of a commit has changed its saga.
fn has_changed_saga(answered: &Answered, part: u32) -> bool {
    let Answered::Committed(committed) = answered else { return false };
    let result = usize::try_from(part).ok().and_then(|part| committed.sagas.get(part));
    match result.and_then(|result| result.outcome.as_ref()) {
        Some(
            SagaOutcome::Completed(StepCompleted { duplicate })
            | SagaOutcome::Cancelled(SagaCancelled { duplicate, .. }),
        ) => !duplicate,
        Some(SagaOutcome::Started(_) | SagaOutcome::Retried(_)) => true,
        Some(SagaOutcome::Rejected(_)) | None => false,
    }
}

fn add(
    txn: &mut Txn<'_>,
    ordinal: u32,
    note: &AuditNote,
    change: &NotedChange,
    messages: Option<u64>,
) -> Result<(), Fault> {
    let AuditNote { identity, address, reason, changes: _ } = note.clone();
    let NotedChange { action, namespace, target, saga_id, reason: own, details, part: _ } = change.clone();
    let reason = if own.is_empty() { reason } else { own };
    let (index, at_ms) = (txn.at.index, txn.header.cluster_ms);
    let record = AuditRecord {
        index,
        ordinal,
        at_ms,
        identity,
        address,
        reason,
        action,
        namespace,
        target,
        saga_id,
        details,
        messages,
    };
    txn.header.last_audit = txn.header.last_audit.saturating_add(1);
    txn.put(keys::audit(txn.header.last_audit), &record);
    if let Some(old) = oldest(txn.header.last_audit).checked_sub(1).filter(|old| *old > 0) {
        txn.overlay.delete(keys::audit(old));
    }
    Ok(())
}
