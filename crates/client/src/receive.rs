//! Receiving: messages with their leases.

use std::future::IntoFuture;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use ticketrail_proto::methods::queue_service;
use ticketrail_proto::v1;
use tokio::sync::oneshot;
use tonic::{Request, Response, Status};

use crate::call::Attempt;
use crate::channel::Channel;
use crate::consumer::gone;
use crate::consumer::outbox::{Extend, Hold};
use crate::message::Message;
use crate::method::unary;
use crate::position::Position;
use crate::queue::{Calling, WAIT_DEFAULT};
use crate::saga::{SagaDelivery, SagaTimes};
use crate::settle::{self, Settled, Settlement};
use crate::{Client, Error, Queue, outbox, retry, wire};

/// A receive; set its options, then await it.
///
/// If you drop a receive while it waits, it may have leased messages already. They are delivered again when their
/// leases expire.
#[derive(Debug, Clone)]
#[must_use = "nothing is received until it is awaited"]
pub struct ReceiveCall {
    queue: Queue,
    request: v1::ReceiveRequest,
    wait: Duration,
}

impl ReceiveCall {
    pub(crate) fn new(queue: Queue) -> Self {
        let request = v1::ReceiveRequest {
            namespace: queue.client().namespace().to_owned(),
            queue: queue.name().to_owned(),
            max_messages: 1,
            worker: wire::this_process(),
            fences: queue.client().fences(),
            ..Default::default()
        };
        Self { queue, request, wait: WAIT_DEFAULT }
    }

    /// The maximum number of messages, 1 to 1,000. Default 1.
    pub fn max(mut self, messages: u32) -> Self {
        self.request.max_messages = messages;
        self
    }

    /// The maximum size of the answer, up to 8 MiB. One message always fits. Default 3.5 MiB.
    pub fn max_bytes(mut self, bytes: u64) -> Self {
        self.request.max_bytes = bytes;
        self
    }

    /// How long to wait for the first message, 0 to 60 s. Default 10 s.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// The lease, 1 s to 12 h. Default: the queue's.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.request.lease = Some(wire::to_duration(lease));
        self
    }

    /// The name of the worker, for the history; at most 256 bytes. Default: the name of this machine and the process id.
    pub fn worker(mut self, worker: impl Into<String>) -> Self {
        self.request.worker = worker.into();
        self
    }

    /// Receives from another queue of the namespace too. The messages of earlier queues come first. At most 15 more queues.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let received = client.queue("urgent").receive().also("orders").also("reports").max(16).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn also(mut self, queue: impl Into<String>) -> Self {
        self.request.more_queues.push(queue.into());
        self
    }

    /// Acks the messages as they are received (at most once). Nothing is leased, so there is nothing to settle. If the
    /// answer or the worker is lost, its messages are lost too.
    pub fn auto_ack(mut self) -> TakeCall {
        self.request.auto_ack = true;
        TakeCall(self)
    }

    /// Makes the call. `read` decodes the answer; it also gets the time from which the leases count.
    async fn receive<T: Send + 'static>(
        self,
        read: impl Fn(&Client, v1::ReceiveResponse, Instant) -> Result<T, Error> + Sync,
    ) -> Result<T, Error> {
        let make = |attempt: Attempt| v1::ReceiveRequest {
            request_id: Some(attempt.id),
            wait: Some(wire::to_duration(attempt.wait_left)),
            ..self.request.clone()
        };
        let client = self.queue.client();
        let read = |(response, from): (v1::ReceiveResponse, Instant)| read(client, response, from).map(Ok);
        client.changing().change(self.wait, make, send, read).await
    }
}

/// Makes one attempt of a receive. The answer comes with the time from which its leases count: when the attempt was sent, plus
/// the time for which it waited at the server.
pub(crate) async fn send(
    channel: Channel,
    request: Request<v1::ReceiveRequest>,
) -> Result<Response<(v1::ReceiveResponse, Instant)>, Status> {
    let sent_at = retry::now();
    let response = unary(queue_service::RECEIVE, channel, request).await?;
    Ok(response.map(|received| {
        let waited = received.waited.and_then(wire::duration).unwrap_or_default();
        (received, sent_at + waited)
    }))
}

impl IntoFuture for ReceiveCall {
    type Output = Result<Received, Error>;
    type IntoFuture = Calling<Received>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            self.receive(|client, response, from| {
                let position = response.position.map(|position| Position::from_wire(Some(position)));
                let deliveries =
                    response.deliveries.into_iter().map(|d| Delivery::from_wire(client, d, from)).collect();
                Ok(Received { deliveries, position })
            })
            .await
        })
    }
}

/// A receive that acks its messages at once; await it.
#[derive(Debug, Clone)]
#[must_use = "nothing is received until it is awaited"]
pub struct TakeCall(ReceiveCall);

impl IntoFuture for TakeCall {
    type Output = Result<Taken, Error>;
    type IntoFuture = Calling<Taken>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            self.0
                .receive(|_, response, _| {
                    let position = response.position.map(|position| Position::from_wire(Some(position)));
                    let messages = response.deliveries.into_iter().map(TakenMessage::from_wire).collect();
                    Ok(Taken { messages, position })
                })
                .await
        })
    }
}

/// Messages that were acked as they were received.
#[derive(Debug, Clone, PartialEq)]
pub struct Taken {
    /// The messages, in order of delivery. The list is empty if the wait was over first. It is also empty if the answer
    /// to an earlier attempt was lost, and its messages with it: then [`Position::replayed`] is true.
    pub messages: Vec<TakenMessage>,
    /// The log position of the acks. `None`: there were no messages.
    pub position: Option<Position>,
}

/// A message that was acked as it was received.
#[derive(Debug, Clone, PartialEq)]
pub struct TakenMessage {
    /// The message.
    pub message: Message,
    /// How often it was leased, this time included.
    pub receive_count: u32,
    /// Failures counted in the current failure window.
    pub failures: u32,
}

impl TakenMessage {
    fn from_wire(delivery: v1::Delivery) -> Self {
        Self {
            message: Message::from_wire(delivery.message),
            receive_count: delivery.receive_count,
            failures: delivery.failures,
        }
    }
}

/// The received messages.
#[derive(Debug)]
pub struct Received {
    /// The messages, in order of delivery; empty if the wait was over first.
    pub deliveries: Vec<Delivery>,
    /// The log position of the leases. `None`: there are none.
    pub position: Option<Position>,
}

/// A message with its lease. If you drop it without settling it, the lease expires and the message is delivered again.
#[derive(Debug)]
pub struct Delivery {
    /// The message.
    pub message: Message,
    /// Identifies the lease; opaque.
    pub token: Bytes,
    /// How often the message was leased, this lease included. It grows with each lease: pass it to your own database as
    /// a fencing token.
    pub receive_count: u32,
    /// Failures counted in the current failure window.
    pub failures: u32,
    /// The step of a saga that the message belongs to. `None`: it belongs to no saga.
    pub saga: Option<SagaDelivery>,
    /// Whether the queue has limits that count leases. Then hold no message that you do not work on.
    pub limited: bool,
    /// If the message is the copy of an event: its sequence number in the topic. `None`: it is not, or the topic had no retention.
    pub event_sequence: Option<u64>,
    /// Whether it is the copy of an event that was published before the `from` or the replay that brought it.
    pub replayed: bool,
    /// The progress that an earlier attempt has reported; empty: none.
    pub progress: Bytes,
    first_enqueued_at: Option<SystemTime>,
    pub(crate) saga_times: SagaTimes,
    /// Whether it only asks what the inbox knows of its step.
    pub(crate) is_check: bool,
    /// The UUID of the outbox's row that has sent it to this queue.
    pub(crate) outbox_row: Option<String>,
    own_limits_only: bool,
    /// Whether a `max_leased` counts its lease.
    pub(crate) is_counted: bool,
    /// Whether the server holds its key if it is settled as unavailable.
    pub(crate) holds_key: bool,
    client: Client,
    /// The delivery's place in the consumer that received it. `None`: it did not come from a consumer, and is settled by a
    /// call.
    hold: Option<Hold>,
    lease_ends: Instant,
}

impl Delivery {
    /// A delivery whose lease counts from `from`.
    pub(crate) fn from_wire(client: &Client, mut delivery: v1::Delivery, from: Instant) -> Self {
        let remaining = delivery.lease_remaining.and_then(wire::duration).unwrap_or_default();
        let outbox_row = delivery.message.as_mut().and_then(outbox::take_row);
        let event = delivery.message.as_ref().and_then(|message| message.event.as_ref());
        Self {
            event_sequence: event.map(|event| event.sequence).filter(|sequence| *sequence != 0),
            replayed: event.is_some_and(|event| event.replayed),
            message: Message::from_wire(delivery.message),
            token: delivery.lease_token,
            receive_count: delivery.receive_count,
            failures: delivery.failures,
            saga_times: delivery.saga.as_ref().map(SagaTimes::from_wire).unwrap_or_default(),
            is_check: delivery.saga.as_ref().is_some_and(|saga| saga.check),
            saga: delivery.saga.map(SagaDelivery::from_wire),
            outbox_row,
            limited: delivery.limited,
            progress: delivery.progress,
            first_enqueued_at: delivery.first_enqueued_at.map(|at| wire::some_time(Some(at))),
            own_limits_only: delivery.own_limits_only,
            is_counted: delivery.lease_counted.unwrap_or(delivery.limited),
            holds_key: delivery.holds_key,
            client: client.clone(),
            hold: None,
            lease_ends: from + remaining,
        }
    }

    /// A delivery from a stream. The request that its stamp names was sent at `sent_at`.
    pub(crate) fn of_stream(client: &Client, delivery: v1::Delivery, sent_at: Instant, hold: Hold) -> Self {
        Self { hold: Some(hold), ..Self::from_wire(client, delivery, sent_at) }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Whether the queue names a dependency, whose breaker hears how its leases end. A server that does not tell is taken to
    /// mean every queue with limits.
    pub(crate) fn has_dependency(&self) -> bool {
        self.limited && !self.own_limits_only
    }

    /// When the message was first enqueued. With its id, this tells it from a message of another cluster.
    pub(crate) fn first_enqueued_at(&self) -> SystemTime {
        self.first_enqueued_at.unwrap_or(self.message.enqueued_at)
    }

    /// When the lease ends at the earliest.
    pub(crate) fn lease_ends(&self) -> Instant {
        self.lease_ends
    }

    fn settle(self, settlement: Settlement) -> Settling {
        match self.hold {
            Some(hold) if !settlement.is_long() => {
                // What is done would be done again. What is given back only waits.
                let until = if settlement.is_release() { retry::now() } else { self.lease_ends };
                Settling(Way::Stream(hold.settle(settlement.into_wire(), until)))
            }
            Some(_) | None => {
                let client = self.client;
                Settling(Way::Call(Box::pin(async move { settle::settle_one(&client, settlement).await })))
            }
        }
    }

    /// What is left of the lease, at least. It counts from when the receive, or the last extension, was sent. Zero: the
    /// lease may have ended, and another worker may have the message.
    pub fn lease_remaining(&self) -> Duration {
        self.lease_ends.saturating_duration_since(retry::now())
    }

    /// The work is done: the message is deleted for good.
    ///
    /// # Errors
    /// [`Reason::LeaseLost`](crate::Reason::LeaseLost) if the lease has ended. Another worker may have the message.
    pub fn ack(self) -> Settling {
        let settlement = Settlement::ack(&self);
        self.settle(settlement)
    }

    /// The work is done, with this result, at most 64 KiB. [`Client::get`] shows the result for a while if the queue
    /// retains outcomes.
    ///
    /// # Errors
    /// As for [`Delivery::ack`].
    pub fn ack_with(self, output: impl Into<Bytes>) -> Settling {
        let settlement = Settlement::ack_with(&self, output);
        self.settle(settlement)
    }

    /// The work failed, and another attempt may succeed. One failure is counted. `delay` replaces the queue's backoff.
    ///
    /// # Errors
    /// As for [`Delivery::ack`].
    pub fn retry(self, code: impl Into<String>, text: impl Into<String>, delay: Option<Duration>) -> Settling {
        let settlement = Settlement::retry(&self, code, text, delay);
        self.settle(settlement)
    }

    /// The work failed, and no attempt can succeed: the message is dead-lettered at once.
    ///
    /// # Errors
    /// As for [`Delivery::ack`].
    pub fn reject(self, code: impl Into<String>, text: impl Into<String>) -> Settling {
        let settlement = Settlement::reject(&self, code, text);
        self.settle(settlement)
    }

    /// Rejects the step of a saga, and vouches that none of its attempts had an effect: see [`Settlement::no_effect`].
    ///
    /// # Errors
    /// As for [`Delivery::ack`].
    pub fn no_effect(self, code: impl Into<String>, text: impl Into<String>) -> Settling {
        let settlement = Settlement::no_effect(&self, code, text);
        self.settle(settlement)
    }

    /// The work was not done, because a dependency is unavailable: see [`Settlement::unavailable`].
    ///
    /// # Errors
    /// As for [`Delivery::ack`].
    pub fn unavailable(self, dependency: impl Into<String>, text: impl Into<String>) -> Settling {
        let settlement = Settlement::unavailable(&self, dependency, text);
        self.settle(settlement)
    }

    /// The work was not done: the message is ready again at once, and no failure is counted.
    ///
    /// # Errors
    /// As for [`Delivery::ack`].
    pub fn release(self) -> Settling {
        let settlement = Settlement::release(&self);
        self.settle(settlement)
    }

    /// Extends the lease and returns what is left of it. It ends `lease` from now, 1 s to 12 h, and at most 12 h after
    /// it was granted. `None`: the queue's lease.
    ///
    /// # Errors
    /// As for [`Delivery::ack`].
    pub async fn extend(&mut self, lease: Option<Duration>) -> Result<Duration, Error> {
        let (sent_at, remaining) = match &self.hold {
            Some(hold) => {
                let (reply, extended) = oneshot::channel();
                let lease = lease.map(wire::to_duration);
                let extension = v1::Extension { lease_token: self.token.clone(), lease, ..Default::default() };
                hold.outbox().extend(Extend { extension, asked_at: retry::now(), reply });
                extended.await.map_err(|_| gone())??
            }
            None => settle::extend(&self.client, self.token.clone(), lease).await?,
        };
        self.lease_ends = sent_at + remaining;
        Ok(self.lease_remaining())
    }
}

/// A settlement; await it for its result. If the delivery came from a consumer, the settlement is already on its way,
/// and goes out even if you drop this. Otherwise, and with [`Delivery::no_effect`], nothing happens until you await it.
#[must_use = "only awaiting it tells what became of the message"]
pub struct Settling(Way);

/// How a settlement is sent.
enum Way {
    Call(Calling<Settled>),
    Stream(oneshot::Receiver<Result<Settled, Error>>),
}

impl Future for Settling {
    type Output = Result<Settled, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.0 {
            Way::Call(calling) => calling.as_mut().poll(context),
            Way::Stream(settled) => Pin::new(settled).poll(context).map(|told| told.unwrap_or_else(|_| Err(gone()))),
        }
    }
}

impl std::fmt::Debug for Settling {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Settling").finish_non_exhaustive()
    }
}
