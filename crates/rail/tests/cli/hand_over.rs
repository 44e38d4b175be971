//! `rail archive hand-over`: its guards, and the ways out of a seal.

use nix::sys::signal::Signal;
use ticketrail_poll::{DEADLINE, poll};

use crate::background::{Background, counted, path};
use crate::orders::rail;
use crate::server::Server;

fn archiver(server: &Server) -> (Background, String) {
    archiver_in(server, "archive")
}

fn archiver_in(server: &Server, folder: &str) -> (Background, String) {
    let url = path(server, folder).display().to_string();
    let archiver = Background::rail(server, &["archive", "run", &url, "--every", "20ms"]);
    archiver.until_it_says("took the base");
    (archiver, url)
}

fn promotes_without_loss(server: &Server, url: &str) -> bool {
    let place = tempfile::tempdir().expect("a directory");
    let data = place.path().join("data").display().to_string();
    let promoted = server.rail(&["archive", "promote", url, "--data-dir", &data, "--yes", "--force"]).ends(0);
    promoted.stdout.contains("nothing is lost")
}

#[test]
#[ignore = "needs curl"]
fn a_hand_over_is_called_off_only_through_its_archive_and_needs_an_archiver() {
    let server = Server::start(&["--console", "true"]);
    let (mut archiver, url) = archiver(&server);
    let hand_over = |url: &str, flags: &[&str]| server.rail(&[&["archive", "hand-over", url], flags].concat());
    let is_sealed = || rail(&server, "cluster status").ends(0).stdout.contains("sealed");
    hand_over(&url, &["--cluster-id", "another"]).ends(5);
    for _ in 0..2 {
        hand_over(&url, &["--reason", "moving"]).ends(0);
    }
    assert!(is_sealed());
    rail(&server, "msg send orders refused --timeout 3s").ends(6).says("--cancel");
    let overview = poll(DEADLINE, || {
        let page =
            server.command("curl").args(["--silent", "--location", &format!("http://{}/", server.http())]).output()?;
        Ok(String::from_utf8_lossy(&page.stdout).contains("This cluster is sealed").then_some(()))
    });
    overview.expect("the console shows the seal");
    server.rail(&["archive", "base", &url]).ends(0);
    rail(&server, "audit ls -A").ends(0);
    hand_over(&url, &["--cancel"]).ends(0);
    let audit = rail(&server, "audit ls -A").ends(0).stdout;
    assert_eq!(["moving", "unseal cluster"].map(|text| audit.matches(text).count()), [1, 1], "{audit}");
    rail(&server, "msg send orders later --delay 100ms").ends(0);
    counted(&server, "orders", "ready", 1);

    hand_over(&url, &[]).ends(0);
    archiver.signal(Signal::SIGTERM);
    archiver.ends(0);
    let gone = format!("{url}-gone");
    hand_over(&gone, &["--cancel"]).ends(4).says("the URL of its archiver");
    hand_over(&gone, &["--cancel", "--ignore-promotion"]).ends(4);
    assert!(is_sealed());
    hand_over(&url, &["--cancel"]).ends(0);
    hand_over(&url, &["--cancel"]).ends(0).says("nothing was cancelled");
    hand_over(&url, &["--wait", "3s"]).ends(5).says("nothing was sealed");
    assert!(!is_sealed());
    // The archived log still ends at the seal.
    assert!(!promotes_without_loss(&server, &url));
}

#[test]
fn a_second_archive_of_the_cluster_neither_repeats_nor_cancels_a_hand_over() {
    let server = Server::start(&[]);
    let (_archiver, url) = archiver(&server);
    let (_second, other) = archiver_in(&server, "other");
    server.rail(&["archive", "hand-over", &url]).ends(0);
    for flags in [&[][..], &["--cancel"], &["--cancel", "--ignore-promotion"]] {
        server.rail(&[&["archive", "hand-over", other.as_str()][..], flags].concat()).ends(5).says("this is another");
    }
    assert!(promotes_without_loss(&server, &url));
}

#[test]
fn only_the_promotion_that_takes_the_seal_marks_no_sagas() {
    let server = Server::start(&[]);
    let order =
        "saga: order\ndeadline: 1h\nsteps: [{ name: pay, queue: pay, undo: void }, { name: ship, queue: ship }]";
    server.rail_with(&["saga", "apply", "-"], order).ends(0);
    rail(&server, "saga start order o-1 x").ends(0);
    let (_archiver, url) = archiver(&server);
    server.rail(&["archive", "hand-over", &url]).ends(0);
    for (verb, marked) in [(&["restore"][..], 1), (&["promote", "--yes"], 0)] {
        let place = tempfile::tempdir().expect("a directory");
        let data = place.path().join("data").display().to_string();
        let made = server.rail(&[&["archive"], verb, &[&url, "--data-dir", &data, "-o", "json"]].concat());
        assert_eq!(made.ends(0).json()["marked_sagas"], marked, "{verb:?}");
        rail(&Server::start_in(place, &[]), "msg send orders accepted").ends(0);
    }
    server.rail(&["archive", "hand-over", &url, "--cancel"]).ends(5).says("was promoted");
    server.rail(&["archive", "hand-over", &url, "--cancel", "--ignore-promotion"]).ends(0).says("PROMOTED");
    rail(&server, "msg send orders accepted").ends(0);

    server.rail(&["archive", "hand-over", &url, "--ignore-promotion"]).ends(0);
    server.rail(&["archive", "hand-over", &url, "--cancel"]).ends(5);
    assert!(promotes_without_loss(&server, &url), "a refused cancel leaves the seal as it is");
}

#[test]
fn reads_and_backups_move_to_the_successor() {
    let old = Server::start(&[]);
    old.rail_with(&["saga", "apply", "-"], "saga: order\ndeadline: 1h\nsteps: [{ name: pay, queue: pay }]").ends(0);
    let (_archiver, url) = archiver(&old);
    old.rail(&["archive", "hand-over", &url]).ends(0);
    let place = tempfile::tempdir().expect("a directory");
    let data = place.path().join("data").display().to_string();
    let promoted = old.rail(&["archive", "promote", &url, "--data-dir", &data, "--yes", "-o", "json"]).ends(0).json();
    let new = Server::start_in(place, &[]);
    rail(&new, "saga start order o-1 x").ends(0);
    let (both, to) = (format!("{},{}", old.address, new.address), path(&old, "backup").display().to_string());
    old.rail(&["saga", "show", "order", "o-1", "--address", &both]).ends(0);
    let backup = old.rail(&["backup", "create", "--to", &to, "--address", &both]).ends(0);
    assert!(backup.stdout.contains(promoted["cluster_id"].as_str().expect("an id")), "{}", backup.stdout);
}
