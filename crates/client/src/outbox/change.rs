//! The change in a row: a commit with one part. The SDKs write it, and the relay reads it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use ticketrail_proto::v1;
use ticketrail_proto::v1::new_message::Available;
use ticketrail_proto::v1::saga_part::Change as SagaChange;

use super::limits;
use crate::hook::Operation;
use crate::{Commit, wire};

/// The header by which a processed marker knows a row that is sent twice: the row's UUID, a space, and its queue or topic.
const ROW_HEADER: &str = "ticketrail-row";

/// Names the row in the `headers` of what it sends to `destination`, unless they are full. Only the relay needs this.
pub fn add_row_header(headers: &mut BTreeMap<String, String>, uuid: &str, destination: &str) {
    headers.insert(ROW_HEADER.to_owned(), format!("{uuid} {destination}"));
    if headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > limits::HEADERS {
        headers.remove(ROW_HEADER);
    }
}

/// Removes that header, so that no handler passes it on, and returns the UUID. `None`: the row has not sent the message itself, as with
/// a copy in another queue, or a replay.
pub(crate) fn take_row(message: &mut v1::Message) -> Option<String> {
    let header = message.headers.remove(ROW_HEADER)?;
    let (uuid, destination) = header.split_once(' ')?;
    let is_its_own = match &message.event {
        Some(event) => destination == event.topic && !event.replayed,
        None => destination == message.queue,
    };
    is_its_own.then(|| uuid.to_owned())
}

/// What a change of a saga does, and to which. `None`: the outbox does not take it.
pub(super) fn of_saga(part: &v1::SagaPart) -> Option<(Operation, &v1::SagaKey)> {
    match part.change.as_ref()? {
        SagaChange::Start(start) => Some((Operation::Start, start.saga.as_ref()?)),
        SagaChange::Complete(complete) => Some((Operation::Signal, complete.saga.as_ref()?)),
        SagaChange::Cancel(cancel) => Some((Operation::Cancel, cancel.saga.as_ref()?)),
        SagaChange::Retry(_) => None,
    }
}

/// The columns `queue` and `aggregate` of a change. Both are empty if it is none that the outbox takes.
pub(super) fn address(parts: &v1::CommitRequest) -> (String, &str) {
    let others = parts.settle.len() + parts.cancel.len() + parts.reschedule.len();
    let found = match (&parts.enqueue[..], &parts.publish[..], &parts.saga[..], others) {
        ([part], [], [], 0) => part.message.as_ref().map(|message| ("queue", &part.queue, &message.group)),
        ([], [part], [], 0) => part.event.as_ref().map(|event| ("topic", &part.topic, &event.aggregate_id)),
        ([], [], [part], 0) => of_saga(part).map(|(_, saga)| ("saga", &saga.definition, &saga.id)),
        _ => None,
    };
    found.map_or_else(Default::default, |(kind, name, aggregate)| (format!("@{kind} {name}"), aggregate.as_str()))
}

/// A change that an SDK has written. Only the relay needs this.
#[derive(Debug, Clone)]
pub struct Change(v1::CommitRequest);

impl Change {
    /// Reads the column `body_bytes`.
    ///
    /// # Errors
    /// If it is not one send, publish, start, signal or cancel.
    pub fn decode(bytes: Bytes) -> Result<Self, String> {
        let parts =
            v1::CommitRequest::decode(bytes).map_err(|error| format!("expected a change of an SDK, but {error}"))?;
        if address(&parts).0.is_empty() {
            return Err("expected one send, publish, start, signal or cancel, but got something else".to_owned());
        }
        Ok(Self(parts))
    }

    /// What the column `queue` must be.
    pub fn destination(&self) -> String {
        address(&self.0).0
    }

    /// The namespace of the client that has written it.
    pub fn namespace(&self) -> &str {
        if self.0.namespace.is_empty() { "default" } else { &self.0.namespace }
    }

    /// The tags of a send.
    pub fn tags(&self) -> Option<&BTreeMap<String, String>> {
        self.message().map(|message| &message.tags)
    }

    /// The headers of a send or a start.
    pub fn headers(&self) -> Option<&BTreeMap<String, String>> {
        self.message().map(|message| &message.headers).or_else(|| self.start().map(|start| &start.headers))
    }

    /// The input of a start; empty for any other change.
    pub fn input(&self) -> &[u8] {
        self.start().map(|start| &start.input[..]).unwrap_or_default()
    }

    fn message(&self) -> Option<&v1::NewMessage> {
        self.0.enqueue.first()?.message.as_ref()
    }

    fn start(&self) -> Option<&v1::StartSagaRequest> {
        let SagaChange::Start(start) = self.0.saga.first()?.change.as_ref()? else { return None };
        Some(start)
    }

    /// Counts a message's delay and time to live from when the row was written, `age` ago.
    #[must_use]
    pub fn aged(mut self, age: Duration) -> Self {
        for message in self.0.enqueue.iter_mut().filter_map(|part| part.message.as_mut()) {
            let ready_for = match &mut message.available {
                Some(Available::Delay(delay)) => {
                    let Some(whole) = wire::duration(*delay) else { continue };
                    *delay = wire::to_duration(whole.saturating_sub(age));
                    age.saturating_sub(whole)
                }
                Some(Available::AvailableAt(_)) => Duration::ZERO,
                None => age,
            };
            if let Some(ttl) = message.ttl.and_then(wire::duration) {
                message.ttl = Some(wire::to_duration(ttl.saturating_sub(ready_for).max(Duration::from_millis(1))));
            }
        }
        self
    }

    /// Gives a message without a dedup id, or an event without an id, this one.
    #[must_use]
    pub fn with_default_id(mut self, id: &str) -> Self {
        let messages = self.0.enqueue.iter_mut().filter_map(|part| Some(&mut part.message.as_mut()?.dedup_id));
        let events = self.0.publish.iter_mut().filter_map(|part| Some(&mut part.event.as_mut()?.event_id));
        messages.chain(events).filter(|own| own.is_empty()).for_each(|own| id.clone_into(own));
        self
    }

    /// Sets a header of a message, an event or a start. A signal and a cancel have none.
    #[must_use]
    pub fn with_header(mut self, name: &str, value: &str) -> Self {
        let messages = self.0.enqueue.iter_mut().filter_map(|part| Some(&mut part.message.as_mut()?.headers));
        let events = self.0.publish.iter_mut().filter_map(|part| Some(&mut part.event.as_mut()?.headers));
        let starts = self.0.saga.iter_mut().filter_map(|part| match part.change.as_mut()? {
            SagaChange::Start(start) => Some(&mut start.headers),
            SagaChange::Complete(_) | SagaChange::Cancel(_) | SagaChange::Retry(_) => None,
        });
        for headers in messages.chain(events).chain(starts) {
            headers.insert(name.to_owned(), value.to_owned());
        }
        self
    }

    /// Names its row in the headers of a message or an event.
    #[must_use]
    pub fn of_row(mut self, uuid: &str) -> Self {
        let messages =
            self.0.enqueue.iter_mut().filter_map(|part| Some((&mut part.message.as_mut()?.headers, &part.queue)));
        let events =
            self.0.publish.iter_mut().filter_map(|part| Some((&mut part.event.as_mut()?.headers, &part.topic)));
        messages.chain(events).for_each(|(headers, destination)| add_row_header(headers, uuid, destination));
        self
    }

    /// Adds it to a commit.
    pub fn add_to(&self, commit: Commit) -> Commit {
        commit.with_parts_of(self.0.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_row_has_sent_itself_names_that_row() {
        let event = |replayed| Some(v1::EventHeader { topic: "orders".into(), replayed, ..Default::default() });
        for (queue, event, is_named) in [
            ("orders", None, true),
            ("other", None, false),
            ("other", event(false), true),
            ("orders", event(true), false),
        ] {
            let mut message = v1::Message { queue: queue.into(), event, ..Default::default() };
            add_row_header(&mut message.headers, "u-1", "orders");
            assert_eq!(take_row(&mut message).as_deref(), is_named.then_some("u-1"), "{message:?}");
            assert!(message.headers.is_empty());
        }
    }

    #[test]
    fn full_headers_stay_as_they_are() {
        let mut headers = BTreeMap::from([("a".to_owned(), "x".repeat(limits::HEADERS - 1))]);
        add_row_header(&mut headers, "u-1", "orders");
        assert_eq!(headers.len(), 1);
    }

    #[test]
    fn a_delay_and_a_time_to_live_count_from_the_write() {
        let seconds = |count| wire::to_duration(Duration::from_secs(count));
        let message = v1::NewMessage {
            available: Some(Available::Delay(seconds(60))),
            ttl: Some(seconds(30)),
            ..Default::default()
        };
        let enqueue = vec![v1::Enqueue { queue: "mail".to_owned(), message: Some(message) }];
        let change = Change(v1::CommitRequest { enqueue, ..Default::default() });
        for (age, delay, ttl) in [(10, 50, 30), (70, 0, 20)] {
            let aged = change.clone().aged(Duration::from_secs(age)).0.enqueue.remove(0).message.expect("a message");
            assert_eq!((aged.available, aged.ttl), (Some(Available::Delay(seconds(delay))), Some(seconds(ttl))));
        }
    }
}
