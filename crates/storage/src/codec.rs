//! Records on disk, as protobuf. In RocksDB, one byte for the format comes first. These numbers must never change.

use bytes::Bytes;
use prost::Message;

use crate::log::{LeaderId, LogId, LogRecord, Payload, StateChecksum, Vote};
use crate::state::Applied;

const FORMAT: u8 = 1;

const BLANK: u32 = 1;
const NORMAL: u32 = 2;
const MEMBERSHIP: u32 = 3;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredRecord {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    node: u64,
    #[prost(uint32, tag = "3")]
    kind: u32,
    #[prost(bytes = "bytes", tag = "4")]
    payload: Bytes,
    /// The content bytes of all entries ever appended, up to and including this one. The size of a log is the difference of
    /// two such totals.
    #[prost(uint64, tag = "5")]
    total: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct StoredLogId {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    node: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct StoredVote {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    node: u64,
    #[prost(bool, tag = "3")]
    committed: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct StoredPurged {
    #[prost(message, required, tag = "1")]
    pub(crate) last: StoredLogId,
    /// The content bytes of all entries ever appended, up to and including the last purged one.
    #[prost(uint64, tag = "2")]
    pub(crate) total: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct StoredChecksum {
    #[prost(message, required, tag = "1")]
    at: StoredLogId,
    #[prost(fixed64, tag = "2")]
    value: u64,
}

#[derive(Clone, PartialEq, Message)]
struct StoredApplied {
    #[prost(message, optional, tag = "1")]
    last: Option<StoredLogId>,
    #[prost(bytes = "bytes", tag = "2")]
    membership: Bytes,
}

impl From<LogId> for StoredLogId {
    fn from(id: LogId) -> Self {
        StoredLogId { term: id.leader.term, node: id.leader.node, index: id.index }
    }
}

impl From<StoredLogId> for LogId {
    fn from(id: StoredLogId) -> Self {
        LogId { leader: LeaderId { term: id.term, node: id.node }, index: id.index }
    }
}

impl From<StateChecksum> for StoredChecksum {
    fn from(checksum: StateChecksum) -> Self {
        StoredChecksum { at: checksum.at.into(), value: checksum.value }
    }
}

impl From<StoredChecksum> for StateChecksum {
    fn from(checksum: StoredChecksum) -> Self {
        StateChecksum::new(checksum.at.into(), checksum.value)
    }
}

fn encode(message: &impl Message) -> Vec<u8> {
    let mut buffer = Vec::with_capacity(1 + message.encoded_len());
    buffer.push(FORMAT);
    // This cannot fail, because the buffer grows as needed.
    message.encode_raw(&mut buffer);
    buffer
}

pub(crate) fn decode<M: Message + Default>(what: &str, bytes: impl Into<Bytes>) -> Result<M, String> {
    let mut bytes: Bytes = bytes.into();
    match bytes.first() {
        Some(&FORMAT) => {}
        Some(format) => return Err(format!("{what} has format {format}, and this program knows {FORMAT}")),
        None => return Err(format!("{what} is empty")),
    }
    let body = bytes.split_off(1);
    M::decode(body).map_err(|error| format!("{what} makes no sense: {error}"))
}

/// The entry of the state machine in a record of a RocksDB, if it holds one.
#[cfg(feature = "rocksdb")]
pub(crate) fn entry_in(record: Box<[u8]>) -> Result<Option<Bytes>, String> {
    let record: StoredRecord = decode("an entry", record)?;
    Ok((record.kind == NORMAL).then_some(record.payload))
}

/// Such a record with its entry changed. The new entry must be as long as the old one, or the totals are wrong.
#[cfg(feature = "rocksdb")]
pub(crate) fn change_entry_in(record: Box<[u8]>, change: fn(Bytes) -> Bytes) -> Result<Box<[u8]>, String> {
    let mut record: StoredRecord = decode("an entry", record)?;
    if record.kind == NORMAL {
        record.payload = change(record.payload);
    }
    Ok(encode(&record).into())
}

impl StoredRecord {
    pub(crate) fn of(record: &LogRecord, total: u64) -> StoredRecord {
        let (kind, payload) = match &record.payload {
            Payload::Blank => (BLANK, Bytes::new()),
            Payload::Normal(bytes) => (NORMAL, bytes.clone()),
            Payload::Membership(bytes) => (MEMBERSHIP, bytes.clone()),
        };
        StoredRecord { term: record.id.leader.term, node: record.id.leader.node, kind, payload, total }
    }

    /// The record as the one at `index`, and the total up to and including it.
    pub(crate) fn at(self, index: u64) -> Result<(LogRecord, u64), String> {
        let payload = match self.kind {
            BLANK => Payload::Blank,
            NORMAL => Payload::Normal(self.payload),
            MEMBERSHIP => Payload::Membership(self.payload),
            kind => return Err(format!("entry {index} is of the unknown kind {kind}")),
        };
        let leader = LeaderId { term: self.term, node: self.node };
        Ok((LogRecord { id: LogId { leader, index }, payload }, self.total))
    }
}

impl From<Vote> for StoredVote {
    fn from(vote: Vote) -> Self {
        StoredVote { term: vote.leader.term, node: vote.leader.node, committed: vote.committed }
    }
}

impl From<StoredVote> for Vote {
    fn from(vote: StoredVote) -> Self {
        Vote { leader: LeaderId { term: vote.term, node: vote.node }, committed: vote.committed }
    }
}

pub(crate) fn encode_applied(applied: &Applied) -> Vec<u8> {
    encode(&StoredApplied { last: applied.last.map(StoredLogId::from), membership: applied.membership.clone() })
}

pub(crate) fn decode_applied(bytes: &[u8]) -> Result<Applied, String> {
    let stored: StoredApplied = decode("the applied position", bytes.to_vec())?;
    Ok(Applied { last: stored.last.map(LogId::from), membership: stored.membership })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(term: u64, index: u64) -> LogId {
        LogId { leader: LeaderId { term, node: 3 }, index }
    }

    fn encode_record(record: &LogRecord, total: u64) -> Vec<u8> {
        encode(&StoredRecord::of(record, total))
    }

    fn decode_record(index: u64, bytes: Vec<u8>) -> Result<(LogRecord, u64), String> {
        decode::<StoredRecord>("an entry", bytes)?.at(index)
    }

    #[test]
    fn records_keep_their_bytes_for_ever() {
        let record = LogRecord { id: id(300, 9), payload: Payload::Normal(Bytes::from_static(b"hi")) };
        let bytes = encode_record(&record, 1000);
        assert_eq!(bytes, [1, 8, 0xac, 2, 16, 3, 24, 2, 34, 2, b'h', b'i', 40, 0xe8, 7]);
        assert_eq!(decode_record(9, bytes), Ok((record, 1000)));
        for payload in [Payload::Blank, Payload::Membership(Bytes::from_static(b"m"))] {
            let record = LogRecord { id: id(1, 0), payload };
            assert_eq!(decode_record(0, encode_record(&record, 0)), Ok((record, 0)));
        }
    }

    #[test]
    fn applied_positions() {
        let applied = Applied { last: Some(id(2, 2)), membership: Bytes::from_static(b"abc") };
        assert_eq!(decode_applied(&encode_applied(&applied)), Ok(applied));
        assert_eq!(decode_applied(&encode_applied(&Applied::default())), Ok(Applied::default()));
    }

    #[test]
    fn other_formats_are_refused() {
        let mut bytes = encode_applied(&Applied::default());
        bytes[0] = 2;
        assert!(decode_applied(&bytes).unwrap_err().contains("format 2"));
        assert!(decode_applied(&[]).unwrap_err().contains("empty"));
        assert!(decode_record(5, vec![1, 24, 9]).unwrap_err().contains("kind 9"));
    }
}
