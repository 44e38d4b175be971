//! Cursors that wait for their queue. Such a cursor has no job, so it costs nothing. The queue lists it, and the request that makes
//! room there, in whichever way, gives it a job again.

use crate::fault::Fault;
use crate::ids::QueueId;
use crate::planted::{Bug, is_planted};
use crate::queue::bounds;
use crate::queue::counters::QueueRecord;
use crate::queue::settings::ConfigRecord;
use crate::state::Txn;
use crate::topic::cursor::{self, CursorRecord};

/// A cursor that waits for a queue.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct WaitingCursor {
    /// Its log.
    #[prost(uint64, tag = "1")]
    pub log: u64,
    /// The size of the copy that needs room; absent: it waits until the queue has thawed.
    #[prost(uint64, optional, tag = "2")]
    pub size: Option<u64>,
    /// The log index of its last copy. The cursor that has waited longest goes first, so those of several topics take turns.
    #[prost(uint64, tag = "3")]
    pub copied_index: u64,
}

impl WaitingCursor {
    /// Whether its wait is over.
    pub(crate) fn may_go_on(&self, config: &ConfigRecord, record: &QueueRecord) -> bool {
        self.size.map_or(!config.frozen, |size| has_room(config, record, size))
    }
}

/// Whether a queue takes a copy. An empty queue takes any: one that is larger than its bound would wait for ever.
pub(crate) fn has_room(config: &ConfigRecord, record: &QueueRecord, size: u64) -> bool {
    record.depth() == 0 || bounds::exceeded_capacity(config, record, size).is_none()
}

/// Lists a cursor with its queue.
pub(crate) fn add(txn: &mut Txn<'_>, queue: QueueId, cursor: WaitingCursor) -> Result<(), Fault> {
    let waiting = &mut txn.queue_mut(queue)?.record.waiting_cursors;
    waiting.push(cursor);
    waiting.sort_by_key(|cursor| cursor.copied_index);
    Ok(())
}

/// Takes a cursor off the list of its queue. Returns whether it was there.
pub(crate) fn remove(txn: &mut Txn<'_>, log: u64, queue: QueueId) -> Result<bool, Fault> {
    let is_listed = txn.existing_queue(queue)?.record.waiting_cursors.iter().any(|cursor| cursor.log == log);
    if is_listed {
        txn.queue_mut(queue)?.record.waiting_cursors.retain(|cursor| cursor.log != log);
    }
    Ok(is_listed)
}

/// Lets a cursor look again, if it waits for its queue.
pub(crate) fn wake(txn: &mut Txn<'_>, log: u64, queue: QueueId) -> Result<(), Fault> {
    if remove(txn, log, queue)? {
        let cursor: CursorRecord = txn.existing("a cursor", &cursor::cursor_key(log, queue))?;
        cursor.go_on_at(txn, log, queue, txn.header.cluster_ms);
    }
    Ok(())
}

/// Wakes the cursors for which the current request has made room.
pub(crate) fn wake_where_room(txn: &mut Txn<'_>) -> Result<(), Fault> {
    let mut woken = Vec::new();
    for queue in txn.changed_queues() {
        if is_planted(Bug::RoomUnheard) && queue.record.depth() == 0 {
            continue;
        }
        let ready = queue.record.waiting_cursors.iter().filter(|it| it.may_go_on(&queue.config, &queue.record));
        woken.extend(ready.map(|cursor| (cursor.log, queue.id)));
    }
    woken.into_iter().try_for_each(|(log, queue)| wake(txn, log, queue))
}
