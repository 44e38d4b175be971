//! Scripts, files and settings that were written for commit f353e50a work as they did.

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use ticketrail_poll::{DEADLINE, poll};

use crate::server::{Ran, Server};

const RAIL: &str = env!("CARGO_BIN_EXE_rail");
const SCRIPT: &str = include_str!("f353e50a/script.sh");
const PRINTED: &str = include_str!("f353e50a/printed.jsonl");
const EXPORT: &str = include_str!("f353e50a/export.toml");

/// Whether the value at this path differs from run to run.
fn is_volatile(path: &str) -> bool {
    let key = path.rsplit('.').next().unwrap_or(path);
    let named = ["at", "id", "cluster_id", "lease_token", "kept_until", "oldest_ms", "lease_left_ms"];
    named.contains(&key) || ["_at", "_age_ms", "_address"].iter().any(|ending| key.ends_with(ending))
}

/// Adds to `missing` what `old` says and `new` does not. `new` may have more keys.
fn compare(path: &str, old: &Value, new: Option<&Value>, missing: &mut Vec<String>) {
    match (old, new) {
        (Value::Object(old), Some(Value::Object(new))) => {
            old.iter().for_each(|(key, old)| compare(&format!("{path}.{key}"), old, new.get(key), missing));
        }
        (Value::Array(old), Some(Value::Array(new))) if old.len() == new.len() => {
            old.iter().zip(new).for_each(|(old, new)| compare(path, old, Some(new), missing));
        }
        (Value::String(_), Some(Value::String(_))) | (Value::Number(_), Some(Value::Number(_)))
            if is_volatile(path) => {}
        // It is unknown until the server has measured it.
        (_, Some(_)) if path.ends_with(".rate") => {}
        (old, new) if Some(old) == new => {}
        (old, new) => missing.push(format!("{path}: expected {old}, but got {new:?}")),
    }
}

#[test]
fn a_script_finds_its_flags_and_every_key_that_it_was_given() {
    let server = Server::start(&["--name", "a"]);
    let bin = Path::new(RAIL).parent().expect("a directory");
    let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap_or_default());
    let output = server.command("bash").args(["-c", SCRIPT]).env("PATH", path).output().expect("ran");
    let printed = Ran::new(&["script.sh"], output).ends(0).stdout;
    assert_eq!(printed.lines().count(), PRINTED.lines().count(), "{printed}");
    let mut missing = Vec::new();
    for (number, (old, new)) in (1..).zip(PRINTED.lines().zip(printed.lines())) {
        let [old, new] = [old, new].map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
        compare(&format!("line {number}"), &old, Some(&new), &mut missing);
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn printed_messages_of_both_versions_can_be_sent_again() {
    let server = Server::start(&[]);
    let old = PRINTED.lines().filter(|line| line.contains(r#""body":"#)).collect::<Vec<_>>().join("\n");
    server.rail_with(&["msg", "send", "first", "--jsonl"], &old).ends(0);
    for verb in ["peek", "receive"] {
        let new = server.rail(&["msg", verb, "first", "-o", "jsonl"]).ends(0).stdout;
        assert!(!new.is_empty(), "{verb}");
        server.rail_with(&["msg", "send", "second", "--jsonl"], &new).ends(0);
    }
}

fn write(server: &Server, name: &str, text: &str) -> String {
    let path = server.dir.path().join(name);
    std::fs::write(&path, text).expect("written");
    path.display().to_string()
}

#[test]
fn an_export_applies() {
    let server = Server::start(&[]);
    let file = write(&server, "export.toml", EXPORT);
    server.rail(&["apply", "-f", &file, "--yes"]).ends(0);
    assert_eq!(server.rail(&["diff", "-f", &file, "-o", "json"]).ends(0).json(), Value::Array(Vec::new()));
    let orders = server.rail(&["queue", "show", "orders", "-o", "json"]).ends(0).json();
    assert_eq!(orders["settings"]["outcome_retention_ms"], 3_600_000);
    let shop = server.rail(&["namespace", "show", "shop", "-o", "json"]).ends(0).json();
    assert_eq!(shop["defaults"]["outcome_retention"], "2h");
    let exported = server.rail(&["export"]).ends(0).stdout;
    assert!(exported.contains("outcome_retention") && !exported.contains("retain_done"), "{exported}");
}

#[test]
fn both_names_of_a_setting_must_agree() {
    let server = Server::start(&[]);
    let apply = |settings: &str| {
        let file = write(&server, "queues.yaml", &format!("queues:\n  orders: {{{settings}}}\n"));
        server.rail(&["apply", "-f", &file, "--yes"])
    };
    apply("retain_done: 1h, outcome_retention: 60m").ends(0);
    apply("retain_done: 1h, outcome_retention: 2h").ends(2).says("remove retain_done");
    apply("retain_done: soon").ends(2).says("retain_done: expected a duration");
    let both = ["queue", "update", "orders", "--retain-done", "1h", "--outcome-retention", "2h"];
    server.rail(&both).ends(2).says("cannot be used multiple times");
}

#[test]
fn a_setting_of_the_server_counts_as_key_flag_and_variable() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("old.toml"), "parked_receives = 7\n").expect("written");
    let variable = [("TICKETRAIL_PARKED_RECEIVES", "7")];
    let sources = [(&["--config", "old.toml"][..], &[][..]), (&["--parked-receives", "7"], &[]), (&[], &variable)];
    for (flags, variables) in sources {
        let mut serve = Command::new(RAIL);
        serve.args(["serve", "--print-config"]).args(flags).envs(variables.iter().copied()).current_dir(dir.path());
        let printed = Ran::new(flags, serve.output().expect("ran")).ends(0).stdout;
        assert!(printed.contains("\nmax_waiting_receives = 7\n"), "{flags:?} {variables:?}: {printed}");
    }
}

#[test]
fn help_does_not_offer_the_old_flags() {
    for (command, old) in [(&["serve"][..], "parked-receives"), (&["queue", "create"], "retain-done")] {
        let output = Command::new(RAIL).args(command).arg("--help").output().expect("ran");
        assert!(!Ran::new(command, output).ends(0).stdout.contains(old), "{command:?}");
    }
}

#[test]
fn a_dashboard_finds_its_metrics() {
    let server = Server::start(&[]);
    let mut receive = server.command(RAIL);
    receive.args(["msg", "receive", "orders", "--wait", "20s"]).stdout(std::process::Stdio::null());
    let mut receive = receive.spawn().expect("started");
    let samples =
        ["ticketrail_node_cut_off 0", r#"ticketrail_parked_receives{group="1"} 1"#, "ticketrail_queues_cut 0"];
    let found = poll(DEADLINE, || {
        let page = Command::new("curl").args(["--silent", &format!("{}/metrics", server.http())]).output()?.stdout;
        let page = String::from_utf8_lossy(&page);
        Ok(samples.iter().all(|sample| page.lines().any(|line| line == *sample)).then_some(()))
    });
    server.rail(&["msg", "send", "orders", "ends the receive"]).ends(0);
    receive.wait().expect("ended");
    found.expect("the old metrics");
}
