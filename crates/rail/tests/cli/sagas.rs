//! `rail saga` and `rail check sagas`.

use ticketrail_poll::{DEADLINE, poll};

use crate::server::Server;

const ORDER: &str = "\
saga: order
deadline: 15m
steps:
  - { name: pay, queue: payment, undo: payment.void, status: PAID }
  - { name: accept, signal: true }
  - { name: confirm, pivot: true, status: CONFIRMED }
cancelled: { status: CANCELLED }
review: { owner: bank-team, queue: bank.review }
";

/// Writes a definition into the server's directory, and stores it.
pub(crate) fn apply(server: &Server) {
    let file = server.dir.path().join("order.yaml");
    std::fs::write(&file, ORDER).expect("written");
    let stored = server.rail(&["saga", "apply", file.to_str().expect("a path"), "-o", "json"]).ends(0).json();
    assert_eq!((stored[0]["definition"].as_str(), stored[0]["version"].as_u64()), (Some("order"), Some(1)));
}

/// Receives the message of a step, and acks it.
fn work(server: &Server, queue: &str) {
    let received = server.rail(&["msg", "receive", queue, "--wait", "5s", "-o", "json"]).ends(0).json();
    server.rail(&["msg", "ack", received[0]["lease_token"].as_str().expect("a token")]).ends(0);
}

#[test]
fn an_order_goes_from_its_definition_to_its_end() {
    let server = Server::start(&[]);
    server.rail(&["saga", "ls"]).ends(0).says("rail saga apply");
    server.rail(&["saga", "start", "order", "o-1", "espresso"]).ends(4).says("rail saga apply");
    apply(&server);
    let started = server.rail(&["saga", "start", "order", "o-1", "espresso", "-o", "json"]).ends(0).json();
    assert_eq!((started["phase"].as_str(), started["repeat"].as_bool()), (Some("running"), Some(false)));
    let again = server.rail(&["saga", "start", "order", "o-1", "espresso", "-o", "json"]).ends(0).json();
    assert_eq!(again["repeat"].as_bool(), Some(true));
    server.rail(&["saga", "start", "order", "o-1", "tea"]).ends(5);

    let shown = server.rail(&["saga", "show", "order", "o-1"]).ends(0).stdout;
    assert!(shown.contains("waits for      a worker of payment to do pay, since "), "{shown}");
    work(&server, "payment");
    let shown = server.rail(&["saga", "show", "order", "o-1", "--payloads"]).ends(0).stdout;
    for says in ["where          running, PAID", "the signal accept, since ", "input          espresso", "step_done"] {
        assert!(shown.contains(says), "expected {says:?} in {shown}");
    }
    let complete = ["saga", "complete", "order", "o-1", "accept", "--reason", "called the store"];
    let completed = server.rail(&complete).ends(0).stdout;
    assert!(completed.contains("done   completed\nstate  done\nphase  completed\n"), "{completed}");
    let shown = server.rail(&["saga", "show", "order", "o-1", "-o", "json"]).ends(0).json();
    assert_eq!((shown["phase"].as_str(), shown["status"].as_str()), (Some("completed"), Some("CONFIRMED")));
    server.rail(&["saga", "cancel", "order", "o-1", "--reason", "late"]).ends(5).says("rail saga show");
    server.rail(&["saga", "delete", "order", "--yes"]).ends(0);
    server.rail(&["saga", "show", "order", "o-1"]).ends(4).says("rail saga ls");
}

#[test]
fn a_cancelled_order_is_undone_and_checks_say_how_sagas_are() {
    let server = Server::start(&[]);
    apply(&server);
    server.rail(&["saga", "start", "order", "o-1", "espresso"]).ends(0);
    work(&server, "payment");
    server.rail(&["saga", "delete", "order", "--yes"]).ends(5).says("1 of \"order\" have not");
    let checked = server.rail(&["check", "sagas", "order"]).ends(0).stdout;
    assert_eq!(
        checked,
        "SAGAS OK - order: 0 need attention, 1 not finished, 0 undone so far | stuck=0;1;;0 unfinished=1;;;0 undone=0c;;;0\n"
    );
    server.rail(&["saga", "cancel", "order", "o-1", "--reason", "the shopper asked"]).ends(0);
    // The bank says that it cannot give the money back: a person must.
    let received = server.rail(&["msg", "receive", "payment.void", "--wait", "5s", "-o", "json"]).ends(0).json();
    let token = received[0]["lease_token"].as_str().expect("a token");
    server.rail(&["msg", "nack", token, "--permanent", "--code", "CLOSED"]).ends(0);
    let mend = "rail saga retry order o-1 pay --reason WHY";
    let stuck = server.rail(&["saga", "stuck", "-o", "json"]).ends(0).json();
    assert_eq!((&stuck[0]["id"], &stuck[0]["step"], &stuck[0]["undo"]), (&"o-1".into(), &"pay".into(), &true.into()));
    assert_eq!((&stuck[0]["why"], &stuck[0]["owner"]), (&"CLOSED".into(), &"bank-team".into()));
    assert_eq!(&stuck[0]["mend"], mend);
    let stuck = server.rail(&["saga", "stuck"]).ends(0).says(mend).stdout;
    assert!(stuck.lines().all(|line| line.len() <= 100) && stuck.contains("undo pay"), "{stuck}");
    let asked = server.rail(&["msg", "peek", "bank.review", "-o", "json"]).ends(0).json();
    assert!(asked[0]["body"].as_str().is_some_and(|body| body.contains("needs a person (CLOSED)")), "{asked}");
    server.rail(&["check", "sagas"]).ends(1);
    server.rail(&["saga", "retry", "order", "o-1", "pay", "--reason", "the bank is open"]).ends(0);
    let asked = server.rail(&["msg", "peek", "bank.review", "--state", "any", "-o", "json"]).ends(0).json();
    assert_eq!(asked, serde_json::json!([]), "the owner is not asked any more");
    work(&server, "payment.void");
    let listed = server.rail(&["saga", "ls", "order", "--phase", "compensated", "-o", "json"]).ends(0).json();
    assert_eq!((listed[0]["id"].as_str(), listed[0]["status"].as_str()), (Some("o-1"), Some("CANCELLED")));
    server.rail(&["saga", "stuck"]).ends(0).says("no saga needs attention");
}

#[test]
fn many_that_need_a_person_are_helped_at_once_or_by_hand() {
    let server = Server::start(&[]);
    apply(&server);
    server.rail(&["saga", "stuck", "oder"]).ends(4).says("rail saga ls");
    server.rail(&["saga", "ls", "oder"]).ends(4).says("rail saga ls");
    for id in ["o-1", "o-2", "o-3"] {
        server.rail(&["saga", "start", "order", id, "espresso"]).ends(0);
        work(&server, "payment");
        server.rail(&["saga", "cancel", "order", id, "--reason", ""]).ends(2).says("expected a reason");
        server.rail(&["saga", "cancel", "order", id, "--reason", "the shopper asked"]).ends(0);
    }
    // A late word of the worker about the step does not count as its undo.
    let complete = ["saga", "complete", "order", "o-1", "pay", "--reason", "late"];
    let late = server.rail(&complete).ends(0).stdout;
    assert!(late.contains("done   completed before\nstate  undoing\n"), "{late}");
    // The operator who empties the queue is told what becomes of these sagas.
    let purge = ["queue", "purge", "payment.void", "--yes"];
    server.rail(&purge).ends(0).says("the undo of pay of order, which has 3 unfinished sagas");
    let stuck = || server.rail(&["saga", "stuck", "order", "-o", "json"]).ends(0).json();
    let all_are_stuck = || stuck().as_array().is_some_and(|lines| lines.len() == 3);
    poll(DEADLINE, || Ok(all_are_stuck().then_some(()))).expect("all need a person");
    let by_hand = server.rail(&[&complete[..], &["--undo", "-o", "json"]].concat()).ends(0).json();
    assert_eq!((&by_hand["undo"], &by_hand["phase"]), (&true.into(), &"compensated".into()));
    let retry = ["saga", "retry", "order", "--all", "--reason", "the bank is back", "-o", "json"];
    server.rail(&[&retry[..], &["--step", "pray"]].concat()).ends(2).says("rail saga graph order");
    let retried = server.rail(&[&retry[..], &["--step", "pay"]].concat()).ends(0).json();
    assert_eq!(&retried["steps"], 2);
    assert_eq!(stuck(), serde_json::json!([]));
    server.rail(&["queue", "pause", "payment.void", "--reason", "audit"]).ends(0);
    let shown = server.rail(&["saga", "show", "order", "o-2"]).ends(0).stdout;
    assert!(shown.contains("nothing leaves payment.void before it is resumed: audit"), "{shown}");
    assert!(shown.contains(": the undo of pay needs attention\n"), "{shown}");
}

#[test]
fn a_mistake_in_a_definition_is_named_with_its_line() {
    let server = Server::start(&[]);
    let refused = |from: &str, to: &str| {
        let text = ORDER.replacen(from, to, 1);
        assert_ne!(text, ORDER, "{from}");
        server.rail_with(&["saga", "apply", "-"], &text).ends(2)
    };
    refused("deadline: 15m", "deadline: soon").says("-:2: deadline: expected a duration such as 30s");
    // These the server finds.
    refused("signal: true", "signal: true, after: [nobody]").says("-:5: steps[1].after: expected names of steps");
    refused("signal: true", "signal: true, window: 1h").says("-:5: steps[1].window: expected at most");
    server.rail(&["saga", "ls", "-o", "json"]).ends(0).says("no definitions yet");
    // The graph is checked in the same way, and nothing is stored.
    let graph = |text: &str| server.rail_with(&["saga", "graph", "--file", "-"], text);
    graph(&ORDER.replacen("signal: true", "signal: true, after: [nobody]", 1)).ends(2).says("-:5: steps[1].after");
    graph(&ORDER.replacen("signal: true", "signal: true, after: [confirm]", 1)).ends(2).says("wait for each other");
    let later = "  - name: tell\n    queue: mail\n    retry: { max_attempts: 3 }\ncancelled:";
    graph(&ORDER.replacen("cancelled:", later, 1)).ends(0).says("-:9: max_attempts of tell has no effect");
    let picture = server.rail_with(&["saga", "graph", "--file", "-", "--mermaid"], ORDER).ends(0).stdout;
    assert!(picture.starts_with("flowchart TD\n"), "{picture}");
}

#[test]
fn one_on_call_sees_what_went_wrong_and_who_has_the_step() {
    let server = Server::start(&[]);
    apply(&server);
    server.rail(&["saga", "start", "order", "o-1", "espresso"]).ends(0);
    let receive = ["msg", "receive", "payment", "--wait", "5s", "--worker", "w-7", "-o", "json"];
    let token = || server.rail(&receive).ends(0).json()[0]["lease_token"].as_str().expect("a token").to_owned();
    let nack = ["msg", "nack", &token(), "--code", "BUSY", "--text", "the bank is busy", "--delay", "0s"];
    server.rail(&nack).ends(0);
    let token = token();
    let shown = server.rail(&["saga", "show", "order", "o-1"]).ends(0).stdout;
    for says in ["  failed       once; the last: BUSY: the bank is busy\n", "  held by      w-7, for another "] {
        assert!(shown.contains(says), "expected {says:?} in {shown}");
    }
    assert!(shown.lines().all(|line| line.len() <= 100), "{shown}");
    let shown = server.rail(&["saga", "show", "order", "o-1", "-o", "json"]).ends(0).json();
    let step = &shown["steps"][0];
    assert_eq!((&step["last_failure"]["code"], &step["lease"]["worker"]), (&"BUSY".into(), &"w-7".into()));

    server.rail(&["msg", "ack", &token, "--result", "hold 3"]).ends(0);
    let shown = server.rail(&["saga", "show", "order", "o-1", "-o", "json"]).ends(0).json();
    let step = &shown["steps"][0];
    assert_eq!((&step["state"], &step["output_bytes"]), (&"done".into(), &6.into()));
    assert!(step["since"].is_string() && step.get("output").is_none(), "{step}");
    let shown = server.rail(&["saga", "show", "order", "o-1"]).ends(0).stdout;
    assert!(shown.contains("6 bytes") && shown.contains("--payloads"), "{shown}");
}

#[test]
fn a_change_says_what_has_happened() {
    let server = Server::start(&[]);
    apply(&server);
    let cancel = ["saga", "cancel", "order", "o-9", "--reason", "mistyped"];
    let noted = server.rail(&cancel).ends(0).stdout;
    assert!(noted.contains("none has started with this id"), "{noted}");
    let again = server.rail(&[&cancel[..], &["-o", "json"]].concat()).ends(0).json();
    assert_eq!((&again["never_started"], &again["repeat"]), (&true.into(), &true.into()));

    server.rail(&["saga", "start", "order", "o-1", "espresso"]).ends(0);
    work(&server, "payment");
    let fail = ["saga", "complete", "order", "o-1", "accept", "--reason", "called the store", "--fail", "CLOSED"];
    let failed = server.rail(&fail).ends(0).stdout;
    assert!(failed.contains("done   failed\nstate  failed\nphase  compensating\n"), "{failed}");
    let cancel = ["saga", "cancel", "order", "o-1", "--reason", "late", "-o", "json"];
    let cancelled = server.rail(&cancel).ends(0).json();
    assert_eq!((&cancelled["never_started"], &cancelled["repeat"]), (&false.into(), &true.into()));
    server.rail(&["saga", "start", "order", "o-1\n2", "espresso"]).ends(2).says("no control characters");
}

#[test]
fn a_saga_that_fails_as_it_starts_is_not_called_cancelled() {
    let server = Server::start(&[]);
    let steps = "[{name: a, queue: a, when: input.total > 100}, {name: b, queue: b, when: steps.a.output.risk == 1}]";
    server.rail_with(&["saga", "apply", "-"], &format!("{{saga: order, deadline: 1h, steps: {steps}}}")).ends(0);
    let start = |id| server.rail(&["saga", "start", "order", id, r#"{"total":5}"#, "-o", "json"]).ends(5);
    let failed = start("o-1").says("was undone at once").json();
    assert_eq!((&failed["done"], &failed["never_started"]), (&"started".into(), &false.into()));
    server.rail(&["saga", "cancel", "order", "o-2", "--reason", "early"]).ends(0);
    assert_eq!(start("o-2").json()["never_started"], true);
}
