//! Turns: at each priority, the keys that offer messages stand in line. A delivery reads the first turn, its key and one entry,
//! however many keys there are, and however many of them are held.

use crate::fault::{Fault, broken};
use crate::ids::{Place, QueueId};
use crate::keys::{self, Builder, Key, Tag, rank};
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::queue::counters::QueueRecord;
use crate::queue::key::lanes::KeyLanes;
use crate::queue::key::later_steps;
use crate::queue::key::record::{KeyState, record_key};
use crate::queue::lanes::{Lane, LaneChoice, LaneKind, LaneRecord};
use crate::queue::{index, message};
use crate::state::Txn;

/// The line of keys at one priority.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct TurnsRecord {
    /// The priority.
    #[prost(uint32, tag = "1")]
    pub priority: u32,
    /// Its ready messages that have a key. The others are older: they are the first of the queue's lanes.
    #[prost(uint64, tag = "2")]
    pub ready: u64,
    /// Keys in line.
    #[prost(uint64, tag = "3")]
    pub count: u64,
    /// The turns up to this number are over.
    #[prost(uint64, tag = "4")]
    pub passed: u64,
    /// The last number given.
    #[prost(uint64, tag = "5")]
    pub last: u64,
    /// Whether an older message has the next delivery.
    #[prost(bool, tag = "6")]
    pub older_is_next: bool,
}

/// The key of a turn. Its value is the name of the key that has it.
pub(crate) fn turn_key(queue: QueueId, priority: u8, number: u64) -> Key {
    Builder::new(Tag::KeyTurn).number(queue.0).byte(rank(priority)).number(number).0
}

impl TurnsRecord {
    /// Empties the line. The sweep deletes its turns.
    pub(super) fn purge(&mut self) {
        *self = Self { priority: self.priority, passed: self.last, last: self.last, ..Self::default() };
    }
}

impl QueueRecord {
    /// The line of keys at a priority.
    pub(crate) fn turns(&self, priority: u8) -> TurnsRecord {
        let mut all = self.keys.iter().flat_map(|counters| &counters.turns);
        all.find(|turns| turns.priority == u32::from(priority)).copied().unwrap_or_default()
    }

    /// Changes it.
    pub(super) fn change_turns<T>(&mut self, priority: u8, change: impl FnOnce(&mut TurnsRecord) -> T) -> T {
        let all = &mut self.key_counters().turns;
        if let Some(turns) = all.iter_mut().find(|turns| turns.priority == u32::from(priority)) {
            return change(turns);
        }
        let mut turns = TurnsRecord { priority: priority.into(), ..TurnsRecord::default() };
        let changed = change(&mut turns);
        all.push(turns);
        changed
    }

    /// The lanes of a priority without the messages that have a key.
    pub(crate) fn lane_without_keys(&self, priority: u8) -> LaneRecord {
        let lane = self.lane(priority);
        LaneRecord { returned: lane.returned.saturating_sub(self.turns(priority).ready), ..lane }
    }

    /// Notes the delivery of a message without a key: the next one is a key's.
    pub(crate) fn count_older(&mut self, priority: u8) {
        if self.turns(priority).older_is_next {
            self.change_turns(priority, |turns| turns.older_is_next = false);
        }
    }
}

/// Puts a key at the end of the line.
pub(super) fn join(txn: &mut Txn<'_>, queue: QueueId, name: &str, lanes: &mut KeyLanes) -> Result<(), Fault> {
    lanes.turn = txn.queue_mut(queue)?.record.change_turns(lanes.priority(), |turns| {
        (turns.count, turns.last) = (turns.count.saturating_add(1), turns.last.saturating_add(1));
        turns.last
    });
    txn.overlay.put(turn_key(queue, lanes.priority(), lanes.turn), name.as_bytes().to_vec());
    Ok(())
}

/// Takes a key out of the line.
pub(super) fn leave(txn: &mut Txn<'_>, queue: QueueId, lanes: &mut KeyLanes) -> Result<(), Fault> {
    let number = std::mem::take(&mut lanes.turn);
    lanes.served = 0;
    txn.overlay.delete(turn_key(queue, lanes.priority(), number));
    txn.queue_mut(queue)?.record.change_turns(lanes.priority(), |turns| {
        turns.count = turns.count.saturating_sub(1);
        if turns.count == 0 {
            turns.passed = turns.last;
        } else if number == turns.passed.saturating_add(1) {
            turns.passed = number;
        }
    });
    Ok(())
}

/// Where the next delivery comes from.
pub(crate) enum Next {
    /// From this lane of the queue, which begins with a message without a key.
    Lane(Lane),
    /// From the returned lane of the queue: the later step with this place and number.
    Step(Place, u64),
    /// From a key.
    Key(Box<Turn>),
    /// Nothing can be delivered.
    Nothing,
    /// The receive has passed over as many turns as it may.
    Later,
}

/// The first message of the key whose turn it is.
pub(crate) struct Turn {
    key: KeyState,
    number: u64,
    /// Whether the delivery counts towards the key's weight. One out of line does not, or the key's new steps might never get a turn.
    uses_weight: bool,
    /// Whether it was chosen as a later step. That does not count as a turn of the returned lane, or one of the lanes might never get one.
    only_later: bool,
    /// Its lane in the key.
    pub kind: LaneKind,
    /// Its place.
    pub place: Place,
    /// Its number in the returned lane of the queue.
    pub return_number: u64,
}

/// Finds the next delivery. Keys that a lower limit holds by now leave the line on the way, and are counted in `passed`.
pub(crate) fn next(txn: &mut Txn<'_>, queue: QueueId, choice: LaneChoice, passed: &mut usize) -> Result<Next, Fault> {
    while *passed < limits::RECEIVE_TURNS {
        let record = &txn.existing_queue(queue)?.record;
        let priorities = record.lanes.iter().filter_map(|lane| u8::try_from(lane.priority).ok());
        let mut lines =
            priorities.map(|priority| (priority, record.lane_without_keys(priority), record.turns(priority)));
        let Some((priority, older, turns)) = lines.find(|(_, older, turns)| older.ready() > 0 || turns.count > 0)
        else {
            return Ok(Next::Nothing);
        };
        if choice == LaneChoice::OnlyLaterSteps {
            if older.later_steps.is_some() {
                return Ok(Next::Lane((priority, LaneKind::Returned)));
            }
            if let Some(key) = later_steps::next(txn, queue, priority)? {
                return Turn::find(txn, key, priority, choice, is_planted(Bug::LaterStepCostsTurn), passed);
            }
        }
        if older.ready() > 0 && (turns.count == 0 || turns.older_is_next) {
            return Ok(Next::Lane((priority, older.next_kind(choice))));
        }
        if let Some(name) = first_in_line(txn, queue, priority, turns)? {
            let key = KeyState::load(txn, queue, &name)?;
            if key.room(txn.header.lease_ms).is_ok() {
                return Turn::find(txn, key, priority, choice, true, passed);
            }
            key.review(txn)?;
        }
        *passed = passed.saturating_add(1);
    }
    Ok(Next::Later)
}

/// The first key of a line that is not empty. `None`: a bounded number of deleted turns were passed, and there are more.
fn first_in_line(txn: &mut Txn<'_>, queue: QueueId, priority: u8, turns: TurnsRecord) -> Result<Option<String>, Fault> {
    let head = turns.passed.saturating_add(1);
    let from = turn_key(queue, priority, head);
    let mut name = txn.overlay.get(&from)?;
    if name.is_none() {
        if head > turns.last {
            return Err(broken("as many turns as are counted", &from, "the line ended early"));
        }
        let end = head.saturating_add(limits::SCAN_NUMBERS);
        let found = txn.overlay.scan(&from, &turn_key(queue, priority, end), 1)?.into_iter().next();
        let first = found.as_ref().map_or(Ok(end), |(key, _)| keys::last_number(key))?;
        txn.queue_mut(queue)?.record.change_turns(priority, |turns| turns.passed = first.saturating_sub(1));
        name = found.map(|(_, name)| name);
    }
    name.map(|name| String::from_utf8(name.into()).map_err(|e| broken("a key", &from, e.to_string()))).transpose()
}

impl Turn {
    fn find(
        txn: &mut Txn<'_>,
        mut key: KeyState,
        priority: u8,
        choice: LaneChoice,
        uses_weight: bool,
        passed: &mut usize,
    ) -> Result<Next, Fault> {
        let mut lanes = *key.lanes(priority)?;
        // A message that has come back may fail for a reason of its own, and would then keep its key held.
        let probe_failed = key.record.hold.is_some_and(|hold| hold.probe_failed);
        let only_later = choice == LaneChoice::OnlyLaterSteps;
        if only_later && (probe_failed || lanes.later_steps.is_none()) {
            return Ok(Next::Nothing);
        }
        let kind = lanes.next_kind(if probe_failed { LaneChoice::FreshFirst } else { choice });
        let (number, entry) = if kind == LaneKind::Returned && txn.existing_queue(key.queue)?.record.has_ranks() {
            key.seek_returned(txn, &mut lanes, only_later, passed)?
        } else {
            let (number, entry) = key.first(txn, priority, kind, *lanes.lane(kind))?;
            lanes.lane(kind).head = number;
            (number, Some(entry))
        };
        if lanes != *key.lanes(priority)? {
            // Even if the message is not delivered, no later scan walks over the deleted entries before it.
            *key.lanes(priority)? = lanes;
            txn.put(record_key(key.queue, &key.name), &key.record);
        }
        let Some(entry) = entry else { return Ok(Next::Later) };
        let place = message::place(&entry.place, &keys::queue(key.queue))?;
        let return_number = entry.return_number;
        Ok(Next::Key(Box::new(Self { key, number, uses_weight, only_later, kind, place, return_number })))
    }

    /// Takes the message out of its lanes, for a lease. Returns its key.
    pub(crate) fn take(self, txn: &mut Txn<'_>) -> Result<String, Fault> {
        let Self { mut key, number, uses_weight, only_later, kind, place, return_number } = self;
        let (queue, priority, weight, name) = (place.queue, place.priority, key.limits.weight, key.name.clone());
        let lanes = key.lanes(priority)?;
        if lanes.later_steps.is_some() {
            // A hold, a pause or other keys may have taken it off that list.
            later_steps::note(txn, queue, &name)?;
        }
        let is_contested = !only_later && lanes.fresh.count > 0 && lanes.returned.count > 0;
        lanes.contested = lanes.contested.wrapping_add(is_contested.into());
        lanes.served = lanes.served.saturating_add(uses_weight.into());
        let record = &mut txn.queue_mut(queue)?.record;
        let has_older = record.lane_without_keys(priority).ready() > 0;
        let is_alone = record.change_turns(priority, |turns| {
            turns.older_is_next = has_older;
            turns.count == 1
        });
        if lanes.served >= weight {
            if is_planted(Bug::SecondTurn) && !is_alone {
                lanes.turn = 0;
            } else if !is_alone {
                // The review puts it at the end.
                leave(txn, queue, lanes)?;
            }
            lanes.served = 0;
        }
        key.take(txn, priority, kind, number)?;
        index::leave_returned(txn, place, return_number)?;
        key.count_lease(place.sequence, txn.header.lease_ms);
        key.review(txn)?;
        Ok(name)
    }
}
