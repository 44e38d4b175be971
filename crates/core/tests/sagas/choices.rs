//! Random conditions, items and times for the steps of a random definition, and the data that they read. Most of it is sound,
//! so that histories get far, and some of it is not.

use bytes::Bytes;
use proptest::prelude::*;
use ticketrail_core::command::{RetryPolicy, SagaDefinition, SagaStep};

use crate::sagas::definition::{QUEUES, UNDO_QUEUES};
use crate::sagas::model::Where;
use crate::sagas::model_of;

/// What becomes of one step.
#[derive(Debug, Clone)]
pub(crate) struct Choice {
    when: Option<Condition>,
    /// Not empty: a queue step becomes an `each` with these steps.
    inner: Vec<InnerStep>,
    /// Where a list or a time comes from: an earlier output, or else the input.
    source: Option<u8>,
    /// A queue step becomes optional, and gives up after one attempt.
    in_doubt: bool,
    /// Which `key` a queue step has, and the inner steps; 0: none.
    pub(crate) key: u8,
}

#[derive(Debug, Clone)]
struct InnerStep {
    queue: usize,
    undo: Option<usize>,
    when: Option<Condition>,
    optional: bool,
    window_s: u64,
    attempts: Option<u32>,
}

/// Operands: one of the forms, the step that it reads, whether it is negated, and whether `or` joins it, or `and`.
#[derive(Debug, Clone)]
struct Condition(Vec<(u8, u8, bool, bool)>);

const OF_INPUT: [&str; 5] = [
    "input.total > 0",
    "input.total <= 30",
    "has(input.note)",
    "has(input.lines[1])",
    "input.total != 0 or input.note == \"free\"",
];
const OF_ITEM: [&str; 4] = ["has(item.gift) and item.gift", "item.n != 1", "item.n < 35", "has(item.gift)"];
/// `#` is the step.
const OF_STEP: [&str; 9] = [
    "steps.#.failed",
    "steps.#.done",
    "steps.#.skipped",
    "steps.#.failed",
    "steps.#.output.risk == \"high\"",
    "has(steps.#.output.risk)",
    "steps.#.failed",
    "has(steps.#.output) and steps.#.output.score >= 5",
    "steps.#.output.score > input.total",
];

fn condition() -> impl Strategy<Value = Option<Condition>> {
    let operand = (any::<u8>(), any::<u8>(), prop::bool::weighted(0.4), any::<bool>());
    let operands = prop_oneof![3 => Just(1usize), 1 => 2usize..4];
    prop::option::weighted(0.45, operands.prop_flat_map(move |count| prop::collection::vec(operand, count)))
        .prop_map(|operands| operands.map(Condition))
}

fn inner_step() -> impl Strategy<Value = InnerStep> {
    let undo = prop::option::weighted(0.8, 0..UNDO_QUEUES.len());
    let window = prop_oneof![4 => Just(0u64), 1 => 1u64..60];
    (0..QUEUES.len(), undo, condition(), prop::bool::weighted(0.35), window, prop::option::of(1u32..3)).prop_map(
        |(queue, undo, when, optional, window_s, attempts)| InnerStep {
            queue,
            undo,
            when,
            optional,
            window_s,
            attempts,
        },
    )
}

pub(crate) fn choice() -> impl Strategy<Value = Choice> {
    let inner = prop_oneof![3 => Just(Vec::new()), 2 => prop::collection::vec(inner_step(), 1..4)];
    (condition(), inner, prop::option::weighted(0.3, any::<u8>()), prop::bool::weighted(0.35))
        .prop_map(|(when, inner, source, in_doubt)| Choice { when, inner, source, in_doubt, key: 0 })
}

impl Condition {
    /// It may read these steps, and perhaps its item.
    fn text(&self, steps: &[SagaStep], has_item: bool) -> String {
        let mut text = String::new();
        for (form, step, is_negated, is_or) in &self.0 {
            let (kind, form) = (form % 4, *form as usize / 4);
            let operand = match pick(steps, *step) {
                _ if kind == 0 && has_item => OF_ITEM[form % OF_ITEM.len()].to_owned(),
                // Only a worker or a signal gives an output.
                Some(step) if kind != 1 => {
                    let forms = if has_output(step) { OF_STEP.len() } else { 3 };
                    OF_STEP[form % forms].replace('#', &step.name)
                }
                Some(_) | None => OF_INPUT[form % OF_INPUT.len()].to_owned(),
            };
            if !text.is_empty() {
                text.push_str(if *is_or { " or " } else { " and " });
            }
            text.push_str(if *is_negated { "not " } else { "" });
            text.push_str(&operand);
        }
        text
    }
}

fn pick(steps: &[SagaStep], pick: u8) -> Option<&SagaStep> {
    steps.get(pick as usize % steps.len().max(1))
}

fn has_output(step: &SagaStep) -> bool {
    step.signal || !step.queue.is_empty()
}

/// Gives each step of a legal definition its choice. It stays legal.
pub(crate) fn choose(definition: &mut SagaDefinition, choices: &[Choice]) {
    let graph = model_of(definition);
    let mut eaches = 0;
    for (step, choice) in definition.steps.iter_mut().zip(choices) {
        if step.queue.is_empty() || step.pivot {
            continue;
        }
        if !choice.inner.is_empty() && eaches < 4 {
            eaches += 1;
            let SagaStep { name, after, status, .. } = std::mem::take(step);
            *step = SagaStep { name, after, status, each: "input.lines".into(), ..SagaStep::default() };
        } else if choice.in_doubt {
            (step.optional, step.retry) = (true, Some(attempts(1)));
        }
    }
    let outer = std::mem::take(&mut definition.steps);
    for (mut step, choice) in outer.iter().cloned().zip(choices) {
        let before = graph.before(&step.name);
        let mut readable: Vec<SagaStep> = outer.iter().filter(|step| before.contains(&step.name)).cloned().collect();
        let source = choice.source.and_then(|source| pick(&readable, source)).filter(|step| has_output(step));
        let source = source.map_or("input".into(), |step| format!("steps.{}.output", step.name));
        step.when = choice.when.as_ref().map(|when| when.text(&readable, false)).unwrap_or_default();
        if step.wait_ms > 0 {
            (step.wait_ms, step.wait_until) = (0, format!("{source}.at"));
        }
        // A note may be null, and so may a score.
        let key = match choice.key {
            0 => String::new(),
            _ if source != "input" => format!("{source}.score"),
            1 => "input.note".into(),
            _ => "input.total".into(),
        };
        if !step.queue.is_empty() {
            step.key = key.clone();
        }
        if step.each.is_empty() {
            definition.steps.push(step);
            continue;
        }
        step.each = format!("{source}.lines");
        definition.steps.push(step.clone());
        let can_be_undone = graph.place(&step.name) == Where::BeforePivot;
        for (inner, letter) in choice.inner.iter().zip('a'..) {
            let inner = SagaStep {
                name: format!("{}{letter}", step.name),
                parent: step.name.clone(),
                queue: QUEUES[inner.queue].into(),
                undo: inner.undo.filter(|_| can_be_undone).map_or("", |undo| UNDO_QUEUES[undo]).into(),
                when: inner.when.as_ref().map(|when| when.text(&readable, true)).unwrap_or_default(),
                key: if choice.key > 3 { "item.store".into() } else { key.clone() },
                optional: inner.optional,
                window_ms: inner.window_s * 1_000,
                retry: inner.attempts.map(attempts),
                ..SagaStep::default()
            };
            // Twice, so that the steps of the item are read more often than others.
            readable.extend([inner.clone(), inner.clone()]);
            definition.steps.push(inner);
        }
    }
}

fn attempts(count: u32) -> RetryPolicy {
    RetryPolicy { max_attempts: Some(count), ..RetryPolicy::default() }
}

/// A list of lines. Some are equal but for their number, and some have spaces that must travel.
pub(crate) fn lines(count: usize) -> String {
    let line = |n: usize| match (n % 3, n / 16) {
        (0, store) => format!(r#"{{"n":{n},"store":{store}}}"#),
        (1, store) => format!(r#"{{ "n": {n}, "store": {store}, "gift": true }}"#),
        (_, store) => format!(r#"{{"n":{n},"store":{store},"gift":false}}"#),
    };
    format!("[{}]", (0..count).map(line).collect::<Vec<_>>().join(", "))
}

/// The input of a saga.
pub(crate) fn input() -> impl Strategy<Value = String> {
    let total = prop_oneof![14 => Just("30"), 5 => Just("0"), 1 => Just("\"30\"")];
    let lines = prop_oneof![
        2 => Just(lines(0)),
        30 => (1usize..4).prop_map(lines),
        4 => (33usize..40).prop_map(lines),
        1 => Just(r#"[{"n":0}, {"gift":"yes"}]"#.to_owned()),
        1 => Just("7".to_owned()),
    ];
    let at = prop_oneof![
        12 => Just("2026-01-01T00:01:30Z"),
        4 => Just("2025-01-01T00:00:00Z"),
        1 => Just("2028-01-01T00:00:00Z"),
    ];
    let note = prop_oneof![4 => Just("\"free\""), 1 => Just("null")];
    (total, lines, at, note).prop_map(|(total, lines, at, note)| {
        format!(r#"{{"total":{total},"lines":{lines},"at":"{at}","note":{note}}}"#)
    })
}

/// How many outputs there are.
pub(crate) const OUTPUTS: u8 = 10;

/// The output of a step.
pub(crate) fn output(pick: u8) -> Bytes {
    let sound = |risk: &str, score: u8, count: usize| {
        format!(r#"{{"risk":"{risk}","score":{score},"lines":{},"at":"2026-01-01T00:02:00Z"}}"#, lines(count)).into()
    };
    match pick {
        0 => Bytes::new(),
        1..=4 => sound("high", 40, 2),
        5..=6 => sound("low", 1, 1),
        7 => sound("low", 5, 0),
        8 => r#"{"risk":3,"score":null,"lines":[{"gift":1}],"at":"soon"}"#.into(),
        _ => "not JSON".into(),
    }
}
