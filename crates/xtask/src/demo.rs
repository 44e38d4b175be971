//! `cargo xtask demo`: builds `rail` and `quickcart`, and runs the demo of the order system.

use std::path::Path;
use std::process::{Command, ExitCode};

use serde_json::Value;

use crate::files;
use crate::sdks::{self, POLYGLOT};
use crate::tally::Tally;
use crate::workspace::{Profile, Workspace, become_program};

/// The first argument that selects the pipeline of queues, `rail demo`.
const QUEUES: &str = "queues";
/// The first argument that selects `quickcart mend`.
const MEND: &str = "mend";

/// Builds the programs, then replaces this process with the demo. Returns only if that fails.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    let rail = workspace.build_rail(Profile::Dev)?;
    if let Some((first, args)) = args.split_first()
        && first == QUEUES
    {
        return become_program(Command::new(rail).arg("demo").args(args));
    }
    if let Some(args) = polyglot(args) {
        return sdks::demo(workspace, &rail, &args);
    }
    let (program, args) = match args.split_first() {
        Some((first, args)) if first == MEND => (MEND, args),
        Some(_) | None => ("demo", args),
    };
    become_program(quickcart(workspace, &rail, program)?.args(args))
}

/// Builds what `cargo xtask demo` runs without arguments.
pub(crate) fn as_in_the_readme(workspace: &Workspace) -> Result<Command, String> {
    quickcart(workspace, &workspace.build_rail(Profile::Dev)?, "demo")
}

fn quickcart(workspace: &Workspace, rail: &Path, program: &str) -> Result<Command, String> {
    let mut command = Command::new(workspace.build_as_for_tests("quickcart", &[])?);
    command.arg(program).arg("--rail").arg(rail);
    Ok(command)
}

/// Runs a demo as one test.
pub(crate) fn test(demo: &mut Command) -> Result<Tally, String> {
    let printed = files::output(demo.arg("--json"))?;
    println!("{printed}");
    most_are_confirmed(&printed).map(|()| Tally { passed: 1, ..Tally::default() })
}

/// A shop whose workers are too slow cancels its orders, and still passes its audit.
fn most_are_confirmed(report: &str) -> Result<(), String> {
    let report: Value = serde_json::from_str(report).map_err(|error| format!("expected a report, but {error}"))?;
    match ["confirmed", "accepted"].map(|count| report[count].as_u64()) {
        [Some(confirmed), Some(accepted)] if confirmed > accepted / 2 => Ok(()),
        [confirmed, accepted] => {
            Err(format!("expected most orders to be confirmed, but {confirmed:?} of {accepted:?} are"))
        }
    }
}

/// The other arguments, if `args` ask for workers in other languages and name no folder with them.
fn polyglot(args: &[String]) -> Option<Vec<&String>> {
    let at = args.iter().position(|arg| arg == POLYGLOT)?;
    let has_folder = args.get(at + 1).is_some_and(|next| !next.starts_with('-'));
    (!has_folder).then(|| args[..at].iter().chain(&args[at + 1..]).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sdks_are_built_only_for_polyglot_without_a_folder() {
        let others = |line: &str| {
            let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            polyglot(&args).map(|others| others.into_iter().cloned().collect::<Vec<_>>().join(" "))
        };
        assert_eq!(others("--polyglot").as_deref(), Some(""));
        assert_eq!(others("--seed 1 --polyglot --orders 9").as_deref(), Some("--seed 1 --orders 9"));
        for line in ["", "--orders 9", "--polyglot mine", "--polyglot=mine"] {
            assert_eq!(others(line), None, "{line}");
        }
    }
}
