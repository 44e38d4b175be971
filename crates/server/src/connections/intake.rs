//! How many bytes clients may send until the node has looked at its memory again.
//!
//! HTTP/2 reads all that arrives, up to its window for each connection. Hundreds of connections can so fill a container faster than a
//! timer would notice. With an allowance, a late look delays clients instead.

use std::sync::atomic::{AtomicIsize, Ordering};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A connection whose last read had fewer bytes is light. A heavy one always has more waiting.
const LIGHT_BYTES: usize = 2 << 10;
/// How far light connections may exceed the allowance, so that acks and probes do not wait behind heavy ones.
const RESERVE_BYTES: isize = 1 << 20;

/// The allowance that the connections of clients share.
#[derive(Debug)]
pub(crate) struct Intake {
    /// Bytes. It is below 0 once the reserve is in use.
    left: AtomicIsize,
    waiting: Mutex<Vec<Waker>>,
    wanted: Notify,
}

impl Default for Intake {
    /// Without a limit.
    fn default() -> Self {
        Self { left: AtomicIsize::new(isize::MAX), waiting: Mutex::default(), wanted: Notify::new() }
    }
}

impl Intake {
    /// Replaces what is left of the allowance.
    pub(crate) fn allow(&self, bytes: usize) {
        self.left.store(isize::try_from(bytes).unwrap_or(isize::MAX), Ordering::Relaxed);
        let waiting = std::mem::take(&mut *self.waiting.lock());
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Ends when a connection has found the allowance used up.
    pub(crate) async fn wanted(&self) {
        self.wanted.notified().await;
    }

    /// Ready if a connection may read, which has got so many bytes in its `last_read`.
    pub(super) fn poll_ready(&self, context: &Context<'_>, last_read: usize) -> Poll<()> {
        let least = if last_read < LIGHT_BYTES { -RESERVE_BYTES } else { 0 };
        let has_some = || self.left.load(Ordering::Relaxed) > least;
        if has_some() {
            return Poll::Ready(());
        }
        let mut waiting = self.waiting.lock();
        // `allow` may have run since the first check. From now on it finds this waker.
        if has_some() {
            return Poll::Ready(());
        }
        waiting.push(context.waker().clone());
        self.wanted.notify_one();
        Poll::Pending
    }

    /// Counts bytes that were read.
    pub(super) fn spend(&self, bytes: usize) {
        self.left.fetch_sub(isize::try_from(bytes).unwrap_or(isize::MAX), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, StreamExt as _};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::super::Incoming;
    use super::super::tests::connections;
    use super::LIGHT_BYTES;

    #[tokio::test]
    async fn a_heavy_connection_reads_no_more_until_it_is_allowed_to() {
        let (port, listener) = (connections(1), TcpListener::bind("127.0.0.1:0").await.expect("a port"));
        let mut client = TcpStream::connect(listener.local_addr().expect("an address")).await.expect("a connection");
        let mut server = Incoming::new(listener, port.clone()).next().await.expect("no end").expect("a connection");
        client.write_all(&[b'd'; 3 * LIGHT_BYTES]).await.expect("written");
        port.intake.allow(0);
        server.read_u8().await.expect("a byte of the reserve");
        server.read_exact(&mut [0; LIGHT_BYTES]).await.expect("a first large read");
        assert!(port.intake.wanted().now_or_never().is_none());
        let rest = tokio::spawn(async move { server.read_u8().await });
        port.intake.wanted().await;
        assert!(!rest.is_finished());
        port.intake.allow(1);
        assert_eq!(rest.await.expect("no panic").expect("a byte"), b'd');
    }
}
