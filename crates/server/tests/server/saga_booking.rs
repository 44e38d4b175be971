//! A travel booking as one definition: a seat for each passenger, a car only if asked for, and a card that may be declined.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use ticketrail_client::saga::{Call, Definition, MemoryInbox, Participant, Phase, Saga, SagaInfo, Step};
use ticketrail_client::{Client, Delivery, Output, Reason, TaskError};
use ticketrail_poll::until_async;

use crate::access;
use crate::harness::*;

fn booking() -> Definition {
    let soon = Duration::from_millis(1);
    Definition::new("booking")
        .deadline(Duration::from_secs(900))
        .step(
            Step::each("passengers", "input.passengers")
                .step(Step::queue("seat", "seat.book").undo("seat.cancel"))
                .step(Step::queue("meal", "meal.book").undo("meal.cancel").when("has(item.meal)")),
        )
        .step(Step::queue("hotel", "hotel.book").undo("hotel.cancel").after([]).when("input.nights > 0"))
        .step(Step::queue("car", "car.book").undo("car.cancel").after([]).when("has(input.car)").optional())
        .step(Step::signal("approve").after(["passengers", "hotel", "car"]).when("input.total > 5000"))
        .step(Step::queue("charge", "card.charge").pivot().status("BOOKED").backoff(soon, soon))
        .step(Step::pause_until("check-in", "input.check_in"))
        .step(Step::queue("tickets", "tickets.send"))
        .cancelled("CANCELLED")
}

/// Two passengers who look the same to a worker, and one who wants a meal. No car.
fn trip(card: &str) -> Value {
    json!({
        "passengers": [{ "class": "economy" }, { "class": "economy" }, { "class": "first", "meal": "vegan" }],
        "nights": 2,
        "total": 900,
        "card": card,
        "check_in": "2020-01-01T00:00:00Z",
    })
}

async fn agency(server: &Server) -> (Client, Saga) {
    let client = Client::builder().address(&server.address).connect().expect("an address");
    client.admin().put_saga_definition(booking()).await.expect("a definition");
    let bookings = client.saga("booking");
    (client, bookings)
}

/// What the partners have done: `seat[0]`, `undo hotel`.
type Done = Arc<Mutex<Vec<String>>>;

/// The partners answer at once. The card gateway is busy the first time.
fn partners(client: &Client, done: &Done) -> Participant<MemoryInbox> {
    let done = Arc::clone(done);
    let work = move |body: Value, call: Call| {
        let done = Arc::clone(&done);
        async move {
            if call.step == "charge" && call.task.failures == 0 {
                return Err(TaskError::retry("503", "the gateway is busy"));
            }
            if call.step == "charge" && body["card"] == "declined" {
                return Err(call.no_effect("DECLINED", "the bank said no"));
            }
            done.lock().push(format!("{}{}", if call.undo { "undo " } else { "" }, call.step));
            Output::json(&json!({ "item": call.item_index(), "class": body["class"] }))
        }
    };
    let partners = Participant::new(client, MemoryInbox::new()).step("card.charge", work.clone());
    ["seat", "meal", "hotel", "car"].into_iter().fold(partners.step("tickets.send", work.clone()), |partners, name| {
        partners.step(format!("{name}.book"), work.clone()).undo(format!("{name}.cancel"), work.clone())
    })
}

/// Lets the partners work until the booking has ended. Returns it, and what they have done, sorted.
async fn carried_out(client: &Client, id: &str) -> (SagaInfo, Vec<String>) {
    let (bookings, done) = (client.saga("booking"), Done::default());
    let ended = until_async("the end", async || bookings.get(id).await.is_ok_and(|saga| saga.is_finished()));
    partners(client, &done).run(ended).await.expect("work");
    let mut done = done.lock().clone();
    done.sort();
    (bookings.get(id).await.expect("a saga"), done)
}

fn states(saga: &SagaInfo) -> Vec<(&str, &str)> {
    saga.steps.iter().map(|step| (step.name.as_str(), step.state.as_str())).collect()
}

async fn next(client: &Client, queue: &str) -> Delivery {
    let received = client.queue(queue).receive().wait(Duration::from_secs(10)).await.expect("a receive");
    received.deliveries.into_iter().next().expect("a delivery")
}

#[tokio::test]
async fn a_booking_has_a_seat_for_each_passenger_and_only_what_was_asked_for() {
    let server = Server::start().await;
    let (client, bookings) = agency(&server).await;
    assert_eq!(client.admin().saga_definition("booking").await.expect("a definition").definition, booking());
    bookings.start("b-1", &trip("good")).await.expect("started");

    let (saga, done) = carried_out(&client, "b-1").await;
    assert_eq!(done, ["charge", "hotel", "meal[2]", "seat[0]", "seat[1]", "seat[2]", "tickets"]);
    assert_eq!((saga.phase, saga.status.as_str()), (Phase::Completed, "BOOKED"));
    let skipped: Vec<_> = states(&saga).into_iter().filter(|(_, state)| *state != "done").collect();
    assert_eq!(skipped, [("car", "skipped"), ("approve", "skipped")]);
    assert!(saga.events.iter().any(|event| event.event_type == "step_skipped" && event.step == "car"));
    let items = saga.steps[0].items.as_ref().expect("items");
    assert_eq!((items.count, items.begun, items.done, items.undone), (3, 3, 3, 0));
    let [past] = saga.step("charge").expect("a step").past.as_slice() else { panic!("expected attempts in {saga:?}") };
    assert_eq!((past.failures, past.last_failure.as_ref().map(|last| last.code.as_str())), (1, Some("503")));

    let first = bookings.items("b-1", "passengers").page_size(2).await.expect("a page");
    let steps = first.items.iter().flat_map(|item| &item.steps);
    let steps: Vec<_> = steps.map(|step| format!("{} {}", step.name, step.state.as_str())).collect();
    assert_eq!(steps, ["seat[0] done", "meal[0] skipped", "seat[1] done", "meal[1] skipped"]);
    assert_eq!((first.next, first.items[0].steps[0].output.len()), (Some(2), 0));
    let last = bookings.items("b-1", "passengers").from_index(2).with_payloads().await.expect("a page");
    let seat: Value = serde_json::from_slice(&last.items[0].steps[0].output).expect("JSON");
    assert_eq!((seat, last.items.len(), last.next), (json!({ "item": 2, "class": "first" }), 1, None));
    for (call, field) in [
        (bookings.items("b-1", "hotel"), "items_of"),
        (bookings.items("b-1", "passengers").page_size(1_001), "items_limit"),
    ] {
        assert_eq!(call.await.expect_err(field).refusal().expect("a refusal").metadata["field"], field);
    }
    server.stop().await;
}

#[tokio::test]
async fn a_card_that_is_declined_after_a_503_undoes_exactly_what_was_booked() {
    let server = Server::start().await;
    let (client, bookings) = agency(&server).await;
    bookings.start("b-1", &trip("declined")).await.expect("started");

    let (saga, done) = carried_out(&client, "b-1").await;
    let booked = ["hotel", "meal[2]", "seat[0]", "seat[1]", "seat[2]"];
    assert_eq!(done, [booked.map(str::to_owned), booked.map(|step| format!("undo {step}"))].concat());
    assert_eq!((saga.phase, saga.status.as_str()), (Phase::Compensated, "CANCELLED"));
    assert_eq!(saga.step("charge").expect("a step").state.as_str(), "failed");
    assert_eq!(saga.steps[0].items.as_ref().map(|items| items.undone), Some(3));

    let late = bookings.complete("b-1", "approve").await.expect_err("too late");
    let refusal = late.refusal().expect("a refusal");
    assert_eq!(refusal.reason, Reason::TooLate);
    assert_eq!((refusal.saga_phase(), refusal.saga_status()), (Some(Phase::Compensated), Some("CANCELLED")));
    assert!(refusal.text.contains(r#"compensated, with the status "CANCELLED""#), "{refusal}");
    server.stop().await;
}

#[tokio::test]
async fn a_start_is_refused_if_a_condition_cannot_read_its_input() {
    let server = Server::start().await;
    let (_client, bookings) = agency(&server).await;
    let mut typo = trip("good");
    typo["total"] = json!("900");
    let refused = bookings.start("b-1", &typo).await.expect_err("refused");
    assert_eq!(refused.reason(), Some(&Reason::Invalid));
    assert!(refused.to_string().contains("input.total"), "{refused}");
    assert_eq!(bookings.get("b-1").await.expect_err("not started").reason(), Some(&Reason::SagaNotFound));
    server.stop().await;
}

#[tokio::test]
async fn messages_carry_the_headers_and_the_priority_of_the_start() {
    let server = Server::start().await;
    let (client, bookings) = agency(&server).await;
    let start = bookings.start("b-1", &trip("good")).header("tenant", "north").priority(1);
    client.commit().saga(start).send().await.expect("started");
    assert!(bookings.start("b-1", &trip("good")).priority(9).await.expect("a repeat").already_started);

    let seat = next(&client, "seat.book").await;
    assert_eq!((seat.message.headers["tenant"].as_str(), seat.message.priority), ("north", 1));
    assert_eq!(seat.saga.as_ref().and_then(|saga| saga.item_index()), Some(0));
    assert_eq!(seat.message.body, r#"{"class":"economy"}"#);
    seat.ack().await.expect("acked");
    bookings.complete("b-1", "seat[1]").reason("booked by phone").await.expect("completed");
    let saga = bookings.get("b-1").with_payloads().await.expect("a saga");
    assert_eq!((saga.priority, saga.headers["tenant"].as_str()), (1, "north"));
    assert_eq!(saga.step("seat[2]").map(|step| step.queue.as_str()), Some("seat.book"));
    let listed = bookings.list().await.expect("a page").sagas.remove(0);
    assert!(listed.headers.is_empty() && listed.current.iter().any(|step| step.name == "hotel"), "{listed:?}");

    bookings.cancel("b-1", "").await.expect("cancelled");
    let undo = next(&client, "seat.cancel").await;
    assert_eq!((undo.message.headers["tenant"].as_str(), undo.message.priority), ("north", 4));
    let saga = bookings.get("b-1").await.expect("a saga");
    assert_eq!(saga.step("hotel").expect("a step").state.as_str(), "cancelled");
    server.stop().await;
}

#[tokio::test]
async fn inner_steps_need_permissions_and_the_check_of_the_format_needs_none() {
    let author =
        "[identities.viewer]\ntokens = [\"sha256:d35ca5051b82ffc326a3b0b6574a9a3161dee16b9478a199ee39cd803ce5b799\"]\n";
    let server =
        access::start_with(&format!("{author}allow = [{{ verbs = [\"configure\", \"send\"], names = \"orders*\" }}]"))
            .await;
    let orders = |undo: &str| {
        let lines = Step::each("lines", "input.lines").step(Step::queue("reserve", "orders.reserve").undo(undo));
        Definition::new("orders").deadline(Duration::from_secs(60)).step(lines)
    };
    let admin = access::client(&server, "viewer").admin();
    assert!(access::denied(admin.put_saga_definition(orders("payments")).await));
    admin.put_saga_definition(orders("orders.release")).await.expect("stored");
    let shop = access::client(&server, "shop").saga("orders");
    shop.start("o-1", &json!({ "lines": [1] })).priority(7).await.expect("started with `send` alone");
    server.stop().await;
}
