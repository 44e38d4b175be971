//! Participants: workers that carry out steps of sagas, and undo them.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::call::{Ask, Call, Handling};
use super::{Inbox, contract};
use crate::worker::Connections;
use crate::{Client, Error, Output, Task, TaskContext, TaskError, Worked, Worker, retry};

/// How long a call may take by default.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How many timeouts a job may take: one each for the inbox, for `ask` and for the call.
const JOB_TIMEOUTS: u32 = 3;

/// A worker that carries out steps of sagas, and undoes them.
///
/// It serves undos first, and later steps before earlier ones, in whatever order you name them. No queue starves.
///
/// Messages come at least once, and an undo may overtake its step. The participant keeps both from your handlers, with the
/// help of an [inbox](super::inbox):
///
/// | The inbox knows of the step | A call | An undo |
/// |---|---|---|
/// | nothing | runs the handler | succeeds without the handler, and is recorded |
/// | the call took effect | is acked again, with the first output | runs the handler |
/// | the call began, and did not end | runs the handler again, with the same key | see below |
/// | the call failed without an effect | runs the handler | succeeds without the handler, and is recorded |
/// | it is undone, or is being undone | is rejected with the code `STEP_UNDONE` | is acked again with its first commit, or runs the handler |
///
/// **An undo of a call that did not end** asks the handler of [`Participant::ask`]. If there is none, or if it finds no effect
/// yet, the undo is tried again until the [time-out](Participant::timeout) is over. By then the call cannot take effect any
/// more.
///
/// After a restore, the cluster checks whether done steps were undone since. The inbox [may answer that](Inbox::answers_checks),
/// and no handler or hook runs.
///
/// An undo undoes what this participant did. If an operator [completes](super::Saga::complete) a step that no worker carried out,
/// there is nothing to undo here. The exception is an undo that a migration has added or moved: its step may have used another
/// inbox, so it runs without a record too.
///
/// **A permanent failure** of a step says that this attempt had no effect, and no later one can have one. So after an effect, or
/// in doubt, return [`TaskError::retry`]: once the attempts are used up, the step is undone. If the other side vouches for the
/// earlier attempts too, return [`Call::no_effect`].
///
/// ```no_run
/// use ticketrail_client::saga::{Call, FileInbox, Participant};
/// use ticketrail_client::{Client, Output, TaskError, stop_signal};
///
/// #[derive(serde::Deserialize)]
/// struct Order {
///     total: u64,
/// }
/// # mod gateway {
/// #     pub async fn hold(_: &str, _: u64) -> Result<String, &'static str> { Ok(String::new()) }
/// #     pub async fn void(_: Option<String>, _: &str) -> Result<(), &'static str> { Ok(()) }
/// # }
///
/// async fn authorise(order: Order, call: Call) -> Result<Output, TaskError> {
///     let hold = gateway::hold(&call.idempotency_key, order.total).await;
///     Output::json(&hold.map_err(|error| TaskError::retry("GATEWAY", error))?)
/// }
///
/// async fn void(_: Order, call: Call) -> Result<(), TaskError> {
///     let hold: Option<String> = call.own_output()?;
///     gateway::void(hold, &call.forward_key).await.map_err(|error| TaskError::retry("GATEWAY", error))
/// }
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::builder().connect()?;
/// let worked = Participant::new(&client, FileInbox::open("payments.inbox")?)
///     .step("payment.authorise", authorise)
///     .undo("payment.void", void)
///     .worker(|worker| worker.concurrency(16))
///     .run(stop_signal())
///     .await?;
/// println!("{} done", worked.acked);
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is received before it runs"]
pub struct Participant<I> {
    client: Client,
    /// The queues, in the order in which they were named.
    queues: Vec<String>,
    handlers: BTreeMap<Place, Handler<I>>,
    worker: Box<dyn FnOnce(Worker) -> Worker + Send>,
    /// For the handlers that run in a transaction: the connections of the inbox.
    pub(super) connections: BTreeMap<Place, Connections>,
    pub(super) shared: Shared<I>,
}

/// Where a message comes from: its queue, and whether it is an undo.
type Place = (String, bool);
/// Does all that is to be done for a message.
type Handler<I> = Box<dyn Fn(Call, Shared<I>) -> Handling + Send + Sync>;

/// What all handlers of a participant share.
pub(super) struct Shared<I> {
    pub(super) inbox: Arc<I>,
    pub(super) timeout: Duration,
    asks: Arc<BTreeMap<String, Ask>>,
}

impl<I> Clone for Shared<I> {
    fn clone(&self) -> Self {
        Self { inbox: Arc::clone(&self.inbox), timeout: self.timeout, asks: Arc::clone(&self.asks) }
    }
}

impl<I: Inbox> Shared<I> {
    /// Bars all further calls of a step, and finds out whether there is something to undo.
    pub(super) async fn begin_undo(
        &self,
        call: Call,
        in_transaction: bool,
    ) -> Result<ControlFlow<Output, Call>, TaskError> {
        let ask = self.asks.get(&call.task.message.queue).cloned();
        contract::begin_undo(&*self.inbox, self.timeout, call, ask, in_transaction).await
    }
}

impl<I: Inbox> Participant<I> {
    /// A participant without steps. All workers of a step and of its undo must share one inbox.
    pub fn new(client: &Client, inbox: I) -> Self {
        let shared = Shared { inbox: Arc::new(inbox), timeout: TIMEOUT, asks: Arc::default() };
        let (queues, handlers) = (Vec::new(), BTreeMap::new());
        Self {
            client: client.clone(),
            queues,
            handlers,
            worker: Box::new(|worker| worker),
            connections: BTreeMap::new(),
            shared,
        }
    }

    /// Carries out the steps that come from this queue. The handler gets the saga's input, decoded from JSON.
    pub fn step<T, H, F, O>(self, queue: impl Into<String>, handler: H) -> Self
    where
        T: DeserializeOwned + Send + 'static,
        H: Fn(T, Call) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, TaskError>> + Send + 'static,
        O: Into<Output> + Send + 'static,
    {
        self.step_of(queue, json(handler))
    }

    /// As [`Participant::step`], for inputs of any format.
    pub fn step_bytes<H, F, O>(self, queue: impl Into<String>, handler: H) -> Self
    where
        H: Fn(Bytes, Call) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, TaskError>> + Send + 'static,
        O: Into<Output> + Send + 'static,
    {
        self.step_of(queue, bytes(handler))
    }

    /// Undoes the steps that come from this queue. The handler gets the saga's input, decoded from JSON. It must succeed if
    /// there is nothing left to undo.
    pub fn undo<T, H, F, O>(self, queue: impl Into<String>, handler: H) -> Self
    where
        T: DeserializeOwned + Send + 'static,
        H: Fn(T, Call) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, TaskError>> + Send + 'static,
        O: Into<Output> + Send + 'static,
    {
        self.undo_of(queue, json(handler))
    }

    /// As [`Participant::undo`], for inputs of any format.
    pub fn undo_bytes<H, F, O>(self, queue: impl Into<String>, handler: H) -> Self
    where
        H: Fn(Bytes, Call) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, TaskError>> + Send + 'static,
        O: Into<Output> + Send + 'static,
    {
        self.undo_of(queue, bytes(handler))
    }

    fn step_of(self, queue: impl Into<String>, handler: impl Fn(Call) -> Handling + Send + Sync + 'static) -> Self {
        let handler = Arc::new(handler);
        self.handle(queue.into(), false, move |call, shared| {
            let handler = Arc::clone(&handler);
            Box::pin(async move { contract::step(&*shared.inbox, shared.timeout, call, |call| handler(call)).await })
        })
    }

    fn undo_of(self, queue: impl Into<String>, handler: impl Fn(Call) -> Handling + Send + Sync + 'static) -> Self {
        let handler = Arc::new(handler);
        self.handle(queue.into(), true, move |call, shared| {
            let handler = Arc::clone(&handler);
            Box::pin(async move {
                let call = match shared.begin_undo(call, false).await? {
                    ControlFlow::Continue(call) => call,
                    ControlFlow::Break(output) => return Ok(output),
                };
                let output =
                    contract::limited(retry::now() + shared.timeout, call.clone(), |call| handler(call)).await?;
                contract::end_undo(&*shared.inbox, &call, output).await
            })
        })
    }

    /// Handles the messages of a queue that go in one direction.
    pub(super) fn handle(
        mut self,
        queue: String,
        undo: bool,
        handler: impl Fn(Call, Shared<I>) -> Handling + Send + Sync + 'static,
    ) -> Self {
        if !self.queues.contains(&queue) {
            self.queues.push(queue.clone());
        }
        self.handlers.insert((queue, undo), Box::new(handler));
        self
    }

    /// Finds out whether a call took effect, for the undos that come from this queue. The handler looks at the other side under
    /// [`Call::forward_key`]. It is asked only about calls that did not end. If it says no, it is asked again until the
    /// time-out is over.
    ///
    /// ```no_run
    /// # use ticketrail_client::saga::{Call, MemoryInbox, Participant};
    /// # use ticketrail_client::TaskError;
    /// # async fn void(_: u64, _: Call) -> Result<(), TaskError> { Ok(()) }
    /// # async fn gateway_knows(_: &str) -> Result<bool, TaskError> { Ok(true) }
    /// # fn example(client: ticketrail_client::Client) {
    /// let participant = Participant::new(&client, MemoryInbox::new())
    ///     .undo("payment.void", void)
    ///     .ask("payment.void", async |call: Call| gateway_knows(&call.forward_key).await);
    /// # }
    /// ```
    pub fn ask<H, F>(mut self, queue: impl Into<String>, handler: H) -> Self
    where
        H: Fn(Call) -> F + Send + Sync + 'static,
        F: Future<Output = Result<bool, TaskError>> + Send + 'static,
    {
        let mut asks = (*self.shared.asks).clone();
        asks.insert(queue.into(), Arc::new(move |call| Box::pin(handler(call))));
        self.shared.asks = Arc::new(asks);
        self
    }

    /// No call takes effect later than this after it began. The participant drops a handler after this time; whatever the
    /// handler has asked for must have happened by then, or never happen. Default 60 s.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.shared.timeout = timeout;
        self
    }

    /// Sets options of the worker that receives the messages.
    pub fn worker(mut self, options: impl FnOnce(Worker) -> Worker + Send + 'static) -> Self {
        self.worker = Box::new(options);
        self
    }

    /// Works until `shutdown` ends, for example [`stop_signal`](crate::stop_signal); then stops gracefully. Returns how many
    /// messages ended in which way.
    ///
    /// # Errors
    /// [`Error::Config`] if it has no steps, or asks about undos that it does not have; otherwise as for [`Worker::run`].
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Result<Worked, Error> {
        let Self { client, queues, handlers, worker, connections, shared } = self;
        let Some((first, more)) = queues.split_first() else {
            return Err(Error::Config { expected: "a participant with a step or an undo", got: "none".to_owned() });
        };
        if let Some(queue) = shared.asks.keys().find(|queue| !handlers.contains_key(&((*queue).clone(), true))) {
            return Err(Error::Config { expected: "a queue of an undo in `ask`", got: queue.clone() });
        }
        let receiving = more.iter().fold(client.queue(first).worker(), |worker, queue| worker.also(queue));
        // A step that waits here would come before an undo that is due.
        let mut receiving = worker(receiving.prefetch(0));
        receiving.answers_checks = shared.inbox.answers_checks();
        if connections.len() == handlers.len() {
            receiving = connections.into_values().fold(receiving, Worker::needing);
        }
        if receiving.max_overdue > 0 {
            // Only the worker's thread can see that a blocking handler is overdue.
            receiving.timeout.get_or_insert(shared.timeout.saturating_mul(JOB_TIMEOUTS));
        }
        let inbox = Arc::clone(&shared.inbox);
        let handler = move |task: Task, context: TaskContext| {
            let found = find(&client, &handlers, task, context);
            let shared = shared.clone();
            let handling = found.map(|(call, handler)| -> Handling {
                if call.context.is_check() {
                    Box::pin(async move { contract::check(&*shared.inbox, call).await })
                } else {
                    handler(call, shared)
                }
            });
            async move { handling?.await }
        };
        tokio::select! {
            worked = receiving.run_unchecked(handler, shutdown, std::future::pending()) => worked,
            never = inbox.keep_pruning() => match never {},
        }
    }
}

/// The call for a message, and its handler.
fn find<'a, I>(
    client: &Client,
    handlers: &'a BTreeMap<Place, Handler<I>>,
    task: Task,
    context: TaskContext,
) -> Result<(Call, &'a Handler<I>), TaskError> {
    let queue = task.message.queue.clone();
    let Some(work) = task.saga.clone() else {
        let text = format!("expected a message of a saga on {queue}, but it belongs to none; send it to another queue");
        return Err(TaskError::permanent("NO_SAGA", text));
    };
    let call = Call::new(client, &work, task, context);
    let place = (queue, work.undo);
    match handlers.get(&place) {
        Some(handler) => Ok((call, handler)),
        None => {
            let what = if work.undo { "an undo" } else { "a step" };
            let text = format!("expected a handler for {what} on {}, but this worker has none", place.0);
            Err(TaskError::permanent("NO_HANDLER", text))
        }
    }
}

/// A handler that gets the saga's input from JSON.
fn json<T, H, F, O>(handler: H) -> impl Fn(Call) -> Handling + Send + Sync + 'static
where
    T: DeserializeOwned + Send + 'static,
    H: Fn(T, Call) -> F + Send + Sync + 'static,
    F: Future<Output = Result<O, TaskError>> + Send + 'static,
    O: Into<Output> + Send + 'static,
{
    move |call| {
        let handling = input(&call).map(|input| handler(input, call));
        Box::pin(async move { handling?.await.map(Into::into) })
    }
}

/// The saga's input from JSON.
pub(super) fn input<T: DeserializeOwned>(call: &Call) -> Result<T, TaskError> {
    let wrong = |error| TaskError::permanent("DECODE", format!("expected the saga's input as JSON, but {error}"));
    serde_json::from_slice(&call.task.message.body).map_err(wrong)
}

fn bytes<H, F, O>(handler: H) -> impl Fn(Call) -> Handling + Send + Sync + 'static
where
    H: Fn(Bytes, Call) -> F + Send + Sync + 'static,
    F: Future<Output = Result<O, TaskError>> + Send + 'static,
    O: Into<Output> + Send + 'static,
{
    move |call| {
        let handling = handler(call.task.message.body.clone(), call);
        Box::pin(async move { handling.await.map(Into::into) })
    }
}

impl<I> std::fmt::Debug for Participant<I> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Participant").field("queues", &self.queues).finish_non_exhaustive()
    }
}
