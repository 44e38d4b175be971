//! The files and the notes of a release, and whether it may be published.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::dist::{self, SUMS, VERSION, sbom};
use crate::files::{self, failed, output};
use crate::workspace::Workspace;

pub(super) const TAG: &str = concat!("v", env!("CARGO_PKG_VERSION"));

/// As images name them.
pub(super) const ARCHITECTURES: [&str; 2] = ["amd64", "arm64"];

pub(super) struct Release {
    /// The artifacts and their SBOMs, by name.
    pub(super) files: BTreeMap<String, PathBuf>,
    pub(super) notes: String,
}

impl Release {
    pub(super) fn read(workspace: &Workspace, folder: &Path) -> Result<Release, String> {
        Ok(Release { notes: notes(workspace)?, files: gather(folder)? })
    }

    /// The artifacts whose names pass `is_wanted`.
    pub(super) fn artifacts(&self, is_wanted: impl Fn(&str) -> bool) -> impl Iterator<Item = &PathBuf> {
        self.files.iter().filter(move |(name, _)| !name.ends_with(".cdx.json") && is_wanted(name)).map(|(_, file)| file)
    }
}

/// The release's section of the changelog. Fails unless the checkout is that of the release's tag.
pub(super) fn notes(workspace: &Workspace) -> Result<String, String> {
    let git = |args: &[&str]| output(Command::new("git").args(args).current_dir(workspace.root()));
    let tags = git(&["tag", "--points-at", "HEAD"])?;
    if !tags.lines().any(|tag| tag == TAG) {
        return Err(format!("expected the tag {TAG} on this commit, as Cargo.toml says, but it has {:?}", tags.trim()));
    }
    let changes = git(&["status", "--porcelain", "--untracked-files=no"])?;
    if !changes.is_empty() {
        return Err(format!("expected the files of {TAG}, but these have changed:\n{changes}"));
    }
    let section = section(&files::read(&workspace.root().join("CHANGELOG.md"))?, VERSION)?;
    // On the release's page, a relative link would lead nowhere.
    Ok(section.replace("](docs/", &format!("]({}/blob/{TAG}/docs/", env!("CARGO_PKG_REPOSITORY"))))
}

fn section(changelog: &str, version: &str) -> Result<String, String> {
    let mut sections = changelog.split("\n## ").filter_map(|section| section.split_once('\n'));
    let is_it = |heading: &str| {
        heading.split([' ', ',']).next() == Some(version) && !heading.to_lowercase().contains("unreleased")
    };
    let found = sections.find(|(heading, _)| is_it(heading)).map(|(_, text)| text.trim().to_owned());
    found.ok_or_else(|| {
        format!("expected the heading `## {version}` in CHANGELOG.md, without `unreleased`, but there is none")
    })
}

/// The files of all architectures, after a check of their sums. What each of them has made comes from the first.
fn gather(folder: &Path) -> Result<BTreeMap<String, PathBuf>, String> {
    let folder = fs::canonicalize(folder).map_err(failed("find", folder))?;
    let mut found = BTreeMap::new();
    for sums in files::below(&folder)?.iter().filter(|file| file.ends_with(SUMS)) {
        let dist = folder.join(sums).with_file_name("");
        output(Command::new("sha256sum").args(["--check", "--quiet", SUMS]).current_dir(&dist))?;
        let listed = files::read(&dist.join(SUMS))?;
        for path in listed.lines().filter_map(|line| Some(line.split_once("  ")?.1)) {
            let name = path.strip_prefix(&format!("{}/", sbom::FOLDER)).unwrap_or(path);
            if !name.contains('/') {
                found.entry(name.to_owned()).or_insert_with(|| dist.join(path));
            }
        }
    }
    match ARCHITECTURES.map(dist::image::file_name).into_iter().find(|image| !found.contains_key(image)) {
        Some(image) => Err(format!("expected {image} in a {SUMS} below {}, but there is none", folder.display())),
        None => Ok(found),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::Scratch;

    #[test]
    fn only_a_released_section_of_the_changelog_gives_notes() {
        let changelog =
            "# Changelog\n\n## 0.4.0 (unreleased)\n\nLater.\n\n## 0.3.0\n\n### Added\n\nKeys.\n\n## 0.2.0\n\nSDKs.\n";
        assert_eq!(section(changelog, "0.3.0"), Ok("### Added\n\nKeys.".to_owned()));
        assert!(section(changelog, "0.4.0").is_err() && section(changelog, "0.3").is_err());
    }

    #[test]
    fn a_release_needs_both_architectures_unchanged() {
        let folder = Scratch::new("gather").expect("a folder");
        let make = |architecture: &str| {
            let dist = folder.0.join(architecture);
            for name in [&dist::image::file_name(architecture), "a.crate", "sbom/a.crate.cdx.json", "maven/a.jar"] {
                files::write(&dist.join(name), architecture).expect("a file");
            }
            dist::write_sums(&dist).expect("checksums");
        };
        make("amd64");
        assert!(gather(&folder.0).is_err_and(|problem| problem.contains("image-arm64.tar")));
        make("arm64");
        let found = gather(&folder.0).expect("a release");
        assert_eq!(found.len(), 4, "{found:?}");
        assert!(found["a.crate"].ends_with("amd64/a.crate") && found.contains_key("a.crate.cdx.json"), "{found:?}");
        files::write(&folder.0.join("arm64/maven/a.jar"), "changed").expect("a file");
        assert!(gather(&folder.0).is_err_and(|problem| problem.contains("maven/a.jar: FAILED")));
    }
}
