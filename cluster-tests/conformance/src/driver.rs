//! A driver's process: commands go in, replies and events come out.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::str::FromStr;
use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use parking_lot::Mutex;
use serde_json::Value;

use crate::wait::until;

/// An SDK under test.
#[derive(Debug, Clone)]
pub(crate) struct Sdk {
    pub(crate) name: String,
    /// Its driver.
    pub(crate) program: PathBuf,
    pub(crate) args: Vec<String>,
}

impl FromStr for Sdk {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some((name, program)) if Path::new(program).is_file() => {
                Ok(Self { name: name.to_owned(), program: program.into(), args: Vec::new() })
            }
            Some((_, program)) => Err(format!("expected a driver, but there is no file {program}")),
            None => Err("expected NAME=DRIVER".to_owned()),
        }
    }
}

/// What a driver has printed.
#[derive(Debug, Default)]
struct Printed {
    /// The replies that no command has read yet. A line that is not JSON counts as a reply, and so fails the next command.
    replies: VecDeque<Value>,
    events: Vec<Value>,
    is_closed: bool,
}

/// A running driver. Dropping this kills it, and the processes that it has started.
pub(crate) struct Driver {
    child: Mutex<Child>,
    pid: Pid,
    stdin: Mutex<ChildStdin>,
    printed: Arc<Mutex<Printed>>,
}

impl Driver {
    /// Starts the driver of `sdk` with these `variables`, and appends its stderr to `log`.
    pub(crate) fn start(sdk: &Sdk, variables: &[(&str, PathBuf)], log: &Path) -> anyhow::Result<Self> {
        let mut command = Command::new(&sdk.program);
        command.args(&sdk.args).process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        command.stderr(File::options().create(true).append(true).open(log)?);
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("TICKETRAIL_")) {
            command.env_remove(name);
        }
        command.envs(variables.iter().cloned());
        let mut child = command.spawn().with_context(|| format!("start {}", sdk.program.display()))?;
        let (stdin, stdout) = child.stdin.take().zip(child.stdout.take()).context("expected pipes")?;
        let printed = Arc::<Mutex<Printed>>::default();
        let heard = Arc::clone(&printed);
        // It ends with the pipe, when the driver is killed.
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                match serde_json::from_str::<Value>(&line).unwrap_or(Value::String(line)) {
                    event if event.get("event").is_some() => heard.lock().events.push(event),
                    reply => heard.lock().replies.push_back(reply),
                }
            }
            heard.lock().is_closed = true;
        });
        let pid = Pid::from_raw(i32::try_from(child.id())?);
        Ok(Self { child: Mutex::new(child), pid, stdin: Mutex::new(stdin), printed })
    }

    pub(crate) fn pid(&self) -> Pid {
        self.pid
    }

    /// Sends a command, and does not wait for its reply.
    pub(crate) fn tell(&self, command: &Value) -> anyhow::Result<()> {
        self.stdin.lock().write_all(format!("{command}\n").as_bytes()).context("write to the driver")
    }

    /// Waits for the next reply.
    pub(crate) fn reply(&self) -> anyhow::Result<Value> {
        let next = until("a reply of the driver", || {
            let mut printed = self.printed.lock();
            let reply = printed.replies.pop_front();
            ensure!(reply.is_some() || printed.is_closed, "it is silent");
            Ok(reply)
        });
        next?.context("expected a reply, but the driver has exited")
    }

    /// Runs a command that must succeed, and returns its `ok`.
    pub(crate) fn ask(&self, command: Value) -> anyhow::Result<Value> {
        self.tell(&command)?;
        let reply = self.reply().with_context(|| command["do"].to_string())?;
        reply.get("ok").cloned().with_context(|| format!("expected {} to succeed, but got {reply}", command["do"]))
    }

    /// Runs a command that must fail, and returns the kind of its error and the reason.
    pub(crate) fn fails(&self, command: Value) -> anyhow::Result<[String; 2]> {
        self.tell(&command)?;
        let reply = self.reply()?;
        let Some(error) = reply.get("error") else { bail!("expected {} to fail, but got {reply}", command["do"]) };
        ensure!(error["text"].as_str().is_some_and(|text| !text.is_empty()), "expected a text, but got {error}");
        Ok(["kind", "reason"].map(|field| error[field].as_str().unwrap_or_default().to_owned()))
    }

    /// The events of this name so far.
    pub(crate) fn all(&self, name: &str) -> Vec<Value> {
        self.printed.lock().events.iter().filter(|event| event["event"] == name).cloned().collect()
    }

    /// The events of this name so far that are about the message `key`.
    pub(crate) fn events(&self, name: &str, key: &str) -> Vec<Value> {
        let printed = self.printed.lock();
        printed.events.iter().filter(|event| event["event"] == name && event["key"] == key).cloned().collect()
    }

    /// Waits for the first such event.
    pub(crate) fn event(&self, name: &str, key: &str) -> anyhow::Result<Value> {
        until(&format!("`{name}` of {key}"), || {
            let first = self.events(name, key).into_iter().next();
            first.with_context(|| format!("it has not come; the worker's errors: {:?}", self.all("failed")))
        })
    }

    /// Signals the driver, and whatever it has started.
    pub(crate) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        killpg(self.pid, signal).with_context(|| format!("send {signal} to the driver"))
    }

    /// Waits until it has exited, and all that it printed is read.
    pub(crate) fn exits(&self) -> anyhow::Result<()> {
        until("the driver to exit", || self.printed.lock().is_closed.then_some(()).context("it still runs"))
    }

    /// Stops its worker gracefully.
    pub(crate) fn stop(&self) -> anyhow::Result<()> {
        self.signal(Signal::SIGTERM)?;
        self.exits()
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // Nothing has waited for the process yet, so its id is still its own, even if it has exited.
        let _ = killpg(self.pid, Signal::SIGKILL);
        let _ = self.child.get_mut().wait();
    }
}
