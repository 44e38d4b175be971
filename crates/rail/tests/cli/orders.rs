//! The travel booking of docs/how-to/model-an-order.md, read from that page.

use std::path::Path;

use serde_json::{Value, json};
use ticketrail_poll::{DEADLINE, poll};

use crate::background::{Background, path};
use crate::server::Server;

/// The blocks of a page of how-to in this language.
pub(crate) fn blocks(page: &str, language: &str) -> Vec<String> {
    let page = std::fs::read_to_string(Path::new("../../docs/how-to").join(page));
    let (page, fence) = (page.expect("the page"), format!("```{language}\n"));
    page.split(&fence).skip(1).map(|rest| rest.split_once("```").expect("its end").0.to_owned()).collect()
}

fn block(language: &str, number: usize) -> String {
    blocks("model-an-order.md", language).swap_remove(number)
}

/// Runs `rail` with the words of a line.
pub(crate) fn rail(server: &Server, line: &str) -> crate::server::Ran {
    server.rail(&line.split(' ').collect::<Vec<_>>())
}

/// Receives the next message of a queue, and settles it with `verb`, such as `ack` or `nack --permanent`.
#[track_caller]
pub(crate) fn settle(server: &Server, queue: &str, verb: &str) -> Value {
    let message = rail(server, &format!("msg receive {queue} --wait 20s --worker w-1 -o jsonl")).ends(0).json();
    rail(server, &format!("msg {verb} {}", message["lease_token"].as_str().expect("a token"))).ends(0);
    message
}

/// What `rail saga show` says of a saga, with single spaces.
#[track_caller]
pub(crate) fn shows(server: &Server, saga: &str, texts: &[&str]) {
    let shown = rail(server, &format!("saga show {saga}")).ends(0).stdout;
    let squeezed = shown.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
    for text in texts {
        assert!(squeezed.contains(text), "expected {text:?} in\n{shown}");
    }
}

/// A saga's phase, and the states of its steps.
pub(crate) fn states(server: &Server, saga: &str) -> String {
    let shown = rail(server, &format!("saga show {saga} -o json")).ends(0).json();
    let steps = shown["steps"].as_array().expect("steps").iter().map(|step| &step["state"]);
    [&shown["phase"]].into_iter().chain(steps).filter_map(Value::as_str).collect::<Vec<_>>().join(" ")
}

const WITH_CAR: &str = r#"{"passengers":[],"car":"small","total":900,"check_in_at":"2020-01-01T00:00:00Z"}"#;

#[test]
fn a_card_that_is_declined_after_a_503_undoes_each_seat_and_no_car() {
    let server = Server::start(&[]);
    let (trip, input) = (block("yaml", 0), block("json", 0));
    assert!(trip.lines().count() < 30, "{trip}");
    let file = path(&server, "t-1.json");
    std::fs::write(&file, &input).expect("written");
    let preview = ["saga", "graph", "--file", "-", "--input", file.to_str().expect("a path")];
    assert_eq!(server.rail_with(&preview, &trip).ends(0).stdout, block("text", 0));
    server.rail_with(&["saga", "apply", "-"], &trip).ends(0);
    let typo = input.replace("total", "totl");
    server.rail_with(&["saga", "graph", "trip", "--input", "-"], &typo).ends(2).says("input.total");
    server.rail_with(&["saga", "start", "trip", "t-1"], &typo).ends(2).says("input.total");

    let mut customer = Background::rail(&server, &["saga", "start", "trip", "t-1", &input, "--wait", "2m"]);
    let seat = settle(&server, "flight.book", "ack --result 12A");
    assert_eq!((&seat["body"], &seat["saga"]["step"]), (&json!(r#"{ "name": "Ada", "bags": 2 }"#), &json!("seat[0]")));
    settle(&server, "bags.add", "ack");
    settle(&server, "flight.book", "nack --code BUSY --delay 1h");
    shows(
        &server,
        "trip t-1",
        &["the items of passengers: 1 of 2 done", "the next attempt to do seat[1]", "car skipped"],
    );
    rail(&server, "saga retry trip t-1 seat[1] --reason back").ends(0);
    settle(&server, "flight.book", "nack --code BUSY --delay 1h");
    assert_eq!(rail(&server, "saga retry trip --all --step seat --reason back -o json").ends(0).json()["steps"], 1);
    rail(&server, "saga complete trip t-1 seat[1] --result 12B --reason phoned").ends(0);
    let items = |flags: &str| rail(&server, &format!("saga show trip t-1 --payloads -o json --items {flags}"));
    let first = items("passengers --limit 1").ends(0).says("--from 1").json();
    assert_eq!((&first[0]["output"], &first[1]["step"], first.get(2)), (&json!("12A"), &json!("bags[0]"), None));
    let second = items("passengers --from 1").ends(0).json();
    assert_eq!(
        (&second[0]["index"], &second[0]["output"], &second[1]["state"]),
        (&json!(1), &json!("12B"), &json!("skipped"))
    );
    items("hotel").ends(2).says("name one of: passengers");

    settle(&server, "hotel.book", "ack");
    settle(&server, "card.charge", "nack --code HTTP_503 --delay 0s");
    let charge = ["work", "card.charge", "--exec", "exit 66", "--no-effect", "66", "--code", "66=DECLINED"];
    let _gateway = Background::rail(&server, &charge);
    let undos = ["bags.remove", "flight.cancel", "flight.cancel", "hotel.cancel"];
    let mut undone = undos.map(|queue| settle(&server, queue, "ack")["saga"]["step"].to_string());
    undone.sort();
    assert_eq!(undone.join(" "), r#""bags[0]" "hotel" "seat[0]" "seat[1]""#);
    customer.ends(5);
    assert_eq!(states(&server, "trip t-1"), "compensated undone undone skipped failed pending");
    shows(&server, "trip t-1", &["where compensated, CANCELLED", "DECLINED"]);
    rail(&server, "queue show car.cancel").ends(4);
    rail(&server, "work card.charge --exec true --no-effect 69").ends(2).says("except 69");
}

#[test]
fn only_a_rejection_without_effect_spares_the_operator() {
    let server = Server::start(&[]);
    server.rail_with(&["saga", "apply", "-"], &block("yaml", 0)).ends(0);
    for (id, flag, expected) in
        [("t-1", "--permanent", "running skipped done skipped stuck"), ("t-2", "--no-effect", "compensating")]
    {
        server.rail(&["saga", "start", "trip", id, r#"{"passengers":[],"total":900}"#]).ends(0);
        settle(&server, "hotel.book", "ack");
        settle(&server, "card.charge", "nack --code HTTP_503 --delay 0s");
        settle(&server, "card.charge", &format!("nack {flag} --code DECLINED"));
        let found = states(&server, &format!("trip {id}"));
        assert!(found.starts_with(expected), "{flag}: {found}");
    }
}

#[test]
fn a_car_in_doubt_is_cancelled_before_a_taxi_is_booked() {
    let server = Server::start(&[]);
    let trip = block("yaml", 0)
        .replace("  - name: pay\n", &format!("{}  - name: pay\n", block("yaml", 1)))
        .replace("hotel, car]", "hotel, car, taxi]")
        .replace("cancelled:", &format!("{}cancelled:", block("yaml", 2)));
    server.rail_with(&["saga", "apply", "-"], &trip).ends(0);
    let preview = server.rail_with(&["saga", "graph", "trip", "--input", "-", "-o", "json"], WITH_CAR).ends(0).json();
    assert_eq!((&preview[5]["step"], &preview[5]["runs"]), (&json!("taxi"), &json!("depends")));
    server.rail(&["saga", "start", "trip", "t-1", WITH_CAR]).ends(0);
    settle(&server, "car.book", "nack --code TIMEOUT --delay 0s");
    settle(&server, "car.book", "nack --permanent --code GONE");
    let waits = ["a worker of car.cancel to undo car", "in doubt its outcome", "which the condition of taxi reads"];
    shows(&server, "trip t-1", &waits);

    // The undo is stuck while the saga runs, and the command that the list gives ends it.
    settle(&server, "car.cancel", "nack --permanent --code CLOSED");
    let stuck = rail(&server, "saga stuck -o jsonl").ends(0).json();
    assert_eq!(stuck["done"], "rail saga complete trip t-1 car --undo --reason WHY");
    rail(&server, "saga complete trip t-1 car --undo --reason phoned").ends(0);
    for queue in ["taxi.book", "hotel.book", "card.charge", "mail.tickets", "mail.remind"] {
        settle(&server, queue, "ack");
    }
    let ended = server.rail(&["saga", "start", "trip", "t-1", WITH_CAR, "-o", "json", "--wait"]).ends(0).json();
    assert_eq!((&ended["phase"], &ended["status"]), (&json!("completed"), &json!("CONFIRMED")));
    shows(&server, "trip t-1", &["not done car"]);
}

#[test]
fn the_undo_of_an_optional_step_whose_worker_died_comes_before_the_end() {
    let server = Server::start(&[]);
    let car = "{name: car, queue: car, undo: uncar, optional: true, retry: {max_attempts: 1}}";
    let trip = format!("{{saga: trip, deadline: 1h, steps: [{car}, {{name: confirm, pivot: true}}]}}");
    server.rail_with(&["saga", "apply", "-"], &trip).ends(0);
    rail(&server, "saga start trip t1 x").ends(0);
    rail(&server, "msg receive car --lease 1s").ends(0);
    poll(DEADLINE, || Ok((states(&server, "trip t1") == "running undoing done").then_some(()))).expect("an undo");
    settle(&server, "uncar", "ack");
    assert_eq!(states(&server, "trip t1"), "completed undone done");
}

#[test]
fn a_mistake_in_an_inner_step_is_named_with_its_line_and_its_path() {
    let server = Server::start(&[]);
    for (from, to, says) in [
        ("item.bags > 0", "item.bags >", "-:8: steps[0].steps[1].when: "),
        ("has(input.car)", "steps.pay.done", "-:13: steps[2].when: "),
        ("input.passengers", "passengers", "-:5: steps[0].each: "),
        ("queue: flight.book", "queue: flight.book, pivot: true", "-:7: steps[0].steps[0]"),
        ("queue: card.charge", "queue: card.charge\n    done_on: Paid", "-:19: steps[3].done_on: "),
    ] {
        server.rail_with(&["saga", "apply", "-"], &block("yaml", 0).replace(from, to)).ends(2).says(says);
    }
}
