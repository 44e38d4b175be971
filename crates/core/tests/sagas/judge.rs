//! What must hold in any crash, judged over finished histories. The judge knows what workers and queries saw, and nothing of
//! the model's sets.

use std::collections::{BTreeMap, BTreeSet};

use ticketrail_core::command::{SagaDefinition, SagaKey, SagaVerb, StepResult, Verdict};
use ticketrail_core::query::{SagaInfo, SagaPhase, SagaStepState};

use crate::sagas::model::{OPEN_ITEMS, Saga, Where, split};

/// The states of the steps, those of items too.
type States = BTreeMap<String, SagaStepState>;

/// The histories of all sagas.
#[derive(Debug, Default, Clone)]
pub(crate) struct Ledger {
    open: BTreeMap<SagaKey, History>,
    pub(crate) closed: usize,
}

#[derive(Debug, Default, Clone)]
struct History {
    definition: SagaDefinition,
    events: Vec<Event>,
    /// Steps that have ended unknown in a format in which an optional one just counts as done.
    old_doubts: BTreeSet<String>,
    /// Each `each` of which a person has retried or failed an item. That may have been stuck in between, unseen.
    handled: BTreeSet<String>,
    /// Whether a restore has marked it.
    is_marked: bool,
    /// Whether an operator has cancelled it by force.
    is_forced: bool,
    /// So many events came before its last migration.
    migrated_at: usize,
    /// Steps that a worker has had from a queue which they no longer name.
    requeued: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq)]
enum Event {
    /// A query showed this for the first time.
    Shown { phase: SagaPhase, states: States },
    /// A worker got the message.
    Delivered { step: String, undo: bool },
    /// A worker had done it.
    Acked { step: String, undo: bool },
    /// A worker has rejected the step. With `no_effect`, that is its word for all attempts.
    Rejected { step: String, no_effect: bool },
    /// Somebody else has said that it is done. Queries may never show that: the same commit may cancel the saga.
    Told { step: String, undo: bool },
}

impl Ledger {
    pub(crate) fn delivered(&mut self, saga: &SagaKey, step: &str, undo: bool) {
        self.open.entry(saga.clone()).or_default().events.push(Event::Delivered { step: step.into(), undo });
    }

    pub(crate) fn settled(&mut self, saga: &SagaKey, step: &str, undo: bool, verdict: &Verdict) {
        let no_effect = self.open.get(saga).is_none_or(|history| !history.requeued.contains(step));
        let step = step.to_owned();
        let event = match verdict {
            Verdict::Ack(_) => Event::Acked { step, undo },
            Verdict::Reject(_) | Verdict::NoEffect(_) if undo => return,
            Verdict::Reject(_) => Event::Rejected { step, no_effect: false },
            Verdict::NoEffect(_) => Event::Rejected { step, no_effect },
            Verdict::Retry(_) | Verdict::Unavailable(_) | Verdict::Release(_) | Verdict::Extend(_) => return,
        };
        self.open.entry(saga.clone()).or_default().events.push(event);
    }

    pub(crate) fn marked(&mut self, saga: &SagaKey) {
        self.open.entry(saga.clone()).or_default().is_marked = true;
    }

    /// The order of the undos so far is judged by the version that the saga leaves, and all else by its last one.
    pub(crate) fn migrated(&mut self, saga: &SagaKey, target: &SagaDefinition) -> Result<(), String> {
        let history = self.open.entry(saga.clone()).or_default();
        history.is_undone_in_reverse()?;
        history.migrated_at = history.events.len();
        let graph = history.graph();
        for step in history.steps(&graph) {
            let was = graph.step(&step);
            let is_requeued = target.steps.iter().any(|is| is.name == was.name && is.queue != was.queue);
            if is_requeued && history.deliveries(&step, false) > 0 {
                history.requeued.insert(step.clone());
            }
            if !was.parent.is_empty() && history.was(&step, &[SagaStepState::Undoing]) {
                // The undos of a list begin as one, so those that it gains later wait for no other step.
                history.handled.insert(was.parent.clone());
            }
        }
        Ok(())
    }

    pub(crate) fn handled(&mut self, saga: &SagaKey, verb: &SagaVerb) {
        let step = match verb {
            SagaVerb::Cancel(cancel) => {
                self.open.entry(saga.clone()).or_default().is_forced |= cancel.force;
                return;
            }
            SagaVerb::Retry(retry) => &retry.step,
            SagaVerb::Complete(complete) if matches!(complete.result, Some(StepResult::Failed(_))) => &complete.step,
            SagaVerb::Complete(_) | SagaVerb::Start(_) => return,
        };
        let history = self.open.entry(saga.clone()).or_default();
        let inner = history.definition.steps.iter().find(|known| known.name == split(step).0);
        history.handled.extend(inner.map(|inner| inner.parent.clone()).filter(|parent| !parent.is_empty()));
    }

    pub(crate) fn told(&mut self, saga: &SagaKey, step: &str, undo: bool) {
        self.open.entry(saga.clone()).or_default().events.push(Event::Told { step: step.into(), undo });
    }

    pub(crate) fn saw(&mut self, info: &SagaInfo, definition: &SagaDefinition, knows_orders: bool) {
        let history = self.open.entry(info.key.clone()).or_default();
        history.definition = definition.clone();
        let old_doubts = info.steps.iter().filter(|step| step.state == SagaStepState::Unknown && !knows_orders);
        history.old_doubts.extend(old_doubts.map(|step| step.name.clone()));
        let states = info.steps.iter().map(|step| (step.name.clone(), step.state)).collect();
        let shown = Event::Shown { phase: info.phase, states };
        if history.events.iter().rfind(|event| matches!(event, Event::Shown { .. })) != Some(&shown) {
            history.events.push(shown);
        }
    }

    /// A saga is forgotten: its history is complete.
    pub(crate) fn close(&mut self, saga: &SagaKey) -> Result<(), String> {
        self.closed += 1;
        match self.open.remove(saga) {
            Some(history) => history.judge().map_err(|wrong| format!("{}: {wrong}\n{:#?}", saga.id, history.events)),
            None => Ok(()),
        }
    }

    /// Judges all histories as they are, when nothing goes on by itself any more.
    pub(crate) fn judge(&self) -> Result<(), String> {
        for (saga, history) in &self.open {
            history.judge().map_err(|wrong| format!("{}: {wrong}\n{:#?}", saga.id, history.events))?;
        }
        Ok(())
    }
}

impl History {
    fn judge(&self) -> Result<(), String> {
        self.has_at_most_one_final_phase()?;
        self.is_never_confirmed_and_compensated()?;
        self.is_not_compensated_without_proof()?;
        self.is_undone_in_reverse()?;
        self.undoes_exactly_what_was_done_or_is_unknown()?;
        self.undoes_nothing_at_or_after_the_pivot()?;
        self.does_nothing_twice()?;
        self.gives_a_skipped_step_no_effect()?;
        self.keeps_few_items_open()?;
        self.ends_or_has_an_owner()
    }

    fn graph(&self) -> Saga {
        crate::sagas::model_of(&self.definition)
    }

    fn shown(&self) -> impl DoubleEndedIterator<Item = (SagaPhase, &States)> {
        self.events.iter().filter_map(|event| match event {
            Event::Shown { phase, states } => Some((*phase, states)),
            Event::Delivered { .. } | Event::Acked { .. } | Event::Rejected { .. } | Event::Told { .. } => None,
        })
    }

    /// The steps that have work of their own: not an `each`, but the steps of its items.
    fn steps(&self, graph: &Saga) -> Vec<String> {
        let last = self.shown().next_back().into_iter().flat_map(|(_, states)| states.keys());
        last.filter(|step| graph.step(step).each.is_empty()).cloned().collect()
    }

    fn was(&self, step: &str, wanted: &[SagaStepState]) -> bool {
        self.shown().any(|(_, states)| states.get(step).is_some_and(|state| wanted.contains(state)))
    }

    fn deliveries(&self, step: &str, undo: bool) -> usize {
        let delivered = Event::Delivered { step: step.into(), undo };
        self.events.iter().filter(|event| **event == delivered).count()
    }

    /// A worker or somebody else has said that a step, or its undo, is done.
    fn is_done(&self, step: &str, undo: bool) -> bool {
        self.events.contains(&Event::Acked { step: step.into(), undo })
            || self.events.contains(&Event::Told { step: step.into(), undo })
    }

    /// A worker had the step, and nobody can say what came of it.
    fn is_in_doubt(&self, step: &str) -> bool {
        let rejected = |no_effect| self.events.contains(&Event::Rejected { step: step.into(), no_effect });
        let attempts = self.deliveries(step, false);
        attempts > 0 && !(self.is_done(step, false) || rejected(true) || (attempts == 1 && rejected(false)))
    }

    /// The same, or a worker of the cluster before a restore may have had it.
    fn may_be_in_doubt(&self, step: &str) -> bool {
        self.is_in_doubt(step) || (self.is_marked && !self.is_done(step, false))
    }

    /// A marked saga compensates only on the word of a worker or an operator, or once its pivot has been delivered.
    fn is_not_compensated_without_proof(&self) -> Result<(), String> {
        let is_vouched = self.events.iter().any(|event| matches!(event, Event::Rejected { no_effect: true, .. }));
        let has_begun = self.graph().pivot().is_some_and(|pivot| self.deliveries(&pivot, false) > 0);
        let has_turned =
            self.shown().any(|(phase, _)| matches!(phase, SagaPhase::Compensating | SagaPhase::Compensated));
        match self.is_marked && has_turned && !(is_vouched || self.is_forced || has_begun) {
            true => Err("it is marked, and compensated without proof".into()),
            false => Ok(()),
        }
    }

    fn has_at_most_one_final_phase(&self) -> Result<(), String> {
        let phases: Vec<SagaPhase> = self.shown().map(|(phase, _)| phase).collect();
        let leads_to = |from: SagaPhase, to: SagaPhase| match from {
            SagaPhase::Running => true,
            SagaPhase::Compensating => matches!(to, SagaPhase::Compensating | SagaPhase::Compensated),
            SagaPhase::Completed | SagaPhase::Compensated => from == to,
        };
        match phases.windows(2).find(|pair| !leads_to(pair[0], pair[1])) {
            Some(pair) => Err(format!("{:?} leads to no {:?}", pair[0], pair[1])),
            None => Ok(()),
        }
    }

    fn is_never_confirmed_and_compensated(&self) -> Result<(), String> {
        let Some(pivot) = self.graph().pivot() else { return Ok(()) };
        let confirmed = self.shown().any(|(_, states)| states.get(&pivot) == Some(&SagaStepState::Done));
        let compensated =
            self.shown().any(|(phase, _)| matches!(phase, SagaPhase::Compensating | SagaPhase::Compensated));
        if confirmed && compensated { Err("it is confirmed and compensated".into()) } else { Ok(()) }
    }

    /// When an undo starts, no step behind it is under way or still has to be undone. Stuck ones aside: a person sends those
    /// again when she likes. An optional step in doubt waits for none.
    fn is_undone_in_reverse(&self) -> Result<(), String> {
        use SagaStepState::{Done, Live, Stuck, Undoing, Unknown};
        let graph = self.graph();
        for step in self.steps(&graph) {
            let started = self.shown().find(|(_, states)| matches!(states.get(&step), Some(Undoing | Stuck)));
            let Some((_, states)) = started.filter(|(_, states)| states.get(&step) == Some(&Undoing)) else { continue };
            let is_of_older_version = self.events[..self.migrated_at]
                .iter()
                .any(|event| matches!(event, Event::Shown { states, .. } if states.get(&step) == Some(&Undoing)));
            if is_of_older_version || (graph.step(&step).optional && self.may_be_in_doubt(&step)) {
                continue;
            }
            let outer = graph.outer(&step);
            let chain = split(&step).1.map(|index| graph.chain(&outer, index)).unwrap_or_default();
            let mut later: Vec<&String> = chain.iter().skip_while(|own| **own != step).skip(1).collect();
            // The undos of items begin as one. So only the first of them says whether it was too early.
            let is_undoing = |(name, state): (&String, &SagaStepState)| {
                *state == Undoing
                    && graph.outer(name) == outer
                    && !(graph.step(name).optional && self.may_be_in_doubt(name))
            };
            let is_first = || {
                self.shown().find(|(_, states)| states.iter().any(is_undoing)).map(|(_, first)| first) == Some(states)
            };
            for behind in graph.behind(&outer).into_iter().filter(|_| !self.handled.contains(&outer)) {
                let own = |name: &&String| graph.outer(name) == behind && graph.step(name).each.is_empty();
                let steps: Vec<&String> = states.keys().filter(own).collect();
                // "Once one of these undos is stuck, the `each` holds up no other undo."
                if !self.handled.contains(&behind)
                    && !matches!(states[&behind], Stuck | SagaStepState::GivenUp)
                    && is_first()
                {
                    later.extend(steps);
                }
            }
            for behind in later {
                let waits = match states.get(behind) {
                    Some(Live | Undoing) => true,
                    Some(Done | Unknown) => !graph.step(behind).undo.is_empty(),
                    _ => false,
                };
                if waits {
                    return Err(format!("{step} is undone before {behind}, which comes after it"));
                }
            }
        }
        Ok(())
    }

    /// "The done or unknown steps of items are undone if and only if the saga is, optional unknown steps aside: those are always
    /// undone." The same holds for outer steps.
    fn undoes_exactly_what_was_done_or_is_unknown(&self) -> Result<(), String> {
        use SagaStepState::{Done, GivenUp, Undoing, Undone, Unknown};
        let graph = self.graph();
        let Some((phase, last)) = self.shown().next_back() else { return Ok(()) };
        for step in self.steps(&graph) {
            let is_in_doubt = self.is_in_doubt(&step);
            let may_have_had_an_effect = is_in_doubt || self.is_done(&step, false) || self.was(&step, &[Done, Unknown]);
            let is_always_undone = graph.step(&step).optional && is_in_doubt;
            let must_be_undone = match phase {
                SagaPhase::Compensated => may_have_had_an_effect,
                SagaPhase::Completed => is_always_undone && !self.old_doubts.contains(&step),
                SagaPhase::Running | SagaPhase::Compensating => false,
            };
            let is_settled = matches!(last[&step], Undone | GivenUp) || last[&graph.outer(&step)] == GivenUp;
            if must_be_undone && !graph.step(&step).undo.is_empty() && !is_settled {
                return Err(format!("{step} was done, or may have been, and is not undone"));
            }
            let undo_began = self.deliveries(&step, true) > 0 || self.was(&step, &[Undoing, Undone]);
            if undo_began && !self.may_be_in_doubt(&step) && !self.is_done(&step, false) && !self.was(&step, &[Done]) {
                return Err(format!("{step} is undone, but it certainly had no effect"));
            }
            let may_be_undone_alone = graph.step(&step).optional && self.may_be_in_doubt(&step);
            if undo_began && matches!(phase, SagaPhase::Running | SagaPhase::Completed) && !may_be_undone_alone {
                return Err(format!("{step} is undone, but its saga is not"));
            }
            if last[&step] == Undone && !self.is_done(&step, true) {
                return Err(format!("{step} counts as undone, but nobody has undone it"));
            }
        }
        Ok(())
    }

    /// "A skipped step has no effect."
    fn gives_a_skipped_step_no_effect(&self) -> Result<(), String> {
        let Some((_, last)) = self.shown().next_back() else { return Ok(()) };
        let graph = self.graph();
        for (step, state) in last.iter().filter(|(step, _)| self.was(step, &[SagaStepState::Skipped])) {
            let has_items = last.keys().any(|other| graph.step(other).parent == *step);
            let is_sent = self.deliveries(step, false) + self.deliveries(step, true) > 0;
            // A marked saga whose steps are all done is stuck at the last one.
            let is_last_of_marked =
                self.is_marked && *state == SagaStepState::Stuck && graph.steps().last() == Some(step);
            if (*state != SagaStepState::Skipped && !is_last_of_marked) || is_sent || has_items {
                return Err(format!("{step} was skipped, but it is sent, or {state:?}"));
            }
        }
        Ok(())
    }

    /// "At most 32 items of a step are open, in either direction."
    fn keeps_few_items_open(&self) -> Result<(), String> {
        use SagaStepState::{Live, Stuck, Undoing};
        let graph = self.graph();
        for (_, states) in self.shown() {
            let mut open: BTreeMap<String, BTreeSet<Option<usize>>> = BTreeMap::new();
            for (step, _) in states.iter().filter(|(_, state)| matches!(state, Live | Undoing | Stuck)) {
                open.entry(graph.step(step).parent.clone()).or_default().insert(split(step).1);
            }
            if let Some((each, items)) = open.iter().find(|(_, items)| items.len() > OPEN_ITEMS) {
                return Err(format!("{} items of {each} are open", items.len()));
            }
        }
        Ok(())
    }

    fn undoes_nothing_at_or_after_the_pivot(&self) -> Result<(), String> {
        let graph = self.graph();
        let undone = self.events.iter().find_map(|event| match event {
            Event::Delivered { step, undo: true } if graph.place(step) != Where::BeforePivot => Some(step),
            Event::Shown { .. }
            | Event::Delivered { .. }
            | Event::Acked { .. }
            | Event::Rejected { .. }
            | Event::Told { .. } => None,
        });
        undone.map_or(Ok(()), |step| Err(format!("{step} is undone, but is not before the pivot")))
    }

    /// At the workers' ledgers: nothing is done twice after its ack, nothing is done after its undo, and nothing after the
    /// end.
    fn does_nothing_twice(&self) -> Result<(), String> {
        let has_ended =
            |event: &Event| matches!(event, Event::Shown { phase: SagaPhase::Completed | SagaPhase::Compensated, .. });
        for (number, event) in self.events.iter().enumerate() {
            let Event::Delivered { step, undo } = event else { continue };
            let before = &self.events[..number];
            if before.contains(&Event::Acked { step: step.clone(), undo: *undo }) {
                return Err(format!("{step} is sent again after its ack (undo: {undo})"));
            }
            if !undo && before.contains(&Event::Delivered { step: step.clone(), undo: true }) {
                return Err(format!("{step} is sent after its undo"));
            }
            if before.iter().any(has_ended) {
                return Err(format!("{step} is sent after the end"));
            }
        }
        Ok(())
    }

    fn ends_or_has_an_owner(&self) -> Result<(), String> {
        let Some((phase, states)) = self.shown().next_back() else { return Ok(()) };
        let has_ended = matches!(phase, SagaPhase::Completed | SagaPhase::Compensated);
        let is_stuck = states.values().any(|state| *state == SagaStepState::Stuck);
        let has_owner = self.definition.review.as_ref().is_some_and(|review| !review.owner.is_empty());
        match has_ended || (is_stuck && has_owner) {
            true => Ok(()),
            false => Err(format!("it neither ends nor waits for its owner: {phase:?} {states:?}")),
        }
    }
}
