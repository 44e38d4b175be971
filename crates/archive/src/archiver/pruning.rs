//! Deletes what no restore within `--keep` needs.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use tokio::time::sleep;

use super::bases::DAY_MS;
use super::{Archiver, REPORT};
use crate::inspection::{Inspection, Scope};
use crate::source::Source;
use crate::{Base, Catalog, Error, base, text};

/// Pruning keeps at least this many good bases, so that a restore can use another base if one is damaged.
const BASES: usize = 2;
/// How often it prunes.
const PRUNE: Duration = Duration::from_secs(600);

/// What pruning need not do again.
#[derive(Debug, Default)]
pub(crate) struct Pruned {
    /// For each Raft group, the chunk before which this process has deleted all. Listing a chain is not free.
    before: BTreeMap<u32, u64>,
    /// The inspection that allows old bases to go. It is kept while the store refuses to delete them.
    proof: Option<Inspection>,
}

/// Ages are counted from the archive's own end, so that the archive of a cluster that was down for weeks stays whole.
fn end_ms(catalog: &Catalog) -> u64 {
    catalog.tips.values().map(|tip| tip.header.until_ms).min().unwrap_or(0)
}

/// The bases that are too old, and those to keep.
fn split(catalog: &Catalog, keep: Duration) -> (&[Base], &[Base]) {
    // The extra day lets a restore finish that has begun at the oldest time.
    let horizon_ms = end_ms(catalog).saturating_sub(text::millis(keep)).saturating_sub(DAY_MS);
    let oldest = catalog.good_bases().rev().skip(BASES - 1).find(|base| base.time_ms < horizon_ms);
    catalog.bases().split_at(catalog.bases().iter().position(|base| Some(base) == oldest).unwrap_or(0))
}

impl<S: Source> Archiver<'_, S> {
    pub(super) async fn keep_pruned(&self) -> Infallible {
        const TASK: &str = "pruning";
        let (mut pruned, mut backoff) = (Pruned::default(), REPORT);
        loop {
            let Err(error) = self.prune(&mut pruned).await else {
                self.monitor.fine(TASK);
                backoff = REPORT;
                sleep(PRUNE).await;
                continue;
            };
            self.monitor.problem(TASK, "store", &error);
            sleep(backoff).await;
            backoff = PRUNE.min(2 * backoff);
        }
    }

    /// The catalog, if it is safe to prune by it. No base goes unless the newest one and the chunks after it have been read back whole.
    async fn proven_catalog(&self, proof: &mut Option<Inspection>) -> Result<Option<Catalog>, Error> {
        self.reread_bases().await?;
        let mut catalog = self.catalog.lock().clone();
        if let Some((_, text)) = catalog.bases.unreadable {
            // It is unknown which chunks that base needs.
            return Err(Error::Store(text));
        }
        let Some(newest) = self.newest_good_base().filter(|_| !catalog.bases.has_newer) else { return Ok(None) };
        if split(&catalog, self.options.keep).0.is_empty() {
            return Ok(Some(catalog));
        }
        for damage in self.archive.noted_damage(catalog.bases()).await? {
            self.catalog.lock().add_damage(damage);
        }
        *proof = proof.take().filter(|proof| proof.base == newest).or_else(|| self.inspection(&Scope::ALL));
        let Some(proof) = proof else { return Ok(None) };
        self.inspect(proof).await?;
        catalog = self.catalog.lock().clone();
        let is_proven = catalog.bases().last().is_some_and(|base| base.name == proof.base && catalog.reach(base).1);
        Ok(is_proven.then_some(catalog))
    }

    pub(crate) async fn prune(&self, pruned: &mut Pruned) -> Result<(), Error> {
        let Some(catalog) = self.proven_catalog(&mut pruned.proof).await? else { return Ok(()) };
        let (old, kept) = split(&catalog, self.options.keep);
        for base in old {
            let store = self.archive.bases().below(&base.name);
            // First, so that an interrupted deletion leaves no base that looks complete.
            store.delete(base::NAME).await?;
            store.remove().await?;
            self.monitor.log(&format!("pruned the base {}", base.name));
        }
        pruned.proof = None;
        let abandoned = base::stamp(end_ms(&catalog).saturating_sub(DAY_MS));
        for name in catalog.bases.unusable.iter().filter(|name| base::is_before(name, &abandoned)) {
            self.archive.bases().below(name).remove().await?;
        }
        for group in catalog.tips.keys() {
            let first = kept.iter().map(|base| base.link(*group).map_or(0, |link| link.number)).min().unwrap_or(0);
            if first > pruned.before.get(group).copied().unwrap_or(0) {
                self.archive.chain(*group).delete_before(first).await?;
                pruned.before.insert(*group, first);
            }
        }
        if old.is_empty() { Ok(()) } else { self.reread_bases().await }
    }
}
