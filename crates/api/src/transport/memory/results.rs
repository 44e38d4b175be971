//! The results of large changes that a client has not read. A result cannot be refused, so the client's next large request is.
//!
//! They count apart from other answers: a worker whose deliveries are still on their way must be able to settle.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use ticketrail_core::limits;

use super::Share;
use crate::status::Refusal;

impl Share {
    /// Counts results until the last clone of the returned bytes is dropped.
    pub(in crate::transport) fn unsent_results(&self, bytes: Bytes) -> Bytes {
        for count in self.results() {
            count.fetch_add(bytes.len(), Ordering::Relaxed);
        }
        Bytes::from_owner(Results { share: self.clone(), bytes })
    }

    /// Fails if the client has too many unread results, unless few of them are on this connection.
    pub(super) fn check_results(&self) -> Result<(), Refusal> {
        let [own, requester] = self.results().map(|count| count.load(Ordering::Relaxed));
        let has_room = own <= limits::CONNECTION_LARGE_BYTES || requester < self.0.all.buffers().partial().of_requester;
        if has_room { Ok(()) } else { Err(Refusal::unread_answers()) }
    }

    fn results(&self) -> [&AtomicUsize; 2] {
        [&self.0.own.results, &self.1.results]
    }
}

struct Results {
    share: Share,
    bytes: Bytes,
}

impl AsRef<[u8]> for Results {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Results {
    fn drop(&mut self) {
        for count in self.share.results() {
            count.fetch_sub(self.bytes.len(), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Memory;
    use super::*;

    #[tokio::test]
    async fn unread_results_stop_only_the_large_requests_of_their_connection() {
        let memory = Memory::default();
        memory.observe(512 << 20, 0);
        let [greedy, neighbour] = [(); 2].map(|()| memory.share(Some([10, 0, 0, 1].into())));
        let admits = async |share: &Share, bytes| share.permit_to_work(bytes, 0).await.is_ok();
        let (mut unread, large) = (Vec::new(), limits::LARGE_REQUEST_BYTES);
        while unread.len() < 99 && admits(&greedy, large).await {
            unread.push(greedy.unsent_results(vec![0; 1 << 20].into()));
        }
        assert_eq!((unread.len(), greedy.bytes()), (32, 32 << 20));
        assert!(admits(&greedy, large - 1).await && admits(&neighbour, large).await && neighbour.fits(usize::MAX));
        unread.pop();
        assert!(admits(&greedy, large).await);
    }
}
