//! Workers: they call a handler for each message, a limited number at a time.
//!
//! Handlers run in the user's runtime. All else runs on the worker's own [`thread`]: [`dispatch`] makes a [`job`] of each
//! delivery from the [`receiver`], and the job keeps the [`lease`], starts the [`handler`], and settles through a [`batcher`].

mod batcher;
mod context;
mod dispatch;
mod failure;
mod handler;
mod health;
mod job;
mod lease;
mod phase;
mod prefetch;
mod receiver;
mod seat;
mod slots;
mod thread;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use ticketrail_proto::v1;
use tokio::sync::watch;

pub use self::context::TaskContext;
use self::dispatch::Dispatch;
pub use self::health::WorkerState;
use self::health::{Health, Listener};
use self::job::{Ended, Options};
use self::phase::{Phase, advance, reached};
pub(crate) use self::slots::Connections;
use crate::message::Message;
use crate::outage::Report;
use crate::saga::SagaDelivery;
use crate::{Client, Commit, Error, Queue, wire};

/// How long running handlers may go on by default after the worker is asked to stop.
const DRAIN: Duration = Duration::from_secs(20);
/// The maximum size of an output, in bytes.
pub(crate) const OUTPUT: usize = 64 << 10;

/// What a handler gets beside the decoded body: the message and its counters.
#[derive(Debug, Clone, PartialEq)]
pub struct Task {
    /// The message.
    pub message: Message,
    /// How often the message was leased, this lease included. It grows with each lease: pass it to your own database as
    /// a fencing token.
    pub receive_count: u32,
    /// Failures counted in the current failure window.
    pub failures: u32,
    /// The step of a saga that the message belongs to. `None`: it belongs to no saga.
    pub saga: Option<SagaDelivery>,
}

/// Why a handler did not do the work. Code at most 256 bytes, text 512; the worker cuts off the rest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TaskError {
    /// The work failed, and another attempt may succeed. One failure is counted. The message waits for its backoff or,
    /// if its attempts are used up, is dead-lettered.
    #[error("expected success, but {code}: {text}; this counts as a failed attempt")]
    Retry {
        /// A short error code, to group failures by.
        code: String,
        /// An error text for people.
        text: String,
        /// How long until the next attempt. `None`: the queue's backoff.
        delay: Option<Duration>,
    },
    /// The work failed, and no attempt can succeed: the message is dead-lettered at once.
    #[error("expected success, but {code}: {text}; the failure is permanent")]
    Permanent {
        /// A short error code, to group failures by.
        code: String,
        /// An error text for people.
        text: String,
    },
    /// A dependency of the queue did not answer, or is out of order. No failure is counted, the message is held for up to a
    /// minute, and the breaker of the dependency hears of it. If the message has a key, that is held too, for as long as
    /// [`TaskContext::retry_after`] says. It then gets one message at a time until one succeeds.
    #[error("a dependency is unavailable: {text}")]
    Unavailable {
        /// The name of the dependency, if the queue names several. Empty: all dependencies of the queue.
        dependency: String,
        /// An error text for people.
        text: String,
        /// How long the handler's slot rests, at most 60 s. `None`: 1 s, and not at all if the queue names a dependency
        /// or the message has a key, because the server then holds back the right messages.
        pause: Option<Duration>,
    },
}

impl TaskError {
    /// The work failed, and another attempt may succeed, after the queue's backoff.
    pub fn retry(code: impl Into<String>, text: impl ToString) -> Self {
        TaskError::Retry { code: code.into(), text: text.to_string(), delay: None }
    }

    /// The work failed, and no attempt can succeed.
    pub fn permanent(code: impl Into<String>, text: impl ToString) -> Self {
        TaskError::Permanent { code: code.into(), text: text.to_string() }
    }

    /// A dependency is unavailable.
    pub fn unavailable(text: impl ToString) -> Self {
        TaskError::Unavailable { dependency: String::new(), text: text.to_string(), pause: None }
    }
}

/// The result of a handler: empty, or at most 64 KiB, kept for a while if the queue retains outcomes. If the message belongs
/// to a saga, it is the output of the step. A larger output is a failure with the code `OUTPUT`. The work is done, so the
/// handler does not run again: the message is dead-lettered, and the step of a saga waits for an operator or for its deadline.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Output {
    pub(crate) bytes: Bytes,
    /// What is to happen together with the ack. The error says why it cannot be sent.
    pub(crate) commit: Option<Result<v1::CommitRequest, String>>,
}

// A commit has no floating-point field, so every output equals itself.
impl Eq for Output {}

impl Output {
    /// `output` as JSON.
    ///
    /// # Errors
    /// [`TaskError::unsendable_output`] if it cannot be written as JSON.
    pub fn json<T: Serialize + ?Sized>(output: &T) -> Result<Self, TaskError> {
        let json = crate::json::to_vec(output);
        json.map(Self::from)
            .map_err(|error| TaskError::unsendable_output(format!("expected an output to write as JSON, but {error}")))
    }

    /// Makes these changes in one atomic step with the ack. If one of them is refused, nothing happens: a failure is
    /// counted, with the refusal's reason as its code, and the message is tried again. A commit that is invalid or too large can
    /// never succeed, so it fails with the code `COMMIT`, and the handler does not run again.
    ///
    /// ```no_run
    /// # use ticketrail_client::{Client, Output, Task, TaskError, stop_signal};
    /// # async fn example(client: Client) -> Result<(), ticketrail_client::Error> {
    /// let orders = client.queue("orders");
    /// let handler = move |task: Task| {
    ///     let next = client.commit().enqueue("payment", task.message.body);
    ///     async move { Ok::<_, TaskError>(Output::from("cooked").with(next)) }
    /// };
    /// orders.worker().run(handler, stop_signal()).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn with(mut self, commit: Commit) -> Self {
        self.commit = Some(commit.into_parts().map_err(|error| error.to_string()));
        self
    }
}

impl From<()> for Output {
    fn from((): ()) -> Self {
        Self::default()
    }
}

impl From<Bytes> for Output {
    fn from(bytes: Bytes) -> Self {
        Self { bytes, commit: None }
    }
}

impl From<Vec<u8>> for Output {
    fn from(bytes: Vec<u8>) -> Self {
        Bytes::from(bytes).into()
    }
}

impl From<String> for Output {
    fn from(text: String) -> Self {
        Bytes::from(text).into()
    }
}

impl From<&'static str> for Output {
    fn from(text: &'static str) -> Self {
        Bytes::from_static(text.as_bytes()).into()
    }
}

/// How many deliveries a worker had, by how they ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Worked {
    /// Acked.
    pub acked: u64,
    /// Failed, to be tried again. This includes panics.
    pub retried: u64,
    /// Failed for good: dead letters now, or dropped, as the queue says. This includes bodies that could not be decoded, and
    /// messages whose attempts are used up.
    pub rejected: u64,
    /// Given back: not done, and no failure counted. This includes those whose dependency was unavailable.
    pub released: u64,
    /// Settled in vain: the lease had ended, or no answer came. The message may be delivered again. This includes those
    /// whose work [still ran](Worker::timeout) when the worker ended.
    pub lost: u64,
}

impl Worked {
    fn count(&mut self, ended: Ended) {
        match ended {
            Ended::Acked => self.acked += 1,
            Ended::Retried => self.retried += 1,
            Ended::Rejected => self.rejected += 1,
            Ended::Released => self.released += 1,
            Ended::Lost => self.lost += 1,
        }
    }
}

/// Calls a handler for each message of a queue, a limited number at a time.
///
/// - If the handler returns `Ok`, the message is acked. For errors, see [`TaskError`]. A panic counts as a failure that
///   is worth another attempt. (With `panic = "abort"`, the whole program ends instead.)
/// - The worker extends a lease when a third of it is over, both while the handler runs and while the message waits for
///   a slot.
/// - Handlers run in the runtime that runs the worker. Receives, extensions and settlements have a thread and connections of
///   their own, so a handler that blocks loses no lease. (Not with [your own channel](crate::ClientBuilder::channel), which
///   the worker cannot open a second time.)
/// - If the runtime does not begin a handler within 5 s, the worker releases the messages that wait, and receives no more until the
///   runtime runs again.
/// - A receive whose answer is lost is repeated under its request id, and gets the same messages. No failure is counted.
/// - If a lease is lost all the same, another worker may get the message. The first handler goes on, unless you set
///   [`Worker::stop_when_lost`], but its result changes nothing. So make handlers idempotent by the message's id, or fence
///   them with [`Task::receive_count`].
/// - If the queue has limits, such as those of a dependency, they count leases. So a handler is always dropped when its lease
///   is lost, and no messages wait here for a slot. Set a [`Worker::timeout`] too: a handler that waits for ever for a partner
///   that hangs keeps its lease.
/// - The handler's return value goes with the ack: nothing, or an [`Output`] for queues that retain outcomes.
/// - When the worker is asked to stop, it starts no more handlers and releases the waiting messages. Running handlers
///   have the drain time to finish; then they are dropped, and their messages released. If you drop the future of
///   [`Worker::run`] instead, the leases run out.
///
/// ```no_run
/// use ticketrail_client::{Client, Task, TaskError, stop_signal};
///
/// #[derive(serde::Deserialize)]
/// struct Order {
///     table: u32,
/// }
///
/// async fn cook(order: Order, task: Task) -> Result<(), TaskError> {
///     if order.table == 0 {
///         return Err(TaskError::permanent("NO_TABLE", "expected a table from 1 on"));
///     }
///     println!("{} for table {}", task.message.id, order.table);
///     Ok(())
/// }
///
/// # async fn example() -> Result<(), ticketrail_client::Error> {
/// let client = Client::builder().addresses(["rail-0:50000", "rail-1:50000"]).connect()?;
/// let worked = client.queue("orders").worker().concurrency(16).run_json(cook, stop_signal()).await?;
/// println!("{} done", worked.acked);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "nothing is received before it runs"]
pub struct Worker {
    queue: Queue,
    also: Vec<String>,
    pub(crate) answers_checks: bool,
    concurrency: usize,
    pub(crate) max_overdue: usize,
    connections: Option<Connections>,
    prefetch: Option<usize>,
    lease: Option<Duration>,
    stop_when_lost: bool,
    pub(crate) timeout: Option<Duration>,
    name: Option<String>,
    drain: Duration,
    grace: Duration,
    outlasts_hangs: bool,
    report: Report,
    recovery: Report,
    warnings: Report,
    listener: Option<Listener>,
}

impl Worker {
    /// Returns a builder for a worker on `queue`.
    pub fn builder(queue: &Queue) -> Self {
        Self {
            queue: queue.clone(),
            also: Vec::new(),
            answers_checks: false,
            concurrency: 8,
            max_overdue: 0,
            connections: None,
            prefetch: None,
            lease: None,
            stop_when_lost: false,
            timeout: None,
            name: None,
            drain: DRAIN,
            grace: Duration::ZERO,
            outlasts_hangs: false,
            report: Report::default(),
            recovery: Report::new(|text| tracing::info!("{text}")),
            warnings: Report::new(|_| {}),
            listener: None,
        }
    }

    /// Works on another queue of the namespace too. The undos and later steps of sagas come first, and then the messages of earlier
    /// queues. At most 15 more queues.
    pub fn also(mut self, queue: impl Into<String>) -> Self {
        self.also.push(queue.into());
        self
    }

    /// The maximum number of handlers at one time, 1 to 5,000. Default 8.
    pub fn concurrency(mut self, handlers: usize) -> Self {
        self.concurrency = handlers.clamp(1, 5_000);
        self
    }

    /// How many handlers that still run after their [timeout](Worker::timeout) do not count towards the concurrency, 0 to 5,000.
    /// Default 0. Their leases are unaffected. A handler that blocks still takes a thread of the runtime, unless it uses
    /// `tokio::task::block_in_place`.
    ///
    /// In a participant, this makes [`Worker::timeout`] default to three times the participant's. Handlers in a transaction get
    /// such room only as far as the pool has connections beyond the concurrency.
    pub fn max_overdue(mut self, handlers: usize) -> Self {
        self.max_overdue = handlers.min(5_000);
        self
    }

    /// Says that each handler needs one of these connections, which other workers may use too.
    pub(crate) fn needing(mut self, connections: Connections) -> Self {
        let handlers = self.concurrency.min(connections.count);
        self.max_overdue = self.max_overdue.min(connections.count - handlers);
        self.connections = Some(connections);
        self.concurrency(handlers)
    }

    /// The maximum number of messages at one time, including those of running handlers. At least as many as handlers,
    /// and at most twice as many. Default: twice as many, and for a participant as many.
    /// A queue with limits gives no more messages than there are handlers.
    pub fn prefetch(mut self, messages: usize) -> Self {
        self.prefetch = Some(messages);
        self
    }

    /// The lease, 1 s to 12 h. The worker extends it as needed. Default: the queue's.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.lease = Some(lease);
        self
    }

    /// Drops a handler when its lease is lost, because another worker may have the message by then. What the handler had
    /// begun may be half done.
    pub fn stop_when_lost(mut self) -> Self {
        self.stop_when_lost = true;
        self
    }

    /// The longest time for a handler. A handler that takes longer is dropped. If its queue names a dependency, the message
    /// counts as [`TaskError::Unavailable`], because a partner that hangs is down; else as a failure with the code `TIMEOUT`.
    /// Default: no limit.
    ///
    /// A handler that blocks its thread cannot be dropped. Its message is settled a second later all the same, and it keeps its
    /// slot until it yields. If all slots stay blocked for five timeouts, and at least 5 s, the worker ends with an error.
    ///
    /// If a `max_leased` of the queue, the key or a dependency counts the lease, it is kept until such a handler yields, and until
    /// the work of [`TaskContext::run_to_end`] has ended. That also holds after the worker has ended, while the process lives.
    /// A runtime that is dropped waits for a handler that blocks, and then for the settlement of its message.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// For work that a restart would not end, such as a request to a slow service in [`TaskContext::run_to_end`]. Overdue work
    /// keeps a counted lease, but no longer counts towards the concurrency, and the worker never ends because of it.
    ///
    /// When it is asked to stop, overdue work has the drain time too. Then
    /// all work is dropped and its messages are settled, even if a `max_leased` counts their leases.
    pub fn outlast_hangs(mut self) -> Self {
        self.outlasts_hangs = true;
        self
    }

    /// The name of the worker, for the history; at most 256 bytes. Default: the name of this machine and the process id.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// How long running handlers may go on after the worker is asked to stop. Default 20 s.
    pub fn drain(mut self, drain: Duration) -> Self {
        self.drain = drain;
        self
    }

    /// How long a handler may go on after it is [asked to stop](TaskContext::stop_requested); then it is dropped. Its lease is
    /// extended meanwhile, and its message is not settled before it has ended, unless it [blocks](Worker::timeout). Default: it
    /// is dropped at once.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }

    /// As [`ConsumerBuilder::report`](crate::ConsumerBuilder::report). It is called on the worker's thread, and must not block.
    pub fn report(mut self, report: impl Fn(&str) + Send + Sync + 'static) -> Self {
        self.report = Report::new(report);
        self
    }

    /// Calls `say`, instead of logging with `tracing`, when a [reported](Worker::report) outage is over. It must not block.
    pub fn on_recovery(mut self, say: impl Fn(&str) + Send + Sync + 'static) -> Self {
        self.recovery = Report::new(say);
        self
    }

    /// For programs without a `tracing` subscriber: calls `warn` when a message cannot be settled, or when overdue work keeps
    /// its lease. It must not block.
    pub fn on_warning(mut self, warn: impl Fn(&str) + Send + Sync + 'static) -> Self {
        self.warnings = Report::new(warn);
        self
    }

    /// Calls `listener` with the worker's state at its start, and with each change. It must not block.
    pub fn on_state(mut self, listener: impl Fn(WorkerState) + Send + Sync + 'static) -> Self {
        self.listener = Some(Listener(Arc::new(listener)));
        self
    }

    /// Works on JSON bodies until `shutdown` ends. A body that cannot be decoded as `T` is rejected with the code `DECODE`.
    ///
    /// # Errors
    /// As for [`Worker::run`].
    pub async fn run_json<T, H, F, O>(self, handler: H, shutdown: impl Future<Output = ()>) -> Result<Worked, Error>
    where
        T: DeserializeOwned + Send + 'static,
        H: Fn(T, Task) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, TaskError>> + Send + 'static,
        O: Into<Output> + Send + 'static,
    {
        let handler = Arc::new(handler);
        let decoding = move |task: Task| {
            let handler = Arc::clone(&handler);
            async move {
                let body = serde_json::from_slice(&task.message.body)
                    .map_err(|error| TaskError::permanent("DECODE", format!("expected a JSON body, but {error}")))?;
                handler(body, task).await
            }
        };
        self.run(decoding, shutdown).await
    }

    /// Works until `shutdown` ends, for example [`stop_signal`]; then stops gracefully. Returns how many messages ended
    /// in which way.
    ///
    /// # Errors
    /// If the server refuses permanently to deliver, or [all handlers hang](Worker::timeout). The worker has then stopped gracefully too.
    pub async fn run<H, F, O>(self, handler: H, shutdown: impl Future<Output = ()>) -> Result<Worked, Error>
    where
        H: Fn(Task) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, TaskError>> + Send + 'static,
        O: Into<Output> + Send + 'static,
    {
        self.run_unchecked(move |task, _| handler(task), shutdown, std::future::pending()).await
    }

    /// As [`Worker::run`], for handlers whose work does not end when they are dropped, such as a child process. They get a
    /// [`TaskContext`], and the time of [`Worker::grace`] to end their work. `end_drain` is awaited once `shutdown` has ended,
    /// and cuts the drain time short.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use ticketrail_client::{Client, Task, TaskContext, TaskError, stop_signal};
    /// # async fn render(_: &Task) {}
    /// # async fn cancel_render(_: &Task) {}
    /// # async fn example(client: Client) -> Result<(), ticketrail_client::Error> {
    /// let handler = |task: Task, context: TaskContext| async move {
    ///     tokio::select! {
    ///         () = render(&task) => Ok(()),
    ///         () = context.stop_requested() => {
    ///             cancel_render(&task).await;
    ///             Err(TaskError::retry("STOPPED", "the render was cancelled"))
    ///         }
    ///     }
    /// };
    /// let worker = client.queue("films").worker().grace(Duration::from_secs(5));
    /// // A second Ctrl-C ends the drain.
    /// worker.run_with_context(handler, stop_signal(), stop_signal()).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for [`Worker::run`].
    pub async fn run_with_context<H, F, O>(
        self,
        handler: H,
        shutdown: impl Future<Output = ()>,
        end_drain: impl Future<Output = ()>,
    ) -> Result<Worked, Error>
    where
        H: Fn(Task, TaskContext) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, TaskError>> + Send + 'static,
        O: Into<Output> + Send + 'static,
    {
        let checked = move |task, context: TaskContext| {
            let handling = handler(task, context.clone());
            async move { context.unless_stopped(handling.await?) }
        };
        self.run_unchecked(checked, shutdown, end_drain).await
    }

    /// As [`Worker::run_with_context`], but acks every success. It is for handlers that cannot hear a request to stop, and for those
    /// that call [`TaskContext::unless_stopped`] before they record their result.
    pub(crate) async fn run_unchecked<H, F, O>(
        self,
        handler: H,
        shutdown: impl Future<Output = ()>,
        end_drain: impl Future<Output = ()>,
    ) -> Result<Worked, Error>
    where
        H: Fn(Task, TaskContext) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, TaskError>> + Send + 'static,
        O: Into<Output> + Send + 'static,
    {
        let Self {
            queue,
            also,
            answers_checks,
            concurrency,
            max_overdue,
            connections,
            prefetch,
            lease,
            stop_when_lost,
            timeout,
            name,
            drain,
            grace,
            outlasts_hangs,
            report,
            recovery,
            warnings,
            listener,
        } = self;
        let client = queue.client().clone();
        let (phase, mut phases) = watch::channel(Phase::Working);
        let dispatch = Dispatch {
            request: v1::ReceiveRequest {
                namespace: client.namespace().to_owned(),
                queue: queue.name().to_owned(),
                more_queues: also,
                answers_checks,
                lease: lease.map(wire::to_duration),
                worker: name.unwrap_or_else(wire::this_process),
                fences: client.fences(),
                ..Default::default()
            },
            concurrency,
            max_overdue,
            connections,
            prefetch: prefetch.unwrap_or(usize::MAX).clamp(concurrency, 2 * concurrency),
            drain,
            options: Options { lease, stop_when_lost, timeout, grace, outlasts_hangs },
            report,
            recovery,
            warnings,
            health: Health::new(concurrency, listener),
            start: handler::in_this_runtime(handler, client.hooks.clone(), phases.clone()),
            phase: phase.clone(),
        };
        let stopping = async {
            tokio::select! {
                () = shutdown => advance(&phase, Phase::Draining),
                // The server has refused.
                () = reached(&mut phases, Phase::Draining) => {}
            }
            end_drain.await;
            advance(&phase, Phase::Cut);
            std::future::pending().await
        };
        tokio::select! {
            biased;
            never = stopping => never,
            worked = run_apart(dispatch, client) => worked,
        }
    }
}

/// Boxed, so that the worker is compiled once in this crate, and not again for each handler.
fn run_apart(dispatch: Dispatch, client: Client) -> Pin<Box<dyn Future<Output = Result<Worked, Error>> + Send + Sync>> {
    Box::pin(thread::apart(client, |client| dispatch.run(client)))
}

/// Runs a handler. A panic becomes an error that is worth another attempt.
async fn caught<H, F, O>(handler: H, task: Task) -> Result<Output, TaskError>
where
    H: FnOnce(Task) -> F,
    F: Future<Output = Result<O, TaskError>>,
    O: Into<Output>,
{
    let mut running = Box::pin(async move { handler(task).await.map(Into::into) });
    std::future::poll_fn(move |context| {
        // The future is not polled again after a panic. State that the handler shares with other code is the handler's
        // responsibility.
        match catch_unwind(AssertUnwindSafe(|| running.as_mut().poll(context))) {
            Ok(polled) => polled,
            Err(panic) => Poll::Ready(Err(TaskError::retry("PANIC", panic_text(&*panic)))),
        }
    })
    .await
}

fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    format!("the handler panicked: {}", text.as_deref().unwrap_or("without a text"))
}

/// Waits until the process is asked to stop, by Ctrl-C or by SIGTERM, which service managers and Kubernetes send. Must
/// be called within a Tokio runtime.
pub async fn stop_signal() {
    let interrupted = async {
        if let Err(error) = tokio::signal::ctrl_c().await {
            tracing::error!(%error, "expected to listen for Ctrl-C, but cannot");
            std::future::pending::<()>().await;
        }
    };
    #[cfg(unix)]
    {
        let terminated = async {
            match tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate()) {
                // `None`: the runtime ends.
                Ok(mut signal) => drop(signal.recv().await),
                Err(error) => {
                    tracing::error!(%error, "expected to listen for SIGTERM, but cannot");
                    std::future::pending::<()>().await;
                }
            }
        };
        tokio::select! {
            () = interrupted => {}
            () = terminated => {}
        }
    }
    #[cfg(not(unix))]
    interrupted.await;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task() -> Task {
        Task { message: Message::from_wire(None), receive_count: 1, failures: 0, saga: None }
    }

    #[tokio::test]
    async fn a_panic_is_worth_another_attempt_wherever_it_happens() {
        let panics = |at_once: bool| {
            move |_: Task| {
                assert!(!at_once, "at once");
                async move {
                    tokio::task::yield_now().await;
                    assert!(at_once, "later {}", 7);
                    Ok(())
                }
            }
        };
        for (at_once, text) in [(true, "at once"), (false, "later 7")] {
            let error = caught(panics(at_once), task()).await.expect_err("a panic");
            assert!(
                matches!(&error, TaskError::Retry { code, text: told, delay: None } if code == "PANIC" && told.contains(text)),
                "{error:?}"
            );
        }
        assert_eq!(caught(|_: Task| async { Ok(()) }, task()).await, Ok(Output::default()));
        assert_eq!(caught(|_: Task| async { Ok("done") }, task()).await, Ok(Output::from("done")));
    }
}
