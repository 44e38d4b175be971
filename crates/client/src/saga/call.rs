//! What the handler of a participant gets beside the saga's input.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::{Saga, SagaDelivery, SagaKey};
use crate::{Client, Commit, Output, Task, TaskContext, TaskError};

/// A handler at work.
pub(super) type Handling<T = Output> = Pin<Box<dyn Future<Output = Result<T, TaskError>> + Send>>;

/// Finds out whether a call took effect.
pub(super) type Ask = Arc<dyn Fn(Call) -> Handling<bool> + Send + Sync>;

/// One attempt to carry out a step of a saga, or to undo it.
#[derive(Debug, Clone)]
pub struct Call {
    /// The saga.
    pub saga: SagaKey,
    /// The name of the step.
    pub step: String,
    /// Whether the step is to be undone.
    pub undo: bool,
    /// The same for each attempt, and different for a step and its undo. Pass it to the other side, so that it recognises
    /// repeats. A later saga with the same id gets other keys, for as long as the inbox remembers the earlier one.
    pub idempotency_key: String,
    /// In an undo: the idempotency key of the call that is undone. In a call: its own.
    pub forward_key: String,
    /// In an undo: whether the call that is undone may have had no effect. Then look for one under
    /// [`forward_key`](Call::forward_key), and undo what you find.
    pub in_doubt: bool,
    /// Grows with each attempt of the step and of its undo. Pass it to your own database as a fencing token: a change with a
    /// lower one comes from a worker that has lost its lease. Other than the receive count, it also grows when an operator
    /// sends the step again.
    pub epoch: u64,
    /// The message, and its counters.
    pub task: Task,
    /// In an undo: the output of the call that is undone, as the inbox knows it.
    pub(super) own_output: Option<Bytes>,
    pub(super) client: Client,
    pub(super) context: TaskContext,
}

impl Call {
    pub(super) fn new(client: &Client, work: &SagaDelivery, task: Task, context: TaskContext) -> Self {
        let SagaDelivery { saga, step, undo, idempotency_key: _, outputs: _ } = work;
        Self {
            saga: saga.clone(),
            step: step.clone(),
            undo: *undo,
            // Both directions must agree on the forward key, so neither is taken from the message.
            idempotency_key: work.key(if *undo { "undo" } else { "do" }),
            forward_key: work.forward_key(),
            in_doubt: false,
            epoch: task.receive_count.into(),
            own_output: None,
            task,
            client: client.clone(),
            context,
        }
    }

    /// A key of its step in the inbox. `kind` says which.
    pub(super) fn key(&self, kind: &str) -> String {
        self.saga.of_step(&self.step, kind)
    }

    /// The index of the item, if this is an inner step of a [`Step::each`](super::Step::each). The handler then gets the item
    /// instead of the saga's input.
    pub fn item_index(&self) -> Option<u32> {
        super::item_index(&self.step)
    }

    /// A permanent failure that vouches for all attempts: none under this [idempotency key](Call::idempotency_key) had an effect,
    /// or can have one. The step counts as not done even after a timeout or a lost lease, so a declined pivot needs no operator.
    /// Return it from the handler unchanged.
    ///
    /// ```no_run
    /// # use ticketrail_client::{TaskError, saga::Call};
    /// # enum Answer { Charged, Declined, Busy }
    /// # async fn gateway(_: &str, _: u64) -> Answer { Answer::Charged }
    /// async fn charge(total: u64, call: Call) -> Result<(), TaskError> {
    ///     match gateway(&call.idempotency_key, total).await {
    ///         Answer::Charged => Ok(()),
    ///         Answer::Declined => Err(call.no_effect("DECLINED", "the bank declined the card")),
    ///         Answer::Busy => Err(TaskError::retry("503", "the gateway is busy")),
    ///     }
    /// }
    /// ```
    pub fn no_effect(&self, code: impl Into<String>, text: impl ToString) -> TaskError {
        self.context.no_effect(code, text)
    }

    /// The link to its worker, for [progress](TaskContext::report_progress) and [stack traces](TaskContext::set_stack_trace).
    pub fn context(&self) -> &TaskContext {
        &self.context
    }

    /// The output of an earlier step, from JSON. `None`: the step has no output, or is not before this one.
    ///
    /// ```no_run
    /// # use ticketrail_client::{TaskError, saga::Call};
    /// # fn example(call: Call) -> Result<(), TaskError> {
    /// let shelf: Option<String> = call.output("reserve-stock")?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`TaskError::Retry`] with the code `DECODE`, if the output is not the JSON of a `T`.
    pub fn output<T: DeserializeOwned>(&self, step: &str) -> Result<Option<T>, TaskError> {
        self.decode(self.output_bytes(step), step)
    }

    /// The output of an earlier step. `None`: the step has no output, or is not before this one.
    pub fn output_bytes(&self, step: &str) -> Option<&Bytes> {
        self.task.saga.as_ref()?.outputs.get(step)
    }

    /// In an undo: the output of the call that is undone, from JSON. `None`: it has none, or the call did not end.
    ///
    /// # Errors
    /// As for [`Call::output`].
    pub fn own_output<T: DeserializeOwned>(&self) -> Result<Option<T>, TaskError> {
        self.decode(self.own_output.as_ref(), &self.step)
    }

    fn decode<T: DeserializeOwned>(&self, output: Option<&Bytes>, step: &str) -> Result<Option<T>, TaskError> {
        let Some(output) = output.filter(|output| !output.is_empty()) else { return Ok(None) };
        // Not a permanent failure: the handler may have had an effect by now.
        let wrong = |error| TaskError::retry("DECODE", format!("expected the output of {step} as JSON, but {error}"));
        serde_json::from_slice(output).map(Some).map_err(wrong)
    }

    /// The sagas of the same definition, to [complete](Saga::complete) another step of this one.
    ///
    /// ```no_run
    /// # use ticketrail_client::{Output, TaskError, saga::Call};
    /// async fn ask_store(pick_up: bool, call: Call) -> Result<Output, TaskError> {
    ///     let answer = Output::from("12 minutes");
    ///     if !pick_up {
    ///         return Ok(answer);
    ///     }
    ///     let no_courier = call.sagas().complete(&call.saga.id, "assign-courier").output("pick-up");
    ///     Ok(answer.with(call.commit().saga(no_courier)))
    /// }
    /// ```
    pub fn sagas(&self) -> Saga {
        self.client.saga(&self.saga.definition)
    }

    /// A commit, for [`Output::with`].
    pub fn commit(&self) -> Commit {
        self.client.commit()
    }
}
