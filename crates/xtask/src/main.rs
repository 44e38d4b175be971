//! The project's own commands, run as `cargo xtask <command>`. The parts:
//!
//! - [`help`]: the commands and their help texts;
//! - [`setup`]: what a build needs, and its installation;
//! - [`workspace`]: paths, and calls of cargo; [`report`]: the steps of a run, their times, and the summary;
//! - [`demo`], [`mod@test`], [`ignored`], [`gate`] (`ci`), [`check`], [`soak`], [`mod@bench`], [`check_history`], [`sim`], [`planted`],
//!   [`chaos`], [`upgrade`], [`kubernetes`], [`interop`]: one command each;
//!   [`peers`] (`bench peers`);
//! - [`sdks`]: the SDKs in other languages, and the conformance suite;
//! - [`baselines`]: whether the public surface matches its record;
//! - [`dist`]: what a release publishes; [`publish`]: uploads it; [`deny`]: the rules for others' crates;
//! - [`site`]: the pages in `docs/` as a site; [`screenshot`]: the README's picture of the console;
//! - [`packages`]: the tools that `.ci/install` installs;
//! - [`arrows`]: the rules for dependencies; [`tidy`]: the rules for the text of all files;
//! - [`lint`]: the linters and type checkers for other languages than Rust;
//! - [`tree`], [`rust_text`]: all files, and the code of a Rust file without its comments and strings;
//! - [`files`]: files, folders and programs, with errors that name them;
//! - [`tally`]: counts results.

mod arrows;
mod baselines;
mod bench;
mod chaos;
mod check;
mod check_history;
mod demo;
mod deny;
mod dist;
mod files;
mod gate;
mod help;
mod ignored;
mod interop;
mod kubernetes;
mod lint;
mod packages;
mod peers;
mod planted;
mod publish;
mod report;
mod rust_text;
mod screenshot;
mod sdks;
mod setup;
mod sim;
mod site;
mod soak;
mod tally;
mod test;
mod tidy;
mod tree;
mod upgrade;
mod workspace;

use std::process::ExitCode;

use help::{Command, Purpose};
use workspace::Workspace;

/// The exit code for a usage error, or if something must be installed first.
const EXIT_USAGE: u8 = 2;

fn main() -> ExitCode {
    let mut args = std::env::args().skip(1);
    let Some(name) = args.next() else {
        eprint!("{}", help::overview());
        return ExitCode::from(EXIT_USAGE);
    };
    let args: Vec<String> = args.collect();
    if matches!(name.as_str(), "help" | "-h" | "--help") {
        return print_help(args.first().map(String::as_str));
    }
    let Some(command) = Command::named(&name) else {
        eprintln!("expected a command of `cargo xtask`, but got `{name}`; the commands are:\n");
        eprint!("{}", help::overview());
        return ExitCode::from(EXIT_USAGE);
    };
    if !command.passes_arguments() {
        if args.iter().any(|arg| arg == "-h" || arg == "--help") {
            return print_help(Some(&name));
        }
        if let Some(extra) = args.first() {
            eprintln!(
                "expected no argument after `cargo xtask {name}`, but got `{extra}`; see `cargo xtask help {name}`"
            );
            return ExitCode::from(EXIT_USAGE);
        }
    }
    match run(command, &args) {
        Ok(code) => code,
        Err(problem) => {
            eprintln!("xtask {name}: {problem}");
            ExitCode::FAILURE
        }
    }
}

fn print_help(of: Option<&str>) -> ExitCode {
    match of.map(|name| (name, Command::named(name))) {
        None => print!("{}", help::overview()),
        Some((_, Some(command))) => print!("{}", command.page()),
        Some((name, None)) => {
            eprintln!("expected a command of `cargo xtask`, but got `{name}`; see `cargo xtask help`");
            return ExitCode::from(EXIT_USAGE);
        }
    }
    ExitCode::SUCCESS
}

fn run(command: Command, args: &[String]) -> Result<ExitCode, String> {
    let workspace = Workspace::open()?;
    if command.purpose().is_some()
        && let Err(missing) = setup::ensure(&workspace)
    {
        eprintln!("xtask {}: {missing}", command.name());
        return Ok(ExitCode::from(EXIT_USAGE));
    }
    if command.purpose() == Some(Purpose::Test) {
        packages::install(&workspace, "debian")?;
    }
    match command {
        Command::Demo => demo::run(&workspace, args),
        Command::Test => Ok(test::run(&workspace)),
        Command::Ignored => Ok(ignored::run(&workspace, args)),
        Command::Check => check::run(&workspace),
        Command::Ci => Ok(gate::run(&workspace)),
        Command::Soak => soak::run(&workspace, args),
        Command::Sdks => sdks::run(&workspace, args),
        Command::Lint => lint::run(&workspace),
        Command::Arrows => arrows::run(&workspace),
        Command::Tidy => tidy::run(&workspace),
        Command::Baselines => baselines::run(&workspace, args),
        Command::Dist => dist::run(&workspace, args),
        Command::Publish => publish::run(&workspace, args),
        Command::Deny => deny::run(&workspace, args),
        Command::Site => site::run(&workspace),
        Command::Screenshot => screenshot::run(&workspace, args),
        Command::Bench => bench::run(&workspace, args),
        Command::CheckHistory => check_history::run(&workspace, args),
        Command::Sim => sim::run(&workspace, args),
        Command::Planted => planted::run(&workspace, args),
        Command::Chaos => chaos::run(&workspace, args),
        Command::Upgrade => upgrade::run(&workspace, args),
        Command::Kubernetes => kubernetes::run(&workspace, args),
        Command::Interop => interop::run(&workspace, args),
    }
}
