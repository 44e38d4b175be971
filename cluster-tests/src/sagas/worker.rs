//! The workers of the sagas: they ask a partner for each step.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use ticketrail_client::saga::inbox::{InboxError, Record, State};
use ticketrail_client::saga::{Call, Inbox, Participant};
use ticketrail_client::{Client, Output, TaskError};

use super::ledger::{Deed, What};
use super::partner::{LATEST, Partners};
use super::shape::{Kind, Shape};

/// The first line of the input of a saga whose partners are all busy when they are asked first.
pub(super) const BUSY: &str = "busy";
/// What a worker loses with its connection comes back after this time.
const LEASE: Duration = Duration::from_secs(3);
/// Handlers of one participant at one time.
const CONCURRENCY: usize = 64;

/// The participant that carries out the steps of a shape, and undoes them.
pub(super) fn participant<I: Inbox>(
    client: &Client,
    shape: &'static Shape,
    inbox: I,
    partners: &Arc<Partners>,
) -> Participant<Noting<I>> {
    let stages = shape.stages.iter().filter(|stage| stage.has_worker());
    let queues =
        stages.map(|stage| (shape.queue(stage), (stage.kind == Kind::Undoable).then(|| shape.undo_queue(stage))));
    serve(
        client,
        queues,
        inbox,
        partners,
        |partners, input, call| async move { carry_out(&partners, &input, &call).await },
    )
}

/// The participant that gives `handler` the messages of these `queues`: that of a step, and that of its undo.
pub(super) fn serve<I: Inbox, F: Future<Output = Result<Output, TaskError>> + Send + 'static>(
    client: &Client,
    queues: impl Iterator<Item = (String, Option<String>)>,
    inbox: I,
    partners: &Arc<Partners>,
    handler: fn(Arc<Partners>, Bytes, Call) -> F,
) -> Participant<Noting<I>> {
    let inbox = Noting { inbox, partners: Arc::clone(partners) };
    let empty =
        Participant::new(client, inbox).timeout(LATEST).worker(|worker| worker.concurrency(CONCURRENCY).lease(LEASE));
    queues.fold(empty, |participant, (queue, undo)| {
        let own = Arc::clone(partners);
        let participant = participant.step_bytes(queue, move |input, call| handler(Arc::clone(&own), input, call));
        let Some(queue) = undo else { return participant };
        let (own, asked) = (Arc::clone(partners), Arc::clone(partners));
        let participant =
            participant.undo_bytes(queue.clone(), move |input, call| handler(Arc::clone(&own), input, call));
        participant.ask(queue, move |call| {
            let partners = Arc::clone(&asked);
            async move { partners.has_done(&call) }
        })
    })
}

async fn carry_out(partners: &Arc<Partners>, input: &Bytes, call: &Call) -> Result<Output, TaskError> {
    let wish = input.split(|byte| *byte == b'\n').next().unwrap_or_default();
    if !call.undo && wish == call.step.as_bytes() {
        return Err(TaskError::permanent("REFUSED", "the partner never does this"));
    }
    if call.task.receive_count == 1 && wish == BUSY.as_bytes() {
        return Err(TaskError::retry("BUSY", "the partner does this later"));
    }
    partners.ask(call).await?;
    Ok(Output::from(call.step.clone()))
}

/// An inbox that tells the ledger when the end of a step, or of its undo, is written down.
pub(super) struct Noting<I> {
    inbox: I,
    partners: Arc<Partners>,
}

impl<I: Inbox> Inbox for Noting<I> {
    async fn change<T, F>(&self, key: &str, change: F) -> Result<T, InboxError>
    where
        T: Send + 'static,
        F: FnOnce(Option<Record>, SystemTime) -> (Record, T) + Send + 'static,
    {
        let noting = move |before: Option<Record>, now| {
            let ended = |state: &State| match state {
                State::Done { .. } => Some(false),
                State::Undone => Some(true),
                State::Begun { .. } | State::Failed | State::Undoing { .. } => None,
            };
            let known = before.as_ref().and_then(|record| ended(&record.state));
            let (after, told) = change(before, now);
            let noted = ended(&after.state).filter(|undo| known != Some(*undo));
            (after, (noted, told))
        };
        let (noted, told) = self.inbox.change(key, noting).await?;
        // The key has the namespace, the definition, the step, the kind of record and the id.
        let [_, definition, step, kind, id] = key.splitn(5, '|').collect::<Vec<_>>()[..] else {
            return Err(InboxError::Closed);
        };
        // The other kinds hold the step's owner, and the result of its undo.
        if let Some(undo) = noted.filter(|_| kind.starts_with("do")) {
            let [definition, id, step] = [definition, id, step].map(str::to_owned);
            let deed = Deed { definition, id, step, undo, what: What::Noted };
            self.partners.write(&deed).map_err(|error| InboxError::Store(error.into()))?;
        }
        Ok(told)
    }
}
