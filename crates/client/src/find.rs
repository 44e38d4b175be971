//! The search: all that a namespace knows under a text.

use std::future::IntoFuture;
use std::time::SystemTime;

use ticketrail_proto::methods::admin_service;
use ticketrail_proto::v1;

use crate::queue::Calling;
use crate::saga::SagaInfo;
use crate::{Admin, Client, DeadLetter, Error, First, HeldBy, MessageState, wire};

impl Admin {
    /// Finds all that the namespace knows under a text, such as an order number: sagas by id and search key; messages
    /// in any queue and any state by id, dedup id and group, dead letters included; and finished messages while a queue
    /// remembers them.
    ///
    /// The answer is a page. While it has a [`Findings::next`], there may be more, even if the page is empty.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let found = client.admin().find("9001").await?;
    /// for message in found.messages {
    ///     println!("{} in {}", message.message_id, message.queue);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for every read.
    pub fn find(&self, text: impl Into<String>) -> FindCall {
        let namespace = self.client().namespace().to_owned();
        let request = v1::FindRequest { namespace, text: text.into(), ..Default::default() };
        FindCall { client: self.client().clone(), request }
    }
}

/// A search; await it.
#[derive(Debug, Clone)]
#[must_use = "nothing is asked until it is awaited"]
pub struct FindCall {
    client: Client,
    request: v1::FindRequest,
}

impl FindCall {
    /// The maximum number of finds in a page, 1 to 100. Default 100.
    pub fn page_size(mut self, size: u32) -> Self {
        self.request.page_size = size;
        self
    }

    /// Continues after a previous page: its [`Findings::next`].
    pub fn after(mut self, token: impl Into<String>) -> Self {
        self.request.page_token = token.into();
        self
    }
}

impl IntoFuture for FindCall {
    type Output = Result<Findings, Error>;
    type IntoFuture = Calling<Findings>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let page = self.client.reading().read(|| self.request.clone(), admin_service::FIND).await?;
            Ok(Findings {
                sagas: page.sagas.into_iter().map(SagaInfo::from_wire).collect(),
                messages: page.messages.into_iter().map(FoundMessage::from_wire).collect(),
                finished: page.finished.into_iter().map(FinishedMessage::from_wire).collect(),
                next: wire::maybe_text(page.next_page_token),
            })
        })
    }
}

/// A page of what a search finds.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Findings {
    /// Sagas with this id or search key, without steps, events and payloads.
    pub sagas: Vec<SagaInfo>,
    /// Messages with this id, dedup id or group.
    pub messages: Vec<FoundMessage>,
    /// Finished messages with this id or dedup id.
    pub finished: Vec<FinishedMessage>,
    /// The token of the next page, for [`FindCall::after`]. `None`: this is the last page.
    pub next: Option<String>,
}

/// A message that was found, without its body. [`Client::get`] shows the rest.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct FoundMessage {
    /// Its id.
    pub message_id: String,
    /// The namespace of its queue.
    pub namespace: String,
    /// The queue that it is in.
    pub queue: String,
    /// Its state. `None`: a state that this version does not know.
    pub state: Option<MessageState>,
    /// When its worker got it; if no worker has it, when it was added to this queue.
    pub since: SystemTime,
    /// When it becomes ready; only if it is delayed.
    pub available_at: Option<SystemTime>,
    /// The worker that has it, as named in its receive.
    pub worker: String,
    /// Failures counted in the current failure window.
    pub failures: u32,
    /// Its group; empty: none.
    pub group: String,
    /// Its key, which is empty if the message has no value for the queue's `key_by`. `None`: it has no key.
    pub key: Option<String>,
    /// Its dedup id; empty: none.
    pub dedup_id: String,
    /// Why it is a dead letter. `None`: it is not one.
    pub dead_letter: Option<DeadLetter>,
    /// Why no worker gets it now, although it waits for nothing of its own. `None`: nothing holds it.
    pub held_by: Option<HeldBy>,
}

impl FoundMessage {
    fn from_wire(message: v1::FoundMessage) -> Self {
        Self {
            state: MessageState::from_wire(message.state()),
            message_id: message.message_id,
            namespace: message.namespace,
            queue: message.queue,
            since: wire::some_time(message.since),
            available_at: wire::maybe_time(message.available_at),
            worker: message.worker,
            failures: message.failures,
            group: message.group,
            key: message.key,
            dedup_id: message.dedup_id,
            dead_letter: message.dead_letter.map(DeadLetter::from_wire),
            held_by: message.held_by.map(HeldBy::from_wire),
        }
    }
}

/// A message that has finished, while a queue remembers its dedup id or keeps its outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FinishedMessage {
    /// Its id.
    pub message_id: String,
    /// The namespace of the queue.
    pub namespace: String,
    /// The queue that remembers it: where it was acked if its outcome is kept, else where it was enqueued.
    pub queue: String,
    /// How it has finished: acked, expired or dropped.
    pub state: First,
    /// When it was acked. `None`: its outcome is not kept.
    pub finished_at: Option<SystemTime>,
    /// The worker that acked it, as named in its receive; empty if its outcome is not kept.
    pub worker: String,
}

impl FinishedMessage {
    fn from_wire(message: v1::FinishedMessage) -> Self {
        Self {
            state: First::from_wire(v1::FirstMessage { state: message.state, ..Default::default() }),
            message_id: message.message_id,
            namespace: message.namespace,
            queue: message.queue,
            finished_at: wire::maybe_time(message.finished_at),
            worker: message.worker,
        }
    }
}
