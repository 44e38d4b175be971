//! The folder of a release: its baselines, and the exceptions of the first release.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use crate::facts::{Breach, Facts, content_lines};
use crate::read;

/// The release that is older than the rules. It alone has exceptions. It had no API in JSON, so its protos are held by their
/// numbers and types, not by their names.
const FIRST: &str = "f353e50a";

/// What the first release has lost for good, with one `SURFACE: NAME OF A FACT` on each line.
const EXCEPTIONS: &str = "exceptions.txt";

/// A release whose baselines are recorded.
#[derive(Debug)]
pub(crate) struct Release {
    name: String,
    folder: PathBuf,
    exceptions: BTreeSet<String>,
}

impl Release {
    /// All releases, by name.
    pub(crate) fn all(home: &Path) -> anyhow::Result<Vec<Release>> {
        let mut releases = Vec::new();
        for entry in fs::read_dir(home.join("releases")).context("read the folder of the releases")? {
            let entry = entry?;
            let (name, folder) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
            let list = folder.join(EXCEPTIONS);
            ensure!(name == FIRST || !list.exists(), "expected exceptions only of {FIRST}, but {name} has some");
            let list = if list.exists() { read(&list)? } else { String::new() };
            releases.push(Release { name, folder, exceptions: content_lines(&list).map(str::to_owned).collect() });
        }
        ensure!(!releases.is_empty(), "expected a release in {}, but there is none", home.display());
        releases.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(releases)
    }

    /// The folder for a release that is not recorded yet.
    pub(crate) fn new_folder(home: &Path, name: &str) -> anyhow::Result<PathBuf> {
        let is_plain = name.starts_with(char::is_alphanumeric) && !name.contains('/');
        ensure!(is_plain, "expected the name of a release, such as 0.2.0, but got {name:?}");
        let folder = home.join("releases").join(name);
        ensure!(!folder.exists(), "expected a new release, but {name} is recorded, and a baseline never changes");
        Ok(folder)
    }

    #[cfg(test)]
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn is_first(&self) -> bool {
        self.name == FIRST
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    pub(crate) fn baseline(&self, surface: &str) -> anyhow::Result<Facts> {
        let facts = Facts::parse(&read(&self.file(&format!("{surface}.txt")))?);
        ensure!(!facts.is_empty(), "expected facts in {surface}.txt of {}, but there are none", self.name);
        Ok(facts)
    }

    /// One line for each breach that is no exception, and for each exception that is no breach.
    pub(crate) fn judge(&self, surface: &str, breaches: Vec<Breach>) -> Vec<String> {
        let (release, prefix) = (&self.name, format!("{surface}: "));
        let excepted: BTreeSet<&str> = self.exceptions.iter().filter_map(|line| line.strip_prefix(&prefix)).collect();
        let unneeded = excepted.iter().filter(|name| breaches.iter().all(|breach| breach.name != **name));
        let unneeded =
            unneeded.map(|name| format!("{release}, {surface}: `{name}` holds; take it out of {EXCEPTIONS}"));
        let others = breaches.iter().filter(|breach| !excepted.contains(breach.name.as_str()));
        others.map(|breach| format!("{release}, {surface}: {breach}")).chain(unneeded).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn home_with(release: &str, exceptions: &str) -> tempfile::TempDir {
        let home = tempfile::tempdir().expect("a folder");
        let folder = home.path().join("releases").join(release);
        fs::create_dir_all(&folder).expect("a folder");
        fs::write(folder.join(EXCEPTIONS), exceptions).expect("a file");
        home
    }

    #[test]
    fn an_exception_excuses_one_fact_of_one_surface_and_must_be_needed() {
        let home = home_with(FIRST, "reasons: FULL\nreasons: BACK\nmetrics: GONE\n");
        let releases = Release::all(home.path()).expect("a release");
        let breaches = ["FULL", "GONE"].map(|name| Breach::changed(name, "", None));
        let expected =
            ["f353e50a, reasons: `GONE` is gone", "f353e50a, reasons: `BACK` holds; take it out of exceptions.txt"];
        assert_eq!(releases[0].judge("reasons", breaches.into()), expected);
    }

    #[test]
    fn a_later_release_has_no_exceptions() {
        let refusal = Release::all(home_with("0.2.0", "reasons: FULL\n").path()).expect_err("refused");
        assert_eq!(refusal.to_string(), "expected exceptions only of f353e50a, but 0.2.0 has some");
    }

    #[test]
    fn a_release_is_recorded_once() {
        let home = home_with(FIRST, "");
        assert!(Release::new_folder(home.path(), "0.2.0").is_ok());
        for name in [FIRST, "", "..", "0.2.0/x"] {
            assert!(Release::new_folder(home.path(), name).is_err(), "{name}");
        }
    }

    #[test]
    fn a_missing_or_empty_baseline_is_an_error() {
        let home = home_with(FIRST, "");
        let releases = Release::all(home.path()).expect("a release");
        assert!(releases[0].baseline("metrics").is_err());
        fs::write(releases[0].file("metrics.txt"), "\n").expect("a file");
        assert!(releases[0].baseline("metrics").is_err());
    }
}
