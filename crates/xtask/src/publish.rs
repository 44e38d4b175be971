//! `cargo xtask publish`: uploads what `cargo xtask dist` has made.
//!
//! - [`release`]: the files and the notes of the release, and whether it may be published;
//! - [`libraries`]: the SDKs' registries; [`oci`]: the image and the chart.

mod libraries;
mod oci;
mod release;

use std::process::{Command, ExitCode};

use self::release::Release;
use crate::files::{self, Scratch};
use crate::workspace::{Workspace, succeeds};
use crate::{dist, packages};

/// The help text.
pub(crate) const USAGE: &str = "\
Uploads one part of a release. DIR holds what `cargo xtask dist` has made of this commit, in one folder for x86-64 and
one for arm64. The commit must have the tag of its version, such as v0.3.0. `cargo xtask publish check` only checks
the tag, the changelog and the variables of all parts. A part that has failed can be run again.

  PART    WHAT                                  VARIABLES
  crates  the Rust SDK                          CARGO_REGISTRY_TOKEN
  pypi    the Python SDK, and wheels with rail  TWINE_PASSWORD
  npm     the TypeScript SDK, and rail          NPM_TOKEN
  maven   the Java SDK, built again and signed  CENTRAL_USERNAME CENTRAL_PASSWORD MAVEN_GPG_KEY MAVEN_GPG_PASSPHRASE
  go      the Go module's tag, to origin
  oci     the image and the Helm chart          OCI_REGISTRY OCI_USERNAME OCI_PASSWORD
  github  a release with all files and SBOMs    GH_TOKEN

OCI_REGISTRY is a host and a path, such as registry.example.com/shop. The image goes to `ticketrail` below it, and the
chart to `charts/ticketrail`.
";

/// What goes to one registry.
struct Part {
    name: &'static str,
    variables: &'static [&'static str],
    publish: fn(&Workspace, &Release) -> Result<(), String>,
}

const PARTS: [Part; 7] = [
    Part { name: "crates", variables: &["CARGO_REGISTRY_TOKEN"], publish: libraries::crates },
    Part { name: "pypi", variables: &["TWINE_PASSWORD"], publish: libraries::pypi },
    Part { name: "npm", variables: &["NPM_TOKEN"], publish: libraries::npm },
    Part {
        name: "maven",
        variables: &["CENTRAL_USERNAME", "CENTRAL_PASSWORD", "MAVEN_GPG_KEY", "MAVEN_GPG_PASSPHRASE"],
        publish: libraries::maven,
    },
    Part { name: "go", variables: &[], publish: libraries::go },
    Part { name: "oci", variables: &["OCI_REGISTRY", "OCI_USERNAME", "OCI_PASSWORD"], publish: oci::publish },
    Part { name: "github", variables: &["GH_TOKEN"], publish: github },
];

pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["-h" | "--help"] => print!("{USAGE}"),
        ["check"] => {
            release::notes(workspace)?;
            require(PARTS.iter().flat_map(|part| part.variables))?;
            println!("{} can be published", release::TAG);
        }
        [name, folder] if let Some(part) = PARTS.iter().find(|part| part.name == name) => {
            require(part.variables)?;
            (part.publish)(workspace, &Release::read(workspace, folder.as_ref())?)?;
            println!("{name}: published {}", release::TAG);
        }
        _ => {
            eprintln!("expected `check` or `PART DIR`, but got `{}`; see `cargo xtask help publish`", args.join(" "));
            return Ok(ExitCode::from(crate::EXIT_USAGE));
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// A workflow passes a secret that does not exist as an empty variable.
fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_default()
}

fn require<'a>(names: impl IntoIterator<Item = &'a &'a str>) -> Result<(), String> {
    let missing: Vec<&str> = names.into_iter().copied().filter(|name| variable(name).is_empty()).collect();
    if missing.is_empty() {
        Ok(())
    } else {
        Err(format!("expected a value in {}, but there is none", missing.join(", ")))
    }
}

/// `gh` keeps the release a draft until all files are there, and deletes the draft if an upload fails.
fn github(workspace: &Workspace, release: &Release) -> Result<(), String> {
    let scratch = Scratch::new("github")?;
    let (assets, notes) = (scratch.0.join("assets"), scratch.0.join("notes.md"));
    release.files.iter().try_for_each(|(name, file)| files::copy(file, &assets.join(name)))?;
    dist::write_sums(&assets)?;
    files::write(&notes, &release.notes)?;
    let mut gh = Command::new(packages::program(workspace, "gh")?);
    gh.args(["release", "create", release::TAG, "--verify-tag", "--title", release::TAG, "--notes-file"]).arg(notes);
    succeeds(gh.args(files::below(&assets)?.iter().map(|name| assets.join(name))).current_dir(workspace.root()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_and_the_workflow_have_each_part_with_its_variables() {
        let workflow = include_str!("../../../.github/workflows/release.yml");
        let matrix = workflow.lines().find_map(|line| line.trim().strip_prefix("part: [")).expect("a matrix");
        for Part { name, variables, .. } in PARTS {
            let line = USAGE.lines().find(|line| line.starts_with(&format!("  {name} "))).expect(name);
            assert!(line.ends_with(&variables.join(" ")), "{line}");
            assert!(
                matrix.split([',', ' ', ']']).any(|part| part == name)
                    || workflow.contains(&format!("publish {name} "))
            );
            // Once for the check, and once for the part.
            assert!(variables.iter().all(|name| workflow.matches(&format!(" {name}: ")).count() == 2), "{variables:?}");
        }
    }
}
