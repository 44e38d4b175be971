//! `cargo xtask demo`: builds `rail` and `quickcart`, and runs the demo of the order system.

use std::process::{Command, ExitCode};

use crate::sdks::{self, POLYGLOT};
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
    let quickcart = workspace.build_as_for_tests("quickcart", &[])?;
    let (program, args) = match args.split_first() {
        Some((first, args)) if first == MEND => (MEND, args),
        Some(_) | None => ("demo", args),
    };
    become_program(Command::new(quickcart).arg(program).arg("--rail").arg(rail).args(args))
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
