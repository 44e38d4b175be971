//! Workers of sagas without an SDK: the script of docs/how-to/shell-workers.md plays all parts of one.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;

use ticketrail_poll::{DEADLINE, poll};

use crate::background::{Background, written};
use crate::orders::{rail, settle, states};
use crate::server::{Ran, Server};

/// The block of the page that begins with this line.
fn block(begins: &str) -> String {
    let page = Path::new("../../docs/how-to/shell-workers.md");
    let page = std::fs::read_to_string(page).expect("the page");
    let (_, rest) = page.split_once(begins).expect("the block");
    format!("{begins}{}", rest.split_once("```").expect("its end").0)
}

#[test]
fn a_script_does_a_step_and_undoes_it() {
    let server = Server::start(&[]);
    let dir = server.dir.path();
    server.rail_with(&["saga", "apply", "-"], &block("saga: shop\n")).ends(0);
    let script = dir.join("money.sh");
    std::fs::write(&script, block("#!/bin/sh\n")).expect("written");
    std::fs::set_permissions(&script, PermissionsExt::from_mode(0o755)).expect("executable");
    let mut work = server.command(env!("CARGO_BIN_EXE_rail"));
    work.args(["work", "money.hold", "money.void", "--exec", "./money.sh", "-o", "jsonl"]).current_dir(dir);
    let worker = work.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("started");

    server.rail(&["saga", "start", "shop", "o-1", "espresso"]).ends(0);
    let received = server.rail(&["msg", "receive", "parcel.send", "--wait", "20s", "-o", "json"]).ends(0).json();
    let step = &received[0]["saga"];
    assert_eq!((&received[0]["body"], &step["step"]), (&"espresso".into(), &"send-parcel".into()));
    assert_eq!(step["outputs"], serde_json::json!({"hold-money": "held 3 euros"}));
    assert_eq!(step["idempotency_key"], "default|shop|send-parcel|do|o-1");
    let token = received[0]["lease_token"].as_str().expect("a token");
    server.rail(&["msg", "nack", token, "--permanent", "--code", "NO_VAN"]).ends(0);
    let undone = poll(DEADLINE, || {
        let shown = server.rail(&["saga", "show", "shop", "o-1", "-o", "json"]).ends(0).json();
        Ok((shown["phase"] == "compensated").then_some(shown))
    });
    assert_eq!(undone.expect("undone")["steps"][0]["state"], "undone");

    let pid = nix::unistd::Pid::from_raw(i32::try_from(worker.id()).expect("a pid"));
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM).expect("a signal");
    let ran = Ran::new(&["work"], worker.wait_with_output().expect("ended")).ends(0);
    assert!(ran.stderr.contains("gave back: held 3 euros"), "{}", ran.stderr);
}

#[test]
fn the_script_runs_an_undo_from_a_migration_without_a_record_of_its_step() {
    let (server, shop) = (Server::start(&[]), block("saga: shop\n"));
    server.rail_with(&["saga", "apply", "-"], &shop.replace(", undo: money.void", "")).ends(0);
    rail(&server, "saga start shop o-1 espresso").ends(0);
    settle(&server, "money.hold", "ack --result h-1");
    server.rail_with(&["saga", "apply", "-"], &shop).ends(0);
    rail(&server, "saga migrate shop --to 2 --all --reason refunds").ends(0);
    // This step is in doubt, but the script would know of it.
    rail(&server, "saga start shop o-2 espresso --header ticketrail-new-undo=done").ends(0);
    settle(&server, "money.hold", "nack");
    for id in ["o-1", "o-2"] {
        rail(&server, &format!("saga cancel shop {id} --reason asked")).ends(0);
    }
    let worker = Background::rail(&server, &["work", "money.void", "--exec", &block("#!/bin/sh\n")]);
    let is_undone = |id| states(&server, &format!("shop {id}")).starts_with("compensated undone");
    poll(DEADLINE, || Ok((is_undone("o-1") && is_undone("o-2")).then_some(()))).expect("both are undone");
    let said = worker.said();
    assert!(said.contains("gave back: h-1") && said.matches("gave back:").count() == 1, "{said}");
}

#[test]
fn the_script_rejects_such_an_undo_if_its_step_is_in_doubt() {
    let (server, shop) = (Server::start(&[]), block("saga: shop\n"));
    server.rail_with(&["saga", "apply", "-"], &shop.replace("money.void", "money.viod")).ends(0);
    rail(&server, "saga start shop o-1 espresso").ends(0);
    settle(&server, "money.hold", "nack");
    rail(&server, "saga cancel shop o-1 --reason asked").ends(0);
    server.rail_with(&["saga", "apply", "-"], &shop).ends(0);
    rail(&server, "saga migrate shop --to 2 --all --reason typo").ends(0);
    let worker = Background::rail(&server, &["work", "money.void", "--exec", &block("#!/bin/sh\n")]);
    let is_stuck = || states(&server, "shop o-1").starts_with("compensating stuck");
    poll(DEADLINE, || Ok(is_stuck().then_some(()))).expect("the undo is stuck");
    assert!(!worker.said().contains("gave back:"), "{}", worker.said());
}

#[test]
fn later_steps_come_first_whatever_the_order_of_the_queues() {
    let server = Server::start(&[]);
    server.rail_with(&["saga", "apply", "-"], &block("saga: shop\n")).ends(0);
    for id in ["a", "b"] {
        server.rail(&["saga", "start", "shop", id, "espresso"]).ends(0);
    }
    let _worker =
        Background::rail(&server, &["work", "money.hold", "parcel.send", "--exec", "echo $RAIL_SAGA_ID >> jobs"]);
    let all = poll(DEADLINE, || Ok(Some(written(&server, "jobs")).filter(|all| all.lines().count() == 4)));
    assert_eq!(all.expect("four jobs"), "a\na\nb\nb");
}
