//! Spent streams: their poll is answered, its messages are settled, and their SDK will not use them again.
//!
//! The SDK for Elixir opens a stream for each poll, and leaves it open for five minutes. These would use up the calls that a connection
//! may have. But it logs a warning when the server ends a stream, and fails to settle an empty poll after that. So only the oldest
//! ones of a connection end, once it has many.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use ticketrail_core::limits;
use tokio::sync::oneshot;

/// The most spent streams of one connection.
const SPENT: usize = limits::CONNECTION_CALLS as usize / 2;

/// A connection, by the address and port of its client.
pub(super) type Connection = Option<SocketAddr>;

/// The spent streams of this server.
#[derive(Default)]
pub(super) struct SpentStreams {
    count: AtomicU64,
    /// Those of each connection, the oldest first. A stream ends when its sender is dropped.
    open: Mutex<HashMap<Connection, BTreeMap<u64, oneshot::Sender<()>>>>,
}

/// A stream counts as spent until this is dropped.
pub(super) struct Spent {
    all: Arc<SpentStreams>,
    connection: Connection,
    number: u64,
    displaced: oneshot::Receiver<()>,
}

impl SpentStreams {
    pub(super) fn add(self: &Arc<Self>, connection: Connection) -> Spent {
        let (number, (sender, displaced)) = (self.count.fetch_add(1, Ordering::Relaxed), oneshot::channel());
        let mut open = self.open.lock();
        let streams = open.entry(connection).or_default();
        streams.insert(number, sender);
        if streams.len() > SPENT {
            streams.pop_first();
        }
        Spent { all: self.clone(), connection, number, displaced }
    }
}

impl Spent {
    /// Waits until the stream must make room for newer ones.
    pub(super) async fn displaced(&mut self) {
        let _ = (&mut self.displaced).await;
    }
}

impl Drop for Spent {
    fn drop(&mut self) {
        let mut open = self.all.open.lock();
        let Some(streams) = open.get_mut(&self.connection) else { return };
        streams.remove(&self.number);
        if streams.is_empty() {
            open.remove(&self.connection);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn only_the_oldest_streams_of_a_crowded_connection_end() {
        let all = Arc::new(SpentStreams::default());
        let [calm, crowded] = [1, 2].map(|port| Some(SocketAddr::from(([127, 0, 0, 1], port))));
        let mut streams = vec![all.add(calm)];
        streams.extend((0..SPENT + 2).map(|_| all.add(crowded)));
        let ended = (0..streams.len()).filter(|at| streams[*at].displaced().now_or_never().is_some());
        assert_eq!(ended.collect::<Vec<_>>(), [1, 2]);
        drop(streams);
        assert!(all.open.lock().is_empty());
    }
}
