//! What must hold in any crash, judged over finished histories. The judge knows what workers and queries saw, and nothing of
//! the model's sets.

use std::collections::BTreeMap;

use ticketrail_core::command::{SagaDefinition, SagaKey, Verdict};
use ticketrail_core::query::{SagaInfo, SagaPhase, SagaStepState};

use crate::sagas::model::{Saga, Where};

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
}

#[derive(Debug, Clone, PartialEq)]
enum Event {
    /// A query showed this for the first time.
    Shown { phase: SagaPhase, states: Vec<SagaStepState> },
    /// A worker got the message.
    Delivered { step: String, undo: bool },
    /// A worker had done it.
    Acked { step: String, undo: bool },
    /// Somebody else has said that it is done. Queries may never show that: the same commit may cancel the saga.
    Told { step: String, undo: bool },
}

impl Ledger {
    pub(crate) fn delivered(&mut self, saga: &SagaKey, step: &str, undo: bool) {
        self.open.entry(saga.clone()).or_default().events.push(Event::Delivered { step: step.into(), undo });
    }

    pub(crate) fn settled(&mut self, saga: &SagaKey, step: &str, undo: bool, verdict: &Verdict) {
        if let Verdict::Ack(_) = verdict {
            self.open.entry(saga.clone()).or_default().events.push(Event::Acked { step: step.into(), undo });
        }
    }

    pub(crate) fn told(&mut self, saga: &SagaKey, step: &str, undo: bool) {
        self.open.entry(saga.clone()).or_default().events.push(Event::Told { step: step.into(), undo });
    }

    pub(crate) fn saw(&mut self, info: &SagaInfo, definition: &SagaDefinition) {
        let history = self.open.entry(info.key.clone()).or_default();
        history.definition = definition.clone();
        let shown = Event::Shown { phase: info.phase, states: info.steps.iter().map(|step| step.state).collect() };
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
        self.is_undone_in_reverse()?;
        self.undoes_exactly_what_was_done_or_is_unknown()?;
        self.undoes_nothing_at_or_after_the_pivot()?;
        self.does_nothing_twice()?;
        self.ends_or_has_an_owner()
    }

    fn graph(&self) -> Saga {
        crate::sagas::model_of(&self.definition)
    }

    fn shown(&self) -> impl DoubleEndedIterator<Item = (SagaPhase, BTreeMap<String, SagaStepState>)> {
        let names: Vec<String> = self.definition.steps.iter().map(|step| step.name.clone()).collect();
        self.events.iter().filter_map(move |event| match event {
            Event::Shown { phase, states } => {
                Some((*phase, names.iter().cloned().zip(states.iter().copied()).collect()))
            }
            Event::Delivered { .. } | Event::Acked { .. } | Event::Told { .. } => None,
        })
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
    /// again when she likes.
    fn is_undone_in_reverse(&self) -> Result<(), String> {
        use SagaStepState::{Done, Live, Stuck, Undoing, Unknown};
        let graph = self.graph();
        for step in graph.steps() {
            let started = self.shown().find(|(_, states)| matches!(states.get(&step), Some(Undoing | Stuck)));
            let Some((_, states)) = started.filter(|(_, states)| states.get(&step) == Some(&Undoing)) else { continue };
            for behind in graph.behind(&step) {
                let waits = match states.get(&behind) {
                    Some(Live | Undoing) => true,
                    Some(Done | Unknown) => !graph.step(&behind).undo.is_empty(),
                    _ => false,
                };
                if waits {
                    return Err(format!("{step} is undone before {behind}, which comes after it"));
                }
            }
        }
        Ok(())
    }

    fn undoes_exactly_what_was_done_or_is_unknown(&self) -> Result<(), String> {
        use SagaStepState::{Done, GivenUp, Undone, Unknown};
        let graph = self.graph();
        let Some((phase, last)) = self.shown().next_back() else { return Ok(()) };
        for step in graph.steps() {
            let was = |wanted: &[SagaStepState]| {
                self.shown().any(|(_, states)| states.get(&step).is_some_and(|state| wanted.contains(state)))
            };
            let acked = self.events.contains(&Event::Acked { step: step.clone(), undo: false });
            let delivered = self.events.contains(&Event::Delivered { step: step.clone(), undo: false });
            let is_undone = matches!(last.get(&step), Some(Undone | GivenUp));
            let has_undo = !graph.step(&step).undo.is_empty();
            let told = self.events.contains(&Event::Told { step: step.clone(), undo: false });
            if phase == SagaPhase::Compensated && has_undo && !is_undone && (acked || told || was(&[Done, Unknown])) {
                return Err(format!("{step} was done, or may have been, and is not undone"));
            }
            let undo_sent = self.events.contains(&Event::Delivered { step: step.clone(), undo: true });
            if (undo_sent || last.get(&step) == Some(&Undone)) && !delivered && !told && !was(&[Done]) {
                return Err(format!("{step} is undone, but nobody ever had it"));
            }
            let undid = self.events.contains(&Event::Acked { step: step.clone(), undo: true })
                || self.events.contains(&Event::Told { step: step.clone(), undo: true });
            if last.get(&step) == Some(&Undone) && !undid {
                return Err(format!("{step} counts as undone, but nobody has undone it"));
            }
        }
        Ok(())
    }

    fn undoes_nothing_at_or_after_the_pivot(&self) -> Result<(), String> {
        let graph = self.graph();
        let undone = self.events.iter().find_map(|event| match event {
            Event::Delivered { step, undo: true } if graph.place(step) != Where::BeforePivot => Some(step),
            Event::Shown { .. } | Event::Delivered { .. } | Event::Acked { .. } | Event::Told { .. } => None,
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
