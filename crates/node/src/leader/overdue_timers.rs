//! Picks the timers that should not wait for a burst of others.
//!
//! Reading a timer is far cheaper than firing it. So the leader reads ahead of its ticks, and puts each timer into the line of its
//! owner. The lines take turns. An owner whose line grows too long has a burst: its timers are left to the ticks.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use bytes::Bytes;
use ticketrail_core::{DueTimers, TimerKind, TimerOwner};

/// The most timers in one line.
const LINE: usize = 2_000;
/// The most timers in all lines, about 10 MiB. Beyond that, the longest lines count as bursts.
const ALL_LINES: usize = 100_000;

/// Timers of one kind and owner fire in their order.
type LineId = (TimerKind, TimerOwner);

/// The timers that are due and were read.
#[derive(Debug, Default)]
pub(super) struct OverdueTimers {
    /// The last key that was read, of each kind.
    read_until: BTreeMap<TimerKind, Bytes>,
    /// No line is empty.
    lines: BTreeMap<LineId, VecDeque<Bytes>>,
    /// Owners with a burst, and the last of their timers that was left out. No later one may pass it.
    bursts: BTreeMap<LineId, Bytes>,
    /// The line that had the last turn.
    served: Option<LineId>,
}

impl OverdueTimers {
    /// The key after which the next page of this kind begins.
    pub(super) fn read_until(&self, kind: TimerKind) -> Bytes {
        self.read_until.get(&kind).cloned().unwrap_or_default()
    }

    /// Adds the next page, and forgets what ticks have fired.
    pub(super) fn add(&mut self, kind: TimerKind, DueTimers { fired_until, timers }: DueTimers) {
        self.bursts.retain(|(of, _), last| *of != kind || *last > fired_until);
        self.lines.retain(|(of, _), line| {
            if *of == kind {
                line.drain(..line.partition_point(|key| *key <= fired_until));
            }
            !line.is_empty()
        });
        self.read_until.extend(timers.last().map(|(key, _)| (kind, key.clone())));
        for (key, owner) in timers {
            let id = (kind, owner);
            if let Some(last) = self.bursts.get_mut(&id) {
                *last = key;
                continue;
            }
            let line = self.lines.entry(id).or_default();
            line.push_back(key);
            if line.len() > LINE {
                self.leave_to_ticks(id);
            }
        }
        let mut all: usize = self.lines.values().map(VecDeque::len).sum();
        if all > ALL_LINES {
            let mut by_length: Vec<_> = self.lines.iter().map(|(id, line)| (line.len(), *id)).collect();
            by_length.sort_unstable();
            while let Some((length, id)) = by_length.pop().filter(|_| all > ALL_LINES) {
                self.leave_to_ticks(id);
                all -= length;
            }
        }
    }

    fn leave_to_ticks(&mut self, id: LineId) {
        self.bursts.extend(self.lines.remove(&id).and_then(|mut line| line.pop_back()).map(|last| (id, last)));
    }

    /// At most `limit` timers: the first of each line, then the second of each, and so on.
    pub(super) fn next(&self, limit: usize) -> Vec<(LineId, Bytes)> {
        let behind = self.lines.range((self.served.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        let lines = behind.chain(&self.lines).take(limit.min(self.lines.len()));
        let mut lines: VecDeque<_> = lines.map(|(id, line)| (*id, line.iter())).collect();
        let mut next = Vec::new();
        while let Some((id, mut line)) = lines.pop_front().filter(|_| next.len() < limit) {
            if let Some(key) = line.next() {
                next.push((id, key.clone()));
                lines.push_back((id, line));
            }
        }
        next
    }

    /// The first timer of this line has fired.
    pub(super) fn fired(&mut self, id: LineId) {
        self.served = Some(id);
        if let Some(line) = self.lines.get_mut(&id) {
            line.pop_front();
            if line.is_empty() {
                self.lines.remove(&id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    fn key(number: usize) -> Bytes {
        number.to_be_bytes().to_vec().into()
    }

    /// Adds the timers with these numbers. `queue` gives the queue of each.
    fn add(overdue: &mut OverdueTimers, fired_until: usize, numbers: Range<usize>, queue: impl Fn(usize) -> usize) {
        let timers = numbers.map(|number| (key(number), TimerOwner::Queue(queue(number) as u64))).collect();
        overdue.add(TimerKind::OfQueues, DueTimers { fired_until: key(fired_until), timers });
    }

    fn fire(overdue: &mut OverdueTimers, limit: usize) -> Vec<Bytes> {
        let (lines, keys): (Vec<_>, _) = overdue.next(limit).into_iter().unzip();
        lines.into_iter().for_each(|line| overdue.fired(line));
        keys
    }

    #[test]
    fn queues_take_turns_also_from_one_command_to_the_next() {
        let mut overdue = OverdueTimers::default();
        add(&mut overdue, 0, 10..32, |number| number / 10);
        assert_eq!(overdue.read_until(TimerKind::OfQueues), key(31));
        assert_eq!(fire(&mut overdue, 2), [10, 20].map(key));
        assert_eq!(fire(&mut overdue, 7), [30, 11, 21, 31, 12, 22, 13].map(key));
        add(&mut overdue, 27, 0..0, |_| 0);
        assert_eq!(fire(&mut overdue, 7), [28, 29].map(key), "ticks have fired the others");
    }

    #[test]
    fn no_timer_passes_a_burst_of_its_own_queue() {
        let (mut overdue, end) = (OverdueTimers::default(), LINE + 10);
        add(&mut overdue, 0, 1..end, |number| usize::from(number == LINE));
        assert_eq!(fire(&mut overdue, 1_000), [key(LINE)]);
        add(&mut overdue, end - 2, end..end + 1, |_| 0);
        assert!(fire(&mut overdue, 1_000).is_empty(), "one timer of the burst has not fired");
        add(&mut overdue, end, end + 1..end + 2, |_| 0);
        assert_eq!(fire(&mut overdue, 1_000), [key(end + 1)]);
    }

    #[test]
    fn the_longest_lines_make_room() {
        let (mut overdue, end) = (OverdueTimers::default(), 2 * ALL_LINES);
        add(&mut overdue, 0, 1..end + 1, |number| number / 1_000);
        assert!(overdue.lines.values().map(VecDeque::len).sum::<usize>() <= ALL_LINES);
        assert!(fire(&mut overdue, 1_000).contains(&key(end)), "it is the only timer of its queue");
    }
}
