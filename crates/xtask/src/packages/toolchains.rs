//! The toolchains of the SDKs, and the Node of other tests. The machine's own is used if it is new enough. Otherwise one from conda-forge is installed next to
//! the build: those of Debian 12 are too old.

use std::ffi::OsString;
use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{conda, python};
use crate::files;
use crate::tree::Tree;
use crate::workspace::Workspace;

/// The folder with the Go modules.
const GO: &str = "sdks/go";
/// The Go of conda-forge is older than the modules need, and downloads this one.
const GO_TOOLCHAIN: &str = "go1.27.5";
/// The same for Maven.
const MAVEN: &str = "3.10.3";

/// The compiler or interpreter of a language, with its build tool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Toolchain {
    Go,
    Java,
    Node,
    Python,
}

/// What a command needs in its environment to find programs that are not on the caller's PATH.
#[derive(Debug, Clone, Default)]
pub(crate) struct Environment {
    /// They stand before PATH, and so hide older versions.
    folders: Vec<PathBuf>,
    variables: Vec<(&'static str, OsString)>,
}

impl Environment {
    /// Puts `folder` on PATH, after the folders that were added before.
    pub(crate) fn add_folder(&mut self, folder: PathBuf) {
        self.folders.push(folder);
    }

    pub(crate) fn add_variable(&mut self, name: &'static str, value: impl Into<OsString>) {
        self.variables.push((name, value.into()));
    }

    pub(crate) fn add(&mut self, other: Environment) {
        self.folders.extend(other.folders);
        self.variables.extend(other.variables);
    }

    /// Gives this environment to `command`.
    pub(crate) fn apply(&self, command: &mut Command) {
        let mut path = OsString::new();
        for folder in &self.folders {
            path.push(folder);
            path.push(":");
        }
        path.push(std::env::var_os("PATH").unwrap_or_default());
        command.env("PATH", path).envs(self.variables.iter().cloned());
    }
}

/// A version without its suffix: `1.26rc1` is 1.26.0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Version([u32; 3]);

impl Version {
    /// The version that directly follows `label` at the start of a line of `text`.
    fn after(label: &str, text: &str) -> Option<Version> {
        let rest = text.lines().find_map(|line| line.strip_prefix(label))?;
        let digits = rest.split(|char: char| !char.is_ascii_digit() && char != '.').next()?;
        let mut numbers = digits.split('.').map_while(|number| number.parse().ok());
        Some(Version([numbers.next()?, numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)]))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            [major, 0, 0] => write!(out, "{major}"),
            [major, minor, 0] => write!(out, "{major}.{minor}"),
            [major, minor, patch] => write!(out, "{major}.{minor}.{patch}"),
        }
    }
}

/// A program of a toolchain, and how it tells its version.
struct Need {
    what: &'static str,
    program: &'static str,
    args: &'static [&'static str],
    /// What stands before the version.
    label: &'static str,
    oldest: Version,
}

impl Need {
    fn check(&self, environment: &Environment) -> Result<(), String> {
        let mut command = Command::new(self.program);
        environment.apply(&mut command);
        self.judge(&files::output(command.args(self.args)).unwrap_or_default())
    }

    /// `said` is what the program printed. It is empty if the program is missing, or failed.
    fn judge(&self, said: &str) -> Result<(), String> {
        let found = match Version::after(self.label, said) {
            Some(version) if version >= self.oldest => return Ok(()),
            Some(version) => version.to_string(),
            None => "none".to_owned(),
        };
        Err(format!("expected {} {} or later (`{}`), but found {found}", self.what, self.oldest, self.program))
    }
}

impl Toolchain {
    fn needs(self, workspace: &Workspace) -> Result<Vec<Need>, String> {
        let need = |what, program, args, label, oldest| Need { what, program, args, label, oldest: Version(oldest) };
        Ok(match self {
            Toolchain::Go => {
                let oldest = oldest_go(&Tree::read(&workspace.root().join(GO))?);
                let oldest = oldest.ok_or(format!("expected a line `go VERSION` in {GO}/go.mod, but there is none"))?;
                vec![need("Go", "go", &["version"], "go version go", oldest.0)]
            }
            Toolchain::Java => vec![
                need("a JDK", "javac", &["-version"], "javac ", [25, 0, 0]),
                need("Maven", "mvn", &["--batch-mode", "--version"], "Apache Maven ", [3, 10, 0]),
                // Maven takes the JDK of JAVA_HOME, which may be another than the one on PATH.
                need("Maven on a JDK", "mvn", &["--batch-mode", "--version"], "Java version: ", [25, 0, 0]),
            ],
            Toolchain::Node => vec![
                need("Node", "node", &["--version"], "v", [26, 0, 0]),
                need("npm", "npm", &["--version"], "", [11, 0, 0]),
            ],
            Toolchain::Python => {
                let args = &["-c", "import ensurepip, sys, venv; print(sys.version)"];
                vec![need("Python", "python3", args, "", [3, 15, 0])]
            }
        })
    }

    /// Its folder, and its packages on conda-forge.
    fn packages(self) -> (&'static str, &'static [&'static str]) {
        match self {
            Toolchain::Go => ("go", &["go-nocgo==1.26.3"]),
            Toolchain::Java => ("java", &["openjdk==25.0.2", "maven==3.9.16"]),
            Toolchain::Node => ("node", &["nodejs==26.10.0"]),
            Toolchain::Python => ("python", &["python==3.15.1"]),
        }
    }

    /// Returns what commands need to find this toolchain, and installs it if needed. The error says what is missing.
    pub(crate) fn ensure(self, workspace: &Workspace) -> Result<Environment, String> {
        let needs = self.needs(workspace)?;
        let check = |environment: &Environment| needs.iter().try_for_each(|need| need.check(environment));
        let mut environment = Environment::default();
        let Err(missing) = check(&environment) else { return Ok(environment) };
        let (name, packages) = self.packages();
        let folder = workspace.target().join("toolchains").join(name);
        let installed =
            python::DEPLOY_TOOLS.ensure(workspace).and_then(|python| conda::provide(packages, &folder, &python));
        installed.map_err(|problem| {
            format!("{missing}. Put it on PATH: it could not be installed from conda-forge.\n  {problem}")
        })?;
        environment.add_folder(if self == Toolchain::Node { links_to_node(&folder)? } else { folder.join("bin") });
        // The caller's variables may name the toolchain that is too old.
        match self {
            Toolchain::Go => {
                environment.add_variable("GOROOT", folder.join("go"));
                environment.add_variable("GOTOOLCHAIN", GO_TOOLCHAIN);
            }
            Toolchain::Java => {
                environment.add_variable("JAVA_HOME", folder.join("lib/jvm"));
                let maven = newer_maven(&folder, &environment)?;
                environment.folders.insert(0, maven);
            }
            Toolchain::Node | Toolchain::Python => {}
        }
        check(&environment)
            .map_err(|problem| format!("{problem}, even with {}; see {}", packages.join(", "), file!()))?;
        Ok(environment)
    }
}

/// Lets the Maven in `environment` unpack [`MAVEN`] into `prefix`. Returns the folder of its programs.
fn newer_maven(prefix: &Path, environment: &Environment) -> Result<PathBuf, String> {
    let (home, mark) = (prefix.join(format!("apache-maven-{MAVEN}")), prefix.join(format!("unpacked-maven-{MAVEN}")));
    if !mark.exists() {
        let mut mvn = Command::new("mvn");
        environment.apply(&mut mvn);
        mvn.args(["--batch-mode", "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:unpack"]);
        mvn.arg(format!("-Dartifact=org.apache.maven:apache-maven:{MAVEN}:tar.gz:bin"));
        files::output(mvn.arg(format!("-DoutputDirectory={}", prefix.display())).current_dir(prefix))?;
        files::write(&mark, "")?;
    }
    Ok(home.join("bin"))
}

/// A folder with links to Node's own programs in `prefix`. All tests get it on their PATH, and `bin` has others too, such as an
/// `openssl` that would hide the machine's.
fn links_to_node(prefix: &Path) -> Result<PathBuf, String> {
    let folder = prefix.join("links");
    for name in ["node", "npm", "npx"] {
        let link = folder.join(name);
        files::create_parent(&link)?;
        match std::os::unix::fs::symlink(Path::new("../bin").join(name), &link) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            made => made.map_err(files::failed("create", &link))?,
        }
    }
    Ok(folder)
}

/// The oldest Go that builds all modules in `tree`. The driver and the tools may need a newer one than the SDK.
fn oldest_go(tree: &Tree) -> Option<Version> {
    let modules = tree.files().filter(|(path, _)| path.rsplit('/').next() == Some("go.mod"));
    modules.filter_map(|(_, file)| Version::after("go ", &file.text)).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_a_prefix_only_node_comes_on_the_path() -> Result<(), String> {
        let prefix = files::Scratch::new("node-prefix")?;
        ["node", "openssl"].into_iter().try_for_each(|name| files::write(&prefix.0.join("bin").join(name), name))?;
        let folder = links_to_node(&prefix.0).and_then(|_| links_to_node(&prefix.0))?;
        assert_eq!(files::read(&folder.join("node"))?, "node");
        assert!(!folder.join("openssl").exists());
        Ok(())
    }

    #[test]
    fn versions_are_read_as_each_program_prints_them() {
        let maven = "Apache Maven 3.8.7\nMaven home: /usr/share/maven\nJava version: 17.0.15, vendor: Debian\n";
        for (label, text, version) in [
            ("go version go", "go version go1.19.8 linux/amd64\n", [1, 19, 8]),
            ("go version go", "go version go1.27rc1 linux/amd64\n", [1, 27, 0]),
            ("go ", "module example.org/go 2\n\ngo 1.25.0\n\ntoolchain go1.26.1\n", [1, 25, 0]),
            ("javac ", "javac 21\n", [21, 0, 0]),
            ("Java version: ", maven, [17, 0, 15]),
            ("v", "v18.19.0\n", [18, 19, 0]),
            ("", "3.9.2 (default, Feb 28 2021, 17:03:44)\n[GCC 10.2.1 20210110]\n", [3, 9, 2]),
        ] {
            assert_eq!(Version::after(label, text), Some(Version(version)), "{text}");
        }
        assert_eq!((Version::after("", ""), Version::after("v", "version unknown")), (None, None));
    }

    #[test]
    fn go_must_be_new_enough_for_each_module() {
        let files = [("go.mod", "go 1.24.0\n"), ("tools/go.mod", "go 1.25\n"), ("README.md", "go 2\n")];
        let tree = Tree::of(files.map(|(path, text)| (path.to_owned(), text.to_owned())));
        assert_eq!(oldest_go(&tree), Some(Version([1, 25, 0])));
    }

    #[test]
    fn a_program_that_is_too_old_counts_as_missing() {
        let need = Need { what: "Python", program: "python3", args: &[], label: "", oldest: Version([3, 10, 0]) };
        assert_eq!((need.judge("3.10.0"), need.judge("4")), (Ok(()), Ok(())));
        let expected = "expected Python 3.10 or later (`python3`), but found";
        assert_eq!(need.judge("3.9.18"), Err(format!("{expected} 3.9.18")));
        assert_eq!(need.judge(""), Err(format!("{expected} none")));
    }

    #[test]
    fn an_installed_program_hides_the_one_on_the_path() {
        let scratch = files::Scratch::new("toolchain").expect("a folder");
        std::os::unix::fs::symlink("/bin/sh", scratch.0.join("true")).expect("a link");
        let args = &["-c", "echo 2.0"];
        let need = Need { what: "a shell", program: "true", args, label: "", oldest: Version([2, 0, 0]) };
        let mut environment = Environment::default();
        assert!(need.check(&environment).is_err());
        environment.add_folder(scratch.0.clone());
        assert_eq!(need.check(&environment), Ok(()));
    }
}
