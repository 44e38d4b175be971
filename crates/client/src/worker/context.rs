//! What a worker and a running handler tell each other.

use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use super::TaskError;
use crate::saga::SagaTimes;
use crate::settle::HandlerReport;
use crate::{Delivery, retry};

/// The maximum size of a progress, in bytes.
const PROGRESS: usize = 1 << 10;
/// The maximum size of a stack trace, in bytes.
const STACK_TRACE: usize = 4 << 10;
/// The longest hold that a handler can ask for. The server takes no more.
const DELAY_MAX: Duration = Duration::from_secs(366 * 24 * 3_600);

/// The link between a handler of [`Worker::run_with_context`](crate::Worker::run_with_context) and its worker.
#[derive(Debug, Clone)]
pub struct TaskContext(watch::Sender<State>);

#[derive(Debug)]
struct State {
    must_stop: bool,
    is_counted: bool,
    /// Whether the extensions of the lease say `overdue`.
    is_overdue: bool,
    /// Whether the saga has withdrawn the step. The handler's time is over at `lease_ends`, but the lease goes on.
    is_withdrawn: bool,
    /// The futures of [`TaskContext::run_to_end`] that have not ended.
    unfinished: usize,
    /// Whether the worker is done with the message, or the runtime has dropped such a future.
    is_over: bool,
    lease_ends: Instant,
    delay: Duration,
    /// The failure that vouches for all attempts.
    no_effect: Option<TaskError>,
    replayed: bool,
    #[cfg_attr(not(feature = "postgres"), expect(dead_code, reason = "only processed markers need it"))]
    first_enqueued_at: SystemTime,
    #[cfg_attr(not(feature = "postgres"), expect(dead_code, reason = "only processed markers need it"))]
    outbox_row: Option<String>,
    saga_times: SagaTimes,
    is_check: bool,
    /// The progress of earlier attempts.
    earlier_progress: Bytes,
    /// What this attempt has reported.
    report: HandlerReport,
}

/// Counts as unfinished work.
struct Unfinished {
    context: TaskContext,
    has_ended: bool,
}

impl Unfinished {
    fn end(mut self) {
        self.has_ended = true;
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        let has_ended = self.has_ended || std::thread::panicking();
        self.context.0.send_modify(|state| if has_ended { state.unfinished -= 1 } else { state.is_over = true });
    }
}

impl TaskContext {
    /// Waits until the handler is asked to stop: its time is over, or the drain time is, or its lease is lost and the worker
    /// [stops for that](crate::Worker::stop_when_lost). The handler then has its [grace period](crate::Worker::grace) to
    /// clean up. Whatever it returns, its message is settled as if it had been dropped, and an inbox records no result.
    pub async fn stop_requested(&self) {
        // This cannot fail: `self` has the sender.
        let _ = self.0.subscribe().wait_for(|state| state.must_stop).await;
    }

    /// Awaits work that would go on if its future were dropped, such as a blocking task or a request to a slow service.
    ///
    /// If a `max_leased` counts the lease, `work` gets a task of its own, and outlives a handler that is dropped. The message is
    /// not settled before it has ended, so the limit holds. It is dropped only once the lease is lost. For other leases, this is
    /// `work.await`.
    ///
    /// ```no_run
    /// # use ticketrail_client::{Task, TaskContext, TaskError};
    /// # fn print(_: Task) {}
    /// async fn handle(task: Task, context: TaskContext) -> Result<(), TaskError> {
    ///     let printing = tokio::task::spawn_blocking(|| print(task));
    ///     context.run_to_end(printing).await.map_err(|error| TaskError::retry("PRINTER", error))
    /// }
    /// ```
    pub async fn run_to_end<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> T {
        if !self.0.borrow().is_counted {
            return work.await;
        }
        self.0.send_modify(|state| state.unfinished += 1);
        let (unfinished, mut states) = (Unfinished { context: self.clone(), has_ended: false }, self.0.subscribe());
        let working = tokio::spawn(async move {
            tokio::select! {
                done = work => {
                    unfinished.end();
                    Some(done)
                }
                _ = states.wait_for(|state| state.is_over) => None,
            }
        });
        match working.await {
            Ok(Some(done)) => done,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The handler is being dropped too.
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }

    /// When the lease ends if it is not extended any more. Once it is lost, this is in the past. It no longer advances once a
    /// saga has withdrawn the step.
    pub fn lease_ends(&self) -> Instant {
        self.0.borrow().lease_ends
    }

    /// Says how long the partner has asked to be left alone, at most 366 days. If the handler then returns
    /// [`TaskError::Unavailable`](crate::TaskError::Unavailable), its message is held for at least this long. So is its key, for
    /// all workers. If it has no key, this worker starts no other handler in that time, or for 60 s if it is longer.
    pub fn retry_after(&self, delay: Duration) {
        self.0.send_modify(|state| state.delay = delay.min(DELAY_MAX));
    }

    /// A permanent failure that vouches for all attempts of a saga's step: see
    /// [`Delivery::no_effect`](crate::Delivery::no_effect). Return it from the handler unchanged.
    pub fn no_effect(&self, code: impl Into<String>, text: impl ToString) -> TaskError {
        let error = TaskError::permanent(code, text);
        self.0.send_modify(|state| state.no_effect = Some(error.clone()));
        error
    }

    /// Whether the task is a replayed event: see [`Delivery::replayed`](crate::Delivery::replayed).
    pub fn is_replayed(&self) -> bool {
        self.0.borrow().replayed
    }

    /// Reports how far the work has come, as JSON of at most 1 KiB. The worker sends the latest value within about a second, and with
    /// a failure or a release. Later attempts get it from [`TaskContext::earlier_progress`], and `rail msg get` shows it.
    ///
    /// # Errors
    /// A retry with the code `PROGRESS` if the value cannot be written as JSON, or is too large.
    pub fn report_progress<T: Serialize + ?Sized>(&self, progress: &T) -> Result<(), TaskError> {
        let wrong = |but| {
            TaskError::retry("PROGRESS", format!("expected a progress of at most {PROGRESS} bytes of JSON, but {but}"))
        };
        let json = crate::json::to_vec(progress).map_err(|error| wrong(error.to_string()))?;
        if json.len() > PROGRESS {
            return Err(wrong(format!("it has {}", json.len())));
        }
        self.0.send_modify(|state| state.report.progress = json.into());
        Ok(())
    }

    /// The last progress that an earlier attempt has reported. What it reported just before a crash may be missing. A handler in
    /// the inbox's transaction has none, since its earlier work was rolled back.
    ///
    /// # Errors
    /// A retry with the code `DECODE` if it is no `T`.
    pub fn earlier_progress<T: DeserializeOwned>(&self) -> Result<Option<T>, TaskError> {
        let json = Some(self.0.borrow().earlier_progress.clone()).filter(|json| !json.is_empty());
        let wrong = |error| TaskError::retry("DECODE", format!("expected the earlier progress as JSON, but {error}"));
        json.map(|json| serde_json::from_slice(&json).map_err(wrong)).transpose()
    }

    /// Sets the stack trace that goes with the handler's failure, such as the backtrace of an `anyhow::Error`. It is cut to 4 KiB.
    pub fn set_stack_trace(&self, stack_trace: impl ToString) {
        let mut text = stack_trace.to_string();
        text.truncate(text.floor_char_boundary(STACK_TRACE));
        self.0.send_modify(|state| state.report.stack_trace = text);
    }

    /// For a handler in the inbox's transaction: what its earlier attempts did was rolled back.
    #[cfg(feature = "postgres")]
    pub(crate) fn drop_earlier_progress(&self) {
        self.0.send_modify(|state| state.earlier_progress.clear());
    }

    pub(super) fn report(&self) -> HandlerReport {
        self.0.borrow().report.clone()
    }

    /// Waits until the handler has reported another progress than `sent`.
    pub(super) async fn progress_differs_from(&self, sent: &Bytes) {
        // This cannot fail: `self` has the sender.
        let _ = self.0.subscribe().wait_for(|state| state.report.progress != *sent).await;
    }

    #[cfg(feature = "postgres")]
    pub(crate) fn first_enqueued_at(&self) -> SystemTime {
        self.0.borrow().first_enqueued_at
    }

    #[cfg(feature = "postgres")]
    pub(crate) fn outbox_row(&self) -> Option<String> {
        self.0.borrow().outbox_row.clone()
    }

    pub(crate) fn saga_times(&self) -> SagaTimes {
        self.0.borrow().saga_times
    }

    pub(crate) fn is_check(&self) -> bool {
        self.0.borrow().is_check
    }

    /// Whether this is the failure that [`TaskContext::no_effect`] has made.
    pub(super) fn vouches_for(&self, error: &TaskError) -> bool {
        self.0.borrow().no_effect.as_ref() == Some(error)
    }

    pub(super) fn new(delivery: &Delivery) -> Self {
        Self(watch::Sender::new(State {
            must_stop: false,
            is_counted: delivery.is_counted,
            is_overdue: false,
            is_withdrawn: false,
            unfinished: 0,
            is_over: false,
            lease_ends: delivery.lease_ends(),
            delay: Duration::ZERO,
            no_effect: None,
            replayed: delivery.replayed,
            first_enqueued_at: delivery.first_enqueued_at(),
            outbox_row: delivery.outbox_row.clone(),
            saga_times: delivery.saga_times,
            is_check: delivery.is_check,
            earlier_progress: delivery.progress.clone(),
            report: HandlerReport::default(),
        }))
    }

    /// Says that the work was told to stop from outside, as a child process is by a signal. The message is then released, whatever the
    /// handler returns.
    pub fn request_stop(&self) {
        self.0.send_modify(|state| state.must_stop = true);
    }

    pub(super) fn is_stop_requested(&self) -> bool {
        self.0.borrow().must_stop
    }

    /// Drops what a handler has returned after a request to stop, because it may have left its work unfinished.
    pub(crate) fn unless_stopped<T>(&self, returned: T) -> Result<T, TaskError> {
        if self.is_stop_requested() {
            Err(TaskError::retry("STOPPED", "the handler was told to stop"))
        } else {
            Ok(returned)
        }
    }

    /// Marks the work as overdue, if its lease is counted.
    pub(super) fn set_overdue(&self) {
        self.0.send_modify(|state| state.is_overdue = state.is_counted);
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.0.borrow().is_overdue
    }

    pub(super) async fn until_overdue(&self) {
        // This cannot fail: `self` has the sender.
        let _ = self.0.subscribe().wait_for(|state| state.is_overdue).await;
    }

    pub(super) fn withdraw(&self) {
        self.0.send_modify(|state| state.is_withdrawn = true);
    }

    /// Whether the saga has gone on without this step.
    pub(super) fn is_abandoned(&self) -> bool {
        let state = self.0.borrow();
        state.is_withdrawn && state.lease_ends <= retry::now()
    }

    pub(super) async fn until_abandoned(&self) {
        // This cannot fail: `self` has the sender.
        let _ = self.0.subscribe().wait_for(|state| state.is_withdrawn).await;
        tokio::time::sleep(self.lease_ends().saturating_duration_since(retry::now())).await;
    }

    /// Whether a future of [`TaskContext::run_to_end`] still runs.
    pub(super) fn has_work(&self) -> bool {
        self.0.borrow().unfinished > 0
    }

    /// Waits until none does. Returns false if the runtime has shut down first: what the future has begun may go on.
    pub(super) async fn work_ended(&self) -> bool {
        // This cannot fail: `self` has the sender.
        let _ = self.0.subscribe().wait_for(|state| state.unfinished == 0 || state.is_over).await;
        !self.has_work()
    }

    /// Drops those that do.
    pub(super) fn drop_work(&self) {
        self.0.send_modify(|state| state.is_over = true);
    }

    pub(super) fn set_lease_ends(&self, ends: Instant) {
        self.0.send_modify(|state| state.lease_ends = ends);
    }

    /// What the handler has given to [`TaskContext::retry_after`]; zero: nothing.
    pub(super) fn delay(&self) -> Duration {
        self.0.borrow().delay
    }
}
