//! Whether a definition could have reached a state by itself. The naive model tries all that workers, operators and clocks can do, from
//! the start on, until it is there or has been everywhere.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ticketrail_core::command::{CompleteStep, Failure, SagaDefinition, StepResult};
use ticketrail_core::query::SagaPhase;

use crate::sagas::expected::new_saga;
use crate::sagas::model::{Budget, Lease, Now, Saga, Unacked, Where, split};

/// What the search has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    Yes,
    No,
    /// It has visited as many states as it may.
    Undecided,
}

/// Whether a run of `definition` with the input and the outputs of `state` leads to that state. It visits at most `most` states.
pub(crate) fn reachable(definition: &SagaDefinition, state: &Saga, now: Now, most: usize) -> Reach {
    let with = |unreadable: &BTreeSet<String>| {
        search(&with_decided_conditions(definition, state, unreadable), state, now, most)
    };
    if !turns_back(state.phase) {
        return with(&state.unreadable);
    }
    // Anything may have turned it round. Its unreadable condition is only tried if nothing else can.
    match with(&BTreeSet::new()) {
        Reach::No if !state.unreadable.is_empty() => with(&state.unreadable),
        reach @ (Reach::Yes | Reach::No | Reach::Undecided) => reach,
    }
}

fn search(definition: &SagaDefinition, state: &Saga, now: Now, most: usize) -> Reach {
    let goal = Goal::of(state);
    let mut first = new_saga(&state.key, definition, state.version, now);
    first.input = state.input.clone();
    first.go_on(now);
    let mut seen = BTreeSet::from([Shape::of(&first)]);
    // Those that differ least from the goal come first. That only saves time.
    let mut open = BTreeMap::from([((usize::MAX, 0), first)]);
    while let Some((_, saga)) = open.pop_first() {
        if goal.distance(&saga) == 0 {
            return Reach::Yes;
        }
        if seen.len() > most {
            return Reach::Undecided;
        }
        for next in moves(&saga, state, now) {
            if !goal.is_missed_by(&next) && seen.insert(Shape::of(&next)) {
                open.insert((goal.distance(&next), seen.len()), next);
            }
        }
    }
    Reach::No
}

/// "A condition of a begun step is not evaluated again", so it may have gone either way: here it goes as it did. A saga that is being
/// undone asks no other step. Each item must have its `index` as a field.
fn with_decided_conditions(definition: &SagaDefinition, state: &Saga, unreadable: &BTreeSet<String>) -> SagaDefinition {
    let mut decided = definition.clone();
    for step in &mut decided.steps {
        let own = |name: &String| split(name).0 == step.name;
        let is_for = |steps: &BTreeSet<String>| -> Vec<String> {
            let index = |name: &String| split(name).1.map_or("true".into(), |index| format!("item.index == {index}"));
            steps.iter().filter(|name| own(name)).map(index).collect()
        };
        let carried_out = &(&state.reached - &state.skipped) - &state.unreadable;
        let otherwise = if step.when.is_empty() || turns_back(state.phase) { "true" } else { &step.when };
        // `and` binds more tightly than `or`, and the first operand that decides ends the evaluation.
        let mut arms = is_for(&carried_out);
        arms.extend(is_for(unreadable).iter().map(|is_it| format!("{is_it} and input.unreadable")));
        let unskipped = is_for(&state.skipped).into_iter().map(|is_it| format!("not {is_it} and "));
        arms.push(unskipped.collect::<String>() + otherwise);
        step.when = arms.join(" or ");
    }
    decided
}

fn turns_back(phase: SagaPhase) -> bool {
    matches!(phase, SagaPhase::Compensating | SagaPhase::Compensated)
}

/// All that can happen next.
fn moves(saga: &Saga, state: &Saga, now: Now) -> Vec<Saga> {
    let mut all = Vec::new();
    let mut add = |change: &dyn Fn(&mut Saga)| {
        let mut next = saga.clone();
        change(&mut next);
        all.push(next);
    };
    add(&|saga| _ = saga.cancel(false, now));
    for timer in saga.timers() {
        add(&|saga| saga.fire(&timer, now));
    }
    for name in &saga.all_steps() {
        let output = match state.early.get(name) {
            Some(StepResult::Done(output)) => output.clone(),
            Some(StepResult::Failed(_)) | None => state.output(name),
        };
        match saga.message(name).map(|message| message.lease.is_some()) {
            Some(false) => {
                add(&|saga| saga.is_leased(name, Lease { token: Bytes::new(), deadline: 0, slot_until: 0 }, now));
            }
            Some(true) => {
                add(&|saga| saga.is_acked(name, output.clone(), now));
                for how in [Unacked::Released, Unacked::Failed, Unacked::Rejected, Unacked::Vouched] {
                    add(&|saga| _ = saga.is_unacked(name, how, Budget { attempts: 1, failure_window: 1 }, now));
                }
                continue;
            }
            None => {}
        }
        let undo = saga.phase == SagaPhase::Compensating || saga.is_at_undo(name);
        let is_stuck = saga.stuck.contains(name) || saga.has_stuck_item(name);
        let mut results = vec![StepResult::Done(output), StepResult::Failed(Failure::default())];
        if !undo && !saga.reached.contains(name) {
            // An early result stays, so any other one leads elsewhere.
            results = state.early.get(name).cloned().into_iter().collect();
        } else if !(saga.is_open(name) || is_stuck || (undo && saga.needs_undo(name))) {
            continue;
        }
        for result in results {
            let give_up = is_stuck && matches!(result, StepResult::Failed(_));
            let call = CompleteStep { step: name.clone(), undo, give_up, ..CompleteStep::default() };
            add(&|saga| _ = saga.hear(&call, &result, now));
        }
        if is_stuck {
            add(&|saga| _ = saga.retry(name, now));
        }
    }
    all
}

/// A state without its times and counts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Shape {
    phase: SagaPhase,
    pivot_has_begun: bool,
    steps: BTreeMap<String, Look>,
}

/// What a state says of a step.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
struct Look {
    reached: bool,
    /// Before its turn: whether it was reported as done, or as failed.
    early: Option<bool>,
    done: bool,
    skipped: bool,
    not_done: bool,
    unknown: bool,
    undone: bool,
    stuck: bool,
    given_up: bool,
    /// Whether it is its undo that is live.
    live: Option<bool>,
    queue: String,
    is_leased: bool,
    /// Up to two: the first attempt differs from all others.
    leases: u32,
    is_last: bool,
    /// Of a list that has begun.
    items: Vec<String>,
    is_undoing: bool,
}

impl Look {
    fn of(saga: &Saga, name: &str) -> Self {
        let (live, message, items) = (saga.live.get(name), saga.message(name), saga.items.get(name));
        let reached = saga.reached.contains(name);
        Look {
            reached,
            early: saga.early.get(name).filter(|_| !reached).map(|result| matches!(result, StepResult::Done(_))),
            done: saga.done.contains(name),
            skipped: saga.skipped.contains(name),
            not_done: saga.not_done.contains(name),
            unknown: saga.unknown.contains(name),
            undone: saga.undone.contains(name),
            stuck: saga.stuck.contains(name),
            given_up: saga.given_up.contains(name),
            live: live.map(|live| live.undo),
            queue: message.map(|message| message.queue.clone()).unwrap_or_default(),
            is_leased: message.is_some_and(|message| message.lease.is_some()),
            leases: message.map_or(0, |message| message.leases.min(2)),
            is_last: live.is_some_and(|live| live.is_last),
            items: items.iter().flat_map(|items| &items.list).map(|item| item.text.clone()).collect(),
            is_undoing: items.is_some_and(|items| items.is_undoing),
        }
    }

    /// Without what only says how it came there. Of the attempts at a step, it counts whether one may have had an effect. In a saga
    /// that `turns_back`, it no longer counts whether a result came early.
    fn essence(mut self, turns_back: bool) -> Self {
        if let Some(is_done) = self.early.take_if(|_| turns_back) {
            (self.reached, self.done, self.not_done) = (true, is_done, !is_done);
        }
        let is_sent = self.live == Some(false);
        let unknown = self.unknown || (is_sent && self.leases > 0);
        let not_done = self.not_done && !is_sent && !unknown;
        Look { unknown, not_done, leases: 0, is_last: false, is_undoing: false, ..self }
    }
}

impl Shape {
    fn of(saga: &Saga) -> Self {
        let steps = saga.all_steps().into_iter().map(|name| (name.clone(), Look::of(saga, &name))).collect();
        Shape { phase: saga.phase, pivot_has_begun: saga.pivot_has_begun, steps }
    }
}

/// The essence of the state to be reached.
struct Goal(Shape);

impl Goal {
    fn of(state: &Saga) -> Self {
        let mut shape = Shape::of(state);
        for (name, look) in &mut shape.steps {
            *look = look.clone().essence(turns_back(state.phase));
            // To have failed without an effect is as good as to be withdrawn, or never to be reached.
            if turns_back(state.phase) && (look.not_done || state.withdrawn.contains(name)) {
                *look = Look::default();
            }
            // To be given up after the pivot is what each failure of an optional step comes to.
            let is_optional = state.step(name).optional && !state.unreadable.contains(name);
            look.given_up &= !(is_optional && state.place(name) == Where::AfterPivot);
        }
        Goal(shape)
    }

    fn turns_back(&self) -> bool {
        turns_back(self.0.phase)
    }

    /// What the goal says of each step, and what the saga says. A saga that has turned back begins no step that it gains. In the target,
    /// the turn of that step may have come, so it may look like any that no worker has had.
    fn looks(&self, saga: &Saga) -> Vec<(Look, Look)> {
        let names: BTreeSet<String> = saga.all_steps().into_iter().chain(self.0.steps.keys().cloned()).collect();
        let pair = |name: String| {
            let (wanted, look) = (
                self.0.steps.get(&name).cloned().unwrap_or_default(),
                Look::of(saga, &name).essence(self.turns_back()),
            );
            let had_no_worker = saga.step(&name).queue.is_empty() || !(look.done || look.unknown);
            let is_idle = !saga.is_open(&name) && look.early.is_none();
            let is_free = self.turns_back() && wanted == Look::default() && had_no_worker && is_idle;
            if is_free { (wanted.clone(), wanted) } else { (wanted, look) }
        };
        names.into_iter().map(pair).collect()
    }

    /// 0: it is there.
    fn distance(&self, saga: &Saga) -> usize {
        let of_step = |(wanted, look): (Look, Look)| {
            let flags = |look: &Look| [look.reached, look.done, look.not_done, look.unknown, look.undone, look.stuck];
            let differences = flags(&wanted).into_iter().zip(flags(&look)).filter(|(wanted, is)| wanted != is).count();
            2 * differences + usize::from(wanted != look)
        };
        let of_saga = (self.0.phase, self.0.pivot_has_begun) != (saga.phase, saga.pivot_has_begun);
        self.looks(saga).into_iter().map(of_step).sum::<usize>() + usize::from(of_saga)
    }

    /// Whether something has happened that the goal lacks, and that nothing takes back.
    fn is_missed_by(&self, saga: &Saga) -> bool {
        let is_lost = |(wanted, look): (Look, Look)| {
            let stays = |look: &Look| [look.done, look.skipped, look.undone, look.given_up];
            let has_ended = look.reached && look.live != Some(false) && !look.stuck && look.items.is_empty();
            let outcome = |look: &Look| [look.done, look.not_done, look.unknown];
            stays(&wanted).into_iter().zip(stays(&look)).any(|(wanted, is)| is && !wanted)
                || (has_ended && outcome(&wanted) != outcome(&look))
                || (!self.turns_back() && look.reached && !wanted.reached)
                || (saga.phase != SagaPhase::Running && wanted.reached && !look.reached)
        };
        (turns_back(saga.phase) && !self.turns_back())
            || (saga.pivot_has_begun && !self.0.pivot_has_begun)
            || self.looks(saga).into_iter().any(is_lost)
    }
}
