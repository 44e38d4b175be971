//! The ready messages of a queue are in lanes, two for each priority: messages that came back, and new ones.

use crate::fault::{Fault, broken};
use crate::ids::{Place, PlaceRecord, QueueId, Space};
use crate::keys::{self, Builder, Key, Tag, rank};
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::queue::counters::QueueRecord;
use crate::queue::lane_search::LaterSteps;
use crate::queue::message;
use crate::queue::message::MessageRecord;
use crate::records::decode;
use crate::state::Txn;

/// The two lanes of one priority.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct LaneRecord {
    /// The priority.
    #[prost(uint32, tag = "1")]
    pub priority: u32,
    /// The fresh lane begins at this sequence. All messages before it were leased, were purged, or are gone.
    #[prost(uint64, tag = "2")]
    pub fresh_head: u64,
    /// Messages in the fresh lane now.
    #[prost(uint64, tag = "3")]
    pub fresh: u64,
    /// The returned lane begins at this number.
    #[prost(uint64, tag = "4")]
    pub returned_head: u64,
    /// Messages in the returned lane now.
    #[prost(uint64, tag = "5")]
    pub returned: u64,
    /// Deliveries made while neither lane was empty. Every fourth is from the fresh lane.
    #[prost(uint64, tag = "6")]
    pub turn: u64,
    /// Whether a message behind the head was taken out since the fresh lane was last empty. Then a scan may meet
    /// deleted keys between the messages.
    #[prost(bool, tag = "7")]
    pub fresh_holed: bool,
    /// The same for the returned lane.
    #[prost(bool, tag = "8")]
    pub returned_holed: bool,
    /// The later steps without a key in the returned lane.
    #[prost(message, optional, tag = "9")]
    pub later_steps: Option<LaterSteps>,
}

/// A message in the returned lane.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ReturnRecord {
    /// [`Place::space_priority`] of the message's place.
    #[prost(uint32, tag = "1")]
    pub space_priority: u32,
    /// Its sequence.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// Since when it is ready, on cluster time.
    #[prost(uint64, tag = "3")]
    pub since_ms: u64,
    /// Whether its lane counts it among its [`LaterSteps`].
    #[prost(bool, tag = "4")]
    pub is_later_step: bool,
}

impl ReturnRecord {
    /// The message's place in `queue`. The record is stored under `key`.
    pub(crate) fn place(&self, queue: QueueId, key: &[u8]) -> Result<Place, Fault> {
        let ReturnRecord { space_priority, sequence, .. } = *self;
        message::place(&PlaceRecord { queue: queue.0, space_priority, sequence }, key)
    }
}

pub(crate) fn returned_key(queue: QueueId, priority: u8, number: u64) -> Key {
    Builder::new(Tag::ReturnedMessage).number(queue.0).byte(rank(priority)).number(number).0
}

/// While neither lane is empty, one delivery of so many comes from the fresh lane.
const FRESH_TURN: u64 = 4;

/// One of the two lanes of a priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LaneKind {
    /// Messages that came back: failed, expired lease, released, due, next of their group.
    Returned,
    /// New messages.
    Fresh,
}

/// How a receive chooses between the two lanes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LaneChoice {
    /// The returned lane, but for every fourth delivery.
    InTurn,
    /// The fresh lane.
    FreshFirst,
    /// In turn, but the fresh lane if the returned one has only later steps.
    EarlySteps,
    /// The later steps in the returned lane. The receive leaves the queue when there are none.
    OnlyLaterSteps,
}

impl LaneChoice {
    /// The lane of the next delivery, by the messages in each lane and the deliveries made while neither was empty.
    pub(crate) fn next(self, returned: u64, later: Option<LaterSteps>, fresh: u64, contested: u64) -> LaneKind {
        let is_fresh_turn = match self {
            LaneChoice::EarlySteps if later.is_some_and(|later| later.count == returned) => true,
            LaneChoice::InTurn | LaneChoice::EarlySteps => contested % FRESH_TURN == FRESH_TURN - 1,
            LaneChoice::FreshFirst => true,
            LaneChoice::OnlyLaterSteps => false,
        };
        if returned == 0 || (fresh > 0 && is_fresh_turn) { LaneKind::Fresh } else { LaneKind::Returned }
    }
}

impl LaneKind {
    /// The lane of a ready message, and its number there.
    pub(crate) fn of(place: Place, return_number: Option<u64>) -> (Self, u64) {
        return_number.map_or((LaneKind::Fresh, place.sequence), |number| (LaneKind::Returned, number))
    }
}

/// A lane: its priority and its kind.
pub(crate) type Lane = (u8, LaneKind);

impl LaneRecord {
    fn new(priority: u8) -> Self {
        Self { priority: priority.into(), fresh_head: 1, returned_head: 1, ..Self::default() }
    }

    /// Messages in both lanes.
    pub(crate) fn ready(&self) -> u64 {
        self.fresh.saturating_add(self.returned)
    }

    /// The lane that the next delivery comes from.
    pub(crate) fn next_kind(&self, choice: LaneChoice) -> LaneKind {
        choice.next(self.returned, self.later_steps, self.fresh, self.turn)
    }

    /// How many messages one scan of a lane reads, if `wanted` are wanted. Among deleted keys it reads only one: if it
    /// read more than it takes, the next receive would walk over the same deleted keys again.
    pub(crate) fn reads(&self, kind: LaneKind, wanted: usize) -> usize {
        let (holds, holed) = match kind {
            LaneKind::Returned => (self.returned, self.returned_holed),
            LaneKind::Fresh => (self.fresh, self.fresh_holed),
        };
        let holds = usize::try_from(holds).unwrap_or(usize::MAX);
        if holed { 1 } else { wanted.min(holds).clamp(1, limits::SCAN_KEYS) }
    }

    /// Takes the first message out of a lane, whose head moves behind it.
    pub(crate) fn take_first(&mut self, kind: LaneKind, number: u64) {
        *self.head(kind) = number.saturating_add(1);
        self.shrink(kind);
    }

    /// Takes any message out of a lane. The head moves only if this message is the first.
    pub(crate) fn take_out(&mut self, kind: LaneKind, number: u64) {
        let head = self.head(kind);
        if *head == number {
            *head = head.saturating_add(1);
        } else {
            match kind {
                LaneKind::Returned => self.returned_holed = true,
                LaneKind::Fresh => self.fresh_holed = true,
            }
        }
        self.shrink(kind);
    }

    fn head(&mut self, kind: LaneKind) -> &mut u64 {
        match kind {
            LaneKind::Returned => &mut self.returned_head,
            LaneKind::Fresh => &mut self.fresh_head,
        }
    }

    /// Counts one message less. An empty lane has no deleted keys behind its head.
    fn shrink(&mut self, kind: LaneKind) {
        let (holds, holed) = match kind {
            LaneKind::Returned => (&mut self.returned, &mut self.returned_holed),
            LaneKind::Fresh => (&mut self.fresh, &mut self.fresh_holed),
        };
        *holds = holds.saturating_sub(1);
        *holed &= *holds > 0;
    }
}

impl QueueRecord {
    /// The lanes of a priority.
    pub(crate) fn lane(&self, priority: u8) -> LaneRecord {
        let known = self.lanes.iter().find(|lane| lane.priority == u32::from(priority));
        known.copied().unwrap_or_else(|| LaneRecord::new(priority))
    }

    /// Changes the lanes of a priority.
    pub(crate) fn change_lane(&mut self, priority: u8, change: impl FnOnce(&mut LaneRecord)) {
        match self.lanes.iter_mut().find(|lane| lane.priority == u32::from(priority)) {
            Some(lane) => change(lane),
            None => {
                let mut lane = LaneRecord::new(priority);
                change(&mut lane);
                let at = self.lanes.partition_point(|known| known.priority > lane.priority);
                self.lanes.insert(at, lane);
            }
        }
    }

    /// The lane that the next delivery comes from. The highest priority that has a ready message goes first. `None`: no
    /// message is ready.
    pub(crate) fn next_lane(&self, choice: LaneChoice) -> Option<Lane> {
        let ready = |lane: &&LaneRecord| lane.ready() > 0;
        let lane = if is_planted(Bug::PriorityUpsideDown) {
            self.lanes.iter().rev().find(ready)
        } else {
            self.lanes.iter().find(ready)
        }?;
        Some((u8::try_from(lane.priority).unwrap_or(limits::PRIORITY_MAX), lane.next_kind(choice)))
    }

    /// Counts a delivery of a message without a key, before it is taken out of the lane.
    pub(crate) fn count_turn(&mut self, priority: u8) {
        let keyed = self.turns(priority).ready;
        self.count_older(priority);
        self.change_lane(priority, |lane| {
            if lane.fresh > 0 && lane.returned > keyed {
                lane.turn = lane.turn.wrapping_add(1);
            }
        });
    }

    /// Whether a lane has messages with keys.
    pub(crate) fn has_keys_in(&self, (priority, kind): Lane) -> bool {
        kind == LaneKind::Returned && self.turns(priority).ready > 0
    }

    /// Moves the head of a lane forward, to its first message.
    pub(crate) fn move_head(&mut self, (priority, kind): Lane, first: u64) {
        self.change_lane(priority, |lane| *lane.head(kind) = first);
    }

    /// Empties all lanes: their heads move behind all messages.
    pub(crate) fn empty_lanes(&mut self) {
        let (fresh_head, returned_head) = (self.last_sequence.saturating_add(1), self.last_return.saturating_add(1));
        for lane in &mut self.lanes {
            let (priority, turn) = (lane.priority, lane.turn);
            *lane = LaneRecord { priority, turn, fresh_head, returned_head, ..LaneRecord::default() };
        }
    }
}

/// The keys of a lane, from its head on.
pub(crate) fn range(queue: QueueId, record: &QueueRecord, (priority, kind): Lane) -> (Key, Key) {
    let lane = record.lane(priority);
    match kind {
        LaneKind::Returned => {
            (keys::returned(queue, priority, lane.returned_head), keys::returned(queue, priority, u64::MAX))
        }
        LaneKind::Fresh => (keys::fresh(queue, priority, lane.fresh_head), keys::fresh(queue, priority, u64::MAX)),
    }
}

/// The first message of a lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct First {
    /// Its number there.
    pub number: u64,
    /// Its place.
    pub place: Place,
    /// Since when it is ready, on cluster time.
    pub since_ms: u64,
}

/// The first message of a lane. `None`: the lane is empty, or it has messages with keys and its [head](crate::queue::key::heads) has
/// not come near the first yet.
pub(crate) fn first(txn: &Txn<'_>, queue: QueueId, record: &QueueRecord, lane: Lane) -> Result<Option<First>, Fault> {
    let (from, mut to) = range(queue, record, lane);
    if record.has_keys_in(lane) {
        to = keys::returned(queue, lane.0, record.lane(lane.0).returned_head.saturating_add(limits::SCAN_NUMBERS));
    }
    let Some((key, value)) = txn.overlay.scan(&from, &to, 1)?.into_iter().next() else { return Ok(None) };
    let number = keys::last_number(&key)?;
    let (place, since_ms) = match lane.1 {
        LaneKind::Returned => {
            let entry: ReturnRecord = decode("a place in the returned lane", &key, value)?;
            (entry.place(queue, &key)?, entry.since_ms)
        }
        LaneKind::Fresh => {
            let message: MessageRecord = decode("a message", &key, value)?;
            (fresh_place(queue, lane.0, number), message.enqueued_at_ms)
        }
    };
    Ok(Some(First { number, place, since_ms }))
}

/// The fault that a lane holds fewer messages than are counted.
pub(crate) fn ended_early(queue: QueueId, lane: Lane) -> Fault {
    broken("as many messages in a lane as are counted", &keys::queue(queue), format!("{lane:?} ended early"))
}

/// A place in the fresh lane.
pub(crate) fn fresh_place(queue: QueueId, priority: u8, sequence: u64) -> Place {
    Place { queue, space: Space::Fresh, priority, sequence }
}
