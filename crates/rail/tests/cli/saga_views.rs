//! What `rail saga` and `rail find` say of sagas: their past, their trouble, and their order.

use serde_json::{Value, json};

use crate::orders::{rail, settle, shows, states};
use crate::server::Server;

fn with_steps(steps: &str) -> Server {
    let server = Server::start(&[]);
    let definition = format!("{{saga: pay, deadline: 1h, cancelled: {{status: VOID}}, steps: [{steps}]}}");
    server.rail_with(&["saga", "apply", "-"], &definition).ends(0);
    server
}

#[test]
fn a_repeated_signal_is_no_late_one() {
    let server = with_steps("{name: hook, signal: true}, {name: capture, queue: capture, pivot: true}");
    let hook = |id: &str| rail(&server, &format!("saga complete pay {id} hook --result ok --reason webhook -o json"));
    rail(&server, "saga start pay paid x").ends(0);
    assert_eq!(hook("paid").ends(0).json()["repeat"], false);
    settle(&server, "capture", "ack");
    let again = hook("paid").ends(0).json();
    assert_eq!((&again["repeat"], &again["phase"]), (&json!(true), &json!("completed")));
    rail(&server, "saga start pay gone x").ends(0);
    rail(&server, "saga cancel pay gone --reason asked").ends(0);
    hook("gone").ends(5).says("compensated").says("VOID");
}

#[test]
fn a_step_keeps_its_failed_attempts_and_one_that_nobody_had_is_cancelled() {
    let server = with_steps("{name: hotel, queue: hotel}, {name: mail, queue: mail}");
    let start = "saga start pay t1 x --priority 7 -H tenant=eu --wait 100ms -o json";
    assert_eq!(rail(&server, start).ends(8).says("rail saga show pay t1").json()["phase"], "running");
    for _ in 0..3 {
        settle(&server, "hotel", "nack --code HOTEL_TIMEOUT --delay 0s");
    }
    let message = settle(&server, "hotel", "ack");
    assert_eq!((&message["priority"], &message["headers"]["tenant"]), (&json!(7), &json!("eu")));
    rail(&server, "saga cancel pay t1 --reason asked").ends(0);
    assert_eq!(states(&server, "pay t1").split(' ').next_back(), Some("cancelled"));
    let past = "had failed hotel, 3 times; the last: HOTEL_TIMEOUT (worker w-1)";
    shows(&server, "pay t1 --payloads", &[past, "priority 7", "header tenant=eu"]);
    let past = &rail(&server, "saga show pay t1 -o json").ends(0).json()["steps"][0]["past_attempts"][0];
    assert_eq!((&past["failures"], &past["last_failure"]["code"]), (&json!(3), &json!("HOTEL_TIMEOUT")));
}

#[test]
fn lists_come_newest_first_and_name_the_step_that_fails() {
    let server = with_steps("{name: hold, queue: hold, undo: void, status: HELD}, {name: accept, signal: true}");
    for id in ["o-1", "o-2", "o-3"] {
        rail(&server, &format!("saga start pay {id} x --search-key ada")).ends(0);
    }
    let ids = |line: &str| {
        let found = rail(&server, &format!("{line} -o json")).ends(0).json();
        found
            .as_array()
            .expect("a list")
            .iter()
            .map(|saga| &saga["id"])
            .filter_map(Value::as_str)
            .collect::<Vec<_>>()
            .join(" ")
    };
    for list in ["saga ls pay", "find ada"] {
        assert_eq!(ids(list), "o-3 o-2 o-1", "{list}");
        assert_eq!(ids(&format!("{list} --limit 1")), "o-3", "{list}");
        assert_eq!(ids(&format!("{list} --oldest-first")), "o-1 o-2 o-3", "{list}");
    }
    settle(&server, "hold", "ack");
    assert_eq!((ids("saga ls --status HELD"), ids("saga ls --failing")), ("o-1".to_owned(), String::new()));
    rail(&server, "saga cancel pay o-1 --reason asked").ends(0);
    for _ in 0..5 {
        settle(&server, "void", "nack --code BANK_500 --delay 0s");
    }
    assert_eq!(ids("saga ls --failing"), "o-1");
    for list in ["saga ls pay", "find o-1"] {
        let said = rail(&server, list).ends(0).stdout;
        assert!(said.lines().any(|line| line.contains("undo hold (failing") && line.contains("BANK_500")), "{said}");
    }
    assert_eq!(rail(&server, "saga ls -o jsonl").ends(0).json()["failing"], 1);
}
