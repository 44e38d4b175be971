//! Dead letters: why they are there, and how they go back.

use std::future::IntoFuture;
use std::time::{Duration, SystemTime};

use ticketrail_proto::methods::dead_letter_service;
use ticketrail_proto::v1;

use crate::call::Attempt;
use crate::given_empty::GivenEmpty;
use crate::message::DeadLetterReason;
use crate::queue::Calling;
use crate::{Client, Error, wire};

/// The messages of one dead-letter queue. It is cheap to clone.
///
/// ```no_run
/// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
/// let dead = client.dead_letters("orders.dlq");
/// for cause in dead.causes().await? {
///     println!("{} times {}: {}", cause.messages, cause.code, cause.text);
/// }
/// // The gateway is back, and can take 500 orders a second.
/// let redrive = dead.redrive().code("GATEWAY_503").rate(500);
/// println!("{} will go back", redrive.count().await?.messages);
/// redrive.await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct DeadLetters {
    client: Client,
    queue: String,
}

impl Client {
    /// Returns the dead letters of a queue: name the dead-letter queue, such as `orders.dlq`. This sends nothing.
    pub fn dead_letters(&self, queue: impl Into<String>) -> DeadLetters {
        DeadLetters { client: self.clone(), queue: queue.into() }
    }

    /// Lists the redrives of all queues of the namespace, by queue, the oldest first. A queue remembers its last 16.
    ///
    /// # Errors
    /// As for every read.
    pub async fn redrives(&self) -> Result<Vec<Redrive>, Error> {
        redrives(self, "").await
    }
}

async fn redrives(client: &Client, queue: &str) -> Result<Vec<Redrive>, Error> {
    let mut found = Vec::new();
    let mut page_token = String::new();
    loop {
        let make = || v1::ListRedrivesRequest {
            namespace: client.namespace().to_owned(),
            queue: queue.to_owned(),
            page_size: 1_000,
            page_token: page_token.clone(),
            stale_ok: false,
        };
        let page = client.reading().read(make, dead_letter_service::LIST_REDRIVES).await?;
        found.extend(page.redrives.into_iter().map(Redrive::from_wire));
        if page.next_page_token.is_empty() {
            return Ok(found);
        }
        page_token = page.next_page_token;
    }
}

impl DeadLetters {
    /// The name of the dead-letter queue.
    pub fn name(&self) -> &str {
        &self.queue
    }

    /// Says why the messages are dead letters: the codes of their last failures, each with its count.
    ///
    /// # Errors
    /// [`Reason::QueueNotFound`](crate::Reason::QueueNotFound); otherwise as for every read.
    pub async fn causes(&self) -> Result<Vec<Cause>, Error> {
        let make = || v1::ListCausesRequest {
            namespace: self.client.namespace().to_owned(),
            queue: self.queue.clone(),
            stale_ok: false,
        };
        let answer = self.client.reading().read(make, dead_letter_service::LIST_CAUSES).await?;
        Ok(answer.causes.into_iter().map(Cause::from_wire).collect())
    }

    /// Moves dead letters back to the queues that they came from. Say which ones, then await it; or ask first with
    /// [`RedriveCall::count`].
    pub fn redrive(&self) -> RedriveCall {
        let request = v1::StartRedriveRequest {
            namespace: self.client.namespace().to_owned(),
            queue: self.queue.clone(),
            ..Default::default()
        };
        RedriveCall { client: self.client.clone(), request, empty: GivenEmpty::default() }
    }

    /// Deletes dead letters for good. Otherwise it is as [`DeadLetters::redrive`].
    pub fn discard(&self) -> RedriveCall {
        let mut call = self.redrive();
        call.request.discard = true;
        call
    }

    /// Ends the redrive that is running, and returns its number. What it has moved stays where it is.
    ///
    /// # Errors
    /// [`Reason::RedriveNotFound`](crate::Reason::RedriveNotFound) if none is running; otherwise as for every change.
    pub async fn cancel(&self) -> Result<u64, Error> {
        let make = |attempt: Attempt| v1::CancelRedriveRequest {
            request_id: Some(attempt.id),
            namespace: self.client.namespace().to_owned(),
            queue: self.queue.clone(),
        };
        let read = |answer: v1::CancelRedriveResponse| Ok(Ok(answer.redrive));
        self.client.changing().change(Duration::ZERO, make, dead_letter_service::CANCEL_REDRIVE, read).await
    }

    /// Lists the last 16 redrives of the queue, the oldest first.
    ///
    /// # Errors
    /// As for every read.
    pub async fn redrives(&self) -> Result<Vec<Redrive>, Error> {
        redrives(&self.client, &self.queue).await
    }
}

/// A redrive to start; await it. It returns the number of the redrive in its queue, which goes on by itself. A dead letter must
/// match all that is said here. An empty code, group or source is refused.
#[derive(Debug, Clone)]
#[must_use = "nothing is moved until it is awaited"]
pub struct RedriveCall {
    client: Client,
    request: v1::StartRedriveRequest,
    empty: GivenEmpty,
}

impl RedriveCall {
    fn filter(&mut self) -> &mut v1::DeadLetterFilter {
        self.request.filter.get_or_insert_default()
    }

    /// Only messages with this code, as [`DeadLetters::causes`] names it.
    pub fn code(mut self, code: impl Into<String>) -> Self {
        self.filter().code = self.empty.note("a code", code.into());
        self
    }

    /// Only messages that are dead letters for this reason; given many times: for one of these.
    pub fn reason_was(mut self, reason: DeadLetterReason) -> Self {
        self.filter().reasons.push(reason.to_wire().into());
        self
    }

    /// Only messages with this tag.
    pub fn tag(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.filter().tags.insert(name.into(), value.into());
        self
    }

    /// Only messages of this group.
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.filter().group = self.empty.note("a group", group.into());
        self
    }

    /// Only messages with this key, by the `key_by` that the queue they came from has now; the empty key is that of the messages
    /// without a value.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.filter().key = Some(key.into());
        self
    }

    /// Only messages that came from this queue. Several queues may share a dead-letter queue.
    pub fn source(mut self, queue: impl Into<String>) -> Self {
        self.filter().source_queue = self.empty.note("a source queue", queue.into());
        self
    }

    /// Only messages that were dead-lettered at or after this time.
    pub fn from(mut self, at: SystemTime) -> Self {
        self.filter().dead_lettered_from = Some(at.into());
        self
    }

    /// Only messages that were dead-lettered at or before this time.
    pub fn until(mut self, at: SystemTime) -> Self {
        self.filter().dead_lettered_until = Some(at.into());
        self
    }

    /// Only this message; given many times: only these, at most 1,000.
    pub fn message(mut self, id: impl Into<String>) -> Self {
        self.filter().message_ids.push(id.into());
        self
    }

    /// All messages go to this queue, and not to those that they came from.
    pub fn to(mut self, queue: impl Into<String>) -> Self {
        self.request.destination = queue.into();
        self
    }

    /// At most so many messages a second, up to 100,000. Default: as fast as they can be written.
    pub fn rate(mut self, messages: u32) -> Self {
        self.request.rate = messages;
        self
    }

    /// At most so many messages. Default: all.
    pub fn max(mut self, messages: u64) -> Self {
        self.request.max_messages = messages;
        self
    }

    /// Only messages that were there at an earlier [`RedriveCall::count`]: its `last_sequence`.
    pub fn last_sequence(mut self, sequence: u64) -> Self {
        self.request.last_sequence = sequence;
        self
    }

    /// Messages that have come back so often stay. Default: 10.
    pub fn max_redrives(mut self, times: u32) -> Self {
        self.request.max_redrives = times;
        self
    }

    /// Why, and who starts it, for the list of redrives.
    pub fn because(mut self, reason: impl Into<String>, author: impl Into<String>) -> Self {
        (self.request.reason, self.request.author) = (reason.into(), author.into());
        self
    }

    /// Counts the messages that would go now, and those that would stay. Nothing changes.
    ///
    /// # Errors
    /// As for the redrive itself.
    pub async fn count(&self) -> Result<RedriveCount, Error> {
        self.empty.check()?;
        let answer = self.client.reading().read(|| self.request.clone(), dead_letter_service::COUNT_REDRIVE).await?;
        Ok(RedriveCount {
            messages: answer.messages,
            stayed: Stayed::from_wire(answer.stayed),
            last_sequence: answer.last_sequence,
        })
    }
}

impl IntoFuture for RedriveCall {
    type Output = Result<u64, Error>;
    type IntoFuture = Calling<u64>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            self.empty.check()?;
            let make =
                |attempt: Attempt| v1::StartRedriveRequest { request_id: Some(attempt.id), ..self.request.clone() };
            let read = |answer: v1::StartRedriveResponse| Ok(Ok(answer.redrive));
            self.client.changing().change(Duration::ZERO, make, dead_letter_service::START_REDRIVE, read).await
        })
    }
}

/// The dead letters of a queue that have one code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cause {
    /// The code of the last failure, as the worker gave it. Or `LEASE_EXPIRED`, `EXPIRED` (its time to live was over), `NO_CODE`,
    /// or `OTHER` for all further codes once the queue has 1,000.
    pub code: String,
    /// Dead letters in the queue now.
    pub messages: u64,
    /// When the first of them was dead-lettered. It may be gone by now.
    pub first_at: SystemTime,
    /// When the last one was dead-lettered.
    pub last_at: SystemTime,
    /// The id of the last one. It may be gone by now.
    pub example_id: String,
    /// The queue that it came from.
    pub source_queue: String,
    /// The worker that failed last; empty: it has no name, or none has failed.
    pub worker: String,
    /// What that worker said.
    pub text: String,
}

impl Cause {
    fn from_wire(cause: v1::Cause) -> Self {
        Self {
            code: cause.code,
            messages: cause.messages,
            first_at: wire::some_time(cause.first_at),
            last_at: wire::some_time(cause.last_at),
            example_id: cause.example_id,
            source_queue: cause.source_queue,
            worker: cause.worker,
            text: cause.text,
        }
    }
}

/// What a redrive would do.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RedriveCount {
    /// Messages that would be moved, or discarded.
    pub messages: u64,
    /// Messages that match, but would stay.
    pub stayed: Stayed,
    /// For [`RedriveCall::last_sequence`], so that the redrive takes exactly the messages that were counted.
    pub last_sequence: u64,
}

/// How many dead letters match a redrive, but stay, and why.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stayed {
    /// A worker has received them from the dead-letter queue.
    pub leased: u64,
    /// Their queue does not exist.
    pub queue_missing: u64,
    /// Their queue is closed.
    pub queue_closed: u64,
    /// A newer message has their dedup id: the producer has sent the work again.
    pub superseded: u64,
    /// They have come back too often already.
    pub redriven_too_often: u64,
    /// They had followed a failed message of their group, which came back in this redrive and has failed again.
    pub group_failed: u64,
    /// They are larger than `max_bytes` of their queue.
    pub too_large: u64,
}

impl Stayed {
    fn from_wire(stayed: Option<v1::Stayed>) -> Self {
        let v1::Stayed { leased, queue_missing, queue_closed, superseded, redriven_too_often, group_failed, too_large } =
            stayed.unwrap_or_default();
        Self { leased, queue_missing, queue_closed, superseded, redriven_too_often, group_failed, too_large }
    }

    /// All of them.
    pub fn total(&self) -> u64 {
        let Self { leased, queue_missing, queue_closed, superseded, redriven_too_often, group_failed, too_large } =
            *self;
        [leased, queue_missing, queue_closed, superseded, redriven_too_often, group_failed, too_large].iter().sum()
    }
}

/// A redrive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Redrive {
    /// The dead-letter queue.
    pub queue: String,
    /// Its number in that queue, from 1.
    pub number: u64,
    /// Its state.
    pub state: RedriveState,
    /// The queue to which all messages go; empty: each to the queue that it came from.
    pub destination: String,
    /// Whether the messages are deleted.
    pub discard: bool,
    /// The code that its messages have; empty: any.
    pub code: String,
    /// Messages a second; 0: as fast as they can be written.
    pub rate: u32,
    /// Messages moved, or discarded.
    pub messages: u64,
    /// Messages that match, but stay.
    pub stayed: Stayed,
    /// When it started.
    pub started_at: SystemTime,
    /// When it ended. `None`: it is running.
    pub ended_at: Option<SystemTime>,
    /// The full queue for which it waits. `None`: it waits for none.
    pub waits_for: Option<String>,
    /// Why it was started.
    pub reason: String,
    /// The person or program that started it.
    pub author: String,
}

impl Redrive {
    fn from_wire(redrive: v1::Redrive) -> Self {
        let state = RedriveState::from_wire(redrive.state());
        let request = redrive.request.unwrap_or_default();
        Self {
            queue: request.queue,
            number: redrive.redrive,
            state,
            destination: request.destination,
            discard: request.discard,
            code: request.filter.map(|filter| filter.code).unwrap_or_default(),
            rate: request.rate,
            messages: redrive.messages,
            stayed: Stayed::from_wire(redrive.stayed),
            started_at: wire::some_time(redrive.started_at),
            ended_at: wire::maybe_time(redrive.ended_at),
            waits_for: Some(redrive.waits_for_queue).filter(|queue| !queue.is_empty()),
            reason: request.reason,
            author: request.author,
        }
    }
}

/// The state of a redrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RedriveState {
    /// It goes on.
    Running,
    /// It has looked at every dead letter that it may take.
    Completed,
    /// It was cancelled.
    Cancelled,
    /// A state that this version does not know.
    Other,
}

impl RedriveState {
    /// The state's name.
    pub fn as_str(self) -> &'static str {
        match self {
            RedriveState::Running => "running",
            RedriveState::Completed => "completed",
            RedriveState::Cancelled => "cancelled",
            RedriveState::Other => "other",
        }
    }

    fn from_wire(state: v1::RedriveState) -> Self {
        match state {
            v1::RedriveState::Unspecified => RedriveState::Other,
            v1::RedriveState::Running => RedriveState::Running,
            v1::RedriveState::Completed => RedriveState::Completed,
            v1::RedriveState::Cancelled => RedriveState::Cancelled,
        }
    }
}
