//! The timeline of a saga: whether its events follow each other as the rules of sagas say.

use ticketrail_core::command::{SagaDefinition, SagaStep};
use ticketrail_core::query::{SagaEvent, SagaEventKind, SagaInfo, SagaPhase};

use super::versions;

/// The code of a step whose condition could not be decided.
const CONDITION: &str = "CONDITION";

/// A definition without its inner steps. A step with items has an undo if one of these has.
pub(super) fn outer(definition: &SagaDefinition) -> SagaDefinition {
    let steps = definition.steps.iter().filter(|step| step.parent.is_empty()).map(|step| {
        let undone = definition.steps.iter().find(|inner| inner.parent == step.name && !inner.undo.is_empty());
        SagaStep { undo: undone.unwrap_or(step).undo.clone(), ..step.clone() }
    });
    SagaDefinition { steps: steps.collect(), ..definition.clone() }
}

/// The definition of the step with this name, such as `pay` or `reserve[3]`.
pub(super) fn defined<'a>(definition: &'a SagaDefinition, name: &str) -> Option<&'a SagaStep> {
    definition.steps.iter().find(|step| name.split('[').next() == Some(&step.name))
}

/// The outer steps of a definition, and which of them come after which.
#[derive(Clone, Copy)]
pub(super) struct Graph<'a>(pub &'a SagaDefinition);

impl Graph<'_> {
    /// The steps that this one comes after, directly.
    pub(super) fn before(&self, step: usize) -> Vec<usize> {
        let steps = &self.0.steps;
        match &steps[step].after {
            Some(after) => (0..steps.len()).filter(|at| after.steps.contains(&steps[*at].name)).collect(),
            None => step.checked_sub(1).into_iter().collect(),
        }
    }

    /// Whether a step comes after another one, directly or through others.
    pub(super) fn is_behind(&self, step: usize, other: usize) -> bool {
        self.before(step).into_iter().any(|before| before == other || self.is_behind(before, other))
    }

    /// The point of no return.
    pub(super) fn pivot(&self) -> Option<usize> {
        self.0.steps.iter().position(|step| step.pivot)
    }

    /// Whether a step is the pivot, or comes after it.
    pub(super) fn is_from_pivot_on(&self, step: usize) -> bool {
        self.pivot().is_some_and(|pivot| step == pivot || self.is_behind(step, pivot))
    }
}

/// What the events so far say of a step.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Told {
    /// Something is under way: its message is out, it awaits a signal or a time, or it needs a person.
    open: bool,
    /// It has started.
    pub started: bool,
    /// It is done.
    pub done: bool,
    /// It failed, or its outcome is unknown.
    failed: bool,
    unknown: bool,
    skipped: bool,
    /// It is optional, and ended unknown while its saga ran: it is undone at once.
    in_doubt: bool,
    /// That holds for a step of one of its items, whose undo has no events.
    has_item_in_doubt: bool,
    /// Its undo has started.
    pub undoing: bool,
    /// Its undo is done.
    pub undone: bool,
    /// A migration has given its items another undo, so its undo may start once more.
    has_new_undo: bool,
    stuck: bool,
}

impl Told {
    /// Whether it must be undone, or its undo must be waited for, as far as the events say.
    fn needs_undo(self) -> bool {
        (self.done || self.unknown) && !self.undone && !self.stuck
    }
}

/// Follows the timeline of a saga. Each event must be lawful after those before it. Returns what they say of each outer step.
pub(super) fn follow(definition: &SagaDefinition, info: &SagaInfo) -> Result<Vec<Told>, String> {
    let outer = outer(definition);
    let steps = vec![Told::default(); outer.steps.len()];
    let draft = versions::forgetful(definition);
    let outer_draft = self::outer(&draft);
    let has_moved = info.events.iter().any(|event| event.kind == SagaEventKind::Migrated);
    let (first, graph) = if has_moved { (&draft, Graph(&outer_draft)) } else { (definition, Graph(&outer)) };
    let mut path = Path { definition: first, graph, steps, turned: false, end: None };
    // The ack of a step and the start of the next one are one entry of the log, and so of one time.
    for entry in info.events.chunk_by(|one, next| one.at == next.at) {
        for event in entry {
            path.step(event)?;
            if event.kind == SagaEventKind::Migrated {
                path.move_to(definition, Graph(&outer));
            }
        }
        if let Some(at) = path.steps.iter().position(|step| step.in_doubt && !step.undoing) {
            return Err(format!("{} is in doubt, but its undo does not start at once", outer.steps[at].name));
        }
        if !path.turned && path.end.is_none() && !path.steps.iter().any(|step| step.open || step.has_item_in_doubt) {
            return Err(format!("nothing is under way after {:?} at {}", entry.last(), entry[0].at.to_rfc3339()));
        }
    }
    let end = match info.phase {
        SagaPhase::Completed => Some(SagaEventKind::Completed),
        SagaPhase::Compensated => Some(SagaEventKind::Compensated),
        SagaPhase::Running | SagaPhase::Compensating => None,
    };
    if path.end != end {
        return Err(format!("it is {:?}, but its timeline ends with {:?}", info.phase, path.end));
    }
    Ok(path.steps)
}

/// A timeline, up to an event.
struct Path<'a> {
    /// With the inner steps.
    definition: &'a SagaDefinition,
    graph: Graph<'a>,
    steps: Vec<Told>,
    /// Whether the saga is being undone.
    turned: bool,
    /// The event that has ended it.
    end: Option<SagaEventKind>,
}

impl<'a> Path<'a> {
    /// Goes on by the rules of a version that has the same steps, and more undos.
    fn move_to(&mut self, definition: &'a SagaDefinition, graph: Graph<'a>) {
        let gained = self.definition.steps.iter().zip(&definition.steps).filter(|(old, new)| old.undo != new.undo);
        for (_, step) in gained {
            for (outer, told) in graph.0.steps.iter().zip(&mut self.steps) {
                told.in_doubt |= outer.name == step.name && told.unknown && step.optional && !self.turned;
                told.has_new_undo |= outer.name == step.parent;
            }
        }
        (self.definition, self.graph) = (definition, graph);
    }

    fn step(&mut self, event: &SagaEvent) -> Result<(), String> {
        let wrong = |text: &str| Err(format!("{:?} {} {text}", event.kind, event.step));
        if self.end.is_some() {
            return wrong("comes after the end");
        }
        if let Some(inner) = defined(self.definition, &event.step).filter(|step| !step.parent.is_empty()) {
            return self.inner(inner, event);
        }
        let graph = self.graph;
        let steps = &graph.0.steps;
        let Some(number) = steps.iter().position(|step| step.name == event.step) else {
            return self.whole(event);
        };
        let (definition, before) = (&steps[number], self.steps[number]);
        let is_late = graph.is_from_pivot_on(number);
        let told = &mut self.steps[number];
        match event.kind {
            SagaEventKind::StepStarted | SagaEventKind::StepSkipped => {
                let starts = event.kind == SagaEventKind::StepStarted;
                (told.started, told.open, told.skipped) = (starts, starts, !starts);
                // Its items may have an effect from now on.
                told.unknown |= starts && !definition.each.is_empty();
                if before.skipped
                    || (!starts && (before.started || (definition.when.is_empty() && definition.each.is_empty())))
                {
                    return wrong("although it must be carried out, or else skipped, once");
                }
                if self.turned || before.undoing {
                    return wrong("comes after the saga has turned round");
                }
                let counts = |at: usize| {
                    self.steps[at].done || self.steps[at].skipped || (steps[at].optional && self.steps[at].failed)
                };
                if !graph.before(number).into_iter().all(counts) {
                    return wrong("comes before the steps before it are done");
                }
            }
            SagaEventKind::StepDone | SagaEventKind::StepFailed | SagaEventKind::StepUnknown => {
                let is_done = event.kind == SagaEventKind::StepDone;
                (told.open, told.done, told.failed) = (false, is_done, !is_done);
                told.unknown = event.kind == SagaEventKind::StepUnknown;
                let is_pivot = definition.pivot && event.kind == SagaEventKind::StepFailed;
                told.in_doubt = told.unknown && definition.optional && !definition.undo.is_empty() && !self.turned;
                self.turned |= !is_done && (!definition.optional || event.code == CONDITION) && (!is_late || is_pivot);
                let is_behind =
                    |at: usize| self.steps[at].undoing && !self.steps[at].in_doubt && graph.is_behind(number, at);
                if before.undoing || (0..steps.len()).any(is_behind) {
                    return wrong("comes after the undo of the step, or of one before it");
                }
                if is_done && is_late && self.turned {
                    return wrong("comes after the saga has turned round");
                }
            }
            // A failure that comes early may fail the saga at once.
            SagaEventKind::StepEarly => self.turned |= !event.code.is_empty() && !definition.optional && !is_late,
            SagaEventKind::UndoStarted => {
                (told.undoing, told.open, told.undone, told.has_new_undo) = (true, true, false, false);
                if is_late || !(self.turned || before.in_doubt) || before.skipped || definition.undo.is_empty() {
                    return wrong("although nothing there is to undo");
                }
                if before.undoing && !before.has_new_undo {
                    return wrong("comes a second time");
                }
                let waits = |at: &usize| {
                    let other = self.steps[*at];
                    let is_undoing = other.undoing && !other.undone && !other.stuck;
                    graph.is_behind(*at, number) && !steps[*at].undo.is_empty() && (is_undoing || other.needs_undo())
                };
                if let Some(at) = (0..steps.len()).find(waits).filter(|_| !before.in_doubt) {
                    return wrong(&format!("comes before {} is undone, which comes after it", steps[at].name));
                }
            }
            SagaEventKind::Undone => (told.undone, told.open, told.stuck) = (true, false, false),
            SagaEventKind::Stuck => (told.stuck, told.open) = (true, true),
            SagaEventKind::Retried => told.stuck = false,
            SagaEventKind::Overdue => self.turned |= !before.undoing && !definition.optional && !is_late,
            SagaEventKind::Started
            | SagaEventKind::GivenUp
            | SagaEventKind::Cancelled
            | SagaEventKind::Deadline
            | SagaEventKind::Completed
            | SagaEventKind::Compensated
            | SagaEventKind::Migrated
            | SagaEventKind::NotPublished => {}
        }
        Ok(())
    }

    /// An event of a step of an item. Only what goes wrong has one.
    fn inner(&mut self, step: &SagaStep, event: &SagaEvent) -> Result<(), String> {
        let each = self.graph.0.steps.iter().position(|each| each.name == step.parent);
        let Some(each) = each.filter(|each| self.steps[*each].started && !self.steps[*each].undone) else {
            return Err(format!("{:?} {} comes while its list is not open", event.kind, event.step));
        };
        let fails =
            [SagaEventKind::StepFailed, SagaEventKind::StepUnknown, SagaEventKind::Overdue].contains(&event.kind);
        let told = &mut self.steps[each];
        told.has_item_in_doubt |= event.kind == SagaEventKind::StepUnknown && step.optional && !step.undo.is_empty();
        // The events do not say when the last stuck undo of a list is retried.
        told.stuck |= event.kind == SagaEventKind::Stuck;
        self.turned |= fails && (!step.optional || event.code == CONDITION) && !self.graph.is_from_pivot_on(each);
        Ok(())
    }

    /// An event of the whole saga.
    fn whole(&mut self, event: &SagaEvent) -> Result<(), String> {
        let wrong = |text: String| Err(format!("{:?} {text}", event.kind));
        let pivot = self.graph.pivot().map(|pivot| self.steps[pivot]);
        match event.kind {
            SagaEventKind::Cancelled | SagaEventKind::Deadline
                if pivot.is_some_and(|pivot| pivot.done || pivot.skipped) =>
            {
                return wrong("comes after the pivot".to_owned());
            }
            SagaEventKind::Cancelled | SagaEventKind::Deadline => self.turned = true,
            SagaEventKind::Completed if self.turned => return wrong("although it was undone".to_owned()),
            SagaEventKind::Completed if self.steps.iter().any(|step| step.in_doubt && !step.undone) => {
                return wrong("although a step in doubt is not undone".to_owned());
            }
            SagaEventKind::Compensated if !self.turned => return wrong("although nothing has failed".to_owned()),
            SagaEventKind::Compensated if self.lacks_undo().is_some() => {
                let step = self.lacks_undo().unwrap_or_default();
                return wrong(format!("although {step} is not undone"));
            }
            SagaEventKind::Completed | SagaEventKind::Compensated => self.end = Some(event.kind),
            SagaEventKind::Started
            | SagaEventKind::StepStarted
            | SagaEventKind::StepDone
            | SagaEventKind::StepFailed
            | SagaEventKind::StepUnknown
            | SagaEventKind::StepEarly
            | SagaEventKind::StepSkipped
            | SagaEventKind::UndoStarted
            | SagaEventKind::Undone
            | SagaEventKind::Stuck
            | SagaEventKind::Retried
            | SagaEventKind::GivenUp
            | SagaEventKind::Overdue
            | SagaEventKind::Migrated
            | SagaEventKind::NotPublished => {}
        }
        Ok(())
    }

    /// A step that was done, or may have been, and is not undone.
    fn lacks_undo(&self) -> Option<&str> {
        let steps = self.graph.0.steps.iter().zip(&self.steps);
        let mut lacking =
            steps.filter(|(step, told)| !step.undo.is_empty() && (told.done || told.unknown) && !told.undone);
        lacking.next().map(|(step, _)| &*step.name)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ticketrail_core::Timestamp;
    use ticketrail_core::command::SagaKey;

    use super::*;

    /// Two steps with an undo, then the pivot, then one more.
    fn order() -> SagaDefinition {
        let step = |name: &str, undo: &str| SagaStep {
            name: name.to_owned(),
            queue: name.to_owned(),
            undo: undo.to_owned(),
            pivot: name == "ship",
            ..SagaStep::default()
        };
        let steps = vec![step("reserve", "undo"), step("pay", "undo"), step("ship", ""), step("tell", "")];
        SagaDefinition { name: "order".to_owned(), steps, ..SagaDefinition::default() }
    }

    /// The same, but `reserve` is a step of each of the `lines`, `pay` is optional, and `ship` has a condition.
    fn with_choices() -> SagaDefinition {
        let mut order = order();
        (order.steps[0].parent, order.steps[1].optional, order.steps[2].when) =
            ("lines".into(), true, "input.a".into());
        order.steps.insert(0, SagaStep { name: "lines".into(), each: "input.lines".into(), ..SagaStep::default() });
        order
    }

    /// Follows events like `+pay`, `pay`, `-pay`, `~pay`: started, done, its undo started, undone; `?pay`, `/pay`: unknown,
    /// skipped. A `|` is between two entries.
    fn told(phase: SagaPhase, text: &str) -> Result<(), String> {
        let mut at = 0;
        let mut events = Vec::new();
        for word in text.split_whitespace() {
            let (kind, step) = match (word, word.split_at(1)) {
                ("|", _) => {
                    at += 1;
                    continue;
                }
                ("completed", _) => (SagaEventKind::Completed, ""),
                ("compensated", _) => (SagaEventKind::Compensated, ""),
                ("migrated", _) => (SagaEventKind::Migrated, ""),
                ("cancelled", _) => (SagaEventKind::Cancelled, ""),
                (_, ("+", step)) => (SagaEventKind::StepStarted, step),
                (_, ("-", step)) => (SagaEventKind::UndoStarted, step),
                (_, ("~", step)) => (SagaEventKind::Undone, step),
                (_, ("/", step)) => (SagaEventKind::StepSkipped, step),
                (_, ("?", step)) => (SagaEventKind::StepUnknown, step),
                _ => (SagaEventKind::StepDone, word),
            };
            let (code, text) = (String::new(), String::new());
            events.push(SagaEvent { at: Timestamp(at), kind, step: step.to_owned(), code, text });
        }
        let info = SagaInfo {
            owner: String::new(),
            input_bytes: 0,
            key: SagaKey::default(),
            version: 1,
            phase,
            status: String::new(),
            started_at: Timestamp(0),
            phase_since: Timestamp(0),
            deadline: None,
            search_keys: Vec::new(),
            stuck: 0,
            given_up: 0,
            steps: Vec::new(),
            events,
            events_dropped: 0,
            input: None::<Bytes>,
            content_type: String::new(),
            priority: 4,
            headers: Default::default(),
            failing: false,
            current: Vec::new(),
            failure: None,
            marked: false,
            halted_by: None,
            payload_search_keys: Vec::new(),
            search_gaps: Vec::new(),
        };
        follow(&if text.contains("lines") { with_choices() } else { order() }, &info).map(drop)
    }

    #[test]
    fn lawful_timelines_pass() {
        let forwards = "+reserve | reserve +pay | pay +ship | ship +tell | tell completed";
        assert_eq!(told(SagaPhase::Completed, forwards), Ok(()));
        let back = "+reserve | reserve +pay | ?pay -pay | ~pay -reserve | ~reserve compensated";
        assert_eq!(told(SagaPhase::Compensated, back), Ok(()));
        let in_doubt = "/lines +pay | ?pay -pay /ship +tell | tell | ~pay completed";
        assert_eq!(told(SagaPhase::Completed, in_doubt), Ok(()));
        assert_eq!(told(SagaPhase::Compensated, "+lines | ?reserve[1] -lines | ~lines compensated"), Ok(()));
        let mended_late = "/lines +pay | ?pay +ship | migrated -pay | ~pay | ship +tell | tell completed";
        assert_eq!(told(SagaPhase::Completed, mended_late), Ok(()));
    }

    #[test]
    fn each_breach_is_named() {
        let breaches = [
            ("+reserve | reserve | +pay", "nothing is under way"),
            ("+reserve +pay", "before the steps before it are done"),
            ("+reserve | reserve +pay | pay +ship | ship +tell | cancelled", "comes after the pivot"),
            ("+reserve | reserve +pay | pay +ship | cancelled -reserve", "before pay is undone"),
            ("+reserve | reserve +pay | ?pay -pay | ~pay compensated", "reserve is not undone"),
            ("+reserve | reserve +pay | ?pay -pay | +pay", "has turned round"),
            ("+reserve | reserve +pay | ?pay -pay | pay", "comes after the undo"),
            ("+reserve | cancelled compensated | -reserve", "comes after the end"),
            ("/lines +pay | ?pay +ship", "its undo does not start at once"),
            ("/lines +pay | ?pay -pay /ship +tell | tell completed", "a step in doubt is not undone"),
            ("/lines +pay | ?pay -pay +ship | cancelled -pay", "comes a second time"),
            ("+lines | lines +pay | ?pay -pay +ship | cancelled -lines", "before pay is undone"),
            ("/lines +pay | pay /ship +tell | cancelled", "comes after the pivot"),
            ("/lines +pay | cancelled -lines", "nothing there is to undo"),
            ("/lines +pay | ?pay +ship | migrated", "its undo does not start at once"),
            ("+reserve | reserve +pay | migrated | cancelled compensated", "reserve is not undone"),
            ("+reserve | reserve +pay | cancelled -reserve | migrated", "nothing there is to undo"),
            ("/lines /pay", "must be carried out"),
            ("+lines | ?reserve[1] compensated", "lines is not undone"),
        ];
        for (text, why) in breaches {
            let found = told(SagaPhase::Compensated, text).expect_err(text);
            assert!(found.contains(why), "{text}: {found}");
        }
    }
}
