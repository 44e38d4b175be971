//! What registries demand of the artifacts: an SBOM for each, and metadata that PyPI accepts. `sdks/java/tasks` knows Maven Central's
//! rules, and `cargo package` those of crates.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::notices::{self, Linked, Notices};
use super::sbom::{self, Component, Sbom};
use super::{SUMS, VERSION, sdk};
use crate::files::{self, expect, output};
use crate::packages;
use crate::workspace::Workspace;

const GO_MODULE: &str = "github.com/ticketrail/ticketrail/sdks/go";

/// Fails for the first of its arguments that the schema of CycloneDX refuses.
const VALIDATE: &str = "
import json, sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

for file in sys.argv[1:]:
    text = open(file).read()
    if error := JsonStrictValidator(SchemaVersion.from_version(json.loads(text)['specVersion'])).validate_str(text):
        sys.exit(f'{file}: {str(error)[:500]}')
";

/// The files at the top of `dist`.
fn artifacts(dist: &Path) -> Result<Vec<PathBuf>, String> {
    Ok(files::below(dist)?.into_iter().filter(|file| file.iter().count() == 1 && file != Path::new(SUMS)).collect())
}

fn name(file: &Path) -> &str {
    file.to_str().unwrap_or_default()
}

/// Whether a file of `dist` is the archive, the wheel or the npm package with `rail`.
fn has_rail(file: &Path) -> bool {
    let name = name(file);
    name.ends_with("-linux.tar.gz") || name.starts_with("ticketrail_rail-") || name.starts_with("ticketrail-rail-")
}

/// Whether a file of `dist` goes to PyPI, which spells the names of files with underscores.
pub(crate) fn is_for_pypi(name: &str) -> bool {
    name.starts_with("ticketrail_")
}

/// Writes the SBOMs that were not written with their artifacts: the image, npm and Maven have done theirs.
pub(super) fn write_sboms(workspace: &Workspace, notices: &Notices, dist: &Path) -> Result<(), String> {
    let write = |artifact: &str, sbom: &Sbom| sbom.write(&sbom::beside(dist, Path::new(artifact)));
    artifacts(dist)?.iter().filter(|file| has_rail(file)).try_for_each(|file| write(name(file), &notices.sbom))?;
    for package in sdk::CRATES {
        write(&sdk::file_name(package), &Linked::of(workspace, package)?.sbom("library"))?;
    }
    let [chart, image] = ["generic", "docker"].map(|kind| Component::ours(kind, "ticketrail"));
    write(&format!("ticketrail-{VERSION}.tgz"), &Sbom::flat("application", chart, vec![image]))?;

    let modules = sbom::go_modules(&files::read(&workspace.root().join("sdks/go/go.mod"))?);
    let module = Component::new("golang", GO_MODULE, &format!("v{VERSION}"));
    write(&format!("ticketrail-go-{VERSION}"), &Sbom::flat("library", module, modules))?;

    let python = format!("ticketrail_client-{VERSION}");
    let mut tar = Command::new("tar");
    let metadata =
        output(tar.args(["-xOf", &format!("{python}.tar.gz"), &format!("{python}/PKG-INFO")]).current_dir(dist))?;
    let sbom =
        Sbom::flat("library", Component::ours("pypi", "ticketrail-client"), sbom::python_requirements(&metadata));
    ["-py3-none-any.whl", ".tar.gz"].iter().try_for_each(|ending| write(&format!("{python}{ending}"), &sbom))
}

/// Each artifact has an SBOM, and each SBOM is valid.
pub(super) fn check_sboms(workspace: &Workspace, dist: &Path) -> Result<(), String> {
    if let Some(file) = artifacts(dist)?.iter().find(|file| !sbom::beside(dist, file).is_file()) {
        return Err(format!("expected an SBOM of {} in {}/, but there is none", file.display(), sbom::FOLDER));
    }
    let sboms = files::below(dist)?
        .into_iter()
        .filter(|file| ["cdx.json", "cyclonedx.json"].iter().any(|end| name(file).ends_with(end)));
    let mut python = Command::new(packages::program(workspace, "python3")?);
    output(python.args(["-c", VALIDATE]).args(sboms).current_dir(dist)).map(drop)
}

/// The archive, the wheel and the npm package with `rail` have its notices.
pub(super) fn check_notices(dist: &Path) -> Result<(), String> {
    let with_rail: Vec<PathBuf> = artifacts(dist)?.into_iter().filter(|file| has_rail(file)).collect();
    if with_rail.len() != 3 {
        return Err(format!("expected an archive, a wheel and an npm package with rail, but got {with_rail:?}"));
    }
    for file in with_rail {
        let list: &[&str] =
            if name(&file).ends_with(".whl") { &["python3", "-m", "zipfile", "--list"] } else { &["tar", "-tf"] };
        let listed = output(Command::new(list[0]).args(&list[1..]).arg(&file).current_dir(dist))?;
        notices::FILES.iter().try_for_each(|notice| expect(name(&file), &listed, &format!("/{notice}")))?;
    }
    Ok(())
}

pub(super) fn check_for_pypi(workspace: &Workspace, dist: &Path) -> Result<(), String> {
    let packages = artifacts(dist)?.into_iter().filter(|file| is_for_pypi(name(file)));
    let mut twine = Command::new(packages::program(workspace, "twine")?);
    output(twine.args(["check", "--strict"]).args(packages).current_dir(dist)).map(drop)
}
