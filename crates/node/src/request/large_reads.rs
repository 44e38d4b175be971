//! Limits how many large reads run at one time, and lets their callers take turns.

use std::sync::Arc;

use tokio::sync::Semaphore;

use crate::call::caller::Source;
use crate::system::threads::BlockingWork;

/// Addresses and connections are spread over so many places each. Those that fall on the same place share its turns.
const PLACES: usize = 1_024;

/// Each large read takes a processor and some megabytes. Half of the processors stay free for everything else.
///
/// A read first waits among those of its connection, then among those of its address, then among all. So a caller with a thousand
/// reads is ahead of another with no more than can run at one time.
pub(crate) struct LargeReads {
    of_connections: Vec<Arc<Semaphore>>,
    of_addresses: Vec<Arc<Semaphore>>,
    of_all: Arc<Semaphore>,
}

impl LargeReads {
    /// For the processors of this machine.
    pub(crate) fn new() -> Self {
        Self::at_once((std::thread::available_parallelism().map_or(1, usize::from) / 2).max(1))
    }

    fn at_once(reads: usize) -> Self {
        let places = || (0..PLACES).map(|_| Arc::new(Semaphore::new(reads))).collect();
        Self { of_connections: places(), of_addresses: places(), of_all: Arc::new(Semaphore::new(reads)) }
    }

    /// Waits for a turn of `source`, and runs `read` where it may block.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        Source { share, port }: Source,
        work: &BlockingWork,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let mut turns = Vec::new();
        for (places, number) in [(&self.of_connections, share.wrapping_add(port)), (&self.of_addresses, share)] {
            if let Some(place) = places.get(number as usize % PLACES) {
                // The semaphores are never closed, so this cannot fail.
                turns.push(place.clone().acquire_owned().await);
            }
        }
        turns.push(self.of_all.clone().acquire_owned().await);
        // A read that has begun goes on if its caller leaves, so the read itself holds the turns. The turn among all ends last:
        // otherwise any number of reads could pass those that wait behind this one.
        work.run(move || (read(), drop(turns)).0).await
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use parking_lot::Mutex;

    use super::*;

    #[tokio::test]
    async fn a_read_does_not_wait_for_all_reads_of_another_connection_or_address() {
        let (reads, work, order) = (LargeReads::at_once(1), BlockingWork::default(), Arc::new(Mutex::new(Vec::new())));
        let one_connection = (0..50).map(|_| Source { share: 1, port: 0 });
        let many_connections = (0..50).map(|port| Source { share: 100, port });
        let polite = [Source { share: 1, port: 7 }, Source { share: 500, port: 7 }];
        // All reads wait before the first one begins.
        let closed = reads.of_all.acquire().await;
        let all = join_all(one_connection.chain(many_connections).chain(polite).map(|source| {
            let order = order.clone();
            reads.run(source, &work, move || order.lock().push(source))
        }));
        tokio::join!(all, async {
            for _ in 0..10 {
                tokio::task::yield_now().await;
            }
            drop(closed);
        });
        let order = order.lock();
        assert!(polite.iter().all(|source| order.iter().take(8).any(|first| first == source)), "{order:?}");
    }
}
