//! What must hold of each saga in the end: its timeline keeps the rules of sagas, and its workers' ledger says the same.

use ticketrail_core::command::{QueueRef, SagaDefinition, SagaKey, SagaName, SagaStep};
use ticketrail_core::query::{SagaEvent, SagaEventKind, SagaInfo, SagaPhase, SagaStepInfo, SagaStepState};
use ticketrail_core::{Answer, Fault, MemView, Query, answer, limits};
use ticketrail_proto::v1;

use super::definitions::REVIEW;
use super::ledger::Ledger;
use super::order::{OWN, Order, PARTNER, Quirk, SCORE};
use super::steps::Ended;
use super::timeline::{self, Graph, Told};
use super::{Counts, is_hopeless, participant};

/// Judges all sagas. Adds a text for each breach. Returns how many ended in which way.
pub(super) fn check(
    view: &MemView,
    ledger: &Ledger,
    keys: &[v1::SagaKey],
    breaches: &mut Vec<String>,
) -> Result<Counts, Fault> {
    let (mut completed, mut compensated, mut on_review, mut asked, mut stuck) = (0, 0, 0, 0, 0);
    let (mut skipped, mut items_undone, mut in_doubt, mut declined, mut dropped) = (0, 0, 0, 0, 0);
    for key in keys {
        let key = self::key(&key.definition, &key.id);
        let name = SagaName { namespace: key.namespace.clone(), name: key.definition.clone() };
        let id = key.id.clone();
        let Answer::Saga(Some(info)) = answer(view, &Query::Saga { saga: key, with_payloads: true })? else {
            breaches.push(format!("saga {id}: expected it to have started, but it has not"));
            continue;
        };
        let definitions = answer(view, &Query::SagaDefinition { saga: name, version: info.version })?;
        let Answer::SagaDefinitions(definitions) = definitions else { continue };
        let Some(definition) = definitions.into_iter().next() else { continue };
        match info.phase {
            SagaPhase::Completed => completed += 1,
            SagaPhase::Compensated => compensated += 1,
            SagaPhase::Running | SagaPhase::Compensating => on_review += 1,
        }
        asked += info.events.iter().filter(|event| event.kind == SagaEventKind::Stuck).count() as u64;
        stuck += u64::from(info.stuck);
        dropped += info.events_dropped;
        let case = Case { definition: &definition.definition, info: &info, inner: inner_steps(view, &info)?, ledger };
        let is_undone = |step: &SagaStepInfo| u64::from(step.state == SagaStepState::Undone);
        items_undone += case.inner.iter().map(is_undone).sum::<u64>();
        for step in case.steps() {
            skipped += u64::from(step.state == SagaStepState::Skipped);
            in_doubt += u64::from(info.phase == SagaPhase::Completed) * is_undone(step);
            declined += u64::from(ledger.page(&(id.clone(), step.name.clone())).vouched);
        }
        if let Err(wrong) = case.judge() {
            breaches.push(format!("saga {} {id}: {wrong}; its events are {}", info.key.definition, case.events()));
        }
    }
    let stalled = answer(view, &Query::StalledSagas { from: Default::default(), limit: limits::PAGE })?;
    if let Answer::StalledSagas(stalled) = stalled {
        breaches.extend(stalled.stalled.iter().map(|stalled| format!("nothing will move a saga: {stalled:?}")));
    }
    let review = QueueRef { namespace: "default".to_owned(), name: REVIEW.to_owned() };
    if let Answer::Queue(Some(review)) = answer(view, &Query::Queue(review))?
        // Any event that is not kept may have been a step that got stuck.
        && !((asked..=asked + dropped).contains(&review.stats.enqueued) && review.stats.ready == stuck)
    {
        let (sent, left) = (review.stats.enqueued, review.stats.ready);
        breaches.push(format!(
            "expected a review message for each of {asked} steps that got stuck, and {stuck} of them left, but {sent} were sent and \
             {left} are left"
        ));
    }
    Ok(vec![
        ("completed", completed),
        ("compensated", compensated),
        ("on review", on_review),
        ("stuck steps", asked),
        ("steps skipped", skipped),
        ("steps of items undone", items_undone),
        ("steps undone in doubt", in_doubt),
        ("steps declined", declined),
    ])
}

/// The steps of all items of a saga.
fn inner_steps(view: &MemView, info: &SagaInfo) -> Result<Vec<SagaStepInfo>, Fault> {
    let mut steps = Vec::new();
    for each in info.steps.iter().filter(|step| step.items.is_some()) {
        let mut next = Some(0);
        while let Some(from) = next {
            let (saga, step) = (info.key.clone(), each.name.clone());
            let query = Query::SagaItems { saga, step, from, limit: 20, with_payloads: true };
            let Answer::SagaItems(Some(page)) = answer(view, &query)? else { break };
            steps.extend(page.items.into_iter().flat_map(|item| item.steps));
            next = page.next;
        }
    }
    Ok(steps)
}

/// The phase of a saga. `None`: it has not started.
pub fn phase(view: &MemView, definition: &str, id: &str) -> Result<Option<SagaPhase>, Fault> {
    let saga = key(definition, id);
    let Answer::Saga(info) = answer(view, &Query::Saga { saga, with_payloads: false })? else { return Ok(None) };
    Ok(info.map(|info| info.phase))
}

fn key(definition: &str, id: &str) -> SagaKey {
    SagaKey { namespace: "default".to_owned(), definition: definition.to_owned(), id: id.to_owned(), shadow: false }
}

/// One saga.
struct Case<'a> {
    definition: &'a SagaDefinition,
    info: &'a SagaInfo,
    /// The steps of its items.
    inner: Vec<SagaStepInfo>,
    ledger: &'a Ledger,
}

impl Case<'_> {
    fn judge(&self) -> Result<(), String> {
        self.has_ended_or_waits_for_a_person()?;
        self.has_followed_its_order()?;
        let outer = timeline::outer(self.definition);
        self.steps().try_for_each(|step| self.agrees(Graph(&outer), step))?;
        // The first events of a long story are not kept.
        if self.info.events_dropped > 0 {
            return Ok(());
        }
        let told = timeline::follow(self.definition, self.info)?;
        outer.steps.iter().zip(told).try_for_each(|(step, told)| self.agrees_with_timeline(step, told))
    }

    fn steps(&self) -> impl Iterator<Item = &SagaStepInfo> {
        self.info.steps.iter().chain(&self.inner)
    }

    /// What must hold of a saga with an [`Order`], beyond its single steps.
    fn has_followed_its_order(&self) -> Result<(), String> {
        let Some(order) = Order::of(&self.info.key.id) else { return Ok(()) };
        let eaches = self.info.steps.iter().filter(|step| step.items.is_some());
        let per_item =
            eaches.flat_map(|each| self.definition.steps.iter().filter(|step| step.parent == each.name)).count();
        if self.inner.len() != per_item * order.lines() {
            return Err(format!(
                "expected {per_item} steps for each of {} items, but got {}",
                order.lines(),
                self.inner.len()
            ));
        }
        let has = |name: &str| self.info.steps.iter().any(|step| step.name == name);
        let page = |step: &str| self.ledger.page(&(self.info.key.id.clone(), step.to_owned()));
        if has(SCORE) && order.is(Quirk::Unscored) && (page("pay").received || page("ship").received) {
            return Err("it went on, although a condition read a path that is missing".to_owned());
        }
        if has(OWN) && self.info.phase == SagaPhase::Completed && page(OWN).in_force == page(PARTNER).in_force {
            return Err(format!("expected exactly one courier, but got {:?} and {:?}", page(OWN), page(PARTNER)));
        }
        Ok(())
    }

    fn events(&self) -> String {
        let word = |event: &SagaEvent| match &*event.step {
            "" => format!("{:?}", event.kind),
            step => format!("{:?} {step}", event.kind),
        };
        self.info.events.iter().map(word).collect::<Vec<_>>().join(", ")
    }

    fn is_lost(&self, step: &str) -> bool {
        is_hopeless(&(self.info.key.id.clone(), step.to_owned()))
    }

    fn has_ended_or_waits_for_a_person(&self) -> Result<(), String> {
        if let SagaPhase::Completed | SagaPhase::Compensated = self.info.phase {
            return Ok(());
        }
        let of = |state| self.info.steps.iter().filter(move |step| step.state == state);
        let is_moving = of(SagaStepState::Live).chain(of(SagaStepState::Undoing)).next().is_some();
        let mut stuck = of(SagaStepState::Stuck).peekable();
        if !is_moving && stuck.peek().is_some() && stuck.all(|step| self.is_lost(&step.name)) {
            return Ok(());
        }
        let states: Vec<_> = self.info.steps.iter().map(|step| (&step.name, step.state)).collect();
        Err(format!("expected it to have ended, but it is {:?}: {states:?}", self.info.phase))
    }

    /// Compares the state of a step with the ledger.
    fn agrees(&self, graph: Graph<'_>, step: &SagaStepInfo) -> Result<(), String> {
        let (id, name, state) = (&self.info.key.id, &step.name, step.state);
        let unknown = || format!("expected only steps of its definition, but got {name}");
        let definition = timeline::defined(self.definition, name).ok_or_else(unknown)?;
        let outer = graph.0.steps.iter().position(|outer| outer.name == *name || outer.name == definition.parent);
        let of = (id.clone(), name.clone());
        let page = &self.ledger.page(&of);
        let ended = Ended {
            definition,
            state,
            phase: self.info.phase,
            is_late: graph.is_from_pivot_on(outer.ok_or_else(unknown)?),
            is_lost: self.is_lost(name),
            is_wanted: Order::of(id).map_or(Some(true), |order| order.wants(&self.definition.name, name, self.ledger)),
            page,
        };
        let was_done = page.acked || (state == SagaStepState::Done && !definition.queue.is_empty());
        let is_other = was_done && step.output != Some(participant::output(&of, false));
        match ended.breach().or(is_other.then_some("has another output than its worker gave it")) {
            Some(text) => Err(format!("{name}, which is {state:?}, {text}: {page:?}")),
            None => Ok(()),
        }
    }

    /// Compares the events of an outer step with the ledger.
    fn agrees_with_timeline(&self, step: &SagaStep, told: Told) -> Result<(), String> {
        if step.queue.is_empty() {
            return Ok(());
        }
        let name = &step.name;
        let page = self.ledger.page(&(self.info.key.id.clone(), name.clone()));
        let wrong = |text: &str| Err(format!("{name} {text}: {page:?}"));
        if page.received && !told.started {
            return wrong("came to a worker, but was never started");
        }
        if page.acked && !told.done {
            return wrong("was acked, but its saga does not know");
        }
        if told.done && page.times == 0 {
            return wrong("is done, but no worker did it");
        }
        if (page.barred && !told.undoing) || (page.undo_acked && !told.undone) || (told.undone && !page.barred) {
            return wrong("and its saga do not agree on its undo");
        }
        let expected = participant::output(&(self.info.key.id.clone(), name.clone()), false);
        if told.done && !self.steps().any(|step| step.name == *name && step.output.as_ref() == Some(&expected)) {
            return wrong("has another output than its worker gave it");
        }
        Ok(())
    }
}
