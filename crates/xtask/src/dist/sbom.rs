//! Software bills of materials (SBOMs), as CycloneDX documents.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::VERSION;
use crate::files;

/// The folder in `dist` with an SBOM for each artifact.
pub(crate) const FOLDER: &str = "sbom";

/// A package in an SBOM.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Component {
    pub(super) name: String,
    /// `None`: the user's package manager chooses it.
    pub(super) version: Option<String>,
    pub(super) purl: String,
    /// An SPDX expression.
    pub(super) licence: Option<String>,
    /// The purls of the components that it depends on.
    pub(super) needs: Vec<String>,
}

impl Component {
    /// `kind` is the type of the package URL, with its namespace if it has one.
    pub(super) fn new(kind: &str, name: &str, version: &str) -> Component {
        let purl = format!("pkg:{kind}/{name}@{}", version.replace('+', "%2B"));
        Component { name: name.to_owned(), version: Some(version.to_owned()), purl, ..Component::default() }
    }

    /// One of our artifacts.
    pub(super) fn ours(kind: &str, name: &str) -> Component {
        Component { licence: Some(env!("CARGO_PKG_LICENSE").to_owned()), ..Component::new(kind, name, VERSION) }
    }

    fn to_json(&self, kind: &str) -> Value {
        let mut component = json!({"type": kind, "bom-ref": self.purl, "name": self.name, "purl": self.purl});
        if let Some(version) = &self.version {
            component["version"] = json!(version);
        }
        if let Some(licence) = &self.licence {
            component["licenses"] = json!([{"expression": licence}]);
        }
        component
    }
}

/// An artifact, and all that it contains or needs.
#[derive(Debug, Clone)]
pub(super) struct Sbom {
    /// CycloneDX's type of the subject.
    pub(super) kind: &'static str,
    pub(super) subject: Component,
    pub(super) components: Vec<Component>,
}

impl Sbom {
    /// The subject depends on each of `components` directly.
    pub(super) fn flat(kind: &'static str, mut subject: Component, components: Vec<Component>) -> Sbom {
        subject.needs = components.iter().map(|component| component.purl.clone()).collect();
        Sbom { kind, subject, components }
    }

    /// It has no time and no serial number, so that the same sources give the same file.
    pub(super) fn to_json(&self) -> Value {
        let all = || [&self.subject].into_iter().chain(&self.components);
        json!({
            "bomFormat": "CycloneDX",
            "specVersion": "1.5",
            "version": 1,
            "metadata": {"component": self.subject.to_json(self.kind)},
            "components": self.components.iter().map(|component| component.to_json("library")).collect::<Value>(),
            "dependencies": all().map(|component| json!({"ref": component.purl, "dependsOn": component.needs})).collect::<Value>(),
        })
    }

    pub(super) fn write(&self, file: &Path) -> Result<(), String> {
        files::write(file, &format!("{:#}\n", self.to_json()))
    }
}

/// The place in `dist` of the SBOM of the file `artifact`.
pub(super) fn beside(dist: &Path, artifact: &Path) -> PathBuf {
    dist.join(FOLDER).join(format!("{}.cdx.json", artifact.file_name().unwrap_or_default().display()))
}

/// The packages in paragraphs of dpkg's status file.
pub(super) fn debian_packages(status: &str, distribution: &str) -> Vec<Component> {
    let package = |paragraph: &str| {
        let field = |name: &str| paragraph.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        let mut package = Component::new(&format!("deb/{distribution}"), field("Package")?, field("Version")?);
        package.purl.push_str(&format!("?arch={}", field("Architecture")?));
        Some(package)
    };
    status.replace("\nPackage: ", "\n\nPackage: ").split("\n\n").filter_map(package).collect()
}

/// The modules that a go.mod requires.
pub(super) fn go_modules(go_mod: &str) -> Vec<Component> {
    let module = |line: &str| {
        let mut words = line.strip_prefix('\t').or_else(|| line.strip_prefix("require "))?.split_whitespace();
        Some(Component::new("golang", words.next()?, words.next().filter(|version| version.starts_with('v'))?))
    };
    go_mod.lines().filter_map(module).collect()
}

/// The packages that a Python package's metadata requires, without those of its extras.
pub(super) fn python_requirements(metadata: &str) -> Vec<Component> {
    let required = metadata.lines().filter_map(|line| line.strip_prefix("Requires-Dist: "));
    let package = |requirement: &str| {
        let name: String = requirement.chars().take_while(|c| c.is_alphanumeric() || "-_.".contains(*c)).collect();
        Component { purl: format!("pkg:pypi/{name}"), name, ..Component::default() }
    };
    required.filter(|requirement| !requirement.contains("extra ==")).map(package).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn purls(components: Vec<Component>) -> Vec<String> {
        components.into_iter().map(|component| component.purl).collect()
    }

    #[test]
    fn the_lists_of_other_package_managers_are_read() {
        let status = "Package: libc6\nArchitecture: amd64\nVersion: 2.36-9+deb12u1\nDescription: a\n .\n Version: 1\n\
                      Package: busybox\nVersion: 1:1.35.0-4\nArchitecture: amd64\n";
        let expected =
            ["pkg:deb/debian/libc6@2.36-9%2Bdeb12u1?arch=amd64", "pkg:deb/debian/busybox@1:1.35.0-4?arch=amd64"];
        assert_eq!(purls(debian_packages(status, "debian")), expected);

        let go_mod = "module a.example/b\n\ngo 1.24.0\n\nrequire c.example/d v1.0.0\n\nrequire (\n\te.example/f v0.2.0 // indirect\n)\n";
        assert_eq!(purls(go_modules(go_mod)), ["pkg:golang/c.example/d@v1.0.0", "pkg:golang/e.example/f@v0.2.0"]);

        let metadata = "Name: a\nRequires-Dist: grpclib<0.5,>=0.4.8\nRequires-Dist: django>=5.2; extra == 'django'\n";
        assert_eq!(purls(python_requirements(metadata)), ["pkg:pypi/grpclib"]);
    }
}
