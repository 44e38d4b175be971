//! Measures the synced writes of the log.

use std::time::Duration;

use crate::histogram::Histogram;

/// 100 µs to 10 s. A good disk syncs within one millisecond. A bad disk can take seconds at times.
const MICROS: [u64; 15] =
    [100, 250, 500, 750, 1_000, 1_500, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 500_000, 1_000_000, 10_000_000];
/// 256 B to 16 MiB.
const BYTES: [u64; 9] = [256, 1 << 10, 4 << 10, 16 << 10, 64 << 10, 256 << 10, 1 << 20, 4 << 20, 16 << 20];
const ENTRIES: [u64; 9] = [1, 2, 4, 8, 16, 32, 64, 128, 256];

/// Measurements of the synced writes since the log was opened.
#[derive(Debug)]
pub struct Syncs {
    /// How long each write took, in microseconds.
    pub micros: Histogram,
    /// How many bytes each write had.
    pub bytes: Histogram,
    /// How many entries each write had. A write with only a vote has none.
    pub entries: Histogram,
}

impl Default for Syncs {
    fn default() -> Self {
        Self { micros: Histogram::new(&MICROS), bytes: Histogram::new(&BYTES), entries: Histogram::new(&ENTRIES) }
    }
}

impl Syncs {
    /// Records a successful synced write.
    pub(super) fn note(&self, took: Duration, bytes: usize, entries: usize) {
        self.micros.record(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
        self.bytes.record(bytes as u64);
        self.entries.record(entries as u64);
    }
}
