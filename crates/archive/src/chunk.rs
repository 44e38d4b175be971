//! A chunk: consecutive log entries of one Raft group, as one object.
//!
//! ```text
//! "TRCHUNK\n"   8 bytes
//! the format    4 bytes, big-endian
//! a `Chunk`     protobuf; in format 2, compressed with DEFLATE
//! SHA-256       32 bytes, of all that comes before it
//! ```

use std::io::Read as _;

use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::{Error, text};

const MAGIC: &[u8; 8] = b"TRCHUNK\n";
/// The formats that this program knows.
const PLAIN: u32 = 1;
const COMPRESSED: u32 = 2;
/// No archiver writes a chunk that is this large before compression.
const INFLATED_BYTES: u64 = 256 << 20;
const HEAD_BYTES: usize = MAGIC.len() + 4;
const HASH_BYTES: usize = 32;

/// The id of a log entry.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EntryId {
    /// The term of the leader that proposed it.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The Raft id of that leader.
    #[prost(uint64, tag = "2")]
    pub leader_id: u64,
    /// Its index, from 0.
    #[prost(uint64, tag = "3")]
    pub index: u64,
}

impl EntryId {
    /// An id with these fields.
    pub fn new(term: u64, leader_id: u64, index: u64) -> Self {
        Self { term, leader_id, index }
    }
}

impl From<ticketrail_client::LogId> for EntryId {
    fn from(id: ticketrail_client::LogId) -> Self {
        Self::new(id.term, id.leader_id, id.index)
    }
}

impl std::fmt::Display for EntryId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "entry {} of term {}", self.index, self.term)
    }
}

/// The index that follows an entry, or the first one.
pub(crate) fn index_after(id: Option<EntryId>) -> u64 {
    id.map_or(0, |id| id.index.saturating_add(1))
}

/// A log entry.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct Entry {
    /// Its id.
    #[prost(message, required, tag = "1")]
    pub id: EntryId,
    /// What it holds, as a number of the API's `LogEntryKind`.
    #[prost(int32, tag = "2")]
    pub kind: i32,
    /// Its content.
    #[prost(bytes = "bytes", tag = "3")]
    pub data: Bytes,
    /// The checksum of the state after it. The last entry of a chunk has one.
    #[prost(fixed64, optional, tag = "4")]
    pub state_checksum: Option<u64>,
}

/// What a chunk says of itself and of the chain up to it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Header {
    #[prost(string, tag = "1")]
    pub(crate) cluster_id: String,
    #[prost(uint32, tag = "2")]
    pub(crate) group: u32,
    /// Its place in the chain, from 0.
    #[prost(uint64, tag = "3")]
    pub(crate) number: u64,
    /// The SHA-256 of the previous chunk. Empty if this is the first chunk, or if the previous chunk is damaged.
    #[prost(string, tag = "4")]
    pub(crate) previous: String,
    /// The entry after which the next chunk begins. `None`: the next chunk begins with the log's first entry.
    #[prost(message, optional, tag = "5")]
    pub(crate) last: Option<EntryId>,
    /// The CRC-32 of that entry's data, if an archiver has read it.
    #[prost(fixed32, optional, tag = "6")]
    pub(crate) last_crc32: Option<u32>,
    /// All that was acknowledged before this cluster time is in the chain up to here. A gap has the time of the chunk before it.
    #[prost(uint64, tag = "7")]
    pub(crate) until_ms: u64,
    /// Whether it stands for entries up to `last` that were not archived.
    #[prost(bool, tag = "8")]
    pub(crate) is_gap: bool,
    /// The number of the newest gap before it.
    #[prost(uint64, optional, tag = "9")]
    pub(crate) earlier_gap: Option<u64>,
    /// The bytes of all entries in the chain up to here.
    #[prost(uint64, tag = "10")]
    pub(crate) chain_bytes: u64,
    /// The version of the node that gave the entries.
    #[prost(string, tag = "11")]
    pub(crate) version: String,
}

impl Header {
    pub(crate) fn newest_gap(&self) -> Option<u64> {
        if self.is_gap { Some(self.number) } else { self.earlier_gap }
    }
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Chunk {
    #[prost(message, required, tag = "1")]
    pub(crate) header: Header,
    #[prost(message, repeated, tag = "2")]
    pub(crate) entries: Vec<Entry>,
}

impl Chunk {
    /// Its object, and the hash at the end of that.
    pub(crate) fn seal(&self) -> (Bytes, String) {
        seal(PLAIN, &self.encode_to_vec())
    }

    /// The same, but compressed if that makes it smaller.
    pub(crate) fn seal_compressed(&self) -> (Bytes, String) {
        let (plain, mut compressed) = (self.encode_to_vec(), Vec::new());
        match DeflateEncoder::new(plain.as_slice(), Compression::fast()).read_to_end(&mut compressed) {
            Ok(bytes) if bytes < plain.len() => seal(COMPRESSED, &compressed),
            Ok(_) | Err(_) => seal(PLAIN, &plain),
        }
    }

    /// Reads an object that people know as `shown`, and returns its hash too.
    pub(crate) fn unseal(shown: &str, mut bytes: Bytes) -> Result<(Self, String), Error> {
        if bytes.len() < HEAD_BYTES + HASH_BYTES || !bytes.starts_with(MAGIC) {
            return Err(Error::damaged(shown, "it is not a chunk"));
        }
        let hash = base16ct::lower::encode_string(&bytes.split_off(bytes.len() - HASH_BYTES));
        if text::sha256(&bytes) != hash {
            return Err(Error::damaged(shown, "it does not match its checksum"));
        }
        let body = bytes.split_off(HEAD_BYTES);
        let format = bytes.last_chunk().map_or(0, |format| u32::from_be_bytes(*format));
        let body = match format {
            ..=PLAIN => body,
            COMPRESSED => inflate(&body).map_err(|error| Error::damaged(shown, error))?,
            _ => return Err(Error::too_new(shown, COMPRESSED, format)),
        };
        Ok((Self::decode(body).map_err(|error| Error::damaged(shown, error))?, hash))
    }
}

fn seal(format: u32, body: &[u8]) -> (Bytes, String) {
    let mut bytes = Vec::with_capacity(HEAD_BYTES + body.len() + HASH_BYTES);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&format.to_be_bytes());
    bytes.extend_from_slice(body);
    let hash = Sha256::digest(&bytes);
    bytes.extend_from_slice(&hash);
    (bytes.into(), base16ct::lower::encode_string(&hash))
}

fn inflate(body: &[u8]) -> std::io::Result<Bytes> {
    let (mut reader, mut plain) = (DeflateDecoder::new(body).take(INFLATED_BYTES), Vec::new());
    reader.read_to_end(&mut plain)?;
    if reader.limit() == 0 { Err(std::io::Error::other("it is larger than any chunk")) } else { Ok(plain.into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunk() -> Chunk {
        let id = EntryId::new(4, 2, 8);
        let header = Header {
            cluster_id: "c".into(),
            group: 1,
            number: 3,
            previous: "p".into(),
            last: Some(id),
            last_crc32: Some(5),
            until_ms: 6,
            is_gap: true,
            earlier_gap: Some(1),
            chain_bytes: 7,
            version: "v".into(),
        };
        Chunk { header, entries: vec![Entry { id, kind: 2, data: "d".into(), state_checksum: Some(9) }] }
    }

    #[test]
    fn a_chunk_keeps_its_bytes_for_ever() {
        let expected: [&[u8]; 5] = [
            b"TRCHUNK\n\0\0\0\x01",
            &[10, 34, 10, 1, b'c', 16, 1, 24, 3, 34, 1, b'p', 42, 6, 8, 4, 16, 2, 24, 8],
            &[53, 5, 0, 0, 0, 56, 6, 64, 1, 72, 1, 80, 7, 90, 1, b'v'],
            &[18, 22, 10, 6, 8, 4, 16, 2, 24, 8, 16, 2, 26, 1, b'd'],
            &[33, 9, 0, 0, 0, 0, 0, 0, 0],
        ];
        let (bytes, hash) = chunk().seal();
        assert_eq!(bytes[..bytes.len() - HASH_BYTES], expected.concat());
        assert_eq!(hash, text::sha256(&expected.concat()));
        assert_eq!(Chunk::unseal("it", bytes).unwrap(), (chunk(), hash));
    }

    #[test]
    fn format_2_is_raw_deflate_and_is_used_only_if_it_is_smaller() {
        let stored_block = [&[1, 60, 0, !60, !0], chunk().encode_to_vec().as_slice()].concat();
        assert_eq!(Chunk::unseal("it", seal(2, &stored_block).0).unwrap().0, chunk());
        assert!(matches!(Chunk::unseal("it", seal(2, &[7]).0), Err(Error::Damaged(_))));
        let (mut large, mut rng) = (chunk(), fastrand::Rng::with_seed(1));
        large.entries[0].data = "an order ".repeat(10_000).into();
        let (bytes, hash) = large.seal_compressed();
        assert!(bytes.len() < 9_000);
        assert_eq!(Chunk::unseal("it", bytes).unwrap(), (large.clone(), hash));
        large.entries[0].data = (0..90_000).map(|_| rng.u8(..)).collect();
        assert!(large.seal_compressed() == large.seal());
    }

    #[test]
    fn any_changed_or_missing_byte_is_damage() {
        let (whole, _) = chunk().seal();
        for at in 0..whole.len() {
            let mut changed = whole.to_vec();
            changed[at] ^= 1;
            assert!(matches!(Chunk::unseal("it", changed.into()), Err(Error::Damaged(_))), "byte {at}");
            assert!(matches!(Chunk::unseal("it", whole.slice(..at)), Err(Error::Damaged(_))), "{at} bytes");
        }
    }

    #[test]
    fn a_newer_format_is_not_taken_for_damage() {
        let mut bytes = b"TRCHUNK\n\0\0\0\x03".to_vec();
        let hash = Sha256::digest(&bytes);
        bytes.extend_from_slice(&hash);
        assert!(matches!(Chunk::unseal("it", bytes.into()), Err(Error::TooNew(_))));
    }
}
