//! `cargo xtask lint`: the usual linter and type checker of each language but Rust, which has clippy.
//!
//! Linters read all files, type checkers those that are no tests.
//! An SDK in `sdks/` has its own settings and dependencies, so its `tasks lint` checks the files in its language.

use std::collections::BTreeMap;
use std::process::{Command, ExitCode, Stdio};

use crate::packages;
use crate::report::Report;
use crate::sdks::{Sdk, Sdks};
use crate::tree::Tree;
use crate::workspace::Workspace;

/// The files that are older than this check, one on each line.
const EXEMPT: &str = include_str!("lint/exempt.txt");

/// ESLint's settings: the recommended rules. They are written next to the packages that they import.
const ESLINT: &str = r#"import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.recommended,
  { languageOptions: { globals: { ...globals.node, ...globals.browser } } },
];
"#;

/// The language of a source file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Language {
    Python,
    /// TypeScript, too.
    JavaScript,
    Shell,
    /// A workflow of GitHub Actions.
    Workflow,
    /// One whose tools are not set up for the place of the file.
    Other,
}

impl Language {
    /// `None`: Rust, or no source file.
    fn of(path: &str, text: &str) -> Option<Language> {
        let name = path.rsplit('/').next().unwrap_or(path);
        let interpreter = text.lines().next().filter(|line| line.starts_with("#!/"));
        match (name.rsplit_once('.').map(|(_, extension)| extension), interpreter) {
            (Some("py" | "pyi"), _) => Some(Language::Python),
            (Some("js" | "mjs" | "cjs" | "jsx" | "ts" | "mts" | "cts" | "tsx"), _) => Some(Language::JavaScript),
            (Some("sh" | "bash"), _) => Some(Language::Shell),
            (Some("yml" | "yaml"), _) if path.starts_with(".github/workflows/") => Some(Language::Workflow),
            (Some("go" | "java" | "kt" | "rb" | "cs" | "c" | "cc" | "cpp" | "ex"), _) => Some(Language::Other),
            (_, Some(line)) if line.contains("python") => Some(Language::Python),
            (_, Some(line)) if line.split_whitespace().any(|word| word.ends_with("sh")) => Some(Language::Shell),
            (_, Some(_)) => Some(Language::Other),
            (_, None) => None,
        }
    }

    /// The commands that check these files.
    fn checks(self, workspace: &Workspace, files: &Files<'_>) -> Result<Vec<Command>, String> {
        let (mut linter, type_checker) = match self {
            Language::Python => {
                let tools = packages::conda(workspace)?.join("bin");
                let (mut ruff, mut mypy) = (Command::new(tools.join("ruff")), Command::new(tools.join("mypy")));
                ruff.args(["check", "--no-cache", "--quiet"]);
                mypy.args(["--strict", "--ignore-missing-imports", "--follow-imports=silent", "--cache-dir"]);
                mypy.arg(workspace.target().join("mypy"));
                (ruff, Some(mypy))
            }
            Language::JavaScript => {
                let folder = packages::install(workspace, "node-linters")?;
                let (settings, modules) = (folder.join("eslint.config.mjs"), folder.join("node_modules"));
                std::fs::write(&settings, ESLINT)
                    .map_err(|error| format!("expected to write {}, but {error}", settings.display()))?;
                let [mut eslint, mut tsc] = ["eslint", "tsc"].map(|tool| Command::new(modules.join(".bin").join(tool)));
                eslint.args(["--max-warnings", "0", "--config"]).arg(settings);
                tsc.args(["--noEmit", "--strict", "--allowJs", "--checkJs", "--skipLibCheck", "--module", "nodenext"]);
                tsc.args(["--types", "node", "--typeRoots"]).arg(modules.join("@types"));
                (eslint, Some(tsc))
            }
            Language::Shell => (Command::new(packages::program(workspace, "shellcheck")?), None),
            Language::Workflow => {
                let mut actionlint = Command::new(packages::program(workspace, "actionlint")?);
                actionlint.arg("-shellcheck").arg(packages::program(workspace, "shellcheck")?);
                (actionlint, None)
            }
            Language::Other => {
                let files = files.all.join(", ");
                return Err(format!(
                    "expected a linter for {files}, but crates/xtask/src/lint.rs knows none for that language in that folder"
                ));
            }
        };
        linter.args(&files.all);
        let mut type_checker = type_checker.filter(|_| !files.source.is_empty());
        if let Some(type_checker) = &mut type_checker {
            type_checker.args(&files.source);
        }
        Ok([linter].into_iter().chain(type_checker).collect())
    }
}

/// The files of one language.
#[derive(Debug, Default, PartialEq, Eq)]
struct Files<'a> {
    all: Vec<&'a str>,
    /// Those that are no tests.
    source: Vec<&'a str>,
}

/// Prints what the tools find. Exit code 1 if there is anything.
pub(crate) fn run(workspace: &Workspace) -> Result<ExitCode, String> {
    let mut report = Report::default();
    report.step("linters", || check(workspace, |_| true));
    Sdks::prepare(workspace, &Sdk::ALL, &mut report).lint(&mut report);
    report.into_result()?;
    println!("lint: fine");
    Ok(ExitCode::SUCCESS)
}

/// Runs the tools of each language with a file that `is_wanted`, but not those of the SDKs. The error has the output of those that
/// found something.
pub(crate) fn check(workspace: &Workspace, is_wanted: impl Fn(&str) -> bool) -> Result<(), String> {
    let tree = Tree::read(workspace.root())?;
    let gone = exempt().filter(|path| tree.file(path).is_none());
    let mut problems: Vec<String> =
        gone.map(|path| format!("{path} is gone: take it out of crates/xtask/src/lint/exempt.txt")).collect();
    for (language, files) in
        to_check(&tree).into_iter().filter(|(_, files)| files.all.iter().any(|path| is_wanted(path)))
    {
        match language.checks(workspace, &files) {
            Ok(checks) => problems.extend(checks.into_iter().filter_map(|check| finds(workspace, check))),
            Err(problem) => problems.push(problem),
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(problems.join("\n")) }
}

/// What a tool says, if it fails.
fn finds(workspace: &Workspace, mut tool: Command) -> Option<String> {
    let name = tool.get_program().display().to_string();
    match tool.current_dir(workspace.root()).stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => None,
        Ok(output) => {
            let said = [output.stdout, output.stderr].concat();
            Some(format!("expected {name} to find nothing, but:\n{}", String::from_utf8_lossy(&said)))
        }
        Err(error) => Some(format!("expected to start {name}, but it failed: {error}")),
    }
}

fn exempt() -> impl Iterator<Item = &'static str> {
    EXEMPT.lines().filter(|line| !line.starts_with('#'))
}

/// The endings of the files that `tasks lint` of `sdk` checks.
fn checked_by(sdk: Sdk) -> &'static [&'static str] {
    match sdk {
        Sdk::Java => &[".java", ".kt"],
        Sdk::TypeScript => &[".ts", ".js", ".mjs"],
        Sdk::Python => &[".py", ".pyi"],
        Sdk::Go => &[".go"],
    }
}

/// The language whose tools check a file here. `None`: it is no source file, or cargo or an SDK checks it.
fn language_to_check(path: &str, text: &str) -> Option<Language> {
    let language = Language::of(path, text)?;
    match Sdk::of_path(path) {
        Some(sdk) if checked_by(sdk).iter().any(|ending| path.ends_with(ending)) => None,
        Some(_) if language != Language::Shell => Some(Language::Other),
        Some(_) | None => Some(language),
    }
}

/// The source files that are not exempt, by language.
fn to_check(tree: &Tree) -> BTreeMap<Language, Files<'_>> {
    let mut languages: BTreeMap<Language, Files<'_>> = BTreeMap::new();
    for (path, file) in tree.files().filter(|(path, _)| !exempt().any(|old| old == *path)) {
        if let Some(language) = language_to_check(path, &file.text) {
            let files = languages.entry(language).or_default();
            files.all.push(path);
            files.source.extend((!file.test).then_some(path));
        }
    }
    languages
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_files_are_linted_and_those_that_are_no_tests_are_type_checked() {
        let files = [
            ("docs/examples/participant.py", ""),
            ("tools/worker.py", ""),
            ("tools/tests/test_worker.py", ""),
            ("tools/worker.ts", ""),
            ("tools/worker.go", ""),
            ("deploy/release", "#!/usr/bin/env bash\n"),
            ("crates/core/src/lib.rs", "#![deny(unsafe_code)]\n"),
            ("README.md", "# Ticketrail\n"),
            (".github/workflows/gate.yml", ""),
            ("deploy/compose.yaml", ""),
        ];
        let tree = Tree::of(files.map(|(path, text)| (path.to_owned(), text.to_owned())));
        let only = |path| Files { all: vec![path], source: vec![path] };
        let python = Files { all: vec![files[2].0, files[1].0], source: vec![files[1].0] };
        let expected = [
            (Language::Python, python),
            (Language::JavaScript, only(files[3].0)),
            (Language::Other, only(files[4].0)),
            (Language::Shell, only(files[5].0)),
            (Language::Workflow, only(files[8].0)),
        ];
        assert_eq!(to_check(&tree), BTreeMap::from(expected));
    }

    #[test]
    fn an_sdk_checks_its_own_language_and_no_other() {
        for path in
            ["sdks/go/a.go", "sdks/java/a/A.java", "sdks/python/a.pyi", "sdks/typescript/a.ts", "sdks/go/go.mod"]
        {
            assert_eq!(language_to_check(path, ""), None, "{path}");
        }
        assert_eq!(language_to_check("sdks/go/tasks", "#!/usr/bin/env bash\n"), Some(Language::Shell));
        for path in ["sdks/go/a.py", "sdks/python/a.go", "sdks/java/a.rb", "sdks/ruby/a.rb", "sdks/a.java"] {
            assert_eq!(language_to_check(path, ""), Some(Language::Other), "{path}");
        }
    }

    #[test]
    fn the_lock_files_name_no_host() {
        assert!(!include_str!("lint/node/package-lock.json").contains("\"resolved\""));
        assert!(!include_str!("../../../cluster-tests/interop/node/package-lock.json").contains("\"resolved\""));
    }
}
