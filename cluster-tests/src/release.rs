//! What a release has left on its disk, and what it answered. `examples/record-release` makes such a fixture.
//!
//! ```text
//! killed/data/    the directory after kill -9; all of its state is in the log alone
//! answers.jsonl   calls, and what the release answered after it had replayed that log
//! stopped/data/   the directory after these calls and an orderly stop
//! ```
//!
//! The release ran with its clock in the year 2100. Cluster time never goes back, so it goes on from there whenever the fixture is
//! opened, and no delay or window has ended in between.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tempfile::TempDir;

use self::answers::Comparison;
pub use self::calls::Caller;

mod answers;
mod calls;
pub mod features;

/// Where the fixtures are: one `NAME.tar.gz` for each release.
pub const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/releases");
/// The name of the node in each of them.
pub const NODE_NAME: &str = "shop";

/// An unpacked fixture.
pub struct Fixture(TempDir);

impl Fixture {
    /// Unpacks `archive`.
    pub fn unpack(archive: &Path) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let status = Command::new("tar").arg("-xzf").arg(archive).current_dir(&dir).status()?;
        ensure!(status.success(), "expected a fixture in {}", archive.display());
        Ok(Self(dir))
    }

    /// The home of the server that was killed.
    pub fn killed(&self) -> PathBuf {
        self.0.path().join("killed")
    }

    /// The home of the server that was stopped.
    pub fn stopped(&self) -> PathBuf {
        self.0.path().join("stopped")
    }

    /// Makes the recorded calls to a server that has opened [`Self::killed`], and compares the answers. Returns their number.
    pub fn compare(&self, caller: &mut Caller) -> anyhow::Result<usize> {
        let text = fs::read_to_string(self.0.path().join("answers.jsonl"))?;
        let lines: Vec<Value> = text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
        let (head, calls) = lines.split_first().context("expected answers, but there are none")?;
        let killed_at = head["killedAt"].as_str().context("expected the time of the kill")?;
        let comparison = Comparison::new(killed_at)?;
        let mut differences = Vec::new();
        for call in calls {
            let method = call["method"].as_str().context("expected a method")?;
            let answer = caller.call(method, &call["request"])?;
            if let Some(difference) = comparison.difference(method, &call["answer"], &answer) {
                differences.push(format!("{difference}, for {:.300}", call["request"].to_string()));
            }
        }
        let first = differences.iter().take(30).map(String::as_str).collect::<Vec<_>>().join("\n");
        ensure!(differences.is_empty(), "{} of {} answers differ:\n{first}", differences.len(), calls.len());
        Ok(calls.len())
    }
}
