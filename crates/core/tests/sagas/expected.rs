//! What the model expects of a change of a saga.

use bytes::Bytes;
use ticketrail_core::RESENT_HEADER;
use ticketrail_core::Rejection;
use ticketrail_core::command::{SagaChange, SagaDefinition, SagaKey, SagaVerb, StartSaga, StepResult};
use ticketrail_core::query::SagaPhase;
use ticketrail_core::reply::{RejectionRecord, SagaCancelled, SagaOutcome, SagaStarted, StepCompleted};

use crate::sagas::compare;
use crate::sagas::model::{Now, Refusal, Saga, Told, split};
use crate::sagas::tell;
use crate::sagas::world::World;

impl World {
    pub(crate) fn change_unheard(&mut self, change: &SagaChange) -> Result<(), String> {
        // It was carried out, so no bound has refused it: other parts may have made room.
        match self.expect(change, (false, false))? {
            // What is over may be a duplicate, which is no refusal.
            Expected::Outcome(_) | Expected::Over | Expected::Unchanged => Ok(()),
            Expected::Refused(_) | Expected::BadInput { .. } => {
                Err(format!("expected the refusal of {change:?}, but a later part is refused"))
            }
        }
    }

    /// "A saga's id is refused for its `id_retention` after its end."
    fn is_used(&self, key: &SagaKey) -> bool {
        self.used_ids.iter().any(|(used, until)| used == key && self.now.cluster < *until)
    }

    pub(crate) fn change(&mut self, change: &SagaChange, outcome: &SagaOutcome, is_alone: bool) -> Result<(), String> {
        let is_full =
            matches!(outcome, SagaOutcome::Rejected(record) if matches!(record.rejection, Some(Rejection::Full(_))));
        let expected = self.expect(change, (is_full, is_alone))?;
        if let (Some(saga), Some(SagaVerb::Complete(complete))) = (&change.saga, &change.verb)
            && matches!((&complete.result, outcome), (Some(StepResult::Done(_)), SagaOutcome::Completed(_)))
        {
            self.ledger.told(saga, &complete.step, complete.undo);
        }
        if let (Some(saga), Some(verb)) = (&change.saga, &change.verb)
            && !matches!(outcome, SagaOutcome::Rejected(_))
        {
            self.ledger.handled(saga, verb);
            if self.saga_index(saga).is_some_and(|known| self.sagas[known].marked.is_some()) {
                self.ledger.marked(saga);
            }
        }
        // "A signal that really is too late says the saga's phase and status."
        if let SagaOutcome::Rejected(RejectionRecord { rejection: Some(Rejection::SagaTooLate(late)) }) = outcome {
            let saga = &self.sagas[self.saga_index(&late.saga).ok_or("too late for no saga")?];
            let expected = match self.now.knows_orders {
                true => (saga.phase.into(), compare::status(saga)),
                false => (0, String::new()),
            };
            compare::equal("phase and status", &expected, &(late.phase, late.status.clone()))?;
        }
        match expected.agrees(outcome) {
            true => Ok(()),
            false => Err(format!("expected {expected:?}, but got {outcome:?}")),
        }
    }

    fn expect(&mut self, change: &SagaChange, (is_full, is_alone): (bool, bool)) -> Result<Expected, String> {
        let key = change.saga.clone().ok_or("no saga")?;
        let verb = change.verb.as_ref().ok_or("no verb")?;
        let now = self.now;
        let known = self.saga_index(&key);
        let versions = self.definitions.iter().find(|versions| versions[0].name == key.definition);
        let newest = versions.and_then(|versions| Some((versions.len() as u32, versions.last()?.clone())));
        let Some((version, definition)) = newest else { return Ok(Expected::Refused("SagaDefinitionNotFound")) };
        let step_of = |saga: &Saga, step: &str| {
            let (plain, index) = split(step);
            let has_item = |each: &String| saga.items.get(each).is_none_or(|items| index < Some(items.list.len()));
            let known = saga.definition.steps.iter().find(|known| known.name == plain);
            known.is_some_and(|known| known.parent.is_empty() == index.is_none() && has_item(&known.parent))
        };
        Ok(match (verb, known) {
            (SagaVerb::Start(start), _) if start.priority > Some(9) => Expected::Refused("Invalid"),
            (SagaVerb::Start(start), Some(known)) => {
                let saga = &self.sagas[known];
                let (phase, version) = (saga.phase.into(), saga.version);
                match saga.never_started || saga.input == start.input {
                    true => Expected::Outcome(SagaOutcome::Started(SagaStarted {
                        already_started: !saga.never_started,
                        phase,
                        version,
                    })),
                    false => Expected::Refused("SagaExists"),
                }
            }
            (SagaVerb::Start(_) | SagaVerb::Cancel(_), None) if self.is_used(&key) => Expected::Refused("SagaIdUsed"),
            (SagaVerb::Start(start), None) if (1..=now.cluster).contains(&start.deadline_at_ms) => {
                Expected::Refused("Invalid")
            }
            (SagaVerb::Start(start), None) => {
                let mut saga = new_saga(&key, &definition, version, now);
                // "It is refused (`FULL`) while the queue of any forward step is at its bound."
                let is_at_bound = definition.steps.iter().any(|step| {
                    self.queues
                        .get(&step.queue)
                        .is_some_and(|facts| facts.max_depth > 0 && facts.depth >= facts.max_depth)
                });
                // Other parts of the commit may have changed the depth.
                let is_full = if is_alone { is_at_bound && !key.shadow } else { is_full };
                saga.input = start.input.clone();
                if start.deadline_at_ms > 0 {
                    saga.deadline = Some(start.deadline_at_ms);
                }
                if saga.has_bad_input(now) {
                    return Ok(Expected::BadInput { is_full });
                }
                if is_full {
                    return Ok(Expected::Refused("Full"));
                }
                start_saga(&mut saga, start, now);
                let started = SagaStarted { already_started: false, phase: saga.phase.into(), version };
                self.sagas.push(saga);
                Expected::Outcome(SagaOutcome::Started(started))
            }
            // "Cancelling an id that was never seen is recorded."
            (SagaVerb::Cancel(_), None) => {
                let mut saga = new_saga(&key, &definition, version, now);
                let phase = SagaPhase::Compensated;
                (saga.never_started, saga.phase, saga.deadline) = (true, phase, None);
                self.sagas.push(saga);
                Expected::of(Told::Cancelled { phase, never_started: true, duplicate: false })
            }
            (SagaVerb::Complete(_) | SagaVerb::Retry(_), None) => Expected::Refused("SagaNotFound"),
            (SagaVerb::Complete(complete), Some(known)) if !step_of(&self.sagas[known], &complete.step) => {
                Expected::Refused("Invalid")
            }
            (SagaVerb::Retry(retry), Some(known)) if !step_of(&self.sagas[known], &retry.step) => {
                Expected::Refused("Invalid")
            }
            (SagaVerb::Complete(complete), Some(known)) => {
                let result = complete.result.as_ref().ok_or("no result")?;
                Expected::of(self.sagas[known].hear(complete, result, now))
            }
            (SagaVerb::Retry(retry), Some(known)) => Expected::of(self.sagas[known].retry(&retry.step, now)),
            (SagaVerb::Cancel(cancel), Some(known)) => Expected::of(self.sagas[known].cancel(cancel.force, now)),
        })
    }
}

pub(crate) fn new_saga(key: &SagaKey, definition: &SagaDefinition, version: u32, now: Now) -> Saga {
    Saga {
        key: key.clone(),
        definition: definition.clone(),
        version,
        input: Bytes::new(),
        search_keys: Vec::new(),
        never_started: false,
        phase: SagaPhase::Running,
        phase_since: now.cluster,
        started_at: now.cluster,
        deadline: Some(now.cluster + definition.deadline_ms),
        reached: Default::default(),
        done: Default::default(),
        not_done: Default::default(),
        unknown: Default::default(),
        early: Default::default(),
        live: Default::default(),
        undone: Default::default(),
        stuck: Default::default(),
        given_up: Default::default(),
        reported: Default::default(),
        outputs: Default::default(),
        pivot_has_begun: false,
        skipped: Default::default(),
        withdrawn: Default::default(),
        items: Default::default(),
        signals: Default::default(),
        attempts: Default::default(),
        priority: 4,
        headers: Default::default(),
        marked: None,
        halted: None,
        halted_steps: Default::default(),
        unreadable: Default::default(),
        asked_again: Default::default(),
        attempted_in: Default::default(),
    }
}

fn start_saga(saga: &mut Saga, start: &StartSaga, now: Now) {
    saga.priority = start.priority.map_or(4, |priority| priority as u8);
    saga.headers = start.headers.clone();
    saga.search_keys = start.search_keys.clone();
    if start.headers.contains_key(RESENT_HEADER) && now.gives_up_explicitly {
        saga.mark();
    }
    saga.go_on(now);
}

/// What the model expects of a change.
#[derive(Debug)]
enum Expected {
    Outcome(SagaOutcome),
    /// Said as a duplicate, or as too late.
    Over,
    /// The same, or as not waiting.
    Unchanged,
    /// Refused for its input, or for a full queue if there is one too.
    BadInput {
        is_full: bool,
    },
    Refused(&'static str),
}

impl Expected {
    fn of(told: Told) -> Self {
        match told {
            Told::Completed { duplicate } => Expected::Outcome(SagaOutcome::Completed(StepCompleted { duplicate })),
            Told::Over => Expected::Over,
            Told::Unchanged | Told::NotStuck => Expected::Unchanged,
            Told::Retried => Expected::Outcome(SagaOutcome::Retried(Default::default())),
            Told::Cancelled { phase, never_started, duplicate } => {
                let cancelled = SagaCancelled { phase: phase.into(), never_started, duplicate };
                Expected::Outcome(SagaOutcome::Cancelled(cancelled))
            }
            Told::Refused(Refusal::TooLate) => Expected::Refused("SagaTooLate"),
            Told::Refused(Refusal::Invalid) => Expected::Refused("Invalid"),
            Told::Refused(Refusal::Leased) => Expected::Refused("SagaStepLeased"),
            Told::Refused(Refusal::NotWaiting) => Expected::Refused("SagaStepNotWaiting"),
        }
    }

    fn agrees(&self, outcome: &SagaOutcome) -> bool {
        let refusal = if let SagaOutcome::Rejected(record) = outcome { record.rejection.as_ref() } else { None };
        let is_refused = |name: &str| refusal.is_some_and(|refusal| tell::name(refusal) == name);
        match self {
            Expected::Outcome(expected) => expected == outcome,
            Expected::Over => {
                is_refused("SagaTooLate") || *outcome == SagaOutcome::Completed(StepCompleted { duplicate: true })
            }
            Expected::Unchanged => Expected::Over.agrees(outcome) || is_refused("SagaStepNotWaiting"),
            Expected::BadInput { is_full } => {
                matches!(refusal, Some(Rejection::Invalid(invalid)) if invalid.field.ends_with("input"))
                    || (*is_full && is_refused("Full"))
            }
            Expected::Refused(name) => is_refused(name),
        }
    }
}
