//! The short forms of the campaigns of `cargo xtask soak`.

use std::process::Command;

use ticketrail_history::format::KeyLimit;
use ticketrail_sim::options::Options;

/// What the simulation says with `args`. It must succeed.
fn sim(args: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_sim")).args(args).output().expect("the simulation");
    let told = String::from_utf8_lossy(&output.stdout);
    println!("{told}");
    assert!(output.status.success(), "{}\n{told}\n{}", output.status, String::from_utf8_lossy(&output.stderr));
    told.trim_end().to_owned()
}

/// The seeds that once found something and thirty more: nothing is broken, and a sample is told twice alike.
#[test]
#[ignore = "needs a minute or more"]
fn thirty_seeds_break_nothing() {
    let told = sim(&["--seeds", "30"]);
    assert!(told.ends_with(" passed, 0 failed"), "{told}");
    assert!(told.contains("control: without the seed's random numbers"), "{told}");
    assert!(KeyLimit::ALL.iter().all(|limit| told.contains(limit.name())), "keys reach each of their limits: {told}");
}

/// The archive through faults, a promotion, and the orders after it. Each bug of these is caught by such a seed.
#[test]
#[ignore = "needs a minute or more"]
fn the_loss_of_a_region_breaks_nothing() {
    let told = sim(&["--region", "--seeds", "10", "--no-regressions"]);
    for met in [
        "gaps",
        "digests compared",
        "writes lost",
        "orders started and shipped in the lost time",
        "orders undone in the lost time",
    ] {
        assert!(told.contains(&format!("region: {met}: ")), "{told}");
    }
    let told = sim(&["planted", "--bug", "unapplied-archived", "--bug", "gap-crossed", "--bug", "resent-unmarked"]);
    assert!(told.ends_with("3 passed, 0 failed"), "{told}");
}

/// Sagas get forgotten undos and corrected queues during faults, and their ledger holds by their last version.
#[test]
#[ignore = "needs a minute or more"]
fn migrations_break_nothing() {
    let told = sim(&["--migrations", "--seeds", "6", "--no-regressions"]);
    for met in ["migrated during faults", "steps moved to another queue", "undos started by a migration"] {
        assert!(told.contains(&format!("sagas: {met}: ")), "{told}");
    }
}

/// The short form of the crash matrix: every node reaches its point, and every saga ends as it must.
#[test]
fn a_crash_at_any_point_harms_no_saga() {
    let told = sim(&["matrix", "--short"]);
    assert!(told.ends_with("11 passed, 0 failed"), "{told}");
}

/// One bug in the core, one in snapshots, and one in the durability of the log.
#[test]
#[ignore = "needs a minute or more"]
fn planted_bugs_are_caught() {
    let bugs = ["repeat-runs-again", "snapshot-without-sessions", "answer-before-sync"];
    let told = sim(&[vec!["planted"], bugs.iter().flat_map(|bug| ["--bug", bug]).collect()].concat());
    assert!(told.ends_with("3 passed, 0 failed"), "{told}");
}

/// With a bug that forgets a key's credit, some seed exceeds a rate, and passes without the bug. The first one has done so before.
#[test]
fn the_checker_sees_a_key_exceed_its_rate() {
    let exceeds = |seed: &String| {
        let mut planted = Command::new(env!("CARGO_BIN_EXE_sim"));
        planted.args(["--seed", seed]).env("TICKETRAIL_TEST_PLANT", "key-forgotten-early");
        let told = String::from_utf8_lossy(&planted.output().expect("the simulation").stdout).into_owned();
        told.lines().any(|line| line.contains("no key exceeds its limits") && line.contains("beyond its burst"))
    };
    let with_keys = (51..).filter(|seed| Options::of(*seed).keys).map(|seed| seed.to_string());
    let seed = with_keys.take(40).find(exceeds).expect("a seed that exceeds a rate");
    sim(&["--seed", &seed]);
}

/// The time is simulated, so the figures do not depend on the machine.
#[test]
fn two_raft_groups_carry_nearly_twice_as_much_as_one() {
    let [one, two] = [["shop", "depot"], ["shop", "depot@2"]].map(|namespaces| {
        let dir = tempfile::tempdir().expect("a directory");
        ticketrail_sim::raft_groups::carried(namespaces, dir.path()).expect("a run")
    });
    println!("four simulated disks: one group carries {one} messages a second, two carry {two}");
    assert!(one > 0 && two * 10 >= one * 18, "one: {one}, two: {two}");
}
