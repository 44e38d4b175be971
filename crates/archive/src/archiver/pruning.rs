//! Deletes what no restore within `--keep` needs.

use std::collections::BTreeMap;

use super::Archiver;
use super::bases::DAY_MS;
use crate::source::Source;
use crate::{Error, base, text};

/// Pruning keeps at least this many bases, so that a restore can use another base if one is damaged.
const BASES: usize = 2;

/// For each Raft group, the chunk before which this process has deleted all. Listing a chain is not free.
#[derive(Debug, Default)]
pub(crate) struct Pruned(BTreeMap<u32, u64>);

impl<S: Source> Archiver<'_, S> {
    pub(crate) async fn prune(&self, pruned: &mut Pruned) -> Result<(), Error> {
        self.reread_bases().await?;
        let catalog = self.catalog.lock().clone();
        if catalog.bases.has_newer {
            return Ok(());
        }
        // Counted from the archive's own end, so that the archive of a cluster that was down for weeks stays whole.
        let end_ms = catalog.tips.values().map(|tip| tip.header.until_ms).min().unwrap_or(0);
        // The extra day lets a restore finish that has begun at the oldest time.
        let horizon_ms = end_ms.saturating_sub(text::millis(self.options.keep)).saturating_sub(DAY_MS);
        let bases = catalog.bases();
        let needed = bases.iter().rposition(|base| base.time_ms < horizon_ms).unwrap_or(0);
        let (old, kept) = bases.split_at(needed.min(bases.len().saturating_sub(BASES)));
        for base in old {
            let store = self.archive.bases().below(&base.name);
            // First, so that an interrupted deletion leaves no base that looks complete.
            store.delete(base::NAME).await?;
            store.remove().await?;
            self.monitor.log(&format!("pruned the base {}", base.name));
        }
        let abandoned = base::stamp(end_ms.saturating_sub(DAY_MS));
        for name in catalog.bases.unusable.iter().filter(|name| is_before(name, &abandoned)) {
            self.archive.bases().below(name).remove().await?;
        }
        for group in catalog.tips.keys() {
            let first = kept.iter().map(|base| base.link(*group).map_or(0, |link| link.number)).min().unwrap_or(0);
            if first > pruned.0.get(group).copied().unwrap_or(0) {
                self.archive.chain(*group).delete_before(first).await?;
                pruned.0.insert(*group, first);
            }
        }
        if old.is_empty() { Ok(()) } else { self.reread_bases().await }
    }
}

/// Whether the folder has the name of a base from before `stamp`. Pruning leaves a folder with any other name alone.
fn is_before(name: &str, stamp: &str) -> bool {
    name.split_once('-').is_some_and(|(time, _)| time.len() == stamp.len() && time.starts_with('2') && time < stamp)
}
