//! What `rail work` does with values that no environment variable can hold.

use serde_json::{Value, json};
use ticketrail_poll::{DEADLINE, poll};

use crate::background::{Background, RAIL, counted, written};
use crate::server::Server;

/// Shows the file, and the names of the variables.
const SHOW: &str =
    "{ cat $RAIL_OMITTED_FILE; echo; } > omitted; env | cut -d= -f1 > names; echo $RAIL_HEADER_A_B > value";

#[test]
fn zero_bytes_and_names_that_collide_are_named_and_handed_over_in_a_file() {
    let server = Server::start(&[]);
    let message = json!({"body": "x", "headers": {"a-b": "1", "a_b": "2", "zero": "a\0b"}});
    server.rail_with(&["msg", "send", "jobs", "--jsonl"], &format!("{message}\n")).ends(0);
    let mut work = server.command(RAIL);
    // As if the command of another worker had started this one.
    work.args(["work", "jobs", "--exec", SHOW]).env("RAIL_MESSAGE_ID", "outer").env("RAIL_HEADER_ZERO", "outer");
    let worker = Background::start(&server, &mut work);
    counted(&server, "jobs", "acked", 1);
    let expected = json!([
        {"kind": "header", "name": "zero", "variable": "RAIL_HEADER_ZERO", "value_base64": "YQBi"},
        {"kind": "header", "name": "a-b", "variable": "RAIL_HEADER_A_B", "value_base64": "MQ=="},
    ]);
    assert_eq!(serde_json::from_str::<Value>(&written(&server, "omitted")).expect("JSON"), expected);
    assert_eq!(written(&server, "value"), "2");
    assert!(!written(&server, "names").contains("RAIL_HEADER_ZERO"));
    worker.until_it_says("header \"zero\" has a zero byte (RAIL_HEADER_ZERO), header \"a-b\" has the same variable");
}

#[test]
fn outputs_that_are_too_large_for_an_environment_are_handed_over_in_a_file() {
    let server = Server::start(&[]);
    let steps: String = (1..=5).map(|n| format!("  - {{ name: s{n}, queue: steps }}\n")).collect();
    let saga = format!("saga: big\ndeadline: 15m\nsteps:\n{steps}");
    server.rail_with(&["saga", "apply", "-"], &saga).ends(0);
    // With this stack, Linux takes 256 KiB: four outputs are too many.
    let command = format!("[ $RAIL_SAGA_STEP != s5 ] || {{ {SHOW}; }}; printf %065536d 0");
    let mut work = server.command("sh");
    work.args(["-c", "ulimit -s 1024; exec \"$@\"", "sh", RAIL, "work", "steps", "--exec", &command]);
    let worker = Background::start(&server, &mut work);
    server.rail(&["saga", "start", "big", "o-1", "x"]).ends(0);
    let phase = || server.rail(&["saga", "show", "big", "o-1", "-o", "json"]).ends(0).json()["phase"].clone();
    assert!(poll(DEADLINE, || Ok((phase() == "completed").then_some(()))).is_ok(), "{}: {}", phase(), worker.said());
    let (omitted, names) = (written(&server, "omitted"), written(&server, "names"));
    for variable in (1..=4).map(|n| format!("RAIL_OUTPUT_S{n}")) {
        assert_ne!(omitted.contains(&variable), names.contains(&variable), "{variable}");
    }
    worker.until_it_says("does not fit");
}
