//! One run, from its seed to its result.
//!
//! In the first phase there are faults, and only safety is checked. Then everything is repaired, and the cluster must
//! make progress within a time limit.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use ticketrail_history::Recorder;
use ticketrail_load::{EventLedger, Phase};

use crate::charges::Charges;
use crate::checks;
use crate::clients::Clients;
use crate::events;
use crate::nemesis::Nemesis;
use crate::options::Options;
use crate::raft_groups::Orders;
use crate::region;
use crate::sagas::Sagas;
use crate::schedules;
use crate::trace::{Digest, Trace};
use crate::world::World;

/// How long three empty nodes may take to found a cluster.
pub(crate) const FOUNDED: Duration = Duration::from_secs(10);
/// How long after the last fault an enqueue must be acknowledged.
const SERVED: Duration = Duration::from_secs(10);
/// How long it may take after that until every message is finished.
const DONE: Duration = Duration::from_secs(60);
/// How long the clients may take to end, and then the replicas to apply the same entries.
const LEVEL: Duration = Duration::from_secs(20);

/// The result of a run.
#[derive(Debug)]
pub struct Verdict {
    /// The rules that do not hold. Empty: the run has passed.
    pub breaches: Vec<String>,
    /// How often each event happened.
    pub counts: BTreeMap<String, u64>,
    /// The duration in simulated time.
    pub simulated: Duration,
    /// The summary of the trace.
    pub digest: Digest,
}

/// Runs the simulation for `options`. The records of clients, and the entries that nodes applied, are written to the
/// folder `dir`.
pub fn run(options: &Options, trace: &Trace, dir: &Path) -> Result<Verdict, String> {
    let clock = trace.clone();
    let recorder = Recorder::create(dir, move || clock.now()).map_err(|error| error.to_string())?;
    if options.region {
        return region::run(options, trace, &recorder);
    }
    let mut world = World::new(options.clone(), trace.clone(), recorder.clone());
    let mut breaches = Vec::new();
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    let (mut healed, mut apart) = (None, Apart::default());
    match play(&mut world, &recorder, &mut healed, &mut apart, &mut counts) {
        Ok(()) => {}
        Err(why) => {
            healed = None;
            breaches.push(why);
        }
    }
    recorder.finish().map_err(|error| error.to_string())?;
    breaches.extend(checks::replicas(&world));
    let (ran_on, judged) = world.outages.check(&world.truth.clocks(), options.heartbeat_ms);
    breaches.extend(ran_on);
    counts.extend((judged > 0).then(|| ("outages without an election".to_owned(), judged)));
    let view = checks::view_of(&world, 0);
    match schedules::check(&view) {
        Ok((wrong, runs)) => {
            breaches.extend(wrong);
            counts.insert("runs of schedules".to_owned(), runs);
        }
        Err(fault) => breaches.push(format!("expected to read the schedules, but {fault}")),
    }
    let sagas = apart.sagas.map(|sagas| ("sagas", sagas.check(&view).map_err(Into::into)));
    let charges = apart.charges.map(|charges| ("charges", checks::charges(&world, &charges, &view)));
    let orders = apart.orders.map(|orders| ("second group", orders.check(&world)));
    let events = apart.events.map(|ledger| ("events", Ok((ledger.breaches(), ledger.counts()))));
    for (load, judged) in sagas.into_iter().chain(charges).chain(orders).chain(events) {
        match judged {
            Ok((wrong, found)) => {
                breaches.extend(wrong);
                counts.extend(found.into_iter().map(|(what, count)| (format!("{load}: {what}"), count)));
            }
            Err(error) => breaches.push(format!("expected to judge the {load}, but {error:#}")),
        }
    }
    let (wrong, met) = checks::history(&world, dir, healed).unwrap_or_else(|why| (vec![why], Vec::new()));
    breaches.extend(wrong);
    counts.extend(met.into_iter().map(|(what, count)| (format!("checked: {what}"), count)));
    for breach in &breaches {
        trace.tell("breach", format_args!("{breach}"));
    }
    counts.extend(world.counts.iter().map(|(what, count)| ((*what).to_owned(), *count)));
    counts.extend(world.truth.commands().into_iter().map(|(what, count)| (format!("log: {what}"), count)));
    let digest = trace.end().map_err(|error| format!("expected to write the trace, but {error}"))?;
    Ok(Verdict { breaches, counts, simulated: world.elapsed(), digest })
}

/// Load that the model of queues does not know. It is judged by itself.
#[derive(Default)]
struct Apart {
    sagas: Option<Sagas>,
    charges: Option<Charges>,
    orders: Option<Orders>,
    events: Option<EventLedger>,
}

impl Apart {
    /// The faults are over.
    fn calm(&self) {
        self.sagas.iter().for_each(Sagas::calm);
        self.charges.iter().for_each(Charges::calm);
        self.orders.iter().for_each(Orders::calm);
    }
}

fn play(
    world: &mut World<'_>,
    recorder: &Recorder,
    healed: &mut Option<Duration>,
    apart: &mut Apart,
    counts: &mut BTreeMap<String, u64>,
) -> Result<(), String> {
    if !world.until(FOUNDED, |world| world.leader().is_some() && world.truth.last() > Some(2))? {
        return Err(format!("expected three empty nodes to found a cluster within {FOUNDED:?}, but they have not"));
    }
    schedules::start(world);
    let clients = Clients::start(world, recorder);
    if let Some(count) = world.options.sagas {
        apart.sagas.insert(Sagas::start(world)).order_some(world.options.seed, count);
    }
    apart.charges = world.options.charges.map(|count| Charges::start(world, count));
    apart.orders = world.options.second_group.then(|| Orders::start(world));
    apart.events = world.options.cursors.then(|| events::start(world));
    let result = play_with(world, &clients, apart, healed);
    let tally = clients.load.tally();
    for (kind, count) in tally.calls() {
        let ends = [("answered", count.ok), ("without effect", count.failed), ("unknown", count.unknown)];
        counts.extend(ends.map(|(end, count)| (format!("told: {} {end}", kind.name()), count)));
    }
    counts.extend(tally.all_seen().into_iter().map(|(what, count)| (format!("seen: {what}"), count)));
    counts.retain(|_, count| *count > 0);
    result
}

fn play_with(
    world: &mut World<'_>,
    clients: &Clients,
    apart: &Apart,
    healed: &mut Option<Duration>,
) -> Result<(), String> {
    let options = world.options.clone();
    let start = world.elapsed();
    let mut nemesis = Nemesis::new(options.seed, start);
    while world.elapsed() < start + Duration::from_millis(options.safety_ms) {
        world.step()?;
        nemesis.act(world);
    }
    nemesis.heal(world);
    *healed = Some(world.elapsed());
    apart.calm();
    let written = |clients: &Clients| clients.load.tally().seen("accepted_enqueues");
    // Each producer may have one call in progress that started before the repair. So one more success is needed.
    let wanted = written(clients) + u64::from(options.producers) + 1;
    if !world.until(SERVED, |_| written(clients) >= wanted)? {
        return Err(format!(
            "expected {} more enqueues to be acknowledged within {SERVED:?} of the last fault, but {} were; {}",
            u64::from(options.producers) + 1,
            u64::from(options.producers) + 1 - (wanted - written(clients)),
            positions(world)
        ));
    }
    clients.load.set(Phase::Drain);
    let have_ended = || apart.sagas.as_ref().is_none_or(Sagas::have_ended);
    let are_charged = || apart.charges.as_ref().is_none_or(Charges::are_done);
    if !world.until(DONE, |world| clients.load.is_drained() && have_ended() && are_charged() && is_whole(world))? {
        return Err(format!(
            "expected everything to be done within {DONE:?}, but all queues are empty: {}, all sagas have ended: {}, all charges are \
             made: {}, voters are {:?} of {:?} members where nodes {:?} are; {}",
            clients.load.is_drained(),
            have_ended(),
            are_charged(),
            world.voters(),
            members(world),
            world.places.iter().map(|place| place.id()).collect::<Vec<_>>(),
            positions(world)
        ));
    }
    if !world.until(DONE, |_| apart.orders.as_ref().is_none_or(Orders::are_done))? {
        return Err(format!("expected the second Raft group to serve within {DONE:?}, but {}", positions(world)));
    }
    if !world.until(DONE, |_| apart.events.as_ref().is_none_or(EventLedger::is_done))? {
        return Err(format!("expected all cursors and sagas of events to end within {DONE:?}, but they have not"));
    }
    clients.load.set(Phase::Stop);
    if !world.until(LEVEL, |world| clients.have_ended() && is_level(world))? {
        return Err(format!(
            "expected all clients to end and all replicas to be level within {LEVEL:?}, but clients have ended: {}; {}",
            clients.have_ended(),
            positions(world)
        ));
    }
    Ok(())
}

/// Whether the members of the cluster are exactly the existing nodes, each with a vote.
pub(crate) fn is_whole(world: &World<'_>) -> bool {
    let there: Option<BTreeSet<u64>> = world.places.iter().map(|place| place.id()).collect();
    there.is_some() && there == world.voters() && members(world) == there.map(|there| there.len())
}

fn members(world: &World<'_>) -> Option<usize> {
    Some(world.places[world.leader()?].node()?.cluster().members.len())
}

pub(crate) fn is_level(world: &World<'_>) -> bool {
    let nodes: Option<Vec<_>> = world.places.iter().map(|place| Some(place.node()?.statuses())).collect();
    let Some(nodes) = nodes else { return false };
    let ends: Vec<_> = nodes[0].iter().map(|group| (group.last_log_index, group.last_log_index)).collect();
    nodes.iter().all(|groups| groups.iter().map(|group| (group.last_log_index, group.applied_index)).eq(ends.clone()))
}

pub(crate) fn positions(world: &World<'_>) -> String {
    let mut positions = Vec::new();
    for place in &world.places {
        let Some(node) = place.node() else {
            positions.push(format!("{} does not run", place.name));
            continue;
        };
        positions.extend((1..).zip(node.statuses()).map(|(group, status)| {
            format!(
                "{} is {:?} of group {group} in term {}, log {:?}, applied {:?}",
                place.name, status.role, status.term, status.last_log_index, status.applied_index
            )
        }));
    }
    positions.join("; ")
}
