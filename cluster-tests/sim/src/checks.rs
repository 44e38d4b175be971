//! What must hold at the end of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use ticketrail_audit::{replay, write_audit};
use ticketrail_core::{GroupId, MemView, View, Write, invariants};
use ticketrail_history::format::{Expect, Meta};
use ticketrail_history::{RunDir, judge};
use ticketrail_storage::log::RaftLog as _;
use ticketrail_storage::mem::{MemLog, MemState};
use ticketrail_storage::state::StateStore as _;

use crate::charges::Charges;
use crate::disk::Contents;
use crate::sagas::Counts;
use crate::world::World;

/// How soon after the last fault an enqueue must succeed.
const SERVED_MS: u64 = 10_000;

/// Checks the replicas. Returns a text for each rule that does not hold.
pub fn replicas(world: &World<'_>) -> Vec<String> {
    let mut breaches = world.truth.breaches();
    breaches.extend(states(world, |contents| &contents.state));
    if world.options.second_group {
        breaches.extend(states(world, |contents| &contents.second_state));
    }
    breaches
}

/// Checks the states of one Raft group, and compares them.
fn states(world: &World<'_>, state: fn(&Contents) -> &MemState) -> Vec<String> {
    let mut breaches = Vec::new();
    let views: Vec<MemView> = world.places.iter().map(|place| copy_of(state(&place.disk.contents()))).collect();
    for (at, view) in views.iter().enumerate() {
        let name = &world.places[at].name;
        if let Err(why) = invariants::check_all(view) {
            breaches.push(format!("the state of {name} breaks an invariant: {why}"));
        }
        if let Some(difference) = views.first().and_then(|first| difference(first, view)) {
            breaches.push(format!("the states of {} and {name} differ: {difference}", world.places[0].name));
        }
    }
    breaches
}

/// Compares the answers that clients got with the committed entries. Returns a text for each rule that does not hold,
/// and how often the checks met the cases that they are for.
///
/// `dir` has the records of the clients; the entries that the nodes applied are written there too. `healed` is when the
/// last fault ended. `None`: the run did not get that far, and its end is not checked.
pub fn history(world: &World<'_>, dir: &Path, healed: Option<Duration>) -> Result<(Vec<String>, Counts), String> {
    let log = whole_log(world);
    let Some(last) = log.state(GroupId::FIRST).last.map(|id| id.index) else { return Ok(Default::default()) };
    let state = world.places[0].disk.contents().state;
    let mut breaches = Vec::new();
    if let Err(why) = replay::check(&log, &*state) {
        breaches.push(format!("the log does not give the state of {}: {why:#}", world.places[0].name));
    }
    write_audit(dir, &log, last).map_err(|error| format!("expected to write down what was applied, but {error:#}"))?;
    let run = RunDir::new(dir);
    let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    let meta = Meta {
        seed: world.options.seed,
        options: BTreeMap::from([("all".to_owned(), world.options.to_string())]),
        jump_ms: world.jumped_ms(),
        healed_at: healed.map(nanos),
        drained: healed.is_some(),
        expect: Expect { heal_ms: healed.map(|_| SERVED_MS), ..Expect::default() },
        ..Meta::default()
    };
    run.write_meta(&meta).map_err(|error| format!("expected to write down what the run was, but {error}"))?;
    let report = judge(&run).map_err(|error| format!("expected to read the history, but {error}"))?;
    for (name, findings) in &report.checks {
        breaches.extend(findings.violations.iter().map(|text| format!("{name}: {text}")));
        breaches.extend(findings.invalid.iter().map(|text| format!("{name}: the run does not count: {text}")));
    }
    Ok((breaches, report.met().collect()))
}

/// Judges the charges by the whole log, and by `view`, the state that it has led to.
pub fn charges(world: &World<'_>, charges: &Charges, view: &MemView) -> anyhow::Result<(Vec<String>, Counts)> {
    let log = whole_log(world);
    let Some(last) = log.state(GroupId::FIRST).last.map(|id| id.index) else { return Ok(Default::default()) };
    charges.check(&log, last, view)
}

/// All committed entries in one log.
fn whole_log(world: &World<'_>) -> MemLog {
    let log = MemLog::new();
    // The log is in memory, so this is done at once. There is no gap, because each replica applies the entries in order.
    log.append(GroupId::FIRST, world.truth.records(), Box::new(|_| {}));
    log
}

/// The state of a replica.
pub(crate) fn view_of(world: &World<'_>, at: usize) -> MemView {
    copy_of(&world.places[at].disk.contents().state)
}

/// All keys and values of a state.
pub(crate) fn copy_of(state: &MemState) -> MemView {
    let pairs = state.read(|view| view.scan(b"", b"\xff\xff", usize::MAX));
    let mut view = MemView::new();
    view.commit(&pairs.unwrap_or_default().into_iter().map(|(key, value)| Write::Put { key, value }).collect());
    view
}

/// The first key with different values in two states.
fn difference(one: &MemView, other: &MemView) -> Option<String> {
    if one == other {
        return None;
    }
    let keys: BTreeSet<&Bytes> = one.iter().chain(other.iter()).map(|(key, _)| key).collect();
    let get = |view: &MemView, key: &Bytes| view.get(key).ok().flatten();
    let key = keys.into_iter().find(|key| get(one, key) != get(other, key))?;
    Some(format!("under {key:?} one has {:?}, the other {:?}", get(one, key), get(other, key)))
}
