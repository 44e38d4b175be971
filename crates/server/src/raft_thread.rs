//! The one thread on which Raft and the connections to the peers run (ADR 0077).

use std::io;
use std::thread::JoinHandle;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// After so many tasks, the thread looks for sockets, timers, and tasks that other threads have woken. A large entry keeps a task busy
/// for up to a millisecond, and tokio's defaults are 61 and 31.
const LOOK_EVERY: u32 = 16;

/// The thread. Dropping this ends it soon.
#[derive(Debug)]
pub(crate) struct RaftThread {
    /// Starts tasks on it.
    pub(crate) handle: Handle,
    running: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl RaftThread {
    /// Starts the thread.
    pub(crate) fn start() -> io::Result<Self> {
        let (built, runtime) = std::sync::mpsc::sync_channel(1);
        let (running, stopped) = oneshot::channel();
        // A runtime must not be dropped in a task, so it never leaves its thread.
        let thread = std::thread::Builder::new().name("raft".into()).spawn(move || {
            let mut builder = Builder::new_current_thread();
            builder.thread_name("raft-blocking").event_interval(LOOK_EVERY).global_queue_interval(LOOK_EVERY);
            // The receiver waits for this, and the sender of `stopped` is only ever dropped.
            match builder.enable_all().build() {
                Ok(runtime) => drop((built.send(Ok(runtime.handle().clone())), runtime.block_on(stopped))),
                Err(error) => drop(built.send(Err(error))),
            }
        })?;
        let handle = runtime.recv().map_err(io::Error::other)??;
        Ok(Self { handle, running, thread })
    }

    /// Ends all its tasks, and waits for it. No thread may still be in RocksDB when the process ends.
    pub(crate) async fn stop(self) {
        drop(self.running);
        // This fails only while the main threads stop too. A panic of the thread has been printed.
        let _ = tokio::task::spawn_blocking(move || self.thread.join()).await;
    }
}
