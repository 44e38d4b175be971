//! What a queue refuses to take from a producer, and when to try again.

use super::rate::Pace;

/// The shortest time to try again, the longest, and that where no rate is known, in milliseconds.
const AGAIN: (u64, u64, u64) = (100, 60_000, 1_000);

/// The bounds of a queue; 0: none.
#[derive(Debug, Clone, Copy, Default)]
pub struct Bounds<'a> {
    /// Messages in all states.
    pub max_depth: u64,
    /// Bytes of all messages.
    pub max_bytes: u64,
    /// How long a message may have to wait for a worker, in milliseconds.
    pub max_wait: u64,
    /// Above so many percent of `max_depth`, messages below this priority are refused.
    pub shed: &'a [(u32, u32)],
}

/// What a queue holds.
#[derive(Debug, Clone, Copy, Default)]
pub struct Usage {
    /// Messages in all states.
    pub depth: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Those that wait for a worker: ready, or blocked behind their group.
    pub waiting: u64,
}

/// One more message.
#[derive(Debug, Clone, Copy)]
pub struct Newcomer {
    /// Its bytes.
    pub bytes: u64,
    /// Its priority.
    pub priority: u8,
    /// Whether it is delayed first.
    pub delayed: bool,
}

/// The bound that a queue would exceed with one more message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Full {
    /// Its name.
    pub bound: &'static str,
    /// The limit.
    pub limit: u64,
    /// What is held of it.
    pub held: u64,
    /// When to try again, in milliseconds.
    pub again: u64,
}

/// Whether bounds refuse the enqueues of a commit. They do not if it is atomic and acks at least as many messages as it
/// enqueues.
pub fn refuse_enqueues(atomic: bool, acked: usize, enqueued: usize) -> bool {
    !atomic || acked < enqueued
}

impl Bounds<'_> {
    /// `max_depth` or `max_bytes`, whichever one more message of so many bytes would pass at this pace of the workers.
    pub fn by_size(&self, held: &Usage, bytes: u64, pace: Option<Pace>) -> Option<Full> {
        let passes = |limit: u64, held: u64, more: u64| limit > 0 && held + more > limit;
        if passes(self.max_depth, held.depth, 1) {
            let again = again(pace, Some(above(held.depth, self.max_depth)));
            return Some(Full { bound: "max_depth", limit: self.max_depth, held: held.depth, again });
        }
        if passes(self.max_bytes, held.bytes, bytes) {
            // In messages of the mean size held; where none is held, there is no mean size.
            let above = u128::from(above(held.bytes, self.max_bytes)) * u128::from(held.depth);
            let messages = above.checked_div(held.bytes.into()).map(|above| u64::try_from(above).unwrap_or(u64::MAX));
            let again = again(pace, messages);
            return Some(Full { bound: "max_bytes", limit: self.max_bytes, held: held.bytes, again });
        }
        None
    }

    /// The most messages of a key without a `max_depth`: as many as would still fit, but at least one. Once half of `max_bytes` is used,
    /// each counts with the mean size or the newcomer's `bytes`, whichever is more.
    pub fn share(&self, held: &Usage, bytes: u64) -> Option<u64> {
        let size = held.bytes.checked_div(held.depth).map_or(0, |mean| mean.max(bytes));
        let by_depth = (self.max_depth > 0).then(|| self.max_depth.saturating_sub(held.depth));
        let is_half_used = self.max_bytes > 0 && 2 * held.bytes >= self.max_bytes;
        let by_bytes = (is_half_used && size > 0).then(|| self.max_bytes.saturating_sub(held.bytes) / size);
        by_depth.into_iter().chain(by_bytes).min().map(|free| free.max(1))
    }

    /// The bound that refuses one more message.
    pub fn refusal(&self, held: &Usage, newcomer: &Newcomer, pace: Option<Pace>) -> Option<Full> {
        if let Some(full) = self.by_size(held, newcomer.bytes, pace) {
            return Some(full);
        }
        if self.max_depth > 0 {
            for (percent, below) in self.shed {
                let share = part(self.max_depth, *percent);
                if u32::from(newcomer.priority) < *below && held.depth + 1 > share {
                    return Some(Full { bound: "shed", limit: share, held: held.depth, again: AGAIN.2 });
                }
            }
        }
        let pace = pace.filter(|_| self.max_wait > 0 && !newcomer.delayed)?;
        pace.is_longer(held.waiting + 1, self.max_wait).then(|| Full {
            bound: "max_wait",
            limit: self.max_wait,
            held: pace.time(held.waiting + 1),
            again: again(Some(pace), Some(above(held.waiting, pace.messages_in(self.max_wait)))),
        })
    }
}

/// So many percent of a number, rounded down.
fn part(of: u64, percent: u32) -> u64 {
    u64::try_from(u128::from(of) * u128::from(percent) / 100).unwrap_or(u64::MAX)
}

/// What must go until nine tenths of the limit are held.
fn above(held: u64, limit: u64) -> u64 {
    held.saturating_sub(part(limit, 90))
}

/// How long the workers need for so many messages.
fn again(pace: Option<Pace>, messages: Option<u64>) -> u64 {
    match (pace, messages) {
        (Some(pace), Some(messages)) => pace.time(messages).clamp(AGAIN.0, AGAIN.1),
        (Some(_) | None, _) => AGAIN.2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_says_when_a_tenth_of_it_will_be_free() {
        let bounds = Bounds { max_depth: 100, max_bytes: 1_000, ..Bounds::default() };
        let pace = Some(Pace { messages: 1, in_ms: 50 });
        let held = Usage { depth: 100, bytes: 1_000, waiting: 100 };
        let newcomer = Newcomer { bytes: 10, priority: 4, delayed: false };
        let full = |held: Usage, pace| bounds.refusal(&held, &newcomer, pace).map(|full| (full.bound, full.again));
        assert_eq!(full(held, pace), Some(("max_depth", 500)));
        assert_eq!(full(held, None), Some(("max_depth", 1_000)));
        assert_eq!(full(Usage { depth: 50, ..held }, pace), Some(("max_bytes", 250)));
        assert_eq!(full(Usage { depth: 50, bytes: 990, ..held }, pace), None);
        // A message that alone is too large: an empty queue has no mean size.
        let large = Newcomer { bytes: 1_001, ..newcomer };
        assert_eq!(bounds.refusal(&Usage::default(), &large, pace).map(|full| full.again), Some(1_000));
    }

    #[test]
    fn a_commit_passes_the_bounds_if_it_acks_as_many_messages_as_it_enqueues() {
        assert!(!refuse_enqueues(true, 2, 2));
        assert!(!refuse_enqueues(true, 3, 2));
        assert!(refuse_enqueues(true, 1, 2));
        assert!(refuse_enqueues(false, 2, 2));
    }

    #[test]
    fn messages_of_little_worth_are_refused_first() {
        let bounds = Bounds { max_depth: 10, max_wait: 1_000, shed: &[(50, 3)], ..Bounds::default() };
        let newcomer = |priority, delayed| Newcomer { bytes: 1, priority, delayed };
        let held = Usage { depth: 5, bytes: 5, waiting: 5 };
        let of = |newcomer, pace| bounds.refusal(&held, &newcomer, pace).map(|full| (full.bound, full.limit));
        assert_eq!(of(newcomer(2, false), None), Some(("shed", 5)));
        assert_eq!(of(newcomer(3, false), None), None);
        // Six at four a second take longer than a second; one that is delayed waits for no worker.
        let pace = Some(Pace { messages: 4, in_ms: 1_000 });
        assert_eq!(of(newcomer(3, false), pace), Some(("max_wait", 1_000)));
        assert_eq!(of(newcomer(3, true), pace), None);
    }
}
