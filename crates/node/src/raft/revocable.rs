//! A stream that its owner can drop while another task holds it.
//!
//! hyper stops polling a request stream while a follower reads nothing. If openraft is in the middle of a read of the log then, the
//! stream keeps a lock for which a later purge waits, and with it all of Raft. So the stream must be dropped when its call is over.

use std::sync::Arc;
use std::task::{Poll, Waker};

use futures::{Stream, StreamExt as _, stream};
use parking_lot::Mutex;

/// Dropping it drops the inner stream, and ends the outer one.
pub(super) struct Owner<S>(Arc<Mutex<Option<(S, Waker)>>>);

impl<S> Drop for Owner<S> {
    fn drop(&mut self) {
        let taken = self.0.lock().take();
        if let Some((_, reader)) = taken {
            reader.wake();
        }
    }
}

/// Returns a stream of the items of `inner`, which lasts as long as the owner.
pub(super) fn revocable<S: Stream + Unpin>(inner: S) -> (impl Stream<Item = S::Item>, Owner<S>) {
    let shared = Arc::new(Mutex::new(Some((inner, Waker::noop().clone()))));
    let owner = Owner(shared.clone());
    let outer = stream::poll_fn(move |context| match &mut *shared.lock() {
        Some((inner, reader)) => {
            reader.clone_from(context.waker());
            inner.poll_next_unpin(context)
        }
        None => Poll::Ready(None),
    });
    (outer, owner)
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc;

    use super::*;

    #[tokio::test]
    async fn the_owner_drops_a_stream_that_is_not_polled_and_wakes_its_reader() {
        let (mut sender, inner) = mpsc::channel(1);
        let (outer, owner) = revocable(inner);
        sender.try_send(7).unwrap();
        let reader = tokio::spawn(outer.collect::<Vec<u8>>());
        tokio::task::yield_now().await;
        assert!(!reader.is_finished());
        drop(owner);
        assert!(sender.is_closed());
        assert_eq!(reader.await.unwrap(), [7]);
    }
}
