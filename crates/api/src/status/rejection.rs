//! What clients are told of each rejection of the state machine.

use std::time::Duration;

use ticketrail_core::command::{DependencyRef, QueueRef, ScheduleRef, TopicRef};
use ticketrail_core::reply::{
    DependencyInUse, Full, LeaseLost, LimitReached, Part, PartRefused, RedriveRef, RejectionRecord, RequestIdOld,
    TopicFull,
};
use ticketrail_core::{Rejection, limits};
use ticketrail_proto::{reason, v1};
use tonic::Code;

use super::{ELECTION_RETRY, FieldError, RATE_RETRY, Refusal, argument, saga, singleton};

/// The retry delay if all sessions are in use. A session can be replaced once it has idled for 10 seconds.
const SESSION_RETRY: Duration = Duration::from_secs(2);
/// The retry delay if too many outcomes are kept. Old ones are forgotten every minute.
const OUTCOMES_RETRY: Duration = Duration::from_secs(30);

impl From<&Rejection> for Refusal {
    fn from(rejection: &Rejection) -> Self {
        match rejection {
            Rejection::Sealed(_) => Refusal::sealed(),
            Rejection::NotInitialized(_) => {
                let text = "expected an initialized cluster, but it is still bootstrapping; retry shortly";
                Refusal::new(Code::Unavailable, reason::NOT_INITIALIZED, text).retry_after(ELECTION_RETRY)
            }
            Rejection::Invalid(invalid) => FieldError::new(&invalid.field, &invalid.reason).into(),
            Rejection::QueueNotFound(queue) => {
                let QueueRef { namespace, name } = queue;
                let text = format!(
                    "expected a queue {name:?} in namespace {namespace:?}, but there is none; create it with \
                     `rail queue create {}`",
                    argument(namespace, name)
                );
                Refusal::new(Code::NotFound, reason::QUEUE_NOT_FOUND, text).of_queue(queue)
            }
            Rejection::QueueExists(queue) => {
                let text =
                    format!("expected no queue {:?}, but it already exists; update it or use another name", queue.name);
                Refusal::new(Code::AlreadyExists, reason::QUEUE_EXISTS, text).of_queue(queue)
            }
            Rejection::QueueClosed(queue) => {
                let QueueRef { namespace, name } = queue;
                let text = format!(
                    "expected queue {name:?} to take messages, but it is closed; reopen it with `rail queue reopen {}`",
                    argument(namespace, name)
                );
                Refusal::new(Code::FailedPrecondition, reason::QUEUE_CLOSED, text).of_queue(queue)
            }
            Rejection::Full(full) => full_refusal(full),
            Rejection::LeaseLost(lost) => lease_lost(lost),
            Rejection::TooLate(late) => too_late(late),
            Rejection::MessageNotFound(_) => {
                let text = "expected a message that nobody has received yet, but there is none: it was cancelled, is \
                            finished, or never existed";
                Refusal::new(Code::NotFound, reason::MESSAGE_NOT_FOUND, text)
            }
            Rejection::NamespaceNotFound(QueueRef { namespace, .. }) => {
                let text =
                    format!("expected defaults of namespace {namespace:?}, but none are set: it has the built-in ones");
                Refusal::new(Code::NotFound, reason::NAMESPACE_NOT_FOUND, text).with("namespace", namespace)
            }
            Rejection::NamespacesFull(LimitReached { limit }) => {
                let text = format!(
                    "expected fewer than {limit} namespaces with defaults of their own, but that limit is reached; remove \
                     some with `rail namespace delete`"
                );
                Refusal::new(Code::FailedPrecondition, reason::TOO_MANY_NAMESPACES, text).with("limit", limit)
            }
            Rejection::RequestIdsFull(LimitReached { limit }) => {
                let text = format!(
                    "expected room for another outcome of a request without a session, but of {limit} bytes clients at this \
                     address have used up their share; open a session with OpenSession, or wait a few minutes"
                );
                Refusal::new(Code::ResourceExhausted, reason::TOO_MANY_REQUEST_IDS, text)
                    .with("limit", limit)
                    .retry_after(OUTCOMES_RETRY)
            }
            Rejection::RequestIdOld(RequestIdOld { seen_below }) => {
                let text = format!(
                    "expected a request number from {seen_below} on, but all below are forgotten: the client reported that it \
                     had seen their outcomes"
                );
                Refusal::new(Code::FailedPrecondition, reason::REQUEST_ID_OLD, text).with("seen_below", seen_below)
            }
            Rejection::SessionWindow(LimitReached { limit }) => {
                let text = format!(
                    "expected at most {limit} stored outcomes in a session, but that limit is reached; raise seen_below"
                );
                Refusal::new(Code::FailedPrecondition, reason::SESSION_WINDOW_FULL, text).with("limit", limit)
            }
            Rejection::RequestIdReused(_) => {
                let text = "expected the request that had this id first, but this one is different; use a new number or a new token";
                Refusal::new(Code::InvalidArgument, reason::REQUEST_ID_REUSED, text)
            }
            Rejection::SessionExpired(_) => {
                let text = format!(
                    "expected a live session, but there is none with this id: it was idle for {} minutes, was closed, was \
                     evicted, or never existed; open a new one",
                    limits::SESSION_IDLE_MS / 60_000
                );
                Refusal::new(Code::FailedPrecondition, reason::SESSION_EXPIRED, text)
            }
            Rejection::SessionsFull(LimitReached { limit }) => {
                let text = format!(
                    "expected room for another of {limit} sessions, but clients at this address have used up their share, \
                     all in use; close some with CloseSession, or retry shortly"
                );
                Refusal::new(Code::ResourceExhausted, reason::TOO_MANY_SESSIONS, text)
                    .with("limit", limit)
                    .retry_after(SESSION_RETRY)
            }
            Rejection::QueuesFull(LimitReached { limit }) => {
                let text = format!(
                    "expected fewer than {limit} queues in all namespaces, but that limit is reached; delete some"
                );
                Refusal::new(Code::FailedPrecondition, reason::TOO_MANY_QUEUES, text).with("limit", limit)
            }
            Rejection::TopicNotFound(TopicRef { namespace, name }) => {
                let text = format!(
                    "expected a topic {name:?} in namespace {namespace:?}, but there is none; create it with \
                     `rail topic create {}`",
                    argument(namespace, name)
                );
                Refusal::new(Code::NotFound, reason::TOPIC_NOT_FOUND, text).of_topic(namespace, name)
            }
            Rejection::TopicFull(full) => topic_full(full),
            Rejection::TopicsFull(LimitReached { limit }) => {
                let text = format!(
                    "expected fewer than {limit} topics in all namespaces, but that limit is reached; delete some"
                );
                Refusal::new(Code::FailedPrecondition, reason::TOO_MANY_TOPICS, text).with("limit", limit)
            }
            Rejection::SubscriptionNotFound(queue) => {
                let text = format!("expected a subscription of queue {:?}, but there is none", queue.name);
                Refusal::new(Code::NotFound, reason::SUBSCRIPTION_NOT_FOUND, text).of_queue(queue)
            }
            Rejection::QueueTopicsFull(LimitReached { limit }) => {
                let text = format!(
                    "expected a queue with fewer than {limit} subscriptions, but this one is at that limit; remove one with \
                     `rail topic unsubscribe`, or subscribe another queue"
                );
                Refusal::new(Code::FailedPrecondition, reason::TOO_MANY_SUBSCRIPTIONS, text).with("limit", limit)
            }
            Rejection::SagaNotFound(why) => saga::not_found(why),
            Rejection::SagaDefinitionNotFound(why) => saga::definition_not_found(why),
            Rejection::SagaExists(why) => saga::exists(why),
            Rejection::SagaIdUsed(why) => saga::id_used(why),
            Rejection::SagaTooLate(why) => saga::too_late(why),
            Rejection::SagaStepLeased(why) => saga::step_leased(why),
            Rejection::SagaStepNotWaiting(why) => saga::step_not_waiting(why),
            Rejection::SagaCancelling(why) => saga::cancelling(why),
            Rejection::SagaStepOverdue(why) => saga::step_overdue(why),
            Rejection::SagaMessage(why) => saga::message(why),
            Rejection::SagasUnfinished(why) => saga::unfinished(why),
            Rejection::SagasFull(why) => saga::full(why),
            Rejection::ScheduleNotFound(schedule) => {
                let ScheduleRef { namespace, name } = schedule;
                let text = format!(
                    "expected a schedule {name:?} in namespace {namespace:?}, but there is none; `rail schedule ls` lists them"
                );
                Refusal::new(Code::NotFound, reason::SCHEDULE_NOT_FOUND, text).of_schedule(schedule)
            }
            Rejection::DependencyNotFound(dependency) => {
                let DependencyRef { namespace, name } = dependency;
                let text = format!(
                    "expected a dependency {name:?} in namespace {namespace:?}, but there is none; `rail dependency put` creates one"
                );
                Refusal::new(Code::NotFound, reason::DEPENDENCY_NOT_FOUND, text).of_dependency(dependency)
            }
            Rejection::DependencyInUse(DependencyInUse { dependency, queues }) => {
                let text = format!(
                    "expected a dependency that no queue names, but {queues} name {:?}; `rail dependency show` lists them",
                    dependency.name
                );
                let refusal = Refusal::new(Code::FailedPrecondition, reason::DEPENDENCY_IN_USE, text);
                refusal.of_dependency(dependency).with("queues", queues)
            }
            Rejection::DependenciesFull(LimitReached { limit }) => {
                let text = format!(
                    "expected fewer than {limit} dependencies in all namespaces, but that limit is reached; delete some"
                );
                Refusal::new(Code::FailedPrecondition, reason::TOO_MANY_DEPENDENCIES, text).with("limit", limit)
            }
            Rejection::SchedulesFull(LimitReached { limit }) => {
                let text = format!(
                    "expected fewer than {limit} schedules in all namespaces, but that limit is reached; delete some"
                );
                Refusal::new(Code::FailedPrecondition, reason::TOO_MANY_SCHEDULES, text).with("limit", limit)
            }
            Rejection::RunUnfinished(schedule) => {
                let text = format!(
                    "expected the last run of schedule {:?} to be finished, but it is not; let it finish, or set overlap to \
                     allow",
                    schedule.name
                );
                Refusal::new(Code::FailedPrecondition, reason::RUN_UNFINISHED, text).of_schedule(schedule)
            }
            Rejection::RedriveRunning(RedriveRef { queue, number }) => {
                let text = format!(
                    "expected no running redrive of {:?}, but redrive {number} is running; let it end, or cancel it with `rail dlq \
                     cancel {}`",
                    queue.name,
                    argument(&queue.namespace, &queue.name)
                );
                Refusal::new(Code::FailedPrecondition, reason::REDRIVE_RUNNING, text)
                    .of_queue(queue)
                    .with("redrive", number)
            }
            Rejection::RedriveNotFound(queue) => {
                let text = format!(
                    "expected a running redrive of {:?}, but there is none; `rail dlq tasks {}` lists the last ones",
                    queue.name,
                    argument(&queue.namespace, &queue.name)
                );
                Refusal::new(Code::NotFound, reason::REDRIVE_NOT_FOUND, text).of_queue(queue)
            }
            Rejection::SingletonHeld(why) => singleton::held(why),
            Rejection::SingletonLost(why) => singleton::lost(why),
            Rejection::SingletonNotFound(why) => singleton::not_found(why),
            Rejection::SingletonsFull(why) => singleton::full(why),
            Rejection::PartRefused(PartRefused { part: Some(part), why: Some(why) }) => part_refused(*part, why),
            Rejection::PartRefused(_) => Refusal::mismatch("a refused part"),
            // The node tries another session id by itself. If this ever gets here, nothing happened, and a retry is right.
            Rejection::SessionExists(_) => {
                let text = "expected a new session's id, but it was taken; retry";
                Refusal::new(Code::ResourceExhausted, reason::RATE_LIMITED, text).retry_after(RATE_RETRY)
            }
            // Of a whole request, the proposer handles this by itself. So this is about a part of one.
            Rejection::EntryFull(_) => {
                let text = "expected room for this part in the log entry, but the parts before it have filled it: nothing \
                            happened to it; send it again";
                Refusal::new(Code::ResourceExhausted, reason::RATE_LIMITED, text).retry_after(RATE_RETRY)
            }
        }
    }
}

fn full_refusal(full: &Full) -> Refusal {
    let Full { queue, bound, limit, held, retry_after_ms, key } = full;
    let name = &queue.name;
    let refusal = |code, text: String| {
        let refusal = Refusal::new(code, reason::QUEUE_FULL, text).of_queue(queue);
        refusal.with("bound", bound).with("limit", limit).with("held", held)
    };
    if let Some(key) = key {
        let text = format!(
            "the key {key:?} in queue {name:?} is full: it may hold {limit} messages and holds {held}; retry after {retry_after_ms} ms, \
             or set a higher {bound} or a max_depth in the key's rule"
        );
        return refusal(Code::ResourceExhausted, text)
            .with("key", key)
            .retry_after(Duration::from_millis(*retry_after_ms));
    }
    if *held == 0 {
        let text = format!(
            "expected what fits into queue {name:?}, but it is empty and this would exceed {bound}, which is {limit}: waiting does \
             not help; raise {bound}, or send less at once"
        );
        return refusal(Code::FailedPrecondition, text);
    }
    let text = match bound.as_str() {
        "max_wait" => format!(
            "expected a wait of at most {limit} ms in queue {name:?}, but at its rate it would be {held} ms; retry after \
             {retry_after_ms} ms, add workers, or raise max_wait"
        ),
        "shed" => format!(
            "expected a higher priority for queue {name:?}, but it sheds this one from {limit} messages on and holds {held}; \
             retry after {retry_after_ms} ms, drain it, or change its shed rules"
        ),
        "dedup_ids" => format!(
            "expected room for a dedup id in queue {name:?}, but it remembers {held} of at most {limit}; retry after \
             {retry_after_ms} ms, shorten its dedup_window, or send without a dedup id"
        ),
        "group_overdue" => format!(
            "over {limit} delayed messages of this group in queue {name:?} have just become due, and go first; retry after \
             {retry_after_ms} ms"
        ),
        _ => format!(
            "expected room in queue {name:?}, but it is full: {bound} is {limit} and it holds {held}; retry after \
             {retry_after_ms} ms, drain it, or raise {bound}"
        ),
    };
    refusal(Code::ResourceExhausted, text).retry_after(Duration::from_millis(*retry_after_ms))
}

fn topic_full(full: &TopicFull) -> Refusal {
    let TopicFull { topic: TopicRef { namespace, name }, bound, limit } = full;
    let refusal = |code, text: String| {
        let refusal = Refusal::new(code, reason::TOPIC_FULL, text).of_topic(namespace, name);
        refusal.with("bound", bound).with("limit", limit)
    };
    if bound == "event_ids" {
        let text = format!(
            "expected room for an event id in topic {name:?}, but it remembers {limit}, the most; retry shortly, shorten its \
             dedup_window, or publish without an event id"
        );
        return refusal(Code::ResourceExhausted, text).retry_after(OUTCOMES_RETRY);
    }
    let text = format!(
        "expected a topic with fewer than {limit} subscriptions, but {name:?} is at that limit; remove one with \
         `rail topic unsubscribe`"
    );
    refusal(Code::FailedPrecondition, text)
}

fn lease_lost(lost: &LeaseLost) -> Refusal {
    let text = match lost.receive_count {
        Some(count) => format!(
            "expected a live lease, but it has expired: the message has been leased {count} times; drop this delivery, a \
             newer one has replaced it"
        ),
        None => "expected a live lease, but the message is gone: it was finished, moved or removed; drop this delivery"
            .to_owned(),
    };
    let refusal = Refusal::new(Code::FailedPrecondition, reason::LEASE_LOST, text);
    match lost.receive_count {
        Some(count) => refusal.with("receive_count", count),
        None => refusal,
    }
}

fn too_late(late: &LeaseLost) -> Refusal {
    let text = match late.receive_count {
        Some(count) => format!(
            "expected a message that nobody has received yet, but it is with a receiver, which has its lease number {count}; \
             let it finish, or tell the receiver"
        ),
        None => {
            "expected a message that nobody has received yet, but it has left the queue: it is finished, or a dead letter. \
             Only its dedup id is remembered"
                .to_owned()
        }
    };
    let refusal = Refusal::new(Code::FailedPrecondition, reason::TOO_LATE, text);
    match late.receive_count {
        Some(count) => refusal.with("receive_count", count),
        None => refusal,
    }
}

fn kind_and_index(part: Part) -> (&'static str, u32) {
    match part {
        Part::Settle(index) => ("settle", index),
        Part::Enqueue(index) => ("enqueue", index),
        Part::Cancel(index) => ("cancel", index),
        Part::Reschedule(index) => ("reschedule", index),
        Part::Publish(index) => ("publish", index),
        Part::Saga(index) => ("saga", index),
    }
}

/// The field of a `CommitRequest` that has this part.
pub(crate) fn part_field(part: Part) -> String {
    let (kind, index) = kind_and_index(part);
    format!("{kind}[{index}]")
}

impl Refusal {
    /// The refusal of a whole commit, because of this part.
    pub(crate) fn of_part(mut self, part: Part) -> Self {
        // The name of a field already begins with its part.
        if self.field.is_none() {
            self.message = format!("{}: {}", part_field(part), self.message);
        }
        let (kind, index) = kind_and_index(part);
        self.with("part", kind).with("index", index)
    }
}

fn part_refused(part: Part, why: &RejectionRecord) -> Refusal {
    match &why.rejection {
        Some(Rejection::Invalid(invalid)) => {
            Refusal::from(FieldError::new(format!("{}.{}", part_field(part), invalid.field), &invalid.reason))
        }
        Some(rejection) => Refusal::from(rejection),
        None => return Refusal::mismatch("a rejection"),
    }
    .of_part(part)
}

/// The refusal of one item, as it is stored.
pub(crate) fn item(record: &RejectionRecord) -> v1::ItemError {
    match &record.rejection {
        Some(rejection) => Refusal::from(rejection),
        None => Refusal::mismatch("a rejection"),
    }
    .into_item()
}

#[cfg(test)]
mod tests {
    use ticketrail_core::command::SingletonRef;
    use ticketrail_core::reply::{Empty, Invalid, SingletonHeld, SingletonLost};
    use tonic::Status;
    use tonic_types::StatusExt as _;

    use super::*;
    use crate::status::tests::{pairs, queue, read};

    fn relay() -> SingletonRef {
        SingletonRef { namespace: "default".into(), name: "relay".into() }
    }

    fn nightly() -> ScheduleRef {
        ScheduleRef { namespace: "default".into(), name: "nightly".into() }
    }

    #[test]
    fn each_rejection_has_its_row() {
        let named = pairs(&[("namespace", "default"), ("queue", "orders")]);
        let full =
            Full { queue: queue(), bound: "max_depth".into(), limit: 10, held: 9, retry_after_ms: 1_500, key: None };
        let full_data = pairs(&[
            ("bound", "max_depth"),
            ("held", "9"),
            ("limit", "10"),
            ("namespace", "default"),
            ("queue", "orders"),
        ]);
        let limit = LimitReached { limit: 7 };
        let seconds = Duration::from_secs;
        let topic = || TopicRef { namespace: "default".into(), name: "order-events".into() };
        let of_topic = [("namespace", "default"), ("topic", "order-events")];
        let of_relay = [("namespace", "default"), ("singleton", "relay")];
        let rows = [
            (Rejection::NotInitialized(Empty {}), Code::Unavailable, "NOT_INITIALIZED", vec![], Some(ELECTION_RETRY)),
            (Rejection::QueueNotFound(queue()), Code::NotFound, "QUEUE_NOT_FOUND", named.clone(), None),
            (Rejection::QueueExists(queue()), Code::AlreadyExists, "QUEUE_EXISTS", named.clone(), None),
            (Rejection::QueueClosed(queue()), Code::FailedPrecondition, "QUEUE_CLOSED", named, None),
            (
                Rejection::Full(full),
                Code::ResourceExhausted,
                "QUEUE_FULL",
                full_data,
                Some(Duration::from_millis(1_500)),
            ),
            (
                Rejection::LeaseLost(LeaseLost { receive_count: Some(3) }),
                Code::FailedPrecondition,
                "LEASE_LOST",
                pairs(&[("receive_count", "3")]),
                None,
            ),
            (
                Rejection::LeaseLost(LeaseLost { receive_count: None }),
                Code::FailedPrecondition,
                "LEASE_LOST",
                vec![],
                None,
            ),
            (
                Rejection::RequestIdOld(RequestIdOld { seen_below: 5 }),
                Code::FailedPrecondition,
                "REQUEST_ID_OLD",
                pairs(&[("seen_below", "5")]),
                None,
            ),
            (
                Rejection::SessionWindow(limit),
                Code::FailedPrecondition,
                "SESSION_WINDOW_FULL",
                pairs(&[("limit", "7")]),
                None,
            ),
            (Rejection::RequestIdReused(Empty {}), Code::InvalidArgument, "REQUEST_ID_REUSED", vec![], None),
            (Rejection::SessionExpired(Empty {}), Code::FailedPrecondition, "SESSION_EXPIRED", vec![], None),
            (
                Rejection::SessionsFull(limit),
                Code::ResourceExhausted,
                "TOO_MANY_SESSIONS",
                pairs(&[("limit", "7")]),
                Some(SESSION_RETRY),
            ),
            (Rejection::QueuesFull(limit), Code::FailedPrecondition, "TOO_MANY_QUEUES", pairs(&[("limit", "7")]), None),
            (
                Rejection::TooLate(LeaseLost { receive_count: Some(2) }),
                Code::FailedPrecondition,
                "TOO_LATE",
                pairs(&[("receive_count", "2")]),
                None,
            ),
            (Rejection::TooLate(LeaseLost { receive_count: None }), Code::FailedPrecondition, "TOO_LATE", vec![], None),
            (Rejection::MessageNotFound(Empty {}), Code::NotFound, "MESSAGE_NOT_FOUND", vec![], None),
            (
                Rejection::NamespaceNotFound(QueueRef { namespace: "shop".into(), name: String::new() }),
                Code::NotFound,
                "NAMESPACE_NOT_FOUND",
                pairs(&[("namespace", "shop")]),
                None,
            ),
            (
                Rejection::NamespacesFull(limit),
                Code::FailedPrecondition,
                "TOO_MANY_NAMESPACES",
                pairs(&[("limit", "7")]),
                None,
            ),
            (
                Rejection::RequestIdsFull(limit),
                Code::ResourceExhausted,
                "TOO_MANY_REQUEST_IDS",
                pairs(&[("limit", "7")]),
                Some(seconds(30)),
            ),
            (
                Rejection::ScheduleNotFound(nightly()),
                Code::NotFound,
                "SCHEDULE_NOT_FOUND",
                pairs(&[("namespace", "default"), ("schedule", "nightly")]),
                None,
            ),
            (
                Rejection::RunUnfinished(nightly()),
                Code::FailedPrecondition,
                "RUN_UNFINISHED",
                pairs(&[("namespace", "default"), ("schedule", "nightly")]),
                None,
            ),
            (
                Rejection::RedriveRunning(RedriveRef { queue: queue(), number: 3 }),
                Code::FailedPrecondition,
                "REDRIVE_RUNNING",
                pairs(&[("namespace", "default"), ("queue", "orders"), ("redrive", "3")]),
                None,
            ),
            (
                Rejection::RedriveNotFound(queue()),
                Code::NotFound,
                "REDRIVE_NOT_FOUND",
                pairs(&[("namespace", "default"), ("queue", "orders")]),
                None,
            ),
            (
                Rejection::SchedulesFull(limit),
                Code::FailedPrecondition,
                "TOO_MANY_SCHEDULES",
                pairs(&[("limit", "7")]),
                None,
            ),
            (
                Rejection::SingletonHeld(SingletonHeld {
                    singleton: relay(),
                    holder: "ann".into(),
                    epoch: 7,
                    remaining_ms: 900,
                }),
                Code::FailedPrecondition,
                "SINGLETON_HELD",
                pairs(
                    &[&[("epoch", "7"), ("holder", "ann")], &of_relay[..1], &[("remaining_ms", "900")], &of_relay[1..]]
                        .concat(),
                ),
                None,
            ),
            (
                Rejection::SingletonLost(SingletonLost { singleton: relay(), epoch: 7, current: 8 }),
                Code::FailedPrecondition,
                "SINGLETON_LOST",
                pairs(&[&[("current_epoch", "8"), ("epoch", "7")], &of_relay[..]].concat()),
                None,
            ),
            (Rejection::SingletonNotFound(relay()), Code::NotFound, "SINGLETON_NOT_FOUND", pairs(&of_relay), None),
            (
                Rejection::SingletonsFull(limit),
                Code::FailedPrecondition,
                "TOO_MANY_SINGLETONS",
                pairs(&[("limit", "7")]),
                None,
            ),
            (Rejection::SessionExists(Empty {}), Code::ResourceExhausted, "RATE_LIMITED", vec![], Some(RATE_RETRY)),
            (Rejection::EntryFull(Empty {}), Code::ResourceExhausted, "RATE_LIMITED", vec![], Some(RATE_RETRY)),
            (Rejection::TopicNotFound(topic()), Code::NotFound, "TOPIC_NOT_FOUND", pairs(&of_topic), None),
            (
                Rejection::TopicFull(TopicFull { topic: topic(), bound: "subscriptions".into(), limit: 64 }),
                Code::FailedPrecondition,
                "TOPIC_FULL",
                pairs(&[&[("bound", "subscriptions"), ("limit", "64")], &of_topic[..]].concat()),
                None,
            ),
            (
                Rejection::TopicFull(TopicFull { topic: topic(), bound: "event_ids".into(), limit: 9 }),
                Code::ResourceExhausted,
                "TOPIC_FULL",
                pairs(&[&[("bound", "event_ids"), ("limit", "9")], &of_topic[..]].concat()),
                Some(seconds(30)),
            ),
            (Rejection::TopicsFull(limit), Code::FailedPrecondition, "TOO_MANY_TOPICS", pairs(&[("limit", "7")]), None),
            (
                Rejection::SubscriptionNotFound(queue()),
                Code::NotFound,
                "SUBSCRIPTION_NOT_FOUND",
                pairs(&[("namespace", "default"), ("queue", "orders")]),
                None,
            ),
            (
                Rejection::QueueTopicsFull(limit),
                Code::FailedPrecondition,
                "TOO_MANY_SUBSCRIPTIONS",
                pairs(&[("limit", "7")]),
                None,
            ),
        ];
        for (rejection, code, reason, metadata, retry) in rows {
            let refusal = Refusal::from(&rejection);
            assert!(refusal.message.starts_with("expected "), "{}", refusal.message);
            assert_eq!(read(refusal), (code, reason.to_owned(), metadata, retry), "{rejection:?}");
        }
    }

    #[test]
    fn each_bound_says_how_to_mend_it() {
        for (bound, mends) in [
            ("max_depth", "raise max_depth"),
            ("max_bytes", "raise max_bytes"),
            ("max_wait", "add workers"),
            ("shed", "higher priority"),
            ("dedup_ids", "shorten its dedup_window"),
        ] {
            let full = Full { queue: queue(), bound: bound.into(), limit: 10, held: 9, retry_after_ms: 250, key: None };
            let refusal = Refusal::from(&Rejection::Full(full));
            assert!(refusal.message.contains(mends), "{}", refusal.message);
            assert_eq!(refusal.metadata["bound"], bound);
        }
    }

    #[test]
    fn an_invalid_field_is_named_in_a_bad_request() {
        let invalid = Invalid { field: "settings.lease".into(), reason: "expected 1 s, but got 0".into() };
        let refusal = Refusal::from(&Rejection::Invalid(invalid));
        assert_eq!(
            read(refusal.clone()),
            (Code::InvalidArgument, "INVALID".to_owned(), pairs(&[("field", "settings.lease")]), None)
        );
        let details = Status::from(refusal).get_error_details();
        let violation = &details.bad_request().expect("a bad request").field_violations[0];
        assert_eq!(violation.field, "settings.lease");
        assert_eq!(violation.description, "expected 1 s, but got 0");
    }

    #[test]
    fn a_refused_part_is_named_beside_its_own_reason() {
        let closed = Rejection::of_part(Part::Enqueue(2), Rejection::QueueClosed(queue()));
        let data = pairs(&[("index", "2"), ("namespace", "default"), ("part", "enqueue"), ("queue", "orders")]);
        let refusal = Refusal::from(&closed);
        assert!(refusal.message.starts_with("enqueue[2]: expected queue"), "{}", refusal.message);
        assert_eq!(read(refusal), (Code::FailedPrecondition, "QUEUE_CLOSED".to_owned(), data, None));

        let full =
            Full { queue: queue(), bound: "max_depth".into(), limit: 1, held: 1, retry_after_ms: 250, key: None };
        let (code, reason, _, retry) =
            read(Refusal::from(&Rejection::of_part(Part::Enqueue(0), Rejection::Full(full))));
        assert_eq!((code, reason.as_str()), (Code::ResourceExhausted, "QUEUE_FULL"));
        assert_eq!(retry, Some(Duration::from_millis(250)));

        let invalid = Invalid { field: "lease_token".into(), reason: "expected 37 bytes, but got 2".into() };
        let refusal = Refusal::from(&Rejection::of_part(Part::Settle(1), Rejection::Invalid(invalid)));
        let details = Status::from(refusal.clone()).get_error_details();
        assert_eq!(details.bad_request().expect("a bad request").field_violations[0].field, "settle[1].lease_token");
        let data = pairs(&[("field", "settle[1].lease_token"), ("index", "1"), ("part", "settle")]);
        assert_eq!(read(refusal), (Code::InvalidArgument, "INVALID".to_owned(), data, None));
    }

    #[test]
    fn an_item_says_the_same_as_a_status() {
        let full =
            Full { queue: queue(), bound: "max_bytes".into(), limit: 10, held: 9, retry_after_ms: 250, key: None };
        let record = RejectionRecord { rejection: Some(Rejection::Full(full)) };
        let item = item(&record);
        assert_eq!((item.code, item.reason.as_str()), (8, "QUEUE_FULL"));
        assert_eq!(item.metadata["bound"], "max_bytes");
        assert_eq!(item.retry_after, Some(prost_types::Duration { seconds: 0, nanos: 250_000_000 }));
    }
}
