//! Closes the heaviest connections when memory is about to run out.
//!
//! No buffer counts all that a connection holds: HTTP/2 keeps requests that the server is not ready to read, and the gRPC library keeps a
//! buffer for each stream's largest message. If the node were killed for that, it would lose all its connections.

use std::cmp::Reverse;
use std::sync::Arc;

use super::line::Line;
use super::{Connections, Why};

/// Connections are closed from so many 128ths of the limit on. The rest is for the program's code and for the kernel.
const FROM_PARTS: usize = 116;
/// The first round closes connections with one of so many parts of the weight of all. Each further round takes twice the share, because
/// other threads cannot use freed memory at once: only an end of the growth is sure to help.
const ROUND_PARTS: usize = 8;

/// Decides when to close connections.
#[derive(Debug, Default)]
pub(crate) struct Shedding {
    last: Option<Round>,
}

#[derive(Debug, Clone, Copy)]
struct Round {
    /// The memory in use. Freed memory takes seconds to leave the process, so only growth leads to another round.
    used: usize,
    /// It has closed one of so many parts.
    parts: usize,
}

impl Shedding {
    /// Closes some connections of these `ports` if that is due. Returns how many.
    pub(crate) fn look(&mut self, ports: [&Connections; 2], limit: usize, used: usize) -> usize {
        let part = limit / 128;
        if used < FROM_PARTS * part {
            self.last = None;
            return 0;
        }
        if self.last.is_some_and(|last| used < last.used + part) {
            return 0;
        }
        let parts = self.last.map_or(ROUND_PARTS, |last| last.parts.div_ceil(2));
        self.last = Some(Round { used, parts });
        let open = ports.map(|port| port.lines.lock().open.values().cloned().collect::<Vec<_>>());
        let mut lines: Vec<(usize, Arc<Line>)> =
            open.into_iter().flatten().filter(|line| !line.is_cut()).map(|line| (line.weight(), line)).collect();
        lines.sort_by_key(|(weight, _)| Reverse(*weight));
        let (due, mut freed, mut closed) = (lines.iter().map(|(weight, _)| weight).sum::<usize>() / parts, 0, 0);
        for (weight, line) in lines {
            if freed >= due {
                break;
            }
            line.cut();
            line.port.count(Why::Memory);
            (freed, closed) = (freed + weight, closed + 1);
        }
        closed
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ticketrail_api::Memory;

    use super::super::Calling;
    use super::*;
    use crate::listen::Port;

    #[tokio::test]
    async fn the_heaviest_go_first_and_only_while_memory_grows() {
        let [grpc, http] =
            [Port::Clients, Port::Http].map(|port| Connections::new(port, 10, Duration::MAX, Memory::default()));
        let mut calls = Vec::new();
        // A busy worker, a thousand long polls, streams with large messages, and a client that has finished.
        let lines = [(&grpc, 2, 1 << 30), (&http, 1_000, 1 << 16), (&grpc, 20, 60 << 20), (&grpc, 0, 1 << 30)].map(
            |(port, count, bytes)| {
                let line = port.admit([10, 0, 0, 1].into()).expect("room");
                calls.extend((0..count).map(|_| Calling::begin(&line)));
                line.carry(bytes);
                line
            },
        );
        let mut shedding = Shedding::default();
        let mut cut_at = |used| {
            shedding.look([&grpc, &http], 1_280, used);
            lines.each_ref().map(|line| line.is_cut())
        };
        assert_eq!(cut_at(1_159), [false; 4]);
        assert_eq!(cut_at(1_160), [false, false, true, false]);
        assert_eq!(cut_at(1_169), [false, false, true, false]);
        assert_eq!(cut_at(1_170), [false, true, true, false]);
        assert_eq!(cut_at(1_180), [true, true, true, false]);
        assert_eq!(cut_at(1_190), [true; 4]);
        assert_eq!([grpc.closed(Why::Memory), http.closed(Why::Memory)], [3, 1]);
    }
}
