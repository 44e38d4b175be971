//! `rail serve` and `rail dev`: their configuration, their start, and the files that they write.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use ticketrail_poll::{DEADLINE, poll};

use crate::background::Background;
use crate::server::{Ran, Server};

#[test]
fn a_second_server_on_one_directory_or_port_is_refused() {
    let server = Server::start(&[]);
    let port = server.address.trim_start_matches("http://").to_owned();
    let dir = tempfile::tempdir().expect("a directory");
    let other = dir.path().join("data");
    let other = other.to_str().expect("UTF-8");
    let serve = [
        "serve",
        "--stop-with-stdin",
        "--data-dir",
        other,
        "--ballast-bytes",
        "0 B",
        "--http-listen",
        "none",
        "--listen",
        &port,
    ];
    server.rail(&serve).ends(1).says("another process");
    let data = server.dir.path().join("data");
    let data = data.to_str().expect("UTF-8");
    let serve =
        ["serve", "--data-dir", data, "--ballast-bytes", "0 B", "--http-listen", "none", "--listen", "127.0.0.1:0"];
    server.rail(&serve).ends(1).says("error: ");
}

#[test]
fn dev_says_what_to_try_only_once_it_serves() {
    let server = Server::start(&[]);
    let dev = |listen| {
        let args = ["dev", "--ballast-bytes", "0 B", "--http-listen", "127.0.0.1:0", "--listen", listen];
        Background::rail(&server, &args)
    };
    let mut refused = dev(server.address.trim_start_matches("http://"));
    refused.ends(1);
    assert!(refused.said().contains("another process") && !refused.said().contains("Try,"), "{}", refused.said());
    let serving = dev("127.0.0.1:0");
    serving.until_it_says("Ctrl-C stops it");
    let said = serving.said();
    let address = said.lines().find_map(|line| line.strip_prefix("  export TICKETRAIL_ADDR=")).expect("an address");
    server.rail(&["msg", "send", "orders", "espresso", "--address", address]).ends(0);
    let console = said.lines().find_map(|line| line.strip_prefix("The console: http://")).expect("a console");
    std::net::TcpStream::connect(console.trim_end_matches('/')).expect("its port is open");
}

#[test]
fn the_configuration_is_printed_and_checked() {
    let run = |args: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_rail")).args(args).env_clear().output().expect("ran");
        Ran::new(args, output)
    };
    let printed = run(&["serve", "--print-config", "--flush-age", "7s"]).ends(0);
    assert!(printed.stdout.contains("flush_age = \"7s\""), "{}", printed.stdout);
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("rail.toml");
    std::fs::write(&file, "data_dri = \"x\"\n").expect("written");
    let file = file.to_str().expect("UTF-8");
    run(&["serve", "--print-config", "--config", file]).ends(2).says("data_dir");
    let script = run(&["completions", "bash"]).ends(0);
    assert!(script.stdout.contains("rail"), "a script");
}

/// All that is below `dir`, with its mode. What vanishes meanwhile is passed over.
fn all_below(dir: &Path) -> Vec<(PathBuf, u32)> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let Ok(metadata) = entry.metadata() else { continue };
        if metadata.is_dir() {
            found.extend(all_below(&entry.path()));
        }
        found.push((entry.path(), metadata.permissions().mode() & 0o777));
    }
    found
}

#[test]
fn messages_are_no_business_of_other_users() {
    let server = Server::start(&["--flush-age", "1s"]);
    let large = "x".repeat(10_000);
    for body in ["a secret", &large] {
        server.rail_with(&["msg", "send", "orders", "--file", "-"], body).ends(0);
    }
    // Until RocksDB has written files of its own for the applied state.
    let data = server.dir.path().join("data");
    let is_state = |path: &Path| path.starts_with(data.join("sm")) && path.extension() == Some("sst".as_ref());
    let flushed =
        poll(DEADLINE, || Ok(Some(all_below(&data)).filter(|files| files.iter().any(|(path, _)| is_state(path)))));
    let files = flushed.expect("the state flushed");
    let open: Vec<_> = files.iter().filter(|(_, mode)| mode & 0o077 != 0).collect();
    assert!(open.is_empty(), "expected files for their owner alone, but others can read {open:?}");
    assert_eq!(std::fs::metadata(&data).expect("the data").permissions().mode() & 0o777, 0o700);
}
