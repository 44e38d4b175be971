//! Where work runs: Raft, and blocking work such as reading, writing and flushing a disk.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;

use tokio::runtime::Handle;
use tracing::Instrument as _;

/// The runtime of the tasks that each entry passes: the proposer, Raft, and its connections to the peers. They wake each other a dozen
/// times for an entry, which costs next to nothing if they share a single thread (ADR 0077). By default it is the caller's runtime.
#[derive(Debug, Clone, Default)]
pub struct RaftRuntime(Option<Handle>);

impl RaftRuntime {
    /// The runtime behind `handle`. It must outlive the node.
    pub fn of(handle: Handle) -> Self {
        Self(Some(handle))
    }

    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> tokio::task::JoinHandle<T> {
        self.0.clone().unwrap_or_else(Handle::current).spawn(task.in_current_span())
    }

    /// Runs `task` there, so that the tasks which it starts run there too.
    pub(crate) async fn run<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> T {
        if self.0.is_some() { joined(self.spawn(task)).await } else { task.await }
    }
}

/// The result of a task that is never aborted. If it has panicked, the panic goes on here.
async fn joined<T>(task: tokio::task::JoinHandle<T>) -> T {
    match task.await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(done) => done,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // Its runtime is shutting down, so the caller is about to be dropped.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Where blocking work runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum BlockingWork {
    /// On separate threads of the runtime.
    #[default]
    Threads,
    /// On the caller's thread. This is for simulations, which must have one thread and use stores that never block.
    Inline,
}

impl BlockingWork {
    /// Runs `job` and waits until it has finished.
    pub(crate) async fn run<T: Send + 'static>(self, job: impl FnOnce() -> T + Send + 'static) -> T {
        match self {
            BlockingWork::Threads => joined(tokio::task::spawn_blocking(job)).await,
            BlockingWork::Inline => job(),
        }
    }
}

/// Runs jobs one after the other, on a thread of its own or on the caller's. Dropping it waits for the last job.
pub(crate) struct Worker<J>(Kind<J>);

enum Kind<J> {
    Thread { jobs: Option<SyncSender<J>>, thread: Option<JoinHandle<()>> },
    Inline(Box<dyn FnMut(J) + Send + Sync>),
}

/// The thread could not be started, or it has died.
#[derive(Debug, thiserror::Error)]
#[error("expected a thread named {name}, but {reason}")]
pub struct WorkerError {
    name: &'static str,
    reason: String,
}

impl<J: Send + 'static> Worker<J> {
    /// Jobs that may wait behind the current one. Callers wait for each job, so there is hardly ever one.
    const WAITING: usize = 4;

    pub(crate) fn new(
        work: BlockingWork,
        name: &'static str,
        mut serve: impl FnMut(J) + Send + Sync + 'static,
    ) -> Result<Self, WorkerError> {
        let kind = match work {
            BlockingWork::Inline => Kind::Inline(Box::new(serve)),
            BlockingWork::Threads => {
                let (jobs, queue) = sync_channel(Self::WAITING);
                let thread = std::thread::Builder::new()
                    .name(name.into())
                    .spawn(move || queue.into_iter().for_each(&mut serve))
                    .map_err(|e| WorkerError { name, reason: e.to_string() })?;
                Kind::Thread { jobs: Some(jobs), thread: Some(thread) }
            }
        };
        Ok(Self(kind))
    }

    /// Runs `job` after all earlier ones. If the thread has died, the job is dropped.
    pub(crate) fn submit(&mut self, job: J) {
        match &mut self.0 {
            Kind::Thread { jobs, .. } => {
                if let Some(jobs) = jobs {
                    // This fails only if the thread has panicked. The caller that waits for the job sees that it was
                    // dropped.
                    let _ = jobs.send(job);
                }
            }
            Kind::Inline(serve) => serve(job),
        }
    }
}

impl<J> Drop for Worker<J> {
    fn drop(&mut self) {
        if let Kind::Thread { jobs, thread } = &mut self.0 {
            drop(jobs.take());
            if let Some(thread) = thread.take() {
                // If the thread has panicked, the panic was printed, and the callers have seen that their jobs were
                // dropped.
                let _ = thread.join();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;

    #[test]
    fn a_worker_does_its_jobs_in_order_before_it_is_gone() {
        for work in [BlockingWork::Threads, BlockingWork::Inline] {
            let seen = Arc::new(Mutex::new(Vec::new()));
            let sink = seen.clone();
            let mut worker = Worker::new(work, "test", move |job: u32| sink.lock().push(job)).expect("a thread");
            for job in 0..100 {
                worker.submit(job);
            }
            drop(worker);
            assert_eq!(*seen.lock(), (0..100).collect::<Vec<_>>());
        }
    }
}
