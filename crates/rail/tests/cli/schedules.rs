//! `rail schedule` and `rail check schedules`.

use serde_json::Value;
use ticketrail_poll::{DEADLINE, poll};

use crate::server::Server;

const COUNT: &str = "\
saga: count-stock
deadline: 15m
steps:
  - { name: count, queue: stock.count }
  - { name: note, status: COUNTED }
";

/// What came of the runs of a schedule.
fn runs(server: &Server, schedule: &str) -> Vec<Value> {
    let shown = server.rail(&["schedule", "show", schedule, "-o", "json"]).ends(0).json();
    shown["runs"].as_array().expect("runs").clone()
}

#[test]
fn a_schedule_starts_sagas() {
    let server = Server::start(&[]);
    let put = ["schedule", "put", "stock", "@every 1s", "--saga", "count-stock", "all shelves"];
    server.rail(&put).ends(4).says("rail saga apply");
    server.rail_with(&["saga", "apply", "-"], COUNT).ends(0);
    server.rail(&[&put[..], &["--overlap", "replace"]].concat()).ends(2).says("FORBID or ALLOW");
    let listed = server.rail(&put).ends(0).stdout;
    assert!(listed.contains("saga count-stock"), "{listed}");
    let received = server.rail(&["msg", "receive", "stock.count", "--wait", "10s", "-o", "json"]).ends(0).json();
    assert_eq!(received[0]["body"].as_str(), Some("all shelves"));
    let first = runs(&server, "stock").remove(0);
    let (outcome, id) = (first["outcome"].as_str(), first["saga_id"].as_str().expect("a saga").to_owned());
    assert!(outcome == Some("unfinished") && id.starts_with("stock@"), "{first}");
    server.rail(&["msg", "ack", received[0]["lease_token"].as_str().expect("a token")]).ends(0);
    assert_eq!(runs(&server, "stock")[0]["outcome"].as_str(), Some("completed"));
    let shown = server.rail(&["saga", "show", "count-stock", &id, "-o", "json"]).ends(0).json();
    assert_eq!(shown["status"].as_str(), Some("COUNTED"));
    let found = server.rail(&["saga", "ls", "--search", "stock", "-o", "json"]).ends(0).json();
    assert!(found.as_array().is_some_and(|sagas| sagas.iter().any(|saga| saga["id"] == id.as_str())), "{found}");
}

#[test]
fn a_schedule_publishes_events_to_every_queue() {
    let server = Server::start(&[]);
    for queue in ["mail", "shop"] {
        server.rail(&["topic", "subscribe", "price-checks", queue, "--create"]).ends(0);
    }
    let file = server.dir.path().join("look.txt");
    std::fs::write(&file, "look").expect("written");
    let file = file.to_str().expect("a path");
    let put = ["schedule", "put", "prices", "@yearly", "--topic", "price-checks", "--type", "price.check"];
    server.rail(&[&put[..], &["look", "--file", file]].concat()).ends(2).says("leave one of them out");
    server.rail(&[&put[..], &["mail", "look"]].concat()).ends(2).says("leave the queue out");
    server.rail(&[&put[..], &["--file", file]].concat()).ends(0);
    let run = server.rail(&["schedule", "trigger", "prices", "-o", "json"]).ends(0).json();
    assert_eq!(run["event_id"], runs(&server, "prices")[0]["event_id"]);
    for queue in ["mail", "shop"] {
        let received = server.rail(&["msg", "receive", queue, "--wait", "5s", "-o", "json"]).ends(0).json();
        let headers = &received[0]["headers"];
        assert_eq!(
            (received[0]["body"].as_str(), headers["ticketrail-schedule"].as_str()),
            (Some("look"), Some("prices"))
        );
    }
}

#[test]
fn a_check_names_the_schedules_with_a_problem() {
    let server = Server::start(&[]);
    server.rail(&["schedule", "put", "fine", "@yearly", "jobs"]).ends(0);
    let fine = server.rail(&["check", "schedules"]).ends(0).stdout;
    assert_eq!(fine, "SCHEDULES OK - 1 schedules, none with a problem | problems=0;1;;0 schedules=1;;;0\n");
    server.rail(&["schedule", "put", "lost", "@every 1s", "gone", "--overlap", "allow"]).ends(0);
    server.rail(&["queue", "delete", "gone", "--yes"]).ends(0);
    let said = server.rail(&["check", "schedules", "lost"]).ends(1).stdout;
    assert!(said.contains("lost: its queue gone does not exist"), "{said}");
    let is_missed = || runs(&server, "lost").last().is_some_and(|run| run["outcome"] == "queue not found");
    poll(DEADLINE, || Ok(is_missed().then_some(()))).expect("a missed run");
    server.rail(&["queue", "create", "gone"]).ends(0);
    server.rail(&["schedule", "pause", "fine", "--reason", "holidays"]).ends(0);
    let said = server.rail(&["check", "schedules", "--crit", "1"]).ends(2).stdout;
    assert!(said.contains("fine: paused by ") && said.contains(": holidays"), "{said}");
    server.rail(&["check", "schedules", "fine", "--allow-paused"]).ends(0);
    server.rail(&["check", "schedules", "missing"]).ends(3);
}

#[test]
fn an_ambiguous_expression_is_refused_with_spellings_that_are_taken() {
    let server = Server::start(&[]);
    let put = |expression: &str| server.rail(&["schedule", "put", "report", expression, "reports", "-o", "json"]);
    for (ambiguous, spelling) in [("0 0 9 ? * 2-6", "0 0 9 ? * MON-FRI"), ("@every 5M", "@every 5m")] {
        put(ambiguous).ends(2).says(spelling);
        server.rail(&["schedule", "next", "--expression", ambiguous]).ends(2).says(spelling);
        assert_eq!(put(spelling).ends(0).json()["expression"], spelling);
    }
    assert_eq!(put("0 0/15 * * * ? *").ends(0).json()["expression"], "0 0/15 * * * ? *");
    put("@every 1month").ends(2).says("use a cron expression");
    put("CRON_TZ=Europe/Berlin 30 2 * * *").ends(2).says("--time-zone");
    server.rail(&["check", "schedules"]).ends(0);
}

#[test]
fn a_wrong_expression_is_told_what_one_looks_like() {
    let server = Server::start(&[]);
    for wrong in ["0 25 * * *", "tomorrow", "0 0 31 4,6,9,11 *"] {
        let ran = server.rail(&["schedule", "put", "nightly", wrong, "reports"]).ends(2).says("'30 2 * * MON-FRI'");
        assert!(!ran.stderr.contains("docs/limits.md"), "{}", ran.stderr);
    }
}
