//! The loss of a region. Two archivers and a standby run through all faults, with a store that is slow, loses replies and has outages.
//! Then the cluster dies or is cut off, the standby is promoted, and the orders are resent to it. What must hold:
//!
//! - an archiver reads only applied entries, and each replayed state has the live replica's digest;
//! - each time that the archive reports can be restored, with all writes that were acknowledged before it;
//! - no order that has shipped is undone, and none that was undone ships.
//!
//! The parts: `source`: the cluster, as an archiver reads it; `replica`: states in memory; `probe`: writes with known times; `daemons`:
//! the archivers and the standby.

mod daemons;
mod probe;
mod replica;
mod source;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ticketrail_archive::simulation::Faults;
use ticketrail_core::query::SagaPhase;
use ticketrail_history::Recorder;

use self::daemons::Daemons;
use self::probe::Probe;
use self::replica::States;
use crate::checks;
use crate::nemesis::Nemesis;
use crate::options::Options;
use crate::place::EPOCH_MS;
use crate::rng::Rng;
use crate::run::{FOUNDED, Verdict, is_level, is_whole, positions};
use crate::sagas::{REFUSED, Sagas, phase};
use crate::trace::Trace;
use crate::truth::Truth;
use crate::world::World;

/// How long the archive may take to catch up, the standby to be promoted, or the new cluster to finish the orders.
const PATIENCE: Duration = Duration::from_secs(60);
const LONG_OUTAGE: Duration = Duration::from_secs(8);
/// The definitions with a payment before their pivot.
const DEFINITIONS: [&str; 2] = ["chain", "parallel"];
/// The orders during the faults, and those just before the loss.
const ORDERS: (usize, usize) = (12, 6);

/// What the hosts of a run compare with, and what they find. Clones share it.
#[derive(Clone)]
struct Judge {
    truth: Truth,
    trace: Trace,
    breaches: Arc<Mutex<Vec<String>>>,
    counts: Arc<Mutex<BTreeMap<&'static str, u64>>>,
}

impl Judge {
    fn breach(&self, text: String) {
        let mut breaches = self.breaches.lock();
        if !breaches.contains(&text) {
            self.trace.tell("breach", format_args!("{text}"));
            breaches.push(text);
        }
    }

    fn count(&self, what: &'static str, count: u64) {
        if count > 0 {
            *self.counts.lock().entry(what).or_default() += count;
        }
    }

    /// The correct time, in milliseconds since the Unix epoch.
    fn now_ms(&self) -> u64 {
        EPOCH_MS + u64::try_from(self.trace.now().as_millis()).unwrap_or(0)
    }
}

/// Runs a seed that has [`Options::region`].
pub fn run(options: &Options, trace: &Trace, recorder: &Recorder) -> Result<Verdict, String> {
    // An archiver draws the names of its bases.
    fastrand::seed(options.seed);
    let mut lost = World::new(options.clone(), trace.clone(), recorder.clone());
    let judge =
        Judge { truth: lost.truth.clone(), trace: trace.clone(), breaches: Arc::default(), counts: Arc::default() };
    let promoted = lose(&mut lost, &judge);
    lost.truth.breaches().into_iter().for_each(|text| judge.breach(text));
    let (mut simulated, now_ms) = (lost.elapsed(), judge.now_ms());
    let mut counts: BTreeMap<_, _> = lost.counts.iter().map(|(what, count)| ((*what).to_owned(), *count)).collect();
    drop(lost);
    let taken_over = promoted.and_then(|(states, sagas)| {
        // The time of a world starts at 0, so the clocks of the second one are set ahead.
        let skews_ms = [(now_ms - EPOCH_MS).cast_signed(); 3];
        let mut world = World::new(Options { skews_ms, ..options.clone() }, trace.clone(), recorder.clone());
        world.places[0].disk.replace(states.into_node(now_ms, options.seed)?);
        let result = take_over(&mut world, &sagas, &judge);
        simulated += world.elapsed();
        result
    });
    taken_over.unwrap_or_else(|text| judge.breach(text));
    recorder.finish().map_err(|error| error.to_string())?;
    counts.extend(judge.counts.lock().iter().map(|(what, count)| (format!("region: {what}"), *count)));
    let digest = trace.end().map_err(|error| format!("expected to write the trace, but {error}"))?;
    Ok(Verdict { breaches: std::mem::take(&mut *judge.breaches.lock()), counts, simulated, digest })
}

fn until(world: &mut World<'_>, what: &str, done: impl FnMut(&mut World<'_>) -> bool) -> Result<(), String> {
    match world.until(PATIENCE, done)? {
        true => Ok(()),
        false => Err(format!("expected {what} within {PATIENCE:?}; {}", positions(world))),
    }
}

/// Some of the last orders find no courier, so they are undone in the time that may be lost.
fn order(sagas: &mut Sagas, numbers: std::ops::Range<usize>) {
    for number in numbers {
        let kind = if number >= ORDERS.0 && number.is_multiple_of(3) { REFUSED } else { "" };
        sagas.order(DEFINITIONS[number % DEFINITIONS.len()], format!("o-{number}{kind}"));
    }
}

/// Runs the first region to its end. Returns the states of the promoted standby, and the orders.
fn lose(world: &mut World<'_>, judge: &Judge) -> Result<(States, Sagas), String> {
    if !world.until(FOUNDED, |world| is_whole(world))? {
        return Err(format!("expected three empty nodes to found a cluster within {FOUNDED:?}, but they have not"));
    }
    let mut rng = Rng::new(world.options.seed).fork("region");
    let probe = Probe::start(world, judge);
    let daemons = Daemons::start(world, judge, &probe);
    until(world, "a first base", |_| daemons.archived_ms() > 0)?;
    if rng.chance(60) {
        // This outlasts the nodes' logs, so the faults begin with a gap.
        daemons.objects.faults().is_down = true;
        world.until(LONG_OUTAGE, |_| false)?;
    }
    let mut sagas = Sagas::start(world);
    order(&mut sagas, 0..ORDERS.0);

    let mut nemesis = Nemesis::new(world.options.seed, world.elapsed());
    daemons.objects.faults().chance = Some(fastrand::Rng::with_seed(rng.draw()));
    let end = world.elapsed() + 2 * Duration::from_millis(world.options.safety_ms);
    while world.elapsed() < end {
        daemons.objects.faults().is_down = rng.chance(35);
        world.until(rng.millis(500, 7_000).min(end - world.elapsed()), |world| {
            nemesis.act(world);
            false
        })?;
    }
    *daemons.objects.faults() = Faults::default();
    sagas.calm();
    if rng.chance(70) {
        nemesis.heal(world);
        let healed_ms = judge.now_ms();
        until(world, "the archive to catch up", |_| daemons.archived_ms() > healed_ms)?;
    }

    order(&mut sagas, ORDERS.0..ORDERS.0 + ORDERS.1);
    world.until(rng.millis(0, 800), |_| false)?;
    let is_cut_off = rng.chance(50);
    judge.trace.tell("nemesis", format_args!("the region is {}", if is_cut_off { "cut off" } else { "gone" }));
    daemons.lose_region();
    if is_cut_off {
        world.until(rng.millis(500, 2_500), |_| false)?;
    }
    (0..world.places.len()).for_each(|at| world.crash(at, None));
    until(world, "the promotion", |_| daemons.has_ended())?;
    let states = daemons.take_promoted()?;
    judge.count("writes lost", probe.missing(&states, u64::MAX)?);
    let restored = checks::copy_of(&states.of(1));
    for saga in sagas.shipped() {
        if phase(&restored, &saga.definition, &saga.id).map_err(|fault| fault.to_string())?.is_none() {
            judge.count("orders started and shipped in the lost time", 1);
        }
    }
    for saga in sagas.undone() {
        let phase = phase(&restored, &saga.definition, &saga.id).map_err(|fault| fault.to_string())?;
        if phase.is_none_or(|phase| phase == SagaPhase::Running) {
            judge.count("orders undone in the lost time", 1);
        }
    }
    sagas.breaches().into_iter().for_each(|text| judge.breach(text));
    Ok((states, sagas))
}

/// Starts the promoted node, then the two empty ones, and resends the orders.
fn take_over(world: &mut World<'_>, lost: &Sagas, judge: &Judge) -> Result<(), String> {
    (1..3).for_each(|at| world.crash(at, None));
    until(world, "the promoted node to lead", |world| world.leader().is_some())?;
    (1..3).for_each(|at| world.start(at));
    until(world, "three voters", |world| is_whole(world))?;
    let sagas = lost.resend(world);
    until(world, "the orders to end", |_| sagas.have_ended())?;
    until(world, "level replicas", |world| is_level(world))?;
    sagas.breaches().into_iter().chain(checks::replicas(world)).for_each(|text| judge.breach(text));
    Ok(())
}
