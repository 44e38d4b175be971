//! How leases end: settled by their token, or run out.

use std::ops::RangeInclusive;

use ticketrail_core::command::{Expire, Failure, Settle, Verdict};
use ticketrail_core::query::{DeadReason, FailureClass, FailureInfo};
use ticketrail_core::reply::{
    DeadLettered, DelayedUntil, Empty, Extended, LeaseLost, Rejection, SettleOutcome, SettleResult,
};
use ticketrail_core::{LeaseToken, Timestamp};
use ticketrail_history::rules::failure::{Failed, Next, Policy, Tried};
use ticketrail_history::rules::limits::{DELAY, LEASES};

use super::dependencies::Heard;
use super::groups::End;
use super::queue::{Due, Message, Queue};
use super::{Model, invalid, refused};

const HISTORY: usize = 16;

/// How an attempt failed.
struct Attempt {
    class: FailureClass,
    code: String,
    text: String,
    /// The worker's own delay in place of the backoff.
    delay_ms: Option<u64>,
}

/// Where a message is after its lease.
pub(super) enum Then {
    /// In a dead-letter queue.
    Moved(usize, u64),
    Delayed(Due),
    Ready,
    /// Its queue was purged meanwhile.
    Purged,
    /// Its time to live is over.
    Expired,
    /// Its attempts are used up, and its queue drops such messages.
    Dropped,
}

impl Model {
    pub(super) fn settle(&mut self, settle: &Settle, heard: Option<&SettleOutcome>) -> Result<SettleResult, String> {
        let outcome = match self.settled(settle, heard)? {
            Ok(outcome) => outcome,
            Err(rejection) => SettleOutcome::Rejected(refused(rejection)),
        };
        Ok(SettleResult { outcome: Some(outcome) })
    }

    fn settled(
        &mut self,
        settle: &Settle,
        heard: Option<&SettleOutcome>,
    ) -> Result<Result<SettleOutcome, Rejection>, String> {
        let Some(verdict) = &settle.verdict else {
            return Ok(Err(invalid("verdict")));
        };
        if let Err(rejection) = check(verdict) {
            return Ok(Err(rejection));
        }
        let Ok(token) = LeaseToken::from_bytes(&settle.token) else {
            return Ok(Err(invalid("lease_token")));
        };
        let named = self.queues.iter().position(|queue| queue.id == Some(token.queue.0));
        let Some(index) = named.or_else(|| self.unnamed(token.queue.0)) else {
            return Ok(Err(Rejection::LeaseLost(LeaseLost { receive_count: None })));
        };
        let lease_now = self.clock.lease;
        let queue = &mut self.queues[index];
        let Some(message) = queue.message_mut(token.sequence) else {
            return Ok(Err(Rejection::LeaseLost(LeaseLost { receive_count: None })));
        };
        let receive_count = message.receive_count;
        let live = message
            .lease()
            .is_some_and(|lease| lease.token.as_ref() == Some(&settle.token) && lease_now < lease.deadline);
        if !live {
            return Ok(Err(Rejection::LeaseLost(LeaseLost { receive_count: Some(receive_count) })));
        }
        let sequence = token.sequence;
        let breakers = if let Verdict::Extend(extend) = verdict {
            if extend.overdue {
                self.is_overdue(index, sequence);
            }
            Heard::default()
        } else {
            self.lease_ended(index, sequence, Some(verdict))
        };
        let queue = &mut self.queues[index];
        Ok(Ok(match verdict {
            Verdict::Ack(ack) => {
                self.ack(index, sequence, ack.output.clone());
                SettleOutcome::Acked(Empty {})
            }
            Verdict::Release(_) => {
                if let Some(message) = queue.message_mut(sequence) {
                    message.expiries = 0;
                }
                let then = self.end(index, sequence, Then::Ready);
                self.outcome(then, heard)?
            }
            Verdict::Extend(extend) => {
                let lease_ms =
                    if extend.lease_ms == 0 { queue.settings.lease_ms.unwrap_or(0) } else { extend.lease_ms };
                let mut deadline_ms = 0;
                if let Some(lease) = queue.message_mut(sequence).and_then(Message::lease_mut) {
                    deadline_ms = (lease_now + lease_ms).min(lease.granted_lease + LEASES.end());
                    lease.deadline = deadline_ms;
                }
                SettleOutcome::Extended(Extended { deadline_ms, remaining_ms: deadline_ms - lease_now })
            }
            Verdict::Retry(retry) => {
                let failure = retry.failure.clone().unwrap_or_default();
                let attempt = Attempt {
                    class: FailureClass::Transient,
                    code: failure.code,
                    text: failure.text,
                    delay_ms: retry.delay_ms,
                };
                let then = self.fail(index, sequence, attempt, heard);
                self.outcome(then, heard)?
            }
            Verdict::Unavailable(unavailable) => {
                let then = self.hold(index, sequence, breakers, &unavailable.failure, unavailable.delay_ms, heard);
                self.outcome(then, heard)?
            }
            Verdict::Reject(Failure { code, text }) | Verdict::NoEffect(Failure { code, text }) => {
                let attempt =
                    Attempt { class: FailureClass::Permanent, code: code.clone(), text: text.clone(), delay_ms: None };
                let then = self.fail(index, sequence, attempt, heard);
                self.outcome(then, heard)?
            }
        }))
    }

    /// A queue that a move of this very commit has made, and that the machine has not named: where the commit falls it
    /// never will. Ids are given one after the other.
    fn unnamed(&self, id: u64) -> Option<usize> {
        let last = self.queue_ids.iter().copied().max().unwrap_or(0);
        let nth = usize::try_from(id.checked_sub(last + 1)?).ok()?;
        let nameless = self.queues.iter().enumerate().filter(|(_, queue)| queue.id.is_none());
        nameless.map(|(index, _)| index).nth(nth)
    }

    /// What the worker is told.
    fn outcome(&mut self, then: Then, heard: Option<&SettleOutcome>) -> Result<SettleOutcome, String> {
        Ok(match then {
            Then::Ready => SettleOutcome::Readied(Empty {}),
            Then::Purged => SettleOutcome::Purged(Empty {}),
            Then::Expired => SettleOutcome::Expired(Empty {}),
            Then::Dropped => SettleOutcome::Dropped(Empty {}),
            Then::Delayed(Due::At(due_ms)) => SettleOutcome::Delayed(DelayedUntil { due_ms }),
            // Of an atomic commit that falls nothing is heard: it would have waited for some time.
            Then::Delayed(Due::Between { high, .. }) if heard.is_none() => {
                SettleOutcome::Delayed(DelayedUntil { due_ms: high })
            }
            Then::Delayed(Due::Between { low, high }) => {
                return Err(format!("expected a delay until {low} to {high}, but the machine answers {heard:?}"));
            }
            Then::Moved(target, sequence) => {
                if let Some(SettleOutcome::DeadLettered(DeadLettered { place })) = heard {
                    self.bind_queue_id(target, place.queue)?;
                }
                let queue = &self.queues[target];
                let message = queue.message(sequence).ok_or("the dead letter is nowhere")?;
                SettleOutcome::DeadLettered(DeadLettered { place: message.place(queue.id.unwrap_or_default()).into() })
            }
        })
    }

    /// Leases that ran out. Those that did not, or are not there, are left alone.
    pub(super) fn expire(&mut self, expire: &Expire) -> u32 {
        let mut count = 0;
        for run_out in &expire.leases {
            let Some(index) = self.queues.iter().position(|queue| queue.id == Some(run_out.queue)) else { continue };
            let lease = self.queues[index].message(run_out.sequence).and_then(Message::lease);
            if !lease
                .is_some_and(|lease| lease.granted_index == run_out.granted_index && lease.deadline <= self.clock.lease)
            {
                continue;
            }
            count += 1;
            if !lease.is_some_and(|lease| lease.purged) {
                self.queues[index].counters.lease_expired += 1;
            }
            let breakers = self.lease_ended(index, run_out.sequence, None);
            if breakers.is_open {
                self.hold(index, run_out.sequence, breakers, &Failure::default(), 0, None);
                continue;
            }
            let attempt =
                Attempt { class: FailureClass::LeaseExpired, code: String::new(), text: String::new(), delay_ms: None };
            self.fail(index, run_out.sequence, attempt, None);
        }
        count
    }

    /// A failed attempt: counted, remembered, and then backed off, moved, or readied.
    fn fail(&mut self, index: usize, sequence: u64, attempt: Attempt, heard: Option<&SettleOutcome>) -> Then {
        let now = self.clock.cluster;
        let queue = &mut self.queues[index];
        let settings = queue.settings.clone();
        let Some(message) = queue.message_mut(sequence) else { return Then::Purged };
        if message.lease().is_some_and(|lease| lease.purged) {
            return self.end(index, sequence, Then::Purged);
        }
        let window = settings.failure_window_ms.unwrap_or(0);
        if message.window_opened.is_none_or(|opened| window > 0 && now.saturating_sub(opened) >= window) {
            message.window_opened = Some(now);
            message.failures = 0;
        }
        message.failures += 1;
        message.holds = 0;
        message.remember(attempt.class, &Failure { code: attempt.code, text: attempt.text }, now);
        message.expiries = if attempt.class == FailureClass::LeaseExpired { message.expiries + 1 } else { 0 };
        let own = message.retry.filter(|_| message.dead_letter.is_none()).unwrap_or_default();
        let policy = Policy {
            tries: own.max_attempts.or(settings.max_attempts).unwrap_or(0),
            base: own.backoff_base_ms.or(settings.backoff_base_ms).unwrap_or(0),
            cap: own.backoff_cap_ms.or(settings.backoff_cap_ms).unwrap_or(0),
            drops: settings.on_exhausted == Some(1),
        };
        let (failures, expiries, expired) = (message.failures, message.expiries, message.has_expired(now));
        queue.counters.failed += 1;
        let failed = match attempt.class {
            FailureClass::Transient => Failed::Transient { delay: attempt.delay_ms },
            FailureClass::Permanent => Failed::Permanent,
            FailureClass::LeaseExpired => Failed::Expired,
        };
        let tried = Tried { failures, expiries, expired, can_move: self.dead_letter_target(index, sequence).is_some() };
        let then = match policy.next(failed, &tried) {
            Next::Exhausted => return self.give_up(index, sequence, DeadReason::Attempts),
            Next::Rejected => return self.give_up(index, sequence, DeadReason::Rejected),
            Next::Dropped => Then::Dropped,
            Next::Expired => Then::Expired,
            Next::Waits(wait) => waits(now, &wait, heard),
        };
        self.end(index, sequence, then)
    }

    /// The lease is over; the message goes where it belongs, or away where its queue was purged meanwhile, or its time to
    /// live is over.
    pub(super) fn end(&mut self, index: usize, sequence: u64, then: Then) -> Then {
        let (now, always) = (self.clock.cluster, self.counts_idle());
        let queue = &mut self.queues[index];
        let Some(message) = queue.message(sequence) else { return Then::Purged };
        let group = message.group.clone();
        if message.lease().is_some_and(|lease| lease.purged) {
            self.take_out(index, sequence, End::Purged);
            self.promote(index, &group);
            return Then::Purged;
        }
        if matches!(then, Then::Dropped) {
            queue.drain.finish(now, always);
            self.take_out(index, sequence, End::Dropped);
            self.promote(index, &group);
            return then;
        }
        if message.has_expired(now) {
            queue.drain.finish(now, always);
            self.end_expired(index, sequence);
            return Then::Expired;
        }
        match then {
            Then::Delayed(due) => {
                self.delay(index, sequence, due);
                if let (Due::At(due), Some(message)) = (due, self.queues[index].message_mut(sequence)) {
                    message.back_off(due - now);
                }
            }
            Then::Ready => self.ready(index, sequence),
            Then::Moved(..) | Then::Purged | Then::Expired | Then::Dropped => {}
        }
        then
    }

    /// The message dies at the end of its lease, and its queue says what that does to its line.
    pub(super) fn give_up(&mut self, index: usize, sequence: u64, reason: DeadReason) -> Then {
        let (now, always) = (self.clock.cluster, self.counts_idle());
        let queue: &mut Queue = &mut self.queues[index];
        queue.drain.finish(now, always);
        let (number, policy) = (queue.number, queue.settings.on_group_failure);
        let group = queue.message(sequence).map(|message| message.group.clone()).unwrap_or_default();
        let line = queue.message(sequence).map_or(0, |message| message.line);
        let redriven_from = queue.message(sequence).and_then(|message| message.redriven_from);
        let Some((target, moved)) = self.move_to_dead_letters(index, sequence, reason) else { return Then::Purged };
        if !group.is_empty() && policy == Some(1) {
            self.queues[index].blocked_groups.push(group.clone());
            if let Some(dead) = self.queues[target].message_mut(moved) {
                dead.blocks = Some((number, group.clone(), line));
            }
        }
        if !group.is_empty() && policy == Some(2) {
            self.failed_again(redriven_from, &group);
            let dead = self.queues[target].message(moved).and_then(|dead| dead.dead_letter.as_ref());
            let code = dead.map(|dead| dead.code.clone()).unwrap_or_default();
            let queue: &mut Queue = &mut self.queues[index];
            queue.followed_codes.retain(|(followed, _)| *followed != group);
            queue.followed_codes.push((group.clone(), code));
            let followers = queue.messages.iter().filter(|message| message.line > 0 && message.group == group);
            if let Some(last) = followers.map(|message| message.line).max() {
                self.lines_followed += 1;
                queue.following_groups.push((group.clone(), last, self.lines_followed));
            }
        }
        self.promote(index, &group);
        Then::Moved(target, moved)
    }
}

impl Message {
    /// "Time in backoff does not count" towards the failure window, once the format says so.
    pub(crate) fn back_off(&mut self, ms: u64) {
        if self.was_delayed_in_13 {
            self.window_opened = self.window_opened.map(|opened| opened + ms);
        }
    }

    /// Adds a failure to the history, which keeps the last ones.
    pub(super) fn remember(&mut self, class: FailureClass, failure: &Failure, now: u64) {
        let lease = self.lease().cloned();
        self.history.push(FailureInfo {
            worker: lease.as_ref().map(|lease| lease.worker.clone()).unwrap_or_default(),
            started_at: Timestamp(lease.as_ref().map_or(0, |lease| lease.granted_at)),
            failed_at: Timestamp(now),
            class,
            code: failure.code.clone(),
            text: failure.text.clone(),
        });
        if self.history.len() > HISTORY {
            self.history.remove(0);
        }
    }
}

/// The message waits as long as the machine has answered, if that is within `wait`.
pub(super) fn waits(now: u64, wait: &RangeInclusive<u64>, heard: Option<&SettleOutcome>) -> Then {
    let (low, high) = (now + wait.start(), now + wait.end());
    match heard {
        _ if high == now => Then::Ready,
        _ if low == high => Then::Delayed(Due::At(low)),
        Some(SettleOutcome::Delayed(DelayedUntil { due_ms })) if (low..=high).contains(due_ms) => {
            Then::Delayed(Due::At(*due_ms))
        }
        Some(_) | None => Then::Delayed(Due::Between { low, high }),
    }
}

fn check(verdict: &Verdict) -> Result<(), Rejection> {
    let failure = |failure: &Failure| match (failure.code.len(), failure.text.len()) {
        (257.., _) => Err(invalid("code")),
        (_, 513..) => Err(invalid("text")),
        (_, _) => Ok(()),
    };
    match verdict {
        Verdict::Ack(ack) if ack.output.len() > 64 << 10 => Err(invalid("output")),
        Verdict::Ack(_) | Verdict::Release(_) => Ok(()),
        Verdict::Retry(retry) => {
            if retry.delay_ms.is_some_and(|delay| delay > DELAY) {
                return Err(invalid("delay"));
            }
            retry.failure.as_ref().map_or(Ok(()), failure)
        }
        Verdict::Reject(rejected) | Verdict::NoEffect(rejected) => failure(rejected),
        Verdict::Unavailable(unavailable) if unavailable.dependency.len() > 200 => Err(invalid("dependency")),
        Verdict::Unavailable(unavailable) if unavailable.delay_ms > DELAY => Err(invalid("delay")),
        Verdict::Unavailable(unavailable) => failure(&unavailable.failure),
        Verdict::Extend(extend) => {
            if extend.lease_ms != 0 && !LEASES.contains(&extend.lease_ms) {
                return Err(invalid("lease"));
            }
            Ok(())
        }
    }
}
