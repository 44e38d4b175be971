//! Lets the commit index travel with a later entry.
//!
//! After each commit, openraft sends each follower a request without entries. No write waits for it, but it doubles the messages
//! between nodes, and competes with the answer to the client. So does a follower that applies each small entry by itself.

use std::pin::pin;
use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use tokio::sync::watch;
use tokio::time::{sleep_until, timeout_at};

use super::state_machine::is_small;
use super::types::{Entry, LogId};
use crate::system::clock::monotonic;

/// How long a notice waits for the next entry. Followers apply the last entry of a burst that much later.
const HOLD: Duration = Duration::from_millis(10);
/// The same while a call at the follower waits for entries to be applied.
const SHORT_HOLD: Duration = Duration::from_millis(1);

/// Holds back each request that `is_notice`, and drops it if another one follows in time. Each request has the newest commit
/// index, and openraft takes an answer for all earlier requests too. `can_wait` is what the follower has last said. `on_drop` is
/// called for each request that is dropped.
pub(super) fn coalesced<T>(
    requests: impl Stream<Item = T> + Unpin,
    is_notice: fn(&T) -> bool,
    can_wait: watch::Receiver<bool>,
    on_drop: impl FnMut(),
) -> impl Stream<Item = T> {
    stream::unfold((requests.fuse(), can_wait, on_drop), move |(mut requests, mut can_wait, mut on_drop)| async move {
        let mut request = requests.next().await?;
        {
            let mut due = pin!(hold(&mut can_wait));
            while is_notice(&request) {
                tokio::select! {
                    biased;
                    next = requests.next() => request = match next {
                        Some(next) => next,
                        None => break,
                    },
                    () = &mut due => break,
                }
                on_drop();
            }
        }
        Some((request, (requests, can_wait, on_drop)))
    })
}

/// Tells a follower of commits only with every few small entries, so that it applies them in one batch. Each entry that it has not
/// heard to be committed is followed by a notice.
#[derive(Debug, Default)]
pub(super) struct CommitBatches {
    /// The commit index that the follower was last told.
    told: Option<LogId>,
    /// The entries that it was sent since then, and their bytes.
    entries: usize,
    bytes: usize,
}

impl CommitBatches {
    /// The commit index for a request with `entries` of so many `bytes`. `can_wait` is what the follower has last said.
    pub(super) fn commit_for(
        &mut self,
        committed: Option<LogId>,
        entries: &[Entry],
        bytes: usize,
        can_wait: bool,
    ) -> Option<LogId> {
        (self.entries, self.bytes) = (self.entries + entries.len(), self.bytes + bytes);
        let is_notice_ahead = entries.last().is_some_and(|last| Some(last.log_id) > committed);
        if !(can_wait && is_notice_ahead && is_small(self.entries + 1, self.bytes + bytes)) {
            *self = Self { told: committed, ..Self::default() };
        }
        self.told
    }
}

/// Ends when a notice must be sent.
async fn hold(can_wait: &mut watch::Receiver<bool>) {
    let began = monotonic();
    // It does not matter which comes first, or whether the follower's stream has ended.
    let _ = timeout_at(began + HOLD, can_wait.wait_for(|can_wait| !can_wait)).await;
    sleep_until(began + SHORT_HOLD).await;
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use ticketrail_storage::log as store;
    use tokio::time::timeout;

    use super::*;
    use crate::raft::codec::log_id_from_store;

    fn is_commit(request: &&str) -> bool {
        request.starts_with("commit")
    }

    #[tokio::test(start_paused = true)]
    async fn a_notice_is_sent_only_if_nothing_follows_it() {
        let (mut requests, input) = futures::channel::mpsc::channel(8);
        let (follower, mut dropped) = (watch::Sender::new(true), 0);
        let mut sent = coalesced(input, is_commit, follower.subscribe(), || dropped += 1).boxed();
        for request in ["entry 1", "commit 1", "entry 2", "entry 3", "commit 2", "commit 3"] {
            requests.try_send(request).unwrap();
        }
        for entry in ["entry 1", "entry 2", "entry 3"] {
            assert_eq!(sent.next().now_or_never(), Some(Some(entry)));
        }
        assert!(timeout(HOLD - SHORT_HOLD, sent.next()).await.is_err());
        assert_eq!(timeout(2 * SHORT_HOLD, sent.next()).await, Ok(Some("commit 3")));
        requests.try_send("commit 4").unwrap();
        drop(requests);
        assert_eq!(sent.collect::<Vec<_>>().await, ["commit 4"]);
        assert_eq!(dropped, 2);
    }

    #[test]
    fn small_entries_are_committed_in_batches_unless_a_call_waits() {
        let id = |index| log_id_from_store(&store::LogId { leader: store::LeaderId { term: 1, node: 1 }, index });
        // Each entry is sent when the one `behind` it is committed.
        let told = |bytes, behind, can_wait| {
            let mut batches = CommitBatches::default();
            batches.commit_for(Some(id(0)), &[], 0, can_wait);
            let mut send = |index| {
                let entry = Entry { log_id: id(index), payload: openraft::EntryPayload::Blank };
                batches.commit_for(Some(id(index - behind)), &[entry], bytes, can_wait).unwrap().index
            };
            [1, 2, 3, 4, 5, 6, 7, 8, 9].map(&mut send)
        };
        assert_eq!(told(100, 1, true), [0, 0, 0, 0, 0, 0, 0, 7, 7]);
        assert_eq!(told(5_000, 1, true), [0, 0, 2, 2, 2, 5, 5, 5, 8]);
        assert_eq!(told(100_000, 1, true), [0, 1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(told(100, 1, false), [0, 1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(told(100, 0, true), [1, 2, 3, 4, 5, 6, 7, 8, 9], "no notice would follow");
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_with_a_waiting_call_gets_its_notices_soon() {
        let (mut requests, input) = futures::channel::mpsc::channel(8);
        let follower = watch::Sender::new(true);
        let mut sent = coalesced(input, is_commit, follower.subscribe(), || {}).boxed();
        requests.try_send("commit 1").unwrap();
        assert!(timeout(2 * SHORT_HOLD, sent.next()).await.is_err());
        // The other follower has made the majority, so this one answers after the commit.
        follower.send_replace(false);
        assert_eq!(sent.next().now_or_never(), Some(Some("commit 1")));
        requests.try_send("commit 2").unwrap();
        assert_eq!(timeout(2 * SHORT_HOLD, sent.next()).await, Ok(Some("commit 2")));
    }
}
