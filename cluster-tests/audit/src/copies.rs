//! The copies of events. A log tells which events were published, and how many copies there are; the state after it tells
//! which messages these are.

use std::collections::HashMap;

use anyhow::{bail, ensure};
use ticketrail_core::command::{Commit, Content, EventFilter, Publish, QueueRef};
use ticketrail_core::query::SubscriptionInfo;
use ticketrail_core::reply::{PublishOutcome, Published};
use ticketrail_core::{
    Answer, Answered, GroupId, MemView, MessageId, Place, Query, QueueId, Rejection, Reply, Space, answer,
};
use ticketrail_history::format::{self, Applied, EnqueueOutcome, EnqueuePart, More, NewMessage, QueueName, Rid, body};

use crate::words;

/// The priority of all copies.
const PRIORITY: u8 = 4;

/// Finds the copies of events in the state.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    /// The sequence number of the newest message in each queue.
    newest: HashMap<u64, u64>,
    /// The event ids that topics remember, with the request that published the event. The windows must outlast the run.
    known: HashMap<(String, String), Option<Rid>>,
    /// The outcome of each request that had an effect.
    first: HashMap<format::Position, Vec<EnqueueOutcome>>,
}

impl Copies {
    /// Notes the messages that a request has enqueued.
    pub(crate) fn note(&mut self, applied: &Applied) {
        let Applied::Committed { e, .. } = applied else { return };
        for outcome in e {
            if let EnqueueOutcome::In { id, seq, dup: None, .. } = outcome {
                let newest = self.newest.entry(id.queue).or_default();
                *newest = (*newest).max(*seq);
            }
        }
    }

    /// The copies that must come of a commit's events, and those that there are.
    pub(crate) fn of(
        &mut self,
        view: &MemView,
        now: u64,
        rid: Option<Rid>,
        commit: &Commit,
        result: &Result<Reply, Rejection>,
    ) -> anyhow::Result<(format::Command, Applied)> {
        let Commit {
            queues: _,
            enqueue,
            settle,
            publish,
            cancel,
            reschedule,
            saga,
            auto_create: _,
            atomic: _,
            fences: _,
        } = commit;
        let alone = enqueue.is_empty() && settle.is_empty() && cancel.is_empty() && reschedule.is_empty();
        ensure!(alone && saga.is_empty(), "expected events to stand alone in a commit, but one has other parts too");
        let mut e = Vec::new();
        for part in publish {
            e.extend(self.expected(view, rid, part)?);
        }
        let command = format::Command::Publish { e: e.clone() };
        let reply = match result {
            Ok(reply) => reply,
            Err(rejection) => return Ok((command, Applied::Refused(words::refusal(rejection)))),
        };
        let position = format::Position { index: reply.index, ordinal: reply.ordinal };
        if reply.replayed {
            let first = self.first.get(&position).cloned();
            return Ok((command, Applied::Published { e: first.unwrap_or_default() }));
        }
        let Some(Answered::Committed(committed)) = &reply.answered else { bail!("expected the results of a commit") };
        for (part, result) in publish.iter().zip(&committed.published) {
            let Some(PublishOutcome::Published(Published { duplicate: false, .. })) = &result.outcome else { continue };
            if !part.event_id.is_empty() {
                self.known.insert(id_of(part), rid);
            }
        }
        let mut found = Vec::new();
        for part in &e {
            found.extend(self.find(view, now, part)?);
        }
        self.first.insert(position, found.clone());
        Ok((command, Applied::Published { e: found }))
    }

    /// A copy for each subscription that the event matches; none if it is a duplicate.
    fn expected(&self, view: &MemView, rid: Option<Rid>, part: &Publish) -> anyhow::Result<Vec<EnqueuePart>> {
        if self.known.get(&id_of(part)).is_some_and(|first| first.is_none() || *first != rid) {
            return Ok(Vec::new());
        }
        let Answer::Topic(Some((_, subscriptions))) =
            answer(view, &Query::Topic(part.topic.clone().unwrap_or_default()))?
        else {
            return Ok(Vec::new());
        };
        let event = part.message.clone().unwrap_or_default();
        let matching = subscriptions.into_iter().filter(|subscription| matches(&subscription.filter, &event));
        let more = More { g: part.aggregate_id.clone(), k: words::key_header(&event), ..More::default() };
        let copy = |SubscriptionInfo { queue, .. }: SubscriptionInfo| EnqueuePart {
            q: QueueName::new(&queue.namespace, &queue.name),
            m: NewMessage {
                more: (more != More::default()).then(|| Box::new(more.clone())),
                ..NewMessage::plain(
                    body::copy(body::value(&event.body), &queue.name),
                    format::fingerprint(&event.body),
                    event.size(),
                )
            },
        };
        Ok(matching.map(copy).collect())
    }

    /// The copy, if it is the next message of its queue.
    fn find(&mut self, view: &MemView, now: u64, part: &EnqueuePart) -> anyhow::Result<Option<EnqueueOutcome>> {
        let name = QueueRef { namespace: part.q.namespace().to_owned(), name: part.q.name().to_owned() };
        let Answer::Queue(Some(queue)) = answer(view, &Query::Queue(name))? else { return Ok(None) };
        let newest = self.newest.entry(queue.id.0).or_default();
        // One that waits for an earlier message of its group is in the other space, and so is one with a key.
        for space in [Space::Fresh, Space::Deferred] {
            let origin = Place { queue: QueueId(queue.id.0), space, priority: PRIORITY, sequence: *newest + 1 };
            let id = MessageId { group: GroupId::FIRST, origin };
            let Answer::Message(message) = answer(view, &Query::Get(id))? else { bail!("expected a message") };
            let is_it = |content: &Content| body::copy(body::value(&content.body), &queue.name.name) == part.m.v;
            if message.is_some_and(|message| is_it(&message.content)) {
                *newest += 1;
                return Ok(Some(EnqueueOutcome::In { id: words::id(id), seq: *newest, at: now, dup: None }));
            }
        }
        Ok(None)
    }
}

/// The event's id in its topic.
fn id_of(part: &Publish) -> (String, String) {
    (part.topic.clone().unwrap_or_default().name, part.event_id.clone())
}

/// Whether an event passes a filter: written a second time, to check the first.
fn matches(filter: &EventFilter, event: &Content) -> bool {
    let of_type = filter.types.is_empty() || filter.types.contains(&event.r#type);
    of_type
        && filter.tags.iter().all(|condition| {
            let value = event.tags.get(&condition.tag);
            value.is_some_and(|value| {
                condition.any_of.iter().any(|wanted| wanted == value)
                    || condition.prefixes.iter().any(|prefix| value.strip_prefix(prefix.as_str()).is_some())
            })
        })
}
