//! Each key counts its messages and leases, has an entry for each ready one, stands in line exactly where it offers any, and has a timer
//! if nothing else would bring it back. The sums of its queue add up.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{At, Image, read};
use crate::ids::QueueId;
use crate::queue::counters::QueueRecord;
use crate::queue::key::lanes::{KeyEntryRecord, entry_key};
use crate::queue::key::record::KeyRecord;
use crate::queue::key::rule::KeyRule;
use crate::queue::key::turns::turn_key;
use crate::queue::lanes::LaneKind;
use crate::time::timer::Timer;

/// All that is stored of keys, by queue.
#[derive(Default)]
pub(super) struct Keys(BTreeMap<u64, OfQueue>);

#[derive(Default)]
struct OfQueue {
    records: BTreeMap<String, KeyRecord>,
    rules: BTreeMap<String, KeyRule>,
    entries: BTreeMap<Vec<u8>, KeyEntryRecord>,
    turns: BTreeMap<Vec<u8>, Bytes>,
}

impl Keys {
    pub(super) fn read(&mut self, key: &Bytes, value: &Bytes) -> Result<(), String> {
        let (queue, rest) = key.get(1..).and_then(crate::keys::split).ok_or("a short key")?;
        let (of_queue, name) = (self.0.entry(queue).or_default(), String::from_utf8_lossy(rest).into_owned());
        match key.first() {
            Some(b'7') => drop(of_queue.records.insert(name, read(key, value)?)),
            Some(b'8') => drop(of_queue.entries.insert(key.to_vec(), read(key, value)?)),
            Some(b'9') => drop(of_queue.turns.insert(key.to_vec(), value.clone())),
            Some(_) | None => drop(of_queue.rules.insert(name, read(key, value)?)),
        }
        Ok(())
    }
}

/// What the messages say of a key.
#[derive(Debug, Default, PartialEq)]
struct Found {
    depth: u64,
    leased: u64,
    /// Ready messages, by priority and lane.
    ready: BTreeMap<(u8, LaneKind), u64>,
}

pub(super) fn check(image: &Image) -> Result<(), String> {
    if let Some(id) = image.keys.0.keys().find(|id| !image.queues.contains_key(id) && !image.sweeps.contains_key(id)) {
        return Err(format!("queue {id} is gone, but its keys are not"));
    }
    let none = OfQueue::default();
    for (id, queue) in &image.queues {
        let stored = image.keys.0.get(id).unwrap_or(&none);
        check_queue(image, *id, queue, stored).map_err(|wrong| format!("queue {id}: {wrong}"))?;
    }
    Ok(())
}

fn check_queue(image: &Image, id: u64, queue: &QueueRecord, stored: &OfQueue) -> Result<(), String> {
    let mut found = of_messages(image, id, stored)?;
    let is_swept = !image.sweeps.contains_key(&id);
    let entries: u64 = found.values().flat_map(|key| key.ready.values()).sum();
    if is_swept && u64::try_from(stored.entries.len()) != Ok(entries) {
        return Err(format!("{entries} ready messages have a key, but there are {} entries", stored.entries.len()));
    }
    let mut records = BTreeMap::new();
    for (name, record) in &stored.records {
        if is_swept && record.purged_below != queue.purged_below && record.leased == 0 && record.due_ms == 0 {
            return Err(format!("nothing will delete the outdated record of the key {name:?}"));
        }
        let is_idle = record.depth == 0;
        let record = record.clone().after_purges(queue.purged_below);
        let paused = stored.rules.get(name).is_some_and(KeyRule::paused);
        check_key(image, id, &record, found.remove(name.as_str()).unwrap_or_default(), paused, is_idle)
            .map_err(|wrong| format!("the key {name:?} {wrong}: {record:?}"))?;
        records.insert(name.as_str(), record);
    }
    if let Some(name) = found.keys().next() {
        return Err(format!("the key {name:?} has messages, but no record"));
    }
    check_turns(id, queue, stored, &records, is_swept)?;
    check_sums(queue, stored, &records)?;
    let has_timer = |key: &Bytes| matches!(Timer::parse(key), Some(Timer::LaneHeads { queue, .. }) if queue.0 == id);
    if queue.keys.as_ref().is_some_and(|sums| sums.heads_lag) && !image.timers.iter().any(has_timer) {
        return Err("the heads of its lanes lag, but it has no timer".into());
    }
    let has_timer = |key: &Bytes| matches!(Timer::parse(key), Some(Timer::KeyReview { queue, .. }) if queue.0 == id);
    if queue.keys.as_ref().is_some_and(|sums| sums.review_from.is_some()) && !image.timers.iter().any(has_timer) {
        return Err("it reviews its keys, but has no timer".into());
    }
    Ok(())
}

/// Counts the messages of each key. A ready one must have its entry, and come after all that have no key.
fn of_messages<'a>(image: &'a Image, id: u64, stored: &OfQueue) -> Result<BTreeMap<&'a str, Found>, String> {
    let mut found = BTreeMap::<&str, Found>::new();
    let (mut first_keyed, mut last_older) = (BTreeMap::<u8, u64>::new(), BTreeMap::<u8, u64>::new());
    let mut later_steps = BTreeMap::new();
    let of_queue = |(at, _): &(&At, _)| at.0 == id;
    for (at, (_, message)) in image.live().filter(of_queue) {
        let state = message.state(image.states.get(at).copied(), image.leases.contains_key(at)).unwrap_or_default();
        let (lease, priority) = (image.leases.get(at), image.priorities.get(at).copied().unwrap_or_default());
        if lease.is_some_and(|lease| lease.key.as_ref() != state.keyed.then_some(&message.key)) {
            return Err(format!("the lease of {at:?} has another key than its message: {lease:?}"));
        }
        if !state.keyed {
            let last = last_older.entry(priority).or_default();
            *last = (*last).max(state.return_number.unwrap_or_default());
            continue;
        }
        let key = found.entry(&message.key).or_default();
        key.depth += 1;
        key.leased += u64::from(lease.is_some());
        let Some(number) = state.return_number else { continue };
        *key.ready.entry((priority, state.key_lane())).or_default() += 1;
        let first = first_keyed.entry(priority).or_insert(number);
        *first = number.min(*first);
        let entry =
            stored.entries.get(&entry_key(QueueId(id), &message.key, priority, state.key_lane(), state.key_entry));
        let expected = (at.1, number, state.is_later_step);
        if entry.map(|entry| (entry.place.sequence, entry.return_number, entry.is_later_step)) != Some(expected) {
            return Err(format!("message {at:?} is ready with {state:?}, but its key has the entry {entry:?}"));
        }
        let lanes = stored
            .records
            .get(&message.key)
            .into_iter()
            .flat_map(|record| &record.lanes)
            .find(|lanes| lanes.priority() == priority)
            .copied();
        let lane = lanes.map(|mut lanes| *lanes.lane(state.key_lane()));
        if !lane.is_some_and(|lane| (lane.head..=lane.last).contains(&state.key_entry)) {
            return Err(format!("message {at:?} has the entry {}, which is outside {lane:?}", state.key_entry));
        }
        let counted = lanes.and_then(|lanes| lanes.later_steps);
        let (_, numbers) = later_steps.entry((&message.key, priority)).or_insert((counted, Vec::new()));
        numbers.extend(state.is_later_step.then_some(state.key_entry));
    }
    for (counted, numbers) in later_steps.into_values() {
        super::lanes::check_later_steps(id, counted, &numbers)?;
    }
    match first_keyed.iter().find(|(priority, first)| last_older.get(priority).is_some_and(|last| last > first)) {
        Some((priority, _)) => {
            Err(format!("at priority {priority}, a message without a key comes after one with a key"))
        }
        None => Ok(found),
    }
}

fn check_key(
    image: &Image,
    id: u64,
    record: &KeyRecord,
    found: Found,
    paused: bool,
    is_idle: bool,
) -> Result<(), String> {
    let lanes = record.lanes.iter().flat_map(|lanes| {
        [
            ((lanes.priority(), LaneKind::Fresh), lanes.fresh.count),
            ((lanes.priority(), LaneKind::Returned), lanes.returned.count),
        ]
    });
    let counted =
        Found { depth: record.depth, leased: record.leased, ready: lanes.filter(|(_, count)| *count > 0).collect() };
    if counted != found {
        return Err(format!("has {found:?}, but counts otherwise"));
    }
    if record.offered > record.ready() || ((paused || record.held_until_ms().is_some()) && record.offered > 0) {
        return Err("offers too much".into());
    }
    if record.lanes.iter().any(|lanes| lanes.ready() == 0 || (lanes.turn != 0) != (record.offered > 0)) {
        return Err("is not in line exactly where it offers messages".into());
    }
    let timer = Timer::KeyDue { due: record.due_ms, queue: QueueId(id), number: record.timer };
    if record.due_ms != 0 && !image.timers.iter().any(|key| Timer::parse(key) == Some(timer)) {
        return Err("has lost its timer".into());
    }
    let is_stranded = record.ready() > 0 && record.offered == 0 && record.leased == 0 && !paused;
    if (is_idle || is_stranded || record.hold.is_some() || record.paused_until_ms != 0) && record.due_ms == 0 {
        return Err("waits for nothing".into());
    }
    Ok(())
}

fn check_turns(
    id: u64,
    queue: &QueueRecord,
    stored: &OfQueue,
    records: &BTreeMap<&str, KeyRecord>,
    is_swept: bool,
) -> Result<(), String> {
    let mut live = 0;
    for priority in 0..=9 {
        let (turns, key) = (queue.turns(priority), |number| turn_key(QueueId(id), priority, number));
        let all = records.iter().flat_map(|(name, record)| record.lanes.iter().map(move |lanes| (name, lanes)));
        let here: Vec<_> = all.filter(|(_, lanes)| lanes.priority() == priority).collect();
        let in_line = here.iter().filter(|(_, lanes)| lanes.turn != 0);
        let expected: BTreeSet<_> = in_line.map(|(name, lanes)| (key(lanes.turn), name.as_bytes())).collect();
        let found = stored.turns.range(key(turns.passed + 1)..key(u64::MAX));
        let found: BTreeSet<_> = found.map(|(key, name)| (key.clone(), &name[..])).collect();
        let ready: u64 = here.iter().map(|(_, lanes)| lanes.ready()).sum();
        if expected != found || u64::try_from(found.len()) != Ok(turns.count) || ready != turns.ready {
            return Err(format!("{turns:?} should have {ready} ready and the turns {expected:?}, but has {found:?}"));
        }
        live += found.len();
    }
    if is_swept && live != stored.turns.len() {
        return Err("there are turns before the head of a line, but there is no sweep".into());
    }
    Ok(())
}

fn check_sums(queue: &QueueRecord, stored: &OfQueue, records: &BTreeMap<&str, KeyRecord>) -> Result<(), String> {
    let sum = |of: fn(&KeyRecord) -> u64| records.values().map(of).sum::<u64>();
    let rules = |of: fn(&KeyRule) -> bool| stored.rules.values().map(|rule| u64::from(of(rule))).sum::<u64>();
    let found = [
        sum(|key| key.depth),
        sum(|key| key.leased),
        sum(|key| (key.depth > 0).into()),
        sum(|key| (key.leased > 0).into()),
        sum(|key| (key.ready() > 0 && key.offered == 0).into()),
        sum(|key| key.offered),
        rules(|_| true),
        rules(KeyRule::paused),
        sum(|key| (key.paused_until_ms != 0).into()),
    ];
    let sums = queue.keys.as_deref().cloned().unwrap_or_default();
    let counted = [
        sums.messages,
        sums.leased,
        sums.keys,
        sums.leasing_keys,
        sums.held_keys,
        sums.offered,
        sums.rules,
        sums.paused,
        sums.timed_pauses,
    ];
    if counted != found {
        return Err(format!("its keys add up to {found:?}, but it counts {sums:?}"));
    }
    Ok(())
}
