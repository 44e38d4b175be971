//! Stuck steps and the commands that `rail` suggests for them; sagas whose definition has moved its events.

use ticketrail_poll::{DEADLINE, poll};

use crate::orders::{rail, settle, shows, states};
use crate::server::Server;

const ORDER: &str = "\
saga: order
deadline: 1h
steps:
  - { name: split, queue: split, pivot: true }
  - { name: parcels, each: steps.split.output.parcels, steps: [{ name: pack, queue: pack }] }
  - { name: pause, wait_until: steps.split.output.at }
  - { name: paid, signal: true }
  - { name: ship, queue: ship }
";

/// The output of `split` that makes each kind of step stuck, and how many commands are suggested for it.
const OUTPUTS: [(&str, usize); 4] = [
    (r#"{"parcels":null}"#, 1),
    (r#"{"parcels":[1]}"#, 3),
    (r#"{"parcels":[],"at":"soon"}"#, 3),
    (r#"{"parcels":[],"at":"2020-01-31T09:30+0100"}"#, 3),
];

fn make_stuck(server: &Server, id: &str, output: &str) {
    server.rail(&["saga", "start", "order", "--", id, "{}"]).ends(0);
    let token = rail(server, "msg receive split --wait 20s -o jsonl").ends(0).json()["lease_token"].clone();
    server.rail(&["msg", "ack", token.as_str().expect("a token"), "--result", output]).ends(0);
    if output.contains("[1]") {
        settle(server, "pack", "nack --permanent --code TORN");
    } else if output.contains("2020") {
        server
            .rail(&["saga", "complete", "--fail", "DECLINED", "--reason", "no funds", "--", "order", id, "paid"])
            .ends(0);
    }
}

#[test]
fn every_command_that_is_suggested_for_a_stuck_step_is_accepted() {
    for (output, count) in OUTPUTS {
        let server = Server::start(&[]);
        server.rail_with(&["saga", "apply", "-"], ORDER).ends(0);
        for number in 0..count {
            // The newest saga is not the first of the list, so the commands come from its own page.
            let id = format!("-o's {number}");
            make_stuck(&server, &id, output);
            let shown = server.rail(&["saga", "show", "--", "order", &id]).ends(0).stdout;
            let commands: Vec<&str> = shown.lines().filter_map(|line| line.get(line.find("rail saga")?..)).collect();
            assert_eq!(commands.len(), count, "{shown}");
            if number == 0 {
                let said = rail(&server, "saga stuck").ends(0).stderr;
                let listed = said.lines().filter_map(|line| line.strip_prefix("  ")?.split("  #").next());
                assert_eq!(listed.collect::<Vec<_>>(), commands, "{said}");
            }
            let line = commands[number].replacen("rail", env!("CARGO_BIN_EXE_rail"), 1);
            let ran = server.command("sh").args(["-c", &line]).output().expect("a shell");
            assert!(ran.status.success(), "{line}: {}", String::from_utf8_lossy(&ran.stderr));
            // The next saga must find the queue empty.
            if output.contains("[1]") && number == 0 {
                settle(&server, "pack", "ack");
            }
        }
    }
}

#[test]
fn a_suggested_command_reaches_the_cluster_that_the_flags_named() {
    let (meant, other) = (Server::start(&[]), Server::start(&[]));
    meant.rail_with(&["saga", "apply", "-"], ORDER).ends(0);
    make_stuck(&meant, "o-1", OUTPUTS[2].0);
    let shown = other.rail(&["saga", "--address", &meant.address, "show", "order", "o-1"]).ends(0).stdout;
    let line = shown.lines().find_map(|line| line.get(line.find("rail saga")?..)).expect("a command");
    let line = line.replacen("rail", env!("CARGO_BIN_EXE_rail"), 1);
    let ran = other.command("sh").args(["-c", &line]).output().expect("a shell");
    assert!(ran.status.success(), "{line}: {}", String::from_utf8_lossy(&ran.stderr));

    let note = format!("to reach the same cluster, add --address {}", meant.address);
    other.rail(&["queue", "show", "absent", "--address", &meant.address]).ends(4).says(&note);
    assert!(!meant.rail(&["queue", "show", "absent"]).ends(4).stderr.contains("note:"));
}

#[test]
fn a_repeated_failure_gives_up_nothing() {
    let server = Server::start(&[]);
    server.rail_with(&["saga", "apply", "-"], ORDER).ends(0);
    let declined = ["saga", "complete", "order", "o-1", "paid", "--fail", "DECLINED", "--reason", "no funds"];
    make_stuck(&server, "o-1", OUTPUTS[3].0);
    let said = server.rail(&declined).ends(0).stdout;
    assert!(said.contains("failed before") && said.contains("stuck: the saga waits"), "{said}");
    rail(&server, "saga complete order o-1 ship --give-up --reason early").ends(5).says("is not stuck");
    assert_eq!(states(&server, "order o-1"), "running done skipped done stuck pending");

    let give_up = "saga complete order o-1 paid --give-up --reason forgiven";
    assert_eq!(rail(&server, &format!("{give_up} -o json")).ends(0).json()["done"], "given_up");
    assert!(rail(&server, give_up).ends(0).stdout.contains("given up before"));
    assert_eq!(states(&server, "order o-1"), "running done skipped done given_up live");
}

#[test]
fn a_version_without_events_says_that_older_sagas_still_get_theirs() {
    let server = Server::start(&[]);
    let with = "saga: order\ndeadline: 1h\nevents: {queue: inbox}\nsteps:\n  - {name: approve, signal: true, done_on: Approved}\n";
    server.rail_with(&["saga", "apply", "-"], with).ends(0);
    rail(&server, "saga start order o-1 x").ends(0);
    let without = "saga: order\ndeadline: 1h\nsteps:\n  - {name: approve}\n";
    server
        .rail_with(&["saga", "apply", "-"], without)
        .ends(0)
        .says("inbox are taken until order's unfinished sagas (1)");
    shows(&server, "order o-1", &["events Approved completes it"]);
    rail(&server, "msg send inbox x --type Approved --group o-1").ends(0);
    poll(DEADLINE, || Ok((states(&server, "order o-1") == "completed done").then_some(())))
        .expect("the event is taken");
}

#[test]
fn a_suggested_command_names_its_namespace() {
    let server = Server::start(&[]);
    rail(&server, "queue create jobs -n shop --max-depth 1").ends(0);
    rail(&server, "queue create jobs -n shop --max-depth 2").ends(5).says("`rail queue show -n shop jobs`");
    rail(&server, "queue pause jobs -n shop --reason audit").ends(0);
    assert!(rail(&server, "msg receive jobs -n shop").stderr.contains("`rail queue resume -n shop jobs`"));
    rail(&server, "queue close jobs -n shop").ends(0);
    rail(&server, "msg send jobs x -n shop").ends(5).says("`rail queue reopen -n shop jobs`");
    rail(&server, "dlq redrive jobs -n shop --yes").ends(4).says("`rail dlq causes -n shop jobs");
}

#[test]
fn a_suggested_command_names_the_default_namespace_if_the_environment_has_another() {
    let server = Server::start(&[]);
    server.rail_with(&["saga", "apply", "-"], ORDER).ends(0);
    make_stuck(&server, "o-1", OUTPUTS[3].0);
    let mut show = server.command(env!("CARGO_BIN_EXE_rail"));
    let shown = show.env("TICKETRAIL_NAMESPACE", "eu").args(["saga", "show", "-n", "default", "order", "o-1"]).output();
    let shown = String::from_utf8(shown.expect("it runs").stdout).expect("text");
    assert!(shown.contains("rail saga complete -n default order o-1 paid --give-up"), "{shown}");
}

#[test]
fn a_prune_keeps_the_subscription_of_an_old_queue_of_events_until_its_sagas_have_ended() {
    let server = Server::start(&[]);
    let apply = |queue: &str, event: &str| {
        let file = format!(
            "topics: {{payments: {{subscriptions: {{{queue}: {{types: [{event}]}}}}}}}}
sagas:
  order: {{deadline: 1h, events: {{queue: {queue}}}, steps: [{{name: paid, signal: true, done_on: {event}}}]}}
"
        );
        server.rail_with(&["apply", "-f", "-", "--prune", "--yes"], &file).ends(0)
    };
    apply("old", "Paid");
    rail(&server, "saga start order o-1 x").ends(0);
    apply("new", "Settled").says("the subscription of old to payments is kept").says("events must arrive in new");
    apply("new", "Settled").says("the subscription of old to payments is kept");
    rail(&server, "topic publish payments x --type Paid --aggregate o-1").ends(0);
    poll(DEADLINE, || Ok((states(&server, "order o-1") == "completed done").then_some(())))
        .expect("the event is taken");
    apply("new", "Settled");
    rail(&server, "queue show old").ends(4);
    assert!(!rail(&server, "topic show payments -o json").ends(0).stdout.contains("\"old\""));
}
