//! Runs the commands of `docs/how-to/deploy-on-kubernetes.md` against a real Kubernetes (docs/adr/0058-a-real-kubernetes.md).
//!
//! - [`outside`]: the process that the user starts; [`host`]: whether this machine permits a run; [`cgroups`]: the run's groups;
//! - [`inside`]: the process in the namespaces; [`node`]: Kubernetes itself, from the files in `node/`; [`shell`]: runs commands;
//! - [`page`]: the blocks of the how-to; [`operator`]: follows it; [`steps`]: what happens to the release;
//! - [`load`]: clients; [`ledger`]: what they were told; [`table`]: the figures; [`args`]: the command line.

mod args;
mod cgroups;
mod host;
mod inside;
mod ledger;
mod load;
mod node;
mod operator;
mod outside;
mod page;
mod shell;
mod steps;
mod table;

use std::process::ExitCode;

use args::Mode;

const EXIT_USAGE: u8 = 2;
/// This machine does not permit a run. `cargo xtask` knows the number.
const EXIT_SKIPPED: u8 = 77;

fn main() -> ExitCode {
    let ended = match Mode::parse(std::env::args().skip(1)) {
        Ok(Mode::Check) => Ok(match host::check() {
            Ok(()) => ExitCode::SUCCESS,
            Err(why) => {
                println!("skipped: {why:#}");
                ExitCode::from(EXIT_SKIPPED)
            }
        }),
        Ok(Mode::Outside(run)) => outside::run(&run),
        Ok(Mode::Inside(run)) => inside::run(&run),
        Err(error) => {
            eprintln!("kubernetes: {error:#}");
            return ExitCode::from(EXIT_USAGE);
        }
    };
    ended.unwrap_or_else(|error| {
        eprintln!("kubernetes: {error:#}");
        ExitCode::FAILURE
    })
}
