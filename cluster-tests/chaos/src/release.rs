//! The programs of a release, as `cargo xtask upgrade` has built them.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};

use anyhow::{Context as _, ensure};

/// A folder with `rail` and `released-sdk`.
#[derive(Debug, Clone)]
pub struct Release(pub PathBuf);

impl Release {
    /// The words that start its `rail`.
    pub fn program(&self) -> Vec<OsString> {
        vec![self.0.join("rail").into()]
    }

    /// Runs its `rail` against the node at `address`.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn rail(&self, address: &str, args: &[&str]) -> anyhow::Result<Output> {
        let mut command = Command::new(self.0.join("rail"));
        command.args(args).args(["--address", address, "--timeout", "20s"]).stdin(Stdio::null());
        command.output().with_context(|| format!("run {command:?}"))
    }

    /// Starts a producer and a worker that use its SDK.
    ///
    /// # Errors
    /// If the program cannot be started.
    pub fn start_sdk(&self, addresses: &[String]) -> anyhow::Result<ReleasedSdk> {
        let mut command = Command::new(self.0.join("released-sdk"));
        command.args(addresses).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().map(ReleasedSdk).with_context(|| format!("start {command:?}"))
    }
}

/// A running `released-sdk`. It ends with the namespace of the drill at the latest.
#[derive(Debug)]
pub struct ReleasedSdk(Child);

impl ReleasedSdk {
    /// Lets it finish its messages, and returns its summary.
    ///
    /// # Errors
    /// If a call has failed, or a message was lost or doubled.
    pub fn finish(self) -> anyhow::Result<String> {
        // This closes its stdin first.
        succeeded("the program with the released SDK", &self.0.wait_with_output()?)
    }
}

/// The stdout of a program that has succeeded.
///
/// # Errors
/// If it has failed.
pub fn succeeded(what: &str, output: &Output) -> anyhow::Result<String> {
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "expected {what} to succeed, but {}: {said}", output.status);
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Checks that a program has failed with an error that contains `says`.
///
/// # Errors
/// If not.
pub fn refused(what: &str, output: &Output, says: &str) -> anyhow::Result<()> {
    let said = String::from_utf8_lossy(&output.stderr);
    let is_refused = !output.status.success() && said.contains(says);
    ensure!(is_refused, "expected {what} to be refused with {says:?}, but {}: {said}", output.status);
    Ok(())
}
