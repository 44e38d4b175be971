//! What is linked into a Rust package: its SBOM, and for `rail` the notices that others' licences demand.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use cargo_metadata::{Metadata, Package};

use super::sbom::{Component, Sbom};
use crate::files::{self, failed, output};
use crate::workspace::Workspace;

const NOTICES: &str = "THIRD-PARTY-NOTICES.txt";
pub(super) const SBOM: &str = "rail.cdx.json";
/// The files that accompany `rail` in each artifact.
pub(super) const FILES: [&str; 3] = ["LICENSE", NOTICES, SBOM];

/// The libraries in C and C++ that crates bring: the crate, the library on GitHub, what its tags begin with, and its licence.
const NATIVE: [(&str, &str, &str, &str); 3] = [
    ("librocksdb-sys", "facebook/rocksdb", "v", "Apache-2.0 AND BSD-3-Clause"),
    ("lz4-sys", "lz4/lz4", "v", "BSD-2-Clause"),
    ("tikv-jemalloc-sys", "jemalloc/jemalloc", "", "BSD-2-Clause"),
];

/// Paths in crates with the licences of code that is not compiled. RocksDB offers Apache-2.0 as well as the GPL.
const NOT_LINKED: [&str; 8] = [
    "liblz4/contrib",
    "liblz4/examples",
    "liblz4/programs",
    "liblz4/tests",
    "rocksdb/COPYING",
    "rocksdb/utilities/transactions/lock/range/range_tree/lib/COPYING.AGPLv3",
    "rocksdb/utilities/transactions/lock/range/range_tree/lib/COPYING.GPLv2",
    "snappy",
];

/// The crates that are linked into a package on this architecture, itself included.
pub(super) struct Linked {
    metadata: Metadata,
    package: &'static str,
    /// The name and the version of each.
    crates: BTreeSet<(String, String)>,
}

impl Linked {
    /// With the default features of `package`.
    pub(super) fn of(workspace: &Workspace, package: &'static str) -> Result<Linked, String> {
        let lines = workspace.packages_of(&["--package", package, "--edges", "normal,no-proc-macro"])?;
        let named = |line: &String| {
            let mut words = line.split([' ', ':']);
            Some((words.next()?.to_owned(), words.next()?.strip_prefix('v')?.to_owned()))
        };
        Ok(Linked { metadata: workspace.metadata()?, package, crates: lines.iter().filter_map(named).collect() })
    }

    fn packages(&self) -> impl Iterator<Item = &Package> {
        let is_linked =
            |package: &&Package| self.crates.contains(&(package.name.to_string(), package.version.to_string()));
        self.metadata.packages.iter().filter(is_linked)
    }

    pub(super) fn sbom(&self, kind: &'static str) -> Sbom {
        let bare = |package: &Package| Component::new("cargo", &package.name, &package.version.to_string());
        let purls: BTreeMap<_, _> = self.packages().map(|package| (&package.id, bare(package).purl)).collect();
        let mut sbom = Sbom { kind, subject: Component::default(), components: Vec::new() };
        for package in self.packages() {
            let (mut component, library) = (bare(package), native_library(package));
            let nodes =
                self.metadata.resolve.iter().flat_map(|graph| &graph.nodes).filter(|node| node.id == package.id);
            let needed = nodes.flat_map(|node| &node.dependencies).filter_map(|id| purls.get(id));
            component.needs = needed.chain(library.iter().map(|library| &library.purl)).cloned().collect();
            component.licence = Some(licence(package));
            if package.name == self.package {
                sbom.subject = component;
            } else {
                sbom.components.extend([component].into_iter().chain(library));
            }
        }
        sbom
    }

    /// Each text of a licence once, below the names of those who use it. `apache` is the text of Apache-2.0.
    fn notices(&self, apache: &str) -> Result<String, String> {
        let theirs = self.packages().filter(|package| package.source.is_some());
        let found: Vec<_> = theirs.map(|package| Ok((package, texts(package)?))).collect::<Result<_, String>>()?;
        let mut users = BTreeMap::from([(apache, vec!["The Rust standard library (MIT OR Apache-2.0)".to_owned()])]);
        for (package, own) in &found {
            let name = format!("{} {} ({})", package.name, package.version, licence(package));
            let is_sibling = |other: &Package| other.repository.is_some() && other.repository == package.repository;
            // A crate that was published without its licence has that of its repository.
            let sibling = found.iter().find(|(other, texts)| is_sibling(other) && !texts.is_empty());
            let texts: Vec<&str> = match sibling {
                _ if !own.is_empty() => own.iter().map(String::as_str).collect(),
                _ if licence(package).split(" OR ").any(|choice| choice == "Apache-2.0") => vec![apache],
                Some((_, texts)) => texts.iter().map(String::as_str).collect(),
                None => return Err(format!("expected the text of a licence in {name}, but there is none")),
            };
            texts.into_iter().for_each(|text| users.entry(text).or_default().push(name.clone()));
        }
        let mut sections: Vec<String> =
            users.iter().map(|(text, users)| format!("{}\n\n{text}", users.join("\n"))).collect();
        sections.sort();
        Ok(sections.join(&rule()))
    }
}

fn rule() -> String {
    format!("\n\n{}\n", "=".repeat(80))
}

/// Older crates write a choice of licences with slashes.
fn licence(package: &Package) -> String {
    package.license.as_deref().unwrap_or_default().split('/').map(str::trim).collect::<Vec<_>>().join(" OR ")
}

/// A crate names the version of its library after the `+` of its own.
fn native_library(package: &Package) -> Option<Component> {
    let (_, project, prefix, licence) = NATIVE.into_iter().find(|(name, ..)| package.name == *name)?;
    let version = package.version.build.split('-').find(|part| part.contains('.'))?;
    Some(Component {
        licence: Some(licence.to_owned()),
        ..Component::new("github", project, &format!("{prefix}{version}"))
    })
}

/// The texts of the licences and notices in a crate.
fn texts(package: &Package) -> Result<BTreeSet<String>, String> {
    let root = package.manifest_path.parent().map_or(Path::new("."), |folder| folder.as_std_path());
    let is_licence = |path: &&PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_uppercase();
        let beginnings = ["LICENSE", "LICENCE", "UNLICENSE", "COPYING", "COPYRIGHT", "NOTICE"];
        beginnings.iter().any(|beginning| name.starts_with(beginning))
            && !NOT_LINKED.iter().any(|part| path.starts_with(part))
    };
    let read = |path: &PathBuf| {
        let bytes = fs::read(root.join(path)).map_err(failed("read", &root.join(path)))?;
        Ok(String::from_utf8_lossy(&bytes).replace("\r\n", "\n").trim_matches('\n').to_owned())
    };
    files::below(root)?.iter().filter(is_licence).map(read).collect()
}

/// The [`FILES`] of `rail`, in a folder.
pub(crate) struct Notices {
    pub(super) folder: PathBuf,
    pub(super) sbom: Sbom,
}

impl Notices {
    pub(crate) fn write(workspace: &Workspace, folder: &Path) -> Result<Notices, String> {
        let (linked, root) = (Linked::of(workspace, "ticketrail")?, workspace.root());
        files::copy(&root.join("LICENSE"), &folder.join("LICENSE"))?;
        let notices = [
            "The program rail contains the following work of others.".to_owned(),
            files::read(&root.join("crates/demo/data/README.md"))?.trim().to_owned(),
            linked.notices(files::read(&root.join("LICENSE"))?.trim_matches('\n'))?,
        ];
        files::write(&folder.join(NOTICES), &(notices.join(&rule()) + "\n"))?;

        let mut sbom = linked.sbom("application");
        let rustc = output(Command::new("rustc").arg("--version").current_dir(root))?;
        let std = Component::new("github", "rust-lang/rust", rustc.split(' ').nth(1).unwrap_or_default());
        sbom.subject.needs.push(std.purl.clone());
        sbom.components.push(Component { licence: Some("MIT OR Apache-2.0".to_owned()), ..std });
        sbom.write(&folder.join(SBOM))?;
        Ok(Notices { folder: folder.to_owned(), sbom })
    }
}

/// The step of the gate: a new dependency without the text of its licence must not wait for a release to be noticed.
pub(crate) fn check(workspace: &Workspace) -> Result<(), String> {
    let scratch = files::Scratch::new("notices")?;
    let Notices { sbom, .. } = Notices::write(workspace, &scratch.0)?;
    let notices = files::read(&scratch.0.join(NOTICES))?;
    if let Some(line) = notices.lines().find(|line| line.contains("GNU GENERAL PUBLIC") || line.contains("GNU AFFERO"))
    {
        return Err(format!(
            "expected no copyleft licence in {NOTICES}, but got `{}`; see NOT_LINKED in {}",
            line.trim(),
            file!()
        ));
    }
    match NATIVE.iter().find(|(_, project, ..)| !sbom.components.iter().any(|component| component.name == *project)) {
        Some((name, project, ..)) => {
            Err(format!("expected {project} in {SBOM}, but the crate {name} does not bring it"))
        }
        None => Ok(()),
    }
}
