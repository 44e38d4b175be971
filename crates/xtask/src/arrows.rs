//! `cargo xtask arrows`: checks the dependencies between crates and folders.
//!
//! - [`table`]: the rules for crates; [`graph`]: the dependencies, and which of them break a rule;
//! - [`features`]: the rule that keeps cargo from compiling a crate twice;
//! - [`places`]: the rules for code: where a library or the clock may be used;
//! - [`circles`]: the rule for the folders of a crate: no import cycles;
//! - [`base`]: the rules for the base modules of `core`.

mod base;
mod circles;
mod features;
mod graph;
mod places;
mod table;

use std::process::ExitCode;

use crate::tree::Tree;
use crate::workspace::Workspace;

/// Prints everything that breaks a rule. Exit code 1 if there is anything.
pub(crate) fn run(workspace: &Workspace) -> Result<ExitCode, String> {
    Ok(match check(workspace) {
        Ok(()) => {
            println!("arrows: fine");
            ExitCode::SUCCESS
        }
        Err(problems) => {
            println!("{problems}");
            ExitCode::FAILURE
        }
    })
}

/// Checks all rules. The error has one line for each breach.
pub(crate) fn check(workspace: &Workspace) -> Result<(), String> {
    let graph = graph::Graph::of(&workspace.metadata()?);
    let tree = Tree::read(workspace.root())?;
    let mut breaches = graph.breaches();
    breaches.extend(features::breaches(workspace)?);
    breaches.extend(places::breaches(&tree));
    breaches.extend(circles::breaches(&tree));
    breaches.extend(base::breaches(&tree));
    if breaches.is_empty() { Ok(()) } else { Err(breaches.join("\n")) }
}
