//! The bare disk, which all sides share.

use std::io::Write as _;
use std::process::Command;
use std::time::Duration;

use ticketrail_bench::body;
use ticketrail_poll::due;
use tokio::time::Instant;

use crate::args::Args;
use crate::deadline;
use crate::table::Run;

/// How many syncs are timed for a figure.
const SYNCS: usize = 400;
/// The disk is quiet once no sync has stalled for this long. A virtual disk may stall only every few seconds.
const QUIET: Duration = Duration::from_secs(5);
/// The longest wait for a quiet disk.
const PATIENCE: Duration = Duration::from_secs(60);
/// A sync has stalled if it takes longer than this.
const STALL: Duration = Duration::from_millis(25);

/// Waits until the disk has recovered from the gigabytes of the last run. Its stalls would count against the next side.
pub(crate) async fn settle(args: &Args) -> anyhow::Result<()> {
    if !becomes_quiet(timed_syncs(args).await?).await? {
        eprintln!("the disk still stalls after {PATIENCE:?}: expect that in the tail of the next run");
    }
    Ok(())
}

/// How long an append of one body and its sync take, on the nodes' disk and at the low rate.
pub(crate) async fn syncs(args: &Args) -> anyhow::Result<Run> {
    let (mut sync, mut times) = (timed_syncs(args).await?, Vec::new());
    for _ in 0..SYNCS {
        times.push(sync().await?.as_secs_f64() * 1_000.0);
    }
    times.sort_by(f64::total_cmp);
    Ok(vec![("one sync p50 ms", times[SYNCS / 2]), ("one sync p99 ms", times[SYNCS - 1 - SYNCS / 100])])
}

/// Each call of the result pauses as the low rate says, appends a body to a new file, and returns how long that and its sync took.
async fn timed_syncs(args: &Args) -> anyhow::Result<impl AsyncFnMut() -> anyhow::Result<Duration>> {
    // Otherwise the kernel writes what is left in its cache meanwhile.
    let mut sync = Command::new("sync");
    sync.arg("-f").arg(&args.dir);
    deadline::output(deadline::START, sync).await?;
    let (mut file, size, pause) = (tempfile::tempfile_in(&args.dir)?, args.size, Duration::from_secs(1) / args.rate);
    Ok(async move || {
        due(Some(Instant::now() + pause)).await;
        let begun = Instant::now();
        file.write_all(&body(size, begun))?;
        file.sync_data()?;
        Ok(begun.elapsed())
    })
}

/// Repeats `sync` until the disk is quiet. False if that takes longer than [`PATIENCE`].
async fn becomes_quiet(mut sync: impl AsyncFnMut() -> anyhow::Result<Duration>) -> anyhow::Result<bool> {
    let begun = Instant::now();
    let mut stalled = begun;
    while stalled.elapsed() < QUIET {
        if begun.elapsed() >= PATIENCE {
            return Ok(false);
        }
        if sync().await? > STALL {
            stalled = Instant::now();
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Waits for a disk that takes one sync a second, and stalls in every other one of the first `busy`. Returns the seconds too.
    async fn wait_for(busy: u64) -> (bool, u64) {
        let begun = Instant::now();
        let sync = async || {
            tokio::time::advance(Duration::from_secs(1)).await;
            let second = begun.elapsed().as_secs();
            Ok(if second <= busy && second.is_multiple_of(2) { 2 * STALL } else { STALL })
        };
        (becomes_quiet(sync).await.unwrap(), begun.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_outlasts_stalls_that_come_in_intervals_but_has_an_end() {
        assert_eq!(wait_for(0).await, (true, 5));
        assert_eq!(wait_for(12).await, (true, 17));
        assert_eq!(wait_for(1_000).await, (false, 60));
    }
}
