//! Small random definitions, and the edits that their authors make to them.

use ticketrail_core::command::{RetryPolicy, SagaAfter, SagaDefinition, SagaReview, SagaStep, StepKind};

use crate::dice::Dice;
use crate::sagas::definition::{QUEUES, UNDO_QUEUES};
use crate::sagas::histories::definition;
use crate::sagas::model::Where;

/// The input of every saga.
pub(crate) const INPUT: &str = r#"{"yes": true, "no": false, "none": [], "one": [{"index": 0, "gift": true}],
    "two": [{"index": 0, "gift": false}, {"index": 1, "gift": true}]}"#;

const NAMES: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
const LISTS: [&str; 5] = ["input.two", "input.two", "input.two", "input.one", "input.none"];
/// The search for a state grows with each step.
const MOST_STEPS: usize = 7;

/// A legal definition of two to four outer steps.
pub(crate) fn draw(dice: &mut Dice) -> SagaDefinition {
    let empty = definition(Vec::new());
    let review = empty.review.clone().map(|review| SagaReview { after_ms: Some(40_000), ..review });
    legal(dice, &SagaDefinition { review, ..empty }, |dice, definition| {
        for _ in 0..2 + dice.below(3) {
            add(dice, definition, definition.steps.len());
        }
        if !dice.one_in(4) {
            move_pivot(dice, definition);
        }
    })
}

/// The next version, after one to three edits.
pub(crate) fn edit(dice: &mut Dice, definition: &SagaDefinition) -> SagaDefinition {
    let mut edited = definition.clone();
    while edited == *definition {
        for _ in 0..1 + dice.below(3) {
            edited = legal(dice, &edited, edit_once);
        }
    }
    edited
}

/// Tries a change until it gives a legal definition.
pub(crate) fn legal(
    dice: &mut Dice,
    from: &SagaDefinition,
    change: fn(&mut Dice, &mut SagaDefinition),
) -> SagaDefinition {
    loop {
        let mut changed = from.clone();
        change(dice, &mut changed);
        if changed.steps.len() <= MOST_STEPS && changed.check().is_ok() {
            return changed;
        }
    }
}

fn edit_once(dice: &mut Dice, definition: &mut SagaDefinition) {
    let at = dice.below(definition.steps.len());
    let (unused, old) = (unused_name(dice, definition), definition.steps[at].clone());
    let (when, after) = (condition(dice, &definition.steps[..at], &old.parent), after(dice, &definition.steps[..at]));
    let step = &mut definition.steps[at];
    match dice.below(25) {
        0..=2 => {
            let at = at + dice.below(2);
            add(dice, definition, at);
        }
        3 => definition.steps.retain(|step| step.name != old.name && step.parent != old.name),
        4 => step.name = unused,
        5 => step.after = after,
        6 => {
            let other = dice.below(definition.steps.len());
            definition.steps.swap(at, other);
        }
        7..=9 => rewrite(definition),
        10 => move_pivot(dice, definition),
        11..=13 => step.undo = dice.pick(&UNDO_QUEUES).into(),
        14 => step.undo.clear(),
        15 | 16 if step.kind() == StepKind::Queue => step.queue = dice.pick(&QUEUES).into(),
        15 | 16 if step.kind() == StepKind::Each => step.each = dice.pick(&LISTS).into(),
        17 => step.optional = !step.optional,
        18 | 19 => step.when = if dice.one_in(3) { String::new() } else { when },
        20 => step.window_ms = dice.pick(&[0, 10_000, 50_000]),
        21..=23 => add_forgotten_undos(dice, definition),
        _ => {
            *step = SagaStep { name: old.name, parent: old.parent, after: old.after, pivot: old.pivot, ..single(dice) }
        }
    }
}

/// Writes the last outer step first. The graph stays, but each step has another number.
fn rewrite(definition: &mut SagaDefinition) {
    let graph = crate::sagas::model_of(definition);
    for step in definition.steps.iter_mut().filter(|step| step.parent.is_empty()) {
        step.after = Some(SagaAfter { steps: graph.comes_after(&step.name).into_iter().collect() });
    }
    let last = definition.steps.iter().rposition(|step| step.parent.is_empty()).unwrap_or_default();
    definition.steps.rotate_left(last);
}

/// Gives an undo to each step that can have one and has none.
fn add_forgotten_undos(dice: &mut Dice, definition: &mut SagaDefinition) {
    let graph = crate::sagas::model_of(definition);
    for step in definition.steps.iter_mut().filter(|step| step.kind() == StepKind::Queue && step.undo.is_empty()) {
        if graph.place(&step.name) == Where::BeforePivot {
            step.undo = dice.pick(&UNDO_QUEUES).into();
        }
    }
}

/// Makes another step the pivot, or none. Nothing is undone from there on.
fn move_pivot(dice: &mut Dice, definition: &mut SagaDefinition) {
    let pivot = dice.below(definition.steps.len() + 1);
    for (at, step) in definition.steps.iter_mut().enumerate() {
        step.pivot = at == pivot;
        step.optional &= at != pivot;
    }
    let graph = crate::sagas::model_of(definition);
    for step in definition.steps.iter_mut().filter(|step| graph.place(&step.name) != Where::BeforePivot) {
        step.undo.clear();
    }
}

/// Adds a step, or a list with its inner steps. Within a list, it adds an inner step.
fn add(dice: &mut Dice, definition: &mut SagaDefinition, at: usize) {
    let parent = definition.steps.get(at).map(|step| step.parent.clone()).unwrap_or_default();
    if !parent.is_empty() {
        return insert(dice, definition, at, &parent, worker);
    }
    if !dice.one_in(6) || definition.steps.iter().any(|step| step.kind() == StepKind::Each) {
        return insert(dice, definition, at, "", single);
    }
    insert(dice, definition, at, "", |dice| SagaStep { each: dice.pick(&LISTS).into(), ..SagaStep::default() });
    let list = definition.steps[at].name.clone();
    for nth in 1..2 + dice.below(2) {
        insert(dice, definition, at + nth, &list, worker);
    }
}

fn insert(dice: &mut Dice, definition: &mut SagaDefinition, at: usize, parent: &str, kind: fn(&mut Dice) -> SagaStep) {
    let mut step = SagaStep { name: unused_name(dice, definition), parent: parent.into(), ..kind(dice) };
    if dice.one_in(4) {
        step.when = condition(dice, &definition.steps[..at], parent);
    }
    if parent.is_empty() && dice.one_in(4) {
        step.after = after(dice, &definition.steps[..at]);
    }
    definition.steps.insert(at, step);
}

pub(crate) fn unused_name(dice: &mut Dice, definition: &SagaDefinition) -> String {
    let unused = NAMES.into_iter().filter(|name| definition.steps.iter().all(|step| step.name != *name));
    dice.pick(&unused.collect::<Vec<_>>()).into()
}

fn single(dice: &mut Dice) -> SagaStep {
    let status = dice.pick(&["", "PAID", "PACKED"]).into();
    match dice.below(10) {
        0 => SagaStep { status, signal: true, optional: dice.one_in(4), ..SagaStep::default() },
        1 => SagaStep { status, wait_ms: 15_000, ..SagaStep::default() },
        2 => SagaStep { status, ..SagaStep::default() },
        _ => SagaStep { status, ..worker(dice) },
    }
}

fn worker(dice: &mut Dice) -> SagaStep {
    SagaStep {
        queue: dice.pick(&QUEUES).into(),
        undo: if dice.one_in(2) { dice.pick(&UNDO_QUEUES).into() } else { String::new() },
        optional: dice.one_in(4),
        window_ms: dice.pick(&[0, 0, 20_000]),
        retry: dice.one_in(2).then(|| RetryPolicy { max_attempts: Some(2), ..RetryPolicy::default() }),
        ..SagaStep::default()
    }
}

fn after(dice: &mut Dice, above: &[SagaStep]) -> Option<SagaAfter> {
    let steps = above.iter().filter(|step| step.parent.is_empty() && dice.one_in(3));
    Some(SagaAfter { steps: steps.map(|step| step.name.clone()).collect() })
}

/// It reads the input, the item, or one of the steps above.
fn condition(dice: &mut Dice, above: &[SagaStep], parent: &str) -> String {
    let step = above.get(dice.below(above.len().max(1))).map_or("a", |step| &step.name);
    match dice.below(8) {
        0 | 1 if !parent.is_empty() => "item.gift".into(),
        0 => "input.yes".into(),
        1 | 2 => "input.no".into(),
        3 | 4 => format!("steps.{step}.failed"),
        _ => format!("steps.{step}.output.ok"),
    }
}
