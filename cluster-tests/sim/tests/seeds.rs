//! The seeds of the gate.

use std::process::Command;

/// The seeds that once found something and two hundred more: nothing is broken, a sample is told twice alike, and every
/// fault had its effect.
#[test]
fn two_hundred_seeds_break_nothing() {
    let output = Command::new(env!("CARGO_BIN_EXE_sim")).args(["--seeds", "200"]).output().expect("the simulation");
    let told = String::from_utf8_lossy(&output.stdout);
    println!("{told}");
    assert!(output.status.success(), "{}\n{told}\n{}", output.status, String::from_utf8_lossy(&output.stderr));
    assert!(told.trim_end().ends_with(" passed, 0 failed"), "{told}");
    assert!(told.contains("control: without the seed's random numbers"), "{told}");
}

/// The short form of the crash matrix: every node reaches its point, and every saga ends as it must.
#[test]
fn a_crash_at_any_point_harms_no_saga() {
    let output = Command::new(env!("CARGO_BIN_EXE_sim")).args(["matrix", "--short"]).output().expect("the simulation");
    let told = String::from_utf8_lossy(&output.stdout);
    println!("{told}");
    assert!(output.status.success(), "{}\n{told}\n{}", output.status, String::from_utf8_lossy(&output.stderr));
    assert!(told.trim_end().ends_with("11 passed, 0 failed"), "{told}");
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
