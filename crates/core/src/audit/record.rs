//! The records of the audit log. Each new one deletes the oldest of its class, so the log costs the same however long it runs.

use crate::audit::{AuditClass, AuditNote, NotedChange};
use crate::command::Command;
use crate::fault::{Error, Fault};
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::reply::Answered;
use crate::saga::cancel::SagaCancelled;
use crate::saga::change::SagaOutcome;
use crate::saga::complete::StepCompleted;
use crate::state::Txn;
use crate::state::header::Header;

/// A change, as the audit log keeps it.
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
pub(crate) fn audit_key(class: AuditClass, number: u64) -> Key {
    let start = match class {
        AuditClass::Operator => Builder::new(Tag::Audit),
        AuditClass::Intervention => Builder::new(Tag::Audit).byte(1),
        AuditClass::Answer => Builder::new(Tag::Audit).byte(2),
    };
    start.number(u64::MAX.saturating_sub(number)).0
}

/// The number of the newest record of a class.
pub(crate) fn newest(header: &Header, class: AuditClass) -> u64 {
    match class {
        AuditClass::Operator => header.last_audit,
        AuditClass::Intervention => header.last_audit_intervention,
        AuditClass::Answer => header.last_audit_answer,
    }
}

/// The number of the oldest record that is kept.
pub(crate) fn oldest(last: u64) -> u64 {
    last.saturating_sub(limits::AUDIT_RECORDS).saturating_add(1)
}

/// Keeps an operator's changes in a request that was not refused. What had no effect is left out: programs create their topics and
/// subscriptions again whenever they start.
pub(crate) fn keep(
    txn: &mut Txn<'_>,
    ordinal: u32,
    note: &AuditNote,
    command: &Command,
    answered: &Answered,
) -> Result<(), Error> {
    note.check()?;
    // The comparison reads the store, and changes of sagas do not need it.
    let has_effect = note.changes.iter().any(|change| change.part.is_none())
        && (matches!(command, Command::RecordChange(_) | Command::AddRaftGroup(_)) || txn.has_changed()?);
    let messages = if let Answered::QueueDeleted(removed) | Answered::QueuePurged(removed) = answered {
        Some(removed.count)
    } else {
        None
    };
    for change in note.changes.iter().filter(|change| change.class() == AuditClass::Operator) {
        if change.part.map_or(has_effect, |part| has_changed_saga(answered, part)) {
            let record = record_of(txn, ordinal, note, change, messages);
            if !(matches!(command, Command::MigrateSaga(_)) && continues_newest(txn, &record)?) {
                add(txn, change.class(), &record);
            }
        }
    }
    Ok(())
}

/// Whether the newest record of an operator is recent, and says the same.
fn continues_newest(txn: &Txn<'_>, record: &AuditRecord) -> Result<bool, Fault> {
    let key = keys::audit(AuditClass::Operator, txn.header.last_audit);
    Ok(txn.record::<AuditRecord>("a record of the audit log", &key)?.is_some_and(|newest| {
        record.at_ms.saturating_sub(newest.at_ms) < limits::AUDIT_MIGRATION_MS
            && *record == AuditRecord { index: record.index, ordinal: record.ordinal, at_ms: record.at_ms, ..newest }
    }))
}

/// The same for routine changes of sagas.
pub(crate) fn keep_routine(txn: &mut Txn<'_>, ordinal: u32, note: &AuditNote, answered: &Answered) {
    for change in note.changes.iter().filter(|change| change.class() != AuditClass::Operator) {
        if change.part.is_some_and(|part| has_changed_saga(answered, part)) {
            add(txn, change.class(), &record_of(txn, ordinal, note, change, None));
        }
    }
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

fn record_of(
    txn: &Txn<'_>,
    ordinal: u32,
    note: &AuditNote,
    change: &NotedChange,
    messages: Option<u64>,
) -> AuditRecord {
    let AuditNote { identity, address, reason, changes: _ } = note.clone();
    let NotedChange { action, namespace, target, saga_id, reason: own, details, part: _, class: _ } = change.clone();
    let reason = if own.is_empty() { reason } else { own };
    let (index, at_ms) = (txn.at.index, txn.header.cluster_ms);
    AuditRecord {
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
    }
}

fn add(txn: &mut Txn<'_>, class: AuditClass, record: &AuditRecord) {
    let number = newest(&txn.header, class).saturating_add(1);
    match class {
        AuditClass::Operator => txn.header.last_audit = number,
        AuditClass::Intervention => txn.header.last_audit_intervention = number,
        AuditClass::Answer => txn.header.last_audit_answer = number,
    }
    txn.put(keys::audit(class, number), record);
    if let Some(old) = oldest(number).checked_sub(1).filter(|old| *old > 0) {
        txn.overlay.delete(keys::audit(class, old));
    }
}
