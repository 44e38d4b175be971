//! A chain: the chunks of one Raft group, numbered without holes.

use std::ops::Range;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _};

use crate::chunk::{Chunk, Header};
use crate::{Error, Store};

/// The names in one page of a listing from S3.
const PAGE: usize = 1_000;
/// Chunks that are fetched ahead of a replay.
const AHEAD: usize = 32;
/// Larger chunks are not: bandwidth limits them, not latency, and they would take much memory.
const AHEAD_BYTES: u64 = 1 << 20;

/// The newest chunk of a chain.
#[derive(Debug, Clone)]
pub(crate) struct Tip {
    pub(crate) number: u64,
    /// Empty if it is damaged.
    pub(crate) hash: String,
    /// Its header, or if it is damaged, that of the newest whole chunk before it.
    pub(crate) header: Header,
    pub(crate) damage: Option<String>,
}

impl Tip {
    pub(crate) fn whole(header: Header, hash: String) -> Self {
        Self { number: header.number, hash, header, damage: None }
    }

    /// Whether the chain has a place in the log. A new archive begins with a gap, which gives it one.
    pub(crate) fn has_begun(&self) -> bool {
        self.header.last.is_some() || self.header.until_ms > 0
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Chain {
    store: Store,
    cluster_id: String,
    group: u32,
}

/// Names sort as their numbers do.
fn name(number: u64) -> String {
    format!("{number:020}")
}

impl Chain {
    pub(crate) fn new(store: Store, cluster_id: String, group: u32) -> Self {
        Self { store, cluster_id, group }
    }

    pub(crate) fn url(&self, number: u64) -> String {
        self.store.url(&name(number))
    }

    pub(crate) fn missing(&self, number: u64) -> Error {
        Error::damaged(&self.url(number), "it is missing")
    }

    /// The header of a chain that holds nothing yet.
    pub(crate) fn first_header(&self) -> Header {
        Header { cluster_id: self.cluster_id.clone(), group: self.group, ..Header::default() }
    }

    /// `false`: the number is taken.
    pub(crate) async fn create(&self, number: u64, bytes: Bytes) -> Result<bool, Error> {
        self.store.create(&name(number), bytes).await
    }

    /// The object of a chunk.
    pub(crate) async fn get(&self, number: u64) -> Result<Option<Bytes>, Error> {
        self.store.get(&name(number)).await
    }

    /// A chunk with its hash.
    pub(crate) async fn read(&self, number: u64) -> Result<Option<(Chunk, String)>, Error> {
        self.get(number).await?.map(|bytes| self.unseal(number, bytes)).transpose()
    }

    pub(crate) fn unseal(&self, number: u64, bytes: Bytes) -> Result<(Chunk, String), Error> {
        let (chunk, hash) = Chunk::unseal(&self.url(number), bytes)?;
        let Header { cluster_id, group, number: found, .. } = &chunk.header;
        if (cluster_id, *group, *found) != (&self.cluster_id, self.group, number) {
            let reason = format!("it is chunk {found} of Raft group {group} of cluster {cluster_id}");
            return Err(Error::damaged(&self.url(number), reason));
        }
        Ok((chunk, hash))
    }

    /// The objects of these chunks, fetched ahead. `None`: the chunk is absent, too large or unreadable, and the caller reads it itself.
    pub(crate) fn fetch_ahead(&self, numbers: Range<u64>) -> impl Stream<Item = Option<Bytes>> + Unpin + use<> {
        let store = self.store.clone();
        let fetch = move |number| {
            let store = store.clone();
            // A task of its own goes on while the replay blocks.
            tokio::spawn(async move { store.get_up_to(&name(number), AHEAD_BYTES).await.ok().flatten() })
        };
        futures::stream::iter(numbers).map(fetch).buffered(AHEAD).map(|fetched| fetched.ok().flatten())
    }

    /// The numbers of the chunks after `after`, in any order.
    pub(crate) fn numbers(&self, after: Option<u64>) -> impl Stream<Item = Result<u64, Error>> + Unpin + use<> {
        let number = |text: String| text.parse().ok().filter(|number| name(*number) == text);
        self.store.list(after.map(name).as_deref()).try_filter_map(move |text| std::future::ready(Ok(number(text))))
    }

    /// The highest number, if it is above `after`. A hole does not hide what follows it.
    pub(crate) async fn last_number(&self, after: Option<u64>) -> Result<Option<u64>, Error> {
        let mut found = None;
        loop {
            let page: Vec<u64> = self.numbers(found.or(after)).take(PAGE).try_collect().await?;
            let Some(highest) = page.iter().copied().max() else { return Ok(found) };
            if page.len() < PAGE {
                return Ok(Some(highest));
            }
            // A week has 600 pages.
            found = Some(self.end_of_run(highest).await);
        }
    }

    /// A chunk from `from` on whose successor does not exist, in a logarithmic number of requests.
    ///
    /// An error ends the search early, since it may concern one damaged chunk. The caller's next request shows an outage.
    pub(crate) async fn end_of_run(&self, from: u64) -> u64 {
        let (mut last, mut step) = (from, 1u64);
        while let Some(next) = last.checked_add(step) {
            let Ok(exists) = self.store.exists(&name(next)).await else { return last };
            if !exists {
                break;
            }
            (last, step) = (next, step.saturating_mul(2));
        }
        while step > 1 {
            step /= 2;
            let Ok(exists) = self.store.exists(&name(last.saturating_add(step))).await else { return last };
            if exists {
                last = last.saturating_add(step);
            }
        }
        last
    }

    /// The newest chunk. `None`: the chain has none.
    pub(crate) async fn tip(&self) -> Result<Option<Tip>, Error> {
        match self.last_number(None).await? {
            Some(number) => self.tip_at(number).await.map(Some),
            None => Ok(None),
        }
    }

    /// The chunk `number` as the tip.
    pub(crate) async fn tip_at(&self, number: u64) -> Result<Tip, Error> {
        let (mut header, mut damage) = (self.first_header(), None);
        for at in (0..=number).rev() {
            match self.read(at).await {
                Ok(Some((chunk, hash))) if at == number => return Ok(Tip::whole(chunk.header, hash)),
                Ok(Some((chunk, _))) => {
                    header = chunk.header;
                    break;
                }
                Ok(None) if at == number => {
                    return Err(Error::Store(format!("expected to read {}, but it has vanished", self.url(at))));
                }
                Ok(None) => break,
                Err(Error::Damaged(text)) => damage = damage.or(Some(text)),
                Err(error) => return Err(error),
            }
        }
        Ok(Tip { number, hash: String::new(), header, damage })
    }

    /// Deletes the chunks before `number`.
    pub(crate) async fn delete_before(&self, number: u64) -> Result<(), Error> {
        let old = self.numbers(None).try_filter(|found| std::future::ready(*found < number));
        self.store.delete_all(old.map_ok(name)).await
    }
}
