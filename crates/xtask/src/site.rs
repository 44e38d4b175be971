//! `cargo xtask site`: the pages in `docs/` as a site, with a search.

mod search;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};

use crate::packages;
use crate::workspace::Workspace;

/// The folder of the pages.
const PAGES: &str = "docs";

/// Where links lead that leave the pages, such as those to tests.
const SOURCES: &str = concat!(env!("CARGO_PKG_REPOSITORY"), "/blob/main");

/// Builds the site, and says where its first page is.
pub(crate) fn run(workspace: &Workspace) -> Result<ExitCode, String> {
    println!("the first page: {}", build(workspace)?.join("index.html").display());
    Ok(ExitCode::SUCCESS)
}

/// The step of the gate: builds the site, and tries its search. That needs Node, which the tests need anyway.
pub(crate) fn check(workspace: &Workspace) -> Result<(), String> {
    search::check(&build(workspace)?)
}

/// Builds the site in the target folder, and returns its folder. The error has one line for each link that leads nowhere.
fn build(workspace: &Workspace) -> Result<PathBuf, String> {
    let site = workspace.target().join("site");
    let mut command = std::process::Command::new(packages::program(workspace, "mdbook")?);
    command.arg("build").arg(workspace.root().join(PAGES)).arg("--dest-dir").arg(&site).stdin(Stdio::null());
    // It tells that it has begun and ended. Only what is wrong matters.
    let output =
        command.env("MDBOOK_LOG", "warn").output().map_err(|error| format!("mdBook can't be started: {error}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() {
        return Err(format!("expected mdBook to build {PAGES}/, but it ended with {}:\n{said}", output.status));
    }
    eprint!("{said}");
    let breaches = Site::read(&site, workspace.root())?.finish()?;
    if breaches.is_empty() { Ok(site) } else { Err(breaches.join("\n")) }
}

/// A site as mdBook leaves it.
struct Site<'a> {
    folder: &'a Path,
    /// The root of the repository.
    root: &'a Path,
    /// The text of each page, by its path in the site.
    pages: BTreeMap<String, String>,
}

impl<'a> Site<'a> {
    fn read(folder: &'a Path, root: &'a Path) -> Result<Self, String> {
        let mut site = Self { folder, root, pages: BTreeMap::new() };
        let mut folders = vec![String::new()];
        while let Some(prefix) = folders.pop() {
            let failed = |error| format!("expected to read {}, but {error}", folder.join(&prefix).display());
            for entry in fs::read_dir(folder.join(&prefix)).map_err(failed)? {
                let entry = entry.map_err(failed)?;
                let path = format!("{prefix}{}", entry.file_name().to_string_lossy());
                if entry.path().is_dir() {
                    folders.push(format!("{path}/"));
                } else if path.ends_with(".html") {
                    site.pages.insert(path, fs::read_to_string(entry.path()).map_err(failed)?);
                }
            }
        }
        Ok(site)
    }

    /// Leads the links that leave the site to the repository. Returns a line for each link that leads nowhere.
    fn finish(&self) -> Result<Vec<String>, String> {
        let mut breaches = Vec::new();
        for (path, text) in &self.pages {
            breaches.extend(self.missing_pictures(path, text));
            let mut parts = text.split(" href=\"");
            let mut new = parts.next().unwrap_or_default().to_owned();
            for part in parts {
                let (link, rest) = part.split_once('"').unwrap_or((part, ""));
                let led = self.led(path, link).unwrap_or_else(|problem| {
                    breaches
                        .push(format!("{PAGES}/{path}: expected the link `{link}` to lead somewhere, but {problem}"));
                    link.to_owned()
                });
                new.push_str(&format!(" href=\"{led}\"{rest}"));
            }
            if new != *text {
                let file = self.folder.join(path);
                fs::write(&file, new).map_err(|error| format!("{} can't be written: {error}", file.display()))?;
            }
        }
        Ok(breaches)
    }

    /// A line for each picture on the page `path` that is not part of the site. A link may leave the site, but a picture may not.
    fn missing_pictures(&self, path: &str, text: &str) -> Vec<String> {
        let sources = text.split("<img src=\"").skip(1).filter_map(|rest| rest.split('"').next());
        let missing = sources.filter(|source| self.led(path, source).as_deref() != Ok(*source));
        missing
            .map(|source| format!("{PAGES}/{path}: expected the picture `{source}` in {PAGES}/, but it is not"))
            .collect()
    }

    /// Where `link` on the page `path` is to lead.
    fn led(&self, path: &str, link: &str) -> Result<String, String> {
        if link.contains(':') || link.starts_with("//") {
            return Ok(link.to_owned());
        }
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        // The path from the root of the repository.
        let mut place: Vec<&str> = [PAGES].into_iter().chain(path.split('/')).collect();
        if !file.is_empty() {
            place.pop();
        }
        for part in file.split('/').filter(|part| !["", "."].contains(part)) {
            match part {
                ".." => drop(place.pop()),
                name => place.push(name),
            }
        }
        if place.first() != Some(&PAGES) {
            return self.in_the_repository(&place.join("/"), anchor);
        }
        let place = place[1..].join("/");
        match self.pages.get(&place) {
            Some(page) if anchor.is_empty() || page.contains(&format!("id=\"{anchor}\"")) => Ok(link.to_owned()),
            Some(_) => Err(format!("{place} has no heading `{anchor}`")),
            None if self.folder.join(&place).is_file() => Ok(link.to_owned()),
            None => Err(format!("the site has no page {place}")),
        }
    }

    /// The address of a file outside of the pages.
    fn in_the_repository(&self, place: &str, anchor: &str) -> Result<String, String> {
        // mdBook takes every document for a page.
        let document = place.strip_suffix(".html").map(|name| format!("{name}.md"));
        let place = document.as_deref().unwrap_or(place);
        if !self.root.join(place).exists() {
            return Err(format!("there is no {place}"));
        }
        let anchor = if anchor.is_empty() { String::new() } else { format!("#{anchor}") };
        Ok(format!("{SOURCES}/{place}{anchor}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_lead_to_pages_or_to_the_repository() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let page = |path: &str| (path.to_owned(), "<h2 id=\"a-heading\">".to_owned());
        let site =
            Site { folder: Path::new("/nonexistent"), root: &root, pages: [page("a.html"), page("b/c.html")].into() };
        for link in ["../a.html", "../a.html#a-heading", "#a-heading", "c.html", "https://example.org/x", "mailto:a@b"]
        {
            assert_eq!(site.led("b/c.html", link), Ok(link.to_owned()));
        }
        for (link, place) in [("../../README.html#it", "README.md#it"), ("../../crates/xtask", "crates/xtask")] {
            assert_eq!(site.led("b/c.html", link), Ok(format!("{SOURCES}/{place}")));
        }
        for link in ["a.html", "../a.html#none", "../b", "../../none"] {
            assert!(site.led("b/c.html", link).is_err(), "{link}");
        }
    }

    #[test]
    fn pictures_must_be_part_of_the_site() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let site = Site { folder: &root.join(PAGES), root: &root, pages: BTreeMap::new() };
        let missing =
            |source: &str| site.missing_pictures("b/c.html", &format!("<img src=\"{source}\" alt=\"\">")).len();
        assert_eq!(missing("../images/cluster.svg"), 0);
        assert_eq!(missing("../images/none.svg"), 1);
        assert_eq!(missing("../../crates/console/src/assets/logo.svg"), 1);
    }
}
