//! Keeps proposals out of the entries that openraft reads ahead of the state machine.
//!
//! openraft holds a thousand committed entries or more in memory, whatever their size. On a replica that applies slowly, that could be
//! gigabytes. So it gets entries whose proposals are empty, and the state machine reads the whole ones when their turn comes. The log
//! keeps them until then, since only applied entries are purged.

use std::collections::VecDeque;
use std::io;

use bytes::Bytes;
use openraft::EntryPayload;

use super::log::{LogStorage, READ_BYTES};
use super::types::{Entry, Proposal};

/// Empties the proposal of `entry`, if it has one.
pub(super) fn without_proposal(mut entry: Entry) -> Entry {
    if let EntryPayload::Normal(proposal) = &mut entry.payload {
        *proposal = Proposal(Bytes::new());
    }
    entry
}

/// Reads the proposals of a range of committed entries, a few megabytes at a time.
pub(super) struct Proposals {
    log: LogStorage,
    /// The index after the range.
    end: u64,
    read: VecDeque<Entry>,
}

impl Proposals {
    pub(super) fn new(log: LogStorage, end: u64) -> Self {
        Self { log, end, read: VecDeque::new() }
    }

    /// Undoes [`without_proposal`]. Entries must come in the order of the log.
    pub(super) async fn restore(&mut self, entry: Entry) -> io::Result<Entry> {
        if !matches!(&entry.payload, EntryPayload::Normal(proposal) if proposal.0.is_empty()) {
            return Ok(entry);
        }
        let id = entry.log_id;
        while self.read.pop_front_if(|read| read.log_id.index < id.index).is_some() {}
        if self.read.is_empty() {
            self.read = self.log.read(id.index..self.end, READ_BYTES).await?.into();
        }
        let whole = self.read.pop_front().filter(|read| read.log_id == id);
        whole.ok_or_else(|| io::Error::other(format!("expected the committed entry {id} in the log, but it is gone")))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::TryStreamExt as _;
    use openraft::RaftLogReader;
    use ticketrail_core::GroupId;
    use ticketrail_storage::log::{LeaderId, LogId, LogRecord, Payload, RaftLog as _};
    use ticketrail_storage::mem::MemLog;

    use super::super::codec::entry_to_store;
    use super::super::runtime::Production;
    use super::super::types::Types;
    use super::*;

    /// Every third entry is blank. Two of the others fit into a read.
    fn records() -> Vec<LogRecord> {
        let record = |index: u8| LogRecord {
            id: LogId { leader: LeaderId { term: 1, node: 1 }, index: index.into() },
            payload: if index.is_multiple_of(3) {
                Payload::Blank
            } else {
                Payload::Normal(vec![index; READ_BYTES / 2].into())
            },
        };
        (1..=10).map(record).collect()
    }

    /// A log of these records, and what openraft reads ahead of it.
    async fn read_ahead() -> (Arc<MemLog>, Vec<Entry>, Proposals) {
        let store = Arc::new(MemLog::new());
        store.append(GroupId::FIRST, records(), Box::new(|_| {}));
        let mut log = LogStorage::new(store.clone(), GroupId::FIRST);
        let ahead = RaftLogReader::<Types<Production>>::entries_stream(&mut log, 1..11).await.try_collect().await;
        (store, ahead.unwrap(), Proposals::new(log, 11))
    }

    #[tokio::test]
    async fn openraft_holds_no_proposal_and_the_state_machine_gets_each() {
        let (_, ahead, mut proposals) = read_ahead().await;
        assert_eq!(ahead.len(), 10);
        for (entry, record) in ahead.into_iter().zip(records()) {
            assert_eq!(entry_to_store(entry.clone()).payload.len(), 0);
            assert!(entry_to_store(proposals.restore(entry).await.unwrap()) == record, "{:?}", record.id);
            assert!(proposals.read.len() <= 3);
        }
    }

    #[tokio::test]
    async fn an_entry_that_is_gone_is_not_replaced_by_the_next() {
        let (store, mut ahead, mut proposals) = read_ahead().await;
        store.purge(GroupId::FIRST, records()[0].id).unwrap();
        let error = proposals.restore(ahead.remove(0)).await.unwrap_err();
        assert!(error.to_string().contains("it is gone"), "{error}");
    }
}
