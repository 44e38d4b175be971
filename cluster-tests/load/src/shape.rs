//! Gives messages optional properties: groups, priorities, dedup ids, times to live, retry policies, keys.

use std::collections::VecDeque;
use std::time::Duration;

use ticketrail_history::format::{EnqueueOutcome, KEY_HEADER, More, NewMessage, NewTime, QueueName, Target};

use crate::keys;
use crate::plan::Plan;
use crate::producer::between;

/// How many of its own messages a client remembers.
const KEPT: usize = 32;

/// Gives a message for `queue` its properties, according to the plan's mix.
pub(crate) fn dress(plan: &Plan, queue: &str, message: &mut NewMessage, rng: &mut fastrand::Rng) {
    let mix = &plan.mix;
    let mut more = More::default();
    let mut share = |percent: u8| rng.u8(0..100) < percent;
    let (grouped, crowded) = (share(mix.grouped), share(50));
    let (prioritized, deduplicated) = (share(mix.prioritized), share(mix.deduplicated));
    let (expiring, policy) = (share(mix.expiring), share(mix.policies));
    if grouped {
        let (name, groups) = if crowded { ("crowd", plan.groups.0) } else { ("few", plan.groups.1) };
        more.g = format!("{name}-{}", rng.u32(0..groups.max(1)));
    }
    if prioritized {
        more.p = Some(rng.u8(0..=9));
    }
    if deduplicated {
        more.dd = format!("{queue}-{}", rng.u32(0..plan.dedup_ids.max(1)));
    }
    if expiring {
        more.ttl = u64::try_from(between(&plan.ttl, rng).as_millis()).unwrap_or(u64::MAX).max(1);
    }
    if policy {
        more.tries = Some(rng.u32(1..=3));
        more.base = Some(50);
    }
    if plan.keys.is_some() {
        more.k = keys::choose(rng);
    }
    if !more.k.is_empty() {
        // The header counts as a part of the message.
        message.n += (KEY_HEADER.len() + more.k.len()) as u64;
    }
    if more != More::default() {
        message.more = Some(Box::new(more));
    }
}

/// Delayed messages that the client has sent, and may still cancel or reschedule.
#[derive(Debug, Default)]
pub(crate) struct Own(VecDeque<Target>);

impl Own {
    /// Remembers an enqueued message if it is delayed. If it has a dedup id, it is remembered by that id half of the time.
    pub(crate) fn note(
        &mut self,
        queue: &str,
        message: &NewMessage,
        outcome: &EnqueueOutcome,
        rng: &mut fastrand::Rng,
    ) {
        let EnqueueOutcome::In { id, .. } = outcome else { return };
        if message.d == 0 {
            return;
        }
        let dd = message.dedup_id();
        let by_dedup = !dd.is_empty() && rng.bool();
        let target =
            if by_dedup { Target::Dedup { q: QueueName::new("", queue), dd: dd.to_owned() } } else { Target::Id(*id) };
        self.0.push_back(target);
        if self.0.len() > KEPT {
            self.0.pop_front();
        }
    }

    /// Takes one of the messages out of the list.
    pub(crate) fn take(&mut self, rng: &mut fastrand::Rng) -> Option<Target> {
        let at = rng.usize(0..self.0.len().max(1));
        self.0.remove(at)
    }

    /// A new time for one of the messages. One in four becomes ready at once.
    pub(crate) fn move_one(&mut self, plan: &Plan, rng: &mut fastrand::Rng) -> Option<NewTime> {
        let at = rng.usize(0..self.0.len().max(1));
        let of = self.0.get(at).cloned()?;
        let delay = if rng.u8(0..4) == 0 { Duration::ZERO } else { between(&plan.delay, rng) };
        Some(NewTime { of, d: u64::try_from(delay.as_millis()).unwrap_or(0), at: 0 })
    }
}
