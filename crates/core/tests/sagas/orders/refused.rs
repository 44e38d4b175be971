//! What a definition with conditions, items or times is refused for.

use ticketrail_core::Rejection;

use super::*;

/// A definition is refused alike when a client sends it and when it is applied. The field is named as a file has it.
#[track_caller]
fn is_refused_at(field: &str, steps: Vec<SagaStep>) {
    let definition = definition(steps);
    let checked = definition.check();
    let Err(Rejection::Invalid(invalid)) = &checked else { panic!("expected a refusal, but got {checked:?}") };
    assert_eq!(invalid.field, field, "{invalid:?}");
    assert!(invalid.reason.starts_with("expected ") && invalid.reason.contains(", but "), "{invalid:?}");
    assert!(defined(definition).is_err_and(|refusal| refusal.contains(field)), "it is stored");
}

fn lines(inner: SagaStep) -> Vec<SagaStep> {
    each("lines", "input.lines", vec![reserve(), inner])
}

fn wrap() -> SagaStep {
    step("wrap", "gift.wrap", "")
}

#[test]
fn a_condition_that_does_not_parse_is_refused() {
    let long = format!("input.{} > 0", "a".repeat(247));
    for condition in ["input.total >", "input.total = 0", "(true", "has(1)", "input.a and", "total > 0", &long] {
        is_refused_at("steps[1].when", vec![reserve(), when(condition, pay())]);
    }
    assert_eq!(definition(vec![when(&long.replacen('a', "", 1), pay())]).check(), Ok(()));
}

#[test]
fn a_condition_reads_only_what_comes_before_its_step() {
    for unknown in ["steps.nobody.done", "steps.pay.done", "steps.confirm.done", "steps.reserve.state", "item.gift"] {
        is_refused_at("steps[1].when", vec![reserve(), when(unknown, pay()), pivot()]);
    }
    let beside = SagaStep { after: after(&[]), ..when("steps.reserve.done", pay()) };
    is_refused_at("steps[1].when", vec![reserve(), beside]);
    // An inner step is visible only within its item, to the steps after it.
    is_refused_at("steps[1].when", [lines(wrap()), vec![when("steps.wrap.done", pay())]].concat());
    is_refused_at("steps[0].steps[1].when", lines(when("steps.wrap.done", wrap())));
    is_refused_at("steps[0].steps[1].when", lines(when("steps.lines.done", wrap())));
    let other = each("parcels", "input.parcels", vec![when("steps.reserve.done", pay())]);
    is_refused_at("steps[1].steps[0].when", [lines(wrap()), other].concat());
    assert_eq!(definition(lines(when("steps.reserve.done and item.gift", wrap()))).check(), Ok(()));
}

#[test]
fn a_list_and_a_time_are_paths_into_the_input_or_an_earlier_output() {
    for path in ["lines", "item.parts", "input.a or input.b", "steps.pay.done", "steps.confirm.output"] {
        is_refused_at("steps[1].each", [vec![pay()], each("lines", path, vec![reserve()]), vec![pivot()]].concat());
        let slot = SagaStep { wait_until: path.into(), ..step("slot", "", "") };
        is_refused_at("steps[1].wait_until", vec![pay(), slot, pivot()]);
    }
    for busy in [pay(), signal("approve"), SagaStep { wait_ms: 1_000, ..step("slot", "", "") }] {
        is_refused_at("steps[0].wait_until", vec![SagaStep { wait_until: "input.slot".into(), ..busy }]);
    }
}

#[test]
fn an_each_has_steps_and_no_work_of_its_own() {
    is_refused_at("steps[0].steps", each("lines", "input.lines", vec![]));
    let plain = lines(wrap()).remove(0);
    for (field, odd) in [
        ("each", SagaStep { queue: "stock.all".into(), ..plain.clone() }),
        ("undo", SagaStep { undo: "stock.none".into(), ..plain.clone() }),
        ("each", SagaStep { signal: true, ..plain.clone() }),
        ("pivot", SagaStep { pivot: true, ..plain.clone() }),
        ("optional", SagaStep { optional: true, ..plain.clone() }),
        ("window", SagaStep { window_ms: 1_000, ..plain.clone() }),
    ] {
        is_refused_at(&format!("steps[0].{field}"), [vec![odd], lines(wrap()).split_off(1)].concat());
    }
}

#[test]
fn inner_steps_are_a_chain_of_queue_steps() {
    for (field, odd) in [
        ("queue", step("wrap", "", "")),
        ("after", SagaStep { after: after(&[]), ..wrap() }),
        ("pivot", SagaStep { pivot: true, ..wrap() }),
        ("status", SagaStep { status: "WRAPPED".into(), ..wrap() }),
        ("publish", SagaStep { publish: "order-events".into(), ..wrap() }),
        ("each", SagaStep { each: "item.parts".into(), ..wrap() }),
        ("name", SagaStep { name: "lines".into(), ..wrap() }),
        ("window", SagaStep { window_ms: 16 * 60_000, ..wrap() }),
    ] {
        is_refused_at(&format!("steps[0].steps[1].{field}"), lines(odd));
    }
    is_refused_at("steps[1].after", [lines(wrap()), vec![SagaStep { after: after(&["wrap"]), ..pay() }]].concat());
    is_refused_at("steps[1].steps[0].undo", [vec![pivot()], lines(wrap())].concat());
}

#[test]
fn a_definition_has_at_most_four_lists_and_thirty_two_steps() {
    let numbered = |number: usize| step(&format!("s{number}"), "work", "");
    let lists =
        |count: usize| (0..count).flat_map(|n| each(&format!("l{n}"), "input.lines", vec![numbered(n)])).collect();
    assert_eq!(definition(lists(4)).check(), Ok(()));
    is_refused_at("steps[4].each", lists(5));
    let inner = |count: usize| each("lines", "input.lines", (0..count).map(numbered).collect());
    assert_eq!(definition(inner(31)).check(), Ok(()));
    is_refused_at("steps", inner(32));
}
