//! What the frames of a segment hold. The first frame is the [`Index`] of all earlier segments, and each later one is a
//! [`Batch`] of changes. So a start reads the newest segment alone. These numbers must never change.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use prost::{Message, Oneof};

use crate::codec::{StoredChecksum, StoredLogId, StoredPurged, StoredRecord, StoredVote};
use crate::log::{LogId, StateChecksum};

/// The format of the log as a whole. Format 1 was a RocksDB.
pub(super) const FORMAT: u32 = 2;

/// An extent begins after so many bytes. A reader skips at most as many, and the index of 2 GiB has 8,192 extents.
const EXTENT_BYTES: u64 = 256 << 10;

/// The index keeps a group's last checksum from each stretch of so many bytes. A replay holds the writes of one in memory.
const STRETCH_BYTES: u64 = 1 << 20;

/// The changes of one write.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Batch {
    #[prost(message, repeated, tag = "1")]
    pub(super) changes: Vec<Change>,
    /// Set by the writer. Version 0.1.0 neither writes nor reads it.
    #[prost(message, optional, tag = "2")]
    pub(super) written: Option<Written>,
}

/// The newest segment at the moment when a batch was written to it.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Written {
    /// So many bytes were synced.
    #[prost(uint64, tag = "1")]
    pub(super) synced: u64,
    /// Where the frame of the batch begins, in bytes.
    #[prost(uint64, tag = "2")]
    pub(super) offset: u64,
}

/// A change of one group's log.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Change {
    #[prost(uint32, tag = "1")]
    pub(crate) group: u32,
    #[prost(oneof = "Kind", tags = "2, 3, 4, 5, 6, 7")]
    pub(crate) kind: Option<Kind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Kind {
    #[prost(message, tag = "2")]
    Append(Append),
    #[prost(message, tag = "3")]
    Vote(StoredVote),
    #[prost(message, tag = "4")]
    Committed(Committed),
    /// Removes the entries from this index on.
    #[prost(uint64, tag = "5")]
    Truncate(u64),
    #[prost(message, tag = "6")]
    Purge(StoredPurged),
    /// Version 0.1.0 skips it.
    #[prost(message, tag = "7")]
    Checksum(StoredChecksum),
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Append {
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) record: StoredRecord,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Committed {
    #[prost(message, optional, tag = "1")]
    pub(crate) last: Option<StoredLogId>,
}

/// What the files hold, and where.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Index {
    /// It is the first field in every format.
    #[prost(uint32, tag = "1")]
    pub(super) format: u32,
    /// The identity of the log's node.
    #[prost(string, tag = "2")]
    pub(super) owner: String,
    /// The number of the newest segment.
    #[prost(uint64, tag = "3")]
    pub(super) newest: u64,
    /// The length in bytes of each earlier segment.
    #[prost(btree_map = "uint64, uint64", tag = "4")]
    pub(super) closed: BTreeMap<u64, u64>,
    #[prost(btree_map = "uint32, message", tag = "5")]
    pub(super) groups: BTreeMap<u32, GroupIndex>,
}

/// What the files hold of one group.
#[derive(Clone, PartialEq, Message)]
pub(super) struct GroupIndex {
    #[prost(message, optional, tag = "1")]
    pub(super) vote: Option<StoredVote>,
    #[prost(message, optional, tag = "2")]
    pub(super) committed: Option<StoredLogId>,
    #[prost(message, optional, tag = "3")]
    pub(super) purged: Option<StoredPurged>,
    /// All entries, in order. No extent is empty.
    #[prost(message, repeated, tag = "4")]
    pub(super) extents: Vec<Extent>,
    /// Whether removed entries follow the last extent in its file. Then it cannot grow.
    #[prost(bool, tag = "5")]
    truncated: bool,
    /// Checksums of the applied state, in the order of their entries. Version 0.1.0 drops them when it begins a segment.
    #[prost(message, repeated, tag = "6")]
    checksums: Vec<KeptChecksum>,
}

/// A checksum, and where it was written.
#[derive(Clone, Copy, PartialEq, Message)]
struct KeptChecksum {
    #[prost(message, required, tag = "1")]
    checksum: StoredChecksum,
    #[prost(uint64, tag = "2")]
    segment: u64,
    /// The number of the stretch in that segment.
    #[prost(uint64, tag = "3")]
    stretch: u64,
}

/// Entries with `first <= index < end` that follow each other in one segment, from a position on.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Extent {
    #[prost(uint64, tag = "1")]
    pub(super) first: u64,
    #[prost(uint64, tag = "2")]
    pub(super) end: u64,
    #[prost(uint64, tag = "3")]
    pub(super) segment: u64,
    /// Where its first frame begins, in bytes.
    #[prost(uint64, tag = "4")]
    pub(super) offset: u64,
    /// How many changes of that frame come before it.
    #[prost(uint32, tag = "5")]
    pub(super) skip: u32,
}

impl Batch {
    /// Whether a caller waited for its sync.
    pub(super) fn has_entry_or_vote(&self) -> bool {
        self.changes.iter().any(|change| matches!(change.kind, Some(Kind::Append(_) | Kind::Vote(_))))
    }
}

impl Index {
    /// Records a batch that is at `offset` in the newest segment.
    pub(super) fn add(&mut self, batch: &Batch, offset: u64) {
        for (skip, change) in (0..).zip(&batch.changes) {
            let group = self.groups.entry(change.group).or_default();
            match &change.kind {
                Some(Kind::Append(Append { index, .. })) => {
                    group.append(Extent {
                        first: *index,
                        end: index.saturating_add(1),
                        segment: self.newest,
                        offset,
                        skip,
                    });
                }
                Some(Kind::Vote(vote)) => group.vote = Some(*vote),
                Some(Kind::Committed(committed)) => group.committed = committed.last,
                Some(Kind::Truncate(from)) => {
                    group.extents = group.within(0..*from);
                    group.truncated = true;
                }
                Some(Kind::Purge(purged)) => {
                    let first = LogId::from(purged.last).index.saturating_add(1);
                    group.extents = group.within(first..u64::MAX);
                    group.checksums.retain(|kept| kept.index() >= first);
                    group.purged = Some(*purged);
                }
                Some(Kind::Checksum(checksum)) => {
                    group.keep(KeptChecksum {
                        checksum: *checksum,
                        segment: self.newest,
                        stretch: offset / STRETCH_BYTES,
                    });
                }
                None => {}
            }
        }
    }

    /// Forgets the closed segments that hold no entry any more, and returns their numbers.
    pub(super) fn take_unused(&mut self) -> Vec<u64> {
        let extents = self.groups.values().flat_map(|group| &group.extents);
        let used: BTreeSet<u64> = extents.map(|extent| extent.segment).collect();
        self.closed.extract_if(.., |number, _| !used.contains(number)).map(|(number, _)| number).collect()
    }
}

impl GroupIndex {
    fn append(&mut self, entry: Extent) {
        let truncated = std::mem::take(&mut self.truncated);
        match self.extents.last_mut() {
            Some(last) if !truncated && last.segment == entry.segment && entry.offset < last.offset + EXTENT_BYTES => {
                last.end = entry.end;
            }
            Some(_) | None => self.extents.push(entry),
        }
    }

    fn keep(&mut self, new: KeptChecksum) {
        let is_replaced = |old: &mut KeptChecksum| {
            old.index() >= new.index() || (old.segment, old.stretch) == (new.segment, new.stretch)
        };
        while self.checksums.pop_if(is_replaced).is_some() {}
        self.checksums.push(new);
    }

    /// The checksums of the applied state, oldest first.
    pub(super) fn checksums(&self) -> Vec<StateChecksum> {
        self.checksums.iter().map(|kept| kept.checksum.into()).collect()
    }

    /// The extents of the entries in `range`.
    pub(super) fn within(&self, range: Range<u64>) -> Vec<Extent> {
        let from = self.extents.partition_point(|extent| extent.end <= range.start);
        let cut = |extent: &Extent| Extent {
            first: extent.first.max(range.start),
            end: extent.end.min(range.end),
            ..*extent
        };
        self.extents[from..].iter().map(cut).take_while(|extent| extent.first < extent.end).collect()
    }
}

impl KeptChecksum {
    fn index(&self) -> u64 {
        StateChecksum::from(self.checksum).at.index
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{LeaderId, LogRecord, Payload, Vote};

    #[test]
    fn batches_and_indexes_keep_their_bytes_for_ever() {
        let leader = LeaderId { term: 4, node: 2 };
        let id = LogId { leader, index: 8 };
        let record = StoredRecord::of(&LogRecord { id, payload: Payload::Blank }, 7);
        let kinds: [(Kind, &[u8]); 5] = [
            (Kind::Append(Append { index: 9, record }), &[18, 12, 8, 9, 18, 8, 8, 4, 16, 2, 24, 1, 40, 7]),
            (Kind::Vote(Vote { leader, committed: true }.into()), &[26, 6, 8, 4, 16, 2, 24, 1]),
            (Kind::Committed(Committed { last: Some(id.into()) }), &[34, 8, 10, 6, 8, 4, 16, 2, 24, 8]),
            (Kind::Truncate(10), &[40, 10]),
            (Kind::Purge(StoredPurged { last: id.into(), total: 7 }), &[50, 10, 10, 6, 8, 4, 16, 2, 24, 8, 16, 7]),
        ];
        let mut index =
            Index { format: FORMAT, owner: "n".into(), newest: 3, closed: [(2, 99)].into(), ..Index::default() };
        for (kind, bytes) in kinds {
            let batch = Batch { changes: vec![Change { group: 1, kind: Some(kind) }], written: None };
            assert_eq!(batch.encode_to_vec(), [&[10, bytes.len() as u8 + 2, 8, 1], bytes].concat());
            index.add(&batch, 50);
        }
        let expected: [&[u8]; 4] = [
            &[8, 2, 18, 1, b'n', 24, 3, 34, 4, 8, 2, 16, 99, 42, 44, 8, 1, 18, 40],
            &[10, 6, 8, 4, 16, 2, 24, 1, 18, 6, 8, 4, 16, 2, 24, 8],
            &[26, 10, 10, 6, 8, 4, 16, 2, 24, 8, 16, 7],
            &[34, 8, 8, 9, 16, 10, 24, 3, 32, 50, 40, 1],
        ];
        assert_eq!(index.encode_to_vec(), expected.concat());
        let batch = Batch { changes: Vec::new(), written: Some(Written { synced: 40, offset: 50 }) };
        assert_eq!(batch.encode_to_vec(), [18, 4, 8, 40, 16, 50]);
    }

    #[test]
    fn checksums_keep_their_bytes_for_ever() {
        let at = LogId { leader: LeaderId { term: 4, node: 2 }, index: 8 };
        let change = Change { group: 1, kind: Some(Kind::Checksum(StateChecksum::new(at, 9).into())) };
        let checksum = [17, 10, 6, 8, 4, 16, 2, 24, 8, 17, 9, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(change.encode_to_vec(), [&[8, 1, 58][..], &checksum].concat());
        let mut index = Index { newest: 3, ..Index::default() };
        index.add(&Batch { changes: vec![change], written: None }, 5 << 20);
        assert_eq!(index.groups[&1].encode_to_vec(), [&[50, 23, 10][..], &checksum, &[16, 3, 24, 5]].concat());
    }
}
