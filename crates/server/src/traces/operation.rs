//! What a call does with the messages of one queue or topic, in the words of the semantic conventions for messaging.

use std::collections::{BTreeMap, HashMap};
use std::time::SystemTime;

use bytes::Bytes;
use opentelemetry::KeyValue;
use opentelemetry::trace::SpanContext;
use ticketrail_api::reason_of;
use ticketrail_core::command::{Commit, Content, QueueRef, SagaChange, SagaKey, SagaVerb, TopicRef, Verdict};
use ticketrail_core::reply::{Committed, EnqueueOutcome, PublishOutcome, RejectionRecord, SagaOutcome, SettleOutcome};
use ticketrail_core::{Answered, LeaseToken, QueueId};
use ticketrail_node::Handle;
use ticketrail_node::call::{CallError, Deliveries, Done};

use super::context;
use super::leases::{Leases, Traced};

/// The kind of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Send,
    Publish,
    Receive,
    Settle,
    /// The start of a saga, whose definition is the destination.
    Start,
}

/// What a call does with the messages of one queue or topic.
#[derive(Debug)]
pub(super) struct Operation {
    pub(super) kind: Kind,
    /// What is done, such as `send` or `ack`.
    verb: &'static str,
    /// The queue or topic.
    destination: QueueRef,
    pub(super) began: SystemTime,
    count: usize,
    /// The id of the message or the saga, if there is only one.
    id: Option<String>,
    /// The spans in which its messages were sent, if they are recorded.
    pub(super) senders: Vec<SpanContext>,
    /// Why a message was refused.
    refused: Option<&'static str>,
    /// The parts of the commit that it is made of.
    parts: Vec<usize>,
}

/// The span in which a message was sent, if it is recorded.
fn sender(message: Option<&Content>) -> Option<SpanContext> {
    recorded(&message?.headers)
}

/// The saga that a change starts, and the span in which it does so, if that is recorded.
fn starter(change: &SagaChange) -> Option<(&SagaKey, SpanContext)> {
    let Some(SagaVerb::Start(start)) = &change.verb else { return None };
    Some((change.saga.as_ref()?, recorded(&start.headers)?))
}

fn recorded(headers: &BTreeMap<String, String>) -> Option<SpanContext> {
    Some(context(|name| headers.get(name).map(String::as_str))).filter(SpanContext::is_sampled)
}

/// Whether a message of this commit belongs to a trace that is recorded.
pub(super) fn is_traced(commit: &Commit, leases: &Leases) -> bool {
    let mut messages =
        commit.enqueue.iter().map(|part| &part.message).chain(commit.publish.iter().map(|part| &part.message));
    messages.any(|message| sender(message.as_ref()).is_some())
        || commit.saga.iter().any(|change| starter(change).is_some())
        || commit.settle.iter().any(|part| leases.contains(&part.token))
}

impl Operation {
    fn new(kind: Kind, verb: &'static str, destination: QueueRef, began: SystemTime) -> Self {
        let (senders, parts) = (Vec::new(), Vec::new());
        Self { kind, verb, destination, began, count: 0, id: None, senders, refused: None, parts }
    }

    /// What a commit does with messages: one operation for each queue and topic, and for each verdict of a worker.
    pub(super) fn of_commit(commit: &Commit, handle: &Handle, leases: &mut Leases, began: SystemTime) -> Vec<Self> {
        let mut operations = BTreeMap::new();
        let mut add = |kind, verb, destination: &QueueRef, part, sender: Option<SpanContext>, id| {
            let new = || Self::new(kind, verb, destination.clone(), began);
            let operation = operations.entry((kind, verb, destination.clone())).or_insert_with(new);
            operation.count += 1;
            operation.id = id;
            operation.senders.extend(sender);
            operation.parts.push(part);
        };
        for (number, part) in commit.enqueue.iter().enumerate() {
            let queue = usize::try_from(part.queue).ok().and_then(|number| commit.queues.get(number));
            let sender = sender(part.message.as_ref());
            add(Kind::Send, "send", queue.unwrap_or(&QueueRef::default()), number, sender, None);
        }
        for (number, part) in commit.publish.iter().enumerate() {
            let TopicRef { namespace, name } = part.topic.clone().unwrap_or_default();
            let sender = sender(part.message.as_ref());
            add(Kind::Publish, "publish", &QueueRef { namespace, name }, number, sender, None);
        }
        for (number, change) in commit.saga.iter().enumerate() {
            let Some((saga, sender)) = starter(change) else { continue };
            let definition = QueueRef { namespace: saga.namespace.clone(), name: saga.definition.clone() };
            add(Kind::Start, "start", &definition, number, Some(sender), Some(saga.id.clone()));
        }
        let mut queues = HashMap::new();
        for (number, part) in commit.settle.iter().enumerate() {
            let Some(verb) = part.verdict.as_ref().and_then(verb) else { continue };
            let id = LeaseToken::from_bytes(&part.token).map_or(QueueId(0), |token| token.queue);
            let queue = queues.entry(id).or_insert_with(|| handle.queue_name(id).unwrap_or_default());
            let (sender, id) = leases.remove(&part.token).map(|traced| (traced.sender, traced.id)).unzip();
            add(Kind::Settle, verb, queue, number, sender, id);
        }
        operations.into_values().collect()
    }

    /// What a receive has received: one operation for each queue.
    pub(super) fn of_receive(
        received: &Deliveries,
        began: SystemTime,
        mut lease: impl FnMut(&Bytes, Traced),
    ) -> Vec<Self> {
        let mut operations = BTreeMap::new();
        for delivery in &received.deliveries {
            let operation = operations
                .entry(&delivery.queue)
                .or_insert_with(|| Self::new(Kind::Receive, "receive", delivery.queue.clone(), began));
            operation.count += 1;
            let id = delivery.id.to_string();
            if let Some(sender) = sender(Some(&delivery.content)) {
                operation.senders.push(sender.clone());
                lease(&delivery.token, Traced { sender, id: id.clone() });
            }
            operation.id = Some(id);
        }
        operations.into_values().collect()
    }

    /// Adds what became of a commit.
    pub(super) fn done(&mut self, done: Result<&Done, &CallError>) {
        match done.map(|done| &done.reply.answered) {
            Ok(Some(Answered::Committed(committed))) => self.committed(committed),
            Ok(_) => {}
            Err(error) => self.refused = Some(reason_of(error)),
        }
    }

    fn committed(&mut self, committed: &Committed) {
        for part in std::mem::take(&mut self.parts) {
            let rejected = match self.kind {
                Kind::Send => match committed.enqueued.get(part).and_then(|result| result.outcome.as_ref()) {
                    Some(EnqueueOutcome::Enqueued(enqueued)) => {
                        self.id = enqueued.place.message_id().map(|id| id.to_string());
                        None
                    }
                    Some(EnqueueOutcome::Rejected(record)) => Some(record),
                    None => None,
                },
                Kind::Publish => match committed.published.get(part).and_then(|result| result.outcome.as_ref()) {
                    Some(PublishOutcome::Rejected(record)) => Some(record),
                    Some(PublishOutcome::Published(_)) | None => None,
                },
                Kind::Settle => {
                    let outcome = committed.settled.get(part).and_then(|result| result.outcome.as_ref());
                    if let Some(SettleOutcome::Rejected(record)) = outcome { Some(record) } else { None }
                }
                Kind::Start => {
                    let outcome = committed.sagas.get(part).and_then(|result| result.outcome.as_ref());
                    if let Some(SagaOutcome::Rejected(record)) = outcome { Some(record) } else { None }
                }
                Kind::Receive => None,
            };
            let why = rejected.and_then(|record: &RejectionRecord| record.rejection.clone());
            self.refused = self.refused.or(why.map(|why| reason_of(&CallError::Rejected(why))));
        }
    }

    /// Whether a message was refused.
    pub(super) fn is_refused(&self) -> bool {
        self.refused.is_some()
    }

    /// The name of its span.
    pub(super) fn name(&self) -> String {
        format!("{} {}", self.verb, self.destination.name)
    }

    /// The attributes of its span.
    pub(super) fn attributes(&self) -> Vec<KeyValue> {
        let kind = match self.kind {
            Kind::Send | Kind::Publish | Kind::Start => "send",
            Kind::Receive => "receive",
            Kind::Settle => "settle",
        };
        let mut attributes = vec![
            KeyValue::new("messaging.system", "ticketrail"),
            KeyValue::new("messaging.operation.type", kind),
            KeyValue::new("messaging.operation.name", self.verb),
            KeyValue::new("messaging.destination.name", self.destination.name.clone()),
            KeyValue::new("ticketrail.namespace", self.destination.namespace.clone()),
            KeyValue::new("messaging.batch.message_count", i64::try_from(self.count).unwrap_or(i64::MAX)),
        ];
        if self.count == 1 {
            let name = if self.kind == Kind::Start { "ticketrail.saga.id" } else { "messaging.message.id" };
            attributes.extend(self.id.clone().map(|id| KeyValue::new(name, id)));
        }
        if self.kind == Kind::Start {
            attributes.push(KeyValue::new("ticketrail.saga.definition", self.destination.name.clone()));
        }
        attributes.extend(self.refused.map(|reason| KeyValue::new("error.type", reason)));
        attributes
    }
}

/// The verb for a worker's verdict. More time for a lease settles nothing.
fn verb(verdict: &Verdict) -> Option<&'static str> {
    match verdict {
        Verdict::Ack(_) => Some("ack"),
        Verdict::Retry(_) => Some("retry"),
        Verdict::Reject(_) | Verdict::NoEffect(_) => Some("reject"),
        Verdict::Unavailable(_) => Some("hold"),
        Verdict::Release(_) => Some("release"),
        Verdict::Extend(_) => None,
    }
}
