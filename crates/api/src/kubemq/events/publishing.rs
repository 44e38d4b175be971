//! Events on their way to a topic. Those of one stream are published in order, as many at a time as have come meanwhile.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture, join, join_all};
use ticketrail_core::command::{Commit, CreateTopic, Publish, TopicRef};
use ticketrail_core::reply::PublishOutcome;
use ticketrail_core::{Command, Rejection, limits};
use ticketrail_proto::kubemq::{Event, Result as Answer};
use ticketrail_proto::v1;
use tokio::sync::mpsc::Sender;
use tonic::Status;

use super::{Channel, wildcard};
use crate::Settings;
use crate::convert::topic::{self, EVENTS};
use crate::kubemq::message::{CLIENT_ID, MESSAGE_ID, METADATA};
use crate::kubemq::work::{TIMEOUT, Work};
use crate::status::{self, Refusal};
use crate::transport::Requests;

/// To how many patterns the events of one commit are copied at a time.
const PATTERNS_AT_ONCE: usize = 16;

/// Serves a stream until the client has ended it and everything that was read is published.
pub(in crate::kubemq) async fn serve(
    work: Work,
    mut incoming: Requests<Event>,
    answers: Sender<Result<Answer, Status>>,
) {
    let mut closing = work.queue.closing();
    let (mut waiting, mut in_progress) = (VecDeque::new(), VecDeque::new());
    let mut publishing: Option<BoxFuture<'static, Vec<Answer>>> = None;
    let (mut reads, mut error) = (true, None);
    while reads || publishing.is_some() || !waiting.is_empty() {
        if publishing.is_none() && !waiting.is_empty() {
            let (work, events) = (work.clone(), batch(&mut waiting));
            let of_batch: Vec<_> = in_progress.drain(..events.len()).collect();
            publishing = Some(Box::pin(async move {
                let _in_progress = of_batch;
                answered(&work, events).await
            }));
        }
        let has_room = waiting.len() < EVENTS && size(&waiting) < limits::BATCH_BYTES;
        tokio::select! {
            biased;
            Some(done) = OptionFuture::from(publishing.as_mut()), if publishing.is_some() => {
                publishing = None;
                for answer in done {
                    // A client that has gone wanted its events to be published all the same.
                    let _ = answers.send(Ok(answer)).await;
                }
            }
            event = incoming.next(), if reads && has_room => match event {
                Ok(Some((event, of_event))) => {
                    waiting.push_back(event);
                    in_progress.push_back(of_event);
                }
                Ok(None) => reads = false,
                Err(status) => (reads, error) = (false, Some(status)),
            },
            () = closing.closed(), if reads => reads = false,
        }
    }
    if let Some(error) = error {
        let _ = answers.send(Err(error)).await;
    }
}

fn size<'a>(events: impl IntoIterator<Item = &'a Event>) -> usize {
    events.into_iter().map(prost::Message::encoded_len).sum()
}

/// Takes the next events: as many as fit into one commit.
fn batch(waiting: &mut VecDeque<Event>) -> Vec<Event> {
    let mut batch: Vec<Event> = Vec::new();
    while let Some(next) = waiting.front()
        && (batch.is_empty() || (batch.len() < EVENTS && size(batch.iter().chain([next])) <= limits::BATCH_BYTES))
    {
        batch.extend(waiting.pop_front());
    }
    batch
}

/// Publishes events of a stream. Clients wait for the answers about those that are stored, and about no others.
async fn answered(work: &Work, events: Vec<Event>) -> Vec<Answer> {
    let stored: Vec<bool> = events.iter().map(|event| event.store).collect();
    let answers = publish(work, events, TIMEOUT).await;
    let wanted = answers.into_iter().zip(stored).filter(|(answer, is_stored)| *is_stored || !answer.sent);
    wanted.map(|(answer, _)| answer).collect()
}

/// An event that is ready to be published.
#[derive(Clone)]
struct Part {
    /// The place of its answer.
    place: usize,
    is_stored: bool,
    publish: Publish,
}

/// Publishes as many events as fit into one commit, in order.
pub(in crate::kubemq) async fn publish(work: &Work, events: Vec<Event>, timeout: Duration) -> Vec<Answer> {
    let mut answers = Vec::with_capacity(events.len());
    let mut parts = Vec::with_capacity(events.len());
    for event in events {
        let (event_id, is_stored) = (event.event_id.clone(), event.store);
        let error = match read(&work.queue.settings, event) {
            Ok(publish) => {
                parts.push(Part { place: answers.len(), is_stored, publish });
                String::new()
            }
            Err(error) => error,
        };
        answers.push(Answer { event_id, sent: error.is_empty(), error });
    }
    let mut live: Vec<Part> = parts.iter().filter(|part| !part.is_stored).cloned().collect();
    if live.is_empty() {
        publish_parts(work, parts, &mut answers, timeout).await;
        return answers;
    }
    // A publisher needs no permission for the topics of patterns: only what it may publish to its channel is copied.
    let server = work.of_server();
    let ((), patterns) =
        join(publish_parts(work, parts, &mut answers, timeout), wildcard::subscribed(&server, timeout)).await;
    live.retain(|part| answers[part.place].sent);
    match patterns {
        Ok(patterns) => {
            for patterns in Vec::from_iter(patterns).chunks(PATTERNS_AT_ONCE) {
                let copying: Vec<_> = patterns.iter().map(|pattern| copy(&server, &live, pattern, timeout)).collect();
                for (place, error) in join_all(copying).await.into_iter().flatten() {
                    refuse(&mut answers[place], &error);
                }
            }
        }
        Err(refusal) => live.iter().for_each(|part| refuse(&mut answers[part.place], &refusal.message)),
    }
    answers
}

/// Publishes events to the topics of their channels.
async fn publish_parts(work: &Work, mut parts: Vec<Part>, answers: &mut [Answer], timeout: Duration) {
    while !parts.is_empty() {
        let places: Vec<usize> = parts.iter().map(|part| part.place).collect();
        parts = match commit(work, parts, answers, timeout).await {
            Ok(left) => left,
            Err(refusal) => return places.into_iter().for_each(|place| refuse(&mut answers[place], &refusal.message)),
        };
    }
}

/// Copies the events that match a pattern to its topic. Returns the places of those that have failed, each with its error.
async fn copy(server: &Work, parts: &[Part], pattern: &TopicRef, timeout: Duration) -> Vec<(usize, String)> {
    let (places, publish): (Vec<usize>, Vec<Publish>) =
        parts.iter().filter_map(|part| Some((part.place, wildcard::copy(&part.publish, pattern)?))).unzip();
    if publish.is_empty() {
        return Vec::new();
    }
    let results = match server.commit(Commit { publish, ..Commit::default() }, timeout).await {
        Ok(committed) => committed.published,
        Err(refusal) => return places.into_iter().map(|place| (place, refusal.message.clone())).collect(),
    };
    let failed = places.into_iter().zip(results).filter_map(|(place, result)| {
        let Some(PublishOutcome::Rejected(record)) = result.outcome else { return None };
        // The first subscriber of a pattern may not have created its topic yet.
        let has_no_topic = matches!(record.rejection, Some(Rejection::TopicNotFound(_)));
        (!has_no_topic).then(|| (place, status::item(&record).message))
    });
    failed.collect()
}

fn refuse(answer: &mut Answer, error: &str) {
    (answer.sent, answer.error) = (false, error.to_owned());
}

/// Publishes events, and notes in their answers which ones are refused. Returns those whose channel had to be created first.
async fn commit(
    work: &Work,
    parts: Vec<Part>,
    answers: &mut [Answer],
    timeout: Duration,
) -> Result<Vec<Part>, Refusal> {
    let publish = parts.iter().map(|part| part.publish.clone()).collect();
    let committed = work.commit(Commit { publish, ..Commit::default() }, timeout).await?;
    if committed.published.len() != parts.len() {
        return Err(Refusal::mismatch("a result for each event"));
    }
    let mut left = Vec::new();
    for (part, result) in parts.into_iter().zip(committed.published) {
        let Some(PublishOutcome::Rejected(record)) = result.outcome else { continue };
        let has_no_topic = matches!(record.rejection, Some(Rejection::TopicNotFound(_)));
        if !has_no_topic || !work.makes_channels(timeout).await? {
            refuse(&mut answers[part.place], &status::item(&record).message);
        } else if part.is_stored {
            left.push(part);
        }
        // A channel without a topic has no subscribers, so an event that is not stored is complete. The first subscriber creates the
        // topic: some programs have a channel for each request.
    }
    let topics: BTreeSet<_> = left.iter().filter_map(|part| part.publish.topic.clone()).collect();
    for topic in topics {
        let create = Command::CreateTopic(CreateTopic { topic: Some(topic), ..CreateTopic::default() });
        work.change(create, timeout).await?;
    }
    Ok(left)
}

/// Reads an event of a client.
fn read(settings: &Settings, event: Event) -> Result<Publish, String> {
    let Event { event_id, client_id, channel, metadata, body, store, tags } = event;
    let channel = Channel::new(channel, store)?;
    if body.is_empty() && metadata.is_empty() && tags.is_empty() {
        return Err("Error 110: invalid message, cannot be empty: expected a body, metadata or tags".to_owned());
    }
    let headers = [(MESSAGE_ID, event_id), (CLIENT_ID, client_id), (METADATA, metadata)];
    let headers = headers.into_iter().filter(|(_, value)| !value.is_empty());
    let headers = headers.map(|(name, value)| (name.to_owned(), value)).collect();
    let event = v1::NewEvent { body, tags, headers, ..Default::default() };
    topic::new_event(settings, &channel.topic, "event", event).map_err(|error| Refusal::from(error).message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(body: &str) -> Event {
        Event { event_id: "e-1".into(), channel: "orders".into(), body: body.to_owned().into(), ..Default::default() }
    }

    #[test]
    fn events_are_published_in_batches_that_fit() {
        let mut waiting: VecDeque<Event> = (0..EVENTS + 2).map(|number| event(&number.to_string())).collect();
        assert_eq!([batch(&mut waiting).len(), batch(&mut waiting).len()], [EVENTS, 2]);
        let large = event(&"x".repeat(limits::BATCH_BYTES / 2));
        let mut waiting = VecDeque::from(vec![large; 3]);
        assert_eq!([0; 3].map(|_| batch(&mut waiting).len()), [1; 3]);
    }

    #[test]
    fn an_event_keeps_what_only_kubemq_has() {
        let sent = Event { client_id: "shop".into(), metadata: "v1".into(), store: true, ..event("pizza") };
        let publish = read(&Settings::default(), sent).unwrap();
        assert_eq!(publish.topic.unwrap().name, "orders");
        let content = publish.message.unwrap();
        assert_eq!(content.body, "pizza");
        let headers: Vec<_> = content.headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(headers, [(CLIENT_ID, "shop"), (MESSAGE_ID, "e-1"), (METADATA, "v1")]);
    }

    #[test]
    fn what_cannot_be_published_says_why() {
        let refused = |event| read(&Settings::default(), event).expect_err("a refusal");
        assert!(refused(event("")).contains("Error 110"));
        assert!(refused(Event { channel: String::new(), ..event("x") }).contains("Error 102"));
        let large = refused(event(&"x".repeat(limits::BODY_BYTES + 1)));
        assert!(large.starts_with("event.body: expected at most"), "{large}");
    }
}
