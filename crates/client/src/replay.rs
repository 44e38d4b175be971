//! The kept events of a topic: read them, or copy them to a subscription once more.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use ticketrail_proto::methods::topic_service;
use ticketrail_proto::v1;

use crate::call::Attempt;
use crate::{Client, Error, EventPosition, Gap, Topic, wire};

impl Topic {
    /// Prepares a replay of the kept events from `from` on, to a subscribed queue. The subscription stays live, so the copies are
    /// in order among themselves only. [`Admin::topic`](crate::Admin::topic) shows the progress.
    ///
    /// ```no_run
    /// # use ticketrail_client::EventPosition;
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let replay = client.topic("order-events").replay("mail", EventPosition::Sequence(1_200)).rate(500);
    /// println!("{} events would be copied", replay.count().await?.events);
    /// replay.start().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn replay(&self, queue: impl Into<String>, from: EventPosition) -> ReplayCall {
        let request = v1::StartReplayRequest {
            namespace: self.client().namespace().to_owned(),
            topic: self.name().to_owned(),
            queue: queue.into(),
            from: Some(from.to_wire()),
            ..Default::default()
        };
        ReplayCall { client: self.client().clone(), request }
    }

    /// Ends the running replay to a queue. The copies that it has made stay.
    ///
    /// # Errors
    /// [`Reason::Invalid`](crate::Reason::Invalid) if no replay is running; otherwise as for every change: see [`Error`].
    pub async fn cancel_replay(&self, queue: &str) -> Result<(), Error> {
        let make = |attempt: Attempt| v1::CancelReplayRequest {
            request_id: Some(attempt.id),
            namespace: self.client().namespace().to_owned(),
            topic: self.name().to_owned(),
            queue: queue.to_owned(),
        };
        self.client().changing().change(Duration::ZERO, make, topic_service::CANCEL_REPLAY, |_| Ok(Ok(()))).await
    }

    /// Prepares a read of the kept events, the oldest first. It consumes nothing.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let mut read = client.topic("order-events").read().aggregate("order-7");
    /// while let Some(events) = read.next_page().await? {
    ///     events.iter().for_each(|event| println!("{} {}", event.sequence, event.event_type));
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn read(&self) -> ReadEvents {
        let (namespace, topic) = (self.client().namespace().to_owned(), self.name().to_owned());
        let request = v1::ReadEventsRequest { namespace, topic, ..Default::default() };
        ReadEvents { client: self.client().clone(), request, is_done: false, gap: None, first_kept: None }
    }
}

/// A replay that has not started: see [`Topic::replay`].
#[derive(Debug, Clone)]
#[must_use]
#[non_exhaustive]
pub struct ReplayCall {
    client: Client,
    request: v1::StartReplayRequest,
}

impl ReplayCall {
    /// The last event. Without it, the replay ends with the event that is the newest at its start.
    pub fn until(mut self, until: EventPosition) -> Self {
        self.request.until = Some(until.to_wire());
        self
    }

    /// Copies a second, at most 100,000; 0: no limit.
    pub fn rate(mut self, rate: u32) -> Self {
        self.request.rate = rate;
        self
    }

    /// A dry run: counts what the replay would copy. Nothing changes.
    ///
    /// # Errors
    /// What [`ReplayCall::start`] would fail with; otherwise as for every read.
    pub async fn count(&self) -> Result<ReplayCount, Error> {
        let v1::CountReplayResponse { first_sequence, last_sequence, events, bytes, missed, origin: _, gap } =
            self.client.reading().read(|| self.request.clone(), topic_service::COUNT_REPLAY).await?;
        let gap = Gap::from_wire(gap);
        Ok(ReplayCount { sequences: first_sequence..=last_sequence, events, bytes, missed, gap })
    }

    /// Starts the replay, and returns the sequence numbers that it reads. It goes on in the cluster. Events that the topic does not
    /// keep are counted in the [`gap`](crate::Cursor::gap) of its cursor, and beforehand by [`ReplayCall::count`].
    ///
    /// # Errors
    /// [`Reason::SubscriptionNotFound`](crate::Reason::SubscriptionNotFound); [`Reason::Invalid`](crate::Reason::Invalid) if the
    /// topic has no retention, the queue feeds a saga, or the subscription is behind or has a running replay; otherwise as for
    /// every change: see [`Error`].
    pub async fn start(self) -> Result<RangeInclusive<u64>, Error> {
        let make = |attempt: Attempt| v1::StartReplayRequest { request_id: Some(attempt.id), ..self.request.clone() };
        let read = |answer: v1::StartReplayResponse| Ok(Ok(answer.first_sequence..=answer.last_sequence));
        self.client.changing().change(Duration::ZERO, make, topic_service::START_REPLAY, read).await
    }
}

/// What a replay would do.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplayCount {
    /// The sequence numbers that it would read.
    pub sequences: RangeInclusive<u64>,
    /// Events that match the subscription's filter, and would be copied.
    pub events: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Events of the range that are certainly not kept.
    pub missed: u64,
    /// What the topic does not keep of the range. `None`: nothing is missing.
    pub gap: Option<Gap>,
}

/// A read of kept events, page by page: see [`Topic::read`].
#[derive(Debug, Clone)]
#[must_use]
#[non_exhaustive]
pub struct ReadEvents {
    client: Client,
    request: v1::ReadEventsRequest,
    is_done: bool,
    gap: Option<Gap>,
    first_kept: Option<u64>,
}

impl ReadEvents {
    /// The first event. Without it, the read begins with the oldest.
    pub fn from(mut self, from: EventPosition) -> Self {
        self.request.from = Some(from.to_wire());
        self
    }

    /// The last event. Without it, the read ends with the newest.
    pub fn until(mut self, until: EventPosition) -> Self {
        self.request.until = Some(until.to_wire());
        self
    }

    /// Only the events of this aggregate.
    pub fn aggregate(mut self, id: impl Into<String>) -> Self {
        self.request.aggregate_id = id.into();
        self
    }

    /// The most events of a page, 1 to 1,000; by default 100. A page of large events has fewer.
    pub fn page_size(mut self, size: u32) -> Self {
        self.request.page_size = size;
        self
    }

    /// The events that the pages so far have left out, because the topic does not keep them. `None`: there are none.
    pub fn gap(&self) -> Option<Gap> {
        self.gap
    }

    /// The sequence number of the oldest event that the topic kept when the first page was read; if there was none, that of the next
    /// event. `None`: no page was read yet.
    pub fn first_kept_sequence(&self) -> Option<u64> {
        self.first_kept
    }

    /// Reads the next page. `None`: there are no more events. [`ReadEvents::gap`] tells whether any were left out.
    ///
    /// # Errors
    /// [`Reason::TopicNotFound`](crate::Reason::TopicNotFound); [`Reason::Invalid`](crate::Reason::Invalid) if the topic has no
    /// retention; otherwise as for every read.
    pub async fn next_page(&mut self) -> Result<Option<Vec<KeptEvent>>, Error> {
        if self.is_done {
            return Ok(None);
        }
        let page = self.client.reading().read(|| self.request.clone(), topic_service::READ_EVENTS).await?;
        self.gap = Gap::sum(self.gap, Gap::from_wire(page.gap));
        self.first_kept = self.first_kept.or(Some(page.first_kept_sequence));
        self.is_done = page.next_page_token.is_empty();
        self.request.page_token = page.next_page_token;
        Ok((!page.events.is_empty()).then(|| page.events.into_iter().map(KeptEvent::from_wire).collect()))
    }
}

/// An event that a topic keeps.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeptEvent {
    /// Its sequence number in the topic, from 1.
    pub sequence: u64,
    /// When it was published.
    pub published_at: SystemTime,
    /// The publisher's id of the event; empty: none.
    pub event_id: String,
    /// What the event is about; empty: nothing.
    pub aggregate_id: String,
    /// The version of the aggregate after the event; 0: none.
    pub version: u64,
    /// The event's type.
    pub event_type: String,
    /// The body.
    pub body: Bytes,
    /// The body's media type.
    pub content_type: String,
    /// Tags.
    pub tags: BTreeMap<String, String>,
    /// Headers.
    pub headers: BTreeMap<String, String>,
    /// Connects the event to a request.
    pub correlation_id: String,
    /// The queue for replies.
    pub reply_to: String,
}

impl KeptEvent {
    fn from_wire(kept: v1::KeptEvent) -> Self {
        let event = kept.event.unwrap_or_default();
        Self {
            sequence: kept.sequence,
            published_at: wire::some_time(kept.published_at),
            event_id: event.event_id,
            aggregate_id: event.aggregate_id,
            version: event.version,
            event_type: event.r#type,
            body: event.body,
            content_type: event.content_type,
            tags: event.tags,
            headers: event.headers,
            correlation_id: event.correlation_id,
            reply_to: event.reply_to,
        }
    }
}
