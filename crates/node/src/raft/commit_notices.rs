//! Lets the commit index travel with the next entry.
//!
//! After each commit, openraft sends each follower a request without entries. No write waits for it, but it doubles the messages
//! between nodes, and competes with the answer to the client.

use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use tokio::time::timeout_at;

use crate::system::clock::monotonic;

/// How long a notice waits for the next entry. Followers apply the last entry of a burst that much later.
const HOLD: Duration = Duration::from_millis(1);

/// Holds back each request that `is_notice`, and drops it if another one follows in time. Each request has the newest commit
/// index, and openraft takes an answer for all earlier requests too. `on_drop` is called for each that is dropped.
pub(super) fn coalesced<T>(
    requests: impl Stream<Item = T> + Unpin,
    is_notice: fn(&T) -> bool,
    on_drop: impl FnMut(),
) -> impl Stream<Item = T> {
    stream::unfold((requests.fuse(), on_drop), move |(mut requests, mut on_drop)| async move {
        let mut request = requests.next().await?;
        let due = monotonic() + HOLD;
        while is_notice(&request)
            && let Ok(Some(next)) = timeout_at(due, requests.next()).await
        {
            request = next;
            on_drop();
        }
        Some((request, (requests, on_drop)))
    })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_notice_is_sent_only_if_nothing_follows_it() {
        let (mut requests, input) = futures::channel::mpsc::channel(8);
        let mut dropped = 0;
        let mut sent = coalesced(input, |request: &&str| request.starts_with("commit"), || dropped += 1).boxed();
        for request in ["entry 1", "commit 1", "entry 2", "entry 3", "commit 2", "commit 3"] {
            requests.try_send(request).unwrap();
        }
        for entry in ["entry 1", "entry 2", "entry 3"] {
            assert_eq!(sent.next().now_or_never(), Some(Some(entry)));
        }
        assert_eq!(sent.next().now_or_never(), None);
        assert_eq!(tokio::time::timeout(2 * HOLD, sent.next()).await, Ok(Some("commit 3")));
        requests.try_send("commit 4").unwrap();
        drop(requests);
        assert_eq!(sent.collect::<Vec<_>>().await, ["commit 4"]);
        assert_eq!(dropped, 2);
    }
}
