//! The commands and their help texts.

/// What a command needs on this machine beside Rust. It is installed first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// What builds the server.
    Build,
    /// That, and Debian's packages for the ignored tests.
    Test,
}

/// A command of `cargo xtask`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Command {
    Demo,
    Test,
    Ignored,
    Check,
    Ci,
    Soak,
    Sdks,
    Lint,
    Arrows,
    Tidy,
    Site,
    Screenshot,
    Dist,
    Publish,
    Deny,
    Bench,
    CheckHistory,
    Sim,
    Planted,
    Chaos,
    Upgrade,
    Kubernetes,
    Interop,
    Baselines,
}

impl Command {
    /// All commands, in the order of the overview.
    pub(crate) const ALL: &[Command] = &[
        Command::Demo,
        Command::Test,
        Command::Ignored,
        Command::Check,
        Command::Ci,
        Command::Soak,
        Command::Sdks,
        Command::Lint,
        Command::Arrows,
        Command::Tidy,
        Command::Site,
        Command::Screenshot,
        Command::Dist,
        Command::Publish,
        Command::Deny,
        Command::Bench,
        Command::CheckHistory,
        Command::Sim,
        Command::Planted,
        Command::Chaos,
        Command::Upgrade,
        Command::Kubernetes,
        Command::Interop,
        Command::Baselines,
    ];

    /// The command with this name.
    pub(crate) fn named(name: &str) -> Option<Command> {
        Self::ALL.iter().copied().find(|command| command.name() == name)
    }

    /// The command's name on the command line.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Command::Demo => "demo",
            Command::Test => "test",
            Command::Ignored => "ignored",
            Command::Check => "check",
            Command::Ci => "ci",
            Command::Soak => "soak",
            Command::Sdks => "sdks",
            Command::Lint => "lint",
            Command::Arrows => "arrows",
            Command::Tidy => "tidy",
            Command::Site => "site",
            Command::Screenshot => "screenshot",
            Command::Dist => "dist",
            Command::Publish => "publish",
            Command::Deny => "deny",
            Command::Bench => "bench",
            Command::Sim => "sim",
            Command::Planted => "planted",
            Command::CheckHistory => "check-history",
            Command::Chaos => "chaos",
            Command::Upgrade => "upgrade",
            Command::Kubernetes => "kubernetes",
            Command::Interop => "interop",
            Command::Baselines => "baselines",
        }
    }

    /// Whether all further arguments go to the program unchanged, including `--help`.
    pub(crate) fn passes_arguments(self) -> bool {
        match self {
            Command::Demo
            | Command::Ignored
            | Command::Soak
            | Command::Sdks
            | Command::Screenshot
            | Command::Dist
            | Command::Publish
            | Command::Deny
            | Command::Bench
            | Command::CheckHistory
            | Command::Sim
            | Command::Planted
            | Command::Chaos
            | Command::Upgrade
            | Command::Kubernetes
            | Command::Baselines
            | Command::Interop => true,
            Command::Test
            | Command::Ci
            | Command::Check
            | Command::Lint
            | Command::Arrows
            | Command::Tidy
            | Command::Site => false,
        }
    }

    /// Why it needs more than Rust on this machine. The machine is checked first. `None`: it needs only Rust.
    pub(crate) fn purpose(self) -> Option<Purpose> {
        match self {
            // The gate installs Debian's packages itself, beside its build.
            Command::Demo
            | Command::Test
            | Command::Check
            | Command::Ci
            | Command::Screenshot
            | Command::Dist
            | Command::Bench => Some(Purpose::Build),
            Command::Ignored
            | Command::Soak
            | Command::Chaos
            | Command::Upgrade
            | Command::Kubernetes
            | Command::Interop
            | Command::Baselines => Some(Purpose::Test),
            // It checks the machine itself, if its task needs a server.
            Command::Sdks => None,
            Command::Arrows
            | Command::Publish
            | Command::Deny
            | Command::Lint
            | Command::Tidy
            | Command::Site
            | Command::CheckHistory
            | Command::Sim
            | Command::Planted => None,
        }
    }

    fn usage(self) -> &'static str {
        match self {
            Command::Demo => "demo [args] | demo queues [args]",
            Command::Bench => "bench [peers | keys | archive | sdks | ARGS]",
            Command::Screenshot => "screenshot [--rail PROGRAM]",
            Command::Dist => "dist [--rail PROGRAM]",
            Command::Publish => "publish check | publish PART DIR",
            Command::Deny => "deny [--advisories]",
            Command::Soak => "soak [CAMPAIGN]...",
            Command::Sdks => "sdks [TASK] [LANG]...",
            Command::CheckHistory => "check-history DIR",
            Command::Sim => "sim [--seeds N] [--seed S]",
            Command::Planted => "planted [--bug NAME] [--seeds N]",
            Command::Chaos => "chaos [--drill NAME] [--seconds N]",
            Command::Upgrade => "upgrade [RELEASE]...",
            Command::Kubernetes => "kubernetes [--rail PROGRAM] [STEP]...",
            Command::Interop => "interop [--times N] [--kill-leader 10s]",
            Command::Baselines => "baselines [update|release]",
            Command::Ignored => "ignored [NAME]...",
            Command::Test
            | Command::Ci
            | Command::Check
            | Command::Lint
            | Command::Arrows
            | Command::Tidy
            | Command::Site => self.name(),
        }
    }

    fn summary(self) -> &'static str {
        match self {
            Command::Demo => "real orders through a queue whose server is killed again and again",
            Command::Test => "the tests that need only Rust and a C++ compiler",
            Command::Ignored => "the Rust tests that need PostgreSQL, a browser, other tools or root",
            Command::Check => "before each commit: the lints and quick tests of what has changed",
            Command::Ci => "the whole gate: lints, arrows, house rules, docs, all tests",
            Command::Soak => "the long campaigns, of which the gate runs a short form",
            Command::Sdks => "lints and tests the SDKs, and runs the conformance suite",
            Command::Lint => "linters and type checkers on what is not Rust",
            Command::Arrows => "which crate may depend on which, and where a library may be named",
            Command::Tidy => "house rules for the text of the tree",
            Command::Site => "the pages in docs/ as a site, with a search",
            Command::Screenshot => "takes the README's picture of the console",
            Command::Dist => "makes and tries what a release publishes: archive, image, chart, SDKs",
            Command::Publish => "uploads a tagged release to a registry",
            Command::Deny => "the licences and sources of Rust dependencies",
            Command::Bench => "builds an optimised `rail` and measures with it",
            Command::CheckHistory => "judges what clients of a test run asked and were told",
            Command::Sim => "nodes and clients in a simulation, with faults from a seed",
            Command::Planted => "bugs on purpose, and which seed of the simulation catches each",
            Command::Chaos => "drills: three nodes under load, with something going wrong",
            Command::Upgrade => "upgrades from each release under load, and rolls back",
            Command::Kubernetes => "the chart on a real one-node Kubernetes, under load",
            Command::Interop => "clients of other projects, unmodified, against real servers",
            Command::Baselines => "whether the public surface matches its record",
        }
    }

    fn detail(self) -> &'static str {
        match self {
            Command::Demo => {
                "Sets the machine up, builds `rail` and the order system QuickCart, and becomes `quickcart demo` with the\n\
                 arguments given, for example `cargo xtask demo --orders 20000`. `cargo xtask demo --help` shows them all.\n\
                 `cargo xtask demo queues` becomes `rail demo`: a pipeline of queues without sagas.\n\
                 `cargo xtask demo mend` becomes `quickcart mend`: running orders move to a mended saga while leaders die.\n\
                 `cargo xtask demo --polyglot` also builds the SDKs, and runs workers in Go, Java, Python and TypeScript.\n\
                 Only that needs their toolchains; see `cargo xtask help sdks`.\n"
            }
            Command::Test => crate::test::USAGE,
            Command::Ignored => crate::ignored::USAGE,
            Command::Ci => crate::gate::USAGE,
            Command::Check => crate::check::USAGE,
            Command::Arrows => {
                "Compares `cargo metadata` with the table in crates/xtask/src/arrows/table.rs, and the code with the rules\n\
                 in crates/xtask/src/arrows/places.rs: who may name RocksDB and openraft, read the clock, and what the\n\
                 replicated machine must do without. Exit 1 if anything breaks them.\n"
            }
            Command::Tidy => {
                "File lengths, leftovers (todo!, dbg!, sleeps, tests ignored without a need), paths of one machine, trailing\n\
                 whitespace, .proto files outside proto/, unlisted pages and decision records, dead links in documents.\n\
                 Exit 1 if anything breaks a rule; a long file is named first as a warning.\n"
            }
            Command::Site => {
                "Builds the site in the target folder with mdBook, and says where its first page is. docs/SUMMARY.md lists the\n\
                 pages. Exit 1 if a link leads nowhere. To see changes as you write: `mdbook serve docs`.\n"
            }
            Command::Bench => {
                "Builds `rail` in the profile release-lto, which compiles RocksDB once more, and becomes `rail bench` with\n\
                 the arguments given. `cargo xtask bench --help` shows them all.\n\
                 `cargo xtask bench peers` measures three nodes beside three of NATS JetStream, which it installs from\n\
                 PyPI into the target folder, and of RabbitMQ: throughput, latencies and costs, and the median ratios.\n\
                 `cargo xtask bench peers --help` shows what can be set.\n\
                 `cargo xtask bench flash-sale` sends 20,000 orders a second for ten minutes, and accounts for each.\n\
                 `cargo xtask bench keys` measures a small key's wait behind a large one's backlog, and what keys cost.\n\
                 `cargo xtask bench archive` measures what an archiver costs the cluster, and the speed of a restore.\n\
                 `cargo xtask bench sdks [LANG]...` prints each SDK's messages a second, processor time and time to fail over.\n\
                 With `--rail PROGRAM`, each measures that program instead of building one.\n"
            }
            Command::CheckHistory => {
                "Builds the checker and judges the run in DIR: its history against a model of the queue and against rules\n\
                 that trust nothing but the clients' clock. A line for each check, violations in words below it, then\n\
                 `N passed, N failed`. Exit 0 all is well, 1 a violation, 2 wrong use or unreadable, 3 the run has not\n\
                 shown what it should.\n"
            }
            Command::Sim => {
                "Builds `sim`, without RocksDB, and becomes it with the arguments given: the seeds that once found\n\
                 something, then as many as asked for. Each failing seed is told of with the command that replays it.\n\
                 Exit 1 if a seed breaks anything, 3 if a fault never had an effect. `cargo xtask sim --help` shows\n\
                 what can be set.\n"
            }
            Command::Planted => {
                "Builds `sim` with bugs to switch on, and hunts each with seeds of the simulation until one breaks that is\n\
                 green without the bug. Exit 1 if a bug is not caught. `cargo xtask planted --help` shows what can be set.\n"
            }
            Command::Chaos => {
                "Builds `rail` and the drills, and runs them, each in network namespaces of its own. Needs root.\n\
                 `cargo xtask chaos --list` names them, `cargo xtask chaos --help` shows what can be set.\n"
            }
            Command::Upgrade => crate::upgrade::USAGE,
            Command::Kubernetes => crate::kubernetes::USAGE,
            Command::Interop => crate::interop::USAGE,
            Command::Baselines => crate::baselines::USAGE,
            Command::Soak => crate::soak::USAGE,
            Command::Sdks => crate::sdks::USAGE,
            Command::Screenshot => crate::screenshot::USAGE,
            Command::Dist => crate::dist::USAGE,
            Command::Publish => crate::publish::USAGE,
            Command::Deny => crate::deny::USAGE,
            Command::Lint => {
                "Runs the usual linter of its language on each source file, and the usual type checker on those that are no\n\
                 tests: ruff and mypy, ESLint and tsc, ShellCheck, actionlint. Files\n\
                 from before this check are listed in crates/xtask/src/lint/exempt.txt. A language without a linter is a failure.\n\
                 Each SDK in sdks/ checks the files in its own language, as `cargo xtask sdks lint` does.\n"
            }
        }
    }

    /// The command's help page.
    pub(crate) fn page(self) -> String {
        format!("cargo xtask {}: {}\n\n{}", self.usage(), self.summary(), self.detail())
    }
}

/// The output of `cargo xtask help`.
pub(crate) fn overview() -> String {
    let width = Command::ALL.iter().map(|command| command.usage().len()).max().unwrap_or_default();
    let mut text = String::from("cargo xtask <command>\n\n");
    for command in Command::ALL {
        text.push_str(&format!("  {:width$}  {}\n", command.usage(), command.summary()));
    }
    text.push_str("\n`cargo xtask help <command>` says more. Exit codes: 0 fine, 1 failed, 2 wrong use or something to install.\n");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_found_by_its_name_and_stands_in_the_overview() {
        for command in Command::ALL {
            assert_eq!(Command::named(command.name()), Some(*command));
            assert!(overview().contains(&format!("  {}", command.name())), "{command:?}");
            assert!(command.page().lines().all(|line| line.len() <= 120), "{command:?}");
        }
        assert_eq!(Command::named("dance"), None);
    }
}
