//! Files and values as people save and type them, through the whole program.

use std::io::Write as _;
use std::process::{Command, Stdio};

use serde_json::Value;
use ticketrail_poll::{DEADLINE, poll};

use crate::server::{Ran, Server};

const RAIL: &str = env!("CARGO_BIN_EXE_rail");

/// Saves a file, and returns its path.
fn save(server: &Server, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = server.dir.path().join(name);
    std::fs::write(&path, content).expect("written");
    path.display().to_string()
}

/// A text as PowerShell saves it.
fn on_windows(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn bodies(server: &Server, queue: &str) -> Vec<String> {
    let peeked = server.rail(&["msg", "peek", queue, "-o", "jsonl"]).stdout;
    let body = |line| serde_json::from_str::<Value>(line).expect("JSON")["body"].as_str().expect("a text").to_owned();
    peeked.lines().map(body).collect()
}

fn queues(server: &Server) -> usize {
    server.rail(&["queue", "ls", "-o", "jsonl"]).ends(0).stdout.lines().count()
}

#[test]
fn each_kind_of_file_may_come_from_windows() {
    let server = Server::start(&[]);
    let file = |name, text| save(&server, name, on_windows(text));
    server.rail(&["apply", "-y", "-f", &file("Queues.TOML", "[queues.soup]\nowner = \"Küche\"\n")]).ends(0);
    assert!(server.rail(&["export"]).ends(0).stdout.contains("owner = \"Küche\""));
    server
        .rail(&["saga", "apply", &file("s.yaml", "saga: o\ndeadline: 5m\nsteps:\n  - {name: a, queue: a}\n")])
        .ends(0);
    server.rail(&["msg", "send", "soup", "--lines", "-f", &file("l.txt", "Brühe\n\nPhở\n")]).ends(0);
    server.rail(&["msg", "send", "soup", "--jsonl", "-f", &file("l.jsonl", "{\"body\": \"Miso\"}\n \n")]).ends(0);
    assert_eq!(bodies(&server, "soup"), ["Brühe", "Phở", "Miso"]);
}

#[test]
fn an_input_without_an_end_is_refused() {
    let server = Server::start(&[]);
    for (line, limit) in [
        ("msg send q -f", "4 MiB"),
        ("msg send q --lines -f", "line 1: expected a line of at most 4 MiB"),
        ("topic publish t -f", "4 MiB"),
        ("saga start o 1 -f", "4 MiB"),
        ("saga apply", "16 MiB"),
        ("diff -f", "16 MiB"),
        ("serve --print-config --config", "16 MiB"),
        ("queue ls --token-file", "64 KiB"),
        ("queue ls --tls-ca", "4 MiB"),
    ] {
        let args: Vec<&str> = line.split(' ').chain(["/dev/zero"]).collect();
        server.rail(&args).ends(2).says(limit);
    }
    assert_eq!(queues(&server), 0);
}

#[test]
fn lines_of_a_pipe_are_sent_as_they_come_and_a_mistake_says_where_to_go_on() {
    let server = Server::start(&[]);
    let args = ["msg", "send", "tail", "--jsonl", "-o", "json"];
    let mut command = server.command(RAIL);
    command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut sender = command.spawn().expect("started");
    let mut pipe = sender.stdin.take().expect("stdin");
    for (count, body) in [(1, "first"), (2, "second")] {
        writeln!(pipe, "{{\"body\": \"{body}\"}}").expect("written");
        poll(DEADLINE, || Ok((bodies(&server, "tail").len() == count).then_some(()))).expect("sent before the end");
    }
    pipe.write_all(b"third\n{\"body\": \"fourth\"}\n").expect("written");
    let ran = Ran::new(&args, sender.wait_with_output().expect("ended")).ends(2);
    let sent = ran.says("stdin: line 3: ").says("lines up to 2 were sent").says("tail -n +3").json();
    assert_eq!(sent.as_array().map(Vec::len), Some(2));
    assert_eq!(bodies(&server, "tail"), ["first", "second"]);
}

#[test]
fn a_mistake_at_the_end_of_a_file_sends_nothing() {
    let server = Server::start(&[]);
    let good = "{\"body\": \"x\"}\n".repeat(1_200);
    let broken = save(&server, "broken.jsonl", format!("{good}{{"));
    server.rail(&["msg", "send", "q", "--jsonl", "-f", &broken]).ends(2).says("line 1201: ").says("nothing was sent");
    assert_eq!(queues(&server), 0);
    let sent = server.rail(&["msg", "send", "q", "--jsonl", "-f", &save(&server, "good.jsonl", good), "-o", "json"]);
    assert_eq!(sent.ends(0).json().as_array().map(Vec::len), Some(1_200));
}

#[test]
fn apply_changes_nothing_if_any_change_would_be_refused() {
    let server = Server::start(&[]);
    for (rest, says) in [
        ("[topics.t]\ndedup_window = \"90d\"", "topic default/t: "),
        ("[topics.t.subscriptions.\"no name\"]", "subscription default/t -> no name: "),
        ("[namespaces.shop.dependencies.bank]\nbreaker_probes = 101", "dependency shop/bank: "),
        // Each change by itself would be made.
        ("[namespaces.default]\nauto_create = false\n[topics.t.subscriptions.missing]", "default/t -> missing: "),
    ] {
        let file = format!("[queues.a]\n{rest}\n");
        for flag in ["--dry-run", "--yes"] {
            let ran = server.rail_with(&["apply", flag, "-f", "-"], &file);
            ran.says("error: nothing was changed, because the server refuses 1 of").says(says);
        }
    }
    assert_eq!(queues(&server), 0);
    // Each of these needs the one before it.
    let file = "[namespaces.default]\nauto_create = false\n[dependencies.bank]\n[queues.a]\ndependencies = [\"bank\"]\n\
                [topics.t.subscriptions.a]\n";
    server.rail_with(&["apply", "--dry-run", "-f", "-"], file).ends(0);
    assert_eq!(queues(&server), 0);
    server.rail_with(&["apply", "--yes", "-f", "-"], file).ends(0).says("5 changes made");
}

#[test]
fn apply_knows_permissions_and_quotas_beforehand_and_a_token_may_come_from_a_pipe() {
    let made = Ran::new(&["token"], Command::new(RAIL).args(["token", "-o", "json"]).output().expect("run")).json();
    let (token, hash) = (made["token"].as_str().expect("a token"), &made["hash"]);
    let dir = tempfile::tempdir().expect("a directory");
    let access = dir.path().join("access.toml");
    let rules = format!(
        "[identities.shop]\ntokens = [{hash}]\nquotas = {{ queues = 2 }}\n\
         allow = [{{ verbs = [\"view\"], namespace = \"*\" }}, {{ verbs = [\"configure\"], names = \"shop.*\" }}]\n"
    );
    std::fs::write(&access, on_windows(&rules)).expect("written");
    let server = Server::start_in(dir, &["--access-file", &access.display().to_string()]);
    let with_token = |args: &[&str]| {
        server.rail_with(&[args, &["--token-file", "/dev/stdin"]].concat(), &format!("\u{feff}{token}\r\n"))
    };
    with_token(&["cluster", "status"]).ends(0);
    for (names, code) in [("shop.a theirs", 7), ("shop.a shop.b shop.c", 5)] {
        let file: String = names.split(' ').map(|name| format!("[queues.{name:?}]\n")).collect();
        with_token(&["apply", "-y", "-f", &save(&server, "q.toml", file)]).ends(code).says("nothing was changed");
    }
    assert_eq!(with_token(&["queue", "ls", "-o", "jsonl"]).ends(0).stdout, "");
}

#[test]
fn a_damaged_key_is_named_and_not_shown() {
    let server = Server::start(&[]);
    let part = |label| format!("-----BEGIN {label}-----\nc2VjcmV0\n-----END {label}-----\n");
    let certificate = save(&server, "c.pem", on_windows(&part("CERTIFICATE")));
    let key = save(&server, "k.pem", part("PRIVATE KEY").replace('\n', " "));
    let data = server.dir.path().join("other").display().to_string();
    let serve =
        ["serve", "--listen", "127.0.0.1:0", "--http-listen", "none", "--data-dir", &data, "--ballast-bytes", "0"];
    for args in [
        [&serve[..], &["--tls-cert-file", &certificate, "--tls-key-file", &key]].concat(),
        vec!["queue", "ls", "--tls-cert", &certificate, "--tls-key", &key],
    ] {
        let said = server.rail(&args).says("k.pem").says("the newlines were lost").stderr;
        assert!(!said.contains("c2Vj") && !said.contains("99, 50, 86"), "{said}");
    }
    // The content in place of the name of its file.
    let (key, token) = (part("PRIVATE KEY"), "c2Vj".repeat(8));
    for args in [
        vec!["queue", "ls", "--tls-cert", &certificate, "--tls-key", &key],
        vec!["queue", "ls", "--token-file", &token],
        [&serve[..], &["--tls-cert-file", &certificate, "--tls-key-file", &token]].concat(),
    ] {
        let said = server.rail(&args).says("the content").stderr;
        assert!(!said.contains("c2Vj"), "{said}");
    }
}

#[test]
fn the_text_of_users_forges_no_line() {
    let server = Server::start(&[]);
    let forged = "x\nFORGED";
    let said = [
        server.rail(&["queue", "create", "q", "--owner", forged, "--runbook-url", forged]),
        server.rail(&["msg", "send", "q", forged, "--type", forged, "--tag", &format!("{forged}={forged}")]),
        server.rail(&["queue", "pause", "q", "--reason", forged]),
        server.rail(&["queue", "show", "q"]),
        server.rail(&["msg", "peek", "q"]),
        server.rail(&["check", "queue", "q"]),
        server.rail(&["check", "queue", forged]),
        server.rail(&["queue", "show", forged]),
        server.rail(&["msg", "send", "q", "-f", forged]),
        server.rail(&["msg", "send", "q", "x", "--delay", forged]),
        server.rail_with(&["apply", "-y", "-f", "-"], &format!("[queues.{forged:?}]")),
    ];
    for ran in said {
        let all = format!("{}\n{}", ran.stdout, ran.stderr);
        assert!(!all.contains("\nFORGED"), "{all}");
    }
}

#[test]
fn long_election_timeouts_are_taken_and_the_longest_duration_is_no_crash() {
    let server = Server::start(&["--election-timeout-min", "200ms", "--election-timeout-max", "2600ms"]);
    server
        .rail(&["queue", "create", "q", "--timeout", "10000y", "--max-bytes", "1.5Gi", "--on-expired", "dead_letter"])
        .ends(0);
    server.rail(&["queue", "pause", "q", "--reason", "x", "--for", "500000000000y"]).ends(2).says("10,000 years");
    server.rail(&["msg", "send", "q", "x", "--delay", "10000y"]).ends(2);
}
