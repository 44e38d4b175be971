//! The conditions and paths of a definition, parsed once, and the check of what they may read.

use crate::condition::{Condition, Flag, Path, Read, Root, Undecided};
use crate::limits;
use crate::rejection::{Rejection, invalid};
use crate::saga::definition::{SagaDefinition, SagaStep, StepKind};
use crate::saga::graph::Graph;
use crate::saga::search;

/// What a step reads of its saga's data.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct StepExpressions {
    /// Its `when`.
    pub when: Option<Condition>,
    /// Its `each`, its `wait_until` or its `key`.
    pub path: Option<Path>,
}

/// Those of a definition.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Expressions {
    /// Those of all steps. It is empty if no step reads anything.
    steps: Vec<StepExpressions>,
    /// The paths of its `search`.
    pub search: Vec<Path>,
}

impl Expressions {
    /// Parses those of a definition.
    pub(crate) fn of(definition: &SagaDefinition) -> Result<Self, Rejection> {
        let search = search::parse(definition)?;
        if definition.steps.iter().all(|step| step.when.is_empty() && path_of(step).is_none()) {
            return Ok(Self { steps: Vec::new(), search });
        }
        let mut all = Vec::with_capacity(definition.steps.len());
        for (number, step) in (0u32..).zip(&definition.steps) {
            let wrong = |field: &str, why: String| invalid(&definition.field(number, field), why);
            let when = Some(&step.when).filter(|when| !when.is_empty());
            let when = when.map(|when| Condition::parse(when).map_err(|e| wrong("when", e.to_string())));
            let path = path_of(step).map(|(field, path)| Path::parse(path).map_err(|e| wrong(field, e.to_string())));
            all.push(StepExpressions { when: when.transpose()?, path: path.transpose()? });
        }
        Ok(Self { steps: all, search })
    }

    /// Whether no step reads anything.
    pub(crate) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// The condition of a step.
    pub(crate) fn when(&self, step: u32) -> Option<&Condition> {
        self.steps.get(usize::try_from(step).ok()?)?.when.as_ref()
    }

    /// The path of a step's list, of its time or of its key.
    pub(crate) fn path(&self, step: u32) -> Option<&Path> {
        self.steps.get(usize::try_from(step).ok()?)?.path.as_ref()
    }

    /// Checks that each step reads only the input, its item, and earlier steps.
    pub(crate) fn check(&self, definition: &SagaDefinition, graph: &Graph) -> Result<(), Rejection> {
        for (number, (step, StepExpressions { when, path })) in (0u32..).zip(definition.steps.iter().zip(&self.steps)) {
            let of_when = when.iter().flat_map(Condition::reads).map(|read| ("when", read));
            let of_path = path_of(step).zip(path.as_ref());
            let of_path = of_path.map(|((field, _), path)| (field, Read::Text(path.root().clone())));
            for (field, read) in of_when.chain(of_path) {
                check_read(definition, graph, number, &read)
                    .map_err(|why| invalid(&definition.field(number, field), why))?;
            }
        }
        search::check(definition, &self.search)
    }
}

/// The field of a step that has a path, and the path.
pub(crate) fn path_of(step: &SagaStep) -> Option<(&'static str, &str)> {
    match step.kind() {
        StepKind::Each => Some(("each", &step.each)),
        StepKind::PauseUntil => Some(("wait_until", &step.wait_until)),
        StepKind::Queue if !step.key.is_empty() => Some(("key", &step.key)),
        StepKind::Queue | StepKind::Signal | StepKind::Pause | StepKind::Immediate => None,
    }
}

/// Refuses the end of a pause that is too far ahead.
pub(crate) fn within_reach(path: &Path, until_ms: u64, now_ms: u64) -> Result<u64, Undecided> {
    let (ahead_ms, most_ms) = (until_ms.saturating_sub(now_ms), limits::SAGA_TIME_MAX_MS);
    if ahead_ms <= most_ms {
        return Ok(until_ms);
    }
    let (days, most) = (ahead_ms.div_ceil(limits::DAY_MS), most_ms / limits::DAY_MS);
    Err(Undecided::Error(format!("expected {path} to be at most {most} days ahead, but it is {days} days ahead")))
}

/// Refuses the end of a pause that the deadline would never let a saga reach.
pub(crate) fn before_deadline(path: &Path, until_ms: u64, deadline_ms: Option<u64>) -> Result<(), Undecided> {
    let Some(late_ms) = deadline_ms.and_then(|deadline_ms| until_ms.checked_sub(deadline_ms)) else { return Ok(()) };
    let late = late_ms.div_ceil(1_000);
    Err(Undecided::Error(format!(
        "{path} is {late} s after the saga's deadline, which would cancel it; start it with a later deadline"
    )))
}

fn check_read(definition: &SagaDefinition, graph: &Graph, reader: u32, read: &Read) -> Result<(), String> {
    let (name, reads_output) = match read {
        Read::Text(Root::Input) => return Ok(()),
        Read::Text(Root::Item) if graph.each_of(reader).is_some() => return Ok(()),
        Read::Text(Root::Item) => {
            return Err("expected `item` only in the inner steps of an `each`, but this is an outer step".into());
        }
        Read::Text(Root::Output(name)) => (name, true),
        Read::Flag(name, Flag::Done | Flag::Skipped | Flag::Failed) => (name, false),
    };
    let visible = graph.visible_to(reader);
    let Some(step) = definition.number_of(name).filter(|step| visible.has(*step)) else {
        let names = visible.iter().filter_map(|step| definition.step(step)).map(|step| step.name.as_str());
        let names = names.collect::<Vec<_>>().join(", ");
        let those = if names.is_empty() { "there is none".to_owned() } else { format!("those are {names}") };
        return Err(match definition.number_of(name).map(|step| graph.each_of(step)) {
            None => format!("expected a step before this one, but there is no {name:?}; {those}"),
            Some(each) if each.is_some() && each != graph.each_of(reader) => {
                format!("expected a step before this one, but {name:?} is visible only within its item; {those}")
            }
            Some(_) => format!("expected a step before this one, but {name:?} does not come before it; {those}"),
        });
    };
    let has_output = definition.step(step).is_some_and(|step| step.kind().has_output());
    if reads_output && !has_output {
        return Err(format!("expected the output of a step with a queue or a signal, but {name:?} has neither"));
    }
    Ok(())
}
