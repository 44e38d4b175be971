//! A saga that leaves the last of its [frozen](crate::queue::freeze) queues by a migration. Ticks have passed over its timers, and no
//! resume will bring them back.

use crate::fault::Fault;
use crate::queue::freeze;
use crate::saga::clock;
use crate::saga::definition::SagaDefinition;
use crate::saga::instance::Instance;
use crate::state::Txn;

/// Does for a saga that is about to move what a resume would: its open steps get their full time, and its overdue pauses end. Returns
/// whether its deadline has passed meanwhile.
pub(super) fn restart_clocks(txn: &mut Txn<'_>, saga: &mut Instance, target: &SagaDefinition) -> Result<bool, Fault> {
    if !freeze::is_saga_frozen(txn, saga)? || freeze::is_frozen_in(txn, saga, target)? {
        return Ok(false);
    }
    for mut open in saga.record.open.clone() {
        clock::drop_timers(txn, saga.number, &open);
        if open.wait_until_ms != 0 {
            open.wait_until_ms = open.wait_until_ms.max(txn.header.cluster_ms.saturating_add(1));
            clock::set_wait(txn, saga.number, &open);
        }
        if open.until_lease_ms != 0 {
            let time_ms = saga.full_time(open.at(), open.undo)?.unwrap_or_default();
            open.until_lease_ms = open.until_lease_ms.max(txn.header.lease_ms.saturating_add(time_ms));
            clock::set_limit(txn, saga.number, &open);
        }
        saga.record.open_mut(open.at()).into_iter().for_each(|stored| *stored = open);
    }
    Ok((1..=txn.header.cluster_ms).contains(&saga.record.deadline_ms))
}
