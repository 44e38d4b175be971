//! Every live step of a saga has its message, its signal or its time; a saga's message belongs to a live step; and the lists,
//! outputs and counters agree with the sagas.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Image, number, read};
use crate::keys;
use crate::limits;
use crate::query::SagaPhase;
use crate::saga::at::Item;
use crate::saga::definition::{SagaDefinition, StepKind};
use crate::saga::definitions::DefinitionRecord;
use crate::saga::graph::Graph;
use crate::saga::instance::{OpenStep, SagaRecord};
use crate::saga::marks::ItemRecord;
use crate::saga::parts::Part;
use crate::saga::rule::{self, Next};
use crate::saga::steps::Steps;
use crate::time::timer::Timer;

/// All that is stored of sagas.
#[derive(Default)]
pub(super) struct Sagas {
    pub records: BTreeMap<u64, SagaRecord>,
    definitions: BTreeMap<Bytes, DefinitionRecord>,
    versions: BTreeMap<(u64, u64), SagaDefinition>,
    /// The keys of ids, outputs, lists and search keys.
    rows: BTreeSet<Bytes>,
    limits: BTreeSet<Bytes>,
    parts: BTreeMap<Bytes, Bytes>,
}

impl Sagas {
    pub(super) fn read(&mut self, key: &Bytes, value: &Bytes) -> Result<(), String> {
        match key.first() {
            Some(b'A') => drop(self.definitions.insert(key.clone(), read(key, value)?)),
            Some(b'V') => drop(self.versions.insert((number(key, 1)?, number(key, 0)?), read(key, value)?)),
            Some(b'G') => drop(self.records.insert(number(key, 0)?, read(key, value)?)),
            Some(b'H') => drop(self.parts.insert(key.clone(), value.clone())),
            Some(b'Y') => drop(self.limits.insert(key.clone())),
            Some(_) | None => drop(self.rows.insert(key.clone())),
        }
        Ok(())
    }
}

pub(super) fn check(image: &Image) -> Result<(), String> {
    let sagas = &image.sagas;
    let mut rows = BTreeSet::new();
    for (id, saga) in &sagas.records {
        rows.extend(expected_rows(*id, saga));
        if let Some(definition) = sagas.versions.get(&(saga.definition, saga.version.into())) {
            let graph = Graph::of(definition);
            check_position(*id, saga, &graph)?;
            check_items(sagas, *id, saga, &graph)?;
            check_timers(image, *id, saga)?;
            for open in saga.open.iter().chain(saga.checks()) {
                check_open(image, *id, saga, definition, open)?;
            }
        } else if saga.forget_ms == 0 {
            return Err(format!("saga {id} has not ended, but its definition is gone: {saga:?}"));
        }
    }
    if let Some(row) = rows.symmetric_difference(&sagas.rows).next() {
        let found = if rows.contains(row) { "is missing" } else { "belongs to no saga" };
        return Err(format!("the row {row:?} {found}"));
    }
    check_overflows(image)?;
    check_parts(sagas)?;
    check_messages(image)?;
    check_counters(image)
}

fn expected_rows(id: u64, saga: &SagaRecord) -> Vec<Bytes> {
    let mut rows = vec![
        keys::saga_id(&saga.key, saga.definition),
        keys::saga_phase(saga.definition, saga.phase, saga.phase_since_ms, id),
    ];
    if saga.is_failing() {
        rows.push(keys::saga_failing(saga.definition, saga.phase, saga.phase_since_ms, id));
    }
    if saga.is_stuck() {
        rows.push(keys::saga_review(saga.definition, saga.phase, saga.phase_since_ms, id));
    }
    rows.extend(saga.all_search_keys().map(|key| keys::saga_search(&saga.key.namespace, key, id)));
    rows.extend(saga.outputs.iter().map(|output| keys::saga_output(id, output.step)));
    rows.into_iter().map(Bytes::from).collect()
}

/// A saga that waits for nothing is a defect: all that can begin has begun.
fn check_position(id: u64, saga: &SagaRecord, graph: &Graph) -> Result<(), String> {
    let at = saga.position();
    // Steps beside an acked one are open before its check.
    let is_later = |open: &OpenStep| {
        graph.pivot.has(open.step) || saga.checks().iter().any(|check| check.since_ms < open.since_ms)
    };
    if saga.awaits_checks() && saga.open.iter().any(|open| !open.undo && open.message.is_some() && is_later(open)) {
        return Err(format!("saga {id} has sent a step while a check is open: {saga:?}"));
    }
    if !saga.checks().is_empty() && saga.phase != i32::from(SagaPhase::Running) {
        return Err(format!("saga {id} has a check, but does not run: {saga:?}"));
    }
    let next = match SagaPhase::try_from(saga.phase) {
        Ok(SagaPhase::Running) => rule::forwards(graph, &at),
        Ok(SagaPhase::Compensating) => rule::backwards(graph, &at),
        Ok(SagaPhase::Completed | SagaPhase::Compensated) if saga.open.is_empty() && saga.forget_ms != 0 => {
            return Ok(());
        }
        Ok(SagaPhase::Completed | SagaPhase::Compensated) | Err(_) => {
            return Err(format!("saga {id} has ended, but something of it goes on: {saga:?}"));
        }
    };
    if next != Next::Begin(Steps::NONE) && (next != Next::End || saga.checks().is_empty()) {
        return Err(format!("saga {id} should go on with {next:?}: {saga:?}"));
    }
    let undone = at.undone | at.given_up;
    if SagaPhase::try_from(saga.phase) == Ok(SagaPhase::Compensating) && !(undone & graph.pivot).is_empty() {
        return Err(format!("the pivot of saga {id} was undone: {saga:?}"));
    }
    Ok(())
}

/// An item has a place while something of it is open or deferred, and else a bit while it needs an undo.
fn check_items(sagas: &Sagas, id: u64, saga: &SagaRecord, graph: &Graph) -> Result<(), String> {
    for each in &saga.eaches {
        let chain = graph.chain(each.step).ok_or_else(|| format!("saga {id} has a list without steps: {each:?}"))?;
        if each.open.len() > limits::SAGA_OPEN_ITEMS || each.done > each.begun || each.begun > each.count {
            return Err(format!("saga {id} has too many items: {each:?}"));
        }
        let is_given_up = saga.marks().given_up.has(each.step);
        for item in (0..each.count).filter(|index| each.has_begun(*index)).map(|index| Item { each: each.step, index })
        {
            let key = Bytes::from(Part::Item(item).key(id));
            let record: Option<ItemRecord> = sagas.parts.get(&key).map(|value| read(&key, value)).transpose()?;
            let at =
                record.unwrap_or_default().marks().position(saga.open.iter().filter(|open| open.item == Some(item)));
            let is_busy = !(at.live | at.stuck).is_empty();
            let needs_undo = !is_busy && !is_given_up && !rule::needs_undo(chain, &at).is_empty();
            if (each.open.contains(&item.index), each.awaits_undo(item.index)) != (is_busy, needs_undo) {
                return Err(format!("saga {id}: {item:?} is at {at:?}, but its list is {each:?}"));
            }
        }
    }
    Ok(())
}

/// Each saga has as many rows as it counts, and no row is without its saga.
fn check_parts(sagas: &Sagas) -> Result<(), String> {
    let mut found: BTreeMap<u64, u32> = BTreeMap::new();
    for key in sagas.parts.keys() {
        *found.entry(keys::first_number(key).unwrap_or_default()).or_default() += 1;
    }
    let counted = sagas.records.iter().filter(|(_, saga)| saga.parts > 0).map(|(id, saga)| (*id, saga.parts));
    let counted: BTreeMap<u64, u32> = counted.collect();
    if counted == found { Ok(()) } else { Err(format!("rows by saga: {counted:?} counted, found {found:?}")) }
}

/// A live step waits for a message, a signal or a time; a stuck one for a person.
fn check_open(
    image: &Image,
    id: u64,
    saga: &SagaRecord,
    definition: &SagaDefinition,
    open: &OpenStep,
) -> Result<(), String> {
    let wrong = |what: &str| Err(format!("saga {id}: {what}: {open:?}"));
    let step = definition.step(open.step).ok_or_else(|| format!("saga {id} has no step {}", open.step))?;
    let sends = !saga.key.shadow && (open.undo || step.kind() == StepKind::Queue);
    match &open.message {
        _ if open.stuck => return if open.message.is_some() { wrong("a stuck step has a message") } else { Ok(()) },
        None if sends => return wrong("a live step has no message"),
        None => {}
        Some(place) => {
            let message = image.messages.get(&(place.queue, place.sequence)).map(|(_, message)| message);
            let of = message.and_then(|message| message.saga);
            if of.is_none_or(|of| (of.saga, of.at(), of.undo) != (id, open.at(), open.undo)) {
                return wrong("the message of a live step is gone");
            }
        }
    }
    if open.until_lease_ms != 0 {
        let key = Bytes::from(keys::saga_limit(open.until_lease_ms, id, open.at()));
        if !image.sagas.limits.contains(&key)
            || (key <= image.header.saga_limits_done && !image.header.has_passed_timers())
        {
            return wrong("the time of a step has no timer");
        }
    }
    let waits = Timer::SagaWait { due: open.wait_until_ms, saga: id, step: open.step };
    if open.wait_until_ms != 0 && !image.timers.contains(&Bytes::from(image.header.timer_key(&waits))) {
        return wrong("a pause has no timer");
    }
    Ok(())
}

fn check_timers(image: &Image, id: u64, saga: &SagaRecord) -> Result<(), String> {
    for (due, timer) in [
        (saga.deadline_ms, Timer::SagaDeadline { due: saga.deadline_ms, saga: id }),
        (saga.forget_ms, Timer::SagaRetention { due: saga.forget_ms, saga: id }),
    ] {
        if due != 0 && !image.timers.contains(&Bytes::from(image.header.timer_key(&timer))) {
            return Err(format!("saga {id} has no timer {timer:?}"));
        }
    }
    Ok(())
}

/// The sagas with overflowed events have one timer each for them, and no other saga has one.
fn check_overflows(image: &Image) -> Result<(), String> {
    let timers = image.timers.iter().filter_map(|key| Timer::parse(key));
    let mut timed = Vec::from_iter(
        timers.filter(|timer| matches!(timer, Timer::SagaEvents { .. })).filter_map(|timer| timer.saga()),
    );
    timed.sort_unstable();
    let overflowed = image.sagas.records.iter().filter(|(_, saga)| !saga.overflowed_events.is_empty());
    let overflowed = Vec::from_iter(overflowed.map(|(id, _)| *id));
    if timed == overflowed {
        Ok(())
    } else {
        Err(format!("the sagas {overflowed:?} have overflowed events, but {timed:?} have timers"))
    }
}

/// Each message of a saga that can still be received is the one that the saga waits for, and it waits for no abandoned one.
fn check_messages(image: &Image) -> Result<(), String> {
    for (at, (_, message)) in image.live() {
        let Some(of) = &message.saga else { continue };
        let open = image.sagas.records.get(&of.saga).and_then(|saga| of.open_in(saga));
        let place = open.and_then(|open| open.message).map(|place| (place.queue, place.sequence));
        let is_abandoned = image.leases.get(at).is_some_and(|lease| lease.abandoned);
        if (place == Some(*at)) == is_abandoned {
            return Err(format!("the message {at:?} belongs to a saga that waits for {place:?}: {of:?}"));
        }
    }
    Ok(())
}

fn check_counters(image: &Image) -> Result<(), String> {
    let sagas = &image.sagas;
    let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
    let counted = (image.header.sagas, image.header.saga_definitions);
    let found = (count(sagas.records.len()), count(sagas.definitions.len()));
    if counted != found {
        return Err(format!("(sagas, definitions) {counted:?}, found {found:?}"));
    }
    let versions: usize = sagas.definitions.values().map(|definition| definition.versions.len()).sum();
    if versions != sagas.versions.len() {
        return Err(format!("{versions} versions of definitions counted, found {}", sagas.versions.len()));
    }
    for definition in sagas.definitions.values() {
        let of_this = || sagas.records.values().filter(|saga| saga.definition == definition.number);
        let unfinished = count(of_this().filter(|saga| saga.forget_ms == 0).count());
        let stuck = count(of_this().filter(|saga| saga.is_stuck()).count());
        let failing = count(of_this().filter(|saga| saga.is_failing()).count());
        if definition.failing != failing {
            return Err(format!("{definition:?}, but {failing} are failing"));
        }
        if (definition.unfinished, definition.stuck) != (unfinished, stuck) {
            return Err(format!("{definition:?}, but {unfinished} are unfinished and {stuck} stuck"));
        }
        for known in &definition.versions {
            let found = count(of_this().filter(|saga| saga.version == known.version).count());
            if known.sagas != found || (found == 0 && known.version != definition.newest) {
                return Err(format!("{definition:?}, but {found} sagas have version {}", known.version));
            }
        }
    }
    Ok(())
}
