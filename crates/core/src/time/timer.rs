//! Timers on cluster time. The key of a timer begins with the time at which it is due.

use crate::ids::{Place, QueueId};
use crate::keys::{Builder, Key, Tag, split};
use crate::saga::used_ids::IdHash;

/// What is due, and when, on cluster time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// A delayed message becomes ready.
    MessageDue { due: u64, place: Place },
    /// A pause ends.
    Resume { due: u64, queue: QueueId },
    /// The time to live of the message with this origin is over.
    MessageTtl { due: u64, place: Place },
    /// The window of a dedup id is over. The place is its message's origin; the timer's value is the id.
    DedupWindow { due: u64, place: Place },
    /// The same for several ids of a queue, which are the timer's value. The number tells such timers apart.
    DedupWindows { due: u64, queue: QueueId, number: u64 },
    /// The outcome of the message with this origin need not be kept any longer.
    RetainedOutcome { due: u64, place: Place },
    /// The window of the id of a topic's nth event is over. The timer's value is the id.
    EventId { due: u64, topic: u64, number: u64 },
    /// The deadline of a saga is over.
    SagaDeadline { due: u64, saga: u64 },
    /// The pause of a saga is over.
    SagaWait { due: u64, saga: u64, step: u32 },
    /// A saga that has ended is forgotten.
    SagaRetention { due: u64, saga: u64 },
    /// The id of a saga is free again.
    UsedSagaId { due: u64, hash: IdHash },
    /// A saga publishes more of its overflowed events.
    SagaEvents { due: u64, saga: u64 },
    /// The redrive of a queue goes on.
    Redrive { due: u64, queue: QueueId },
    /// A key has credit again, or its hold ends. The number tells the timers of a queue's keys apart; the timer's value is the key.
    KeyDue { due: u64, queue: QueueId, number: u64 },
    /// The heads of a queue's returned lanes go on over deleted entries.
    LaneHeads { due: u64, queue: QueueId },
    /// The review of a queue's held keys goes on.
    KeyReview { due: u64, queue: QueueId },
}

const MESSAGE_DUE: u8 = 1;
const RESUME: u8 = 2;
const MESSAGE_TTL: u8 = 3;
const DEDUP_WINDOW: u8 = 4;
const RETAINED_OUTCOME: u8 = 5;
const EVENT_ID: u8 = 6;
const SAGA_DEADLINE: u8 = 9;
const SAGA_WAIT: u8 = 10;
const SAGA_RETENTION: u8 = 11;
const REDRIVE: u8 = 15;
const KEY_DUE: u8 = 16;
const LANE_HEADS: u8 = 17;
const KEY_REVIEW: u8 = 18;
const DEDUP_WINDOWS: u8 = 19;
const SAGA_EVENTS: u8 = 20;
const USED_SAGA_ID: u8 = 21;

impl Timer {
    /// When it fires, on cluster time.
    pub(crate) fn due(&self) -> u64 {
        match self {
            Timer::MessageDue { due, .. }
            | Timer::Resume { due, .. }
            | Timer::MessageTtl { due, .. }
            | Timer::DedupWindow { due, .. }
            | Timer::DedupWindows { due, .. }
            | Timer::RetainedOutcome { due, .. }
            | Timer::EventId { due, .. }
            | Timer::SagaDeadline { due, .. }
            | Timer::SagaWait { due, .. }
            | Timer::SagaRetention { due, .. }
            | Timer::SagaEvents { due, .. }
            | Timer::UsedSagaId { due, .. }
            | Timer::KeyDue { due, .. }
            | Timer::LaneHeads { due, .. }
            | Timer::KeyReview { due, .. }
            | Timer::Redrive { due, .. } => *due,
        }
    }

    /// The saga that it belongs to; `None`: it belongs to a queue or a topic, or outlasts its saga.
    pub(crate) fn saga(&self) -> Option<u64> {
        match self {
            Timer::SagaDeadline { saga, .. }
            | Timer::SagaWait { saga, .. }
            | Timer::SagaRetention { saga, .. }
            | Timer::SagaEvents { saga, .. } => Some(*saga),
            Timer::MessageDue { .. }
            | Timer::Resume { .. }
            | Timer::MessageTtl { .. }
            | Timer::DedupWindow { .. }
            | Timer::DedupWindows { .. }
            | Timer::RetainedOutcome { .. }
            | Timer::EventId { .. }
            | Timer::UsedSagaId { .. }
            | Timer::KeyDue { .. }
            | Timer::LaneHeads { .. }
            | Timer::KeyReview { .. }
            | Timer::Redrive { .. } => None,
        }
    }

    /// Its key among the timers of this tag. [`Header::timer_key`](crate::state::header::Header::timer_key) says which that is.
    pub(crate) fn key_in(&self, tag: Tag) -> Key {
        let of_saga = |kind, saga, step| {
            let key = Builder::new(tag).number(self.due()).byte(kind);
            key.number(saga).byte(0).number(step).0
        };
        let of_queue = |kind, queue: QueueId, number| {
            let key = Builder::new(tag).number(self.due()).byte(kind);
            key.number(queue.0).byte(0).number(number).0
        };
        let (kind, place) = match *self {
            Timer::SagaDeadline { saga, .. } => return of_saga(SAGA_DEADLINE, saga, 0),
            Timer::SagaWait { saga, step, .. } => return of_saga(SAGA_WAIT, saga, step.into()),
            Timer::SagaRetention { saga, .. } => return of_saga(SAGA_RETENTION, saga, 0),
            Timer::SagaEvents { saga, .. } => return of_saga(SAGA_EVENTS, saga, 0),
            Timer::UsedSagaId { hash, .. } => return of_saga(USED_SAGA_ID, hash.high, hash.low.into()),
            Timer::MessageDue { place, .. } => (MESSAGE_DUE, place),
            Timer::Resume { queue, .. } => return of_queue(RESUME, queue, 0),
            Timer::Redrive { queue, .. } => return of_queue(REDRIVE, queue, 0),
            Timer::KeyDue { queue, number, .. } => return of_queue(KEY_DUE, queue, number),
            Timer::DedupWindows { queue, number, .. } => return of_queue(DEDUP_WINDOWS, queue, number),
            Timer::LaneHeads { queue, .. } => return of_queue(LANE_HEADS, queue, 0),
            Timer::KeyReview { queue, .. } => return of_queue(KEY_REVIEW, queue, 0),
            Timer::MessageTtl { place, .. } => (MESSAGE_TTL, place),
            Timer::DedupWindow { place, .. } => (DEDUP_WINDOW, place),
            Timer::RetainedOutcome { place, .. } => (RETAINED_OUTCOME, place),
            Timer::EventId { topic, number, .. } => {
                let key = Builder::new(tag).number(self.due()).byte(EVENT_ID);
                return key.number(topic).byte(0).number(number).0;
            }
        };
        let key = Builder::new(tag).number(self.due()).byte(kind);
        key.number(place.queue.0).byte(place.space_priority()).number(place.sequence).0
    }

    /// Reads a key; `None`: it is not a timer of this version.
    pub(crate) fn parse(key: &[u8]) -> Option<Timer> {
        let (tag, rest) = key.split_first()?;
        if ![Tag::Timer.byte(), Tag::SagaTimer.byte()].contains(tag) {
            return None;
        }
        let (due, rest) = split(rest)?;
        let (kind, rest) = rest.split_first()?;
        let (queue, rest) = split(rest)?;
        let (space_priority, rest) = rest.split_first()?;
        let (sequence, rest) = split(rest)?;
        if !rest.is_empty() {
            return None;
        }
        let queue = QueueId(queue);
        let place = Place::from_parts(queue, *space_priority, sequence)?;
        match *kind {
            MESSAGE_DUE => Some(Timer::MessageDue { due, place }),
            RESUME => Some(Timer::Resume { due, queue }),
            REDRIVE => Some(Timer::Redrive { due, queue }),
            KEY_DUE => Some(Timer::KeyDue { due, queue, number: sequence }),
            LANE_HEADS => Some(Timer::LaneHeads { due, queue }),
            KEY_REVIEW => Some(Timer::KeyReview { due, queue }),
            MESSAGE_TTL => Some(Timer::MessageTtl { due, place }),
            DEDUP_WINDOW => Some(Timer::DedupWindow { due, place }),
            DEDUP_WINDOWS => Some(Timer::DedupWindows { due, queue, number: sequence }),
            RETAINED_OUTCOME => Some(Timer::RetainedOutcome { due, place }),
            EVENT_ID => Some(Timer::EventId { due, topic: queue.0, number: sequence }),
            SAGA_DEADLINE => Some(Timer::SagaDeadline { due, saga: queue.0 }),
            SAGA_WAIT => Some(Timer::SagaWait { due, saga: queue.0, step: u32::try_from(sequence).ok()? }),
            SAGA_RETENTION => Some(Timer::SagaRetention { due, saga: queue.0 }),
            SAGA_EVENTS => Some(Timer::SagaEvents { due, saga: queue.0 }),
            USED_SAGA_ID => {
                Some(Timer::UsedSagaId { due, hash: IdHash { high: queue.0, low: sequence.try_into().ok()? } })
            }
            _ => None,
        }
    }
}

/// All timers of this tag up to and with `due`.
pub(crate) fn timers_until(tag: Tag, due: u64) -> (Key, Key) {
    (Builder::new(tag).0, Builder::new(tag).number(due.saturating_add(1)).0)
}
