//! Tells the other nodes that a caller holds leases, since a handler's own call may reach any of them.
//!
//! Each such caller has one locker, with a notice from each process through which it works. A notice outlasts a process that is
//! killed, as the leases do.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, Weak};
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use ticketrail_core::command::PutLocker;
use ticketrail_core::{Answer, Command, Query};
use ticketrail_node::call::{Call, Freshness};
use ticketrail_node::{Clock, Handle};
use tokio::time::{sleep, timeout};

use super::holders::Holder;

/// How long a change of a locker may take.
const CHANGE: Duration = Duration::from_secs(3);
/// The time for a notice to be stored. A handler starts meanwhile.
const POSTING: Duration = Duration::from_millis(100);

/// The content of a locker: until when each process vouches for the caller, in seconds since the Unix epoch.
type Ends = BTreeMap<u64, u64>;

#[derive(Default)]
pub(super) struct Notices {
    /// The services own it, so that the rules keep no stopped node alive.
    node: Mutex<Weak<Handle>>,
    /// Gives this process its random id.
    seed: RandomState,
    /// The latest end of other processes' notices, as last read.
    foreign: Mutex<HashMap<Holder, u64>>,
}

impl Notices {
    pub(super) fn attach(&self, node: &Arc<Handle>) {
        *self.node.lock() = Arc::downgrade(node);
    }

    /// Whether the last read has found a notice of another process.
    pub(super) fn has(&self, holder: &Holder) -> bool {
        self.foreign.lock().get(holder).is_some_and(|end| *end > now())
    }

    /// Reads this node's copy, which may be behind.
    pub(super) async fn read(&self, holder: Holder) {
        self.read_as(holder, Freshness::StaleOk).await;
    }

    /// Asks the leader, twice if it has none yet.
    pub(super) async fn read_latest(&self, holder: Holder) {
        if self.read_as(holder, Freshness::Linearizable).await == Some(false) {
            sleep(POSTING).await;
            self.read_as(holder, Freshness::Linearizable).await;
        }
    }

    async fn read_as(&self, holder: Holder, freshness: Freshness) -> Option<bool> {
        let (_, ends) = self.of_others(holder, freshness).await?;
        let (now, mut foreign) = (now(), self.foreign.lock());
        foreign.retain(|other, end| *other != holder && *end > now);
        foreign.extend(ends.values().max().map(|end| (holder, *end)));
        Some(!ends.is_empty())
    }

    /// Lets this process's notice end after `lasts`. Returns whether that has succeeded.
    pub(super) async fn post(&self, holder: Holder, lasts: Duration) -> bool {
        let posting = async {
            let (version, mut ends) = self.of_others(holder, Freshness::Linearizable).await?;
            ends.extend((!lasts.is_zero()).then(|| (self.process(), now() + lasts.as_secs())));
            let keep_ms = ends.values().max().map_or(0, |end| end.saturating_sub(now()).saturating_mul(1_000));
            let content = serde_json::to_vec(&ends).ok()?.into();
            let command = Command::PutLocker(PutLocker { id: holder.to_vec().into(), version, content, keep_ms });
            self.node()?
                .call(Call { command, id: None, repeat: false, timeout: CHANGE, audit: None, fences: Vec::new() })
                .await
                .ok()
        };
        matches!(timeout(CHANGE, posting).await, Ok(Some(_)))
    }

    /// The version of the locker, and the running notices of other processes.
    async fn of_others(&self, holder: Holder, freshness: Freshness) -> Option<(u64, Ends)> {
        let answer = self.node()?.query(Query::Locker(holder), freshness).await;
        let Ok((Answer::Locker(found), _)) = answer else { return None };
        let Some(locker) = found else { return Some((0, Ends::new())) };
        let mut ends: Ends = serde_json::from_slice(&locker.content).ok()?;
        ends.retain(|process, end| *process != self.process() && *end > now());
        Some((locker.version, ends))
    }

    fn node(&self) -> Option<Arc<Handle>> {
        self.node.lock().upgrade()
    }

    fn process(&self) -> u64 {
        self.seed.hash_one(0_u8)
    }
}

impl std::fmt::Debug for Notices {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Notices")
    }
}

fn now() -> u64 {
    Clock::system().wall().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
