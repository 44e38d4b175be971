//! Applies the entries of a log step by step.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use ticketrail_core::command::QueueRef;
use ticketrail_core::query::LeaseInfo;
use ticketrail_core::{
    Answer, Command, Entry, GroupId, LogPosition, MemView, Outcome, Query, QueueId, View, answer, apply,
};
use ticketrail_storage::log::{Payload, RaftLog};

/// How many bytes of entries are read at once.
const CHUNK: usize = 4 << 20;

/// One entry that was applied again.
#[derive(Debug)]
pub struct Step<'a> {
    /// Its position.
    pub at: LogPosition,
    /// Its bytes in the log.
    pub bytes: &'a Bytes,
    /// The decoded entry.
    pub entry: &'a Entry,
    /// The result of applying it.
    pub outcome: &'a Outcome,
    /// The relevant state before it.
    pub before: &'a Before,
    /// The state after it.
    pub view: &'a MemView,
}

/// The leases and queues that an entry may end, as they were before it.
#[derive(Debug, Default)]
pub struct Before {
    /// The leases that the entry names as expired, by queue and sequence number.
    pub leases: BTreeMap<(u64, u64), LeaseInfo>,
    /// The ids of the queues that it deletes.
    pub removed: BTreeMap<QueueRef, u64>,
}

impl Before {
    /// Reads them from the state before `entry` is applied.
    pub fn of(view: &dyn View, entry: &Entry) -> anyhow::Result<Self> {
        let mut before = Self::default();
        for request in &entry.requests {
            if let Some(Command::Expire(expire)) = &request.command {
                for named in &expire.leases {
                    // If a queue was deleted, its leases stay in the state until they are swept.
                    if answer(view, &Query::QueueById(QueueId(named.queue)))? == Answer::Queue(None) {
                        continue;
                    }
                    let place = (named.queue, named.sequence);
                    let after = Some((QueueId(named.queue), named.sequence.saturating_sub(1)));
                    let Answer::Leases(found) = answer(view, &Query::Leases { after, limit: 1 })? else {
                        bail!("expected leases");
                    };
                    let found = found.into_iter().find(|lease| (lease.queue.0, lease.sequence) == place);
                    before.leases.extend(found.map(|lease| (place, lease)));
                }
            }
            if let Some(Command::DeleteQueue(delete)) = &request.command
                && let Some(name) = &delete.queue
                && let Answer::Queue(Some(queue)) = answer(view, &Query::Queue(name.clone()))?
            {
                before.removed.insert(name.clone(), queue.id.0);
            }
        }
        Ok(before)
    }
}

/// The size of the replayed part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Walked {
    /// Entries applied.
    pub entries: u64,
    /// Requests in them.
    pub requests: u64,
}

/// Applies the entries from `next` to `last` to `view`, and calls `look` for each.
pub fn walk(
    view: &mut MemView,
    log: &impl RaftLog,
    mut next: u64,
    last: u64,
    mut look: impl FnMut(Step<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<Walked> {
    let mut walked = Walked::default();
    while next <= last {
        let records = log.read(GroupId::FIRST, next..last + 1, CHUNK)?;
        ensure!(!records.is_empty(), "expected entry {next} in the log, but it ends there");
        for record in records {
            ensure!(record.id.index == next, "expected entry {next} in the log, but got {:?}", record.id);
            next = record.id.index + 1;
            let Payload::Normal(bytes) = record.payload else { continue };
            let entry = Entry::from_bytes(bytes.clone())?;
            let at = LogPosition { term: record.id.leader.term, index: record.id.index };
            let before = Before::of(view, &entry)?;
            let outcome = apply(view, at, &entry).with_context(|| format!("apply entry {at:?}"))?;
            view.commit(&outcome.writes);
            walked.entries += 1;
            walked.requests += entry.requests.len() as u64;
            look(Step { at, bytes: &bytes, entry: &entry, outcome: &outcome, before: &before, view })?;
        }
    }
    Ok(walked)
}

/// Returns an error if the first entries of the log are missing.
pub fn ensure_whole(log: &impl RaftLog) -> anyhow::Result<()> {
    let held = log.state(GroupId::FIRST);
    ensure!(held.purged.is_none(), "expected a whole log, but it is purged up to {:?}", held.purged);
    Ok(())
}
