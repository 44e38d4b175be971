//! The children of `rail`: its commands, and the orphans that they leave.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, ExitStatus};
use std::sync::Arc;

use nix::unistd::Pid;
use parking_lot::Mutex;
use rustix::process::{WaitOptions, wait};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::Group;
use super::guard::Guard;

/// Who waits for the exit status of which process. It is locked while a child is started, so that nothing is collected that the
/// standard library still waits for, or that is not listed yet.
pub(super) type Waiting = Mutex<BTreeMap<i32, oneshot::Sender<ExitStatus>>>;

/// Starts commands, and collects the exit status of every child of this process. So nothing else in it may wait for a child.
///
/// A zombie still counts as a member of its group, and process 1 of a container may never collect one. So on Linux, this
/// process adopts the orphans of its commands.
pub struct Children {
    waiting: Arc<Waiting>,
    guard: Arc<Guard>,
    collector: JoinHandle<()>,
}

impl Children {
    /// Begins to watch for children that end.
    pub fn new() -> io::Result<Self> {
        // If this fails, process 1 adopts them, as on other systems.
        #[cfg(target_os = "linux")]
        let _ = nix::sys::prctl::set_child_subreaper(true);
        let mut exits = signal(SignalKind::child())?;
        let waiting = Arc::new(Waiting::default());
        let guard = Arc::new(Guard::start(Arc::clone(&waiting)));
        let collected = Arc::clone(&waiting);
        let collector = tokio::spawn(async move {
            while exits.recv().await.is_some() {
                collect(&collected);
            }
        });
        Ok(Self { waiting, guard, collector })
    }

    /// Starts a command in a process group of its own, which a terminal's Ctrl-C does not reach. The child is returned for its
    /// pipes alone.
    pub fn spawn(&self, command: &mut Command) -> io::Result<(Group, Child)> {
        let (child, exit) = self.start(command)?;
        let id = Pid::from_raw(child.id().cast_signed());
        Ok((Group { id, exit, guard: Arc::clone(&self.guard), is_gone: false }, child))
    }

    /// The same for a process that needs no supervision. Returns the channel for its exit status.
    pub(super) fn start(&self, command: &mut Command) -> io::Result<(Child, oneshot::Receiver<ExitStatus>)> {
        let mut waiting = self.waiting.lock();
        let child = command.process_group(0).spawn()?;
        let (exited, exit) = oneshot::channel();
        waiting.insert(child.id().cast_signed(), exited);
        Ok((child, exit))
    }
}

impl Drop for Children {
    fn drop(&mut self) {
        self.collector.abort();
    }
}

fn collect(waiting: &Waiting) {
    let mut waiting = waiting.lock();
    // nix would lose the status of a child that a real-time signal has ended.
    while let Ok(Some((child, status))) = wait(WaitOptions::NOHANG) {
        if let Some(exited) = waiting.remove(&child.as_raw_nonzero().get()) {
            // The group may have been dropped.
            let _ = exited.send(ExitStatus::from_raw(status.as_raw()));
        }
    }
}
