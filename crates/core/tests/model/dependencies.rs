//! Dependencies of the model: a list of outcomes, and counts over all queues.

use ticketrail_core::command::{
    ByHand, DeleteDependency, DependencyRef, DependencySettings, Failure, PutDependency, SetBreaker, Unavailable,
    Verdict,
};
use ticketrail_core::query::{
    BreakerInfo, BreakerState, DeadReason, DeliveryLimit, DependencyInfo, FailureClass, LimitKind,
};
use ticketrail_core::reply::{Answered, DependencyInUse, DependencyPut, Empty, LimitReached, Rejection, SettleOutcome};
use ticketrail_core::{DependencyName, Namespace, Timestamp};
use ticketrail_history::rules::failure::{Failed, Next, Policy, Tried};

use super::queue::{Message, Queue};
use super::settle::{Then, waits};
use super::{Answer, Model, invalid};

/// A whole message of a credit.
pub(super) const MESSAGE: u64 = 1_000_000;
const MINUTE: u64 = 60_000;

/// What a rate has saved, in millionths of a message, and when on the lease clock. `None`: a whole burst.
pub(crate) type Credit = Option<(u64, u64)>;

#[derive(Debug, Clone)]
pub(crate) struct Dependency {
    pub(crate) id: u64,
    pub(crate) name: DependencyRef,
    created_at: u64,
    settings: DependencySettings,
    credit: Credit,
    /// The index of the entry that has changed the breaker last.
    changed: u64,
    since: u64,
    /// When each outcome since the last change was, and whether it was a signal.
    outcomes: Vec<(u64, bool)>,
    /// The signals of keys since the last ack or change, with their times.
    key_signals: Vec<(u64, Failure)>,
    open: Option<Open>,
    opened: u64,
    by_hand: Option<ByHand>,
}

/// A breaker that is not closed.
#[derive(Debug, Clone, Default)]
struct Open {
    index: u64,
    /// `None`: by hand.
    probe_at: Option<u64>,
    pause: u64,
    /// Queue, sequence, and until when it holds its place.
    probes: Vec<(u64, u64, u64)>,
    cause: Option<Failure>,
}

/// What a lease that has ended means for its message.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Heard {
    pub(super) is_open: bool,
    next_probe: u64,
}

fn named(name: &Option<DependencyRef>) -> Result<&DependencyRef, Rejection> {
    let name = name.as_ref().ok_or_else(|| invalid("dependency"))?;
    if Namespace::parse(name.namespace.clone()).is_err() {
        return Err(invalid("namespace"));
    }
    if DependencyName::parse(name.name.clone()).is_err() {
        return Err(invalid("dependency"));
    }
    Ok(name)
}

/// A rate and its burst; 0: none.
pub(super) fn rate(milli: Option<u64>, burst: Option<u64>) -> Option<(u64, u64)> {
    let milli = milli.filter(|milli| *milli > 0)?;
    Some((milli, burst.filter(|burst| *burst > 0).unwrap_or(milli.div_ceil(1_000))))
}

/// What is saved at `now`.
pub(super) fn saved((milli, burst): (u64, u64), credit: Credit, now: u64) -> u64 {
    credit.map_or(burst * MESSAGE, |(saved, at)| (saved + (now - at) * milli).min(burst * MESSAGE))
}

fn is_within(value: Option<u64>, low: u64, high: u64) -> bool {
    value.is_none_or(|value| (low..=high).contains(&value))
}

impl Dependency {
    fn step(&self) -> u64 {
        self.settings.breaker_window_ms().div_ceil(30)
    }

    /// Whether one of the stretches up to now, each from the beginning of a step on, has enough signals.
    fn trips(&self, now: u64) -> bool {
        let (window, needed) = (self.settings.breaker_window_ms(), self.settings.breaker_signals() as usize);
        let begin = |at: u64| at - at % self.step();
        let is_long_enough = |from: u64| from + self.step() <= begin(now) && from + window > now;
        let starts = self.outcomes.iter().map(|(at, _)| begin(*at)).filter(|from| is_long_enough(*from));
        needed > 0
            && starts.chain([begin(now).saturating_sub(self.step())]).any(|from| {
                let stretch: Vec<bool> = self.outcomes.iter().filter(|o| o.0 >= from).map(|o| o.1).collect();
                let signals = stretch.iter().filter(|is_signal| **is_signal).count();
                signals >= needed && signals * 2 >= stretch.len()
            })
    }

    fn change(&mut self, index: u64, now: u64, open: Option<Open>, by_hand: Option<ByHand>) {
        if self.open.is_some() != open.is_some() {
            self.since = now;
        }
        let first = self.open.as_ref().map_or(index, |open| open.index);
        self.open = open.map(|open| Open { index: first, ..open });
        self.changed = index;
        self.outcomes.clear();
        self.key_signals.clear();
        self.by_hand = by_hand;
    }

    fn signal(&mut self, index: u64, now: u64, pause: u64, cause: Failure) {
        let open = Open { probe_at: Some(now + pause), pause, cause: Some(cause), ..Open::default() };
        self.change(index, now, Some(open), None);
    }

    fn state(&self, now: u64) -> BreakerState {
        match &self.open {
            None => BreakerState::Closed,
            Some(open) if open.probe_at.is_some_and(|at| at <= now) => BreakerState::HalfOpen,
            Some(_) => BreakerState::Open,
        }
    }

    fn limits(&self, leased: u64, now: u64, lease_now: u64) -> Vec<DeliveryLimit> {
        let mut limits = Vec::new();
        let limit = |kind, free, more_at| DeliveryLimit {
            kind,
            dependency: self.name.name.clone(),
            dependency_id: self.id,
            free,
            breaker: None,
            since: None,
            more_at,
        };
        if let Some(open) = &self.open {
            let taken = open.probes.iter().filter(|(.., until)| *until > now);
            let (free, more_at) = match open.probe_at {
                Some(at) if at <= now => {
                    let free = u64::from(self.settings.breaker_probes()).saturating_sub(taken.clone().count() as u64);
                    (free, taken.map(|(.., until)| *until).min())
                }
                later => (0, later),
            };
            let breaker = limit(LimitKind::Breaker, free, more_at.map(Timestamp));
            let state = Some(self.state(now));
            limits.push(DeliveryLimit { breaker: state, since: Some(Timestamp(self.since)), ..breaker });
        }
        if self.settings.max_leased() > 0 {
            limits.push(limit(LimitKind::Leases, self.settings.max_leased().saturating_sub(leased), None));
        }
        if let Some(rate) = rate(self.settings.rate_milli, self.settings.burst) {
            let (free, more_at) = of_rate(rate, self.credit, now, lease_now);
            limits.push(limit(LimitKind::Rate, free, Some(more_at)));
        }
        limits
    }
}

/// Whole messages, and when the next receive is worth while: after ten milliseconds of a fast rate.
pub(super) fn of_rate((milli, burst): (u64, u64), credit: Credit, now: u64, lease_now: u64) -> (u64, Timestamp) {
    let saved = saved((milli, burst), credit, lease_now);
    let wanted = (milli * 10 / MESSAGE).clamp(1, burst) * MESSAGE;
    (saved / MESSAGE, Timestamp(now + wanted.saturating_sub(saved).div_ceil(milli)))
}

impl Queue {
    fn names(&self, dependency: &DependencyRef) -> bool {
        self.name.namespace == dependency.namespace && self.settings.dependency_names().contains(&dependency.name)
    }

    fn dispatch_rate(&self) -> Option<(u64, u64)> {
        rate(self.settings.dispatch_rate_milli, self.settings.dispatch_burst)
    }
}

impl Model {
    /// Nothing will be heard of the probes of queues that are gone, or that name other dependencies now.
    pub(super) fn forget_probes(&mut self) {
        let of_queues: Vec<(u64, Vec<usize>)> = (0..self.queues.len())
            .map(|index| (self.queues[index].id.unwrap_or_default(), self.of_queue(index)))
            .collect();
        for (number, dependency) in self.dependencies.iter_mut().enumerate() {
            let names_it = |queue: u64| of_queues.iter().any(|(id, of)| *id == queue && of.contains(&number));
            if let Some(open) = &mut dependency.open {
                open.probes.retain(|probe| names_it(probe.0));
            }
        }
    }

    fn of_queue(&self, index: usize) -> Vec<usize> {
        let queue = &self.queues[index];
        let number = |name: &String| {
            let is_it = |known: &Dependency| known.name.namespace == queue.name.namespace && known.name.name == *name;
            self.dependencies.iter().position(is_it)
        };
        queue.settings.dependency_names().iter().filter_map(number).collect()
    }

    fn leased_of(&self, dependency: &DependencyRef) -> u64 {
        let queues = self.queues.iter().filter(|queue| queue.names(dependency));
        queues.map(|queue| queue.messages.iter().filter(|message| message.lease().is_some()).count() as u64).sum()
    }

    /// All limits of a queue.
    pub(crate) fn limits(&self, index: usize) -> Vec<DeliveryLimit> {
        let (queue, now, lease_now) = (&self.queues[index], self.clock.cluster, self.clock.lease);
        let mut limits = Vec::new();
        let own = |kind, free, more_at| DeliveryLimit {
            kind,
            dependency: String::new(),
            dependency_id: 0,
            free,
            breaker: None,
            since: None,
            more_at,
        };
        if queue.has_keys() {
            limits.push(own(LimitKind::Keys, queue.offered(), None));
        }
        if queue.settings.max_leased() > 0 {
            let leased = queue.messages.iter().filter(|message| message.lease().is_some()).count() as u64;
            limits.push(own(LimitKind::Leases, queue.settings.max_leased().saturating_sub(leased), None));
        }
        if let Some(rate) = queue.dispatch_rate() {
            let (free, more_at) = of_rate(rate, queue.credit, now, lease_now);
            limits.push(own(LimitKind::Rate, free, Some(more_at)));
        }
        for number in self.of_queue(index) {
            let dependency = &self.dependencies[number];
            limits.extend(dependency.limits(self.leased_of(&dependency.name), now, lease_now));
        }
        limits
    }

    /// When a queue may deliver: its breakers tell only of their last change.
    pub(super) fn delivering(&self, index: usize) -> (u64, u64) {
        let mut between = (0, u64::MAX);
        for number in self.of_queue(index) {
            let dependency = &self.dependencies[number];
            match dependency.open {
                Some(_) => between.1 = between.1.min(dependency.since),
                None => between.0 = between.0.max(dependency.since),
            }
        }
        between
    }

    /// Messages were received from a queue.
    pub(super) fn spend(&mut self, index: usize, sequences: &[u64]) {
        let (now, lease_now, count) = (self.clock.cluster, self.clock.lease, sequences.len() as u64);
        if count == 0 {
            return;
        }
        let numbers = self.of_queue(index);
        let queue = &mut self.queues[index];
        if let Some(rate) = queue.dispatch_rate() {
            queue.credit = Some((saved(rate, queue.credit, lease_now) - count * MESSAGE, lease_now));
        }
        let id = queue.id.unwrap_or_default();
        for number in numbers {
            let dependency = &mut self.dependencies[number];
            if let Some(rate) = rate(dependency.settings.rate_milli, dependency.settings.burst) {
                dependency.credit = Some((saved(rate, dependency.credit, lease_now) - count * MESSAGE, lease_now));
            }
            if let Some(open) = &mut dependency.open {
                open.probes.extend(sequences.iter().map(|sequence| (id, *sequence, now + 30_000)));
            }
        }
    }

    /// The dependencies of a queue hear how a lease has ended. `None`: it has expired.
    pub(super) fn lease_ended(&mut self, index: usize, sequence: u64, verdict: Option<&Verdict>) -> Heard {
        let is_about_its_key = verdict.is_some_and(|verdict| self.tell_key(index, sequence, verdict));
        let (now, at) = (self.clock.cluster, self.index);
        let queue = &self.queues[index];
        let granted = queue.message(sequence).and_then(Message::lease).map_or(0, |lease| lease.granted_index);
        let signalled = queue.message(sequence).and_then(Message::lease).is_some_and(|lease| lease.signalled);
        let id = queue.id.unwrap_or_default();
        let key = queue.message(sequence).and_then(|message| message.key.as_ref());
        let has_key = self.holds_keys && key.is_some_and(|name| !name.is_empty());
        let mut heard = Heard::default();
        for number in self.of_queue(index) {
            let dependency = &mut self.dependencies[number];
            let signal = match verdict {
                None => Some(Failure { code: "lease_expired".into(), text: String::new() }),
                Some(Verdict::Unavailable(Unavailable { dependency: of, failure, delay_ms: _ }))
                    if of.is_empty() || *of == dependency.name.name =>
                {
                    Some(failure.clone())
                }
                Some(_) => None,
            };
            let says_nothing =
                signal.is_none() && matches!(verdict, Some(Verdict::Unavailable(_) | Verdict::Release(_)));
            let was_probe = dependency.open.as_ref().is_some_and(|open| granted > open.index);
            let counts = granted > dependency.changed;
            let settings = dependency.settings;
            match &mut dependency.open {
                _ if !counts => {}
                None if signalled => {}
                None if is_about_its_key => dependency.key_signals.extend(signal.map(|cause| (now, cause))),
                None => {
                    if !says_nothing {
                        dependency.outcomes.push((now, signal.is_some()));
                        dependency.key_signals.retain(|_| !matches!(verdict, Some(Verdict::Ack(_))));
                        dependency.key_signals.extend(signal.clone().filter(|_| has_key).map(|cause| (now, cause)));
                    }
                    if let Some(cause) = signal.filter(|_| dependency.trips(now)) {
                        dependency.opened += 1;
                        dependency.signal(at, now, settings.breaker_pause_ms(), cause);
                    }
                }
                Some(Open { probe_at: None, .. }) => {}
                Some(Open { probe_at: Some(probe_at), .. }) if *probe_at > now => {}
                Some(open) => match (signal, verdict) {
                    (Some(cause), _) => {
                        let pause = (open.pause * 2).min(settings.breaker_pause_cap_ms());
                        dependency.signal(at, now, pause, cause);
                    }
                    (None, Some(Verdict::Ack(_))) => dependency.change(at, now, None, None),
                    (None, _) => open.probes.retain(|probe| (probe.0, probe.1) != (id, sequence)),
                },
            }
            if let Some(open) = &dependency.open {
                heard.is_open = true;
                if was_probe {
                    heard.next_probe = heard.next_probe.max(open.probe_at.unwrap_or(0));
                }
            }
        }
        heard
    }

    /// "The breakers of the queue count a timeout once, as unavailable."
    pub(super) fn is_overdue(&mut self, index: usize, sequence: u64) {
        let is_new =
            self.queues[index].message(sequence).and_then(Message::lease).is_some_and(|lease| !lease.signalled);
        if is_new || self.queues[index].keys.known.values().any(|key| key.probe == Some(sequence)) {
            let failure = Failure { code: "TIMEOUT".into(), text: String::new() };
            self.lease_ended(
                index,
                sequence,
                Some(&Verdict::Unavailable(Unavailable { failure, ..Unavailable::default() })),
            );
            if let Some(lease) = self.queues[index].message_mut(sequence).and_then(Message::lease_mut) {
                lease.signalled = true;
            }
        }
    }

    /// The message waits until its dependency is back, and no attempt is counted.
    pub(super) fn hold(
        &mut self,
        index: usize,
        sequence: u64,
        heard: Heard,
        failure: &Failure,
        least: u64,
        answer: Option<&SettleOutcome>,
    ) -> Then {
        let now = self.clock.cluster;
        let settings = self.queues[index].settings.clone();
        let can_move = self.dead_letter_target(index, sequence).is_some();
        let Some(message) = self.queues[index].message_mut(sequence) else { return Then::Purged };
        if message.lease().is_some_and(|lease| lease.purged) {
            return self.end(index, sequence, Then::Purged);
        }
        message.expiries = 0;
        message.held_since = if message.holds == 0 { now } else { message.held_since };
        message.holds += 1;
        let own = message.retry.filter(|_| message.dead_letter.is_none()).unwrap_or_default();
        let cap = own.backoff_cap_ms.or(settings.backoff_cap_ms).unwrap_or(0);
        let base = own.backoff_base_ms.or(settings.backoff_base_ms).unwrap_or(0);
        let is_over = settings.max_hold_ms() > 0 && now - message.held_since >= settings.max_hold_ms();
        if is_over {
            message.remember(FailureClass::Transient, failure, now);
        }
        let tried = Tried { failures: message.holds, expiries: 0, expired: message.has_expired(now), can_move };
        self.queues[index].counters.held += 1;
        let policy = Policy {
            tries: u32::from(is_over),
            base,
            cap: if is_over { settings.backoff_cap_ms.unwrap_or(0) } else { cap.max(base).min(MINUTE) },
            drops: settings.on_exhausted == Some(1),
        };
        let then = match policy.next(Failed::Transient { delay: None }, &tried) {
            Next::Exhausted | Next::Rejected => return self.give_up(index, sequence, DeadReason::Held),
            Next::Dropped => Then::Dropped,
            Next::Expired => Then::Expired,
            Next::Waits(wait) if is_over => waits(now, &wait, answer),
            Next::Waits(wait) => {
                let later = heard.next_probe.saturating_sub(now);
                waits(now, &((wait.start() + later).max(least)..=(wait.end() + later).max(least)), answer)
            }
        };
        self.end(index, sequence, then)
    }

    /// A queue's settings change: its dependencies must exist, and its rate keeps what it has saved.
    pub(super) fn rebind(
        &mut self,
        index: usize,
        settings: &ticketrail_core::command::QueueSettings,
    ) -> Result<(), Rejection> {
        let namespace = self.queues[index].name.namespace.clone();
        for name in settings.dependency_names() {
            let name = DependencyRef { namespace: namespace.clone(), name: name.clone() };
            if !self.dependencies.iter().any(|known| known.name == name) {
                return Err(Rejection::DependencyNotFound(name));
            }
        }
        Ok(())
    }

    pub(super) fn keep_credit(&mut self, index: usize) {
        let lease_now = self.clock.lease;
        let queue = &mut self.queues[index];
        if let Some(rate) = queue.dispatch_rate() {
            queue.credit = Some((saved(rate, queue.credit, lease_now), lease_now));
        }
    }

    pub(super) fn put_dependency(&mut self, put: &PutDependency) -> Answer {
        let name = named(&put.dependency)?.clone();
        let (now, lease_now) = (self.clock.cluster, self.clock.lease);
        let known = self.dependencies.iter().position(|known| known.name == name);
        let before = known.map_or_else(usual, |number| self.dependencies[number].settings);
        let change = put.settings.unwrap_or_default();
        let settings = DependencySettings {
            max_leased: change.max_leased.or(before.max_leased),
            rate_milli: change.rate_milli.or(before.rate_milli),
            burst: change.burst.or(before.burst),
            breaker_signals: change.breaker_signals.or(before.breaker_signals),
            breaker_window_ms: change.breaker_window_ms.or(before.breaker_window_ms),
            breaker_pause_ms: change.breaker_pause_ms.or(before.breaker_pause_ms),
            breaker_pause_cap_ms: change.breaker_pause_cap_ms.or(before.breaker_pause_cap_ms),
            breaker_probes: change.breaker_probes.or(before.breaker_probes),
        };
        let pause = settings.breaker_pause_ms();
        for (field, is_fine) in [
            ("max_leased", is_within(settings.max_leased, 0, 1_000_000)),
            ("rate", is_within(settings.rate_milli, 0, 1_000_000_000)),
            ("burst", is_within(settings.burst, 0, 1_000_000)),
            ("breaker_signals", is_within(settings.breaker_signals.map(u64::from), 0, 10_000)),
            ("breaker_window", is_within(settings.breaker_window_ms, 1_000, 60 * MINUTE)),
            ("breaker_pause", is_within(settings.breaker_pause_ms, 100, 24 * 60 * MINUTE)),
            ("breaker_pause_cap", is_within(settings.breaker_pause_cap_ms, pause, 24 * 60 * MINUTE)),
            ("breaker_probes", is_within(settings.breaker_probes.map(u64::from), 1, 100)),
        ] {
            if !is_fine {
                return Err(invalid(field));
            }
        }
        if let Some(number) = known {
            let dependency = &mut self.dependencies[number];
            if let Some(rate) = rate(dependency.settings.rate_milli, dependency.settings.burst) {
                dependency.credit = Some((saved(rate, dependency.credit, lease_now), lease_now));
            } else {
                dependency.credit = None;
            }
            if dependency.settings.breaker_window_ms != settings.breaker_window_ms {
                dependency.outcomes.clear();
            }
            dependency.settings = settings;
            return Ok(Answered::DependencyPut(DependencyPut { created: false }));
        }
        if self.dependencies.len() >= 10_000 {
            return Err(Rejection::DependenciesFull(LimitReached { limit: 10_000 }));
        }
        self.dependencies_made += 1;
        self.dependencies.push(Dependency {
            id: self.dependencies_made,
            name,
            created_at: now,
            settings,
            credit: None,
            changed: 0,
            since: 0,
            outcomes: Vec::new(),
            key_signals: Vec::new(),
            open: None,
            opened: 0,
            by_hand: None,
        });
        Ok(Answered::DependencyPut(DependencyPut { created: true }))
    }

    fn wanted_dependency(&self, name: &Option<DependencyRef>) -> Result<usize, Rejection> {
        let name = named(name)?;
        let found = self.dependencies.iter().position(|known| known.name == *name);
        found.ok_or_else(|| Rejection::DependencyNotFound(name.clone()))
    }

    pub(super) fn delete_dependency(&mut self, delete: &DeleteDependency) -> Answer {
        let number = self.wanted_dependency(&delete.dependency)?;
        let dependency = self.dependencies[number].name.clone();
        let queues = self.queues.iter().filter(|queue| queue.names(&dependency)).count() as u64;
        if queues > 0 {
            return Err(Rejection::DependencyInUse(DependencyInUse { dependency, queues }));
        }
        self.dependencies.remove(number);
        Ok(Answered::DependencyDeleted(Empty {}))
    }

    pub(super) fn set_breaker(&mut self, set: &SetBreaker) -> Answer {
        let number = self.wanted_dependency(&set.dependency)?;
        let by = set.by.clone().unwrap_or_default();
        for (field, text) in [("reason", &by.reason), ("author", &by.author)] {
            if text.len() > 512 {
                return Err(invalid(field));
            }
        }
        let (index, now) = (self.index, self.clock.cluster);
        self.dependencies[number].change(index, now, set.open.then(Open::default), Some(by));
        Ok(Answered::BreakerSet(Empty {}))
    }

    /// A dependency, as the machine shows it.
    pub(crate) fn dependency_info(&self, dependency: &Dependency) -> DependencyInfo {
        let now = self.clock.cluster;
        let mut queues: Vec<&Queue> = self.queues.iter().filter(|queue| queue.names(&dependency.name)).collect();
        queues.sort_by_key(|queue| queue.id);
        let probe_at = dependency.open.as_ref().and_then(|open| open.probe_at);
        let (key_signals, needed) = (&dependency.key_signals, dependency.settings.breaker_signals() as usize);
        let outage = key_signals.first().filter(|first| {
            needed > 0 && key_signals.len() >= needed && first.0 + dependency.settings.breaker_pause_ms() <= now
        });
        let outage = outage.map(|first| BreakerInfo {
            state: BreakerState::HalfOpen,
            since: Some(Timestamp(first.0)),
            probe_at: None,
            cause: key_signals.last().map(|last| last.1.clone()),
            by_hand: None,
            opened: dependency.opened,
        });
        DependencyInfo {
            name: dependency.name.clone(),
            settings: dependency.settings,
            created_at: Timestamp(dependency.created_at),
            queues: queues.len() as u64,
            queue_names: queues.iter().map(|queue| queue.name.name.clone()).collect(),
            leased: self.leased_of(&dependency.name),
            breaker: outage.unwrap_or_else(|| BreakerInfo {
                state: dependency.state(now),
                since: (dependency.changed > 0).then_some(Timestamp(dependency.since)),
                probe_at: probe_at.filter(|at| *at > now).map(Timestamp),
                cause: dependency.open.as_ref().and_then(|open| open.cause.clone()),
                by_hand: dependency.by_hand.clone(),
                opened: dependency.opened,
            }),
        }
    }
}

fn usual() -> DependencySettings {
    DependencySettings {
        max_leased: Some(0),
        rate_milli: Some(0),
        burst: Some(0),
        breaker_signals: Some(5),
        breaker_window_ms: Some(5 * MINUTE),
        breaker_pause_ms: Some(5_000),
        breaker_pause_cap_ms: Some(MINUTE),
        breaker_probes: Some(1),
    }
}
