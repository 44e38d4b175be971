//! Logs the handlers that may be hung. A worker extends a lease for up to 12 hours, so nothing else would tell of one.

use std::collections::BTreeMap;

use ticketrail_core::query::LeaseInfo;
use ticketrail_core::{Fault, QueueId, Timestamp, limits};

use crate::raft::consensus::AppliedState;

/// Logs a line for each queue and worker with leases that have fallen silent since `before`. Returns the cluster time. Blocks.
pub(crate) fn log(state: &dyn AppliedState, before: Timestamp) -> Result<Timestamp, Fault> {
    let (now, mut after) = (state.clock()?.cluster, None);
    let mut silent: BTreeMap<(QueueId, String), u64> = BTreeMap::new();
    loop {
        let page = state.leases(after, limits::PAGE)?;
        let Some(last) = page.last() else { break };
        after = Some((last.queue, last.sequence));
        for LeaseInfo { queue, worker, .. } in page.into_iter().filter(|it| it.is_silent(now) && !it.is_silent(before))
        {
            *silent.entry((queue, worker)).or_default() += 1;
        }
    }
    for ((queue, worker), leases) in silent {
        let Some(queue) = state.queue_by_id(queue)?.map(|queue| queue.name) else { continue };
        tracing::warn!(
            namespace = queue.namespace,
            queue = queue.name,
            worker,
            leases,
            "a handler has reported no progress for 15 minutes, and may be hung; see its messages with `rail msg peek --state leased`"
        );
    }
    Ok(now)
}
