//! The running clocks of a saga that moves. Ticks pass over the timers of a [frozen](crate::queue::freeze) saga, and no resume brings
//! them back if it leaves its last frozen queue by a migration.

use super::Versions;
use crate::fault::Fault;
use crate::queue::freeze;
use crate::saga::clock::{self, is_due};
use crate::saga::instance::{Instance, OpenStep};
use crate::state::Txn;

/// Notes the length of each running window that the target changes. A resume starts it again.
pub(super) fn keep_windows(saga: &mut Instance, versions: &Versions) -> Result<(), Fault> {
    let changed = versions.changed(|old, new| old.window_ms != new.window_ms);
    let is_changed = |open: &&OpenStep| changed.has(open.step) && !open.undo && open.until_lease_ms != 0;
    for at in Vec::from_iter(saga.record.open.iter().filter(is_changed).map(OpenStep::at)) {
        let window_ms = saga.full_time(at, false)?.unwrap_or_default();
        saga.record.open_mut(at).into_iter().for_each(|open| open.kept_window_ms = window_ms);
    }
    Ok(())
}

/// If the saga is about to leave its last frozen queue, gives its open steps their full time, as a resume would, and returns true.
pub(super) fn thaw(txn: &mut Txn<'_>, saga: &mut Instance, versions: &Versions) -> Result<bool, Fault> {
    if !freeze::is_saga_frozen(txn, saga)? || freeze::is_frozen_in(txn, saga, &versions.target.definition)? {
        return Ok(false);
    }
    for mut open in saga.record.open.clone().into_iter().filter(|open| open.until_lease_ms != 0) {
        clock::drop_timers(txn, saga.number, &open);
        let time_ms = saga.full_time(open.at(), open.undo)?.unwrap_or_default();
        open.until_lease_ms = open.until_lease_ms.max(txn.header.lease_ms.saturating_add(time_ms));
        clock::set_limit(txn, saga.number, &open);
        saga.record.open_mut(open.at()).into_iter().for_each(|stored| *stored = open);
    }
    Ok(true)
}

/// Lets the next tick find the overdue timers of a saga that has moved.
pub(super) fn revisit_overdue(txn: &mut Txn<'_>, saga: &Instance) -> Result<(), Fault> {
    let (cluster_ms, lease_ms) = (txn.header.cluster_ms, txn.header.lease_ms);
    let is_overdue = |open: &OpenStep| is_due(open.wait_until_ms, cluster_ms) || is_due(open.until_lease_ms, lease_ms);
    let has_overdue = is_due(saga.record.deadline_ms, cluster_ms) || saga.record.open.iter().any(is_overdue);
    if has_overdue && !freeze::is_saga_frozen(txn, saga)? {
        freeze::revisit_timers(txn);
    }
    Ok(())
}
