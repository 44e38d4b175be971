//! The command line of `cargo xtask sdks`.

use std::path::PathBuf;

use super::KILL_LEADERS;
use super::sdk::Sdk;

/// The name of the SDK in `crates/client`.
pub(super) const RUST: &str = "rust";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Task {
    /// What the gate runs. It has no name.
    Gate,
    Generate,
    Lint,
    Test,
    Conformance,
    Tutorials,
    Quickcart,
    LastRelease,
}

const TASKS: [(&str, Task); 7] = [
    ("generate", Task::Generate),
    ("lint", Task::Lint),
    ("test", Task::Test),
    ("conformance", Task::Conformance),
    ("tutorials", Task::Tutorials),
    ("quickcart", Task::Quickcart),
    ("last-release", Task::LastRelease),
];

/// The languages that take part.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Languages {
    pub(super) rust: bool,
    /// In the order of [`Sdk::ALL`].
    pub(super) sdks: Vec<Sdk>,
}

impl Languages {
    /// Those in `names`; all, if it is empty.
    pub(super) fn parse(names: &[String]) -> Result<Languages, String> {
        if let Some(name) = names.iter().find(|name| *name != RUST && Sdk::named(name).is_none()) {
            let known = Sdk::ALL.map(Sdk::name).join(", ");
            return Err(format!("expected one of the languages {RUST}, {known}, but got `{name}`"));
        }
        let has = |language: &str| names.is_empty() || names.iter().any(|name| name == language);
        Ok(Languages { rust: has(RUST), sdks: Sdk::ALL.into_iter().filter(|sdk| has(sdk.name())).collect() })
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Arguments {
    pub(super) task: Task,
    pub(super) languages: Languages,
    /// For the conformance suite.
    pub(super) options: Vec<String>,
    /// The program to test against. `None`: it is built.
    pub(super) rail: Option<PathBuf>,
}

impl Arguments {
    pub(super) fn parse(args: &[String]) -> Result<Arguments, String> {
        let (mut task, mut names, mut options, mut rail) = (Task::Gate, Vec::new(), Vec::new(), None);
        let mut args = args.iter().cloned();
        while let Some(arg) = args.next() {
            let mut value = || args.next().ok_or(format!("expected a value after {arg}, but there is none"));
            match arg.as_str() {
                "--rail" => rail = Some(value()?.into()),
                "--case" if task == Task::Conformance => options.extend([arg.clone(), value()?]),
                "--list" | KILL_LEADERS if task == Task::Conformance => options.push(arg),
                _ if arg.starts_with('-') => return Err(format!("expected an option of this task, but got `{arg}`")),
                _ if task == Task::Gate && names.is_empty() && arg != RUST && Sdk::named(&arg).is_none() => {
                    let named = TASKS.into_iter().find(|(name, _)| *name == arg);
                    let known = TASKS.map(|(name, _)| name).join(", ");
                    (_, task) = named.ok_or(format!("expected a language or one of {known}, but got `{arg}`"))?;
                }
                _ => names.push(arg),
            }
        }
        if task == Task::Quickcart && !names.is_empty() {
            return Err(format!("expected no language after quickcart, which runs all, but got `{}`", names.join(" ")));
        }
        if matches!(task, Task::Generate | Task::Lint | Task::Test) && names.iter().any(|name| name == RUST) {
            return Err(format!("expected a language in sdks/, but got `{RUST}`, which `cargo xtask check` covers"));
        }
        Ok(Arguments { task, languages: Languages::parse(&names)?, options, rail })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, String> {
        Arguments::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn without_a_task_the_gate_runs_and_without_a_language_all_do() {
        let languages = Languages { rust: true, sdks: Sdk::ALL.to_vec() };
        assert_eq!(parse(""), Ok(Arguments { task: Task::Gate, languages, options: Vec::new(), rail: None }));
        let one = parse("go").expect("a language");
        assert_eq!((one.task, one.languages), (Task::Gate, Languages { rust: false, sdks: vec![Sdk::Go] }));
        for (name, task) in TASKS {
            assert_eq!(parse(name).map(|arguments| arguments.task), Ok(task));
            assert!(super::super::USAGE.contains(&format!("\n  {name} ")), "{name}");
        }
    }

    #[test]
    fn options_and_languages_may_be_mixed() {
        let expected = Arguments {
            task: Task::Conformance,
            languages: Languages { rust: true, sdks: vec![Sdk::Java, Sdk::Go] },
            options: ["--case", "python", "--kill-leaders"].map(str::to_owned).to_vec(),
            rail: Some("bin/rail".into()),
        };
        assert_eq!(parse("--rail bin/rail conformance go --case python rust --kill-leaders java go"), Ok(expected));
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        for (line, part) in [
            ("tset", "one of generate, lint"),
            ("test golang", "`golang`"),
            ("test lint", "`lint`"),
            ("go test", "`test`"),
            ("test rust", "cargo xtask check"),
            ("test --kill-leaders", "`--kill-leaders`"),
            ("conformance --case", "a value after --case"),
            ("quickcart go", "no language"),
        ] {
            let problem = parse(line).expect_err(line);
            assert!(problem.starts_with("expected ") && problem.contains(part), "{problem}");
        }
    }
}
