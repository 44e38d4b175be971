//! Which steps a commit would make ready. The leader puts the receives that wait for them into the commit's own log entry, which halves
//! the entries of a saga. A wrong forecast does no harm: a receive that finds nothing waits again.

use crate::fault::{Error, Fault};
use crate::queue::commit::Commit;
use crate::queue::message::MessageRecord;
use crate::queue::{commit, lease};
use crate::refs::QueueRef;
use crate::state::Txn;
use crate::state::view::View;
use crate::{LeaseToken, LogPosition, keys};

/// The queues that `commit` would change, each with its ready messages afterwards, if it has any. Empty unless it concerns a saga.
pub fn ready_after(view: &dyn View, commit: &Commit) -> Result<Vec<(QueueRef, u64)>, Fault> {
    // A transaction that is never finished, as for a query.
    let txn = &mut Txn::begin(view, LogPosition { term: 0, index: u64::MAX })?;
    if commit.saga.is_empty() && !settles_a_step(txn, commit)? {
        return Ok(Vec::new());
    }
    txn.savepoint();
    match commit::run(txn, commit) {
        Ok(_) => {}
        Err(Error::Rejected(_)) => return Ok(Vec::new()),
        Err(Error::Fault(fault)) => return Err(fault),
    }
    let with_ready = txn.changed_queues().filter(|queue| queue.record.ready > 0);
    Ok(with_ready.map(|queue| (queue.config.name.clone(), queue.record.ready)).collect())
}

fn settles_a_step(txn: &Txn<'_>, commit: &Commit) -> Result<bool, Fault> {
    for part in &commit.settle {
        if let Ok(LeaseToken { queue, sequence, .. }) = LeaseToken::from_bytes(&part.token)
            && let Some(lease) = lease::find(txn, queue, sequence)?.filter(|lease| lease.needs_record)
            && let Some(message) =
                txn.record::<MessageRecord>("a message", &keys::message(lease.place(queue, sequence)?))?
            && message.saga.is_some()
        {
            return Ok(true);
        }
    }
    Ok(false)
}
