//! When a base is due, and taking it.

use std::convert::Infallible;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::time::sleep;

use super::{AGAIN, Archiver, LOOK, Seen};
use crate::base::{self, Base, BaseGroup, Link};
use crate::chain::Tip;
use crate::inspection::{Inspection, Scope};
use crate::source::Source;
use crate::{Catalog, Error, Store, backup, text};

pub(super) const DAY_MS: u64 = 24 * 3_600 * 1_000;
/// A base is due when the log since the last one exceeds this, and also that base's size.
const LOG_BYTES: u64 = 4 << 30;
/// The longest pause after a base has failed. Each attempt costs a node a checkpoint.
const BASE_AGAIN: Duration = Duration::from_secs(300);
/// The longest pause between two repairs, which a store reaches if it damages every base.
const REPAIR_AGAIN: Duration = Duration::from_secs(3_600);

/// Why a base is due. `None`: it is not, or a chain is not ready for one.
fn due(catalog: &Catalog, seen: &Seen) -> Option<&'static str> {
    if seen.time_ms == 0
        || catalog.tips.values().any(|tip| !tip.has_begun() || tip.damage.is_some() || catalog.is_doubted(tip))
    {
        return None;
    }
    let Some(base) = catalog.bases().last() else { return Some("it is the first") };
    let since = |(group, tip): (&u32, &Tip)| {
        tip.header.chain_bytes.saturating_sub(base.link(*group).map_or(0, |link| link.chain_bytes))
    };
    let numbers = |version: &str| version.split('.').map(|part| part.parse().unwrap_or(0)).collect::<Vec<u64>>();
    let reasons = [
        (catalog.open_damage().next().is_some(), "the archive is damaged"),
        (!catalog.reach(base).1, "a chain has a gap"),
        (
            seen.entry_format > base.entry_format || numbers(&seen.version) > numbers(&base.version),
            "the cluster was upgraded",
        ),
        (seen.time_ms >= base.time_ms.saturating_add(DAY_MS), "the last one is a day old"),
        (
            catalog.tips.iter().map(since).sum::<u64>() > LOG_BYTES.max(base.bytes),
            "the log since the last one is large",
        ),
    ];
    reasons.into_iter().find_map(|(holds, reason)| holds.then_some(reason))
}

impl<S: Source> Archiver<'_, S> {
    pub(super) async fn keep_bases(&self) -> Infallible {
        let (mut pause, mut repair_pause) = (LOOK, Duration::ZERO);
        let (mut next_repair, mut calm) = (Box::pin(sleep(repair_pause)), Box::pin(sleep(2 * REPAIR_AGAIN)));
        loop {
            sleep(pause).await;
            let is_repair = self.catalog.lock().open_damage().next().is_some() && self.base_due().is_some();
            if is_repair && next_repair.as_mut().now_or_never().is_none() {
                continue;
            }
            let result = self.take_base_if_due().await;
            self.note("taking a base", &result);
            pause = if result.is_ok() { LOOK } else { (2 * pause).clamp(AGAIN, BASE_AGAIN) };
            if is_repair && result.is_ok() {
                let was_calm = calm.as_mut().now_or_never().is_some();
                repair_pause = if was_calm { AGAIN } else { (2 * repair_pause).clamp(AGAIN, REPAIR_AGAIN) };
                next_repair.set(sleep(repair_pause));
                calm.set(sleep(2 * REPAIR_AGAIN));
            }
        }
    }

    fn base_due(&self) -> Option<&'static str> {
        due(&self.catalog.lock(), &self.seen.lock())
    }

    /// Learns what other archivers have taken or pruned.
    pub(super) async fn reread_bases(&self) -> Result<(), Error> {
        let bases = self.archive.readable_bases().await?;
        self.catalog.lock().bases = bases;
        self.publish();
        Ok(())
    }

    /// The base of another process may follow chunks that this one has not seen, so that the chain would seem to have lost them.
    async fn reread_stale_tips(&self) -> Result<(), Error> {
        let groups = self.catalog.lock().bases().last().map(|base| base.groups.clone()).unwrap_or_default();
        for BaseGroup { number, after, .. } in groups {
            let known = || self.tip(number).map(|tip| tip.number);
            if known() < after.map(|link| link.number)
                && let Some(tip) = self.archive.tip(number).await?
                && known() < Some(tip.number)
            {
                self.set_tip(number, tip);
            }
        }
        Ok(())
    }

    pub(crate) async fn take_base_if_due(&self) -> Result<(), Error> {
        if self.base_due().is_none() {
            return Ok(());
        }
        self.reread_bases().await?;
        self.reread_stale_tips().await?;
        let Some(reason) = self.base_due() else { return Ok(()) };
        self.take_base(reason).await.map(drop)
    }

    /// Takes a base and reads it back, whether or not another archiver runs.
    pub(crate) async fn take_base_now(self) -> Result<Base, Error> {
        for group in 1..=self.read(1, u64::MAX).await?.groups {
            // A gap that is due must come before the base.
            while self.copy(group, &mut None).await? {}
        }
        let base = self.take_base("it was requested").await?;
        let mut inspection = Inspection::new(&self.archive, &self.catalog.lock(), &base, &[Scope::Files]);
        inspection.next_damage().await?.map_or(Ok(base), |damage| Err(Error::Damaged(damage.text)))
    }

    async fn take_base(&self, reason: &str) -> Result<Base, Error> {
        let name = format!("{}-{}", base::stamp(self.seen.lock().time_ms), text::unique());
        let store = self.archive.bases().below(&name);
        // The store is asked first: while it is down, no node makes a checkpoint in vain.
        backup::claim(&store.patient()).await?;
        let base = match self.upload_base(name, &store).await {
            Ok(base) => base,
            Err(error) => {
                // What stays is pruned after a day.
                let _ = store.remove().await;
                return Err(error);
            }
        };
        *self.uploaded_base.lock() = Some(base.clone());
        store.patient().claim(base::NAME, base.encode().into()).await?;
        self.monitor.log(&format!("took the base {} of {} bytes: {reason}", base.name, base.bytes));
        self.reread_bases().await.map(|()| base)
    }

    async fn upload_base(&self, name: String, store: &Store) -> Result<Base, Error> {
        // Both are from before the backup, which has all that was acknowledged. So it has reached them.
        let (tips, Seen { time_ms: until_ms, version, entry_format, .. }) =
            (self.catalog.lock().tips.clone(), self.seen.lock().clone());
        let incoming = self.source.back_up().await?;
        if incoming.manifest.cluster_id != self.archive.cluster_id() {
            return Err(Error::OtherCluster(incoming.manifest.cluster_id));
        }
        let Some(time_ms) = incoming.groups.iter().map(|(_, _, time_ms)| *time_ms).max() else {
            let found = format!("a node of version {} has sent none", incoming.manifest.version);
            return Err(ticketrail_client::Error::Config { expected: "the positions of a backup", got: found }.into());
        };
        let link = |tip: &Tip| Link {
            number: tip.number,
            sha256: tip.hash.clone(),
            chain_bytes: tip.header.chain_bytes,
            until_ms: tip.header.until_ms,
        };
        let groups = incoming.groups.iter();
        let groups: Vec<_> =
            groups.map(|&(number, last, _)| BaseGroup { number, last, after: tips.get(&number).map(link) }).collect();
        let count = |bytes, _| self.monitor.update(|health| health.uploaded_bytes += bytes);
        // At once, since a backup that nobody reads could hold up the other answers on its connection.
        let (manifest, _, last_crc32) = futures::try_join!(
            backup::upload(store, incoming, count),
            self.check_ends(&tips),
            self.last_crc32(&groups).map(Ok)
        )?;
        Ok(Base { name, time_ms, until_ms, bytes: manifest.bytes(), version, entry_format, groups, last_crc32 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chunk::{EntryId, Header};

    #[test]
    fn a_base_is_due_when_the_log_has_outgrown_both_its_limit_and_the_last_base() {
        let due_at = |log_bytes: u64, bytes| {
            let (mut catalog, last) = (Catalog::default(), EntryId::default());
            let header = Header { last: Some(last), chain_bytes: 5 + log_bytes, ..Header::default() };
            catalog.set_tip(1, Tip::whole(header, String::new()));
            let after = Some(Link { number: 0, sha256: String::new(), chain_bytes: 5, until_ms: 1 });
            let (name, version, groups) = (String::new(), String::new(), vec![BaseGroup { number: 1, last, after }]);
            let last_crc32 = [].into();
            catalog.bases.complete =
                vec![Base { name, time_ms: 1, until_ms: 1, bytes, version, entry_format: 0, groups, last_crc32 }];
            due(&catalog, &Seen { time_ms: 2, ..Seen::default() }).is_some()
        };
        assert_eq!(
            [due_at(LOG_BYTES, 1), due_at(LOG_BYTES + 1, 1), due_at(LOG_BYTES + 1, 2 * LOG_BYTES)],
            [false, true, false]
        );
    }
}
