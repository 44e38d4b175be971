//! `rail` in the background, in the directory of its server.

use std::fs::{File, read_to_string};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use ticketrail_poll::{DEADLINE, poll};

use crate::server::Server;

pub(crate) const RAIL: &str = env!("CARGO_BIN_EXE_rail");

/// It is killed when this is dropped.
pub(crate) struct Background {
    process: Child,
    stderr: tempfile::NamedTempFile,
}

impl Background {
    pub(crate) fn rail(server: &Server, args: &[&str]) -> Self {
        Self::start(server, server.command(RAIL).args(args))
    }

    pub(crate) fn start(server: &Server, command: &mut Command) -> Self {
        let stderr = tempfile::NamedTempFile::new().expect("a file");
        let file = File::options().append(true).open(stderr.path()).expect("opened");
        command.current_dir(server.dir.path()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(file);
        Self { process: command.spawn().expect("started"), stderr }
    }

    pub(crate) fn pid(&self) -> Pid {
        Pid::from_raw(self.process.id().cast_signed())
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill(self.pid(), signal).expect("a signal");
    }

    pub(crate) fn said(&self) -> String {
        read_to_string(self.stderr.path()).expect("read")
    }

    #[track_caller]
    pub(crate) fn until_it_says(&self, text: &str) {
        let said = poll(DEADLINE, || Ok(self.said().contains(text).then_some(())));
        assert!(said.is_ok(), "expected {text:?} in {:?}", self.said());
    }

    pub(crate) fn has_ended(&mut self) -> Option<ExitStatus> {
        self.process.try_wait().expect("a child")
    }

    #[track_caller]
    pub(crate) fn ends(&mut self, code: i32) {
        let status = poll(DEADLINE, || Ok(self.has_ended()));
        assert_eq!(status.ok().and_then(|status| status.code()), Some(code), "{}", self.said());
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub(crate) fn path(server: &Server, name: &str) -> PathBuf {
    server.dir.path().join(name)
}

/// Waits until a command has written whole lines to a file.
#[track_caller]
pub(crate) fn written(server: &Server, name: &str) -> String {
    let text = poll(DEADLINE, || Ok(read_to_string(path(server, name)).ok().filter(|text| text.ends_with('\n'))));
    text.expect(name).trim_end().to_owned()
}

/// Waits until a counter of a queue has reached `count`, and returns all of them.
#[track_caller]
pub(crate) fn counted(server: &Server, queue: &str, counter: &str, count: u64) -> Value {
    let stats = || server.rail(&["queue", "show", queue, "-o", "json"]).ends(0).json()["stats"].clone();
    let reached = poll(DEADLINE, || Ok(Some(stats()).filter(|stats| stats[counter].as_u64() >= Some(count))));
    let Ok(reached) = reached else { panic!("expected {count} {counter} in {}", stats()) };
    reached
}

/// The code and the text of the first failure of each dead letter.
pub(crate) fn causes(server: &Server, queue: &str) -> Vec<(String, String)> {
    let dead = server.rail(&["dlq", "show", queue, "-o", "json"]).ends(0).json();
    let text = |dead: &Value, key| dead["history"][0][key].as_str().expect("a failure").to_owned();
    let mut causes: Vec<_> =
        dead.as_array().expect("a list").iter().map(|it| (text(it, "code"), text(it, "text"))).collect();
    causes.sort();
    causes
}
