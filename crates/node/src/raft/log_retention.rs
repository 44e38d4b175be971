//! Decides when the applied state is flushed and how much of the log is kept.
//!
//! A flush shortens the replay after a crash. The log is kept for followers that were away, up to a limit in bytes and one
//! in age, whichever is reached first. Entries that are not flushed yet are never purged.
//!
//! While the disk is nearly full, hardly any log is kept. Acks and renewals are still accepted then, and their entries would fill it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ticketrail_storage::state::StateError;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::raft::consensus::{AppliedState, Consensus};
use crate::system::broken::Broken;
use crate::system::clock::{Clock, Instant};
use crate::system::disk::Disk;
use crate::system::threads::BlockingWork;

/// How often it checks.
const EVERY: Duration = Duration::from_millis(500);
/// How finely it remembers positions in the log: in this many steps over the kept time, or the kept bytes.
const MARKS: u32 = 64;
/// The most log that is kept while the disk is nearly full.
const LOW_DISK_BYTES: u64 = 16 << 20;
/// A node is quiet if its log has grown by less than [`QUIET_BYTES`] in this time.
const QUIET_TIME: Duration = Duration::from_secs(15);
/// About 300 small messages a second.
const QUIET_BYTES: u64 = 8 << 20;

/// The task that flushes the applied state and purges the log.
pub(crate) struct LogRetention {
    /// How much log is kept.
    pub(crate) keep: Keep,
    pub(crate) disk: Disk,
    /// The state is flushed when this many bytes were written since the last flush, or when a write is this old.
    pub(crate) flush_bytes: u64,
    pub(crate) flush_age: Duration,
    pub(crate) state: Arc<dyn AppliedState>,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) broken: Arc<Broken>,
    pub(crate) work: BlockingWork,
    pub(crate) clock: Clock,
}

impl LogRetention {
    /// Runs until the node stops.
    pub(crate) async fn run(self, mut stop: watch::Receiver<bool>) {
        tokio::select! {
            () = self.keep() => {}
            () = self.empty_cache_when_quiet() => {}
            // The sender lives as long as the node.
            _ = stop.wait_for(|stop| *stop) => {}
        }
    }

    async fn keep(&self) {
        let mut marks = Marks::default();
        let mut unflushed = Unflushed { since: self.clock.now(), replay_ends: self.consensus.log_metrics().last_log };
        loop {
            if let Err(error) = self.flush_if_due(&mut unflushed).await {
                return self.broken.report(error.to_string());
            }
            self.purge(&mut marks).await;
            sleep(EVERY).await;
        }
    }

    /// A node should not keep the memory of a burst. At a low rate, reading a block again costs next to nothing.
    async fn empty_cache_when_quiet(&self) {
        loop {
            let before = self.consensus.appended_bytes();
            sleep(QUIET_TIME).await;
            if self.consensus.appended_bytes() - before < QUIET_BYTES {
                let state = self.state.clone();
                self.work.run(move || state.empty_cache()).await;
            }
        }
    }

    async fn flush_if_due(&self, unflushed: &mut Unflushed) -> Result<(), StateError> {
        let now = self.clock.now();
        let bytes = self.state.unflushed_bytes();
        let is_replayed =
            unflushed.replay_ends.is_some_and(|end| self.state.applied().is_some_and(|last| last.index >= end));
        if is_replayed {
            unflushed.replay_ends = None;
        }
        let is_old = now.saturating_duration_since(unflushed.since) >= self.flush_age;
        let is_due = bytes >= self.flush_bytes || is_old || is_replayed;
        if bytes > 0 && is_due {
            let state = self.state.clone();
            self.work.run(move || state.flush()).await?;
        }
        if bytes == 0 || is_due {
            unflushed.since = now;
        }
        Ok(())
    }

    async fn purge(&self, marks: &mut Marks) {
        let log = self.consensus.log_metrics();
        let Some(last) = log.last_log else { return };
        let now = self.clock.now();
        let most = if self.disk.is_low() { LOW_DISK_BYTES } else { u64::MAX };
        let keep = Keep { bytes: self.keep.bytes.min(most), ..self.keep };
        marks.note(Mark { at: now, index: last, appended: self.consensus.appended_bytes() }, keep);
        let held = self.consensus.held_bytes();
        let Some(keep_after) = marks.purge_upto(now, held, keep) else { return };
        let step = Step::towards(keep_after, log.purged, log.snapshot);
        if let Some(upto) = step.purge {
            tracing::debug!(upto, held, "purging the log");
            self.consensus.purge(upto).await;
        }
        if step.flush {
            // The next check purges what this flush has made purgeable.
            self.consensus.take_snapshot().await;
        }
    }
}

/// What the applied state holds that is not flushed.
struct Unflushed {
    /// Since when there is something.
    since: Instant,
    /// The last entry from before this start, until it is applied. Then the state is flushed, however young that is:
    /// otherwise a process that crashes every few seconds would replay more at each start.
    replay_ends: Option<u64>,
}

/// The next step towards the log's limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Step {
    /// Purge the log up to this index.
    purge: Option<u64>,
    /// Flush the state, so that more can be purged.
    flush: bool,
}

impl Step {
    /// The step when entries up to `keep_after` are no longer needed. Under load that index moves on with the log, and a
    /// flush is always behind it. So everything that is flushed already is purged at once.
    fn towards(keep_after: u64, purged: Option<u64>, snapshot: Option<u64>) -> Self {
        let purge = snapshot.map(|snapshot| snapshot.min(keep_after)).filter(|upto| purged < Some(*upto));
        Self { purge, flush: purged < Some(keep_after) && snapshot < Some(keep_after) }
    }
}

/// The limits of the log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Keep {
    pub(crate) bytes: u64,
    pub(crate) age: Duration,
}

/// A position in the log at some time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Mark {
    at: Instant,
    index: u64,
    /// Bytes appended from the start up to this position.
    appended: u64,
}

/// Positions in the log at regular steps, as far back as the log is kept.
#[derive(Debug, Default)]
struct Marks(VecDeque<Mark>);

impl Marks {
    fn note(&mut self, mark: Mark, keep: Keep) {
        let far = self.0.back().is_none_or(|last| {
            mark.at.saturating_duration_since(last.at) >= keep.age / MARKS
                || mark.appended - last.appended >= keep.bytes / u64::from(MARKS)
        });
        if far {
            self.0.push_back(mark);
        }
    }

    /// The last index that need not be kept, if any. Its entry is too old, or enough bytes follow it. `held` is the number
    /// of bytes in the log.
    fn purge_upto(&mut self, now: Instant, held: u64, keep: Keep) -> Option<u64> {
        let newest = self.0.back().copied()?;
        let disposable = |mark: &Mark| {
            let old = now.saturating_duration_since(mark.at) >= keep.age;
            let enough = newest.appended - mark.appended >= keep.bytes;
            // The log may still hold entries from before this start. After several short runs these can add up to more than
            // the limit.
            let left_over = held / 2 >= keep.bytes;
            old || enough || left_over
        };
        let count = self.0.iter().take_while(|mark| disposable(mark)).count();
        let last = self.0.get(count.checked_sub(1)?).copied()?;
        // The last position stays, in case the log is not purged this time.
        self.0.drain(..count - 1);
        Some(last.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AGE: Duration = Duration::from_secs(600);
    const ALL: Keep = Keep { bytes: u64::MAX, age: AGE };

    fn marks(start: Instant) -> Marks {
        let mut marks = Marks::default();
        for minute in 0..20u64 {
            let at = start + Duration::from_secs(60 * minute);
            marks.note(Mark { at, index: minute * 100, appended: minute * 1_000 }, ALL);
        }
        marks
    }

    #[test]
    fn log_goes_when_it_is_old() {
        let start = Instant::now();
        let now = start + Duration::from_secs(60 * 19);
        let mut marks = marks(start);
        assert_eq!(marks.purge_upto(now, 20_000, ALL), Some(900));
        assert_eq!(marks.purge_upto(now, 20_000, ALL), Some(900));
        assert_eq!(marks.purge_upto(now + Duration::from_secs(60), 20_000, ALL), Some(1_000));
    }

    #[test]
    fn log_goes_when_enough_lies_behind_it() {
        let start = Instant::now();
        let now = start + Duration::from_secs(60 * 19);
        let keep = |bytes| Keep { bytes, age: AGE * 100 };
        assert_eq!(marks(start).purge_upto(now, 20_000, keep(15_000)), Some(400));
        assert_eq!(marks(start).purge_upto(now, 20_000, keep(19_001)), None);
        assert_eq!(marks(start).purge_upto(now, 80_000, keep(30_000)), Some(1_900));
    }

    #[test]
    fn a_flush_that_is_always_behind_lets_the_log_go_all_the_same() {
        let step = |purge, flush| Step { purge, flush };
        assert_eq!(Step::towards(100, None, None), step(None, true));
        assert_eq!(Step::towards(100, None, Some(90)), step(Some(90), true));
        assert_eq!(Step::towards(200, Some(90), Some(190)), step(Some(190), true));
        assert_eq!(Step::towards(200, Some(190), Some(210)), step(Some(200), false));
        assert_eq!(Step::towards(200, Some(200), Some(210)), step(None, false));
        assert_eq!(Step::towards(200, Some(200), Some(190)), step(None, false));
    }

    #[test]
    fn marks_keep_their_distance() {
        let start = Instant::now();
        let keep = Keep { bytes: 64 << 20, age: Duration::from_secs(640) };
        let mut marks = Marks::default();
        for second in 0..100u64 {
            marks.note(Mark { at: start + Duration::from_secs(second), index: second, appended: 0 }, keep);
        }
        assert_eq!(marks.0.len(), 10);
        marks.note(Mark { at: start + Duration::from_secs(100), index: 100, appended: 1 << 20 }, keep);
        assert_eq!(marks.0.len(), 11);
    }
}
