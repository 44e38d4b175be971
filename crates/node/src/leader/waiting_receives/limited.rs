//! Waiting receives of queues that have limits: `max_leased`, a rate, keys, or dependencies with their breakers.
//!
//! A limit that allows nothing more has a line of queues. When it has room again, they take turns, one receive after the
//! other, and a queue that comes later stands behind them. Nothing is proposed for a limit without room, so an empty receive
//! does not reach the log. `apply` says when there is room ([`Effect::Room`](ticketrail_core::Effect)), and so does the clock:
//! for a credit that grows, and for the next probe.
//!
//! The receives of a queue are served in the order of their arrival. Without more, a worker that polls would be the last at each
//! poll, and gone when its turn comes. So a receive that is held back until its wait is over **leaves its place** to the next one
//! that waits for about as long, and the queue keeps its place in the line. A poll without a wait stays for [`TURN`], so that it is
//! there for some of the slots that get free.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use ticketrail_core::Stamp;
use ticketrail_core::command::QueueRef;

use super::{Inner, WaitingReceives};
use crate::leader::proposal_queue::PendingRequest;
use crate::system::clock::Instant;

/// The longest time between two looks at a limit without room. It is limited because a hint may be lost, and because cluster
/// time may run a little faster than the clock that measures the wait.
const LONGEST: Duration = Duration::from_secs(1);
/// The shortest.
const SHORTEST: Duration = Duration::from_millis(1);

/// The shortest wait of a receive that a limit holds back.
pub(crate) const TURN: Duration = Duration::from_millis(100);
/// For how long a queue keeps the places of receives that are gone.
const KEPT: Duration = Duration::from_secs(10);

/// Whose limits hold back a queue.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum HeldBy {
    /// Its own.
    Queue(QueueRef),
    /// Those of the dependency with this id.
    Dependency(u64),
}

/// Queues with waiting receives, in line for a limit without room. Each queue stands in one line.
#[derive(Debug, Default)]
pub(super) struct Lines {
    lines: HashMap<HeldBy, Line>,
    places: HashMap<QueueRef, HeldBy>,
    due: BTreeSet<(Instant, HeldBy)>,
    /// Only queues in a line have an entry.
    kept: HashMap<QueueRef, Kept>,
}

/// The places of receives that are gone. There are at most as many as receives have waited at one time.
#[derive(Debug)]
struct Kept {
    /// The kind of wait, and the number in the order of arrival.
    places: BTreeSet<(u32, u64)>,
    until: Instant,
}

/// Waits of one kind differ by less than a factor of two.
fn kind_of(wait: Duration) -> u32 {
    wait.max(TURN).as_millis().ilog2()
}

#[derive(Debug)]
struct Line {
    queues: VecDeque<QueueRef>,
    /// When to look again.
    look_at: Instant,
}

impl Lines {
    /// The first of these queues that stands in a line.
    pub(super) fn in_line<'a>(&self, queues: &'a [QueueRef]) -> Option<&'a QueueRef> {
        queues.iter().find(|queue| self.places.contains_key(*queue))
    }

    /// Keeps the place of a receive whose wait is over, if one of its queues is in a line.
    pub(super) fn keep(&mut self, queues: &[QueueRef], wait: Duration, arrival: u64, now: Instant) {
        let Some(queue) = self.in_line(queues) else { return };
        let kept = self.kept.entry(queue.clone()).or_insert_with(|| Kept { places: BTreeSet::new(), until: now });
        kept.places.insert((kind_of(wait), arrival));
        kept.until = now + KEPT;
    }

    /// Takes the first place that a receive with such a wait has left at one of these queues.
    pub(super) fn take_kept(&mut self, queues: &[QueueRef], wait: Duration) -> Option<u64> {
        if self.kept.is_empty() {
            return None;
        }
        let kind = kind_of(wait);
        queues.iter().find_map(|queue| {
            let places = &mut self.kept.get_mut(queue)?.places;
            let place = places.range((kind, 0)..=(kind, u64::MAX)).next().copied()?;
            places.remove(&place);
            Some(place.1)
        })
    }

    /// Whether a queue without receives stays in its line, because some may come back.
    fn is_kept(&self, queue: &QueueRef, now: Instant) -> bool {
        self.kept.get(queue).is_some_and(|kept| kept.until > now && !kept.places.is_empty())
    }

    /// Puts queues without receives back to the front of a line.
    fn put_back(&mut self, held_by: &HeldBy, queues: Vec<QueueRef>, now: Instant) {
        for queue in queues.into_iter().rev() {
            let look_at = self.lines.get(held_by).map_or(now + LONGEST, |line| line.look_at);
            self.add(held_by, queue, look_at, true);
        }
    }

    /// Adds a queue at the end of a line, or at its front if it has had its turn in vain.
    fn add(&mut self, held_by: &HeldBy, queue: QueueRef, look_at: Instant, at_front: bool) {
        self.places.insert(queue.clone(), held_by.clone());
        let line = self.lines.entry(held_by.clone()).or_insert_with(|| Line { queues: VecDeque::new(), look_at });
        self.due.remove(&(line.look_at, held_by.clone()));
        if at_front {
            line.look_at = look_at;
            line.queues.push_front(queue);
        } else {
            line.look_at = line.look_at.min(look_at);
            line.queues.push_back(queue);
        }
        self.due.insert((line.look_at, held_by.clone()));
    }

    /// Takes the first queue of a line.
    fn next(&mut self, held_by: &HeldBy) -> Option<QueueRef> {
        let line = self.lines.get_mut(held_by)?;
        let queue = line.queues.pop_front()?;
        if line.queues.is_empty() {
            self.due.remove(&(line.look_at, held_by.clone()));
            self.lines.remove(held_by);
        }
        self.places.remove(&queue);
        Some(queue)
    }

    /// When the first line must be looked at.
    pub(super) fn first_due(&self) -> Option<Instant> {
        self.due.first().map(|(at, _)| *at)
    }

    /// The lines that must be looked at by now.
    pub(super) fn due(&self, now: Instant) -> Vec<HeldBy> {
        self.due.iter().take_while(|(at, _)| *at <= now).map(|(_, held_by)| held_by.clone()).collect()
    }
}

/// What came of a queue's turn.
enum Turn {
    /// One of its receives is proposed.
    Served,
    /// A limit has no room, or other queues wait for it.
    Held(HeldBy, Instant),
    /// No receive waits, but some may come back.
    Away,
    /// No message is ready, or no receive waits.
    Idle,
}

impl Inner {
    /// The first queue of a line for which a receive waits.
    fn first_in_line(&self, held_by: &HeldBy) -> Option<&QueueRef> {
        self.lines.lines.get(held_by)?.queues.iter().find(|queue| self.queues.contains_key(*queue))
    }
}

impl WaitingReceives {
    /// Something has changed for a queue with limits: it has its turn now, or waits for it.
    pub(super) fn serve_limited(&self, queue: &QueueRef) {
        let mut inner = self.inner.lock();
        if let Some(held_by) = inner.lines.places.get(queue).cloned() {
            // There may be room by now. Behind others, the queue waits for its turn.
            let is_first = inner.first_in_line(&held_by) == Some(queue);
            drop(inner);
            if is_first {
                self.serve_line(&held_by);
            }
            return;
        }
        let mut served = Vec::new();
        loop {
            match self.turn(&mut inner, queue, None, &mut served) {
                Turn::Served => {}
                Turn::Held(held_by, look_at) => {
                    inner.lines.add(&held_by, queue.clone(), look_at, false);
                    self.again.notify_one();
                    break;
                }
                Turn::Away | Turn::Idle => break,
            }
        }
        drop(inner);
        self.propose_all(served);
    }

    /// Gives the queues of a line their turns, until the limit has no room.
    pub(super) fn serve_line(&self, line: &HeldBy) {
        let mut inner = self.inner.lock();
        let (mut served, mut away) = (Vec::new(), Vec::new());
        while let Some(queue) = inner.lines.next(line) {
            match self.turn(&mut inner, &queue, Some(line), &mut served) {
                Turn::Served => inner.lines.add(line, queue, self.clock.now() + SHORTEST, false),
                Turn::Held(held_by, look_at) => {
                    let is_over = held_by == *line;
                    inner.lines.add(&held_by, queue, look_at, is_over);
                    if is_over {
                        break;
                    }
                }
                Turn::Away => away.push(queue),
                Turn::Idle => {
                    inner.lines.kept.remove(&queue);
                }
            }
        }
        inner.lines.put_back(line, away, self.clock.now());
        drop(inner);
        self.propose_all(served);
    }

    fn propose_all(&self, served: Vec<PendingRequest>) {
        for pending in served {
            self.queue.push_own(vec![pending]);
        }
    }

    /// Proposes the first receive of a queue, if all of its limits allow that. `line` is the one whose first place it had.
    fn turn(
        &self,
        inner: &mut Inner,
        queue: &QueueRef,
        line: Option<&HeldBy>,
        served: &mut Vec<PendingRequest>,
    ) -> Turn {
        let Some(first) = inner.first(queue) else {
            return if inner.lines.is_kept(queue, self.clock.now()) { Turn::Away } else { Turn::Idle };
        };
        let (term, now) =
            self.lead.borrow().as_ref().map_or((0, Stamp::default()), |lead| (lead.leader.term, lead.clock.stamp()));
        let found = match self.state.limits(queue, term, now) {
            Ok(Some(found)) => found,
            Ok(None) => return Turn::Idle,
            Err(fault) => {
                self.broken.report(fault.to_string());
                return Turn::Idle;
            }
        };
        let requested = self.in_flight.demand(queue).requested;
        let mut room = found.ready.saturating_sub(requested);
        if room == 0 {
            return Turn::Idle;
        }
        for limit in &found.limits {
            let (held_by, taken) = match limit.dependency_id {
                0 => (HeldBy::Queue(queue.clone()), requested),
                id => (HeldBy::Dependency(id), self.in_flight.leases_of(id)),
            };
            let free = limit.free.saturating_sub(taken);
            let has_others = line != Some(&held_by) && inner.first_in_line(&held_by).is_some();
            if free == 0 || has_others {
                let wait = limit.more_at.map_or(LONGEST, |at| Duration::from_millis(at.since(now.at)));
                let wait = if free == 0 { wait.clamp(SHORTEST, LONGEST) } else { SHORTEST };
                return Turn::Held(held_by, self.clock.now() + wait);
            }
            room = room.min(free);
        }
        let Some(waiter) = self.remove(inner, first) else { return Turn::Idle };
        let asked_for = u64::from(waiter.receive.max).min(room);
        let dependencies: BTreeSet<u64> =
            found.limits.iter().map(|limit| limit.dependency_id).filter(|id| *id != 0).collect();
        served.push(self.request_for(waiter, queue, asked_for, dependencies));
        Turn::Served
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(name: &str) -> QueueRef {
        QueueRef { namespace: "default".into(), name: name.into() }
    }

    #[test]
    fn queues_take_turns_and_each_stands_in_one_line() {
        let (mut lines, now) = (Lines::default(), Instant::now());
        let (gateway, own) = (HeldBy::Dependency(1), HeldBy::Queue(queue("mail")));
        lines.add(&gateway, queue("payment"), now + LONGEST, false);
        lines.add(&gateway, queue("refunds"), now + SHORTEST, false);
        lines.add(&own, queue("mail"), now + LONGEST, false);
        assert_eq!(lines.first_due(), Some(now + SHORTEST));
        assert_eq!(lines.due(now + SHORTEST), std::slice::from_ref(&gateway));
        // The first one was served, and waits behind the other. That gets nothing, and stays the first.
        assert_eq!(lines.next(&gateway), Some(queue("payment")));
        lines.add(&gateway, queue("payment"), now + LONGEST, false);
        assert_eq!(lines.next(&gateway), Some(queue("refunds")));
        lines.add(&gateway, queue("refunds"), now + LONGEST, true);
        assert_eq!(lines.due(now + SHORTEST), []);
        assert_eq!([lines.next(&gateway), lines.next(&gateway)], [Some(queue("refunds")), Some(queue("payment"))]);
        assert_eq!((lines.next(&gateway), lines.next(&own)), (None, Some(queue("mail"))));
        assert!(lines.lines.is_empty() && lines.places.is_empty() && lines.due.is_empty());
    }
}
