//! `--polyglot`: workers in Go, Java, Python and TypeScript take the place of those in Rust.
//!
//! Each worker has a twin in `sdks/LANGUAGE/examples/quickcart`. A language's program takes the worker's name as its argument,
//! and all else from the environment. It writes the same ledger as the worker in Rust, and obeys the same commands on stdin.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use clap::ValueEnum as _;
use serde::Serialize;

use crate::{Worker, expiry};

/// The language of a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Language {
    Go,
    Java,
    Python,
    Rust,
    TypeScript,
}

impl Language {
    /// The language of a worker's twin. Each language has one worker with an undo. Java starts slowest, so it has the couriers:
    /// no later fault needs that worker after it is killed.
    fn of_twin(worker: Worker) -> Self {
        match worker {
            Worker::Payment | Worker::Expiry => Language::Go,
            Worker::Courier | Worker::Fraud => Language::Java,
            Worker::Stock | Worker::Tablet => Language::Python,
            Worker::Store | Worker::Notification => Language::TypeScript,
        }
    }

    /// Its folder, both in `sdks` and among the built programs.
    fn folder(self) -> String {
        self.to_string().to_lowercase()
    }
}

impl fmt::Display for Language {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Language::Go => "Go",
            Language::Java => "Java",
            Language::Python => "Python",
            Language::Rust => "Rust",
            Language::TypeScript => "TypeScript",
        })
    }
}

/// The names of the workers in each language.
pub(super) type Languages = BTreeMap<Language, Vec<String>>;

/// The workers that are replaced, each with its twin's program. By default, there are none.
#[derive(Debug, Clone, Default)]
pub(super) struct Twins(BTreeMap<Worker, PathBuf>);

impl Twins {
    /// Finds in `dir` the twins of `only` these workers; empty: of all.
    pub(super) fn find(dir: &Path, only: &[Worker]) -> anyhow::Result<Self> {
        let workers = if only.is_empty() { Worker::value_variants() } else { only };
        let find = |worker: &Worker| {
            let folder = Language::of_twin(*worker).folder();
            let program = dir.join(&folder).join("quickcart");
            ensure!(
                program.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0),
                "expected the program of the {worker} worker at {}, but there is none: run `sdks/{folder}/tasks build`, \
                 or choose other workers with --only",
                program.display()
            );
            Ok((*worker, program))
        };
        workers.iter().map(find).collect::<anyhow::Result<_>>().map(Self)
    }

    /// The program that replaces a worker.
    pub(super) fn program(&self, worker: Worker) -> Option<&Path> {
        self.0.get(&worker).map(PathBuf::as_path)
    }

    /// Whether a twin needs PostgreSQL. Only the Rust SDK can keep an inbox in a file.
    pub(super) fn need_inbox(&self) -> bool {
        self.0.keys().any(|worker| !matches!(worker, Worker::Fraud | Worker::Tablet | Worker::Expiry))
    }

    /// A queue of each twin that has one, with its worker.
    pub(super) fn queues(&self) -> Vec<(Worker, &'static str)> {
        let queue = |worker| match worker {
            Worker::Stock => Some("stock.reserve"),
            Worker::Fraud => Some("fraud.check"),
            Worker::Payment => Some("payment.authorise"),
            Worker::Store => Some("store.ask"),
            Worker::Courier => Some("courier.assign"),
            Worker::Notification => Some("notify.confirmed"),
            Worker::Expiry => Some(expiry::QUEUE),
            Worker::Tablet => None,
        };
        self.0.keys().filter_map(|worker| Some((*worker, queue(*worker)?))).collect()
    }

    /// Which language runs which workers. Empty if none is replaced.
    pub(super) fn languages(&self) -> Languages {
        let mut languages = Languages::new();
        for worker in Worker::value_variants().iter().filter(|_| !self.0.is_empty()) {
            let language = if self.0.contains_key(worker) { Language::of_twin(*worker) } else { Language::Rust };
            languages.entry(language).or_default().push(worker.to_string());
        }
        languages
    }
}

/// The arguments of `env` that start a twin with these variables. The SDKs also read a namespace, a token and certificates from
/// the environment; those are meant for another cluster, so they are removed from the `inherited` ones.
pub(super) fn env_args(
    program: &Path,
    worker: Worker,
    variables: &[(&str, &str)],
    inherited: impl IntoIterator<Item = OsString>,
) -> Vec<OsString> {
    let foreign = inherited.into_iter().filter(|name| name.as_encoded_bytes().starts_with(b"TICKETRAIL_"));
    let mut args: Vec<OsString> = foreign.flat_map(|name| ["-u".into(), name]).collect();
    args.extend(variables.iter().map(|(name, value)| format!("{name}={value}").into()));
    // Without the shell, `env` would take a path with `=` for a variable.
    args.extend(["sh", "-c", r#"exec "$0" "$1""#].map(OsString::from));
    args.extend([program.into(), worker.to_string().into()]);
    args
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::process::Command;

    use super::*;

    fn build(dir: &Path, folder: &str, mode: u32) {
        let program = dir.join(folder).join("quickcart");
        std::fs::create_dir_all(dir.join(folder)).expect("a directory");
        std::fs::write(&program, "").expect("written");
        std::fs::set_permissions(&program, Permissions::from_mode(mode)).expect("set");
    }

    #[test]
    fn only_the_chosen_workers_need_their_programs() {
        let dir = tempfile::tempdir().expect("a directory");
        build(dir.path(), "go", 0o755);
        build(dir.path(), "java", 0o644);
        let twins = Twins::find(dir.path(), &[Worker::Payment]).expect("found");
        assert_eq!(twins.program(Worker::Payment), Some(dir.path().join("go/quickcart").as_path()));
        assert_eq!(twins.program(Worker::Expiry), None);
        let languages = twins.languages();
        assert_eq!((languages.len(), languages[&Language::Rust].len()), (2, 7));
        assert_eq!(languages[&Language::Go], ["payment"]);
        assert!(twins.need_inbox() && !Twins::find(dir.path(), &[Worker::Expiry]).expect("found").need_inbox());

        for (only, advice) in [(&[][..], "sdks/python/tasks build"), (&[Worker::Fraud], "sdks/java/tasks build")] {
            let error = Twins::find(dir.path(), only).expect_err("not built").to_string();
            assert!(error.contains(advice), "{error}");
        }
    }

    #[test]
    fn all_workers_are_replaced_or_by_default_none() {
        let dir = tempfile::tempdir().expect("a directory");
        for folder in ["go", "java", "python", "typescript"] {
            build(dir.path(), folder, 0o755);
        }
        let languages = Twins::find(dir.path(), &[]).expect("found").languages();
        assert_eq!(languages.values().map(Vec::len).collect::<Vec<_>>(), [2; 4]);
        assert!(!languages.contains_key(&Language::Rust));
        assert!(Twins::default().languages().is_empty() && !Twins::default().need_inbox());
    }

    #[test]
    fn a_twin_gets_the_demos_settings_and_not_those_of_another_cluster() {
        let dir = tempfile::tempdir().expect("a directory");
        let program = dir.path().join("a=b c");
        std::os::unix::fs::symlink("/bin/sh", &program).expect("linked");
        // The shell reads the file that its argument names.
        std::fs::write(dir.path().join("stock"), r#"echo "$TICKETRAIL_ADDR,$TICKETRAIL_TOKEN,$LANG""#)
            .expect("written");
        let inherited = [("TICKETRAIL_ADDR", "theirs"), ("TICKETRAIL_TOKEN", "theirs"), ("LANG", "C")];
        let names = inherited.map(|(name, _)| name.into());
        let args = env_args(&program, Worker::Stock, &[("TICKETRAIL_ADDR", "ours")], names);
        let output = Command::new("env").args(args).envs(inherited).current_dir(dir.path()).output().expect("ran");
        assert_eq!(String::from_utf8_lossy(&output.stdout), "ours,,C\n", "{output:?}");
    }
}
