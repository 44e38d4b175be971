//! Replays the log of a stopped node from its first entry, and compares the result with the state on its disk. If an
//! entry was applied twice, not at all, or in another order, the hash of the writes differs. Also compares replicas
//! with each other.

use anyhow::{Context, bail, ensure};
use ticketrail_core::first_release::mark::MARKED_FORMAT;
use ticketrail_core::query::Clock;
use ticketrail_core::{Answer, MemView, Query, View, Write, answer, invariants};
use ticketrail_storage::log::RaftLog;
use ticketrail_storage::state::StateStore;

use crate::log::{Walked, ensure_whole, walk};

/// The result of a replay.
#[derive(Debug)]
pub struct Replay {
    /// Entries replayed.
    pub entries: u64,
    /// Requests in them.
    pub requests: u64,
    /// The position of the state on the disk. The replayed state has the same.
    pub clock: Clock,
    /// The replayed state.
    pub state: MemView,
}

/// The position of a state.
pub fn clock(view: &dyn View) -> anyhow::Result<Clock> {
    let answered = answer(view, &Query::Clock)?;
    if let Answer::Clock(clock) = answered { Ok(clock) } else { bail!("expected a clock, but got {answered:?}") }
}

/// Replays `log` up to the position of `state`, and compares the results. The log must have all entries from the first one.
pub fn check(log: &impl RaftLog, state: &impl StateStore) -> anyhow::Result<Replay> {
    let on_disk = state.read(clock)?;
    ensure_whole(log)?;
    let mut view = MemView::new();
    let Walked { entries, requests } = walk(&mut view, log, 0, on_disk.index, |_| Ok(()))?;
    let replayed = clock(&view)?;
    ensure!(replayed == on_disk, "expected {replayed:?} from a replay, but the disk has {on_disk:?}");
    check_invariants(&view, log, on_disk.index)?;
    Ok(Replay { entries, requests, clock: on_disk, state: view })
}

/// Checks a state at the entry `last` of `log`. If the first release began that log, what it leaves in a state is allowed.
fn check_invariants(view: &MemView, log: &impl RaftLog, last: u64) -> anyhow::Result<()> {
    /// Within so many entries, a log has one with requests.
    const BEGINNING: u64 = 32;
    let mut is_from_first_release = false;
    if ensure_whole(log).is_ok() {
        walk(&mut MemView::new(), log, 0, last.min(BEGINNING), |step| {
            is_from_first_release |= step.entry.format == MARKED_FORMAT;
            Ok(())
        })?;
    }
    let check_all =
        if is_from_first_release { invariants::check_all_since_first_release } else { invariants::check_all };
    check_all(view).map_err(anyhow::Error::msg)
}

/// The result of comparing replicas that agree.
#[derive(Debug)]
pub struct Agreement {
    /// The position of the newest state. The others were brought up to it.
    pub clock: Clock,
    /// The number of records in each state.
    pub records: usize,
    /// How many entries the other replicas lacked. They came from the log of the newest one.
    pub caught_up: u64,
}

/// A replica to compare: its name, its log and its state.
#[derive(Debug)]
pub struct Replica<'a, L, S> {
    /// Its name in errors.
    pub name: String,
    /// Its log.
    pub log: &'a L,
    /// Its state.
    pub state: &'a S,
}

/// Compares the states of replicas, record by record. Replicas that stopped earlier first get the missing entries from
/// the log of the one that stopped last.
pub fn agree<L: RaftLog, S: StateStore>(replicas: &[Replica<'_, L, S>]) -> anyhow::Result<Agreement> {
    let at = |replica: &Replica<'_, L, S>| replica.state.applied().last.map_or(0, |id| id.index);
    let furthest = replicas.iter().max_by_key(|replica| at(replica)).context("expected a replica")?;
    let (clock, wanted) = (furthest.state.read(clock)?, furthest.state.read(records)?);
    let mut caught_up = 0;
    for replica in replicas {
        let mut view = replica.state.read(records)?;
        let walked = walk(&mut view, furthest.log, at(replica) + 1, at(furthest), |_| Ok(()))
            .with_context(|| format!("catch up {}", replica.name))?;
        caught_up += walked.entries;
        same(&view, &wanted).with_context(|| format!("compare {} with the others", replica.name))?;
    }
    check_invariants(&wanted, furthest.log, at(furthest))?;
    Ok(Agreement { clock, records: wanted.len(), caught_up })
}

/// Checks that a copy of a state has exactly the records that `log` makes up to its position. The log must have all entries from the
/// first one. Returns their number.
pub fn check_copy(log: &impl RaftLog, copy: &dyn View) -> anyhow::Result<usize> {
    ensure_whole(log)?;
    let mut view = MemView::new();
    walk(&mut view, log, 0, clock(copy)?.index, |_| Ok(()))?;
    same(&records(copy)?, &view)?;
    Ok(view.len())
}

fn same(view: &MemView, wanted: &MemView) -> anyhow::Result<()> {
    let differs = view.iter().zip(wanted.iter()).find(|(mine, theirs)| mine != theirs);
    ensure!(
        differs.is_none() && view.len() == wanted.len(),
        "expected {} records, but there are {}, of which the first to differ is {differs:?}",
        wanted.len(),
        view.len()
    );
    Ok(())
}

/// Copies a state into memory.
fn records(state: &dyn View) -> anyhow::Result<MemView> {
    let mut view = MemView::new();
    let records = state.scan(b"", b"\xff\xff", usize::MAX)?;
    view.commit(&records.into_iter().map(|(key, value)| Write::Put { key, value }).collect());
    Ok(view)
}
