//! What workers, queues and clocks do to a saga.

use bytes::Bytes;
use ticketrail_core::query::{HaltCause, SagaPhase};

use super::{Awaits, Lease, Message, Now, Saga, Where, split};

/// The attempts that a message gets: those of its step, else those of its queue.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    /// 0: without limit.
    pub(crate) attempts: u32,
    /// 0: all failures count.
    pub(crate) failure_window: u64,
}

/// How a lease ends without an ack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unacked {
    Released,
    /// "nack transient", or the lease expired.
    Failed,
    /// "nack permanent".
    Rejected,
    /// "nack permanent" with `no_effect`.
    Vouched,
}

/// The failed attempts of a step, or of its undo.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Attempts {
    pub(crate) failures: u64,
    pub(crate) last_code: String,
}

/// A timer of a saga.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// A window, or the time until a step is stuck.
    Over { at: u64, step: String },
    /// On cluster time.
    Wait { at: u64, step: String },
    /// On cluster time.
    Deadline { at: u64 },
}

impl Saga {
    pub(crate) fn message(&self, name: &str) -> Option<&Message> {
        match &self.live.get(name)?.awaits {
            Awaits::Worker(message) => Some(message),
            Awaits::Signal | Awaits::Time(_) => None,
        }
    }

    pub(crate) fn message_mut(&mut self, name: &str) -> Option<&mut Message> {
        match &mut self.live.get_mut(name)?.awaits {
            Awaits::Worker(message) => Some(message),
            Awaits::Signal | Awaits::Time(_) => None,
        }
    }

    /// The step whose lease this token proves.
    pub(crate) fn leased_with(&self, token: &Bytes) -> Option<String> {
        let proves = |name: &&String| {
            self.message(name).and_then(|message| message.lease.as_ref()).is_some_and(|lease| lease.token == *token)
        };
        self.live.keys().find(proves).cloned()
    }

    /// A worker receives the message of a step.
    pub(crate) fn is_leased(&mut self, name: &str, lease: Lease, now: Now) {
        if let Some(message) = self.message_mut(name) {
            message.leases += 1;
            message.lease = Some(lease);
        }
        let is_undo = self.live.get(name).is_some_and(|live| live.undo);
        let queue = self.step(name).queue.clone();
        if let Some(queues) = self.attempted_in.get_mut(name).filter(|_| !is_undo) {
            queues.insert(queue);
        }
        if self.place(name) == Where::Pivot && !is_undo {
            self.pivot_begins(Some(now.lease + self.review_after()));
        }
    }

    /// "The ack moves the saga and enqueues what comes next in the same entry."
    pub(crate) fn is_acked(&mut self, name: &str, output: Bytes, now: Now) {
        match self.live.get(name).is_some_and(|live| live.undo) {
            true => self.is_undone(name),
            false => self.is_done(name, output, now),
        }
        self.go_on(now);
    }

    /// Counts a failed attempt at what is live of a step.
    pub(crate) fn attempt_fails(&mut self, name: &str, code: &str, now: Now) {
        if now.knows_orders {
            let attempts = self.attempts.entry((name.to_owned(), self.is_at_undo(name))).or_default();
            attempts.failures += 1;
            attempts.last_code = code.to_owned();
        }
    }

    /// A lease ends without an ack. Returns whether the message is gone with it.
    pub(crate) fn is_unacked(&mut self, name: &str, how: Unacked, budget: Budget, now: Now) -> bool {
        let place = self.place(name);
        let is_compensating = self.phase == SagaPhase::Compensating;
        // A worker cannot vouch for what the workers of another queue have done.
        let is_shared = self.attempted_in.get(name).into_iter().flatten().any(|queue| *queue != self.step(name).queue);
        let how = if how == Unacked::Vouched && is_shared { Unacked::Rejected } else { how };
        let Some(live) = self.live.get_mut(name) else { return true };
        let (undo, is_last) = (live.undo, live.is_last);
        let Awaits::Worker(message) = &mut live.awaits else { return true };
        message.lease = None;
        if how != Unacked::Released {
            if message.failures == 0 || (1..=now.cluster - message.failing_since).contains(&budget.failure_window) {
                (message.failures, message.failing_since) = (0, now.cluster);
            }
            message.failures += 1;
        }
        // "Undos, an unknown pivot and all later steps are retried", however often they fail.
        let counts_attempts = !undo && place == Where::BeforePivot;
        let used_up = how == Unacked::Failed && budget.attempts > 0 && message.failures >= budget.attempts;
        let ends = matches!(how, Unacked::Rejected | Unacked::Vouched)
            || is_last
            || message.is_gone
            // "An ack within it records done, anything else ends the step."
            || (is_compensating && !undo)
            || (counts_attempts && used_up);
        if ends {
            let rejected_at_once = how == Unacked::Rejected && message.leases == 1;
            // "No attempt under this idempotency key had an effect": that holds for those before a retry too.
            if how == Unacked::Vouched && !undo {
                self.unknown.remove(name);
            }
            self.ends(name, rejected_at_once, how == Unacked::Vouched, now);
        }
        ends
    }

    /// A step or an undo has ended without success. "Not done (never leased, or every attempt ended in nack permanent), else
    /// unknown."
    fn ends(&mut self, name: &str, every_attempt_rejected: bool, is_vouched: bool, now: Now) {
        let Some(undo) = self.live.get(name).map(|live| live.undo) else { return };
        let never_leased = self.message(name).is_none_or(|message| message.leases == 0);
        match undo {
            true => self.is_stuck(name),
            false if is_vouched => self.has_failed(name, true, true, now),
            false => self.fails(name, never_leased || every_attempt_rejected, now),
        }
        self.go_on(now);
    }

    /// The sweep of a purged or deleted queue has come to the message of a step: that is an outcome of the step.
    pub(crate) fn is_swept(&mut self, name: &str, now: Now) {
        self.ends(name, false, false, now);
    }

    /// A purge takes what nobody holds; a deletion voids the leases too.
    pub(crate) fn queue_is_emptied(&mut self, queue: &str, deleted: bool) {
        for name in self.live.clone().into_keys() {
            if let Some(message) = self.message_mut(&name).filter(|message| message.queue == queue) {
                message.is_gone = true;
                if deleted {
                    message.lease = None;
                }
            }
        }
    }

    /// What is due, earliest first on each clock, and then in the order of the text.
    pub(crate) fn due(&self, now: Now) -> Vec<Timer> {
        let mut due: Vec<Timer> = self.timers().into_iter().filter(|timer| timer.wait(now) == 0).collect();
        due.sort_by_key(|timer| match timer {
            Timer::Over { step, .. } | Timer::Wait { step, .. } => {
                let (plain, index) = split(step);
                (timer.at(), false, self.definition.steps.iter().position(|step| step.name == plain), index)
            }
            Timer::Deadline { at } => (*at, true, None, None),
        });
        due
    }

    pub(crate) fn timers(&self) -> Vec<Timer> {
        let mut timers = Vec::new();
        for (step, live) in &self.live {
            timers.extend(live.over_at.filter(|_| !live.is_last).map(|at| Timer::Over { at, step: step.clone() }));
            if let Awaits::Time(at) = live.awaits {
                timers.push(Timer::Wait { at, step: step.clone() });
            }
        }
        timers.extend(self.deadline.map(|at| Timer::Deadline { at }));
        timers
    }

    /// "Each is over when its timer has fired in the log, not before." One that was set for what has ended does nothing.
    pub(crate) fn fire(&mut self, timer: &Timer, now: Now) {
        if !self.timers().contains(timer) {
            return;
        }
        match timer {
            Timer::Deadline { .. } => self.turn_back(HaltCause::Deadline, now),
            Timer::Wait { step, .. } => self.is_done(step, Bytes::new(), now),
            Timer::Over { step, .. } => self.time_is_over(step, now),
        }
        self.go_on(now);
    }

    /// The window of a step, or the time for which an undo, the pivot or a later step is retried.
    fn time_is_over(&mut self, name: &str, now: Now) {
        if self.message(name).is_none_or(|message| message.lease.is_none()) {
            return self.ends(name, false, false, now);
        }
        // A worker still has it, for a minute at most.
        self.cut_lease(name, now);
        let undo = self.live.get(name).is_some_and(|live| live.undo);
        if !undo
            && self.phase == SagaPhase::Running
            && self.place(name) == Where::BeforePivot
            && !self.step(name).optional
        {
            self.turn_back(HaltCause::Failure, now);
        }
    }
}

impl Timer {
    /// How long until it is due.
    pub(crate) fn wait(&self, now: Now) -> u64 {
        match self {
            Timer::Over { at, .. } => at.saturating_sub(now.lease),
            Timer::Wait { at, .. } | Timer::Deadline { at } => at.saturating_sub(now.cluster),
        }
    }

    pub(crate) fn is_on_lease_clock(&self) -> bool {
        matches!(self, Timer::Over { .. })
    }

    pub(crate) fn at(&self) -> u64 {
        match self {
            Timer::Over { at, .. } | Timer::Wait { at, .. } | Timer::Deadline { at } => *at,
        }
    }
}
