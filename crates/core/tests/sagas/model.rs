//! The naive model of a saga: sets of names, and each rule of the design as a function. It shares no code with the engine,
//! and is written to be read beside the rules.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ticketrail_core::MessageId;
use ticketrail_core::command::{SagaDefinition, SagaKey, SagaStep, StepResult};
use ticketrail_core::query::{HaltCause, SagaPhase};

mod conditions;
mod giving_up;
mod items;
mod json;
mod marked;
mod migration;
mod verbs;
mod work;

pub(crate) use conditions::Unanswered;
pub(crate) use items::{Items, OPEN_ITEMS, split};
pub(crate) use verbs::{Refusal, Told};
pub(crate) use work::{Attempts, Budget, Timer, Unacked};

/// A set of steps.
pub(crate) type Steps = BTreeSet<String>;

/// The two clocks, in milliseconds, and the rules in force.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Now {
    pub(crate) cluster: u64,
    pub(crate) lease: u64,
    /// The cluster uses a format with conditions, items and steps in doubt.
    pub(crate) knows_orders: bool,
    /// It uses one in which only an operator gives up a step.
    pub(crate) gives_up_explicitly: bool,
    /// It uses one in which an operator needs `give_up` for that.
    pub(crate) gives_up_strictly: bool,
    /// It uses a format in which the keys of a list's items share its places, and overdue work keeps its slot.
    pub(crate) limits_running_work: bool,
    /// It uses one in which ids outlast their sagas, and a pause beyond the deadline is refused.
    pub(crate) is_safe_by_default: bool,
}

/// How long a worker may go on when its work is not wanted any more.
pub(crate) const LAST_MINUTE_MS: u64 = 60_000;

/// One saga.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Saga {
    pub(crate) key: SagaKey,
    pub(crate) definition: SagaDefinition,
    pub(crate) version: u32,
    pub(crate) input: Bytes,
    pub(crate) search_keys: Vec<String>,
    /// It was cancelled before it could start.
    pub(crate) never_started: bool,
    pub(crate) phase: SagaPhase,
    pub(crate) phase_since: u64,
    pub(crate) started_at: u64,
    /// On cluster time; `None`: that is over.
    pub(crate) deadline: Option<u64>,
    /// Steps whose turn has come.
    pub(crate) reached: Steps,
    /// Acked, or completed.
    pub(crate) done: Steps,
    /// Ended, and certainly without an effect.
    pub(crate) not_done: Steps,
    /// Ended without an answer.
    pub(crate) unknown: Steps,
    /// Ended by a person or a signal before their turn.
    pub(crate) early: BTreeMap<String, StepResult>,
    /// Steps and undos that are under way.
    pub(crate) live: BTreeMap<String, Live>,
    pub(crate) undone: Steps,
    /// Steps and undos that wait for a person.
    pub(crate) stuck: Steps,
    pub(crate) given_up: Steps,
    /// The failures that calls have reported, by the step and whether they are about its undo.
    pub(crate) reported: BTreeMap<(String, bool), ticketrail_core::command::Failure>,
    pub(crate) outputs: BTreeMap<String, Bytes>,
    /// Only the outcome of the pivot counts now.
    pub(crate) pivot_has_begun: bool,
    /// Their condition was false, or their list empty.
    pub(crate) skipped: Steps,
    /// Ended by the turn to compensation before any worker had them.
    pub(crate) withdrawn: Steps,
    /// Of each `each` that has begun.
    pub(crate) items: BTreeMap<String, Items>,
    /// The signals that were taken.
    pub(crate) signals: BTreeMap<String, StepResult>,
    /// By step, and by whether they were attempts at its undo.
    pub(crate) attempts: BTreeMap<(String, bool), Attempts>,
    pub(crate) priority: u8,
    pub(crate) headers: BTreeMap<String, String>,
    /// If a restore has marked it: the length of a full deadline.
    pub(crate) marked: Option<u64>,
    /// What would have compensated it.
    pub(crate) halted: Option<HaltCause>,
    /// The steps that are stuck for that, and whether each had ended already.
    pub(crate) halted_steps: BTreeMap<String, bool>,
    /// Their condition or path was in error, and nobody has carried them out since.
    pub(crate) unreadable: Steps,
    /// Those of them to which a migration has given another condition or path.
    pub(crate) asked_again: Steps,
    /// The queues whose workers have had a step, from when it has left one of them.
    pub(crate) attempted_in: BTreeMap<String, BTreeSet<String>>,
}

/// A step or an undo that is under way.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Live {
    pub(crate) undo: bool,
    pub(crate) awaits: Awaits,
    /// When its time is over, on the lease clock.
    pub(crate) over_at: Option<u64>,
    /// Its time is over, and a worker still has it: any end of the lease but an ack ends it.
    pub(crate) is_last: bool,
}

/// What a step waits for.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Awaits {
    Worker(Message),
    /// A `CompleteStep`.
    Signal,
    /// This cluster time.
    Time(u64),
}

/// The message of a step.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Message {
    pub(crate) queue: String,
    /// Heard from the machine.
    pub(crate) id: Option<MessageId>,
    /// Leases ever granted on it.
    pub(crate) leases: u32,
    /// Failures in the window that began at `failing_since`.
    pub(crate) failures: u32,
    pub(crate) failing_since: u64,
    pub(crate) lease: Option<Lease>,
    /// Its queue was purged or deleted. The saga hears of it in a later tick.
    pub(crate) is_gone: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Lease {
    pub(crate) token: Bytes,
    /// On the lease clock.
    pub(crate) deadline: u64,
    /// Until when its worker keeps the slot of a withdrawn step; 0: it has not asked to.
    pub(crate) slot_until: u64,
}

/// Where a step is in its saga.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Where {
    /// Or the saga has no pivot.
    BeforePivot,
    Pivot,
    AfterPivot,
}

// The graph.
impl Saga {
    /// The outer steps.
    pub(crate) fn steps(&self) -> Vec<String> {
        self.inner("").map(|step| step.name.clone()).collect()
    }

    /// The definition of `reserve[3]` is that of `reserve`.
    pub(crate) fn step(&self, name: &str) -> &SagaStep {
        let plain = split(name).0;
        let found = self.definition.steps.iter().find(|step| step.name == plain);
        found.unwrap_or_else(|| panic!("the model has no step {name}"))
    }

    /// "Each step comes after the one above it, unless `after` says otherwise."
    pub(crate) fn comes_after(&self, name: &str) -> Steps {
        match &self.step(name).after {
            Some(after) => after.steps.iter().cloned().collect(),
            None => {
                let steps = self.steps();
                let line = steps.iter().position(|step| step == name).unwrap_or_default();
                steps[..line].last().cloned().into_iter().collect()
            }
        }
    }

    /// All steps that this one comes after, directly or through others.
    pub(crate) fn before(&self, name: &str) -> Steps {
        let mut all = self.comes_after(name);
        loop {
            let further: Steps = all.iter().flat_map(|step| self.comes_after(step)).collect();
            if further.is_subset(&all) {
                return all;
            }
            all.extend(further);
        }
    }

    /// All steps that come after this one, directly or through others.
    pub(crate) fn behind(&self, name: &str) -> Steps {
        self.steps().into_iter().filter(|step| self.before(step).contains(name)).collect()
    }

    pub(crate) fn pivot(&self) -> Option<String> {
        self.definition.steps.iter().find(|step| step.pivot).map(|step| step.name.clone())
    }

    pub(crate) fn place(&self, name: &str) -> Where {
        match self.pivot() {
            Some(pivot) if pivot == name => Where::Pivot,
            Some(pivot) if self.before(&self.outer(name)).contains(&pivot) => Where::AfterPivot,
            Some(_) | None => Where::BeforePivot,
        }
    }
}

// "One rule, in both directions".
impl Saga {
    /// Done or skipped, or its failure counts as done: it is optional, or a person has given it up.
    pub(crate) fn counts_as_done(&self, name: &str) -> bool {
        let has_failed = self.reached.contains(name) && (self.not_done.contains(name) || self.unknown.contains(name));
        self.done.contains(name)
            || self.skipped.contains(name)
            || self.given_up.contains(name)
            || (self.step(name).optional && has_failed && (!self.is_open(name) || self.is_at_undo(name)))
    }

    /// Whether it is the undo of a step that is live or stuck. Before the pivot, only an undo can be stuck, unless
    /// the saga is marked.
    pub(crate) fn is_at_undo(&self, name: &str) -> bool {
        self.live.get(name).is_some_and(|live| live.undo)
            || (self.stuck.contains(name)
                && self.place(name) == Where::BeforePivot
                && !self.halted_steps.contains_key(name))
    }

    /// Forwards: "a step starts when all that it comes after are done".
    fn may_start(&self, name: &str) -> bool {
        !self.reached.contains(name) && self.comes_after(name).iter().all(|step| self.counts_as_done(step))
    }

    /// "Then done and unknown steps with an undo are undone."
    pub(crate) fn needs_undo(&self, name: &str) -> bool {
        let may_have_had_an_effect = self.done.contains(name) || self.unknown.contains(name);
        let is_settled = self.undone.contains(name)
            || self.given_up.contains(name)
            || self.given_up.contains(&self.step(name).parent);
        !self.step(name).undo.is_empty() && may_have_had_an_effect && !is_settled
    }

    /// Backwards: "an undo starts when no step behind it, directly or through others, is live or still needs its own undo. A
    /// stuck undo holds up no other".
    fn may_be_undone(&self, name: &str) -> bool {
        self.needs_undo(name) && !self.is_open(name) && !self.behind(name).iter().any(|step| self.holds_up(step))
    }

    fn holds_up(&self, name: &str) -> bool {
        match self.items.contains_key(name) {
            true => self.items_hold_up(name),
            false => self.live.contains_key(name) || (self.needs_undo(name) && !self.stuck.contains(name)),
        }
    }

    /// Goes on as far as the saga can.
    pub(crate) fn go_on(&mut self, now: Now) {
        self.do_items(now);
        while self.phase == SagaPhase::Running && self.start_round(now) {}
        while self.phase == SagaPhase::Compensating && self.move_backwards(now) {}
        // With a step in doubt, "the saga ends only when that undo is done or given up".
        if !self.live.is_empty() || !self.stuck.is_empty() {
            return;
        }
        // "All done: COMPLETED."
        if self.phase == SagaPhase::Running && self.steps().iter().all(|step| self.counts_as_done(step)) {
            if self.halted.is_some() {
                return self.halts_at_its_end();
            }
            self.enter(SagaPhase::Completed, now);
        }
        // "Nothing live and nothing left to undo: COMPENSATED."
        if self.phase == SagaPhase::Compensating && !self.all_steps().iter().any(|step| self.needs_undo(step)) {
            self.enter(SagaPhase::Compensated, now);
        }
    }

    /// Starts the steps whose turn has come, in the order of the text, until one fails the saga. Returns whether any started.
    fn start_round(&mut self, now: Now) -> bool {
        let ready: Vec<String> = self.steps().into_iter().filter(|step| self.may_start(step)).collect();
        let mut has_started = false;
        for step in ready {
            has_started |= self.phase == SagaPhase::Running && self.start(&step, now);
            self.do_items(now);
        }
        has_started
    }

    /// Makes one move. Returns whether there was one.
    fn move_backwards(&mut self, now: Now) -> bool {
        let steps = self.steps();
        if let Some(step) = steps.iter().find(|step| self.may_be_undone(step)) {
            self.start_undo(step, now);
            return true;
        }
        steps.iter().any(|step| self.undo_items(step, now))
    }

    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.phase, SagaPhase::Completed | SagaPhase::Compensated)
    }

    fn enter(&mut self, phase: SagaPhase, now: Now) {
        (self.phase, self.phase_since, self.deadline) = (phase, now.cluster, None);
    }

    /// The turn of a step has come. Returns `false` if its condition has to wait.
    fn start(&mut self, name: &str, now: Now) -> bool {
        // "Told early, it counts when the step is reached", "whatever its `when` says".
        match (self.early.get(name).cloned(), self.decide(name)) {
            (Some(StepResult::Done(output)), _) => self.is_done(name, output, now),
            (Some(StepResult::Failed(_)), _) => {
                if !now.gives_up_explicitly {
                    self.reported.remove(&(name.to_owned(), false));
                }
                self.fails(name, true, now);
            }
            (None, _) if self.halted.is_some() => self.halts_at(name),
            (None, Ok(true)) => self.set_live(name, now),
            (None, Ok(false)) => self.skip(name),
            (None, Err(Unanswered::Error)) => self.cannot_be_read(name, now),
            (None, Err(Unanswered::NotYet)) => return false,
        }
        self.reached.insert(name.to_owned());
        true
    }

    /// "A skipped pivot is passed, so a cancel is too late."
    fn skip(&mut self, name: &str) {
        self.skipped.insert(name.to_owned());
        if self.step(name).pivot {
            self.pivot_begins(None);
        }
    }

    /// "An error fails the step as not done, as if it were not optional. After the pivot it is stuck."
    fn cannot_be_read(&mut self, name: &str, now: Now) {
        self.not_done.insert(name.to_owned());
        self.unreadable.insert(name.to_owned());
        match self.place(name) {
            _ if self.needs_proof() => self.fails_without_proof(name, now),
            Where::BeforePivot | Where::Pivot => self.compensate(now),
            Where::AfterPivot => self.is_stuck(name),
        }
    }

    /// Sends the message of a step, begins its items, or awaits its signal or its time. A step with none of these is done at
    /// once.
    pub(crate) fn set_live(&mut self, name: &str, now: Now) {
        let step = self.step(name).clone();
        if !step.each.is_empty() {
            return match self.list_of(name) {
                // "An empty list skips the step."
                Ok(list) if list.is_empty() => self.skip(name),
                Ok(list) => {
                    let keys = self.item_keys(name, &list, now);
                    let items = Items { list, keys, nth: self.items.len(), ..Items::default() };
                    self.items.insert(name.to_owned(), items);
                }
                Err(_) => self.cannot_be_read(name, now),
            };
        }
        // The retry of a step whose key cannot be read has the key of its headers.
        if self.check_key(name).is_err() && !self.reached.contains(name) {
            return self.cannot_be_read(name, now);
        }
        let awaits = if !step.queue.is_empty() && !self.key.shadow {
            Awaits::Worker(Message { queue: step.queue.clone(), ..Message::default() })
        } else if step.signal || !step.queue.is_empty() {
            Awaits::Signal
        } else if step.wait_ms > 0 {
            Awaits::Time(now.cluster + step.wait_ms)
        } else if !step.wait_until.is_empty() {
            match self.time_of(name, now) {
                Ok(at) if at > now.cluster => Awaits::Time(at),
                Err(_) if !self.reached.contains(name) => return self.cannot_be_read(name, now),
                // "A past time does not wait." Nor does the retry of one that cannot be read.
                Ok(_) | Err(_) => return self.is_done(name, Bytes::new(), now),
            }
        } else {
            return self.is_done(name, Bytes::new(), now);
        };
        let window = Some(step.window_ms).filter(|window| *window > 0);
        let time = match (self.place(name), &awaits) {
            (_, Awaits::Time(_)) => None,
            (Where::BeforePivot, _) => window,
            // "An unknown pivot is retried for `review.after`": a person has sent it again.
            (Where::Pivot, _) if self.pivot_has_begun => Some(self.review_after()),
            (Where::Pivot, _) => window,
            // "All later steps are retried with capped backoff for `review.after`."
            (Where::AfterPivot, _) => window.or(Some(self.review_after())),
        };
        let over_at = time.map(|time| now.lease + time);
        self.live.insert(name.to_owned(), Live { undo: false, awaits, over_at, is_last: false });
    }

    pub(crate) fn start_undo(&mut self, name: &str, now: Now) {
        let queue = self.step(name).undo.clone();
        let awaits = match self.key.shadow {
            true => Awaits::Signal,
            false => Awaits::Worker(Message { queue, ..Message::default() }),
        };
        let over_at = Some(now.lease + self.review_after());
        self.live.insert(name.to_owned(), Live { undo: true, awaits, over_at, is_last: false });
    }

    pub(crate) fn review_after(&self) -> u64 {
        let day = 24 * 3_600_000;
        self.definition.review.as_ref().and_then(|review| review.after_ms).unwrap_or(day)
    }
}

// "Outcomes and failure".
impl Saga {
    /// "Done (acked, or completed)." Then it is not unknown any more.
    pub(crate) fn is_done(&mut self, name: &str, output: Bytes, _now: Now) {
        self.live.remove(name);
        self.stuck.remove(name);
        self.halted_steps.remove(name);
        self.unknown.remove(name);
        self.not_done.remove(name);
        self.unreadable.remove(name);
        self.done.insert(name.to_owned());
        if !output.is_empty() {
            self.outputs.insert(name.to_owned(), output);
        }
        if self.step(name).pivot {
            self.pivot_begins(None);
        }
    }

    pub(crate) fn output(&self, name: &str) -> Bytes {
        self.outputs.get(name).cloned().unwrap_or_default()
    }

    pub(crate) fn is_undone(&mut self, name: &str) {
        self.live.remove(name);
        self.stuck.remove(name);
        self.undone.insert(name.to_owned());
    }

    /// "From its first lease on only its own outcome counts", and the deadline is over. It now has the time that the review
    /// gives it.
    pub(crate) fn pivot_begins(&mut self, over_at: Option<u64>) {
        if !self.pivot_has_begun {
            (self.pivot_has_begun, self.deadline) = (true, None);
            if let Some(live) = self.pivot().and_then(|pivot| self.live.get_mut(&pivot)) {
                live.over_at = over_at;
            }
        }
    }

    /// A step has ended without success. `no_effect`: certainly so.
    pub(crate) fn fails(&mut self, name: &str, no_effect: bool, now: Now) {
        // "Each of its messages counts as leased before."
        let may_have_run = self.marked.is_some() && self.message(name).is_some();
        self.has_failed(name, no_effect && !may_have_run, false, now);
    }

    /// `is_vouched`: a worker has rejected it with `no_effect`.
    pub(crate) fn has_failed(&mut self, name: &str, no_effect: bool, is_vouched: bool, now: Now) {
        self.live.remove(name);
        // "Once unknown it stays so until it is done, also over a retry."
        if no_effect && !self.unknown.contains(name) {
            self.not_done.insert(name.to_owned());
        } else {
            self.unknown.insert(name.to_owned());
        }
        if self.phase != SagaPhase::Running {
            return;
        }
        if self.step(name).optional {
            // "An optional step that ends unknown, and has an undo, is undone at once, while the saga runs."
            if now.knows_orders && self.needs_undo(name) {
                self.start_undo(name, now);
            }
            return;
        }
        match self.place(name) {
            _ if self.needs_proof() && !is_vouched => self.fails_without_proof(name, now),
            Where::BeforePivot => self.compensate(now),
            Where::Pivot if self.not_done.contains(name) => self.compensate(now),
            Where::Pivot | Where::AfterPivot => self.is_stuck(name),
        }
    }

    pub(crate) fn is_stuck(&mut self, name: &str) {
        self.live.remove(name);
        self.stuck.insert(name.to_owned());
    }

    /// "A message in the review queue tells the owner", for as long as a step is stuck.
    pub(crate) fn reviews(&self) -> usize {
        let has_queue = self.definition.review.as_ref().is_some_and(|review| !review.queue.is_empty());
        if has_queue && !self.key.shadow { self.stuck.len() } else { 0 }
    }

    /// "The same entry ends every awaited signal and takes away every forward message that nobody holds. A leased one keeps
    /// at most one minute of its lease."
    pub(crate) fn compensate(&mut self, now: Now) {
        self.enter(SagaPhase::Compensating, now);
        self.withdraw_halted();
        self.count_early_effects(now);
        // The undo of a step in doubt goes on: "it is the same undo, not a second one".
        for (name, live) in self.live.clone().into_iter().filter(|(_, live)| !live.undo) {
            match live.awaits {
                Awaits::Worker(message) if message.lease.is_some() => self.cut_lease(&name, now),
                Awaits::Worker(message) if message.leases > 0 || self.marked.is_some() => {
                    self.live.remove(&name);
                    self.unknown.insert(name);
                }
                // "A step that no worker ever had shows as cancelled, not failed."
                Awaits::Worker(_) | Awaits::Signal | Awaits::Time(_) => {
                    self.live.remove(&name);
                    if now.knows_orders {
                        self.withdrawn.insert(name);
                    }
                }
            }
        }
    }

    /// Reported done before their turn, these steps are undone like the others.
    fn count_early_effects(&mut self, now: Now) {
        for (name, result) in self.early.clone() {
            if let StepResult::Done(output) = result
                && !self.reached.contains(&name)
                && !self.done.contains(&name)
                && !self.step(&name).undo.is_empty()
            {
                self.is_done(&name, output, now);
            }
        }
    }

    pub(crate) fn cut_lease(&mut self, name: &str, now: Now) {
        let Some(live) = self.live.get_mut(name) else { return };
        live.is_last = true;
        if let Awaits::Worker(Message { lease: Some(lease), .. }) = &mut live.awaits {
            lease.deadline = lease.deadline.min(now.lease + LAST_MINUTE_MS);
        }
    }
}
