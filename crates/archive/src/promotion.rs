//! The end of a standby: it makes sure that the cluster has stopped, replays the rest, and claims the succession.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::archiver::ticks;
use crate::manifest::pretty;
use crate::replay::{Progress, Replay, Replica};
use crate::{Archive, Error, Monitor, text};

const NAME: &str = "PROMOTED";
const FORMAT: u32 = 1;
/// How often the chains are looked at during the watch.
const LOOK: Duration = Duration::from_millis(500);

/// The content of `PROMOTED`. Whatever it holds, its presence says that a standby was promoted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Promotion {
    format: u32,
    /// The random id of the standby's data directory.
    pub standby_id: String,
    /// When, in milliseconds since the Unix epoch.
    pub at_ms: u64,
}

/// An id for a new standby.
pub fn new_standby_id() -> String {
    text::unique()
}

/// How to promote.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Options {
    /// The random id of the standby's data directory.
    pub standby_id: String,
    /// The time, in milliseconds since the Unix epoch.
    pub now_ms: u64,
    /// For how long the chains must not grow.
    pub watch: Duration,
    /// Whether to go on in spite of a cluster that runs, another promotion, a store that fails, or damage. The state then ends
    /// where the replay has stopped.
    pub force: bool,
}

impl Options {
    /// Options with these fields.
    pub fn new(standby_id: String, now_ms: u64, watch: Duration, force: bool) -> Self {
        Self { standby_id, now_ms, watch, force }
    }
}

impl Archive {
    /// The promotion of a standby, if there was one.
    pub async fn promotion(&self) -> Result<Option<Promotion>, Error> {
        Ok(self.store.get(NAME).await?.map(|bytes| serde_json::from_slice(&bytes).unwrap_or_default()))
    }

    /// Fails if a chain grows within `time`.
    async fn watch(&self, time: Duration) -> Result<(), Error> {
        let mut before = BTreeMap::new();
        for group in self.groups().await? {
            before.extend(self.chain(group).last_number(None).await?.map(|number| (group, number)));
        }
        if before.is_empty() {
            return Err(Error::NotFound(format!("expected the standby's archive in {self}, but there is none")));
        }
        let mut every = ticks(LOOK);
        let begun = every.tick().await;
        loop {
            let is_over = every.tick().await - begun >= time;
            for (group, number) in &before {
                if self.chain(*group).end_of_run(*number).await? > *number {
                    let id = self.cluster_id();
                    return Err(Error::Conflict(format!(
                        "expected cluster {id} to have stopped, but its archive is still growing"
                    )));
                }
            }
            if is_over {
                return Ok(());
            }
        }
    }
}

fn require_own(promotion: &Promotion, archive: &Archive, options: &Options) -> Result<(), Error> {
    if promotion.standby_id == options.standby_id {
        return Ok(());
    }
    let (id, at) = (archive.cluster_id(), text::time(promotion.at_ms));
    Err(Error::Conflict(format!(
        "expected no successor of cluster {id}, but another data directory was promoted at {at}"
    )))
}

/// Brings `replica` to the end of the archive, and records the promotion there. The caller then makes a cluster of the replica.
///
/// `check` may refuse the state before the promotion is recorded. The same data directory can repeat all this.
pub async fn promote(
    archive: &Archive,
    replica: &mut impl Replica,
    options: &Options,
    check: impl FnOnce(&Progress) -> Result<(), Error>,
    monitor: &Monitor,
) -> Result<Progress, Error> {
    let unless_forced = |result: Result<(), Error>| match result {
        Err(error) if options.force && !matches!(error, Error::Disk(_)) => {
            monitor.log(&format!("warning: {error}"));
            Ok(())
        }
        result => result,
    };
    let stopped = async {
        match archive.promotion().await? {
            Some(promotion) => require_own(&promotion, archive, options),
            None if options.force => Ok(()),
            None => {
                monitor.log(&format!("watches the archive for {}", humantime::format_duration(options.watch)));
                archive.watch(options.watch).await
            }
        }
    };
    unless_forced(stopped.await)?;
    let mut replay = Replay::resume(archive, replica).await?;
    unless_forced(catch_up(&mut replay, monitor).await)?;
    replay.save()?;
    check(replay.progress())?;
    let claim = async {
        let own = Promotion { format: FORMAT, standby_id: options.standby_id.clone(), at_ms: options.now_ms };
        let found = archive.store.claim(NAME, pretty(&own).into()).await?;
        require_own(&serde_json::from_slice(&found).unwrap_or_default(), archive, options)
    };
    unless_forced(claim.await)?;
    Ok(replay.progress().clone())
}

/// Replays to the end, from a newer base if something is in the way.
async fn catch_up(replay: &mut Replay<'_, impl Replica>, monitor: &Monitor) -> Result<(), Error> {
    let mut ended = replay.run(None).await;
    let is_stuck = ended.as_ref().map_or_else(Error::is_obstacle, Option::is_some);
    if is_stuck && let Some(base) = replay.newer_base().await? {
        replay.rebase(&base).await?;
        ended = replay.run(None).await;
    }
    if let Some(gap) = ended? {
        monitor.log(&format!("warning: {gap}"));
    }
    Ok(())
}
