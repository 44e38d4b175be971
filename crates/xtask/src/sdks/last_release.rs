//! Runs the tutorials and how-to programs of the last release against today's code.
//!
//! Today's tests read their programs from the pages. So they run in a copy of the checkout, in which one page at a time is that of
//! the release. A page that fails must have its upgrade step in the changelog.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::results::Ran;
use super::together::RUNNER;
use super::{RUST, Sdk, Sdks};
use crate::files::{Scratch, output, read, write};
use crate::report::Report;
use crate::tally::Tally;
use crate::upgrade::{self, Release};
use crate::workspace::{RAIL_BIN, Workspace, built, succeeds};

/// The pages, each with the command that runs it. That file explains its form.
const LIST: &str = "cluster-tests/baselines/pages.txt";

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// A line of [`LIST`].
#[derive(Debug)]
struct Check<'a> {
    language: &'a str,
    /// The page that is judged, followed by those that it builds on.
    pages: Vec<&'a str>,
    script: &'a str,
}

/// What stands in place of a check's pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Text {
    Empty,
    Released,
    Today,
}

/// Adds a step for each page in the languages of `sdks` to `report`. With `rust`, so are those for Rust and `rail`.
pub(super) fn add(sdks: &Sdks<'_>, rail: &Path, rust: bool, report: &mut Report) {
    let Some(list) = report.step("last release: read the list", || read(&sdks.workspace.root().join(LIST))) else {
        return;
    };
    let prepared = report.step("last release: prepare", || {
        let is_wanted = |check: &Check<'_>| match Sdk::named(check.language) {
            Some(sdk) => sdks.usable().contains(&sdk),
            None => rust,
        };
        let checks: Vec<Check<'_>> = parse(&list)?.into_iter().filter(is_wanted).collect();
        Ok((Campaign::prepare(sdks, rail, &checks)?, checks))
    });
    let Some((campaign, checks)) = prepared else { return };
    for check in &checks {
        let name = format!("{} of {}", check.pages[0], campaign.release.name);
        report.tests(&name, || campaign.run(check).map(|tally| tally.of(&name)));
    }
}

fn parse(list: &str) -> Result<Vec<Check<'_>>, String> {
    let check = |line| {
        let (language, rest) = str::split_once(line, ' ')?;
        let (pages, script) = rest.split_once(": ")?;
        let pages: Vec<&str> = pages.split_whitespace().collect();
        let is_known = language == RUST || Sdk::named(language).is_some();
        (is_known && !pages.is_empty()).then_some(Check { language, pages, script })
    };
    let lines = list.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| check(line).ok_or(format!("{LIST}: `{line}` is not of the form LANGUAGE PAGE...: COMMAND")))
        .collect()
}

struct Campaign<'a> {
    sdks: &'a Sdks<'a>,
    rail: &'a Path,
    release: Release,
    /// The test programs that the commands need, by the variables that name them.
    programs: Vec<(&'static str, PathBuf)>,
    /// The copy of the checkout. It is not in the target folder, where a build tool would find the settings above it.
    tree: Scratch,
}

impl<'a> Campaign<'a> {
    fn prepare(sdks: &'a Sdks<'a>, rail: &'a Path, checks: &[Check<'_>]) -> Result<Self, String> {
        let (workspace, mut programs) = (sdks.workspace, Vec::new());
        let release = upgrade::releases().last().ok_or("cluster-tests/releases.txt lists no release")?;
        let is_used = |variable: &str| checks.iter().any(|check| check.script.contains(variable));
        if is_used("$CONFORMANCE") {
            programs.push(("CONFORMANCE", workspace.build_as_for_tests(RUNNER, &[])?));
        }
        if is_used("$CLI_TESTS") {
            let mut build = workspace.cargo("test");
            build.args(["--workspace", "--no-run", "--test", "cli", "--message-format", "json-render-diagnostics"]);
            programs.push(("CLI_TESTS", built(&mut build, "cli")?));
        }
        let tree = Scratch::new("last-release")?;
        let copy = "git ls-files -z --cached --others --exclude-standard | \
                    tar --create --null --ignore-failed-read --files-from - | tar --extract --directory \"$0\"";
        succeeds(workspace.command("bash").args(["-o", "pipefail", "-c", copy]).arg(&tree.0))?;
        Ok(Self { sdks, rail, release, programs, tree })
    }

    fn run(&self, check: &Check<'_>) -> Result<Tally, String> {
        let (workspace, page) = (self.sdks.workspace, check.pages[0]);
        if released(workspace, self.release, page)?.is_none() {
            println!("{} had no such page", self.release.name);
            return Ok(Tally::default());
        }
        let changelog = read(&workspace.root().join("CHANGELOG.md"))?;
        let tally = judge(page, upgrade_steps(&changelog, self.release.name), |text| {
            self.lay(check, text)?;
            Ok(Ran::of(self.command(check), |_| {}).succeeded())
        });
        self.lay(check, Text::Today)?;
        tally
    }

    /// Writes the pages of `check` into the copy.
    fn lay(&self, check: &Check<'_>, text: Text) -> Result<(), String> {
        let workspace = self.sdks.workspace;
        for page in &check.pages {
            let today = read(&workspace.root().join("docs").join(page))?;
            let text = match text {
                Text::Empty if *page == check.pages[0] => String::new(),
                Text::Released => released(workspace, self.release, page)?.unwrap_or(today),
                Text::Empty | Text::Today => today,
            };
            write(&self.tree.0.join("docs").join(page), &text)?;
        }
        Ok(())
    }

    fn command(&self, check: &Check<'_>) -> Command {
        let mut bash = self.sdks.command("bash");
        bash.args(["-e", "-c", check.script]).current_dir(&self.tree.0).envs(self.programs.iter().cloned());
        bash.env(RAIL_BIN, self.rail).env("TICKETRAIL_TEST_SDK_OUT", self.sdks.out().join(check.language));
        // The Rust programs are projects of their own, and share their dependencies.
        bash.env("CARGO_TARGET_DIR", self.sdks.workspace.target().join("last-release"));
        bash.env_remove("UPDATE_GOLDENFILES");
        bash
    }
}

/// A page of `release`, in which a reader has put today's version. `None`: the release had no such page.
fn released(workspace: &Workspace, release: Release, page: &str) -> Result<Option<String>, String> {
    let (git, path) = (|args: &[&str]| output(workspace.command("git").args(args)), format!("docs/{page}"));
    let listed = git(&["ls-tree", release.commit, &path]);
    if listed.map_err(|problem| format!("{problem}hint: a shallow clone needs `git fetch --unshallow`"))?.is_empty() {
        return Ok(None);
    }
    Ok(Some(git(&["show", &format!("{}:{path}", release.commit)])?.replace(release.name, VERSION)))
}

/// The text below `### Upgrading` in the newest section of `changelog`, unless that section is the one of `last_release`.
fn upgrade_steps<'a>(changelog: &'a str, last_release: &str) -> &'a str {
    let newest = changelog.split("\n## ").nth(1).filter(|section| !section.starts_with(last_release));
    newest.and_then(|section| section.split("\n### ").find(|part| part.starts_with("Upgrading"))).unwrap_or_default()
}

/// Judges one page. `run` runs its command with a text in its place; the inner result is that of the command.
fn judge(page: &str, steps: &str, run: impl Fn(Text) -> Result<Result<(), String>, String>) -> Result<Tally, String> {
    if run(Text::Empty)?.is_ok() {
        return Err(format!("its command in {LIST} passes with an empty page, so it does not run the page"));
    }
    if let Err(failure) = run(Text::Released)? {
        // An upgrade step must not excuse a command that is broken.
        run(Text::Today)?.map_err(|problem| format!("its command fails with today's page, too: {problem}"))?;
        if !steps.contains(&format!("docs/{page}")) {
            return Ok(Tally::failure(format!(
                "it no longer works: {failure}\nhint: keep it working, or give its upgrade step in the newest \
                 \"Upgrading\" of CHANGELOG.md, with a link to docs/{page}"
            )));
        }
        println!("it needs the upgrade step in CHANGELOG.md: {failure}");
    }
    Ok(Tally { passed: 1, ..Tally::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHANGELOG: &str = "# Changelog\n\n## 2.0\n\n### Upgrading\n\n[a](docs/a.md#b)\n\n### Added\n\n[b](docs/b.md)\n\n\
                             ## 1.0\n\n### Upgrading\n\n[c](docs/c.md)\n";

    fn counts(page: &str, last_release: &str, passing: &[Text]) -> Option<(u64, u64, u64)> {
        let run = |text| Ok(if passing.contains(&text) { Ok(()) } else { Err("failed".to_owned()) });
        judge(page, upgrade_steps(CHANGELOG, last_release), run).ok().map(|tally| tally.counts())
    }

    #[test]
    fn a_page_that_fails_needs_an_upgrade_step_of_the_coming_release() {
        assert_eq!(counts("b.md", "1.0", &[Text::Released]), Some((1, 0, 0)));
        assert_eq!(counts("a.md", "1.0", &[Text::Today]), Some((1, 0, 0)));
        for (page, last_release) in [("b.md", "1.0"), ("c.md", "1.0"), ("a.md", "2.0")] {
            assert_eq!(counts(page, last_release, &[Text::Today]), Some((0, 1, 0)), "{page}");
        }
    }

    #[test]
    fn a_command_that_always_passes_or_always_fails_is_an_error() {
        assert_eq!(counts("a.md", "1.0", &[Text::Empty, Text::Released, Text::Today]), None);
        assert_eq!(counts("a.md", "1.0", &[]), None);
    }

    #[test]
    fn the_list_has_pages_that_exist_in_each_language() -> Result<(), String> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let list = read(&root.join(LIST))?;
        let checks = parse(&list)?;
        for page in checks.iter().flat_map(|check| &check.pages) {
            assert!(root.join("docs").join(page).is_file(), "{page}");
        }
        for language in Sdk::ALL.map(Sdk::name).into_iter().chain([RUST]) {
            assert!(checks.iter().any(|check| check.language == language), "{language}");
        }
        assert!(parse("cobol a.md: true").is_err());
        Ok(())
    }
}
