//! A standby: a replay that follows its archive until it is promoted.

use std::convert::Infallible;
use std::time::Duration;

use crate::archiver::ticks;
use crate::replay::{Pass, Replay, Replica};
use crate::{Archive, Error, Monitor, Patience, Store, patience, text};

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
/// How often it downloads a base again that it could not install.
const BASE_ROUNDS: u64 = 600;
/// For how long a chunk must be unreadable before it looks for a newer base.
const UNREADABLE_ROUNDS: u64 = 30;
/// The longest pause between two attempts to install its first base.
const LONGEST_PAUSE: Duration = Duration::from_secs(600);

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

/// Follows an archive until the future is dropped, which is safe at any point. Waits while the archive has no whole base.
///
/// Fails if it cannot begin, or if its disk fails. It outlasts all other failures with its state, and reports them to `monitor`.
pub async fn run(
    store: &Store,
    id: Option<&str>,
    replica: &mut impl Replica,
    monitor: &Monitor,
) -> Result<Infallible, Error> {
    run_until(store, id, replica, monitor, std::future::pending()).await
}

/// As [`run`], until `stop` is ready. It then saves all that it has replayed.
pub async fn run_until<T>(
    store: &Store,
    id: Option<&str>,
    replica: &mut impl Replica,
    monitor: &Monitor,
    stop: impl Future<Output = T>,
) -> Result<T, Error> {
    let (mut stop, patience) = (std::pin::pin!(stop), Patience::new(Patience::LIMIT, monitor));
    let archive = tokio::select! {
        biased;
        stopped = &mut stop => return Ok(stopped),
        begun = begin(store, id, replica, &patience) => begun?,
    };
    let mut replay = Replay::resume(&archive, replica, &patience).await?;
    monitor.log(&format!("follows cluster {} in {store}", archive.cluster_id()));
    let stopped = tokio::select! {
        biased;
        stopped = stop => stopped,
        Err(error) = follow(&archive, &mut replay, monitor) => return Err(error),
    };
    replay.save()?;
    monitor.log(&format!("saved its state, until {}", text::time(replay.progress().until_ms)));
    Ok(stopped)
}

async fn follow(
    archive: &Archive,
    replay: &mut Replay<'_, impl Replica>,
    monitor: &Monitor,
) -> Result<Infallible, Error> {
    let (mut saved, mut failures) = (replay.progress().clone(), 0);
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
        failures = if outcome.as_ref().is_err_and(Error::is_of_store) { failures + 1 } else { 0 };
        // While the store fails, this state may be the only copy.
        let is_due = round % SAVE_ROUNDS == 0 || failures > 0;
        match outcome {
            Ok(()) => [REPLAYING, patience::TASK].into_iter().for_each(|task| monitor.fine(task)),
            Err(error @ Error::Disk(_)) => return Err(error),
            Err(error) => monitor.problem(REPLAYING, kind(&error), &error),
        }
        if is_due && *replay.progress() != saved {
            replay.save()?;
            saved = replay.progress().clone();
        }
        if round % BASE_ROUNDS == 0 {
            replay.forget_damaged_bases();
        }
        if round % STUCK_ROUNDS == 0
            && (is_stuck || failures >= UNREADABLE_ROUNDS && archive.answers().await)
            && let Err(error) = replay.rebase(false).await
            && !error.is_obstacle()
        {
            monitor.log(&format!("warning: {error}"));
        }
        if list {
            let until_ms = replay.progress().until_ms;
            let is_still = listed_ms.replace(until_ms) == Some(until_ms);
            look_around(archive, is_still, monitor).await;
        }
        round += 1;
    }
}

/// Waits until the replica has a state, and returns its archive.
async fn begin(
    store: &Store,
    id: Option<&str>,
    replica: &mut impl Replica,
    patience: &Patience,
) -> Result<Archive, Error> {
    let (monitor, mut every, mut has_waited) = (&patience.monitor, ticks(ROUND), false);
    let mut pause = ROUND;
    loop {
        every.tick().await;
        let begun = async {
            let archive = archive_of(store, id, replica).await?;
            Replay::resume(&archive, replica, patience).await?;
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
            // An archiver will replace the base. Each attempt downloads it, so they become rarer.
            Err(error @ Error::Damaged(_)) => {
                monitor.problem(REPLAYING, kind(&error), &error);
                pause = LONGEST_PAUSE.min(2 * pause);
                every.reset_after(pause);
            }
            // A wrong key or bucket is a mistake that the operator wants to see at once.
            Err(error) if !has_waited && !store.is_outage(&error) => return Err(error),
            Err(error) if error.is_of_store() => monitor.problem(REPLAYING, "store", &error),
            Err(error) => return Err(error),
        }
        has_waited = true;
    }
}

/// Reports that the cluster has a successor. `is_still`: whether its archive has stopped growing.
async fn look_around(archive: &Archive, is_still: bool, monitor: &Monitor) {
    const TASK: &str = "looking for a successor";
    let look = async {
        if let Some(promotion) = archive.promotion().await? {
            let text = format!("a standby of this cluster was promoted at {}", text::time(promotion.at_ms));
            return Ok(Some(("promoted", text)));
        }
        if is_still && let Some(successor) = archive.successor(None).await? {
            let text =
                format!("this cluster's archive has stopped, and {successor}: follow it in a new data directory");
            return Ok(Some(("other_cluster", text)));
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
