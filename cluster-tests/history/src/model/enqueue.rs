//! Enqueues.

use super::queue::{Dedup, Extra, Message, Queue, State};
use super::timers::Timer;
use super::{Model, Step};
use crate::format::{Applied, EnqueueOutcome, EnqueuePart, First, MessageId, More, NewMessage, Refusal};
use crate::rules::bounds::Newcomer;
use crate::rules::limits;
use crate::rules::rate::Pace;

/// Whether what a message says beside its body is within its limits.
fn is_lawful(more: &More, queue: &str) -> bool {
    limits::check_message(&more.g, more.p.map(u32::from), &more.dd, more.ttl).is_ok()
        && limits::check_retry(more.tries, more.base, more.cap).is_ok()
        && more.dlq.len() <= 200
        && more.dlq != queue
}

/// What the bounds of a queue do with a message that is beyond them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Beyond {
    Refuse,
    /// They count it: its commit acks as many messages as it adds.
    Count,
    /// It is the copy of an event. Those of the queue count it, and that of its key does not apply.
    CountCopy,
}

impl Queue {
    /// The refusal of one more message by the `max_depth` of its key.
    fn key_refusal(&self, message: &NewMessage, has_shares: bool) -> Option<Refusal> {
        let key = message.key(&self.keys.settings.key_by).unwrap_or_default();
        let (bounds, held) = self.bounds();
        let share = bounds.share(&held, message.n).filter(|_| has_shares && !self.keys.settings.key_by.is_empty());
        (self.keys.are_on() && self.keys.is_full(key, share)).then(|| Refusal {
            bound: Some("key_max_depth".into()),
            key: Some(key.into()),
            again: Some(1_000),
            ..Refusal::new("QUEUE_FULL")
        })
    }

    /// The bound that refuses one more message, with when to try again.
    fn refusal(&self, newcomer: &Newcomer, now: u64) -> Option<Refusal> {
        let expected = Pace::expected(self.settings.expected_rate);
        let (bounds, held) = self.bounds();
        let full = bounds.refusal(&held, newcomer, self.head.rate.pace(now).or(expected))?;
        Some(Refusal { bound: Some(full.bound.into()), again: Some(full.again), ..Refusal::new("QUEUE_FULL") })
    }
}

impl Model {
    /// Carries out an enqueue.
    pub(super) fn enqueue(
        &mut self,
        part: &EnqueuePart,
        auto: bool,
        beyond: Beyond,
        told: Option<&EnqueueOutcome>,
    ) -> Step<EnqueueOutcome> {
        let refused = |why: &str| Ok(EnqueueOutcome::No(Refusal::new(why)));
        let (now, m) = (self.clock.cluster, &part.m);
        let Ok(due) = limits::ready_at(now, m.d, m.at) else { return refused("INVALID") };
        let nothing = More::default();
        let more = m.more.as_deref().unwrap_or(&nothing);
        let (last_queue, known) = (self.last_queue, self.names.get(&part.q).copied());
        // A message that is sent again after its time is a duplicate all the same.
        let has_expired = more.x != 0 && more.x <= due && !known.is_some_and(|at| self.remembers(at, &more.dd));
        if !is_lawful(more, part.q.name()) || has_expired {
            return refused("INVALID");
        }
        let at = match known {
            Some(at) => at,
            None if auto && self.namespaces.get(part.q.namespace()).is_none_or(|namespace| namespace.auto) => {
                let settings = self.defaults_of(&part.q);
                let told = if let Some(EnqueueOutcome::In { id, .. }) = told { Some(id.queue) } else { None };
                self.make_queue(&part.q, settings, self.inherited_keys(&part.q).settings, told)?
            }
            None => return refused("QUEUE_NOT_FOUND"),
        };
        if !more.dd.is_empty()
            && let Some(first) = self.duplicate(at, &more.dd)?
        {
            return Ok(first);
        }
        let (priority, is_safe) = (m.priority(), self.is_safe);
        let queue = self.queue_mut(at)?;
        if queue.closed {
            return refused("QUEUE_CLOSED");
        }
        let passed = queue.refusal(&Newcomer { bytes: m.n, priority, delayed: due > now }, now);
        let passed = passed.or_else(|| queue.key_refusal(m, is_safe).filter(|_| beyond != Beyond::CountCopy));
        let bounded = beyond == Beyond::Refuse;
        queue.head.stats.over_bound += u64::from(passed.is_some() && !bounded);
        if let Some(refusal) = passed.filter(|_| bounded) {
            if known.is_none() && self.trial.is_none() {
                // Nothing has happened: the queue was not made either.
                self.names.remove(&part.q);
                self.queues.remove(&at);
                self.last_queue = last_queue;
            }
            return Ok(EnqueueOutcome::No(refusal));
        }
        let expires = limits::expires_at(due, more.ttl, more.x, queue.settings.ttl).unwrap_or(0);
        let window = queue.settings.dedup;
        queue.head.stats.enqueued += 1;
        let group = if more.g.is_empty() { None } else { Some(self.group(&more.g)) };
        let extra = Extra {
            group,
            is_punctual: is_safe,
            dedup: (!more.dd.is_empty()).then(|| more.dd.as_str().into()),
            expires,
            tries: more.tries,
            base: more.base,
            cap: more.cap,
            dead_letters: more.dlq.clone(),
            tenant: more.k.clone(),
            ..Extra::default()
        };
        let told_group = if let Some(EnqueueOutcome::In { id, .. }) = told { id.group } else { 1 };
        let message = Message {
            id: MessageId { group: told_group, queue: at, held: false, priority, sequence: 0 },
            v: m.v,
            h: m.h,
            size: m.n,
            held: false,
            key: None,
            state: State::Blocked,
            receive_count: 0,
            failures: 0,
            window_from: 0,
            window_doubt: 0,
            expiries: 0,
            dead: None,
            more: (m.more.is_some() || expires != 0).then(|| Box::new(extra)),
        };
        let (seq, id) = self.arrive(at, message, due, true)?;
        if !more.dd.is_empty() {
            let until = now + window;
            let dedup = Dedup { id, until, ended: None, has_outcome: false, shares_timer: self.shares_dedup_timers };
            self.queue_mut(at)?.remember(&more.dd, dedup);
            self.timers.set(Timer::dedup(&dedup));
        }
        Ok(EnqueueOutcome::In { id, seq, at: due, dup: None })
    }

    /// Carries out a publish: each copy comes to its queue, and no bound refuses it.
    pub(super) fn publish(&mut self, copies: &[EnqueuePart], told: Option<&Applied>) -> Step<Applied> {
        let told: &[EnqueueOutcome] = if let Some(Applied::Published { e }) = told { e } else { &[] };
        let copy = |(number, part)| self.enqueue(part, false, Beyond::CountCopy, told.get(number));
        Ok(Applied::Published { e: copies.iter().enumerate().map(copy).collect::<Step<_>>()? })
    }

    /// Whether a queue remembers a dedup id.
    fn remembers(&self, at: u64, dd: &str) -> bool {
        let known = self.queues.get(&at).and_then(|queue| queue.dedup.get(dd));
        known.is_some_and(|known| !known.is_free(self.clock.cluster, self.is_safe))
    }

    /// The answer to an enqueue whose dedup id is remembered.
    fn duplicate(&mut self, at: u64, dd: &str) -> Step<Option<EnqueueOutcome>> {
        let now = self.clock.cluster;
        let Some(known) = self.queue_mut(at)?.dedup.get(dd).copied() else { return Ok(None) };
        if known.is_free(now, self.is_safe) {
            // One that leads to an outcome stays if the new message is refused.
            if !known.has_outcome {
                self.drop_dedup_timer(&known);
                self.queue_mut(at)?.forget(dd);
            }
            return Ok(None);
        }
        let queue = self.queue_mut(at)?;
        queue.head.stats.duplicates += 1;
        queue.head.changed = true;
        let (mut available, mut first) = (now, known.ended.unwrap_or(First::Acked));
        if let Some((_, _, message)) = self.by_id(known.id) {
            first = match message.state {
                _ if message.dead.is_some() => First::Dead,
                State::Leased { .. } => First::Leased,
                // No tick has met it yet.
                _ if message.is_expired(now) => First::Expired,
                State::Ready { .. } => First::Ready,
                State::Delayed { .. } => First::Delayed,
                State::Blocked => First::Blocked,
            };
            if let State::Delayed { due } = message.state {
                available = due;
            }
        }
        Ok(Some(EnqueueOutcome::In { id: known.id, seq: known.id.sequence, at: available, dup: Some(first) }))
    }
}
