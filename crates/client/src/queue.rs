//! One queue: send, receive and peek.

use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::time::{Duration, SystemTime};

use ticketrail_proto::methods::queue_service;
use ticketrail_proto::v1;

use crate::Found;
use crate::cancel::MessageRef;
use crate::message::{MessageInfo, MessageState, NewMessage};
use crate::receive::ReceiveCall;
use crate::send::{self, SendCall, Sent};
use crate::{Batch, Client, Consumer, Error, Producer, Worker};

/// The future that a call becomes when it is awaited.
pub(crate) type Calling<T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>;

/// One queue of one namespace. It is cheap to clone.
#[derive(Debug, Clone)]
pub struct Queue {
    client: Client,
    name: String,
}

impl Queue {
    pub(crate) fn new(client: Client, name: String) -> Self {
        Self { client, name }
    }

    /// The queue's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Sends one message. Set its options, then await it.
    ///
    /// The answer means that the message is synced to disk on a quorum. If the queue does not exist, it is created,
    /// unless the server forbids it.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let sent = client
    ///     .queue("orders")
    ///     .send(r#"{"table": 7}"#)
    ///     .content_type("application/json")
    ///     .tag("customer", "alice")
    ///     .delay(Duration::from_secs(600))
    ///     .await?;
    /// println!("{} is ready at {:?}", sent.message_id, sent.available_at);
    /// # Ok(())
    /// # }
    /// ```
    pub fn send(&self, message: impl Into<NewMessage>) -> SendCall {
        SendCall::new(self.clone(), message.into())
    }

    /// Sends up to 1,000 messages, 4 MiB together, in one call. They become visible in one step. Each has its own result.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let batch = client.queue("orders").send_batch(["first", "second"]).await?;
    /// for result in batch.results {
    ///     println!("{}", result?.message_id);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for every change: see [`Error`]. A full queue refuses single messages, not the whole call, and the client
    /// does not wait for room.
    pub async fn send_batch<M: Into<NewMessage>>(
        &self,
        messages: impl IntoIterator<Item = M>,
    ) -> Result<Batch<Sent>, Error> {
        send::send_batch(self, messages.into_iter().map(Into::into).collect()).await
    }

    /// As [`Queue::send_batch`], but if one message is refused, all are. Then nothing happened, and
    /// [`Refusal::part`](crate::Refusal::part) says which message was refused.
    ///
    /// # Errors
    /// As for every change: see [`Error`]. If the queue is full, the client waits for room as its policy says.
    pub async fn send_all_or_nothing<M: Into<NewMessage>>(
        &self,
        messages: impl IntoIterator<Item = M>,
    ) -> Result<Vec<Sent>, Error> {
        send::send_all(self, messages.into_iter().map(Into::into).collect()).await
    }

    /// Identifies a message by its dedup id, as long as this queue remembers it. For [`Client::get`],
    /// [`Client::cancel`] and [`Client::reschedule`].
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let orders = client.queue("orders");
    /// orders.send("one table for two").dedup("order-17").await?;
    /// client.cancel(orders.dedup("order-17")).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn dedup(&self, dedup_id: impl Into<String>) -> MessageRef {
        MessageRef::Dedup { queue: self.name.clone(), dedup_id: dedup_id.into() }
    }

    /// Sends many messages over a stream, with up to 256 in flight. [`Producer::builder`] has more options. Must be
    /// called within a Tokio runtime.
    pub fn producer(&self) -> Producer {
        Producer::builder(self).start()
    }

    /// Leases messages. By default, it waits up to 10 s for one message. Set its options, then await it.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let received = client.queue("orders").receive().max(16).lease(Duration::from_secs(30)).worker("w1").await?;
    /// for delivery in received.deliveries {
    ///     match std::str::from_utf8(&delivery.message.body) {
    ///         Ok(_order) => delivery.ack().await?,
    ///         Err(_) => delivery.reject("NOT_TEXT", "expected UTF-8").await?,
    ///     };
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn receive(&self) -> ReceiveCall {
        ReceiveCall::new(self.clone())
    }

    /// Receives over a stream: the server pushes up to 32 deliveries at a time. [`Consumer::builder`] has more options.
    /// Must be called within a Tokio runtime.
    pub fn consumer(&self) -> Consumer {
        Consumer::builder(self).start()
    }

    /// Calls a handler for each message, 8 at a time by default. [`Worker::run`] starts it.
    pub fn worker(&self) -> Worker {
        Worker::builder(self)
    }

    /// Shows the messages in one state, without receiving them. By default, it shows a page of up to 100 ready messages.
    ///
    /// ```no_run
    /// # use ticketrail_client::MessageState;
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let page = client.queue("orders").peek().state(MessageState::Delayed).await?;
    /// for info in page.messages {
    ///     println!("{} is due at {:?}", info.message.id, info.available_at);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn peek(&self) -> Peek {
        let request = v1::PeekRequest {
            namespace: self.client.namespace().to_owned(),
            queue: self.name.clone(),
            state: v1::MessageState::Ready.into(),
            ..Default::default()
        };
        Peek { client: self.client.clone(), request }
    }
}

/// A request for a page of messages; await it.
#[derive(Debug, Clone)]
#[must_use = "nothing is asked until it is awaited"]
pub struct Peek {
    client: Client,
    request: v1::PeekRequest,
}

impl Peek {
    /// The state of the messages. Default: ready.
    pub fn state(mut self, state: MessageState) -> Self {
        self.request.state = state.to_wire().into();
        self
    }

    /// The maximum number of messages in a page, 1 to 1,000. Default 100. A page has at most 3.5 MiB.
    pub fn page_size(mut self, size: u32) -> Self {
        self.request.page_size = size;
        self
    }

    /// Continues after a previous page: its [`PeekPage::next`].
    pub fn after(mut self, token: impl Into<String>) -> Self {
        self.request.page_token = token.into();
        self
    }

    /// Leaves out the bodies.
    pub fn omit_bodies(mut self) -> Self {
        self.request.omit_bodies = true;
        self
    }

    /// Allows a stale answer: the node answers from what it has applied, without asking the leader.
    pub fn stale_ok(mut self) -> Self {
        self.request.stale_ok = true;
        self
    }

    fn filter(&mut self) -> &mut v1::PeekFilter {
        self.request.filter.get_or_insert_default()
    }

    /// Only messages of this group. A message must match all filters that are set. With a filter, a page may be empty
    /// although more pages follow.
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.filter().group = group.into();
        self
    }

    /// Only messages with this key; the empty key is that of the messages without a value. A dead letter also matches by the key
    /// that a redrive would give it.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.filter().key = Some(key.into());
        self
    }

    /// Only messages of this type.
    pub fn message_type(mut self, message_type: impl Into<String>) -> Self {
        self.filter().r#type = message_type.into();
        self
    }

    /// Only messages with this tag.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.filter().tags.insert(key.into(), value.into());
        self
    }

    /// Only messages of this priority, 0 to 9.
    pub fn priority(mut self, priority: u8) -> Self {
        self.filter().priority = Some(priority.into());
        self
    }

    /// Only messages that were added to the queue at or before this time.
    pub fn enqueued_until(mut self, at: SystemTime) -> Self {
        self.filter().enqueued_until = Some(at.into());
        self
    }

    /// Only messages with at least this many failures.
    pub fn min_failures(mut self, failures: u32) -> Self {
        self.filter().min_failures = failures;
        self
    }
}

impl IntoFuture for Peek {
    type Output = Result<PeekPage, Error>;
    type IntoFuture = Calling<PeekPage>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let page = self.client.reading().read(|| self.request.clone(), queue_service::PEEK).await?;
            let messages = page.messages.into_iter().map(MessageInfo::from_wire).collect();
            Ok(PeekPage { messages, next: crate::wire::maybe_text(page.next_page_token) })
        })
    }
}

/// A page of messages.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct PeekPage {
    /// The messages.
    pub messages: Vec<MessageInfo>,
    /// Where the next page starts. `None`: this is the last page.
    pub next: Option<String>,
}

/// Reads a message or its outcome. The server may wait up to `wait` for the outcome.
pub(crate) async fn get(client: &Client, message: MessageRef, wait: Duration) -> Result<Found, Error> {
    let make = |wait: Duration| {
        let namespace = client.namespace().to_owned();
        let wait = (!wait.is_zero()).then(|| crate::wire::to_duration(wait));
        match message.clone() {
            MessageRef::Id(message_id) => v1::GetRequest { message_id, namespace, wait, ..Default::default() },
            MessageRef::Dedup { queue, dedup_id } => {
                v1::GetRequest { queue, dedup_id, namespace, wait, ..Default::default() }
            }
        }
    };
    let answer = client.reading().long_poll(wait, make, queue_service::GET).await?;
    let none = || Error::Protocol { expected: "a message or its outcome", found: "neither".to_owned() };
    Found::from_wire(answer).ok_or_else(none)
}

/// How long a receive waits by default.
pub(crate) const WAIT_DEFAULT: Duration = Duration::from_secs(10);
