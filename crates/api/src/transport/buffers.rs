//! How much of its memory a node gives to clients.
//!
//! The buffers that are counted in bytes get fixed shares of the memory limit. Long polls, streams and connections get none: a node that
//! serves only one kind may fill its memory with it. So those are refused only once memory is really short.

use ticketrail_core::limits;

use crate::MESSAGE_BYTES;

/// The memory of a busy node apart from its clients: caches, write buffers and the newest entries.
const OWN_BYTES: usize = 256 << 20;
/// A client's smallest share of a buffer. It holds the largest request twice: as it was sent, and decompressed. Under pressure the share is
/// halved, and still holds that request once.
const LARGEST: usize = 2 * MESSAGE_BYTES;

/// How close a node is to its memory limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Pressure {
    /// It uses less than three quarters.
    Low,
    /// It uses more. The buffers shrink to half, and only light connections get more long polls and streams.
    High,
    /// It uses more than seven eighths. Only clients with few long polls and streams get more.
    Critical,
}

impl Pressure {
    /// The pressure on a node that has `used` so many bytes of its `limit`.
    pub fn of(limit: usize, used: usize) -> Self {
        match used / (limit / 8).max(1) {
            0..6 => Self::Low,
            6 => Self::High,
            _ => Self::Critical,
        }
    }
}

/// A node's memory, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Buffers {
    pub(super) limit: usize,
    pub(super) used: usize,
}

/// The limits of one buffer, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Buffer {
    pub(super) of_requester: usize,
    pub(super) of_all: usize,
}

impl Buffer {
    /// What one requester may hold with what its light connections add.
    pub(super) fn ceiling_of_requester(self) -> usize {
        self.of_requester / 2 * 3
    }
}

impl Buffers {
    pub(super) fn pressure(self) -> Pressure {
        Pressure::of(self.limit, self.used)
    }

    /// For requests that have not arrived completely.
    pub(super) fn partial(self) -> Buffer {
        self.share(12, limits::PARTIAL_BYTES_ALL)
    }

    /// For the requests of streams that are in progress. Other calls have two buffers of the same size.
    pub(super) fn in_progress(self) -> Buffer {
        self.share(12, limits::IN_PROGRESS_BYTES_ALL)
    }

    /// For each of the two classes of requests that may settle, once their buffer is full.
    pub(super) fn reserve(self) -> Buffer {
        let Buffer { of_requester, of_all } = self.partial();
        Buffer { of_requester: of_requester / 4, of_all: of_all / 4 }
    }

    /// For answers that were not read.
    pub(super) fn unsent(self) -> Buffer {
        self.share(6, limits::UNSENT_BYTES_ALL)
    }

    /// One of so many `parts` of the spare memory. All buffers have 13/24 of it, and 37/48 with what light connections may add.
    fn share(self, parts: usize, most: usize) -> Buffer {
        let of_all = (self.limit.saturating_sub(OWN_BYTES) / parts).clamp(LARGEST / 2 * 3, most);
        let shrinks = if self.pressure() == Pressure::Low { 1 } else { 2 };
        Buffer { of_requester: (of_all / 2).max(LARGEST) / shrinks, of_all: of_all / shrinks }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mib(limit: usize, used: usize) -> [[usize; 2]; 3] {
        let buffers = Buffers { limit: limit << 20, used: used << 20 };
        [buffers.partial(), buffers.in_progress(), buffers.unsent()].map(|it| [it.of_requester >> 20, it.of_all >> 20])
    }

    #[test]
    fn buffers_follow_the_limit() {
        assert_eq!(mib(0x10_000, 0), [[128, 256], [128, 256], [256, 512]]);
        assert_eq!(mib(3_328, 0), mib(0x10_000, 0));
        assert_eq!(mib(1_024, 767), [[32, 64], [32, 64], [64, 128]]);
        assert_eq!(mib(1_024, 768), [[16, 32], [16, 32], [32, 64]]);
        assert_eq!(mib(128, 0), [[32, 48]; 3], "the largest request still fits");
    }

    #[test]
    fn pressure_rises_at_three_quarters_and_at_seven_eighths() {
        let at = |used| Buffers { limit: 800, used }.pressure();
        let (low, high, critical) = (Pressure::Low, Pressure::High, Pressure::Critical);
        assert_eq!([0, 599, 600, 699, 700, 9_000].map(at), [low, low, high, high, critical, critical]);
    }
}
