//! Trouble shows in lists and checks before anyone knows the id of a saga.

use serde_json::{Value, json};
use ticketrail_poll::{DEADLINE, poll};

use crate::server::Server;
use crate::token;

fn define(server: &Server, text: &str) {
    let file = server.dir.path().join("saga.yaml");
    std::fs::write(&file, text).expect("written");
    server.rail(&["saga", "apply", file.to_str().expect("a path")]).ends(0);
}

/// The names of the queues that the list flags.
fn without_worker(server: &Server) -> Vec<String> {
    let queues = server.rail(&["queue", "ls", "-o", "json"]).ends(0).json();
    let flagged = queues.as_array().expect("a list").iter().filter(|queue| queue["no_worker"] == true);
    flagged.map(|queue| queue["name"].as_str().expect("a name").to_owned()).collect()
}

/// One test for all views, because a queue is flagged only after 10 s.
#[test]
fn a_queue_of_steps_without_a_worker_is_flagged_everywhere() {
    let server = Server::start(&["--console", "true"]);
    let trip = |queue: &str| {
        let steps = format!("[{{name: hold, queue: hold, undo: void}}, {{name: pay, queue: {queue}}}]");
        define(&server, &format!("saga: trip\ndeadline: 1h\nreview: {{queue: desk}}\nsteps: {steps}\n"));
    };
    trip("pay");
    // These wait for an operator, not for a worker: a review, a dead letter, and a paused queue.
    server.rail(&["msg", "send", "desk", "x"]).ends(0);
    server.rail(&["queue", "create", "mail", "--dead-letter-queue", "failed"]).ends(0);
    server.rail(&["msg", "send", "mail", "x"]).ends(0);
    server.rail(&["msg", "nack", &token(&server, "mail"), "--permanent", "--code", "NO"]).ends(0);
    server.rail(&["msg", "send", "paused", "x"]).ends(0);
    server.rail(&["queue", "pause", "paused", "--reason", "INC-42"]).ends(0);
    // Its worker is busy with one message, and does not ask for the other.
    for body in ["x", "y"] {
        server.rail(&["msg", "send", "busy", body]).ends(0);
    }
    server.rail(&["msg", "receive", "busy", "--lease", "1h", "--worker", "slow"]).ends(0);
    server.rail(&["msg", "send", "nightly", "x"]).ends(0);
    server.rail(&["saga", "start", "trip", "t1", "x"]).ends(0);
    server.rail(&["msg", "ack", &token(&server, "hold")]).ends(0);
    // Only the version of the saga names its queue.
    trip("pay.v2");

    poll(DEADLINE, || Ok(without_worker(&server).contains(&"pay".to_owned()).then_some(()))).expect("a flag");
    assert_eq!(without_worker(&server), ["nightly", "pay"]);
    assert!(server.rail(&["queue", "ls"]).ends(0).stdout.contains("pay (no worker)"));
    assert!(server.rail(&["top", "--once", "--interval", "200ms"]).ends(0).stdout.contains("pay (no worker)"));
    let shown = server.rail(&["queue", "show", "pay"]).ends(0).stdout;
    assert!(shown.contains("no worker is receiving the steps of trip"), "{shown}");
    let busy = server.rail(&["queue", "show", "busy", "-o", "json"]).ends(0).json();
    assert_eq!((&busy["workers"][0]["name"], &busy["workers"][0]["leases"]), (&json!("slow"), &json!(1)));

    let said = server.rail(&["check", "sagas"]).ends(1).stdout;
    assert!(said.contains("no worker is receiving from pay") && said.contains("no_worker=1;1;;0"), "{said}");
    server.rail(&["check", "sagas", "trip", "--no-worker-crit", "1"]).ends(2);
    server.rail(&["check", "sagas", "--no-worker-warn", "0"]).ends(0);
    server.rail(&["check", "queue", "pay"]).ends(1);
    server.rail(&["check", "queue", "pay", "--depth-crit", "9", "--no-worker", "ok"]).ends(0);
    // A check of another queue ends as it always has, unless it is asked to mind.
    server.rail(&["check", "queue", "nightly"]).ends(3);
    server.rail(&["check", "queue", "nightly", "--depth-crit", "9"]).ends(0);
    server.rail(&["check", "queue", "nightly", "--no-worker", "critical"]).ends(2);
    server.rail(&["check", "queue", "busy", "--no-worker", "critical"]).ends(0);

    for path in ["/", "/sagas", "/queue?name=pay", "/saga?definition=trip&id=t1"] {
        poll(DEADLINE, || Ok(server.get(path).contains("No worker is receiving").then_some(()))).expect(path);
    }
    assert!(server.get("/sagas").contains("no worker is receiving from pay"));

    token(&server, "pay");
    assert_eq!(without_worker(&server), ["nightly"]);
    server.rail(&["check", "sagas"]).ends(0);
}

#[test]
fn an_undo_that_keeps_failing_is_a_warning() {
    let server = Server::start(&[]);
    define(
        &server,
        "saga: trip\ndeadline: 1h\nsteps: [{name: hold, queue: hold, undo: void}, {name: hook, signal: true}]\n",
    );
    server.rail(&["saga", "start", "trip", "t1", "x"]).ends(0);
    server.rail(&["msg", "ack", &token(&server, "hold")]).ends(0);
    server.rail(&["saga", "cancel", "trip", "t1", "--reason", "x"]).ends(0);
    let fail = || server.rail(&["msg", "nack", &token(&server, "void"), "--code", "BANK_500", "--delay", "0s"]).ends(0);
    for _ in 0..4 {
        fail();
    }
    server.rail(&["check", "sagas"]).ends(0);
    fail();
    let report = server.rail(&["check", "sagas", "-o", "json"]).ends(1).json();
    let text = report["text"].as_str().expect("a text");
    assert!(text.contains("1 failing (trip t1: the undo of hold has failed 5 times, BANK_500)"), "{text}");
    let names: Vec<&Value> =
        report["figures"].as_array().expect("figures").iter().map(|figure| &figure["name"]).collect();
    assert_eq!(names, ["stuck", "unfinished", "undone", "failing"]);
    server.rail(&["check", "sagas", "trip", "--failing-crit", "1"]).ends(2);
    server.rail(&["check", "sagas", "--failing-warn", "0"]).ends(0);
    server.rail(&["msg", "ack", &token(&server, "void")]).ends(0);
    server.rail(&["check", "sagas"]).ends(0);
}
