//! `rail archive`, with a folder as its store.

use std::fs;
use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;
use serde_json::Value;
use ticketrail_poll::{DEADLINE, poll};

use crate::background::{Background, RAIL, path};
use crate::server::Server;

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

fn archiver(server: &Server, url: &str) -> Background {
    let archiver = Background::rail(server, &["archive", "run", url, "--every", "20ms"]);
    archiver.until_it_says("took the base");
    archiver
}

/// Waits until all that was acknowledged so far is archived in these namespaces' Raft groups, and returns the status.
fn until_archived(server: &Server, url: &str, namespaces: &[&str]) -> Value {
    let status = || server.rail(&["archive", "status", url, "-o", "json"]).ends(0).json();
    // An entry moves a group's time on at once.
    let touch = |namespace: &&str| drop(server.rail(&["namespace", "set", namespace, "--lease", "30s"]).ends(0));
    namespaces.iter().for_each(touch);
    let now = server.rail(&["audit", "ls", "-n", namespaces[0], "-o", "json"]).ends(0).json()[0]["at"].clone();
    assert!(now.is_string(), "{now}");
    let reached = poll(DEADLINE, || {
        namespaces.iter().for_each(touch);
        Ok(Some(status()).filter(|status| status["archived_until"].as_str() > now.as_str()))
    });
    reached.unwrap_or_else(|_| panic!("expected {now} in {}", status()))
}

fn bodies(server: &Server, namespace: &str) -> Vec<String> {
    let found = server.rail(&["msg", "peek", "orders", "-n", namespace, "-o", "json"]).ends(0).json();
    found
        .as_array()
        .expect("a list")
        .iter()
        .map(|message| message["body"].as_str().expect("a body").to_owned())
        .collect()
}

fn place() -> (tempfile::TempDir, PathBuf) {
    let place = tempfile::tempdir().expect("a directory");
    let data = place.path().join("data");
    (place, data)
}

#[test]
#[ignore = "needs curl"]
fn a_purge_is_undone_by_a_restore_until_its_time() {
    let server = Server::start(&["--console", "true"]);
    server.until_it_keeps_an_audit_log();
    server.rail(&["msg", "send", "orders", "in the base"]).ends(0);
    let folder = path(&server, "the archive");
    let url = text(&folder);
    server.rail(&["archive", "status", url]).ends(4).says("expected an archive in");
    let mut archiver = archiver(&server, url);
    server.rail(&["msg", "send", "orders", "in the log"]).ends(0);
    server.rail(&["queue", "purge", "orders", "--yes"]).ends(0);
    let audit = server.rail(&["audit", "ls", "-o", "json"]).ends(0).json();
    let purge =
        audit.as_array().expect("a list").iter().find(|record| record["action"] == "purge queue").expect("a purge");
    server.rail(&["msg", "send", "orders", "after the purge"]).ends(0);
    let status = until_archived(&server, url, &["default"]);
    let all = server.rail(&["audit", "ls", "-A", "-o", "json"]).ends(0).json();
    assert_eq!(
        all.as_array().expect("a list").iter().filter(|record| record["action"] == "read log").count(),
        1,
        "{all}"
    );
    let overview = poll(DEADLINE, || {
        let page =
            server.command("curl").args(["--silent", "--location", &format!("http://{}/", server.http())]).output()?;
        Ok(String::from_utf8_lossy(&page.stdout).contains("Archive lag").then_some(()))
    });
    overview.expect("the console shows the lag");
    archiver.signal(Signal::SIGTERM);
    archiver.ends(0);

    let (before, data) = place();
    let restore = |until: &str| {
        server.rail(&["archive", "restore", url, "--data-dir", text(&data), "--until", until, "-o", "json"])
    };
    restore("2026-12-24T18:00:00").ends(2).says("with a zone");
    restore("2020-01-01T00:00:00Z").ends(4).says(status["restorable"][0]["from"].as_str().expect("a time"));
    restore("2999-01-01T00:00:00Z").ends(4).says("after its end");
    assert!(!data.exists());
    let at = purge["at"].as_str().expect("a time");
    let restored = restore(at).ends(0).json();
    assert_eq!((&restored["restored_from"], &restored["restored_until"]), (&status["cluster_id"], &purge["at"]));
    assert_eq!((restored["messages"].as_u64(), restored["paused"].as_bool()), (Some(2), Some(true)));
    restore(at).ends(5).says("expected an empty data directory");
    let before = Server::start_in(before, &[]);
    assert_eq!(bodies(&before, "default"), ["in the base", "in the log"]);
    assert_eq!(
        before.rail(&["msg", "receive", "orders", "-o", "json"]).json(),
        Value::Array(Vec::new()),
        "it is paused"
    );

    // A base is an ordinary backup.
    let (cluster, base) =
        (status["cluster_id"].as_str().expect("an id"), status["bases"][0]["name"].as_str().expect("a name"));
    server.rail(&["backup", "verify", &format!("file://{url}/{cluster}/base/{base}"), "--records"]).ends(0);

    // Nothing is restored past a chunk that has lost a byte.
    let chunks =
        fs::read_dir(folder.join(cluster).join("log/1")).expect("a chain").map(|entry| entry.expect("a chunk").path());
    let last = chunks.filter(|chunk| !text(chunk).contains('#')).max().expect("a chunk");
    fs::write(&last, &fs::read(&last).expect("a chunk")[1..]).expect("a chunk");
    server.rail(&["archive", "status", url]).ends(1);
    let (_place, data) = place();
    server.rail(&["archive", "restore", url, "--data-dir", text(&data)]).ends(1).says(text(&last)).says("--until");
    assert!(!data.join("standby").exists() && !data.join("IDENTITY").exists());
}

#[test]
fn a_standby_survives_a_kill_and_is_promoted_with_a_raft_group_that_its_base_lacks() {
    let server = Server::start(&[]);
    server.until_it_keeps_an_audit_log();
    let (folder, (new, data)) = (path(&server, "archive"), place());
    let (url, data_dir) = (text(&folder), text(&data));
    let follow = || Background::rail(&server, &["archive", "standby", url, "--data-dir", data_dir]);
    let standby = follow();
    standby.until_it_says("waits for the first base");
    let archiver = archiver(&server, url);
    standby.until_it_says("follows cluster");
    server.rail(&["cluster", "add-raft-group", "2", "--yes"]).ends(0);
    server.rail(&["msg", "send", "orders", "espresso"]).ends(0);
    server.rail(&["msg", "send", "orders", "flat white", "-n", "shop@2"]).ends(0);
    let held = server.rail(&["msg", "receive", "orders", "--lease", "1h", "-o", "json"]).ends(0).json();
    let id = until_archived(&server, url, &["default", "shop@2"])["cluster_id"].as_str().expect("an id").to_owned();

    let promote = |flags: &[&str]| {
        server.rail(&[&["archive", "promote", url, "--data-dir", data_dir, "-o", "json"], flags].concat())
    };
    promote(&["--yes"]).ends(5).says("stop it first");
    drop(standby);
    let mut node = Background::start(
        &server,
        server.command(RAIL).args([
            "serve",
            "--listen",
            "127.0.0.1:0",
            "--http-listen",
            "127.0.0.1:0",
            "--data-dir",
            data_dir,
        ]),
    );
    node.ends(1);
    node.until_it_says("holds a standby");
    server.rail(&["archive", "restore", url, "--data-dir", data_dir]).ends(5).says("holds a standby");
    promote(&[]).ends(2).says(&format!("--cluster-id {id}"));
    promote(&["--cluster-id", "another"]).ends(5).says(&id);
    let mut early =
        Background::rail(&server, &["archive", "promote", url, "--data-dir", data_dir, "--yes", "--watch", "1h"]);
    let refused = poll(DEADLINE, || {
        server.rail(&["namespace", "set", "default", "--lease", "30s"]).ends(0);
        Ok(early.has_ended())
    });
    assert_eq!(refused.expect("a refusal").code(), Some(5));
    early.until_it_says("still growing");

    drop(archiver);
    let (_copy_place, copy) = place();
    assert!(server.command("cp").args(["-RT", data_dir, text(&copy)]).status().expect("cp runs").success());
    let promoted = promote(&["--cluster-id", &id, "--watch", "100ms"]).ends(0).json();
    assert_eq!((promoted["messages"].as_u64(), promoted["paused"].as_bool()), (Some(2), Some(false)));
    assert_eq!(promote(&[]).ends(0).says("already promoted").json(), promoted);
    follow().ends(5);
    let (_place, other) = place();
    for rival in [other, copy] {
        let promote = ["archive", "promote", url, "--data-dir", text(&rival), "--yes"];
        server.rail(&promote).ends(5).says("another data directory");
    }

    let new = Server::start_in(new, &[]);
    assert_eq!(bodies(&new, "shop@2"), ["flat white"]);
    let again = new.rail(&["msg", "receive", "orders", "-o", "json"]).ends(0).json();
    assert_eq!(again[0]["id"], held[0]["id"], "what was leased is delivered again");
    assert_eq!(promote(&[]).ends(0).json(), promoted);

    // As a promotion without the store leaves it. Repeats need the archive until one has searched it for rivals.
    let path = data.join("standby/STANDBY.json");
    let mut marker: Value = serde_json::from_slice(&fs::read(&path).expect("a marker")).expect("JSON");
    marker["progress"]["is_recorded"] = Value::Bool(false);
    fs::write(&path, marker.to_string()).expect("a marker");
    // A record that cannot be written hides no rival.
    let records = folder.join(&id).join("successors");
    let own = records.join(promoted["cluster_id"].as_str().expect("an id"));
    fs::rename(&own, records.join("f".repeat(32))).expect("a record");
    fs::create_dir(&own).expect("a directory");
    promote(&["--store-timeout", "1ms"]).ends(5).says("expected no successor");
    fs::remove_dir_all(&records).expect("a directory");
    let neighbour = folder.join("0".repeat(32));
    fs::create_dir(&neighbour).expect("a directory");
    // Not even root can list a link to itself.
    std::os::unix::fs::symlink("successors", neighbour.join("successors")).expect("a link");
    promote(&["--force", "--store-timeout", "1ms"]).ends(0).says("the search for one has failed");
    fs::remove_dir_all(&neighbour).expect("a directory");
    promote(&[]).ends(0).says("now records");
    fs::remove_dir_all(&folder).expect("an archive");
    assert_eq!(promote(&[]).ends(0).json(), promoted);
}

#[test]
fn the_audit_log_gives_the_position_of_a_purge_in_another_raft_group() {
    let server = Server::start(&[]);
    server.until_it_keeps_an_audit_log();
    let (folder, (_place, data)) = (path(&server, "archive"), place());
    let _archiver = archiver(&server, text(&folder));
    server.rail(&["cluster", "add-raft-group", "2", "--yes"]).ends(0);
    server.rail(&["msg", "send", "orders", "espresso", "-n", "shop@2"]).ends(0);
    server.rail(&["queue", "purge", "orders", "--yes", "-n", "shop@2"]).ends(0);
    until_archived(&server, text(&folder), &["default", "shop@2"]);
    let purge = server.rail(&["audit", "ls", "-A", "--action", "purge", "-o", "json"]).ends(0).json()[0].clone();
    let position = purge["position"].as_str().expect("a position");
    let table = server.rail(&["audit", "ls", "-A", "--action", "purge", "--positions"]).ends(0).stdout;
    assert!(table.contains(&format!("\n{position} ")), "{table}");
    let restore = |at: &str| {
        server.rail(&[
            "archive",
            "restore",
            text(&folder),
            "--data-dir",
            text(&data.join(at)),
            "--until-position",
            at,
            "-o",
            "json",
        ])
    };
    let before = restore(position).ends(0).json();
    assert_eq!((before["messages"].as_u64(), before["end"].as_str()), (Some(1), Some("position")));
    let index = purge["index"].as_u64().expect("an index");
    assert_eq!(restore(&format!("2:{}", index + 1)).ends(0).json()["messages"], 0);
    restore(&format!("2:{index}+99")).ends(4).says("requests in entry");
}

#[test]
fn a_rehearsal_reports_its_outcome_and_leaves_nothing_behind() {
    let server = Server::start(&[]);
    server.rail(&["msg", "send", "orders", "espresso"]).ends(0);
    let (folder, file, (_place, data)) = (path(&server, "archive"), path(&server, "rehearsal.prom"), place());
    let rehearse = |max_age: &str, code| {
        let flags = ["--data-dir", text(&data), "--metrics-file", text(&file), "--max-age", max_age, "-o", "json"];
        let ran = server.rail(&[&["archive", "rehearse", text(&folder)], &flags[..]].concat()).ends(code);
        let metrics = fs::read_to_string(&file).expect("the metrics");
        assert!(metrics.contains(&format!("\nticketrail_rehearsal_success {}\n", u8::from(code == 0))), "{metrics}");
        assert_eq!(fs::read_dir(&data).expect("a directory").count(), 0);
        ran
    };
    rehearse("1h", 4);
    drop(archiver(&server, text(&folder)));
    let objects = || server.command("ls").arg("-R").arg(&folder).output().expect("a listing").stdout;
    let before = objects();
    // As a killed rehearsal leaves it.
    fs::create_dir_all(data.join("ticketrail-rehearsal/sm")).expect("a directory");
    assert_eq!(rehearse("1h", 0).json()["messages"], 1);
    assert!(rehearse("1ms", 1).stdout.contains("at most 1ms old"));
    assert_eq!(objects(), before);

    let base = server.rail(&["archive", "base", text(&folder), "-o", "json"]).ends(0).json();
    let [cluster, name] = ["cluster_id", "name"].map(|key| base[key].as_str().expect("a name"));
    fs::write(folder.join(format!("{cluster}/base/{name}/BASE.json")), "damaged").expect("a base");
    assert!(rehearse("1h", 1).stdout.contains("BASE.json"));
}

#[test]
fn a_base_for_a_mistyped_url_begins_no_archive() {
    let server = Server::start(&[]);
    let folder = path(&server, "mistyped");
    server.rail(&["archive", "base", text(&folder)]).ends(4).says("expected an archive in");
    assert!(!folder.exists());
}

/// Its cluster had entry format 10, and got a second Raft group after the base.
#[test]
fn the_recorded_archive_of_format_1_is_restored() {
    let server = Server::start(&[]);
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/../../cluster-tests/fixtures/archives/1.tar.gz");
    assert!(
        server.command("tar").args(["-xzf", fixture]).current_dir(server.dir.path()).status().expect("tar").success()
    );
    let folder = path(&server, "archive");
    let status = server.rail(&["archive", "status", text(&folder), "-o", "json"]).ends(0).json();
    assert_eq!(status["archived_until"], "2026-12-30T09:02:10.753Z");
    assert!(status["promoted_at"].as_str().is_some_and(|at| at.starts_with("2026-12-30T09:02")), "{status}");
    for (until, expected) in [
        ("2026-12-30T09:02:07.847Z", &["in the base", "in the log"][..]),
        ("2026-12-30T09:02:10.753Z", &["after the purge"]),
    ] {
        let (restored, data) = place();
        let flags = ["--data-dir", text(&data), "--until", until, "--now", "2026-12-30T09:03:00Z"];
        server.rail(&[&["archive", "restore", text(&folder)], &flags[..]].concat()).ends(0);
        let restored = Server::start_in(restored, &[]);
        assert_eq!(bodies(&restored, "default"), expected);
        assert_eq!(bodies(&restored, "shop@2"), ["in an added group"]);
    }
}
