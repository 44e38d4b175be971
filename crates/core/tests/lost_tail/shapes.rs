//! The definitions that an order can have. In each, the step `ship` sends the goods, and a step with an undo costs the customer.

use ticketrail_core::command::{RetryPolicy, SagaAfter, SagaDefinition, SagaReview, SagaStep};

use super::cluster::NEWS;
use crate::dice::Dice;

pub(super) const SHIP: &str = "ship";
/// The step that waits for the store's signal.
pub(super) const ACCEPT: &str = "accept";
/// An optional step whose end decides how an order is paid.
pub(super) const QUOTE: &str = "quote";
/// A step whose output decides that.
pub(super) const RATE: &str = "rate";
/// An optional step that costs the customer.
pub(super) const INSURE: &str = "insure";
/// Steps that are declined half of the time, so that two clusters often differ.
pub(super) const FICKLE: [&str; 3] = [QUOTE, "gift", "engrave"];
/// Two ways to pay, of which an order needs one.
pub(super) const PAYMENTS: [&str; 2] = ["card", "invoice"];
pub(super) const INPUT: &str = r#"{"lines":["soup","tea"]}"#;
const ITEMS: u32 = 2;
pub(super) const DEADLINE_MS: u64 = 60_000;
pub(super) const WINDOW_MS: u64 = 10_000;

/// Draws the steps before the pivot, and those from the pivot on.
pub(super) fn draw(dice: &mut Dice) -> SagaDefinition {
    let optional = |step| SagaStep { optional: true, ..step };
    let pivot = |step| SagaStep { pivot: true, ..step };
    let inner = |step| SagaStep { parent: "lines".into(), ..step };
    let lines = SagaStep { each: "input.lines".into(), ..bare("lines") };
    let accept = SagaStep { signal: true, ..bare(ACCEPT) };
    let [card, invoice] = PAYMENTS.map(undoable);
    let before = match dice.below(13) {
        0 => vec![undoable("pay")],
        1 => vec![undoable("pay"), work("score"), undoable("reserve"), undoable("pack")],
        2 => vec![
            undoable("reserve"),
            undoable("pack"),
            after(&[], work("score")),
            undoable("pay"),
            after(&["pack", "pay"], bare("join")),
        ],
        3 => vec![undoable("pay"), lines, inner(undoable("reserve")), inner(undoable("pack"))],
        4 => vec![lines, inner(optional(undoable("wrap"))), inner(undoable("reserve")), undoable("pay")],
        5 => vec![undoable("reserve"), optional(undoable(INSURE)), undoable("pay")],
        6 => vec![optional(card), when("steps.card.failed", invoice)],
        7 => vec![undoable("pay"), SagaStep { wait_ms: 1_000, ..bare("rest") }, optional(work("score"))],
        8 => vec![optional(work(QUOTE)), when("steps.quote.done", card), when("not steps.quote.done", invoice)],
        9 => vec![
            work(RATE),
            when("has(steps.rate.output.risk)", card),
            when("not has(steps.rate.output.risk)", invoice),
        ],
        10 => vec![undoable("pay"), optional(work("gift")), when("steps.gift.done", work("engrave"))],
        11 => vec![optional(undoable(INSURE)), work("score")],
        _ => Vec::new(),
    };
    let rest = match dice.below(6) {
        0 | 1 => vec![pivot(work(SHIP)), work("tell")],
        2 => vec![accept, pivot(work(SHIP))],
        3 => vec![pivot(accept), work(SHIP)],
        4 => vec![pivot(bare("confirm")), work(SHIP)],
        _ => vec![work("tell")],
    };
    SagaDefinition {
        name: "order".into(),
        steps: [before, rest].concat(),
        deadline_ms: DEADLINE_MS,
        review: Some(SagaReview { after_ms: Some(2 * WINDOW_MS), ..SagaReview::default() }),
        ..SagaDefinition::default()
    }
}

/// Lets each outer step publish an event.
pub(super) fn announce(definition: &mut SagaDefinition) {
    definition.steps.iter_mut().filter(|step| step.parent.is_empty()).for_each(|step| step.publish = NEWS.into());
}

/// The names under which a step is delivered.
pub(super) fn names(step: &SagaStep) -> Vec<String> {
    if step.parent.is_empty() {
        vec![step.name.clone()]
    } else {
        (0..ITEMS).map(|item| format!("{}[{item}]", step.name)).collect()
    }
}

fn bare(name: &str) -> SagaStep {
    SagaStep { name: name.into(), ..SagaStep::default() }
}

fn work(name: &str) -> SagaStep {
    let retry = RetryPolicy { max_attempts: Some(2), backoff_base_ms: Some(100), backoff_cap_ms: Some(100) };
    // Attempts do not count from the pivot on.
    let retry = (![SHIP, "tell"].contains(&name)).then_some(retry);
    SagaStep { queue: name.into(), window_ms: WINDOW_MS, retry, ..bare(name) }
}

fn undoable(name: &str) -> SagaStep {
    SagaStep { undo: format!("{name}.undo"), ..work(name) }
}

fn when(condition: &str, step: SagaStep) -> SagaStep {
    SagaStep { when: condition.into(), ..step }
}

fn after(steps: &[&str], step: SagaStep) -> SagaStep {
    SagaStep { after: Some(SagaAfter { steps: steps.iter().map(|&name| name.into()).collect() }), ..step }
}
