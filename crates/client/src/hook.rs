//! Hooks: your code around each send and each handler, for metrics, logs, or a header that every message must have.
//!
//! ```no_run
//! use ticketrail_client::hook::{Hook, Hooked, NextSend, Outgoing};
//! use ticketrail_client::{Client, Error};
//!
//! struct Region;
//!
//! impl Hook for Region {
//!     fn send<'a>(&'a self, mut outgoing: Outgoing, next: NextSend<'a>) -> Hooked<'a, Result<(), Error>> {
//!         outgoing.headers.insert("region".to_owned(), "eu".to_owned());
//!         next.run(outgoing)
//!     }
//! }
//!
//! # async fn example() -> Result<(), Error> {
//! let client = Client::builder().hook(Region).connect()?;
//! # Ok(())
//! # }
//! ```
//!
//! The streams of a [`Producer`](crate::Producer) and a [`Consumer`](crate::Consumer) have no hooks.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use ticketrail_proto::v1;

use crate::{Error, Output, Task, TaskError};

/// What a hook returns.
pub type Hooked<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Headers, by name.
pub(crate) type Headers = BTreeMap<String, String>;

/// Code that runs around calls and handlers. The hook that was added first is the outermost.
pub trait Hook: Send + Sync + 'static {
    /// Runs around a call, with all its retries. It must run `next`, or return an error. It cannot hide the call's failure, nor fail a
    /// direct call that has taken effect.
    fn send<'a>(&'a self, outgoing: Outgoing, next: NextSend<'a>) -> Hooked<'a, Result<(), Error>> {
        next.run(outgoing)
    }

    /// Runs around a handler, outside the inbox's transaction. What it returns settles the message.
    fn handle<'a>(&'a self, task: Task, next: NextHandle<'a>) -> Hooked<'a, Result<Output, TaskError>> {
        next.run(task)
    }
}

/// What a call does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// Sends messages to a queue.
    Send,
    /// Publishes events to a topic.
    Publish,
    /// Starts a saga.
    Start,
    /// Ends a step of a saga.
    Signal,
    /// Cancels a saga.
    Cancel,
    /// Makes several changes at once.
    Commit,
}

impl Operation {
    /// Its name, in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Operation::Send => "send",
            Operation::Publish => "publish",
            Operation::Start => "start",
            Operation::Signal => "signal",
            Operation::Cancel => "cancel",
            Operation::Commit => "commit",
        }
    }
}

/// How a change reaches the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Via {
    /// By a call.
    Direct,
    /// As a row of the [outbox](crate::outbox).
    Outbox,
    /// Later, with the ack of the handler that has returned it.
    Ack,
}

/// A call, as a hook sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outgoing {
    /// What it does.
    pub operation: Operation,
    /// The queue, the topic or the saga's definition; empty for a commit.
    pub destination: String,
    /// How many messages, events and changes of sagas it has.
    pub count: usize,
    /// How it reaches the cluster.
    pub via: Via,
    /// Headers to add to each of its messages, events and starts. One that the caller has set stays. It begins empty.
    pub headers: BTreeMap<String, String>,
}

impl Outgoing {
    pub(crate) fn direct(operation: Operation, destination: &str, count: usize) -> Self {
        Self { operation, destination: destination.to_owned(), count, via: Via::Direct, headers: Headers::new() }
    }

    pub(crate) fn of_saga(operation: Operation, saga: Option<&v1::SagaKey>) -> Self {
        Self::direct(operation, saga.map_or("", |saga| &saga.definition), 1)
    }

    pub(crate) fn of_commit(commit: &v1::CommitRequest, via: Via) -> Self {
        Self {
            via,
            ..Self::direct(Operation::Commit, "", commit.enqueue.len() + commit.publish.len() + commit.saga.len())
        }
    }
}

/// The remaining hooks, and then the call.
pub struct NextSend<'a> {
    hooks: &'a [Arc<dyn Hook>],
    call: Box<dyn FnOnce(Headers) -> Hooked<'a, Result<(), Error>> + Send + 'a>,
}

impl<'a> NextSend<'a> {
    /// Runs them. Of the changes to `outgoing`, only those to its headers count.
    pub fn run(self, outgoing: Outgoing) -> Hooked<'a, Result<(), Error>> {
        match self.hooks.split_first() {
            Some((hook, hooks)) => hook.send(outgoing, Self { hooks, call: self.call }),
            None => (self.call)(outgoing.headers),
        }
    }
}

/// The remaining hooks, and then the handler.
pub struct NextHandle<'a> {
    hooks: &'a [Arc<dyn Hook>],
    handler: Box<dyn FnOnce(Task) -> Hooked<'a, Result<Output, TaskError>> + Send + 'a>,
}

impl<'a> NextHandle<'a> {
    /// Runs them.
    pub fn run(self, task: Task) -> Hooked<'a, Result<Output, TaskError>> {
        match self.hooks.split_first() {
            Some((hook, hooks)) => hook.handle(task, Self { hooks, handler: self.handler }),
            None => (self.handler)(task),
        }
    }
}

impl fmt::Debug for NextSend<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NextSend").finish_non_exhaustive()
    }
}

impl fmt::Debug for NextHandle<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NextHandle").finish_non_exhaustive()
    }
}

/// The hooks of a client.
#[derive(Clone, Default)]
pub(crate) struct Hooks(Arc<[Arc<dyn Hook>]>);

impl fmt::Debug for Hooks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Hooks({})", self.0.len())
    }
}

impl Hooks {
    /// These, and then `inner`.
    pub(crate) fn then(&self, inner: impl Hook) -> Self {
        Self(self.0.iter().cloned().chain([Arc::new(inner) as Arc<dyn Hook>]).collect())
    }

    /// `outer`, and then these.
    #[cfg(feature = "opentelemetry")]
    pub(crate) fn within(&self, outer: impl Hook) -> Self {
        Self([Arc::new(outer) as Arc<dyn Hook>].into_iter().chain(self.0.iter().cloned()).collect())
    }

    /// Makes a call within the hooks. It gets the headers that they have added.
    pub(crate) async fn send<T, F>(
        &self,
        outgoing: Outgoing,
        call: impl FnOnce(Headers) -> F + Send,
    ) -> Result<T, Error>
    where
        T: Send,
        F: Future<Output = Result<T, Error>> + Send,
    {
        #[cfg(feature = "postgres")]
        if outgoing.via == Via::Direct {
            crate::saga::inbox::postgres::refuse_in_transaction(outgoing.operation)?;
        }
        if self.0.is_empty() {
            return call(outgoing.headers).await;
        }
        let (via, mut called) = (outgoing.via, None);
        let result = &mut called;
        let call = move |headers| -> Hooked<'_, _> {
            Box::pin(async move { result.insert(call(headers).await).as_ref().map(drop).map_err(Error::clone) })
        };
        let hooked = NextSend { hooks: &self.0, call: Box::new(call) }.run(outgoing).await;
        match (called, hooked) {
            // The hook's error would say that nothing was sent.
            (Some(Ok(answer)), Err(error)) if via == Via::Direct => {
                tracing::warn!(%error, "a hook has failed after its call took effect");
                Ok(answer)
            }
            (Some(Err(error)), _) | (_, Err(error)) => Err(error),
            (Some(Ok(answer)), Ok(())) => Ok(answer),
            (None, Ok(())) => {
                Err(Error::Config { expected: "a hook that runs `next` or fails", got: "neither".to_owned() })
            }
        }
    }

    /// Runs a handler within the hooks, and then those for the commit that it returns.
    pub(crate) async fn handle<F>(
        &self,
        task: Task,
        handler: impl FnOnce(Task) -> F + Send,
    ) -> Result<Output, TaskError>
    where
        F: Future<Output = Result<Output, TaskError>> + Send,
    {
        if self.0.is_empty() {
            return handler(task).await;
        }
        let handler = move |task| -> Hooked<'_, _> {
            Box::pin(async move {
                let mut output = handler(task).await?;
                if let Some(Ok(commit)) = &mut output.commit {
                    let outgoing = Outgoing::of_commit(commit, Via::Ack);
                    let hooked = self.send(outgoing, async |headers| {
                        add_to_commit(commit, &headers);
                        Ok(())
                    });
                    if let Err(error) = hooked.await {
                        output.commit = Some(Err(error.to_string()));
                    }
                }
                Ok(output)
            })
        };
        NextHandle { hooks: &self.0, handler: Box::new(handler) }.run(task).await
    }
}

/// Adds the headers of hooks that `own` lacks.
pub(crate) fn add(own: &mut Headers, added: &Headers) {
    for (name, value) in added {
        own.entry(name.clone()).or_insert_with(|| value.clone());
    }
}

/// The same for each message, event and start of a commit.
pub(crate) fn add_to_commit(commit: &mut v1::CommitRequest, added: &Headers) {
    let messages = commit.enqueue.iter_mut().filter_map(|part| Some(&mut part.message.as_mut()?.headers));
    let events = commit.publish.iter_mut().filter_map(|part| Some(&mut part.event.as_mut()?.headers));
    let starts = commit.saga.iter_mut().filter_map(|part| {
        if let Some(v1::saga_part::Change::Start(start)) = &mut part.change { Some(&mut start.headers) } else { None }
    });
    messages.chain(events).chain(starts).for_each(|own| add(own, added));
}
