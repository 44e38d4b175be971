//! `cargo xtask deny`: the rules of `deny.toml` for dependencies.

use std::process::ExitCode;

use crate::packages;
use crate::workspace::{Workspace, succeeds};

/// The help text.
pub(crate) const USAGE: &str = "\
Checks the licences and sources of the Rust dependencies, and that none is banned, by the rules in deny.toml.

  --advisories  also checks for security advisories and yanked versions, which needs the network
";

pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => check(workspace)?,
        ["--advisories"] => deny(workspace, &["check"])?,
        ["-h" | "--help"] => print!("{USAGE}"),
        _ => return Err(format!("expected `--advisories` or no argument, but got `{}`", args.join(" "))),
    }
    Ok(ExitCode::SUCCESS)
}

/// The step of the gate, whose result depends on nothing but the commit.
pub(crate) fn check(workspace: &Workspace) -> Result<(), String> {
    deny(workspace, &["check", "bans", "licenses", "sources"])
}

fn deny(workspace: &Workspace, args: &[&str]) -> Result<(), String> {
    succeeds(workspace.command(packages::program(workspace, "cargo-deny")?).arg("--locked").args(args))
}
