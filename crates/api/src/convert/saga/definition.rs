//! Definitions of sagas.

use ticketrail_core::command::{SagaAfter, SagaDefinition, SagaEnd, SagaEvents, SagaReview, SagaStep};
use ticketrail_core::query::SagaDefinitionInfo;
use ticketrail_core::reply::Invalid;
use ticketrail_core::{Rejection, limits};
use ticketrail_proto::v1;

use crate::convert::field::{self, duration_of_ms, timestamp_of_ms};
use crate::convert::message;
use crate::status::{FieldError, Refusal};

/// The field of a request that holds the definition.
const FIELD: &str = "definition";

/// A definition that `apply` would take, if there is room for it.
pub(crate) fn definition(wire: Option<v1::SagaDefinition>) -> Result<SagaDefinition, Refusal> {
    let Some(wire) = wire else {
        return Err(FieldError::new(FIELD, "expected a definition, but there is none").into());
    };
    let v1::SagaDefinition { name, steps, deadline, cancelled, review, retention, events, search, id_retention } = wire;
    let Some(deadline) = deadline else {
        let reason = "expected how long a saga may take, but there is no deadline; add one, such as 15m";
        return Err(FieldError::new(format!("{FIELD}.deadline"), reason).into());
    };
    let definition = SagaDefinition {
        name,
        steps: flat(steps)?,
        deadline_ms: time(&format!("{FIELD}.deadline"), &deadline)?,
        cancelled: cancelled.map(|v1::SagaEnd { status, publish }| SagaEnd { status, publish }),
        review: review.map(self::review).transpose()?,
        retention_ms: retention.map(|wire| time(&format!("{FIELD}.retention"), &wire)).transpose()?,
        id_retention_ms: id_retention
            .map(|wire| {
                field::duration_ms(
                    &format!("{FIELD}.id_retention"),
                    &wire,
                    limits::SAGA_TIME_MIN_MS,
                    limits::SAGA_ID_RETENTION_MS,
                )
            })
            .transpose()?,
        events: events.map(|v1::SagaEvents { queue, start, cancel }| SagaEvents { queue, start, cancel }),
        search,
    };
    definition.check().map_err(refusal)?;
    Ok(definition)
}

/// What is wrong with a definition, with the field as this API names it.
fn refusal(rejection: Rejection) -> Refusal {
    let Rejection::Invalid(Invalid { field, reason }) = &rejection else { return Refusal::from(&rejection) };
    let field = if field == FIELD { field.clone() } else { format!("{FIELD}.{field}") };
    FieldError::new(field, reason).into()
}

fn time(field: &str, wire: &prost_types::Duration) -> Result<u64, FieldError> {
    field::duration_ms(field, wire, limits::SAGA_TIME_MIN_MS, limits::SAGA_TIME_MAX_MS)
}

/// The steps as `core` has them: inner steps stand straight after their outer step.
fn flat(steps: Vec<v1::SagaStep>) -> Result<Vec<SagaStep>, FieldError> {
    // Each inner step gets a copy of a name, so a long list is refused before that.
    let (count, most) = (steps.iter().map(|step| 1 + step.steps.len()).sum::<usize>(), limits::SAGA_STEPS);
    if count > most {
        let reason = format!("expected 1 to {most} steps, inner ones included, but got {count}");
        return Err(FieldError::new(format!("{FIELD}.steps"), reason));
    }
    let mut flat = Vec::new();
    for (number, mut outer) in steps.into_iter().enumerate() {
        let (at, inner) = (format!("{FIELD}.steps[{number}]"), std::mem::take(&mut outer.steps));
        if !inner.is_empty() && outer.each.is_empty() {
            let reason = "expected the path of a list, since the step has inner steps, but there is none; add one, such as \
                          input.lines";
            return Err(FieldError::new(format!("{at}.each"), reason));
        }
        // Without a name, its inner steps would pass for outer ones.
        let parent = field::queue_name(&format!("{at}.name"), outer.name.clone())?;
        flat.push(step(&at, String::new(), outer)?);
        for (number, inner) in inner.into_iter().enumerate() {
            flat.push(step(&format!("{at}.steps[{number}]"), parent.clone(), inner)?);
        }
    }
    Ok(flat)
}

/// A step without inner ones. Names, texts and the order of the steps are checked with the whole definition.
fn step(at: &str, parent: String, wire: v1::SagaStep) -> Result<SagaStep, FieldError> {
    let v1::SagaStep {
        name,
        after,
        queue,
        undo,
        signal,
        pivot,
        status,
        publish,
        window,
        wait,
        optional,
        retry,
        when,
        each,
        steps,
        wait_until,
        done_on,
        fail_on,
        key,
    } = wire;
    if !steps.is_empty() {
        let reason =
            "expected steps that are nested only once, but this inner step has steps of its own; flatten the list";
        return Err(FieldError::new(format!("{at}.steps"), reason));
    }
    let wait_ms = match wait {
        Some(wait) => field::duration_ms(&format!("{at}.wait"), &wait, 1, limits::SAGA_TIME_MAX_MS)?,
        None => 0,
    };
    Ok(SagaStep {
        name,
        after: after.map(|v1::SagaAfter { steps }| SagaAfter { steps }),
        queue,
        undo,
        signal,
        pivot,
        status,
        publish,
        window_ms: window.map_or(Ok(0), |window| time(&format!("{at}.window"), &window))?,
        wait_ms,
        optional,
        retry: retry.map(|retry| message::retry(&format!("{at}.retry"), &retry)).transpose()?,
        when,
        each,
        parent,
        wait_until,
        done_on,
        fail_on,
        key,
    })
}

fn review(wire: v1::SagaReview) -> Result<SagaReview, FieldError> {
    let v1::SagaReview { status, owner, queue, after } = wire;
    let after_ms = after.map(|after| time(&format!("{FIELD}.review.after"), &after)).transpose()?;
    Ok(SagaReview { status, owner, queue, after_ms })
}

/// A stored definition in protobuf.
pub(crate) fn definition_info(info: SagaDefinitionInfo) -> v1::SagaDefinitionInfo {
    let SagaDefinitionInfo {
        namespace: _,
        definition,
        version,
        created_at,
        unfinished,
        stuck,
        completed,
        compensated,
        failing,
    } = info;
    v1::SagaDefinitionInfo {
        queues_without_worker: Vec::new(),
        definition: Some(definition_to_wire(definition)),
        version,
        created_at: Some(timestamp_of_ms(created_at.0)),
        unfinished,
        stuck,
        completed,
        compensated,
        failing,
        statuses: Vec::new(),
        counted_at: None,
    }
}

fn definition_to_wire(definition: SagaDefinition) -> v1::SagaDefinition {
    let SagaDefinition { name, steps, deadline_ms, cancelled, review, retention_ms, events, search, id_retention_ms } =
        definition;
    let review = review.map(|SagaReview { status, owner, queue, after_ms }| v1::SagaReview {
        status,
        owner,
        queue,
        after: after_ms.map(duration_of_ms),
    });
    v1::SagaDefinition {
        name,
        steps: nested(steps),
        deadline: Some(duration_of_ms(deadline_ms)),
        cancelled: cancelled.map(|SagaEnd { status, publish }| v1::SagaEnd { status, publish }),
        review,
        retention: retention_ms.map(duration_of_ms),
        id_retention: id_retention_ms.map(duration_of_ms),
        search,
        events: events.map(|SagaEvents { queue, start, cancel }| v1::SagaEvents { queue, start, cancel }),
    }
}

/// The steps as their author has written them.
fn nested(steps: Vec<SagaStep>) -> Vec<v1::SagaStep> {
    let mut nested: Vec<v1::SagaStep> = Vec::new();
    for step in steps {
        match nested.last_mut().filter(|_| !step.parent.is_empty()) {
            Some(outer) => outer.steps.push(step_to_wire(step)),
            None => nested.push(step_to_wire(step)),
        }
    }
    nested
}

fn step_to_wire(step: SagaStep) -> v1::SagaStep {
    let SagaStep {
        name,
        after,
        queue,
        undo,
        signal,
        pivot,
        status,
        publish,
        window_ms,
        wait_ms,
        optional,
        retry,
        when,
        each,
        parent: _,
        wait_until,
        done_on,
        fail_on,
        key,
    } = step;
    let time = |ms: u64| (ms > 0).then(|| duration_of_ms(ms));
    v1::SagaStep {
        name,
        after: after.map(|SagaAfter { steps }| v1::SagaAfter { steps }),
        queue,
        undo,
        signal,
        pivot,
        status,
        publish,
        window: time(window_ms),
        wait: time(wait_ms),
        optional,
        retry: retry.map(message::retry_to_wire),
        when,
        each,
        steps: Vec::new(),
        wait_until,
        done_on,
        fail_on,
        key,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(seconds: i64) -> Option<prost_types::Duration> {
        Some(prost_types::Duration { seconds, nanos: 0 })
    }

    fn after(steps: &[&str]) -> Option<v1::SagaAfter> {
        Some(v1::SagaAfter { steps: steps.iter().map(|&step| step.to_owned()).collect() })
    }

    /// An order of four steps: one of each kind.
    fn order() -> v1::SagaDefinition {
        let step = |name: &str| v1::SagaStep { name: name.to_owned(), ..Default::default() };
        v1::SagaDefinition {
            name: "order".into(),
            steps: vec![
                v1::SagaStep {
                    queue: "payment".into(),
                    undo: "payment.void".into(),
                    status: "PAID".into(),
                    window: seconds(60),
                    retry: Some(v1::RetryPolicy { max_attempts: Some(3), ..Default::default() }),
                    ..step("pay")
                },
                v1::SagaStep { signal: true, optional: true, after: after(&[]), ..step("accept") },
                v1::SagaStep { pivot: true, after: after(&["pay", "accept"]), ..step("confirm") },
                v1::SagaStep { wait: seconds(10), ..step("rest") },
            ],
            deadline: seconds(900),
            cancelled: Some(v1::SagaEnd { status: "CANCELLED".into(), publish: String::new() }),
            review: Some(v1::SagaReview {
                status: "NEEDS_REVIEW".into(),
                owner: "orders-team".into(),
                queue: "orders.review".into(),
                after: seconds(3_600),
            }),
            retention: seconds(86_400),
            id_retention: seconds(400 * 86_400),
            search: vec!["input.customer".into()],
            events: None,
        }
    }

    #[test]
    fn a_definition_reads_back_as_it_was_written() {
        let stored = definition(Some(order())).unwrap();
        assert_eq!((stored.deadline_ms, stored.retention_ms), (900_000, Some(86_400_000)));
        assert_eq!((stored.steps[0].window_ms, stored.steps[3].wait_ms), (60_000, 10_000));
        assert_eq!(definition_to_wire(stored), order());
    }

    /// An order with a list, a condition, a signal that events end, and a pause until a time.
    fn basket() -> v1::SagaDefinition {
        let step = |name: &str| v1::SagaStep { name: name.to_owned(), ..Default::default() };
        let reserve = v1::SagaStep { queue: "stock".into(), undo: "stock.release".into(), ..step("reserve") };
        let wrap = v1::SagaStep { queue: "gift".into(), when: "has(item.gift)".into(), ..step("wrap") };
        let steps = vec![
            v1::SagaStep { each: "input.lines".into(), steps: vec![reserve, wrap], ..step("lines") },
            v1::SagaStep { signal: true, done_on: "Approved".into(), fail_on: "Declined".into(), ..step("approve") },
            v1::SagaStep { wait_until: "input.ship_at".into(), ..step("rest") },
        ];
        let events = v1::SagaEvents { queue: "events".into(), start: "Placed".into(), cancel: "Cancelled".into() };
        v1::SagaDefinition { steps, events: Some(events), ..order() }
    }

    #[test]
    fn inner_steps_are_stored_flat_and_read_back_nested() {
        let stored = definition(Some(basket())).unwrap();
        let steps: Vec<_> = stored.steps.iter().map(|step| (step.name.as_str(), step.parent.as_str())).collect();
        assert_eq!(steps, [("lines", ""), ("reserve", "lines"), ("wrap", "lines"), ("approve", ""), ("rest", "")]);
        assert_eq!(definition_to_wire(stored), basket());
    }

    #[test]
    fn what_is_wrong_with_inner_steps_is_named_as_it_was_written() {
        let refused = |change: fn(&mut v1::SagaStep), field: &str, says: &str| {
            let mut wire = basket();
            change(&mut wire.steps[0]);
            let refusal = definition(Some(wire)).unwrap_err();
            assert_eq!(refusal.metadata["field"], format!("definition.{field}"));
            assert!(refusal.message.contains(says), "{field}: {}", refusal.message);
        };
        refused(|lines| lines.each.clear(), "steps[0].each", "path of a list");
        refused(|lines| lines.name.clear(), "steps[0].name", "1 to 200 bytes");
        refused(|lines| lines.steps.clear(), "steps[0].steps", "there are none");
        refused(|lines| lines.steps = vec![Default::default(); 30], "steps", "but got 33");
        refused(|lines| lines.steps[1].steps = vec![Default::default()], "steps[0].steps[1].steps", "nested only once");
        refused(|lines| lines.steps[1].window = seconds(0), "steps[0].steps[1].window", "0 s");
        refused(|lines| lines.steps[1].when = "has(steps.rest.output)".into(), "steps[0].steps[1].when", "rest");
    }

    #[test]
    fn what_is_wrong_with_a_definition_is_named() {
        let mut rows: Vec<(v1::SagaDefinition, &str, &str)> = Vec::new();
        let mut row = |change: fn(&mut v1::SagaDefinition), field, says| {
            let mut wire = order();
            change(&mut wire);
            rows.push((wire, field, says));
        };
        row(|order| order.deadline = None, "definition.deadline", "no deadline");
        row(|order| order.deadline = seconds(0), "definition.deadline", "0 s");
        row(|order| order.name = "a b".into(), "definition.name", "' '");
        row(|order| order.steps.clear(), "definition.steps", "1 to 32");
        row(|order| order.steps[0].window = seconds(0), "definition.steps[0].window", "0 s");
        row(|order| order.steps[0].window = seconds(901), "definition.steps[0].window", "901000");
        row(|order| order.steps[3].wait = seconds(0), "definition.steps[3].wait", "0 s");
        row(|order| order.steps[1].name = "pay".into(), "definition.steps[1].name", "rename");
        row(|order| order.steps[0].after = after(&["rest"]), "definition.steps[0].after", "wait for each other");
        row(
            |order| order.steps[2].after = after(&["pay", "accept", "pay"]),
            "definition.steps[2].after",
            "each step once",
        );
        row(|order| order.steps[0].queue = "q".repeat(197), "definition.steps[0].queue", "at most 196 bytes");
        row(|order| order.steps[1].undo = "x".into(), "definition.steps[1].undo", "beside a queue");
        row(|order| order.review.as_mut().unwrap().after = seconds(0), "definition.review.after", "0 s");
        row(|order| order.id_retention = seconds(401 * 86_400), "definition.id_retention", "400 d");
        row(|order| order.retention = seconds(367 * 86_400), "definition.retention", "366 d");
        let many = |order: &mut v1::SagaDefinition| {
            order.steps[0].retry = Some(v1::RetryPolicy { max_attempts: Some(101), ..Default::default() });
        };
        row(many, "definition.steps[0].retry.max_attempts", "101");
        for (wire, field, says) in rows {
            let refusal = definition(Some(wire)).unwrap_err();
            assert_eq!(refusal.metadata["field"], field);
            assert!(refusal.message.contains(says), "{field}: {}", refusal.message);
        }
        assert_eq!(definition(None).unwrap_err().metadata["field"], "definition");
    }
}
