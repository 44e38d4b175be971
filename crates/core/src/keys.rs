//! Keys: what the records of the applied state are stored under. The first byte is the [`Tag`]; integers are
//! big-endian, so that keys sort as numbers do. The function that builds a key is beside its record; this is the
//! list.

pub(crate) use crate::audit::record::audit_key as audit;
pub(crate) use crate::cluster::secret_key as secret;
pub(crate) use crate::dependency::record::dependency_key as dependency;
pub(crate) use crate::namespace::namespace_key as namespace;
pub(crate) use crate::queue::cause::cause_key as cause;
pub(crate) use crate::queue::counters::queue_key as queue;
pub(crate) use crate::queue::dedup::dedup_key as dedup;
pub(crate) use crate::queue::group::{
    delayed_head_key as delayed_head, group_key as group, group_member_key as group_member,
};
pub(crate) use crate::queue::group_move::group_move_key as group_move;
pub(crate) use crate::queue::lanes::returned_key as returned;
pub(crate) use crate::queue::lease::lease_key as lease;
pub(crate) use crate::queue::message::{
    body_key as body, deferred_key as deferred, fresh_key as fresh, message_key as message, moved_key as moved,
    state_key as state,
};
pub(crate) use crate::queue::name_key as name;
pub(crate) use crate::queue::redrive::redrive_key as redrive;
pub(crate) use crate::queue::report::report_key as report;
pub(crate) use crate::queue::retained_outcomes::retained_outcome_key as retained_outcome;
pub(crate) use crate::queue::retry::failure_key as failure;
pub(crate) use crate::queue::settings::config_key as config;
pub(crate) use crate::queue::sweep::sweep_key as sweep;
pub(crate) use crate::saga::clock::{limit_key as saga_limit, limits_until as saga_limits_until};
pub(crate) use crate::saga::definitions::{definition_key as saga_definition, version_key as saga_version};
pub(crate) use crate::saga::instance::{id_key as saga_id, output_key as saga_output, saga_key as saga};
pub(crate) use crate::saga::list::{
    failing_key as saga_failing, phase_key as saga_phase, review_key as saga_review, search_key as saga_search,
    search_prefix as saga_search_prefix,
};
pub(crate) use crate::schedule::record::schedule_key as schedule;
pub(crate) use crate::session::outcomes::outcomes_key as outcomes;
pub(crate) use crate::session::request_token::{token_key as token, token_share_key as token_share};
pub(crate) use crate::session::{
    idle_key as idle, idle_since, session_key as session, session_timer_key as session_timer, session_timers_until,
    shares_key as shares,
};
pub(crate) use crate::singleton::record::singleton_key as singleton;
pub(crate) use crate::state::header::header_key as header;
pub(crate) use crate::time::timer::timers_until;
pub(crate) use crate::topic::counters::topic_counters_key as topic_counters;
pub(crate) use crate::topic::event_id::event_id_key as event_id;
pub(crate) use crate::topic::shared_content::content_users_key as content_users;
pub(crate) use crate::topic::topic_key as topic;

/// The first byte of a key: what is stored under it. Numbers mean one thing for ever.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Tag {
    /// Nothing follows: the [`Header`](crate::state::header::Header).
    Header = b'g',
    /// Nothing follows: the cluster's secret.
    Secret = b'k',
    /// Namespace's length, namespace, name: the queue's id.
    QueueName = b'n',
    /// Queue: [`ConfigRecord`](crate::queue::settings::ConfigRecord).
    QueueConfig = b'c',
    /// Queue: [`QueueRecord`](crate::queue::counters::QueueRecord).
    QueueCounters = b'q',
    /// Queue, 9 - priority, sequence: the [`MessageRecord`](crate::queue::message::MessageRecord) of a message that was ready
    /// at its enqueue. The key is also its place in the fresh lane.
    FreshMessage = b'm',
    /// Queue, sequence: the `MessageRecord` of a message that was delayed or blocked at its enqueue, or has a key.
    DeferredMessage = b'h',
    /// Queue, 9 - priority, return number: [`ReturnRecord`](crate::queue::lanes::ReturnRecord), a place in the returned
    /// lane.
    ReturnedMessage = b'r',
    /// Queue, sequence: [`LeaseRecord`](crate::queue::lease::LeaseRecord).
    Lease = b'l',
    /// Queue, sequence: [`StateRecord`](crate::queue::message::StateRecord).
    MessageState = b's',
    /// Queue, sequence, number: [`FailureRecord`](crate::queue::retry::FailureRecord).
    Failure = b'f',
    /// Queue, sequence: [`ReportRecord`](crate::queue::report::ReportRecord).
    Report = b'6',
    /// Queue, sequence of its id: the place of a message that has moved.
    MovedMessage = b'i',
    /// Body's id: a body over 4 KiB, the input of a saga, or the content of an event with all its fields.
    Body = crate::Family::BODY_TAG,
    /// Due time, kind, queue, space and priority, sequence: a [`Timer`](crate::time::timer::Timer) on cluster time.
    Timer = b't',
    /// Due time, session: a timer on the lease clock.
    SessionTimer = b'y',
    /// Queue, key: [`KeyRecord`](crate::queue::key::record::KeyRecord).
    KeyRecord = b'7',
    /// Queue, key's length (2 bytes), key, 9 - priority, lane, number: [`KeyEntryRecord`](crate::queue::key::lanes::KeyEntryRecord).
    KeyEntry = b'8',
    /// Queue, 9 - priority, number: the key that has this [turn](crate::queue::key::turns).
    KeyTurn = b'9',
    /// Queue, key: [`KeyRule`](crate::command::KeyRule).
    KeyRule = b'0',
    /// Session: [`SessionRecord`](crate::session::SessionRecord).
    Session = b'e',
    /// Session, log index: [`OutcomesRecord`](crate::session::outcomes::OutcomesRecord).
    SessionOutcomes = b'o',
    /// Queue: [`SweepRecord`](crate::queue::sweep::SweepRecord).
    Sweep = b'w',
    /// Queue, length of the group's name (2 bytes), group: [`GroupRecord`](crate::queue::group::GroupRecord).
    Group = b'x',
    /// Queue, length of the group's name, group, position: the place of a message that is queued behind the group's
    /// head.
    GroupMember = b'j',
    /// Queue, length of the group's name, group, due time, space and priority, sequence: the place of a delayed message that
    /// [will join the group](crate::queue::group_due).
    GroupDue = b'<',
    /// Queue, number: [`DelayedHeadRecord`](crate::queue::group::DelayedHeadRecord).
    DelayedHead = b'z',
    /// Number: [`GroupMoveRecord`](crate::queue::group_move::GroupMoveRecord).
    GroupMove = b'a',
    /// Queue, dedup id: [`DedupRecord`](crate::queue::dedup::DedupRecord).
    DedupId = b'd',
    /// Queue, sequence of the message's id: [`RetainedOutcomeRecord`](crate::queue::retained_outcomes::RetainedOutcomeRecord).
    RetainedOutcome = b'p',
    /// Bucket, 16 bytes: the outcome of a request without a session.
    RequestToken = b'u',
    /// Share: [`TokenShareRecord`](crate::session::request_token::TokenShareRecord).
    RequestTokenShare = b'U',
    /// Namespace: [`NamespaceRecord`](crate::namespace::NamespaceRecord).
    Namespace = b'v',
    /// Nothing follows: [`SharesRecord`](crate::session::SharesRecord).
    SessionShares = b'S',
    /// Share, last use, session: a session of that share. The order is that in which the sessions idle.
    IdleSession = b'I',
    /// Namespace's length, namespace, name: [`TopicRecord`](crate::topic::TopicRecord). Or a byte 0, topic:
    /// [`TopicCounters`](crate::topic::counters::TopicCounters).
    Topic = b'T',
    /// Topic, event id: [`EventIdRecord`](crate::topic::event_id::EventIdRecord).
    EventId = b'D',
    /// Body's id: [`ContentUsersRecord`](crate::topic::shared_content::ContentUsersRecord).
    ContentUsers = b'B',
    /// Log: [`LogRecord`](crate::topic::log::LogRecord). Or log, queue: [`CursorRecord`](crate::topic::cursor::CursorRecord).
    TopicLog = b'1',
    /// Log, sequence number: [`KeptEventRecord`](crate::topic::log::KeptEventRecord).
    KeptEvent = b'2',
    /// Log, aggregate's length (2 bytes), aggregate, sequence number: a kept event of that aggregate.
    EventOfAggregate = b'3',
    /// Due time, number: a [`Job`](crate::topic::advance::Job) of a topic.
    TopicJob = b'4',
    /// Namespace's length (2 bytes), namespace, name: [`DefinitionRecord`](crate::records::DefinitionRecord) of a saga.
    SagaDefinition = b'A',
    /// Definition, version: a [`SagaDefinition`](crate::command::SagaDefinition).
    SagaVersion = b'V',
    /// Saga: [`SagaRecord`](crate::saga::instance::SagaRecord).
    Saga = b'G',
    /// Namespace's length, namespace, id's length, id, definition, whether it is a shadow: the saga's number.
    SagaId = b'J',
    /// A hash of 12 bytes: until when [the id of a saga](crate::saga::used_ids) is refused.
    UsedSagaId = b'#',
    /// Saga, step: the output of a step.
    SagaOutput = b'E',
    /// Definition, phase, since when, saga: the list of all sagas.
    SagaPhase = b'L',
    /// The same for those that need a person.
    SagaReview = b'R',
    /// The same for those with a step or an undo that keeps failing.
    SagaFailing = b'F',
    /// Saga, kind, number: a [`Part`](crate::saga::parts::Part) of a saga.
    SagaPart = b'H',
    /// Namespace's length, namespace, search key's length, search key, saga: a saga under one of its search keys.
    SagaSearchKey = b'K',
    /// Due time, saga, step: the time limit of a step, on the lease clock.
    SagaLimit = b'Y',
    /// As [`Tag::Timer`]: a timer of a saga. So no number of sagas that are due at one time delays the messages of others.
    SagaTimer = b'Z',
    /// Namespace's length (2 bytes), namespace, queue's name: [`BindingRecord`](crate::saga::events::binding::BindingRecord).
    EventQueue = b'5',
    /// Namespace's length, namespace, name: [`ScheduleRecord`](crate::schedule::record::ScheduleRecord).
    Schedule = b'C',
    /// Due time, namespace's length, namespace, name: a schedule that the leader must look at then.
    ScheduleDue = b'W',
    /// Queue, code: a [`CauseRecord`](crate::queue::cause::CauseRecord).
    Cause = b'N',
    /// Queue, number: a [`RedriveRecord`](crate::queue::redrive::RedriveRecord).
    Redrive = b'M',
    /// Namespace's length, namespace, name: [`SingletonRecord`](crate::singleton::record::SingletonRecord).
    Singleton = b'X',
    /// Namespace's length, namespace, name: [`DependencyRecord`](crate::dependency::record::DependencyRecord).
    Dependency = b'P',
    /// Dependency, queue: the queue names the dependency.
    Dependent = b'Q',
    /// The largest number less the record's number: an [`AuditRecord`](crate::query::AuditRecord). So the newest comes first.
    /// The key of a routine change has a byte for its class before that.
    Audit = b'O',
    /// Id: a [`LockerRecord`](crate::query::LockerRecord).
    Locker = b'+',
    /// Expiry, id: a locker that expires then.
    LockerExpiry = b'-',
}

impl Tag {
    /// The byte.
    #[expect(clippy::as_conversions, reason = "the tag is declared as a byte")]
    pub(crate) fn byte(self) -> u8 {
        self as u8
    }
}

use crate::fault::{Fault, broken};
use crate::ids::QueueId;

/// One key.
pub(crate) type Key = Vec<u8>;

/// Builds a key piece by piece.
pub(crate) struct Builder(pub(crate) Key);

impl Builder {
    pub(crate) fn new(tag: Tag) -> Self {
        let mut key = Vec::with_capacity(32);
        key.push(tag.byte());
        Self(key)
    }

    pub(crate) fn byte(mut self, byte: u8) -> Self {
        self.0.push(byte);
        self
    }

    pub(crate) fn number(mut self, number: u64) -> Self {
        self.0.extend_from_slice(&number.to_be_bytes());
        self
    }

    pub(crate) fn text(mut self, text: &str) -> Self {
        self.0.extend_from_slice(text.as_bytes());
        self
    }
}

/// Priorities sort from 9 down.
pub(crate) fn rank(priority: u8) -> u8 {
    9u8.saturating_sub(priority)
}

pub(crate) fn split(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk::<8>()?;
    Some((u64::from_be_bytes(*number), rest))
}

/// The last number of a key or a value: a sequence, a return number, a session.
pub(crate) fn last_number(bytes: &[u8]) -> Result<u64, Fault> {
    let number = bytes.last_chunk::<8>().map(|number| u64::from_be_bytes(*number));
    number.ok_or_else(|| broken("a number of 8 bytes", bytes, "it is too short"))
}

/// The first number of a key: a timer's due time, a queue.
pub(crate) fn first_number(key: &[u8]) -> Option<u64> {
    split(key.get(1..)?).map(|(number, _)| number)
}

/// The last two numbers of a key: the queue and the sequence of a lease.
pub(crate) fn last_two_numbers(key: &[u8]) -> Result<(u64, u64), Fault> {
    let (before, _) = key.split_at_checked(key.len().saturating_sub(8)).unwrap_or_default();
    Ok((last_number(before)?, last_number(key)?))
}

/// The first key after `key`.
pub(crate) fn after(key: &[u8]) -> Key {
    let mut next = Vec::with_capacity(key.len().saturating_add(1));
    next.extend_from_slice(key);
    next.push(0);
    next
}

/// All keys that begin with `prefix`, as a half-open range.
pub(crate) fn prefix(prefix: &[u8]) -> (Key, Key) {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if let Some(next) = last.checked_add(1) {
            end.push(next);
            break;
        }
    }
    (prefix.to_vec(), end)
}

/// All keys of a queue with this tag.
pub(crate) fn of_queue(tag: Tag, queue: QueueId) -> (Key, Key) {
    prefix(&Builder::new(tag).number(queue.0).0)
}

/// All keys with this tag.
pub(crate) fn space(tag: Tag) -> (Key, Key) {
    prefix(&[tag.byte()])
}
