//! Failures: the attempt budget, the backoff, the dead-letter queue.

use super::ends::End;
use super::queue::{Queue, State};
use super::timers::Timer;
use super::{Model, Pick, Step, Stop, unexpected, wrong};
use crate::format::{Applied, ExpiredLease, Remains, SettleOutcome};
use crate::rules::failure::{Failed, Next, Policy, Tried};

/// How many expiries may fill an entry, together with what its earlier requests did, so that the rest is left for the next.
const FILLS: usize = 250;

/// The rules by which a message is tried again: its own, or else its queue's.
fn policy(queue: &Queue, sequence: u64) -> Policy {
    let (set, more) = (&queue.settings, queue.messages.get(&sequence).and_then(|message| message.more.as_ref()));
    Policy {
        tries: more.and_then(|more| more.tries).unwrap_or(set.max_attempts),
        base: more.and_then(|more| more.base).unwrap_or(set.base),
        cap: more.and_then(|more| more.cap).unwrap_or(set.cap),
        drops: set.on_exhausted == Remains::Nothing,
    }
}

impl Model {
    /// Whether a lease that is named as run out really has.
    fn is_over(&self, lease: &ExpiredLease) -> bool {
        let message = self.queues.get(&lease.queue).and_then(|queue| queue.messages.get(&lease.sequence));
        message.is_some_and(|message| match message.state {
            State::Leased { granted, end, .. } => granted == lease.granted && end <= self.clock.lease,
            State::Delayed { .. } | State::Ready { .. } | State::Blocked => false,
        })
    }

    /// Ends the leases that ran out.
    pub(super) fn expire(&mut self, leases: &[ExpiredLease], told: Option<&Applied>, pick: Pick<'_>) -> Step<Applied> {
        let told = match told {
            None => None,
            Some(Applied::Expired { l }) => Some(l),
            Some(other) => return unexpected("leases to end", other),
        };
        let mut ended = told.map(|told| told.iter());
        let mut l = Vec::new();
        for (number, lease) in (0u32..).zip(leases) {
            if !self.is_over(lease) {
                continue;
            }
            let outcome = match ended.as_mut().map(Iterator::next) {
                None => None,
                Some(None) if l.len() + self.done_in_entry >= FILLS => break,
                Some(None) => {
                    let text = format!("expected lease {number} to be ended, but it is not");
                    return wrong("a lease that ran out is ended", text);
                }
                Some(Some((told, _))) if *told != number => {
                    let text = format!("expected lease {number} of the list to be ended next, but it is {told}");
                    return wrong("a lease that ran out is ended, and no other", text);
                }
                Some(Some((_, outcome))) => Some(outcome),
            };
            l.push((number, self.expire_one(lease, outcome, pick)?));
        }
        match ended.as_mut().and_then(Iterator::next) {
            None => Ok(Applied::Expired { l }),
            Some((number, _)) => wrong(
                "a lease that ran out is ended, and no other",
                format!("expected lease {number} of the list to go on, but it was ended"),
            ),
        }
    }

    /// Ends a lease that ran out; what came of it in the log is seen by where the message is after the entry.
    fn expire_one(
        &mut self,
        lease: &ExpiredLease,
        told: Option<&SettleOutcome>,
        pick: Pick<'_>,
    ) -> Step<SettleOutcome> {
        let (at, sequence) = (lease.queue, lease.sequence);
        let queue = self.queue_mut(at)?;
        let id = queue.messages.get(&sequence).map(|message| message.id);
        let state = queue.messages.get(&sequence).map(|message| message.state);
        let expected = if sequence < queue.head.purged_below {
            self.take_out(at, sequence, End::Purged)?;
            SettleOutcome::Purged
        } else if matches!(state, Some(State::Leased { replies, undelivered, .. }) if undelivered >= replies) {
            self.release(at, sequence)?
        } else {
            self.fail(at, sequence, Failed::Expired, told, pick)?
        };
        let place = id.and_then(|id| self.by_id(id)).map(|(queue, sequence, _)| (queue, sequence));
        // As the audit tells it: by where the message is.
        let expected = match (place, expected) {
            (None, SettleOutcome::Purged | SettleOutcome::Expired | SettleOutcome::Dropped) => SettleOutcome::Gone,
            (Some((q, seq)), SettleOutcome::Expired) => SettleOutcome::Dead { seq, q },
            (_, expected) => expected,
        };
        match (told, place) {
            (None, _) => Ok(expected),
            (Some(SettleOutcome::Unseen), Some(_)) => Ok(SettleOutcome::Unseen),
            // The rest of the entry took it away before it could be seen.
            (Some(SettleOutcome::Gone), Some(place)) => {
                self.must_be_gone.insert(place);
                Ok(SettleOutcome::Gone)
            }
            (Some(told), _) if *told == expected => Ok(expected),
            (Some(told), _) => {
                let text = format!("expected it to end as {expected:?}, but it is {told:?}");
                wrong("the attempt budget and the backoff", text)
            }
        }
    }

    /// Counts a failure of a leased message, and puts it where it belongs.
    pub(super) fn fail(
        &mut self,
        at: u64,
        sequence: u64,
        failed: Failed,
        told: Option<&SettleOutcome>,
        pick: Pick<'_>,
    ) -> Step<SettleOutcome> {
        let (now, is_safe) = (self.clock.cluster, self.is_safe);
        let queue = self.queue_mut(at)?;
        let (policy, window) = (policy(queue, sequence), queue.settings.window);
        let Some(message) = queue.messages.get_mut(&sequence) else {
            return wrong("a leased message is there", format!("expected message {sequence}, but there is none"));
        };
        queue.head.stats.failed += 1;
        queue.head.changed = true;
        if failed == Failed::Expired {
            queue.head.stats.lease_expired += 1;
            message.expiries += 1;
        } else {
            message.expiries = 0;
        }
        let is_over = |doubt: u64| (1..=(now + doubt).saturating_sub(message.window_from)).contains(&window);
        if message.failures > 0 && is_over(0) != is_over(message.window_doubt) {
            return Err(Stop::Unsure("the failure window depends on a backoff that the log does not tell".into()));
        }
        if message.failures == 0 || is_over(0) {
            (message.failures, message.window_from, message.window_doubt) = (0, now, 0);
        }
        message.failures += 1;
        let (failures, expiries, expired) = (message.failures, message.expiries, message.is_expired(now));
        let tried = Tried { failures, expiries, expired, can_move: message.dead.is_none() };
        let wait = match policy.next(failed, &tried) {
            Next::Dropped => {
                self.take_out(at, sequence, End::Dropped)?;
                return Ok(SettleOutcome::Dropped);
            }
            next @ (Next::Exhausted | Next::Rejected) => {
                let why = if next == Next::Rejected { "rejected" } else { "attempts" };
                let (q, seq) = self.move_to_dead_letters(at, sequence, why, told)?;
                return Ok(SettleOutcome::Dead { seq, q });
            }
            Next::Expired => {
                self.end_expired(at, sequence)?;
                return Ok(SettleOutcome::Expired);
            }
            Next::Waits(wait) => wait,
        };
        let waits = match told {
            None => *wait.start() + pick(wait.end() - wait.start()),
            Some(SettleOutcome::Readied) => 0,
            Some(SettleOutcome::Delayed { due }) if *due > now => *due - now,
            Some(SettleOutcome::Gone | SettleOutcome::Unseen) => *wait.end(),
            Some(told) => {
                let text = format!("expected it to wait {wait:?} ms after failure {failures}, but it is {told:?}");
                return wrong("the attempt budget and the backoff", text);
            }
        };
        if !wait.contains(&waits) {
            let text = format!("expected it to wait {wait:?} ms after failure {failures}, but it waits {waits} ms");
            return wrong("the attempt budget and the backoff", text);
        }
        let queue = self.queue_mut(at)?;
        queue.leave(sequence);
        if waits == 0 {
            queue.give_back(sequence);
            return Ok(SettleOutcome::Readied);
        }
        queue.head.stats.delayed += 1;
        let Some(message) = queue.messages.get_mut(&sequence) else { return Ok(SettleOutcome::Gone) };
        message.state = State::Delayed { due: now + waits };
        let timer = Timer::message(now + waits, at, message.lane(), sequence);
        let is_unseen = matches!(told, Some(SettleOutcome::Gone | SettleOutcome::Unseen));
        if is_safe {
            message.window_from += waits;
            message.window_doubt += if is_unseen { waits - wait.start() } else { 0 };
        }
        if is_unseen && wait.start() < wait.end() {
            self.timers.set_unseen(now + wait.start(), now + waits);
        } else {
            self.timers.set(timer);
        }
        Ok(SettleOutcome::Delayed { due: now + waits })
    }
}
