//! Tells a write that a power failure has torn from damage to what was synced (ADR 0046).
//!
//! Until a sync has ended, the disk may have any of the new sectors and lack any other. A sector that it lacks keeps what an
//! earlier write has left in it, and has zeros after that. A damaged disk can show zeros too, so their shape proves nothing by
//! itself: there must also be no evidence that the frame was synced. This looks for it in the later frames, and `open` in the
//! watermark.

use prost::Message as _;

use super::frame::{self, HEADER};
use super::index::Batch;

/// The smallest unit that a disk writes whole, in bytes. Larger sectors and pages are multiples of it.
const SECTOR: usize = 512;

/// Whether the frame at `at` in `segment`, which cannot be read, may be the rest of a write that was never synced.
pub(super) fn is_torn(segment: &[u8], at: usize) -> bool {
    // A file can get its new length before its new content.
    let written = &segment[..segment.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)];
    let broken = match frame::length(&segment[at..]) {
        Some(length) => at + HEADER..at + length,
        None => at..at + HEADER,
    };
    if broken.end > written.len() {
        return true;
    }
    let is_lost = |sector: usize| {
        let new = (sector * SECTOR).max(at)..((sector + 1) * SECTOR).min(segment.len());
        segment[new].iter().all(|byte| *byte == 0)
    };
    (broken.start / SECTOR..broken.end.div_ceil(SECTOR)).any(is_lost) && !is_proven_synced(segment, at, broken.end)
}

/// Whether a frame from `next` on shows that the one at `at` was synced. Headers may be lost, so each byte is tried as a start.
fn is_proven_synced(segment: &[u8], at: usize, mut next: usize) -> bool {
    while next < segment.len() {
        let Some((batch, end)) = batch_at(segment, next) else {
            next += 1;
            continue;
        };
        let proves = match batch.written {
            Some(written) => written.synced > at as u64,
            // Version 0.1.0 does not say what was synced. But it wrote nothing after such a batch before that was.
            None => batch.has_entry_or_vote() && segment[end..].iter().any(|byte| *byte != 0),
        };
        if proves {
            return true;
        }
        next = end;
    }
    false
}

/// The intact batch that was written at `at`, and where its frame ends.
fn batch_at(segment: &[u8], at: usize) -> Option<(Batch, usize)> {
    let end = at + frame::length(&segment[at..])?;
    let batch = Batch::decode(frame::read(&mut segment.get(at..end)?).ok()?).ok()?;
    // The body of a message can hold a copy of a frame.
    batch.written.is_none_or(|written| written.offset == at as u64).then_some((batch, end))
}

#[cfg(test)]
mod tests {
    use super::super::index::{Append, Change, Kind, Written};
    use super::*;
    use crate::codec::StoredRecord;
    use crate::log::{LogId, LogRecord, Payload};

    /// Adds a frame with one entry. `synced`: `None` as in version 0.1.0. Returns where it begins.
    fn add(segment: &mut Vec<u8>, body: &[u8], synced: Option<usize>) -> usize {
        let record = LogRecord { id: LogId::default(), payload: Payload::Normal(body.to_vec().into()) };
        let kind = Kind::Append(Append { index: 0, record: StoredRecord::of(&record, 1) });
        let at = segment.len();
        let written = synced.map(|synced| Written { synced: synced as u64, offset: at as u64 });
        let mut frame = Vec::new();
        frame::encode(&Batch { changes: vec![Change { group: 1, kind: Some(kind) }], written }, &mut frame).unwrap();
        segment.extend(frame);
        at
    }

    fn without(segment: &[u8], lost: std::ops::Range<usize>) -> Vec<u8> {
        let mut left = segment.to_vec();
        left[lost].fill(0);
        left
    }

    #[test]
    fn a_header_may_be_torn_at_each_of_its_bytes() {
        for at in SECTOR - HEADER + 1..SECTOR {
            let mut segment = vec![1; at];
            add(&mut segment, &[7; 2_000], Some(at));
            add(&mut segment, &[7; 2_000], Some(at));
            for lost in [at..SECTOR, SECTOR..2 * SECTOR, SECTOR..segment.len()] {
                assert!(is_torn(&without(&segment, lost.clone()), at), "{lost:?} of the frame at {at}");
            }
        }
    }

    #[test]
    fn a_frame_in_the_body_of_a_message_proves_nothing() {
        let mut other = vec![1; 1_000];
        add(&mut other, b"order", Some(1_000));
        let mut segment = vec![1; 100];
        add(&mut segment, &other, Some(100));
        assert!(is_torn(&without(&segment, 100..SECTOR), 100));
    }

    #[test]
    fn without_a_synced_length_only_a_write_after_an_entry_proves_a_sync() {
        let mut segment = vec![1; 100];
        add(&mut segment, &[7; 2_000], None);
        for is_expected in [true, true, false] {
            for lost in [100..SECTOR, SECTOR..2 * SECTOR] {
                assert_eq!(is_torn(&without(&segment, lost), 100), is_expected, "with {} bytes", segment.len());
            }
            add(&mut segment, b"order", None);
        }
    }
}
