//! An archive, with the commands of `rail archive` that use it.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;
use ticketrail_poll::{DEADLINE, pass, poll};

use crate::cluster::get;
use crate::server::rail;
use crate::{faults, ports};

/// How long an archive may take to catch up. Its archiver may be backing off after a failure.
const CATCH_UP: Duration = Duration::from_secs(90);

/// The wall clock, with which the times of an archive are compared.
#[expect(clippy::disallowed_methods, reason = "an archive's times are those of the wall clock")]
pub fn now() -> SystemTime {
    SystemTime::now()
}

/// A time in the JSON of `rail`.
pub fn time(value: &Value) -> anyhow::Result<SystemTime> {
    Ok(humantime::parse_rfc3339(value.as_str().with_context(|| format!("expected a time, but got {value}"))?)?)
}

/// Runs a command of `rail` that must succeed, and returns its JSON.
pub fn json(command: &mut Command) -> anyhow::Result<Value> {
    let output = command.args(["-o", "json"]).output()?;
    let (args, said) = (command.get_args().collect::<Vec<_>>(), String::from_utf8_lossy(&output.stderr));
    ensure!(output.status.success(), "expected {args:?} to succeed, but {}: {said}", output.status);
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Where an archive is, and how it is reached.
#[derive(Debug, Clone)]
pub struct Archive {
    /// An `s3://` URL, or a folder.
    pub url: String,
    /// All variables that `rail` gets.
    pub env: Vec<(String, String)>,
}

impl Archive {
    /// An archive in a folder.
    pub fn in_folder(folder: &Path) -> anyhow::Result<Self> {
        fs::create_dir_all(folder)?;
        Ok(Self { url: folder.display().to_string(), env: Vec::new() })
    }

    /// `rail` without the variables of this machine, which may hold real credentials.
    pub fn rail(&self) -> anyhow::Result<Command> {
        let mut command = Command::new(rail()?);
        command.env_clear().envs(self.env.iter().cloned()).stdin(Stdio::null());
        Ok(command)
    }

    /// `rail archive VERB URL`.
    pub fn command(&self, verb: &str) -> anyhow::Result<Command> {
        let mut command = self.rail()?;
        command.args(["archive", verb, &self.url]);
        Ok(command)
    }

    /// Starts an archiver of the cluster at `addresses`.
    pub fn archiver(&self, addresses: &[String], log: PathBuf) -> anyhow::Result<Daemon> {
        Daemon::start(self.command("run")?.args(["--address", &addresses.join(",")]), log)
    }

    /// Starts a standby.
    pub fn standby(&self, data_dir: &Path, log: PathBuf) -> anyhow::Result<Daemon> {
        Daemon::start(self.command("standby")?.arg("--data-dir").arg(data_dir), log)
    }

    /// Waits until all work that was acknowledged so far can be restored. Returns the status. On an idle cluster, that takes 10 s.
    pub fn until_current(&self) -> anyhow::Result<Value> {
        self.until_current_with(|| Ok(()))
    }

    /// The same, but calls `write` between two looks, so that the cluster is not idle.
    pub fn until_current_with(&self, mut write: impl FnMut() -> anyhow::Result<()>) -> anyhow::Result<Value> {
        let (wanted, mut last) = (now(), String::new());
        let found = poll(CATCH_UP, || {
            write()?;
            match json(&mut self.command("status")?) {
                Ok(status) if time(&status["archived_until"]).is_ok_and(|until| until > wanted) => {
                    return Ok(Some(status));
                }
                other => last = format!("{other:?}"),
            }
            // Each look starts a program.
            pass(Duration::from_millis(200));
            Ok(None)
        });
        found.with_context(|| format!("wait until the archive is current; its status: {last}"))
    }
}

/// A running archiver or standby. Dropping this kills it.
#[derive(Debug)]
pub struct Daemon {
    child: Child,
    /// Where it serves its metrics.
    pub metrics: SocketAddr,
    log: PathBuf,
}

impl Daemon {
    fn start(command: &mut Command, log: PathBuf) -> anyhow::Result<Self> {
        let metrics = SocketAddr::from((Ipv4Addr::LOCALHOST, ports::free()?));
        command.args(["--metrics", &metrics.to_string()]).stdout(Stdio::null()).stderr(File::create(&log)?);
        Ok(Self { child: command.spawn()?, metrics, log })
    }

    /// What it has logged.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// The value of a series, such as `ticketrail_archive_problem{kind="store"}`. `None`: it has none, or does not answer.
    pub fn metric(&self, series: &str) -> Option<f64> {
        let page = get(self.metrics, "/metrics").ok()?;
        page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    }

    /// Waits until a series has a value that is `wanted`.
    pub fn until_metric(&self, series: &str, wanted: impl Fn(f64) -> bool) -> anyhow::Result<()> {
        let found = poll(CATCH_UP, || {
            let found = self.metric(series).filter(|value| wanted(*value)).map(drop);
            if found.is_none() {
                pass(Duration::from_millis(50));
            }
            Ok(found)
        });
        found.with_context(|| format!("{series} is {:?}; the log:\n{}", self.metric(series), self.log()))
    }

    /// The most memory that it has used, in MiB.
    pub fn peak_mib(&self) -> anyhow::Result<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).with_context(|| self.log())?;
        Ok(line.trim_end_matches("kB").trim().parse::<u64>()? / 1024)
    }

    /// Kills it with SIGKILL.
    pub fn kill_9(mut self) -> anyhow::Result<()> {
        faults::kill_9(&mut self.child).with_context(|| self.log())
    }

    /// Stops it with SIGTERM.
    pub fn stop(mut self) -> anyhow::Result<()> {
        faults::signal(&self.child, Signal::SIGTERM)?;
        let status = poll(DEADLINE, || Ok(self.child.try_wait()?)).with_context(|| self.log())?;
        ensure!(status.success(), "expected a clean stop, but {status}:\n{}", self.log());
        Ok(())
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
