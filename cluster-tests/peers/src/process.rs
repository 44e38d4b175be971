//! The processes of nodes: their ports, their logs and their end.

use std::fs::File;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, bail};

/// A process. Dropping this kills it.
#[derive(Debug)]
pub(crate) struct Process {
    command: Command,
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts `command` with its output in `log`.
    pub(crate) fn start(mut command: Command, log: &Path) -> anyhow::Result<Self> {
        let file = File::create(log).with_context(|| format!("create {}", log.display()))?;
        let child = command
            .stdin(Stdio::null())
            .stdout(Stdio::from(file.try_clone()?))
            .stderr(Stdio::from(file))
            .spawn()
            .with_context(|| format!("start {command:?}"))?;
        Ok(Self { command, child, log: log.to_owned() })
    }

    /// Kills it as `kill -9` does, and waits for its end.
    pub(crate) fn kill(&mut self) {
        // This fails if the process has ended already, which is fine.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Its id.
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Starts it again after a kill.
    pub(crate) fn restart(&mut self) -> anyhow::Result<()> {
        self.child = self.command.spawn().with_context(|| format!("start {:?}", self.command))?;
        Ok(())
    }

    /// The most memory that it has had so far, in MiB. `None`: it has ended.
    pub(crate) fn peak_mib(&self) -> Option<f64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).ok()?;
        Some(status.split_once("VmHWM:")?.1.split_whitespace().next()?.parse::<f64>().ok()? / 1_024.0)
    }

    /// Returns an error if the process has ended, with the end of its log.
    pub(crate) fn check(&mut self) -> anyhow::Result<()> {
        let Some(status) = self.child.try_wait()? else { return Ok(()) };
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        bail!(
            "expected a running node, but it ended with {status}:\n{}",
            lines[lines.len().saturating_sub(20)..].join("\n")
        )
    }
}

/// What some processes have used since their start.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Usage {
    /// Processor time of all of them, in seconds.
    pub(crate) cpu_seconds: f64,
    /// Bytes that all of them have written to disk.
    pub(crate) written_bytes: f64,
    /// Anonymous memory of the largest one now, in MiB.
    pub(crate) memory_mib: f64,
}

impl Usage {
    /// Reads the files that proc(5) describes.
    pub(crate) fn of(processes: &[Process]) -> anyhow::Result<Self> {
        /// Linux tells processor time in hundredths of a second.
        const TICKS: f64 = 100.0;
        let mut usage = Self::default();
        for process in processes {
            let number = |file: &str, after: &str, word: usize| {
                let text = std::fs::read_to_string(format!("/proc/{}/{file}", process.child.id()))?;
                let found = text
                    .rsplit_once(after)
                    .and_then(|(_, rest)| rest.split_whitespace().nth(word)?.parse::<f64>().ok());
                found.with_context(|| format!("expected a number after {after:?} in {text:?}"))
            };
            // utime and stime, counted from the end of the program's name.
            usage.cpu_seconds += (number("stat", ")", 11)? + number("stat", ")", 12)?) / TICKS;
            usage.written_bytes += number("io", "\nwrite_bytes:", 0)?;
            usage.memory_mib = usage.memory_mib.max(number("status", "RssAnon:", 0)? / 1_024.0);
        }
        Ok(usage)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// `count` free ports of the loopback address.
pub(crate) fn free_ports(count: usize) -> anyhow::Result<Vec<u16>> {
    // All ports stay open until enough are found, so that none is found twice.
    let listeners = (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
    listeners.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A process that is being started holds the open ports of the other test for a moment.
    static ALONE: std::sync::Mutex<()> = std::sync::Mutex::new(());

    #[test]
    fn ports_are_free_and_different() {
        let _alone = ALONE.lock();
        let ports = free_ports(6).expect("ports");
        let mut unique = ports.clone();
        unique.sort_unstable();
        unique.dedup();
        assert_eq!(unique.len(), 6);
        TcpListener::bind(("127.0.0.1", ports[0])).expect("a free port");
    }

    #[test]
    fn a_node_that_ended_is_told_with_its_log() {
        let _alone = ALONE.lock();
        let dir = tempfile::tempdir().expect("a directory");
        let mut command = Command::new("sh");
        command.args(["-c", "echo no disk; exit 3"]);
        let mut process = Process::start(command, &dir.path().join("log")).expect("a process");
        process.child.wait().expect("its end");
        let error = process.check().expect_err("it has ended").to_string();
        assert!(error.contains("no disk") && error.contains('3'), "{error}");
    }
}
