//! A handler, which runs in the user's runtime, as the worker's thread sees it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

use super::phase::Phase;
use super::thread::Owned;
use super::{Output, Task, TaskContext, TaskError, caught};
use crate::hook::Hooks;
use crate::retry;

/// What a handler has returned. `None`: it did not begin, or it was dropped.
pub(super) type Handled = Option<Result<Output, TaskError>>;

/// Starts a handler.
pub(super) type Start = Box<dyn Fn(Task, TaskContext) -> Running + Send + Sync>;

/// Returns a function that starts `handler` in the current runtime, from any thread.
pub(super) fn in_this_runtime<H, F, O>(handler: H, hooks: Hooks, phases: watch::Receiver<Phase>) -> Start
where
    H: Fn(Task, TaskContext) -> F + Send + Sync + 'static,
    F: Future<Output = Result<O, TaskError>> + Send + 'static,
    O: Into<Output> + Send + 'static,
{
    let (runtime, shared) = (Handle::current(), Arc::new((handler, hooks, phases)));
    Box::new(move |task, context| {
        let (shared, (begins, began)) = (Arc::clone(&shared), oneshot::channel());
        let claim = Arc::new(AtomicBool::new(false));
        let is_claimed = Arc::clone(&claim);
        let handling = async move {
            let (handler, hooks, phases) = &*shared;
            // Another handler may have blocked the runtime until after the stop.
            if is_claimed.swap(true, Ordering::SeqCst) || *phases.borrow() > Phase::Working {
                return None;
            }
            let _ = begins.send(retry::now());
            let is_check = context.is_check();
            let handle = |task| caught(|task| handler(task, context), task);
            // A hook that drops an error would turn a refusal into proof.
            if is_check {
                return Some(handle(task).await);
            }
            // A hook may panic, too.
            Some(caught(|task| hooks.handle(task, handle), task).await)
        };
        Running { task: Some(Owned(runtime.spawn(handling))), began: Some(began), claim }
    })
}

/// A handler that was started. Dropping this drops the handler, once it yields.
pub(super) struct Running {
    /// `None`: it has ended.
    task: Option<Owned<Handled>>,
    began: Option<oneshot::Receiver<Instant>>,
    /// Set once: by the handler when it begins, or by the worker when it withdraws the handler.
    claim: Arc<AtomicBool>,
}

impl Running {
    /// Waits until the handler has returned, or has been dropped. Its result comes only once.
    pub(super) async fn ended(&mut self) -> Handled {
        let handled = self.task.as_mut()?.await;
        self.task = None;
        handled.ok().flatten()
    }

    pub(super) fn has_ended(&self) -> bool {
        self.task.is_none()
    }

    /// Drops the handler, once it yields.
    pub(super) fn abort(&self) {
        self.task.iter().for_each(|task| task.0.abort());
    }

    /// Ends if the runtime has not begun the handler after `limit`. Then it never begins.
    pub(super) fn withdrawn_after(&self, limit: Duration) -> impl Future<Output = ()> + use<> {
        let claim = Arc::clone(&self.claim);
        async move {
            tokio::time::sleep(limit).await;
            if claim.swap(true, Ordering::SeqCst) {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Ends when the handler has run for `timeout`. The time in which it waits for its runtime to begin does not count.
    pub(super) fn overdue(&mut self, timeout: Option<Duration>) -> impl Future<Output = Duration> + use<> {
        let began = self.began.take();
        async move {
            if let Some((timeout, began)) = timeout.zip(began)
                && let Ok(began) = began.await
            {
                tokio::time::sleep(timeout.saturating_sub(retry::now().saturating_duration_since(began))).await;
                return timeout;
            }
            std::future::pending().await
        }
    }
}
