//! The package [`FEATURES`] must turn on every feature that the whole workspace does.

use std::collections::BTreeSet;

use crate::workspace::{FEATURES, Workspace};

/// Returns one line for each package that cargo would compile again: for the tests of some packages, or for a program like `rail`.
pub(super) fn breaches(workspace: &Workspace) -> Result<Vec<String>, String> {
    let packages = |selection: &str| workspace.packages_of(&["--edges", "normal,build,dev", selection]);
    let whole = packages("--workspace")?;
    let programs = workspace.packages_of(&[&["--edges", "normal,build"], &workspace.as_for_tests()[..]].concat())?;
    Ok([packages(&format!("--package={FEATURES}"))?, programs]
        .iter()
        .flat_map(|some| differences(&whole, some))
        .collect())
}

fn differences(whole: &BTreeSet<String>, selected: &BTreeSet<String>) -> Vec<String> {
    let advice = format!("turn them on in the [dev-dependencies] of {FEATURES}, and in `Workspace::as_for_tests`");
    let others = selected.difference(whole);
    others.map(|package| format!("{package}: expected the features of the whole workspace; {advice}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_with_fewer_features_is_named_and_one_that_is_left_out_is_not() {
        let whole = ["tokio v1: net,rt", "regex v1: std", "hdrhistogram v7: "].map(str::to_owned).into();
        let selected = ["tokio v1: rt", "regex v1: std"].map(str::to_owned).into();
        let [difference] = &differences(&whole, &selected)[..] else { panic!("one difference") };
        assert!(difference.starts_with("tokio v1: rt: expected the features"), "{difference}");
    }
}
