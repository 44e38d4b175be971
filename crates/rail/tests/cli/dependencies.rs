//! `rail dependency`, and what other commands say of an open breaker.

use std::process::Stdio;

use ticketrail_poll::{DEADLINE, poll};

use crate::server::{Ran, Server};

#[test]
fn a_breaker_is_opened_by_hand_and_everyone_is_told() {
    let server = Server::start(&[]);
    let bind = ["queue", "create", "payments", "--dependency", "payment-gateway"];
    server.rail(&bind).ends(4).says("rail dependency put");
    server.rail(&["dependency", "put", "payment-gateway", "--max-leased", "50"]).ends(0);
    server.rail(&bind).ends(0);
    server.rail(&["msg", "send", "payments", "o-1"]).ends(0);
    server.rail(&["check", "dependencies"]).ends(0);

    let opened = server.rail(&["dependency", "open", "payment-gateway", "--reason", "INC-42"]).ends(0).stdout;
    assert!(opened.contains("payment-gateway  open"), "{opened}");
    let shown = server.rail(&["queue", "show", "payments"]).ends(0).stdout;
    assert!(shown.contains("held back: payment-gateway is open since 20"), "{shown}");
    assert!(server.rail(&["queue", "ls"]).ends(0).stdout.contains("payments (held)"));
    let said = server.rail(&["check", "dependencies"]).ends(1).stdout;
    assert!(said.contains("payment-gateway is open for") && said.contains("INC-42"), "{said}");
    let said = server.rail(&["check", "queue", "payments", "--depth-crit", "9"]).ends(0).stdout;
    assert!(said.contains("payment-gateway is open since"), "{said}");
    server.rail(&["dependency", "delete", "payment-gateway", "--yes"]).ends(5).says("rail queue update --dependency");

    server.rail(&["dependency", "close", "payment-gateway", "--reason", "INC-42"]).ends(0);
    let received = server.rail(&["msg", "receive", "payments", "--wait", "5s", "-o", "json"]).ends(0).json();
    let token = received[0]["lease_token"].as_str().expect("a token").to_owned();
    let nack = ["msg", "nack", &token, "--unavailable", "--code", "503", "-o", "json"];
    assert_eq!(server.rail(&nack).ends(0).json()[0]["outcome"], "delayed");
    let stats = server.rail(&["queue", "show", "payments", "-o", "json"]).ends(0).json()["stats"].clone();
    assert_eq!((stats["held"].as_u64(), stats["failed"].as_u64()), (Some(1), Some(0)));
    server.rail(&["queue", "update", "payments", "--dependency", "none"]).ends(0);
    server.rail(&["dependency", "delete", "payment-gateway", "--yes"]).ends(0);
}

#[test]
fn a_hold_lasts_for_its_delay() {
    let server = Server::start(&[]);
    let id = server.rail(&["msg", "send", "payments", "o-1", "-o", "json"]).ends(0).json()[0]["id"].clone();
    let received = server.rail(&["msg", "receive", "payments", "-o", "json"]).ends(0).json();
    let token = received[0]["lease_token"].as_str().expect("a token");
    server.rail(&["msg", "nack", token, "--unavailable", "--delay", "2h"]).ends(0);
    let held = server.rail(&["msg", "get", id.as_str().expect("an id"), "-o", "json"]).ends(0).json();
    let time = |key: &str| humantime::parse_rfc3339(held[key].as_str().expect(key)).expect("a time");
    let hold = time("available_at").duration_since(time("enqueued_at")).expect("a later time");
    assert_eq!((hold.as_secs() / 3_600, held["failures"].as_u64()), (2, Some(0)), "{held}");
}

#[test]
fn a_command_that_cannot_reach_its_partner_opens_the_breaker() {
    let server = Server::start(&[]);
    server.rail(&["dependency", "put", "payment-gateway", "--breaker-signals", "2"]).ends(0);
    server.rail(&["queue", "create", "payments", "--dependency", "payment-gateway"]).ends(0);
    server.rail_with(&["msg", "send", "payments", "--lines"], "o-1\no-2\no-3\n").ends(0);
    let mut work = server.command(env!("CARGO_BIN_EXE_rail"));
    work.args(["work", "payments", "-o", "jsonl", "--exec", "echo 'no upstream' >&2; exit 69"]);
    let worker = work.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("started");
    let open = poll(DEADLINE, || {
        let shown = server.rail(&["dependency", "show", "payment-gateway", "-o", "json"]).ends(0).json();
        Ok((shown["breaker"]["state"] != "closed").then_some(shown))
    });
    let open = open.expect("an open breaker");
    assert_eq!((&open["breaker"]["text"], &open["breaker"]["opened"]), (&"no upstream".into(), &1.into()));
    let pid = nix::unistd::Pid::from_raw(i32::try_from(worker.id()).expect("a pid"));
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM).expect("a signal");
    Ran::new(&["work"], worker.wait_with_output().expect("ended")).ends(0);
    let stats = server.rail(&["queue", "show", "payments", "-o", "json"]).ends(0).json()["stats"].clone();
    assert_eq!((stats["failed"].as_u64(), stats["moved_out"].as_u64()), (Some(0), Some(0)));
    assert!(stats["held"].as_u64().is_some_and(|held| held >= 2), "{stats}");
}

#[test]
fn dependencies_come_from_a_file_with_the_queues_that_name_them() {
    let server = Server::start(&[]);
    let file = "[dependencies.payment-gateway]\nmax_leased = 50\nrate = 20\nbreaker_pause = \"10s\"\n\
                [queues.payments]\ndependencies = [\"payment-gateway\"]\nmax_leased = 20\n";
    server.rail_with(&["apply", "-f", "-", "--yes"], file).ends(0).says("2 changes made");
    server.rail_with(&["diff", "-f", "-"], file).ends(0).says("nothing to change");
    let exported = server.rail(&["export"]).ends(0).stdout;
    assert!(exported.contains("breaker_pause = \"10s\""), "{exported}");
    server.rail_with(&["diff", "-f", "-"], &exported).ends(0).says("nothing to change");
}
