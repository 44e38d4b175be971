//! Runs commands as a person would type them, and keeps a transcript.

use std::fs::File;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use ticketrail_poll::pass;

use crate::node;

/// The longest that a command or a wait may take.
const PATIENCE: Duration = Duration::from_secs(240);
/// The pause between two attempts. Each starts a program, which would take processor time from the pods.
const PAUSE: Duration = Duration::from_millis(500);

/// Runs `script`, and returns its stdout. It fails with the first command that does, and the error has all the output.
pub(crate) fn sh(script: &str) -> anyhow::Result<String> {
    let mut command = Command::new("timeout");
    command.arg(PATIENCE.as_secs().to_string()).args(["bash", "-euo", "pipefail", "-c"]);
    let output = command.arg(format!("date -u +%T.%3N >&2\n{script}")).stdin(Stdio::null()).output()?;
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    let (time, stderr) = stderr.split_once('\n').unwrap_or_default();
    let transcript = format!("$ {}\n{stdout}{stderr}", script.trim());
    let mut log = File::options().create(true).append(true).open(node::path("log/commands.log"))?;
    log.write_all(format!("{time} {transcript}\n").as_bytes())?;
    ensure!(output.status.success(), "expected success, but got {}:\n{transcript}", output.status);
    Ok(stdout.into_owned())
}

/// Repeats `attempt` until it succeeds. After too long, the error is that of the last one.
pub(crate) fn until<T>(what: &str, mut attempt: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let begun = Instant::now();
    loop {
        match attempt() {
            Err(_) if begun.elapsed() < PATIENCE => pass(PAUSE),
            ended => return ended.with_context(|| format!("waited {PATIENCE:?} for {what}")),
        }
    }
}
