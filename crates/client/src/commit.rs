//! Commits: several changes in one atomic step.

use std::time::{Duration, SystemTime};

use ticketrail_proto::methods::commit_service;
use ticketrail_proto::v1;

use crate::call::Attempt;
use crate::cancel::{self, Cancelled, MessageRef, Rescheduled, When};
use crate::hook::{self, Outgoing, Via};
use crate::position::Position;
use crate::saga::{SagaPart, SagaPartResult};
use crate::settle::no_outcome;
use crate::{
    Client, Delivery, Error, Fence, NewEvent, NewMessage, Published, Refusal, Sent, Settlement, send, topic, wire,
};

/// Changes of sagas, settlements, cancels, reschedules, events and enqueues in one atomic step: after any crash, all of it
/// happened or nothing.
///
/// They are carried out in that order, so that a commit may take the place on a full queue that it frees, and the dedup id
/// of what it cancels. A commit that acks at least as many messages as it enqueues and publishes is never refused for a full
/// queue. All parts are in the client's namespace.
#[derive(Debug, Clone)]
#[must_use = "nothing happens until it is sent"]
pub struct Commit {
    client: Client,
    /// The parts, without a request id.
    parts: v1::CommitRequest,
    /// Why a part cannot be sent.
    wrong: Option<Error>,
}

impl Commit {
    pub(crate) fn new(client: Client) -> Self {
        let (namespace, fences) = (client.namespace().to_owned(), client.fences());
        let parts = v1::CommitRequest { namespace, fences, ..Default::default() };
        Self { client, parts, wrong: None }
    }

    /// The commit with the parts that [`Commit::into_parts`] returned.
    pub(crate) fn of_parts(client: Client, parts: v1::CommitRequest) -> Self {
        Self { client, parts, wrong: None }
    }

    /// Adds the enqueues, events and changes of sagas that `other` has.
    pub(crate) fn with_parts_of(mut self, other: v1::CommitRequest) -> Self {
        self.parts.enqueue.extend(other.enqueue);
        self.parts.publish.extend(other.publish);
        self.parts.saga.extend(other.saga);
        self
    }

    /// The parts, without a request id.
    pub(crate) fn into_parts(self) -> Result<v1::CommitRequest, Error> {
        match self.wrong {
            Some(wrong) => Err(wrong),
            None => Ok(self.parts),
        }
    }

    /// Acks a delivery: the work is done, and the message is deleted.
    pub fn ack(self, delivery: &Delivery) -> Self {
        self.settle(Settlement::ack(delivery))
    }

    /// Settles a delivery. A commit has at most 1,000 settlements and extensions.
    pub fn settle(mut self, settlement: Settlement) -> Self {
        self.parts.settle.push(settlement.into_wire());
        self
    }

    /// Extends the lease of a delivery: it ends `lease` from now, 1 s to 12 h. `None`: the queue's lease.
    pub fn extend(mut self, delivery: &Delivery, lease: Option<Duration>) -> Self {
        let extend = v1::Extend { lease: lease.map(wire::to_duration) };
        self.parts.settle.push(v1::Settlement {
            lease_token: delivery.token.clone(),
            verdict: Some(v1::settlement::Verdict::Extend(extend)),
        });
        self
    }

    /// Cancels a message that no worker has. A commit has at most 1,000 cancels.
    pub fn cancel(mut self, message: impl Into<MessageRef>) -> Self {
        self.parts.cancel.push(message.into().into_wire());
        self
    }

    /// Changes when a message becomes ready. A commit has at most 1,000 reschedules.
    pub fn reschedule(mut self, message: impl Into<MessageRef>, when: When) -> Self {
        self.parts.reschedule.push(cancel::reschedule_part(message.into(), when));
        self
    }

    /// Publishes an event to a topic. Each event counts as 64 of the commit's 1,000 enqueues.
    ///
    /// ```no_run
    /// # use ticketrail_client::{Client, Delivery, Error, NewEvent};
    /// # async fn example(client: Client, delivery: Delivery) -> Result<(), Error> {
    /// let placed = NewEvent::new(delivery.message.body.clone()).event_type("order.placed");
    /// client.commit().ack(&delivery).publish("order-events", placed).send().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn publish(mut self, topic: impl Into<String>, event: impl Into<NewEvent>) -> Self {
        match event.into().into_wire() {
            Ok(event) => self.parts.publish.push(v1::Publish { topic: topic.into(), event: Some(event) }),
            Err(error) => self.wrong = self.wrong.or(Some(error)),
        }
        self
    }

    /// Enqueues a message. A commit has at most 1,000 enqueues, 4 MiB together. If the queue does not exist, it is
    /// created, unless the server forbids it.
    pub fn enqueue(mut self, queue: impl Into<String>, message: impl Into<NewMessage>) -> Self {
        match message.into().into_wire() {
            Ok(message) => self.parts.enqueue.push(v1::Enqueue { queue: queue.into(), message: Some(message) }),
            Err(error) => self.wrong = self.wrong.or(Some(error)),
        }
        self
    }

    /// Changes a saga: give it what [`Saga::start`](crate::saga::Saga::start), [`complete`](crate::saga::Saga::complete),
    /// [`retry`](crate::saga::Saga::retry) or [`cancel`](crate::saga::Saga::cancel) returned. A commit has at most 1,000
    /// changes of sagas.
    ///
    /// ```no_run
    /// # use ticketrail_client::{Client, Delivery};
    /// # async fn example(client: Client, delivery: Delivery) -> Result<(), ticketrail_client::Error> {
    /// let skip = client.saga("order").complete("o-7001", "assign-courier").output("pick-up");
    /// client.commit().ack(&delivery).saga(skip).send().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn saga(mut self, change: impl Into<SagaPart>) -> Self {
        match change.into().0 {
            Ok(part) => self.parts.saga.push(part),
            Err(error) => self.wrong = self.wrong.or(Some(error)),
        }
        self
    }

    /// Adds a condition: the commit happens only while this fence holds. It takes the place of a fence of the same singleton,
    /// such as that of [`Held::client`](crate::Held::client).
    pub fn fence(mut self, fence: Fence) -> Self {
        let fence = fence.into_wire(&self.parts.namespace);
        self.parts.fences.retain(|known| known.singleton != fence.singleton);
        self.parts.fences.push(fence);
        self
    }

    /// Makes the changes. The answer means that all of them happened, synced to disk on a quorum.
    ///
    /// # Errors
    /// As for every change: see [`Error`]. If a part is refused, nothing happened, and
    /// [`Refusal::part`](crate::Refusal::part) says which part. If a queue is full, the client waits for room as its
    /// policy says; the leases of the deliveries run on meanwhile.
    pub async fn send(self) -> Result<Committed, Error> {
        self.make_within_hooks(true, Committed::from_wire).await
    }

    /// The same for the commit of a handler, whose hooks have run.
    pub(crate) async fn send_with_ack(self) -> Result<Committed, Error> {
        self.make(true, Committed::from_wire).await
    }

    /// Makes the changes in one step, but each part has its own result: a refused part does not affect the others.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let mail = client.queue("mail");
    /// let done = client.commit().cancel(mail.dedup("reminder-17")).enqueue("mail", "thanks").send_each().await?;
    /// if done.cancelled[0].is_err() {
    ///     println!("the reminder is out already");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for every change: see [`Error`].
    pub async fn send_each(self) -> Result<CommittedEach, Error> {
        self.make_within_hooks(false, CommittedEach::from_wire).await
    }

    async fn make_within_hooks<T: Send + 'static>(
        mut self,
        all_or_nothing: bool,
        read: fn(v1::CommitResponse) -> Result<Result<T, Refusal>, Error>,
    ) -> Result<T, Error> {
        let (hooks, outgoing) = (self.client.hooks.clone(), Outgoing::of_commit(&self.parts, Via::Direct));
        let call = move |headers| {
            hook::add_to_commit(&mut self.parts, &headers);
            self.make(all_or_nothing, read)
        };
        hooks.send(outgoing, call).await
    }

    async fn make<T: Send + 'static>(
        self,
        all_or_nothing: bool,
        read: impl Fn(v1::CommitResponse) -> Result<Result<T, Refusal>, Error> + Send + Sync,
    ) -> Result<T, Error> {
        let client = self.client.clone();
        let parts = v1::CommitRequest { all_or_nothing: Some(all_or_nothing), ..self.into_parts()? };
        let make = |attempt: Attempt| v1::CommitRequest { request_id: Some(attempt.id), ..parts.clone() };
        let read = |response: v1::CommitResponse| {
            let v1::CommitRequest { settle, cancel, reschedule, saga, publish, enqueue, .. } = &parts;
            let asked = [settle.len(), cancel.len(), reschedule.len(), saga.len(), publish.len(), enqueue.len()];
            let got = [
                response.settled.len(),
                response.cancelled.len(),
                response.rescheduled.len(),
                response.saga.len(),
                response.published.len(),
                response.enqueued.len(),
            ];
            if asked != got {
                let found =
                    format!("{got:?} for {asked:?} settlements, cancels, reschedules, sagas, events and enqueues");
                return Err(Error::Protocol { expected: "a result for each part", found });
            }
            read(response)
        };
        client.changing().change(Duration::ZERO, make, commit_service::COMMIT, read).await
    }
}

/// The results of a commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// One result for each settlement and extension, in order.
    pub settled: Vec<SettledPart>,
    /// One result for each cancel, in order.
    pub cancelled: Vec<Cancelled>,
    /// One result for each reschedule, in order.
    pub rescheduled: Vec<Rescheduled>,
    /// One result for each change of a saga, in order.
    pub sagas: Vec<SagaPartResult>,
    /// One result for each event, in order.
    pub published: Vec<Published>,
    /// One result for each enqueue, in order.
    pub enqueued: Vec<Sent>,
    /// The log position of the commit.
    pub position: Position,
}

impl Committed {
    fn from_wire(response: v1::CommitResponse) -> Result<Result<Self, Refusal>, Error> {
        let v1::CommitResponse { position, settled, enqueued, published, cancelled, rescheduled, saga } = response;
        let position = Position::from_wire(position);
        // One refused part refuses the whole commit, so none of the results is a refusal.
        let settled = match all(settled, SettledPart::from_wire)? {
            Ok(settled) => settled,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let cancelled = match all(cancelled, Cancelled::from_wire)? {
            Ok(cancelled) => cancelled,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let rescheduled = match all(rescheduled, Rescheduled::from_wire)? {
            Ok(rescheduled) => rescheduled,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let sagas = match all(saga, |result| SagaPartResult::from_wire(result, position))? {
            Ok(sagas) => sagas,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let published = match all(published, |result| topic::item(result, position))? {
            Ok(published) => published,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let enqueued = match all(enqueued, |result| send::item(result, position))? {
            Ok(enqueued) => enqueued,
            Err(refusal) => return Ok(Err(refusal)),
        };
        Ok(Ok(Self { settled, cancelled, rescheduled, sagas, published, enqueued, position }))
    }
}

/// A result for each part.
type Results<T> = Vec<Result<T, Refusal>>;

fn each<R, T>(results: Vec<R>, read: impl Fn(R) -> Result<Result<T, Refusal>, Error>) -> Result<Results<T>, Error> {
    results.into_iter().map(read).collect()
}

fn all<R, T>(
    results: Vec<R>,
    read: impl Fn(R) -> Result<Result<T, Refusal>, Error>,
) -> Result<Result<Vec<T>, Refusal>, Error> {
    Ok(each(results, read)?.into_iter().collect())
}

/// The results of a commit in which each part has its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedEach {
    /// One result for each settlement and extension, in order.
    pub settled: Vec<Result<SettledPart, Refusal>>,
    /// One result for each cancel, in order.
    pub cancelled: Vec<Result<Cancelled, Refusal>>,
    /// One result for each reschedule, in order.
    pub rescheduled: Vec<Result<Rescheduled, Refusal>>,
    /// One result for each change of a saga, in order.
    pub sagas: Vec<Result<SagaPartResult, Refusal>>,
    /// One result for each event, in order.
    pub published: Vec<Result<Published, Refusal>>,
    /// One result for each enqueue, in order.
    pub enqueued: Vec<Result<Sent, Refusal>>,
    /// The log position of the commit.
    pub position: Position,
}

impl CommittedEach {
    /// How many parts were refused.
    pub fn refused(&self) -> usize {
        self.settled.iter().filter(|part| part.is_err()).count()
            + self.cancelled.iter().filter(|part| part.is_err()).count()
            + self.rescheduled.iter().filter(|part| part.is_err()).count()
            + self.sagas.iter().filter(|part| part.is_err()).count()
            + self.published.iter().filter(|part| part.is_err()).count()
            + self.enqueued.iter().filter(|part| part.is_err()).count()
    }

    fn from_wire(response: v1::CommitResponse) -> Result<Result<Self, Refusal>, Error> {
        let v1::CommitResponse { position, settled, enqueued, published, cancelled, rescheduled, saga } = response;
        let position = Position::from_wire(position);
        Ok(Ok(Self {
            settled: each(settled, SettledPart::from_wire)?,
            cancelled: each(cancelled, Cancelled::from_wire)?,
            rescheduled: each(rescheduled, Rescheduled::from_wire)?,
            sagas: each(saga, |result| SagaPartResult::from_wire(result, position))?,
            published: each(published, |result| topic::item(result, position))?,
            enqueued: each(enqueued, |result| send::item(result, position))?,
            position,
        }))
    }
}

/// The result of one settlement or extension in a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettledPart {
    /// Finished and deleted.
    Acked,
    /// Moved to a dead-letter queue, under its old id.
    DeadLettered,
    /// It waits for its next attempt.
    Delayed {
        /// When the next attempt can start, in cluster time.
        available_at: SystemTime,
    },
    /// It is ready again.
    Ready,
    /// The lease was extended.
    Extended {
        /// What was left of the lease when the commit took effect.
        lease_remaining: Duration,
    },
    /// The queue was purged while the message was leased: the message is deleted.
    Purged,
    /// The message had expired. It is deleted, or dead-lettered if the queue says so. An ack never has this result.
    Expired,
    /// The attempts were used up, and the queue drops such messages: it is deleted.
    Dropped,
}

impl SettledPart {
    fn from_wire(result: v1::SettleResult) -> Result<Result<Self, Refusal>, Error> {
        use v1::settle_result::Outcome;
        Ok(Ok(match result.outcome {
            Some(Outcome::Acked(v1::Acked {})) => SettledPart::Acked,
            Some(Outcome::DeadLettered(_)) => SettledPart::DeadLettered,
            Some(Outcome::Delayed(delayed)) => {
                SettledPart::Delayed { available_at: wire::some_time(delayed.available_at) }
            }
            Some(Outcome::Ready(v1::Ready {})) => SettledPart::Ready,
            Some(Outcome::Extended(extended)) => SettledPart::Extended {
                lease_remaining: extended.lease_remaining.and_then(wire::duration).unwrap_or_default(),
            },
            Some(Outcome::Purged(v1::Purged {})) => SettledPart::Purged,
            Some(Outcome::Expired(v1::Expired {})) => SettledPart::Expired,
            Some(Outcome::Dropped(v1::Dropped {})) => SettledPart::Dropped,
            Some(Outcome::Error(error)) => return Ok(Err(Refusal::from_item(error))),
            None => return Err(no_outcome()),
        }))
    }
}

/// The refused part of a [`Commit`]: its kind, and its index among the parts of that kind, from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// A settlement or an extension.
    Settle(usize),
    /// A cancel.
    Cancel(usize),
    /// A reschedule.
    Reschedule(usize),
    /// A change of a saga.
    Saga(usize),
    /// An event.
    Publish(usize),
    /// An enqueue.
    Enqueue(usize),
}

impl Part {
    /// The part that the metadata of a refusal names.
    pub(crate) fn parse(kind: &str, index: &str) -> Option<Self> {
        let index = index.parse().ok()?;
        match kind {
            "settle" => Some(Part::Settle(index)),
            "cancel" => Some(Part::Cancel(index)),
            "reschedule" => Some(Part::Reschedule(index)),
            "saga" => Some(Part::Saga(index)),
            "publish" => Some(Part::Publish(index)),
            "enqueue" => Some(Part::Enqueue(index)),
            _ => None,
        }
    }
}
