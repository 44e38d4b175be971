//! Random definitions: legal ones by construction, and illegal ones by one mistake in a legal one.

use proptest::prelude::*;
use ticketrail_core::command::{RetryPolicy, SagaAfter, SagaDefinition, SagaEnd, SagaReview, SagaStep};

use crate::sagas::choices::{Choice, choice, choose};

/// The queues of steps.
pub(crate) const QUEUES: [&str; 5] = ["stock.reserve", "fraud.check", "payment.authorise", "courier.assign", "notify"];
/// The queues of undos.
pub(crate) const UNDO_QUEUES: [&str; 3] = ["stock.release", "payment.void", "courier.cancel"];
/// The queue that tells the owner.
pub(crate) const REVIEW_QUEUE: &str = "orders.review";

/// A definition as data that shrinks.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    /// In an order in which they can be done.
    pub(crate) steps: Vec<PlannedStep>,
    /// Which of the steps is the pivot; past the end: none.
    pub(crate) pivot: usize,
    pub(crate) deadline_s: u64,
    pub(crate) review_s: Option<u64>,
    pub(crate) retention_s: Option<u64>,
    /// One for each step; none: it has neither conditions nor items.
    pub(crate) choices: Vec<Choice>,
}

#[derive(Debug, Clone)]
pub(crate) struct PlannedStep {
    kind: Kind,
    /// Bit n: it comes after the step n + 1 before it.
    after: u32,
    /// Its place in the text, beside the order in which the steps can be done.
    line: u8,
    undo: Option<u8>,
    optional: bool,
    window_s: u64,
    attempts: Option<u32>,
    has_status: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Queue(u8),
    Signal,
    Wait(u64),
    AtOnce,
}

fn planned_step() -> impl Strategy<Value = PlannedStep> {
    let kind = prop_oneof![
        8 => (0u8..5).prop_map(Kind::Queue),
        2 => Just(Kind::Signal),
        1 => (1u64..40).prop_map(Kind::Wait),
        1 => Just(Kind::AtOnce),
    ];
    let after = prop_oneof![3 => Just(1u32), 2 => Just(0u32), 2 => 0u32..16, 1 => any::<u32>()];
    let undo = prop_oneof![1 => Just(None), 3 => (0u8..4).prop_map(Some)];
    let window = prop_oneof![3 => Just(0u64), 1 => 1u64..60];
    let attempts = prop_oneof![2 => Just(None), 2 => (1u32..4).prop_map(Some)];
    let line = prop_oneof![4 => Just(0u8), 1 => any::<u8>()];
    (kind, after, line, undo, prop::bool::weighted(0.15), window, attempts, any::<bool>()).prop_map(
        |(kind, after, line, undo, optional, window_s, attempts, has_status)| PlannedStep {
            kind,
            after,
            line,
            undo,
            optional,
            window_s,
            attempts,
            has_status,
        },
    )
}

/// Graphs of up to 32 steps, most of them small, with the pivot anywhere legal.
pub(crate) fn plan() -> impl Strategy<Value = Plan> {
    let steps = prop_oneof![
        12 => prop::collection::vec(planned_step(), 1..7),
        2 => prop::collection::vec(planned_step(), 7..13),
        1 => prop::collection::vec(planned_step(), 13..33),
    ];
    let review = prop_oneof![3 => (5u64..90).prop_map(Some), 1 => Just(None)];
    let retention = prop_oneof![3 => Just(None), 1 => (1u64..600).prop_map(Some)];
    (steps, any::<prop::sample::Index>(), prop::bool::weighted(0.8), 60u64..400, review, retention).prop_map(
        |(steps, pivot, has_pivot, deadline_s, review_s, retention_s)| {
            let pivot = if has_pivot { pivot.index(steps.len()) } else { usize::MAX };
            Plan { steps, pivot, deadline_s, review_s, retention_s, choices: Vec::new() }
        },
    )
}

/// Graphs of up to 6 steps with conditions, items and times.
pub(crate) fn plan_with_choices() -> impl Strategy<Value = Plan> {
    let small = plan().prop_filter("few steps", |plan| plan.steps.len() < 7);
    (small, prop::collection::vec(choice(), 6)).prop_map(|(plan, choices)| Plan { choices, ..plan })
}

impl Plan {
    /// The steps that each step comes after, such that every step is before or after the pivot.
    fn edges(&self) -> Vec<Vec<usize>> {
        let mut edges: Vec<Vec<usize>> = Vec::new();
        for (number, step) in self.steps.iter().enumerate() {
            let mut after: Vec<usize> = (0..number)
                .filter(|other| step.after.checked_shr((number - other - 1) as u32).unwrap_or(0) & 1 == 1)
                .collect();
            if number == self.pivot {
                // After all that nothing else comes after: so after all.
                after = (0..number).filter(|other| !edges.iter().any(|after| after.contains(other))).collect();
            }
            if number > self.pivot && !after.iter().any(|other| *other >= self.pivot) {
                after.push(self.pivot);
            }
            edges.push(after);
        }
        edges
    }

    pub(crate) fn definition(&self) -> SagaDefinition {
        let name = |number: usize| format!("s{number}");
        let edges = self.edges();
        let mut steps: Vec<(u8, SagaStep)> = Vec::new();
        for (number, planned) in self.steps.iter().enumerate() {
            let (is_pivot, is_before) = (number == self.pivot, number < self.pivot);
            let mut step = SagaStep {
                name: name(number),
                after: Some(SagaAfter { steps: edges[number].iter().copied().map(name).collect() }),
                pivot: is_pivot,
                status: if planned.has_status { format!("S{number}") } else { String::new() },
                ..SagaStep::default()
            };
            match planned.kind {
                Kind::Queue(queue) => {
                    step.queue = QUEUES[queue as usize].into();
                    if let Some(undo) = planned.undo.filter(|_| is_before) {
                        // Now and then the worker of another step undoes it.
                        step.undo = UNDO_QUEUES.get(undo as usize).copied().unwrap_or(QUEUES[0]).into();
                    }
                    step.retry = planned
                        .attempts
                        .map(|attempts| RetryPolicy { max_attempts: Some(attempts), ..RetryPolicy::default() });
                }
                Kind::Signal => step.signal = true,
                Kind::Wait(seconds) => step.wait_ms = seconds * 1_000,
                Kind::AtOnce => {}
            }
            if matches!(planned.kind, Kind::Queue(_) | Kind::Signal) {
                step.window_ms = planned.window_s * 1_000;
                step.optional = planned.optional && !is_pivot;
            }
            steps.push((planned.line, step));
        }
        steps.sort_by_key(|(line, _)| *line);
        let mut steps: Vec<SagaStep> = steps.into_iter().map(|(_, step)| step).collect();
        // Where `after` only says what its absence says too, half of the steps leave it out.
        for line in (0..steps.len()).step_by(2) {
            let above: Vec<String> = steps[..line].last().map(|step| step.name.clone()).into_iter().collect();
            if steps[line].after.as_ref().is_some_and(|after| after.steps == above) {
                steps[line].after = None;
            }
        }
        let mut definition = SagaDefinition {
            name: "order".into(),
            steps,
            deadline_ms: self.deadline_s * 1_000,
            cancelled: Some(SagaEnd { status: "CANCELLED".into(), publish: String::new() }),
            review: Some(SagaReview {
                status: "NEEDS_REVIEW".into(),
                owner: "orders-team".into(),
                queue: REVIEW_QUEUE.into(),
                after_ms: self.review_s.map(|seconds| seconds * 1_000),
            }),
            retention_ms: self.retention_s.map(|seconds| seconds * 1_000),
            id_retention_ms: None,
            events: None,
            search: Vec::new(),
        };
        if !self.choices.is_empty() {
            choose(&mut definition, &self.choices);
        }
        definition
    }
}

/// A mistake in a definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mistake {
    Circle,
    AfterItself,
    AfterUnknown,
    SecondPivot,
    BesidePivot,
    UndoOfSignal,
    LongWindow,
    TwoOfOneName,
    TooManySteps,
    NoSteps,
    NoDeadline,
    BadQueue,
    QueueAndSignal,
    BadStepName,
    LongRetention,
}

pub(crate) const MISTAKES: [Mistake; 15] = [
    Mistake::Circle,
    Mistake::AfterItself,
    Mistake::AfterUnknown,
    Mistake::SecondPivot,
    Mistake::BesidePivot,
    Mistake::UndoOfSignal,
    Mistake::LongWindow,
    Mistake::TwoOfOneName,
    Mistake::TooManySteps,
    Mistake::NoSteps,
    Mistake::NoDeadline,
    Mistake::BadQueue,
    Mistake::QueueAndSignal,
    Mistake::BadStepName,
    Mistake::LongRetention,
];

impl Mistake {
    /// Makes the mistake. Returns the fields of which one must be named; `None`: this definition has no room for it.
    pub(crate) fn make(self, definition: &mut SagaDefinition, pick: usize) -> Option<&'static [&'static str]> {
        let count = definition.steps.len();
        let line = pick % count;
        let names: Vec<String> = definition.steps.iter().map(|step| step.name.clone()).collect();
        let is_before_pivot = |definition: &SagaDefinition, line: usize| {
            let saga = crate::sagas::model_of(definition);
            saga.place(&definition.steps[line].name) == crate::sagas::model::Where::BeforePivot
        };
        match self {
            Mistake::Circle => {
                let saga = crate::sagas::model_of(definition);
                let behind = saga.behind(&names[line]).into_iter().next()?;
                let mut after = saga.comes_after(&names[line]);
                after.insert(behind);
                definition.steps[line].after = Some(SagaAfter { steps: after.into_iter().collect() });
                Some(&["after"])
            }
            Mistake::AfterItself => {
                definition.steps[line].after = Some(SagaAfter { steps: vec![names[line].clone()] });
                Some(&["after"])
            }
            Mistake::AfterUnknown => {
                definition.steps[line].after = Some(SagaAfter { steps: vec!["nobody-knows-it".into()] });
                Some(&["after"])
            }
            Mistake::SecondPivot => {
                let other =
                    definition.steps.iter_mut().find(|step| !step.pivot && !step.optional && step.undo.is_empty())?;
                other.pivot = true;
                let pivots = definition.steps.iter().filter(|step| step.pivot).count();
                (pivots == 2).then_some(&["pivot"])
            }
            Mistake::BesidePivot => {
                definition.steps.iter().find(|step| step.pivot)?;
                // So that a step without `after` keeps its place, the new one comes first, and nothing after it.
                let mut first = definition.steps.first().cloned()?;
                first.after.get_or_insert_default();
                definition.steps[0] = first;
                let lone = SagaStep {
                    name: "lone".into(),
                    queue: "lone".into(),
                    after: Some(SagaAfter::default()),
                    ..SagaStep::default()
                };
                definition.steps.insert(0, lone);
                (count < 32).then_some(&["after", "pivot"])
            }
            Mistake::UndoOfSignal => {
                let signal = definition.steps.iter_mut().find(|step| step.signal)?;
                signal.undo = "store.withdraw".into();
                Some(&["undo"])
            }
            Mistake::LongWindow => {
                let line = (0..count).find(|line| {
                    let step = &definition.steps[*line];
                    (step.signal || !step.queue.is_empty()) && !step.pivot && is_before_pivot(definition, *line)
                })?;
                definition.steps[line].window_ms = definition.deadline_ms + 1;
                Some(&["window"])
            }
            Mistake::TwoOfOneName => {
                let first = names.first()?.clone();
                let last = definition.steps.last_mut().filter(|_| count > 1)?;
                last.name = first;
                // Another step may come after the one that has lost its name.
                Some(&["name", "after"])
            }
            Mistake::TooManySteps => {
                let last = names.last()?.clone();
                for number in count..33 {
                    let after = Some(SagaAfter { steps: vec![last.clone()] });
                    definition.steps.push(SagaStep { name: format!("more{number}"), after, ..SagaStep::default() });
                }
                Some(&["steps"])
            }
            Mistake::NoSteps => {
                definition.steps.clear();
                Some(&["steps"])
            }
            Mistake::NoDeadline => {
                definition.deadline_ms = 0;
                // A window longer than no deadline is as wrong.
                Some(&["deadline", "window"])
            }
            Mistake::BadQueue => {
                let step = definition.steps.iter_mut().find(|step| !step.queue.is_empty())?;
                step.queue = "no spaces, please".into();
                Some(&["queue"])
            }
            Mistake::QueueAndSignal => {
                let step = definition.steps.iter_mut().find(|step| !step.queue.is_empty() && step.undo.is_empty())?;
                step.signal = true;
                Some(&["signal", "queue", "wait"])
            }
            Mistake::BadStepName => {
                definition.steps[line].name = String::new();
                Some(&["name", "after"])
            }
            Mistake::LongRetention => {
                definition.retention_ms = Some(367 * 24 * 3_600_000);
                Some(&["retention"])
            }
        }
    }
}
