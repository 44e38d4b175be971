//! What becomes of itself with time: messages that are due or expire, pauses that end, dedup ids and outcomes that are
//! kept no longer, sessions that idle, keys that have credit again.

use super::queue::Dedup;
use super::undo::SortedUndo;
use super::{Model, State, Step, Stop, unexpected, wrong};
use crate::format::{Applied, MessageId};

/// Timers that one tick fires at most.
const TICK: usize = 1_000;
/// So many timers may fill an entry, so that a tick ends earlier.
const FILLS: usize = 400;
/// A timer that is due within this time is never removed early, in milliseconds.
const LAZY: u64 = 600_000;
/// The kind of a key's timer, among those that are fired ahead.
const KEY_KIND: u8 = 16;
/// The kind of a timer that dedup ids share, and of how many messages in a row they may be.
const SHARED_KIND: u8 = 19;
const SHARING: u64 = 8;

/// What a timer is for. Those of one millisecond fire in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum What {
    Message,
    Resume,
    Expiry,
    Dedup,
    Done,
    /// Each key has its own. A tick does not count them.
    Key,
    /// For the dedup ids of several messages. Its sequence is theirs, divided by [`SHARING`].
    SharedDedup,
}

/// A timer on cluster time. Those of the same time fire in order of kind, queue, lane and sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Timer {
    due: u64,
    what: What,
    queue: u64,
    lane: u8,
    sequence: u64,
}

impl Timer {
    pub(crate) fn message(due: u64, queue: u64, lane: u8, sequence: u64) -> Self {
        Self { due, what: What::Message, queue, lane, sequence }
    }

    pub(crate) fn resume(due: u64, queue: u64) -> Self {
        Self { due, what: What::Resume, queue, lane: 0, sequence: 0 }
    }

    /// The end of a message's time to live, by its place of birth: only where it was born has it one.
    pub(crate) fn expiry(due: u64, id: MessageId) -> Self {
        Self { due, what: What::Expiry, queue: id.queue, lane: birth_lane(id), sequence: id.sequence }
    }

    /// The end of the window of a dedup id, by the place of birth of its message.
    pub(crate) fn dedup(&Dedup { id, until: due, shares_timer, .. }: &Dedup) -> Self {
        if shares_timer {
            return Self { due, what: What::SharedDedup, queue: id.queue, lane: 0, sequence: id.sequence / SHARING };
        }
        Self { due, what: What::Dedup, queue: id.queue, lane: birth_lane(id), sequence: id.sequence }
    }

    /// The messages whose dedup ids it may be for.
    fn sequences(&self) -> std::ops::Range<u64> {
        let count = if self.what == What::SharedDedup { SHARING } else { 1 };
        self.sequence * count..(self.sequence + 1) * count
    }

    /// The end of the time for which an outcome is kept, by the place of birth of its message.
    pub(crate) fn done(due: u64, id: MessageId) -> Self {
        Self { due, what: What::Done, queue: id.queue, lane: birth_lane(id), sequence: id.sequence }
    }
}

/// The lane in which a message was born, as it stands in the keys of timers.
fn birth_lane(id: MessageId) -> u8 {
    id.priority | if id.held { 0x10 } else { 0 }
}

/// All timers.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    /// With whether it is unknown if it was removed with what it was for.
    set: SortedUndo<Timer, bool>,
    /// Those of messages that were removed before anyone saw when they are due: from when to when they may fire.
    unseen: Vec<(u64, u64)>,
}

impl Timers {
    pub(crate) fn set(&mut self, timer: Timer) {
        self.set.insert(timer, false);
    }

    /// How many are due, of those that one tick fires.
    pub(crate) fn due(&self, now: u64) -> u64 {
        self.set.keys().take_while(|timer| timer.due <= now).take(TICK).count() as u64
    }

    /// The due time and the sequence of each message of a queue whose timer is due, in the order of the timers.
    pub(crate) fn due_messages(&self, queue: u64, now: u64) -> impl Iterator<Item = (u64, u64)> {
        let due = self.set.keys().take_while(move |timer| timer.due <= now);
        due.filter(move |timer| (timer.what, timer.queue) == (What::Message, queue))
            .map(|timer| (timer.due, timer.sequence))
    }

    /// A timer was set for some time between `from` and `to`, for a message that is gone by now.
    pub(crate) fn set_unseen(&mut self, from: u64, to: u64) {
        self.unseen.push((from, to));
    }

    /// What it was for is no more.
    pub(crate) fn drop(&mut self, timer: Timer, now: u64) {
        if timer.due > now + LAZY {
            self.set.remove(&timer);
        }
    }

    /// What they were for was removed: those far off are removed with it, some time later.
    pub(crate) fn doubt(&mut self, timers: impl Iterator<Item = Timer>, now: u64) {
        for timer in timers.filter(|timer| timer.due > now + LAZY) {
            if let Some(doubtful) = self.set.get_mut(&timer) {
                *doubtful = true;
            }
        }
    }

    pub(crate) fn begin(&mut self) {
        self.set.begin();
    }

    pub(crate) fn keep(&mut self) {
        self.set.keep();
    }

    pub(crate) fn back(&mut self) {
        self.set.back();
    }
}

impl Model {
    /// A dedup id is forgotten. Its timer goes with the last id that needs it, unless that of a purged message may still be in it.
    pub(super) fn drop_dedup_timer(&mut self, forgotten: &Dedup) {
        let timer = Timer::dedup(forgotten);
        let is_needed = self.queues.get(&timer.queue).is_some_and(|queue| {
            let mut known = timer.sequences().filter_map(|sequence| queue.dedup.get(queue.dedup_of.get(&sequence)?));
            known.any(|known| Timer::dedup(known) == timer)
        });
        if !(forgotten.shares_timer && (is_needed || self.timers.set.get(&timer) == Some(&true))) {
            self.timers.drop(timer, self.clock.cluster);
        }
    }

    /// Carries out a tick.
    pub(super) fn tick(&mut self, told: Option<&Applied>) -> Step<Applied> {
        let now = self.clock.cluster;
        let sessions = self.sessions.fire(self.clock.lease);
        // One more than can fire, to see whether any are left.
        let due: Vec<(Timer, bool)> = self
            .timers
            .set
            .iter()
            .take_while(|(timer, _)| timer.due <= now)
            .take(TICK + 1)
            .map(|(t, d)| (*t, *d))
            .collect();
        let (fires, more) = match told {
            None => (due.len().min(TICK), None),
            Some(Applied::Ticked { n, more }) => {
                let Some(fired) = u64::from(*n).checked_sub(sessions) else {
                    return wrong("a tick ends sessions", format!("expected {sessions} of them, but {n} timers fired"));
                };
                (self.fires(&due, usize::try_from(fired).unwrap_or(usize::MAX), *more)?, Some(*more))
            }
            Some(other) => return unexpected("a tick", other),
        };
        let mut fired = self.key_timers();
        if more == Some(true) && !fired.is_empty() && due.len() + fired.len() + self.done_in_entry > FILLS {
            return Err(Stop::Unsure(
                "a tick fired some of many timers, and the log does not tell which of keys".into(),
            ));
        }
        fired.extend(due.iter().take(fires).map(|(timer, _)| *timer));
        fired.sort_unstable();
        for timer in fired {
            self.timers.set.remove(&timer);
            self.fire(timer)?;
        }
        self.work_off(more)?;
        if let Some(told) = told {
            return Ok(told.clone());
        }
        let n = u32::try_from(sessions as usize + fires).unwrap_or(u32::MAX);
        Ok(Applied::Ticked { n, more: due.len() > fires || !self.following.is_empty() })
    }

    /// The timers of keys that are due, in order.
    pub(super) fn key_timers(&self) -> Vec<Timer> {
        let all = self.queues.iter().flat_map(|(id, queue)| {
            queue.keys.timers().map(|(due, sequence)| Timer { due, what: What::Key, queue: *id, lane: 0, sequence })
        });
        let mut due: Vec<Timer> = all.filter(|timer| timer.due <= self.clock.cluster).collect();
        due.sort_unstable();
        due
    }

    /// Fires timers ahead of their turn. One that has fired already is passed over.
    pub(super) fn fire_ahead(&mut self, timers: &[(u64, u8, u64, u8, u64)]) -> Step<Applied> {
        const KINDS: [What; 5] = [What::Message, What::Resume, What::Expiry, What::Dedup, What::Done];
        for &(due, kind, queue, lane, sequence) in timers {
            if kind == KEY_KIND && due <= self.clock.cluster {
                // The log does not name the key. The timers of a queue's keys for one millisecond follow each other.
                let mut same_time = self.key_timers().into_iter().filter(|it| (it.due, it.queue) == (due, queue));
                same_time.try_for_each(|timer| self.fire(timer))?;
                continue;
            }
            let what = usize::from(kind).checked_sub(1).and_then(|at| KINDS.get(at));
            let what = what.or((kind == SHARED_KIND).then_some(&What::SharedDedup));
            let Some(&what) = what.filter(|_| due <= self.clock.cluster) else {
                let text = format!("expected a timer that is due, but one of kind {kind} for {due} has fired");
                return wrong("nothing is early", text);
            };
            let timer = Timer { due, what, queue, lane, sequence };
            if self.timers.set.remove(&timer).is_some() {
                self.fire(timer)?;
            }
        }
        Ok(Applied::Ticked { n: u32::try_from(timers.len()).unwrap_or(u32::MAX), more: false })
    }

    /// How many of the timers that are due have fired, of which the log says that it were `told`.
    fn fires(&mut self, due: &[(Timer, bool)], told: usize, more: bool) -> Step<usize> {
        let now = self.clock.cluster;
        let all = due.len().min(TICK);
        let doubtful = due.iter().filter(|(_, doubtful)| *doubtful).count();
        let unseen = self.timers.unseen.iter().filter(|(from, _)| *from <= now).count();
        self.timers.unseen.retain(|(_, to)| *to > now);
        // A shared timer writes up to twice as much as the others.
        let mut filled = self.done_in_entry;
        let fits = |(timer, _): &&(Timer, bool)| {
            filled += if timer.what == What::SharedDedup { 2 } else { 1 };
            filled <= FILLS
        };
        let room = due.iter().take_while(fits).count();
        let least = if more && all > room { room } else { all }.saturating_sub(doubtful);
        let most = (all + unseen).min(TICK);
        if !(least..=most).contains(&told) || (due.len() > TICK && !more) {
            let first: Vec<_> = due.iter().take(20).map(|(timer, _)| timer).collect();
            let text = format!(
                "expected {least} to {most} timers to fire at {now}, but {told} did (work left: {more}); due are {first:?}"
            );
            return wrong("what is due becomes ready", text);
        }
        if doubtful + unseen == 0 {
            return Ok(told);
        }
        // Where all that is due fits into one tick, all of it has fired, whatever of it was there.
        if more && told + doubtful + unseen < all {
            return Err(Stop::Unsure(
                "a tick fired some of many timers, of which a purge may have removed some".into(),
            ));
        }
        Ok(all)
    }

    /// The dedup id of the message that was born at this place leads to its outcome no longer.
    fn end_outcome(&mut self, at: u64, sequence: u64) -> Step {
        let dedup = self.queues.get(&at).and_then(|queue| queue.dedup_of.get(&sequence)).cloned();
        let (Some(dedup), now) = (dedup, self.clock.cluster) else { return Ok(()) };
        let queue = self.queue_mut(at)?;
        let Some(known) = queue.dedup.get_mut(&dedup).filter(|known| known.has_outcome) else { return Ok(()) };
        known.has_outcome = false;
        if now >= known.until {
            queue.forget(&dedup);
            queue.head.changed = true;
        }
        Ok(())
    }

    fn fire(&mut self, timer: Timer) -> Step {
        let Timer { due, what, queue: mut at, lane, mut sequence } = timer;
        let (now, is_safe) = (self.clock.cluster, self.is_safe);
        if what == What::Done {
            self.end_outcome(at, sequence)?;
            // An outcome is kept where its message was acked.
            let Some(acked_in) = self.done.get(&(at, sequence)) else { return Ok(()) };
            (at, sequence) = *acked_in;
        }
        if !self.queues.contains_key(&at) {
            return Ok(());
        }
        let queue = self.queue_mut(at)?;
        let message = queue.messages.get(&sequence);
        match what {
            What::Key => {
                queue.keys.fire((due, sequence));
                queue.head.changed = true;
            }
            What::Resume => {
                if queue.paused == Some(due) {
                    queue.paused = None;
                    queue.head.changed = true;
                }
            }
            What::Message => {
                if let Some(message) =
                    message.filter(|message| message.lane() == lane && message.state == State::Delayed { due })
                {
                    let in_line = message.line() != 0;
                    self.come_due(at, sequence, in_line)?;
                }
            }
            What::Expiry => {
                let leased = |state| matches!(state, State::Leased { .. });
                if message.is_some_and(|message| message.expires() == due && !leased(message.state)) {
                    self.end_expired(at, sequence)?;
                }
            }
            What::Dedup | What::SharedDedup => {
                for sequence in timer.sequences() {
                    let dedup = queue.dedup_of.get(&sequence).cloned();
                    let known = dedup.as_ref().and_then(|dedup| queue.dedup.get(dedup));
                    if let Some(dedup) = dedup
                        && known.is_some_and(|known| {
                            Timer::dedup(known) == timer && known.is_free(now, is_safe) && !known.has_outcome
                        })
                    {
                        queue.forget(&dedup);
                        queue.head.changed = true;
                    }
                }
            }
            What::Done => {
                if let Some(id) = queue.outcomes.get(&sequence).filter(|outcome| outcome.until == due).map(|o| o.id) {
                    queue.outcomes.remove(&sequence);
                    queue.head.changed = true;
                    self.done.remove(&(id.queue, id.sequence));
                }
            }
        }
        Ok(())
    }
}
