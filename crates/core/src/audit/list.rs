//! The audit log as a query shows it.

use crate::audit::record::{AuditRecord, oldest};
use crate::fault::Fault;
use crate::records::decode;
use crate::state::Txn;
use crate::time::Timestamp;
use crate::{keys, limits};

/// Selects records of the audit log. A record must match every given field.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AuditFilter {
    /// This namespace; empty: any, and changes of the cluster.
    pub namespace: String,
    /// This identity, or this IP address; empty: any.
    pub who: String,
    /// An action with this text in its name, such as `purge`; empty: any.
    pub action: String,
    /// This queue, topic, schedule, dependency, singleton, member, definition of sagas, or id of a saga; empty: any. A name may have
    /// its namespace in front, as in `default/orders`.
    pub target: String,
    /// At or after this cluster time.
    pub since: Timestamp,
}

/// A page of the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AuditPage {
    /// The records, the newest first.
    pub records: Vec<AuditRecord>,
    /// Where the next page goes on; 0: this is the last one. A page looks at a part of the log only, so it may be empty although
    /// there is a next one.
    pub next: u64,
}

impl AuditFilter {
    fn admits(&self, record: &AuditRecord) -> bool {
        let is = |asked: &str, known: [&str; 2]| asked.is_empty() || known.contains(&asked);
        let is_whole_name = self.target.split_once('/') == Some((record.namespace.as_str(), record.target.as_str()));
        (self.namespace.is_empty() || self.namespace == record.namespace)
            && is(&self.who, [&record.identity, &record.address])
            && record.action.contains(&self.action)
            && (is_whole_name || is(&self.target, [&record.target, &record.saga_id]))
    }
}

/// The records that pass a filter, from the one before `before` on; 0: from the newest on.
pub(crate) fn list(txn: &Txn<'_>, filter: &AuditFilter, before: u64, limit: usize) -> Result<AuditPage, Fault> {
    let last = txn.header.last_audit;
    let newest = before.checked_sub(1).map_or(last, |before| before.min(last));
    // No dead key is among them: they are older than the oldest one.
    let (from, to) = (keys::audit(newest), keys::after(&keys::audit(oldest(last))));
    let limit = limit.min(limits::PAGE);
    let (mut page, mut bytes) = (AuditPage::default(), 0usize);
    let found = txn.overlay.scan(&from, &to, limits::SCAN_KEYS)?;
    let is_all = found.len() < limits::SCAN_KEYS;
    for (key, value) in found {
        let number = u64::MAX.saturating_sub(keys::last_number(&key)?);
        let size = value.len();
        let record: AuditRecord = decode("a record of the audit log", &key, value)?;
        if record.at_ms < filter.since.0 {
            page.next = 0;
            return Ok(page);
        }
        if filter.admits(&record) {
            bytes = bytes.saturating_add(size);
            if page.records.len() >= limit || (bytes > limits::ANSWER_BYTES && !page.records.is_empty()) {
                return Ok(page);
            }
            page.records.push(record);
        }
        page.next = number;
    }
    if is_all {
        page.next = 0;
    }
    Ok(page)
}
