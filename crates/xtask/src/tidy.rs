//! `cargo xtask tidy`: checks the text of all files.
//!
//! - [`rust`]: long files, leftovers, sleeps; [`text`]: paths of one machine, whitespace, places of files;
//! - [`markdown`]: links, and the index of decision records; [`summary`]: the list of all pages;
//! - [`pointers`]: how texts for users point to pages.

mod markdown;
mod pointers;
mod rust;
mod summary;
mod text;

use std::process::ExitCode;

use crate::tree::Tree;
use crate::workspace::Workspace;

/// Prints warnings and breaches. Exit code 1 if there is a breach.
pub(crate) fn run(workspace: &Workspace) -> Result<ExitCode, String> {
    Ok(match check(workspace) {
        Ok(()) => {
            println!("tidy: fine");
            ExitCode::SUCCESS
        }
        Err(problems) => {
            println!("{problems}");
            ExitCode::FAILURE
        }
    })
}

/// Checks all rules. The error has one line for each breach. Warnings go to stderr.
pub(crate) fn check(workspace: &Workspace) -> Result<(), String> {
    let tree = Tree::read(workspace.root())?;
    for warning in rust::long_files(&tree) {
        eprintln!("warning: {warning}");
    }
    let documents = [markdown::breaches(&tree), summary::breaches(&tree)].concat();
    let breaches = [rust::breaches(&tree), text::breaches(&tree), pointers::breaches(&tree), documents].concat();
    if breaches.is_empty() { Ok(()) } else { Err(breaches.join("\n")) }
}
