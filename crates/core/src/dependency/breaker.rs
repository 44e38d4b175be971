//! The breaker of a dependency: it stops delivery while the dependency is down, and lets a few messages find out when it is
//! back. The rules are in docs/reference/dependency-rules.md.

use crate::dependency::key_outage::KeyOutageRecord;
use crate::dependency::settings::DependencySettings;
use crate::failure::Failure;
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::query::BreakerState;
use crate::queue::lease::LeasedMessage;
use crate::queue::rate::Delivering;

/// A breaker. Without `open` it is closed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct BreakerRecord {
    /// The log index of its last change. Only leases that a later entry has granted count.
    #[prost(uint64, tag = "1")]
    pub changed_index: u64,
    /// Since when it is closed, or since when it is not, on cluster time.
    #[prost(uint64, tag = "2")]
    pub since_ms: u64,
    /// What is known while it is not closed.
    #[prost(message, optional, tag = "3")]
    pub open: Option<OpenRecord>,
    /// The outcomes since it was closed, oldest first, by steps of its window.
    #[prost(message, repeated, tag = "4")]
    pub outcomes: Vec<OutcomeCounts>,
    /// How often it has opened by itself. A failed probe does not count.
    #[prost(uint64, tag = "5")]
    pub opened: u64,
    /// Who has changed it last, if that was a person.
    #[prost(message, optional, tag = "6")]
    pub by_hand: Option<ByHand>,
    /// The signals of keys, including the repeated ones that `outcomes` leaves out.
    #[prost(message, optional, tag = "7")]
    pub key_outage: Option<KeyOutageRecord>,
}

/// A breaker that is not closed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct OpenRecord {
    /// The log index at which it left the closed state. A lease that a later entry has granted is a probe.
    #[prost(uint64, tag = "1")]
    pub opened_index: u64,
    /// From when on probes go through, on cluster time; absent: a person has opened it, and it sends none.
    #[prost(uint64, optional, tag = "2")]
    pub probe_at_ms: Option<u64>,
    /// The last pause.
    #[prost(uint64, tag = "3")]
    pub pause_ms: u64,
    /// Probes that hold a place.
    #[prost(message, repeated, tag = "4")]
    pub probes: Vec<Probe>,
    /// What the last signal said.
    #[prost(message, optional, tag = "5")]
    pub cause: Option<Failure>,
}

/// A probe: a lease that is to find out whether the dependency is back.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Probe {
    /// The queue's id.
    #[prost(uint64, tag = "1")]
    pub queue: u64,
    /// The message's sequence.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// Until when it holds its place, on cluster time.
    #[prost(uint64, tag = "3")]
    pub until_ms: u64,
}

/// The outcomes of one step of the window.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct OutcomeCounts {
    /// When the step began, on cluster time.
    #[prost(uint64, tag = "1")]
    pub from_ms: u64,
    /// How many outcomes were signals.
    #[prost(uint64, tag = "2")]
    pub signals: u64,
    /// All outcomes.
    #[prost(uint64, tag = "3")]
    pub all: u64,
}

/// A person's change of a breaker.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ByHand {
    /// The reason.
    #[prost(string, tag = "1")]
    pub reason: String,
    /// The author.
    #[prost(string, tag = "2")]
    pub author: String,
}

/// What the end of a lease says of a dependency.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Said<'a> {
    /// The work was done.
    Works,
    /// It did not answer.
    Unavailable(&'a Failure),
    /// The work failed for another reason.
    Answers,
    /// Nothing: the work was not done.
    Nothing,
}

/// When an entry is applied.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Moment {
    /// Cluster time.
    pub now_ms: u64,
    /// The index of the entry.
    pub index: u64,
}

impl BreakerRecord {
    /// Hears how a lease has ended. Returns whether its queues may have more to deliver now.
    pub(crate) fn hear(
        &mut self,
        settings: &DependencySettings,
        leased: &LeasedMessage,
        said: Said<'_>,
        at: Moment,
    ) -> bool {
        let is_old = leased.lease.granted_index <= self.changed_index;
        if is_old && !(is_planted(Bug::OldLeaseCloses) && said == Said::Works) {
            return false;
        }
        let Some(open) = &mut self.open else {
            if said == Said::Works {
                self.key_outage = None;
            }
            if said != Said::Nothing {
                self.count(settings, matches!(said, Said::Unavailable(_)), at.now_ms);
            }
            if let Said::Unavailable(why) = said
                && self.trips(settings, at.now_ms)
            {
                self.opened = self.opened.saturating_add(1);
                self.open(at, settings.breaker_pause_ms(), why);
            }
            return false;
        };
        if open.probe_at_ms.is_none_or(|probe_at_ms| at.now_ms < probe_at_ms) {
            return false;
        }
        match said {
            Said::Works => self.close(at, None),
            Said::Unavailable(why) => {
                let pause_ms = open.pause_ms.saturating_mul(2).min(settings.breaker_pause_cap_ms());
                self.open(at, pause_ms, why);
                return false;
            }
            Said::Answers | Said::Nothing => {
                let (queue, sequence) = (leased.place.queue.0, leased.place.sequence);
                open.probes.retain(|probe| (probe.queue, probe.sequence) != (queue, sequence));
            }
        }
        true
    }

    /// Counts an outcome, and forgets those that are too old.
    fn count(&mut self, settings: &DependencySettings, is_signal: bool, now_ms: u64) {
        let step_ms = step_ms(settings);
        let from_ms = now_ms.saturating_sub(now_ms.checked_rem(step_ms).unwrap_or_default());
        self.outcomes.retain(|counts| is_within(settings, counts, now_ms));
        let signals = u64::from(is_signal);
        match self.outcomes.last_mut().filter(|last| last.from_ms >= from_ms) {
            Some(last) => {
                last.signals = last.signals.saturating_add(signals);
                last.all = last.all.saturating_add(1);
            }
            None => self.outcomes.push(OutcomeCounts { from_ms, signals, all: 1 }),
        }
    }

    /// Whether there is a stretch of time up to now with enough signals. It has at least one whole step, because chance makes
    /// almost any short stretch look bad.
    fn trips(&self, settings: &DependencySettings, now_ms: u64) -> bool {
        let needed = u64::from(settings.breaker_signals());
        let step_ms = step_ms(settings);
        let last_whole = now_ms.saturating_sub(now_ms.checked_rem(step_ms).unwrap_or_default()).saturating_sub(step_ms);
        let earlier = self.outcomes.iter().map(|counts| counts.from_ms).filter(|from_ms| *from_ms < last_whole);
        needed > 0
            && earlier.chain([last_whole]).any(|from_ms| {
                let stretch = self.outcomes.iter().filter(|counts| counts.from_ms >= from_ms);
                let (signals, all) = stretch.fold((0u64, 0u64), |(signals, all), counts| {
                    (signals.saturating_add(counts.signals), all.saturating_add(counts.all))
                });
                signals >= needed && signals.saturating_mul(2) >= all
            })
    }

    /// Opens it, or keeps it open after a failed probe.
    fn open(&mut self, at: Moment, pause_ms: u64, why: &Failure) {
        let opened_index = self.open.as_ref().map_or(at.index, |open| open.opened_index);
        self.leave(at, self.open.is_some());
        let probe_at_ms = Some(at.now_ms.saturating_add(pause_ms));
        let (probes, cause) = (Vec::new(), Some(why.clone()));
        self.open = Some(OpenRecord { opened_index, probe_at_ms, pause_ms, probes, cause });
    }

    /// Opens it until a person closes it.
    pub(crate) fn open_by_hand(&mut self, at: Moment, by: ByHand) {
        let opened_index = self.open.as_ref().map_or(at.index, |open| open.opened_index);
        self.leave(at, self.open.is_some());
        self.open = Some(OpenRecord { opened_index, ..OpenRecord::default() });
        self.by_hand = Some(by);
    }

    /// Closes it.
    pub(crate) fn close(&mut self, at: Moment, by: Option<ByHand>) {
        self.leave(at, self.open.is_none());
        self.open = None;
        self.by_hand = by;
    }

    /// Forgets what was known in the state that ends. `stays`: whether the next state is closed, or not closed, as this one is.
    fn leave(&mut self, at: Moment, stays: bool) {
        if !stays {
            self.since_ms = at.now_ms;
        }
        self.changed_index = at.index;
        self.outcomes.clear();
        self.key_outage = None;
        self.by_hand = None;
    }

    /// Its state at `now_ms`.
    pub(crate) fn state(&self, now_ms: u64) -> BreakerState {
        match &self.open {
            None => BreakerState::Closed,
            Some(open) if open.probe_at_ms.is_some_and(|probe_at_ms| probe_at_ms <= now_ms) => BreakerState::HalfOpen,
            Some(_) => BreakerState::Open,
        }
    }

    /// When its queues may deliver, as far as its last change tells.
    pub(crate) fn delivering(&self) -> Delivering {
        match self.open {
            Some(_) => Delivering { to_ms: self.since_ms, ..Delivering::ALWAYS },
            None => Delivering { from_ms: self.since_ms, ..Delivering::ALWAYS },
        }
    }

    /// Whether a lease is a probe, of whatever round.
    pub(crate) fn is_probe(&self, granted_index: u64) -> bool {
        self.open.as_ref().is_some_and(|open| granted_index > open.opened_index)
    }

    /// Notes the probes that were just leased.
    pub(crate) fn send(&mut self, probes: impl Iterator<Item = (u64, u64)>, now_ms: u64) {
        let Some(open) = &mut self.open else { return };
        open.probes.retain(|probe| probe.until_ms > now_ms);
        let until_ms = now_ms.saturating_add(limits::BREAKER_PROBE_MS);
        open.probes.extend(probes.map(|(queue, sequence)| Probe { queue, sequence, until_ms }));
    }
}

impl OpenRecord {
    /// How many probes may be leased at `now_ms`, and when there may be more.
    pub(crate) fn room(&self, settings: &DependencySettings, now_ms: u64) -> (u64, Option<u64>) {
        match self.probe_at_ms {
            Some(probe_at_ms) if probe_at_ms <= now_ms => {
                let out = self.probes.iter().filter(|probe| probe.until_ms > now_ms);
                let taken = u64::try_from(out.clone().count()).unwrap_or(u64::MAX);
                let free = u64::from(settings.breaker_probes()).saturating_sub(taken);
                (free, out.map(|probe| probe.until_ms).min())
            }
            later => (0, later),
        }
    }
}

/// The length of a step of the window.
fn step_ms(settings: &DependencySettings) -> u64 {
    settings.breaker_window_ms().div_ceil(limits::BREAKER_WINDOW_STEPS).max(1)
}

/// Whether outcomes are still in the window.
fn is_within(settings: &DependencySettings, counts: &OutcomeCounts, now_ms: u64) -> bool {
    counts.from_ms.saturating_add(settings.breaker_window_ms()) > now_ms
}
