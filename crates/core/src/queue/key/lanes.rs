//! The ready messages of a key: two lanes for each priority, as a queue has.
//!
//! The entries of a lane have consecutive numbers, so a delivery finds the first without a scan. An empty lane begins again at the
//! return number of its next message. No entry has a higher number than its message's return number, so it never meets one that a
//! purge has left.

use crate::fault::{Fault, broken};
use crate::ids::{Place, PlaceRecord, QueueId};
use crate::keys::{self, Builder, Key, Tag, rank};
use crate::queue::key::later_steps;
use crate::queue::key::record::{KeyState, record_key};
use crate::queue::lane_search::{LaterSteps, seek};
use crate::queue::lanes::{LaneChoice, LaneKind};
use crate::queue::message::StateRecord;
use crate::records::decode;
use crate::saga::instance::counted;
use crate::state::Txn;

/// What a key has at one priority.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct KeyLanes {
    /// The priority.
    #[prost(uint32, tag = "1")]
    pub priority: u32,
    /// Messages that were ready when they entered the queue.
    #[prost(message, required, tag = "2")]
    pub fresh: KeyLane,
    /// Messages that became ready later.
    #[prost(message, required, tag = "3")]
    pub returned: KeyLane,
    /// Deliveries made while neither lane was empty.
    #[prost(uint64, tag = "4")]
    pub contested: u64,
    /// The number of its [turn](crate::queue::key::turns); 0: it is not in line.
    #[prost(uint64, tag = "5")]
    pub turn: u64,
    /// Deliveries in that turn so far.
    #[prost(uint32, tag = "6")]
    pub served: u32,
    /// The later steps in the returned lane.
    #[prost(message, optional, tag = "7")]
    pub later_steps: Option<LaterSteps>,
}

/// One lane of a key.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct KeyLane {
    /// Its entries.
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// None has a lower number.
    #[prost(uint64, tag = "2")]
    pub head: u64,
    /// The last number given.
    #[prost(uint64, tag = "3")]
    pub last: u64,
}

/// A message in a lane of its key.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct KeyEntryRecord {
    /// Its place.
    #[prost(message, required, tag = "1")]
    pub place: PlaceRecord,
    /// Its number in the returned lane of its queue.
    #[prost(uint64, tag = "2")]
    pub return_number: u64,
    /// Since when it is ready, on cluster time.
    #[prost(uint64, tag = "3")]
    pub since_ms: u64,
    /// Whether its lane counts it among its [`LaterSteps`].
    #[prost(bool, tag = "4")]
    pub is_later_step: bool,
}

pub(crate) fn entry_key(queue: QueueId, name: &str, priority: u8, kind: LaneKind, number: u64) -> Key {
    let of_key = counted(Builder::new(Tag::KeyEntry).number(queue.0), name);
    of_key.byte(rank(priority)).byte((kind == LaneKind::Fresh).into()).number(number).0
}

impl KeyLanes {
    /// Messages in both lanes.
    pub(crate) fn ready(&self) -> u64 {
        self.fresh.count.saturating_add(self.returned.count)
    }

    pub(crate) fn priority(&self) -> u8 {
        u8::try_from(self.priority).unwrap_or(u8::MAX)
    }

    pub(crate) fn lane(&mut self, kind: LaneKind) -> &mut KeyLane {
        match kind {
            LaneKind::Fresh => &mut self.fresh,
            LaneKind::Returned => &mut self.returned,
        }
    }

    /// The lane that the next delivery comes from.
    pub(super) fn next_kind(&self, choice: LaneChoice) -> LaneKind {
        choice.next(self.returned.count, self.later_steps, self.fresh.count, self.contested)
    }
}

impl StateRecord {
    /// The lane of its key that a ready message is in.
    pub(crate) fn key_lane(&self) -> LaneKind {
        if self.fresh_in_key { LaneKind::Fresh } else { LaneKind::Returned }
    }
}

impl KeyState {
    /// Its lanes of a priority, which must have a message.
    pub(super) fn lanes(&mut self, priority: u8) -> Result<&mut KeyLanes, Fault> {
        let missing = || broken("a key with a ready message", &record_key(self.queue, &self.name), "it has none");
        self.record.lanes.iter_mut().find(|lanes| lanes.priority() == priority).ok_or_else(missing)
    }

    /// Adds a message at the end of a lane, and notes that in `state`, which has its return number.
    pub(super) fn push(
        &mut self,
        txn: &mut Txn<'_>,
        place: Place,
        kind: LaneKind,
        state: &mut StateRecord,
    ) -> Result<(), Fault> {
        let (priority, return_number) = (place.priority, state.return_number.unwrap_or_default());
        if self.record.lanes.iter().all(|lanes| lanes.priority() != priority) {
            self.record.lanes.push(KeyLanes { priority: priority.into(), ..KeyLanes::default() });
        }
        let lane = self.lanes(priority)?.lane(kind);
        *lane = match lane.count {
            0 => KeyLane { count: 1, head: return_number, last: return_number },
            count => KeyLane { count: count.saturating_add(1), last: lane.last.saturating_add(1), ..*lane },
        };
        (state.key_entry, state.fresh_in_key) = (lane.last, kind == LaneKind::Fresh);
        let (since_ms, is_later_step) = (txn.header.cluster_ms, state.is_later_step);
        if is_later_step {
            let lanes = self.lanes(priority)?;
            lanes.later_steps = Some(LaterSteps::with(lanes.later_steps, state.key_entry));
            later_steps::note(txn, self.queue, &self.name)?;
        }
        let entry = KeyEntryRecord { place: place.into(), return_number, since_ms, is_later_step };
        txn.put(entry_key(self.queue, &self.name, priority, kind, state.key_entry), &entry);
        txn.queue_mut(self.queue)?.record.change_turns(priority, |turns| turns.ready = turns.ready.saturating_add(1));
        Ok(())
    }

    /// Takes the entry with this number out of a lane.
    pub(super) fn take(&mut self, txn: &mut Txn<'_>, priority: u8, kind: LaneKind, number: u64) -> Result<(), Fault> {
        let lane = self.lanes(priority)?.lane(kind);
        *lane = match lane.count {
            0 | 1 => KeyLane::default(),
            count => {
                let head = lane.head.saturating_add((lane.head == number).into());
                KeyLane { count: count.saturating_sub(1), head, ..*lane }
            }
        };
        let key = entry_key(self.queue, &self.name, priority, kind, number);
        if let Some(later) = self.lanes(priority)?.later_steps
            && txn.existing::<KeyEntryRecord>("an entry of a key", &key)?.is_later_step
        {
            self.lanes(priority)?.later_steps = later.without(number);
        }
        txn.overlay.delete(key);
        txn.queue_mut(self.queue)?.record.change_turns(priority, |turns| turns.ready = turns.ready.saturating_sub(1));
        Ok(())
    }

    /// [Seeks](seek) the first entry of a returned lane, or its first later step, and notes in `lanes` how far it has come.
    pub(super) fn seek_returned(
        &self,
        txn: &Txn<'_>,
        lanes: &mut KeyLanes,
        only_later: bool,
        passed: &mut usize,
    ) -> Result<(u64, Option<KeyEntryRecord>), Fault> {
        let (priority, lane) = (lanes.priority(), lanes.returned);
        let key_of = |number| entry_key(self.queue, &self.name, priority, LaneKind::Returned, number);
        let later = lanes.later_steps.filter(|_| only_later);
        let from = later.map_or(lane.head, |later| later.cursor.max(lane.head));
        let is_wanted = |entry: &KeyEntryRecord| entry.is_later_step || !only_later;
        let (number, entry) = seek(txn, key_of, from..=lane.last, passed, is_wanted)?;
        if let Some(later) = later {
            lanes.later_steps = Some(LaterSteps { cursor: number, ..later });
        }
        if later.is_none_or(|later| later.count == lane.count) {
            lanes.returned.head = number;
        }
        Ok((number, entry))
    }

    /// The first entry of a lane that is not empty, and its number.
    pub(super) fn first(
        &self,
        txn: &Txn<'_>,
        priority: u8,
        kind: LaneKind,
        lane: KeyLane,
    ) -> Result<(u64, KeyEntryRecord), Fault> {
        const WHAT: &str = "an entry of a key";
        let key = |number| entry_key(self.queue, &self.name, priority, kind, number);
        if let Some(entry) = txn.record(WHAT, &key(lane.head))? {
            return Ok((lane.head, entry));
        }
        let found = txn.overlay.scan(&key(lane.head), &key(lane.last.saturating_add(1)), 1)?.into_iter().next();
        let (key, value) = found.ok_or_else(|| self.broken("a lane ended early"))?;
        Ok((keys::last_number(&key)?, decode(WHAT, &key, value)?))
    }
}
