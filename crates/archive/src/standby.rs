//! A standby: a replay that follows its archive until it is promoted.

use std::convert::Infallible;
use std::time::Duration;

use crate::archiver::ticks;
use crate::replay::{Pass, Replay, Replica};
use crate::{Archive, Error, Monitor, Store, text};

/// The kinds of problem that a standby reports.
pub const PROBLEMS: [&str; 6] = ["store", "gap", "damaged", "too_old", "other_cluster", "promoted"];

/// How often it asks for the next chunks. The other times are counted in these rounds.
const ROUND: Duration = Duration::from_secs(1);
/// How often it lists the archive for holes, a promotion or another cluster. A live archive grows several times meanwhile.
const LIST_ROUNDS: u64 = 30;
/// How often it syncs its state. After a crash it replays the rest again.
const SAVE_ROUNDS: u64 = 60;
/// How often it looks for a newer base while a gap or damage stops it. Each look reads all bases.
const STUCK_ROUNDS: u64 = 5;
/// How long it waits before it downloads a base again that it could not install.
const BASE_ROUNDS: u64 = 600;

const REPLAYING: &str = "replaying";

fn kind(error: &Error) -> &'static str {
    let kinds = [
        (matches!(error, Error::Gap(_)), "gap"),
        (matches!(error, Error::Damaged(_)), "damaged"),
        (matches!(error, Error::TooNew(_)), "too_old"),
    ];
    kinds.into_iter().find_map(|(is, kind)| is.then_some(kind)).unwrap_or("store")
}

/// The archive that a replica follows. If it has no state yet, that of the cluster `id`, or the only one.
pub async fn archive_of(store: &Store, id: Option<&str>, replica: &impl Replica) -> Result<Archive, Error> {
    match (replica.progress().map(|progress| progress.cluster_id.as_str()), id) {
        (Some(own), Some(id)) if own != id => Err(Error::Conflict(format!(
            "expected a standby of cluster {id:?}, but the data directory follows cluster {own}"
        ))),
        (Some(own), _) => Ok(Archive::of(store, own)),
        (None, _) => Archive::find(store, id).await,
    }
}

/// Follows an archive until the future is dropped, which is safe at any point. Waits while the archive has no base.
///
/// Fails if it cannot begin, or if its disk fails. It outlasts all other failures with its state, and reports them to `monitor`.
pub async fn run(
    store: &Store,
    id: Option<&str>,
    replica: &mut impl Replica,
    monitor: &Monitor,
) -> Result<Infallible, Error> {
    let archive = begin(store, id, replica, monitor).await?;
    let mut replay = Replay::resume(&archive, replica).await?;
    monitor.log(&format!("follows cluster {} in {store}", archive.cluster_id()));
    // The base that has failed last, and the round.
    let mut failed: Option<(String, u64)> = None;
    let (mut every, mut listed_ms, mut round, mut is_stuck) = (ticks(ROUND), None, 0, false);
    loop {
        monitor.update(|health| health.until_ms = Some(replay.progress().until_ms));
        every.tick().await;
        let list = round % LIST_ROUNDS == 0;
        // Only a listing shows a hole, so only a listing can show that it is gone.
        let outcome = match replay.pass(None, list || is_stuck).await {
            Ok(Pass { has_more, obstacle }) => {
                if has_more {
                    every.reset_immediately();
                }
                is_stuck = obstacle.is_some();
                obstacle.map_or(Ok(()), Err)
            }
            Err(error) => Err(error),
        };
        match outcome {
            Ok(()) => monitor.fine(REPLAYING),
            Err(error @ Error::Disk(_)) => return Err(error),
            Err(error) => monitor.problem(REPLAYING, kind(&error), &error),
        }
        let has_failed = |name: &str| failed.as_ref().is_some_and(|(old, at)| old == name && round < at + BASE_ROUNDS);
        if is_stuck
            && round % STUCK_ROUNDS == 0
            && let Some(base) = replay.newer_base().await.ok().flatten().filter(|base| !has_failed(&base.name))
        {
            match replay.rebase(&base).await {
                Ok(()) => monitor.log(&format!("installed the base {}", base.name)),
                Err(error) => {
                    monitor.log(&format!("warning: {error}"));
                    failed = error.is_obstacle().then_some((base.name, round)).or(failed);
                }
            }
        }
        if round % SAVE_ROUNDS == 0 {
            replay.save()?;
        }
        if list {
            let until_ms = replay.progress().until_ms;
            let is_still = listed_ms.replace(until_ms) == Some(until_ms);
            look_around(store, &archive, is_still.then_some(until_ms), monitor).await;
        }
        round += 1;
    }
}

/// Waits until the replica has a state, and returns its archive.
async fn begin(
    store: &Store,
    id: Option<&str>,
    replica: &mut impl Replica,
    monitor: &Monitor,
) -> Result<Archive, Error> {
    let (mut every, mut has_waited) = (ticks(ROUND), false);
    loop {
        every.tick().await;
        let begun = async {
            let archive = archive_of(store, id, replica).await?;
            Replay::resume(&archive, replica).await?;
            Ok::<_, Error>(archive)
        };
        match begun.await {
            Ok(archive) => return Ok(archive),
            Err(error @ Error::NotFound(_)) => {
                monitor.fine(REPLAYING);
                if !has_waited {
                    monitor.log(&format!("waits for the first base: {error}"));
                }
            }
            Err(error @ (Error::Store(_) | Error::Denied(_))) if has_waited => {
                monitor.problem(REPLAYING, "store", &error)
            }
            Err(error) => return Err(error),
        }
        has_waited = true;
    }
}

/// Reports that the cluster has a successor. `still_ms`: the time at which its archive has stopped growing.
async fn look_around(store: &Store, archive: &Archive, still_ms: Option<u64>, monitor: &Monitor) {
    const TASK: &str = "looking for a successor";
    let look = async {
        if let Some(promotion) = archive.promotion().await? {
            let text = format!("a standby of this cluster was promoted at {}", text::time(promotion.at_ms));
            return Ok(Some(("promoted", text)));
        }
        let Some(still_ms) = still_ms else { return Ok(None) };
        for id in Archive::clusters(store).await?.iter().filter(|id| *id != archive.cluster_id()) {
            if Archive::of(store, id).last_time().await? > still_ms {
                let text = format!(
                    "this cluster's archive has stopped, and that of {id} is newer: follow it in a new data directory"
                );
                return Ok(Some(("other_cluster", text)));
            }
        }
        Ok::<_, Error>(None)
    };
    match look.await {
        Ok(Some((kind, text))) => monitor.problem(TASK, kind, &text),
        Ok(None) => monitor.fine(TASK),
        // The replay reports a store that fails.
        Err(_) => {}
    }
}
