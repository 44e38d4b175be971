//! Sagas that only events start, signal and cancel.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ticketrail_poll::pass_async;
use ticketrail_proto::v1::admin_service_client::AdminServiceClient;
use ticketrail_proto::v1::complete_step_request::Outcome;
use ticketrail_proto::v1::event_position::Position;
use ticketrail_proto::v1::queue_service_client::QueueServiceClient;
use ticketrail_proto::v1::saga_service_client::SagaServiceClient;
use ticketrail_proto::v1::{self, SagaPhase};
use tonic::{Code, Status};

use super::calls::{Calls, LONG, PAUSE, call, duration, position};
use super::scripts::{self, APPROVED, Act, BOUNCED, CANCELLED, DECLINED, Effects, PAID, PAYMENT, PLACED, Script};
use super::{join, lock};

const TOPIC: &str = "orders";
const DEFINITION: &str = "order";
/// The queue that feeds the sagas, and that of its dead letters.
const EVENTS: &str = "order.events";
const DEAD: &str = "order.dead";
/// The queue of all steps and undos.
const WORK: &str = "order.work";
/// The order whose start is history when the definition is stored.
const FORGOTTEN: &str = "forgotten";

/// What the clients of the orders know together.
#[derive(Debug, Default)]
struct Book {
    effects: BTreeMap<String, Effects>,
    /// The id and the code of each event that must be a dead letter.
    dead_letters: Vec<(String, String)>,
}

type Shared = Arc<Mutex<Book>>;

pub(super) async fn run(mut calls: Calls) -> Result<(), Status> {
    let book = Shared::default();
    define(&mut calls, &book).await?;
    let worker = calls.spawn_worker("the worker of the orders", |calls| work(calls, book.clone()));
    let mut orders = Vec::new();
    for number in 0..calls.plan.orders {
        let (id, script) = (format!("o-{number}"), Script::draw(number, &mut calls.rng));
        orders.push(calls.spawn(&id, |calls| order(calls, book.clone(), id.clone(), script)));
    }
    pause(&mut calls).await?;
    join(orders).await?;
    worker.abort();
    judge_dead_letters(&mut calls, &book).await?;
    if let Some(saga) = saga(&mut calls, FORGOTTEN).await? {
        calls.ledger.wrong(format!("expected history to start no saga, but there is {saga:?}"));
    }
    Ok(())
}

/// Creates the queues, lets one catch up on an old start, and then makes that queue feed the sagas.
async fn define(calls: &mut Calls, book: &Shared) -> Result<(), Status> {
    calls.create_topic(TOPIC, Some(1 << 30)).await?;
    for queue in [DEAD, WORK] {
        calls.create_queue(queue, v1::QueueSettings::default()).await?;
    }
    // No event may be shed, whatever the bound and the subscription say.
    let small =
        v1::QueueSettings { max_depth: Some(2), dead_letter_queue: Some(DEAD.to_owned()), ..Default::default() };
    calls.create_queue(EVENTS, small).await?;
    calls.publish(TOPIC, event(FORGOTTEN, PLACED, FORGOTTEN)).await?;
    lock(book).dead_letters.push((FORGOTTEN.to_owned(), "REPLAYED".to_owned()));
    calls.subscribe((TOPIC, EVENTS), (Vec::new(), v1::OnFull::Shed), position(Position::Earliest(true))).await?;
    calls.ended_cursor((TOPIC, EVENTS)).await?;
    let request = v1::PutSagaDefinitionRequest {
        namespace: calls.namespace(),
        definition: Some(definition()),
        ..Default::default()
    };
    call!(calls, SagaServiceClient::put_saga_definition, request).map(drop)
}

/// Lets the first events pile up, so that those of one saga are taken together.
async fn pause(calls: &mut Calls) -> Result<(), Status> {
    let (request_id, namespace, queue) = (calls.request_id(), calls.namespace(), EVENTS.to_owned());
    call!(
        calls,
        AdminServiceClient::pause_queue,
        v1::PauseQueueRequest { request_id, namespace, queue, ..Default::default() }
    )?;
    pass_async(calls.plan.length / 4).await;
    let (request_id, namespace, queue) = (calls.request_id(), calls.namespace(), EVENTS.to_owned());
    call!(calls, AdminServiceClient::resume_queue, v1::ResumeQueueRequest { request_id, namespace, queue }).map(drop)
}

fn definition() -> v1::SagaDefinition {
    let step = |name: &str| v1::SagaStep { name: name.to_owned(), ..Default::default() };
    let retry =
        v1::RetryPolicy { max_attempts: Some(100), backoff_base: duration(PAUSE), backoff_cap: duration(PAUSE) };
    let work = |name| v1::SagaStep { queue: WORK.to_owned(), retry: Some(retry), ..step(name) };
    let signal = |name, done_on: &str, fail_on: &str| v1::SagaStep {
        signal: true,
        done_on: done_on.to_owned(),
        fail_on: fail_on.to_owned(),
        ..step(name)
    };
    v1::SagaDefinition {
        name: DEFINITION.to_owned(),
        steps: vec![
            v1::SagaStep { undo: WORK.to_owned(), ..work("reserve") },
            signal("approval", APPROVED, DECLINED),
            v1::SagaStep { pivot: true, ..step("confirm") },
            signal(PAYMENT, PAID, BOUNCED),
            work("ship"),
        ],
        deadline: duration(LONG),
        retention: duration(LONG),
        events: Some(v1::SagaEvents {
            queue: EVENTS.to_owned(),
            start: PLACED.to_owned(),
            cancel: CANCELLED.to_owned(),
        }),
        ..Default::default()
    }
}

fn event(order: &str, event_type: &str, id: &str) -> v1::NewEvent {
    let (r#type, event_id, aggregate_id) = (event_type.to_owned(), id.to_owned(), order.to_owned());
    v1::NewEvent { body: "{}".into(), r#type, event_id, aggregate_id, ..Default::default() }
}

fn key(calls: &Calls, id: &str) -> Option<v1::SagaKey> {
    Some(v1::SagaKey { namespace: calls.namespace(), definition: DEFINITION.to_owned(), id: id.to_owned() })
}

async fn saga(calls: &mut Calls, id: &str) -> Result<Option<v1::Saga>, Status> {
    match call!(calls, SagaServiceClient::get_saga, v1::GetSagaRequest { saga: key(calls, id), ..Default::default() }) {
        Err(status) if status.code() == Code::NotFound => Ok(None),
        found => Ok(found?.saga),
    }
}

/// Waits until a saga is as `is_there` wants it, or has ended.
async fn until(calls: &mut Calls, id: &str, is_there: impl Fn(&v1::Saga) -> bool) -> Result<v1::Saga, Status> {
    let has_ended = |saga: &v1::Saga| matches!(saga.phase(), SagaPhase::Completed | SagaPhase::Compensated);
    loop {
        match saga(calls, id).await? {
            Some(saga) if is_there(&saga) || has_ended(&saga) => return Ok(saga),
            Some(_) | None => pass_async(PAUSE).await,
        }
    }
}

/// Plays the script of one order, and judges its saga.
async fn order(mut calls: Calls, book: Shared, id: String, script: Script) -> Result<(), Status> {
    calls.dawdle(calls.plan.length / 2).await;
    for (number, act) in script.acts.iter().enumerate() {
        let event_id = format!("{id}/{number}");
        if calls.rng.bool() {
            calls.dawdle(calls.plan.length / 8).await;
        }
        let (what, event_type) = match *act {
            Act::Send(event_type) => ("events of sagas in their place", event_type),
            Act::Repeat(event_type) => ("events of sagas repeated", event_type),
            Act::Misplace(event_type, code) => {
                lock(&book).dead_letters.push((event_id.clone(), code.to_owned()));
                ("events of sagas too early or too late", event_type)
            }
            Act::Await(state) => {
                let is_there = |saga: &v1::Saga| saga.steps.iter().any(|it| it.name == PAYMENT && it.state() == state);
                until(&mut calls, &id, is_there).await?;
                continue;
            }
            Act::FailAgain => {
                fail_again(&mut calls, &id).await?;
                continue;
            }
        };
        lock(&book).effects.entry(id.clone()).or_default().paid |= event_type == PAID;
        calls.publish(TOPIC, event(&id, event_type, &event_id)).await?;
        calls.ledger.count(what, 1);
    }
    // The last repeats must have been taken, too.
    calls.until_empty(EVENTS).await?;
    let saga = until(&mut calls, &id, |_| false).await?;
    let effects = lock(&book).effects.get(&id).copied().unwrap_or_default();
    match scripts::judge(&script, &saga, effects) {
        Ok(()) if script.end == SagaPhase::Completed => calls.ledger.count("sagas completed", 1),
        Ok(()) => calls.ledger.count("sagas compensated", 1),
        Err(breach) => calls.ledger.wrong(format!("{id}: {breach}")),
    }
    Ok(())
}

/// Does what a program does that reports the failure of a payment, and has lost the answer.
async fn fail_again(calls: &mut Calls, id: &str) -> Result<(), Status> {
    let failure = v1::StepFailure { code: BOUNCED.to_owned(), text: "no funds".to_owned() };
    let (saga, step, outcome) = (key(calls, id), PAYMENT.to_owned(), Some(Outcome::Failure(failure)));
    let request = v1::CompleteStepRequest { saga, step, outcome, ..Default::default() };
    if !call!(calls, SagaServiceClient::complete_step, request)?.duplicate {
        calls.ledger.wrong(format!("{id}: expected a repeated failure to be a duplicate, but it has changed the saga"));
    }
    calls.ledger.count("failures of stuck steps repeated", 1);
    Ok(())
}

async fn work(mut calls: Calls, book: Shared) -> Result<(), Status> {
    let ledger = calls.ledger.clone();
    loop {
        let carry_out = |delivery: &v1::Delivery| {
            let v1::SagaDelivery { saga, step, undo, .. } = delivery.saga.clone().unwrap_or_default();
            let (id, mut book) = (saga.unwrap_or_default().id, lock(&book));
            let effects = book.effects.entry(id.clone()).or_default();
            match (step.as_str(), undo) {
                ("reserve", false) => effects.reserved |= !effects.released,
                ("reserve", true) => effects.released = true,
                _ if effects.paid => effects.shipped = true,
                _ => ledger.wrong(format!("{id}: expected nothing to ship before it is paid, but got the step {step}")),
            }
        };
        calls.work_once(WORK, carry_out).await?;
        calls.dawdle(Duration::from_millis(200)).await;
    }
}

/// The misplaced events are dead letters, once each, and no others are.
async fn judge_dead_letters(calls: &mut Calls, book: &Shared) -> Result<(), Status> {
    let mut request = v1::PeekRequest { namespace: calls.namespace(), queue: DEAD.to_owned(), ..Default::default() };
    let mut found = Vec::new();
    loop {
        let page = call!(calls, QueueServiceClient::peek, request.clone())?;
        let messages = page.messages.into_iter().filter_map(|info| info.message);
        found.extend(
            messages.map(|it| (it.event.unwrap_or_default().event_id, it.dead_letter.unwrap_or_default().code)),
        );
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }
    let mut expected = lock(book).dead_letters.clone();
    expected.sort();
    found.sort();
    if found != expected {
        let only = |these: &[(String, String)], not: &[_]| -> Vec<_> {
            these.iter().filter(|it| !not.contains(*it)).cloned().collect()
        };
        let (lost, more) = (only(&expected, &found), only(&found, &expected));
        calls.ledger.wrong(format!(
            "expected {} dead letters of events, but there are {}: {lost:?} are missing, and {more:?} are too many",
            expected.len(),
            found.len()
        ));
    }
    Ok(())
}
