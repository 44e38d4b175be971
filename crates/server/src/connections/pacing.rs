//! Decides when a connection may read. HTTP/2 reads as long as there is something, and then starts a task for each call. So one
//! connection could hold up all others.
//!
//! A connection reads in slices. A few KiB can hold hundreds of calls, and those are counted only once their tasks run. So a new
//! connection is on probation: its slices are short, and each needs a turn of its network. The probation ends when the slices
//! have brought few calls, or after a quiet time. It begins again with a flood. A very large slice needs a turn too.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

use super::line::Line;
use crate::listen::Port;

/// The longest time of a slice.
const SLICE: Duration = Duration::from_millis(1);
/// The bytes of the first slice on probation. They double with each slice.
const FIRST_BYTES: usize = 2 << 10;
/// The probation ends with slices of so many bytes.
const TRUSTED_BYTES: usize = 32 << 10;
/// It also ends after this time without a full slice.
const QUIET: Duration = Duration::from_millis(500);
/// A turn counts at least so many calls, because some may not have begun yet.
const LEAST_CALLS: usize = 32;
/// Calls that are smaller on average can be a flood, in bytes.
const FLOOD_CALL_BYTES: usize = 256;
/// Fewer calls in one slice are no flood, unless the connection is on probation.
const FLOOD_CALLS: usize = 128;
/// A slice of so many bytes always needs a turn.
const LARGE_BYTES: usize = 64 << 10;
/// So many bytes count as one call in a turn.
const BYTES_A_CALL: usize = 16 << 10;

/// The pace of one connection.
#[derive(Debug)]
pub(super) struct Pacing {
    phase: Phase,
    probation: Option<Probation>,
}

#[derive(Debug, Clone, Copy)]
struct Probation {
    slice_bytes: usize,
    until: Instant,
}

#[derive(Debug)]
enum Phase {
    /// It has read all that has arrived.
    Idle,
    Reading(Slice),
    /// Its slice is over. The calls that it has read begin now.
    Pausing(Slice, Pin<Box<Sleep>>),
    /// It waits for a turn of its network.
    Waiting(Pin<Box<Sleep>>),
}

#[derive(Debug, Clone, Copy)]
struct Slice {
    since: Instant,
    bytes: usize,
    /// How many calls the connection had begun before.
    calls_before: usize,
}

impl Pacing {
    pub(super) fn new(line: &Line) -> Self {
        let probation = Probation { slice_bytes: FIRST_BYTES, until: line.port.clock.now() + QUIET };
        Self { phase: Phase::Idle, probation: may_wait(line).then_some(probation) }
    }

    /// Ready if the connection of `line` may read now, with the most bytes that it may read.
    pub(super) fn poll_ready(&mut self, line: &Line, context: &mut Context<'_>) -> Poll<usize> {
        let now = line.port.clock.now();
        loop {
            self.phase = match &mut self.phase {
                Phase::Idle => {
                    self.probation.take_if(|probation| now >= probation.until);
                    Phase::Reading(Slice { since: now, bytes: 0, calls_before: line.calls_begun() })
                }
                Phase::Reading(slice) => {
                    let left = self.probation.map_or(usize::MAX, |probation| probation.slice_bytes - slice.bytes);
                    if left > 0 && now <= slice.since + SLICE {
                        return Poll::Ready(left);
                    }
                    // After a few bytes, it has only been interrupted.
                    if slice.bytes < FIRST_BYTES || !may_wait(line) {
                        self.phase = Phase::Idle;
                        context.waker().wake_by_ref();
                        return Poll::Pending;
                    }
                    // This ends with the next tick of the timer.
                    Phase::Pausing(*slice, Box::pin(sleep_until(now + Duration::from_micros(1))))
                }
                Phase::Pausing(slice, until) => {
                    ready!(until.as_mut().poll(context));
                    let slice = *slice;
                    self.after(slice, line, now)
                }
                Phase::Waiting(turn) => {
                    ready!(turn.as_mut().poll(context));
                    Phase::Idle
                }
            };
        }
    }

    /// What follows a full slice.
    fn after(&mut self, slice: Slice, line: &Line, now: Instant) -> Phase {
        let calls = line.calls_begun() - slice.calls_before;
        let are_small = calls * FLOOD_CALL_BYTES > slice.bytes;
        let slice_bytes = match self.probation {
            None if calls >= FLOOD_CALLS && are_small => FIRST_BYTES,
            None if slice.bytes < LARGE_BYTES => return Phase::Idle,
            None => TRUSTED_BYTES,
            Some(_) if are_small => FIRST_BYTES,
            Some(probation) => 2 * probation.slice_bytes,
        };
        let turn = line.port.take_turn(line.from, calls.max(LEAST_CALLS) + slice.bytes / BYTES_A_CALL, now);
        self.probation = (slice_bytes < TRUSTED_BYTES).then_some(Probation { slice_bytes, until: turn + QUIET });
        if turn > now { Phase::Waiting(Box::pin(sleep_until(turn))) } else { Phase::Idle }
    }

    /// Notes how many bytes a read has returned. `None`: nothing has arrived.
    pub(super) fn note(&mut self, read: Option<usize>) {
        if let (Phase::Reading(slice), Some(read)) = (&mut self.phase, read) {
            slice.bytes += read;
        } else {
            self.phase = Phase::Idle;
        }
    }
}

/// Raft must not wait for a timer, and HTTP/1.1 has one call at a time.
fn may_wait(line: &Line) -> bool {
    line.port.port == Port::Clients
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::Arc;

    use futures::FutureExt as _;
    use ticketrail_api::Memory;

    use super::super::{Calling, Connections};
    use super::*;

    struct Client(Arc<Line>, Pacing);

    impl Client {
        fn of(port: Port) -> Self {
            let port = Connections::new(port, 1, Duration::from_secs(300), Memory::default());
            let line = port.admit([10, 0, 0, 1].into()).expect("room");
            let pacing = Pacing::new(&line);
            Self(line, pacing)
        }

        /// Reads so many bytes and calls in one slice, while its network floods. Returns whether it waits for a turn afterwards,
        /// and how many bytes it may read then.
        async fn read(&mut self, bytes: usize, calls: usize) -> (bool, usize) {
            let Self(line, pacing) = self;
            line.port.take_turn(line.from, 1_000_000, Instant::now());
            pacing.note(None);
            assert!(poll_fn(|context| pacing.poll_ready(line, context)).await >= bytes);
            pacing.note(Some(bytes));
            tokio::time::advance(2 * SLICE).await;
            let (over, mut ready) = (Instant::now(), poll_fn(|context| pacing.poll_ready(line, context)));
            assert_eq!((&mut ready).now_or_never(), None, "the other connections go first");
            (0..calls).for_each(|_| drop(Calling::begin(line)));
            let most = ready.await;
            (over.elapsed() > SLICE, most)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_of_calls_stays_on_probation_and_large_requests_do_not() {
        let mut client = Client::of(Port::Clients);
        assert_eq!(client.read(FIRST_BYTES - 1, 1).await, (false, FIRST_BYTES), "it was interrupted");
        assert_eq!(client.read(FIRST_BYTES, 20).await, (true, FIRST_BYTES));
        for bytes in [2 << 10, 4 << 10, 8 << 10] {
            assert_eq!(client.read(bytes, 1).await, (true, 2 * bytes));
        }
        assert_eq!(client.read(16 << 10, 1).await, (true, usize::MAX));
        assert_eq!(client.read(LARGE_BYTES, 64).await, (true, usize::MAX), "calls of 1 KiB");
        assert_eq!(client.read(LARGE_BYTES - 1, 64).await, (false, usize::MAX));
        assert_eq!(client.read(8 << 10, FLOOD_CALLS - 1).await, (false, usize::MAX));
        assert_eq!(client.read(8 << 10, FLOOD_CALLS).await, (true, FIRST_BYTES));
    }

    #[tokio::test(start_paused = true)]
    async fn a_quiet_connection_and_a_peer_need_no_turns() {
        let mut client = Client::of(Port::Clients);
        tokio::time::advance(QUIET).await;
        assert_eq!(client.read(8 << 10, 64).await, (false, usize::MAX));
        assert_eq!(Client::of(Port::Peers).read(8 << 10, FLOOD_CALLS).await, (false, usize::MAX));
    }
}
