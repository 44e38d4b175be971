//! The crates of the Rust SDK.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::VERSION;
use crate::files::{self, Scratch, expect, failed, output};
use crate::tree::Tree;
use crate::workspace::{Workspace, built};

const CLIENT: &str = "ticketrail-client";

/// Each stands after those that it needs.
pub(crate) const CRATES: [&str; 3] = ["ticketrail-proto", "ticketrail-conninfo", CLIENT];

/// What the SDK must not force on its users: packages, and features of packages.
const UNWANTED: [(&str, Option<&str>); 5] = [
    ("axum", None),
    ("ticketrail-proto", Some("server")),
    ("tokio", Some("full")),
    ("tokio", Some("test-util")),
    ("tonic", Some("server")),
];

/// The example that is run.
const EXAMPLE: &str = "send_and_receive";

/// The step of the gate, which compiles nothing: the SDK brings nothing unwanted, and its packages have the files that they read.
pub(crate) fn check(workspace: &Workspace) -> Result<(), String> {
    let mut breaches =
        unwanted(&workspace.packages_of(&["--package", CLIENT, "--all-features", "--edges", "normal,build"])?);
    let scratch = Scratch::new("sdk")?;
    // The gate does not depend on a registry: its earlier steps have fetched all that the lock file names.
    for package in package(workspace, &["--offline"])? {
        files::unpack(&package, &scratch.0)?;
    }
    breaches.extend(missing_files(&Tree::read(&scratch.0)?, |path| scratch.0.join(path).is_file()));
    if !scratch.0.join(format!("ticketrail-proto-{VERSION}/proto/ticketrail/v1")).is_dir() {
        breaches.push("expected proto/ in the package of ticketrail-proto, but it is missing".to_owned());
    }
    if breaches.is_empty() { Ok(()) } else { Err(breaches.join("\n")) }
}

/// Returns one line for each entry of [`UNWANTED`] in `packages`, which are as [`Workspace::packages_of`] gives them.
fn unwanted(packages: &BTreeSet<String>) -> Vec<String> {
    let is_there = |(name, feature): &&(&str, Option<&str>)| {
        let mut versions = packages.iter().filter(|package| package.starts_with(&format!("{name} ")));
        versions.any(|package| feature.is_none_or(|feature| package.split([' ', ',']).any(|word| word == feature)))
    };
    let breach = |(name, feature): &(&str, Option<&str>)| {
        let what = feature.map_or((*name).to_owned(), |feature| format!("{name}/{feature}"));
        format!(
            "expected the SDK without {what}, but it brings it; see `cargo tree -p {CLIENT} -e features,no-dev -i {name}`"
        )
    };
    UNWANTED.iter().filter(is_there).map(breach).collect()
}

/// Returns one line for each file that the code in `packages` includes, and that does not exist there.
fn missing_files(packages: &Tree, exists: impl Fn(&Path) -> bool) -> Vec<String> {
    let mut breaches = Vec::new();
    for (path, file) in packages.files().filter(|(_, file)| file.rust.is_some()) {
        let rests = ["include_str!(\"", "include_bytes!(\""].into_iter().flat_map(|call| file.text.split(call).skip(1));
        for included in rests.filter_map(|rest| rest.split('"').next()) {
            if !exists(&Path::new(path).with_file_name(included)) {
                breaches.push(format!("{path}: expected {included} in the package, but it is missing"));
            }
        }
    }
    breaches
}

/// Runs `cargo package`, and returns the crates. It does not build them: [`from_crates`] does.
fn package(workspace: &Workspace, args: &[&str]) -> Result<[PathBuf; 3], String> {
    let mut cargo = workspace.cargo("package");
    cargo.args(args);
    output(
        cargo.args(["--locked", "--no-verify", "--allow-dirty"]).args(CRATES.map(|name| format!("--package={name}"))),
    )?;
    Ok(CRATES.map(|name| workspace.target().join("package").join(file_name(name))))
}

pub(super) fn file_name(name: &str) -> String {
    format!("{name}-{VERSION}.crate")
}

/// Writes the crates into `dist`.
pub(super) fn build(workspace: &Workspace, dist: &Path) -> Result<(), String> {
    let packages = package(workspace, &[])?;
    packages.iter().zip(CRATES).try_for_each(|(package, name)| files::copy(package, &dist.join(file_name(name))))
}

/// Builds the examples in an empty project in `folder`, from the crates in `dist` with all their features. Returns a program.
pub(super) fn from_crates(workspace: &Workspace, dist: &Path, folder: &Path) -> Result<PathBuf, String> {
    let mut patches = String::from("[patch.crates-io]\n");
    for name in CRATES {
        files::unpack(&dist.join(file_name(name)), folder)?;
        patches.push_str(&format!("{name} = {{ path = \"../{name}-{VERSION}\" }}\n"));
    }
    let features = r#"features = ["opentelemetry", "postgres", "testing"]"#;
    let dependency = format!("{CLIENT} = {{ version = \"={VERSION}\", {features} }}\n\n{patches}");
    build_examples(
        workspace,
        &folder.join(format!("{CLIENT}-{VERSION}/examples")),
        &dependency,
        &folder.join("project"),
    )
}

/// The same from the last commit of the checkout, by a git URL and with the default features.
pub(super) fn from_git(workspace: &Workspace, folder: &Path) -> Result<PathBuf, String> {
    let commit = output(Command::new("git").args(["rev-parse", "HEAD"]).current_dir(workspace.root()))?;
    let url = format!("file://{}", workspace.root().display());
    let dependency = format!("{CLIENT} = {{ git = {url:?}, rev = {:?} }}\n", commit.trim());
    build_examples(workspace, &workspace.root().join("crates/client/examples"), &dependency, folder)
}

/// The project has no lock file and none of our settings for cargo, as a user's would not.
fn build_examples(workspace: &Workspace, examples: &Path, dependency: &str, project: &Path) -> Result<PathBuf, String> {
    let manifest = format!(
        r#"[package]
name = "empty"
edition = "2024"

[workspace]

[profile.dev]
debug = false

[dependencies]
serde = {{ version = "1", features = ["derive"] }}
tokio = {{ version = "1", features = ["macros", "rt-multi-thread"] }}
{dependency}"#
    );
    files::write(&project.join("Cargo.toml"), &manifest)?;
    for entry in std::fs::read_dir(examples).map_err(failed("read", examples))? {
        let entry = entry.map_err(failed("read", examples))?;
        files::copy(&entry.path(), &project.join("src/bin").join(entry.file_name()))?;
    }
    let mut cargo = workspace.cargo("build");
    cargo.current_dir(project).args(["--message-format", "json-render-diagnostics", "--target-dir"]);
    built(cargo.arg(workspace.target().join("dist-projects")), EXAMPLE)
}

/// Runs the program from [`from_crates`] or [`from_git`] against the node at `address`.
pub(super) fn try_out(example: &Path, address: &str) -> Result<(), String> {
    expect("the example's output", &output(Command::new(example).arg(address))?, "received one table for two")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_or_a_wide_feature_among_the_dependencies_is_named() {
        let lean = ["axum-core v0.5.0: ", "hyper v1.0.0: server", "tokio v1.0.0: rt", "tonic v0.14.0: channel"];
        assert_eq!(unwanted(&lean.map(str::to_owned).into()), [""; 0]);
        for (package, named) in [
            ("axum v0.8.0: ", "without axum,"),
            ("tokio v1.0.0: rt,test-util,time", "without tokio/test-util,"),
            ("ticketrail-proto v0.2.0 (/a/b): server", "without ticketrail-proto/server,"),
        ] {
            let breaches = unwanted(&[package.to_owned()].into());
            assert!(matches!(&breaches[..], [breach] if breach.contains(named)), "{breaches:?}");
        }
    }

    #[test]
    fn an_included_file_that_is_not_in_the_package_is_named() {
        let code = r#"const A: &str = include_str!("a.sql"); const B: &[u8] = include_bytes!("../../b.md");"#;
        let packages = Tree::of([("c/src/lib.rs".to_owned(), code.to_owned())]);
        let breaches = missing_files(&packages, |path| path == Path::new("c/src/a.sql"));
        assert_eq!(breaches, ["c/src/lib.rs: expected ../../b.md in the package, but it is missing"]);
    }
}
