//! Planted bugs: for each there is a test that fails with the bug, and passes without.
//!
//! A bug is planted for a whole process, so each of these tests runs in a process of its own.

use std::process::{Command, Stdio};

use ticketrail_core::planted::Bug;

/// The variable that names the bug for this process.
const VARIABLE: &str = "TICKETRAIL_TEST_PLANT";

/// Plants the bug that the environment names.
pub(crate) fn plant_named() {
    if let Ok(name) = std::env::var(VARIABLE) {
        let bug = Bug::ALL.iter().find(|bug| bug.name() == name);
        ticketrail_core::planted::plant(*bug.unwrap_or_else(|| panic!("no bug is called {name:?}")));
    }
}

/// Whether a test passes in a process of its own.
pub(crate) fn passes(test: &str, bug: Option<Bug>) -> std::io::Result<bool> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args([test, "--exact"]).env_remove(VARIABLE).stdin(Stdio::null());
    if let Some(bug) = bug {
        command.env(VARIABLE, bug.name());
    }
    let output = command.output()?;
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("running 1 test\n"), "expected a test called {test}, but got {said}");
    Ok(output.status.success())
}

/// Checks that each of these bugs is caught by the test beside it.
pub(crate) fn are_caught(bugs: &[Bug], caught: &[(Bug, &str)]) -> std::io::Result<()> {
    for (bug, test) in caught {
        assert!(passes(test, None)?, "{test} fails without a bug");
        assert!(!passes(test, Some(*bug))?, "{test} does not catch {}", bug.name());
    }
    let caught: Vec<Bug> = caught.iter().map(|(bug, _)| *bug).collect();
    assert_eq!(caught, bugs);
    Ok(())
}
