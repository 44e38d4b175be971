//! `cargo xtask bench`: builds an optimised `rail` and runs `rail bench`, compares Ticketrail with another broker, runs the flash
//! sale, or measures keys, the archive or the SDKs.

use std::process::{Command, ExitCode};

use crate::workspace::{Profile, Workspace, become_program, split_rail};
use crate::{peers, sdks};

/// Builds the program, then replaces this process with it. Returns only if that fails.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    let (named, args) = split_rail(args)?;
    let rail = &|| named.clone().map_or_else(|| workspace.build_rail(Profile::ReleaseLto), Ok);
    match args.split_first() {
        Some((first, rest)) if first == "peers" => peers::run(workspace, rail, rest),
        Some((first, rest)) if first == "flash-sale" => peers::flash_sale(workspace, rail, rest),
        Some((first, rest)) if first == "keys" => peers::keys(workspace, rail, rest),
        Some((first, rest)) if first == "archive" => peers::archive(workspace, rail, rest),
        Some((first, rest)) if first == "sdks" => sdks::bench(workspace, rail, rest),
        Some(_) | None => become_program(Command::new(rail()?).arg("bench").args(args)),
    }
}
