//! The paths of the workspace, and calls of cargo.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use cargo_metadata::{Artifact, CargoOpt, DependencyKind, Message, Metadata, MetadataCommand};

use crate::files;

/// The environment variable that tells tests the path of a built `rail`.
pub(crate) const RAIL_BIN: &str = "TICKETRAIL_TEST_RAIL_BIN";

/// The package that gives others the features of the whole workspace, if it is selected beside them.
pub(crate) const FEATURES: &str = "ticketrail-features";

/// The workspace in which `cargo xtask` was called.
#[derive(Debug)]
pub(crate) struct Workspace {
    root: PathBuf,
    target: PathBuf,
    /// The features of our crates that only tests turn on, as `crate/feature` with commas between.
    test_features: String,
}

/// The profile of a build.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    Dev,
    /// With LTO: for the files of a release, and for published figures.
    ReleaseLto,
}

impl Workspace {
    /// Finds the workspace from this program's own manifest.
    pub(crate) fn open() -> Result<Workspace, String> {
        let manifest = std::env::var_os("CARGO_MANIFEST_DIR")
            .ok_or("expected to be run by cargo, but CARGO_MANIFEST_DIR is not set; use `cargo xtask`")?;
        let metadata =
            MetadataCommand::new()
                .manifest_path(Path::new(&manifest).join("Cargo.toml"))
                .no_deps()
                .exec()
                .map_err(|error| format!("expected to read the workspace, but cargo metadata failed: {error}"))?;
        Ok(Workspace {
            test_features: test_features(&metadata).join(","),
            root: metadata.workspace_root.into_std_path_buf(),
            target: metadata.target_directory.into_std_path_buf(),
        })
    }

    /// The folder with the top Cargo.toml.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// The folder for build output.
    pub(crate) fn target(&self) -> &Path {
        &self.target
    }

    /// A call of `cargo <verb>` at the root.
    pub(crate) fn cargo(&self, verb: &str) -> Command {
        let mut command = self.command(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        command.arg(verb);
        command
    }

    /// The same for a `program` that calls cargo.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.root).stdin(Stdio::null());
        // If the flags differed from those in .cargo/config.toml, RocksDB would be compiled again.
        command.env_remove("RUSTFLAGS").env_remove("CARGO_ENCODED_RUSTFLAGS");
        // Cargo describes xtask to xtask. `ring` is compiled again, with everything that needs it, if a cargo that `command` starts
        // gets another description than a cargo that is called by hand.
        for (name, _) in std::env::vars_os() {
            if name.to_str().is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
                command.env_remove(name);
            }
        }
        command
    }

    /// A call of `cargo <verb>` with clippy as the compiler of our crates, and warnings as errors. Unlike those of `cargo clippy`, its
    /// results are kept apart for each checkout, and serve `cargo doc` too.
    pub(crate) fn cargo_with_clippy(&self, verb: &str) -> Command {
        let mut command = self.cargo(verb);
        command.env("RUSTC_WORKSPACE_WRAPPER", self.root.join(".cargo/clippy"));
        command
    }

    /// The dependency graph on Linux, from Cargo.lock.
    pub(crate) fn metadata(&self) -> Result<Metadata, String> {
        let platforms =
            ["x86_64", "aarch64"].map(|processor| format!("--filter-platform={processor}-unknown-linux-gnu"));
        MetadataCommand::new()
            .manifest_path(self.root.join("Cargo.toml"))
            .features(CargoOpt::SomeFeatures(Vec::new()))
            .other_options([&["--locked".to_owned()], &platforms[..]].concat())
            .exec()
            .map_err(|error| format!("expected the dependency graph, but cargo metadata failed: {error}"))
    }

    /// The packages that `cargo tree` finds with `args`, each as `NAME VERSION: FEATURES`.
    pub(crate) fn packages_of(&self, args: &[&str]) -> Result<BTreeSet<String>, String> {
        let mut tree = self.cargo("tree");
        tree.args(["--locked", "--prefix", "none", "--format", "{p}: {f}"]).args(args);
        let output = tree.output().map_err(|error| format!("expected to start cargo tree, but it failed: {error}"))?;
        if !output.status.success() {
            return Err(format!("expected cargo tree to succeed, but {}", String::from_utf8_lossy(&output.stderr)));
        }
        let text = String::from_utf8_lossy(&output.stdout);
        Ok(text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
    }

    /// Builds `rail` and returns its path.
    pub(crate) fn build_rail(&self, profile: Profile) -> Result<PathBuf, String> {
        match profile {
            Profile::Dev => self.build_as_for_tests("rail", &[]),
            Profile::ReleaseLto => self.build("rail", &["--package", "ticketrail", "--profile=release-lto"]),
        }
    }

    /// Builds the program `name` with the features that `cargo test --workspace` uses, so that no crate is compiled twice.
    /// Returns its path. `args` are further arguments for cargo.
    pub(crate) fn build_as_for_tests(&self, name: &str, args: &[&str]) -> Result<PathBuf, String> {
        self.build(name, &[&self.as_for_tests(), args].concat())
    }

    /// The arguments for cargo that give programs the features of the tests.
    pub(crate) fn as_for_tests(&self) -> [&str; 3] {
        ["--workspace", "--features", &self.test_features]
    }

    /// Builds the program `name` and returns its path. `args` select the packages and the profile.
    pub(crate) fn build(&self, name: &str, args: &[&str]) -> Result<PathBuf, String> {
        let mut command = self.cargo("build");
        command.args(["--bin", name, "--message-format", "json-render-diagnostics"]).args(args);
        built(&mut command, name)
    }
}

/// The features that our crates ask of each other under `[dev-dependencies]`.
fn test_features(metadata: &Metadata) -> Vec<String> {
    let dependencies = metadata.packages.iter().flat_map(|package| &package.dependencies);
    let ours = dependencies.filter(|of| of.kind == DependencyKind::Development && of.path.is_some());
    ours.flat_map(|of| of.features.iter().map(|feature| format!("{}/{feature}", of.name))).collect()
}

/// Runs cargo, and returns the path of the program or test program `name` that it built. `command` must ask for messages in JSON.
pub(crate) fn built(command: &mut Command, name: &str) -> Result<PathBuf, String> {
    let named = artifacts(command, &format!("`{name}`"))?.into_iter().filter(|artifact| artifact.target.name == name);
    let program = named.filter_map(|artifact| artifact.executable).next_back();
    program.map(Into::into).ok_or_else(|| format!("expected cargo to name the program `{name}`, but it did not"))
}

/// Runs cargo to build `what`, and returns all that the build consists of. `command` must ask for messages in JSON.
pub(crate) fn artifacts(command: &mut Command, what: &str) -> Result<Vec<Artifact>, String> {
    let mut child = command
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| format!("expected to start cargo, but it failed: {error}"))?;
    let output = child.stdout.take().ok_or("expected the output of cargo, but it has none")?;
    let mut artifacts = Vec::new();
    for message in Message::parse_stream(std::io::BufReader::new(output)) {
        let message = message.map_err(|error| format!("expected cargo's messages, but reading failed: {error}"))?;
        if let Message::CompilerArtifact(artifact) = message {
            artifacts.push(artifact);
        }
    }
    let status = child.wait().map_err(|error| format!("expected cargo to end, but waiting failed: {error}"))?;
    if !status.success() {
        return Err(format!("expected {what} to build, but cargo failed; its messages stand above"));
    }
    Ok(artifacts)
}

/// Runs `command`, and fails unless it succeeds.
pub(crate) fn succeeds(command: &mut Command) -> Result<(), String> {
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("expected {command:?} to succeed, but it ended with {status}")),
        Err(error) => Err(format!("expected to start {command:?}, but it failed: {error}")),
    }
}

/// The paths that git prints in `root`. `args` must have `-z`, with which it does not quote unusual ones.
pub(crate) fn git(root: &Path, args: &[&str]) -> Result<Vec<String>, String> {
    let mut git = Command::new("git");
    // Under a hook, these would lead to the caller's repository, whatever `root` is.
    for name in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR", "GIT_OBJECT_DIRECTORY"] {
        git.env_remove(name);
    }
    let printed = files::output(git.args(args).current_dir(root))?;
    Ok(printed.split('\0').filter(|path| !path.is_empty()).map(str::to_owned).collect())
}

/// The same command, which gets only the processor time that other programs leave.
pub(crate) fn at_low_priority(command: &Command) -> Command {
    let mut nice = Command::new("nice");
    nice.args(["-n", "19"]).arg(command.get_program()).args(command.get_args()).stdin(Stdio::null());
    if let Some(folder) = command.get_current_dir() {
        nice.current_dir(folder);
    }
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => nice.env(name, value),
            None => nice.env_remove(name),
        };
    }
    nice
}

/// Replaces this process with a program. Returns only if that fails.
pub(crate) fn become_program(command: &mut Command) -> Result<ExitCode, String> {
    let error = command.exec();
    Err(format!("expected to start {}, but it failed: {error}", Path::new(command.get_program()).display()))
}

/// Replaces this process with the command from `start`. If `args` ask for help, it prints `usage` instead, without a build.
pub(crate) fn help_or_become(
    args: &[String],
    usage: &str,
    start: impl FnOnce() -> Result<Command, String>,
) -> Result<ExitCode, String> {
    if args.iter().any(|arg| arg == "--help" || arg == "-h") {
        print!("{usage}");
        return Ok(ExitCode::SUCCESS);
    }
    become_program(start()?.args(args))
}

/// Returns the path of a `rail`, which it may have to build first. So a command calls it only once its arguments are known to be good.
pub(crate) type GetRail<'a> = &'a dyn Fn() -> Result<PathBuf, String>;

/// The program that `--rail` names in `args`, and the other arguments.
pub(crate) fn split_rail(args: &[String]) -> Result<(Option<PathBuf>, Vec<String>), String> {
    let Some(at) = args.iter().position(|arg| arg == "--rail") else { return Ok((None, args.to_vec())) };
    let rail = args.get(at + 1).ok_or("expected a program after --rail, but there is none")?;
    let found = std::fs::canonicalize(rail).map_err(|error| format!("expected a program at {rail}, but {error}"))?;
    Ok((Some(found), [&args[..at], &args[at + 2..]].concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_a_release_inherit_no_low_level_from_cargo_install() {
        let levels = |profile: &str| -> Vec<(&str, &str)> {
            let (_, rest) = include_str!("../../../Cargo.toml")
                .split_once(&format!("[profile.{profile}.package]\n"))
                .expect(profile);
            let table = rest.lines().take_while(|line| !line.starts_with('['));
            table.filter_map(|line| line.split_once(".opt-level = ")).collect()
        };
        let (lowered, raised) = (levels("release"), levels("release-lto"));
        assert!(!lowered.is_empty());
        for (package, _) in lowered {
            assert!(raised.contains(&(package, "3")), "expected level 3 for {package} in release-lto");
        }
    }

    #[test]
    fn a_named_rail_is_taken_out_of_the_arguments_and_must_exist() {
        let split = |line: &str| split_rail(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
        assert_eq!(split("keys go"), Ok((None, vec!["keys".to_owned(), "go".to_owned()])));
        assert_eq!(split("keys --rail / go"), Ok((Some("/".into()), vec!["keys".to_owned(), "go".to_owned()])));
        assert!(split("keys --rail").is_err_and(|problem| problem.contains("after --rail")));
        assert!(split("--rail no-such-rail").is_err_and(|problem| problem.contains("at no-such-rail")));
    }

    /// The linker refuses a source that is in no unit, or in two.
    #[test]
    fn the_unity_build_compiles_each_source_once() {
        let dir = std::env::temp_dir().join(format!("ticketrail-unity-{}", std::process::id()));
        let write = |name: &str, text: String| std::fs::write(dir.join(name), text).expect("a file");
        let run = |program: &Path, args: &[String]| {
            let status = Command::new(program).args(args).current_dir(&dir).status();
            assert!(status.expect("a start").success(), "{args:?}");
        };
        let each = |text: fn(usize) -> String| (0..60).map(text).collect::<String>();
        std::fs::create_dir_all(dir.join("rocksdb")).expect("a folder");
        (0..60).for_each(|n| write(&format!("rocksdb/{n}.cc"), format!("int f{n}() {{ return 1; }}\n")));
        write("rocksdb_lib_sources.txt", each(|n| format!("{n}.cc\n")) + "util/build_version.cc\n");
        let (declared, called) = (each(|n| format!("int f{n}();")), each(|n| format!(" - f{n}()")));
        write("main.cc", format!("{declared} int main() {{ return 60{called}; }}\n"));
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.cargo/unity-c++");
        let mut link = Vec::new();
        for n in 0..60 {
            let object = format!("with space {n}.o");
            run(&script, &["-I.".into(), "-o".into(), object.clone(), "-c".into(), format!("rocksdb/{n}.cc")]);
            link.push(object);
        }
        assert_eq!(link.iter().filter(|object| dir.join(format!("{object}.cc")).exists()).count(), 2, "units");
        link.push("main.cc".into());
        run(&script, &link);
        run(&dir.join("a.out"), &[]);
        std::fs::remove_dir_all(&dir).expect("cleared");
    }

    #[test]
    #[ignore = "needs git"]
    fn the_clone_of_the_gate_is_the_checkout_and_keeps_the_times_of_equal_files() -> Result<(), String> {
        let scratch = files::Scratch::new("in-clone")?;
        let [checkout, clone] = ["a checkout", "the clone"].map(|name| scratch.0.join(name));
        let write = |name: &str, text: &str| files::write(&checkout.join(name), text);
        let in_clone = |script: &str| {
            let mut command = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.ci/in-clone"));
            // As under a hook.
            command.env("GIT_DIR", scratch.0.join("another repository"));
            files::output(command.arg(&clone).args(["sh", "-c", script]).current_dir(&checkout))
        };
        for name in ["equal", "edited", "removed", "edited in the clone"] {
            write(name, "old")?;
        }
        write(".gitignore", "ignored\nforced\n")?;
        git(&checkout, &["init", "--quiet"])?;
        git(&checkout, &["add", "--all"])?;
        let time = in_clone("touch ignored stray; echo dirt >'edited in the clone'; stat --format=%y equal")?;

        write("edited", "new")?;
        write(".git/info/exclude", "private\n")?;
        ["added", "forced", "private"].into_iter().try_for_each(|name| write(name, "new"))?;
        git(&checkout, &["add", "--force", "forced"])?;
        std::fs::remove_file(checkout.join("removed")).map_err(files::failed("remove", &checkout))?;
        assert_eq!(in_clone("stat --format=%y equal")?, time);
        let listed = in_clone("LC_ALL=C; for file in *; do echo \"$file: $(cat \"$file\")\"; done")?;
        assert_eq!(listed, "added: new\nedited: new\nedited in the clone: old\nequal: old\nforced: new\nignored: \n");
        std::fs::remove_file(checkout.join("edited")).map_err(files::failed("remove", &checkout))?;
        write("edited/inner", "in a folder")?;
        assert_eq!(in_clone("cat edited/inner")?, "in a folder");
        assert!(in_clone("exit 3").is_err_and(|problem| problem.contains("status: 3")));
        assert!(!scratch.0.join("another repository").exists());
        Ok(())
    }
}
