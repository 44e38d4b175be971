//! Histories of sagas with conditions, steps in doubt and items. The model explains every entry of them too.

mod conditions;
mod doubt;
mod formats;
mod giving_up;
mod ids;
mod items;
mod judged;
mod marked;
mod messages;
mod migrations;
mod proof;
mod refused;
mod restores;
mod search;

use bytes::Bytes;
use ticketrail_core::command::{
    Ack, Command, Failure, PutSaga, Receive, Retry, SagaDefinition, SagaStep, SagaVerb, Settle, StartSaga, StepResult,
    UseFormat, Verdict,
};
use ticketrail_core::query::{Delivery, SagaInfo, SagaStepInfo};
use ticketrail_core::reply::{Answered, SagaOutcome};
use ticketrail_core::{Answer, Query};

use crate::sagas::histories::{Done, after, change, definition, step};
use crate::sagas::story::commit;
use crate::sagas::world::{World, key, queue};

fn when(condition: &str, step: SagaStep) -> SagaStep {
    SagaStep { when: condition.into(), ..step }
}

fn signal(name: &str) -> SagaStep {
    SagaStep { signal: true, ..step(name, "", "") }
}

fn pivot() -> SagaStep {
    SagaStep { pivot: true, status: "CONFIRMED".into(), ..step("confirm", "", "") }
}

/// An `each`, and behind it its steps.
fn each(name: &str, list: &str, inner: Vec<SagaStep>) -> Vec<SagaStep> {
    let inner = inner.into_iter().map(|step| SagaStep { parent: name.into(), ..step });
    [SagaStep { each: list.into(), ..step(name, "", "") }].into_iter().chain(inner).collect()
}

fn reserve() -> SagaStep {
    step("reserve", "stock.reserve", "stock.release")
}

fn pay() -> SagaStep {
    step("pay", "payment.hold", "payment.void")
}

fn courier() -> SagaStep {
    SagaStep { window_ms: 120_000, optional: true, ..step("courier", "courier.own", "courier.cancel") }
}

/// An order with lines, a review of risky ones, a payment unless it is free, and a partner for when no courier comes.
fn order() -> Vec<SagaStep> {
    let wrap = when("has(item.gift) and item.gift", step("wrap", "gift.wrap", ""));
    let mut steps = each("lines", "input.lines", vec![reserve(), wrap]);
    steps.extend([
        SagaStep { after: after(&[]), ..step("fraud", "fraud.check", "") },
        when(r#"steps.fraud.output.risk == "high""#, signal("approve")),
        when("input.total > 0", SagaStep { after: after(&["lines", "approve"]), ..pay() }),
        courier(),
        when("steps.courier.failed", step("partner", "courier.partner", "partner.cancel")),
        pivot(),
    ]);
    steps
}

/// An input for it.
const ORDER: &str = r#"{"total": 30, "lines": [{"sku": "milk"}, {"sku": "milk"}]}"#;

fn define(world: &mut World, definition: SagaDefinition) -> Done {
    let put = PutSaga { namespace: "shop".into(), definition: Some(definition) };
    world.play(Command::PutSaga(put))?.map(drop).map_err(|refusal| format!("{refusal:?}"))
}

/// A cluster in the newest format that knows this definition.
fn defined(definition: SagaDefinition) -> Result<World, String> {
    let mut world = World::in_format(UseFormat::newest())?;
    define(&mut world, definition)?;
    Ok(world)
}

fn start(world: &mut World, input: &str) -> Result<SagaOutcome, String> {
    change(world, SagaVerb::Start(StartSaga { input: input.to_owned().into(), ..StartSaga::default() }))
}

/// A cluster in which a saga of these steps has started.
fn started(steps: Vec<SagaStep>, input: &str) -> Result<World, String> {
    let mut world = defined(definition(steps))?;
    let outcome = start(&mut world, input)?;
    assert!(matches!(outcome, SagaOutcome::Started(_)), "{outcome:?}");
    Ok(world)
}

/// The order, up to the step of the courier.
fn paid_order() -> Result<World, String> {
    let mut world = started(order(), ORDER)?;
    work_off(&mut world, "stock.reserve")?;
    answer(&mut world, "fraud.check", &acked(r#"{"risk": "low"}"#))?;
    work_off(&mut world, "payment.hold")?;
    Ok(world)
}

/// Receives up to `max` messages, for half a minute.
fn take(world: &mut World, name: &str, max: u32) -> Result<Vec<Delivery>, String> {
    deliveries(world, Receive { queues: vec![queue(name)], max, lease_ms: 30_000, ..Receive::default() })
}

fn deliveries(world: &mut World, receive: Receive) -> Result<Vec<Delivery>, String> {
    // A queue to which nothing was sent yet is refused.
    let Ok(Answered::Received(received)) = world.play(Command::Receive(receive))? else { return Ok(Vec::new()) };
    let Answer::Deliveries(deliveries) = world.ask(&Query::Deliver(received))? else {
        return Err("expected deliveries".into());
    };
    Ok(deliveries)
}

/// Settles all in one entry.
fn settle_all(world: &mut World, deliveries: &[Delivery], verdict: &Verdict) -> Done {
    let settle =
        |delivery: &Delivery| Settle { token: delivery.token.clone(), verdict: Some(verdict.clone()), report: None };
    let answered = world.play(commit(vec![], deliveries.iter().map(settle).collect(), true))?;
    answered.map(drop).map_err(|refusal| format!("{refusal:?}"))
}

/// Gives all messages that are ready the same answer. There must be one.
fn answer(world: &mut World, name: &str, verdict: &Verdict) -> Done {
    let deliveries = take(world, name, 1_000)?;
    assert!(!deliveries.is_empty(), "expected a message in {name}");
    settle_all(world, &deliveries, verdict)
}

/// Acks messages until no more come. Returns them.
fn work_off(world: &mut World, name: &str) -> Result<Vec<Delivery>, String> {
    let mut all = Vec::new();
    loop {
        let deliveries = take(world, name, 1_000)?;
        if deliveries.is_empty() {
            return Ok(all);
        }
        settle_all(world, &deliveries, &acked(""))?;
        all.extend(deliveries);
    }
}

/// The steps of these messages.
fn steps_of(deliveries: &[Delivery]) -> Vec<String> {
    deliveries.iter().filter_map(|delivery| Some(delivery.saga.as_ref()?.message.step.clone())).collect()
}

fn acked(output: &str) -> Verdict {
    Verdict::Ack(Ack { output: output.to_owned().into() })
}

fn failure(code: &str) -> Failure {
    Failure { code: code.into(), text: "says the other side".into() }
}

/// A transient failure, with the next attempt at once.
fn unavailable() -> Verdict {
    Verdict::Retry(Retry { failure: Some(failure("503")), delay_ms: Some(0) })
}

fn done(output: &str) -> StepResult {
    StepResult::Done(Bytes::from(output.to_owned()))
}

fn info(world: &World) -> Result<SagaInfo, String> {
    world.info_with_items(&key("o-1"))?.ok_or("expected a saga".into())
}

fn step_info(world: &World, name: &str) -> Result<SagaStepInfo, String> {
    info(world)?.steps.into_iter().find(|step| step.name == name).ok_or(format!("expected a step {name}"))
}

#[track_caller]
fn is_empty(world: &World, name: &str) {
    assert_eq!(world.messages(name).map(|messages| messages.len()), Ok(0), "messages in {name}");
}
