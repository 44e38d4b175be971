//! The last events of a stream. They are written, but may still wait in a proxy or in the subscriber's gRPC library.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::kubemq::work::Lease;

/// An event counts as read once so many bytes are written behind it. nginx and gRPC's C core together buffer 6.5 MB, and the window of
/// grpc-go grows to 16 MiB.
const BUFFERED_BYTES: u64 = 16 << 20;
/// An event also counts as read once its stream has since waited so long for new ones. A connection whose client or proxy is behind
/// by then has missed a ping, which takes up to 30 s.
const BUFFERED_FOR: Duration = Duration::from_secs(40);
/// The most events in all tails of a server. They take 30 MB, and each has its lease renewed.
const MAX_EVENTS: usize = 250_000;

/// Counts the events in all tails of a server: each has a clone.
#[derive(Clone, Default)]
pub(super) struct TailCount(Arc<()>);

/// The events of a stream that are sent again if it breaks.
pub(super) struct Tail {
    /// The oldest first.
    events: VecDeque<Unread>,
    /// All bytes that the stream has written.
    bytes: u64,
    /// All time for which the stream had nothing to write. Time in which it was blocked does not show that its subscriber reads.
    idle: Duration,
    count: TailCount,
}

/// An event that counts as read when its tail reaches one of these values.
struct Unread {
    lease: Lease,
    read_at_bytes: u64,
    read_at_idle: Duration,
    _counted: TailCount,
}

impl Tail {
    pub(super) fn new(count: TailCount) -> Self {
        Self { events: VecDeque::new(), bytes: 0, idle: Duration::ZERO, count }
    }

    pub(super) fn add_bytes(&mut self, bytes: u64) {
        self.bytes += bytes;
    }

    pub(super) fn add_idle(&mut self, time: Duration) {
        self.idle += time;
    }

    /// Keeps the event whose bytes were added last.
    pub(super) fn push(&mut self, lease: Lease) {
        let (read_at_bytes, read_at_idle) = (self.bytes + BUFFERED_BYTES, self.idle + BUFFERED_FOR);
        self.events.push_back(Unread { lease, read_at_bytes, read_at_idle, _counted: self.count.clone() });
    }

    /// How much longer the stream must be idle until its oldest event counts as read.
    pub(super) fn next_read_in(&self) -> Duration {
        self.events.front().map_or(BUFFERED_FOR, |oldest| oldest.read_at_idle.saturating_sub(self.idle))
    }

    /// Takes out the events that count as read, or for which the server has no capacity.
    pub(super) fn take_read(&mut self) -> Vec<Lease> {
        let is_read = |event: &Unread| event.read_at_bytes <= self.bytes || event.read_at_idle <= self.idle;
        let excess = Arc::strong_count(&self.count.0).saturating_sub(MAX_EVENTS).min(self.events.len());
        let count = self.events.partition_point(is_read).max(excess);
        self.events.drain(..count).map(|event| event.lease).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    pub(super) fn leases(&self) -> impl Iterator<Item = &Lease> {
        self.events.iter().map(|event| &event.lease)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(sequence: u64) -> Lease {
        Lease { id: format!("1.1.m4.{sequence}").parse().unwrap(), token: bytes::Bytes::new() }
    }

    #[test]
    fn an_event_counts_as_read_after_enough_idle_time_even_if_others_trickle_in() {
        let mut tail = Tail::new(TailCount::default());
        for sequence in 1..=4 {
            assert_eq!(tail.take_read(), []);
            tail.push(lease(sequence));
            tail.add_idle(BUFFERED_FOR / 4);
        }
        assert_eq!(tail.take_read(), [lease(1)]);
        assert_eq!(tail.next_read_in(), BUFFERED_FOR / 4);
        tail.add_idle(BUFFERED_FOR);
        assert_eq!(tail.take_read(), [2, 3, 4].map(lease));
    }

    #[test]
    fn a_server_at_its_limit_gives_up_the_oldest_events_of_the_stream_that_writes() {
        let count = TailCount::default();
        let _of_other_streams = vec![count.clone(); MAX_EVENTS - 3];
        let mut tail = Tail::new(count);
        (1..=5).for_each(|sequence| tail.push(lease(sequence)));
        assert_eq!(tail.take_read(), [1, 2, 3].map(lease));
        assert_eq!(tail.take_read(), []);
    }
}
