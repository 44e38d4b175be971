//! The enqueues of a commit.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use crate::fault::{Error, Fault, broken};
use crate::first_release::rules::{self as first_release, Rules};
use crate::ids::{Place, PlaceRecord, QueueId, Space};
use crate::names::QueueName;
use crate::queue::bounds::IncomingMessage;
use crate::queue::dedup::{DedupRecord, First};
use crate::queue::message::{Content, MessageRecord, StateRecord, StoredMessage};
use crate::queue::retry::RetryPolicy;
use crate::queue::transition::{Cause, apply_transition};
use crate::queue::{
    bounds, check_name, create, dedup, find, group, group_due, index, key, message, reschedule, settings,
};
use crate::refs::QueueRef;
use crate::rejection::{Rejection, RejectionRecord, invalid};
use crate::state::Txn;
use crate::time::timer::Timer;
use crate::{keys, limits};

/// One message to enqueue.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Enqueue {
    /// The queue: its index in the commit's `queues`.
    #[prost(uint32, tag = "1")]
    pub queue: u32,
    /// The message.
    #[prost(message, optional, tag = "2")]
    pub message: Option<Content>,
    /// Milliseconds until it is ready; 0: at once.
    #[prost(uint64, tag = "3")]
    pub delay_ms: u64,
    /// When it is ready, on cluster time; 0: by the delay. The later of the two counts.
    #[prost(uint64, tag = "4")]
    pub deliver_at_ms: u64,
    /// The group, of which only the first unfinished message can be received; empty: none.
    #[prost(string, tag = "5")]
    pub group: String,
    /// 0 to 9, 9 first; absent: 4.
    #[prost(uint32, optional, tag = "6")]
    pub priority: Option<u32>,
    /// The producer's own key; empty: none.
    #[prost(string, tag = "7")]
    pub dedup_id: String,
    /// Milliseconds from when it is first ready until it expires; 0: see `expires_at_ms`.
    #[prost(uint64, tag = "8")]
    pub ttl_ms: u64,
    /// When it expires, on cluster time; 0: by `ttl_ms`. The earlier of the two counts; neither: the queue's time to
    /// live.
    #[prost(uint64, tag = "9")]
    pub expires_at_ms: u64,
    /// A retry policy of its own, in place of the queue's.
    #[prost(message, optional, tag = "10")]
    pub retry: Option<RetryPolicy>,
    /// A dead-letter queue of its own, in the queue's namespace; empty: the queue's.
    #[prost(string, tag = "11")]
    pub dead_letter_queue: String,
    /// Whether it takes its position in its group now, although it is ready later.
    #[prost(bool, tag = "12")]
    pub reserve_position: bool,
}

/// The result of one enqueue.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EnqueueResult {
    /// The result.
    #[prost(oneof = "EnqueueOutcome", tags = "1, 2")]
    pub outcome: Option<EnqueueOutcome>,
}

/// The result of one enqueue.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum EnqueueOutcome {
    /// The message is on the queue.
    #[prost(message, tag = "1")]
    Enqueued(Enqueued),
    /// Nothing happened.
    #[prost(message, tag = "2")]
    Rejected(RejectionRecord),
}

/// A message on a queue.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Enqueued {
    /// Its place, which is also its id.
    #[prost(message, required, tag = "1")]
    pub place: PlaceRecord,
    /// When it is ready, on cluster time in milliseconds.
    #[prost(uint64, tag = "2")]
    pub available_at_ms: u64,
    /// Whether the queue remembered the dedup id. Then it added nothing, and this describes the first message with that
    /// id.
    #[prost(bool, tag = "3")]
    pub duplicate: bool,
    /// For a duplicate: what has become of the first message.
    #[prost(oneof = "First", tags = "10, 11, 12, 13, 14, 15, 16, 17")]
    pub first: Option<First>,
}

/// Carries out one enqueue. Checks come in this order: the message's limits, the queue, the dedup id, a closed queue,
/// bounds. `replaces_acked`: see [`IncomingMessage::replaces_acked`].
pub(crate) fn run(
    txn: &mut Txn<'_>,
    name: Option<&QueueRef>,
    auto_create: bool,
    part: &Enqueue,
    replaces_acked: bool,
) -> Result<Enqueued, Error> {
    let now = txn.header.cluster_ms;
    if txn.rules == Rules::FirstRelease {
        first_release::check_expiry(part, now)?;
    }
    let content = check_limits(part, now)?;
    if !part.dead_letter_queue.is_empty() && name.is_some_and(|name| name.name == part.dead_letter_queue) {
        return Err(invalid("dead_letter_queue", "expected another queue, but it is the queue itself").into());
    }
    // A message that is sent again after its time must hear that it is there.
    if let Err(expired) = check_expiry(part, now)
        && !is_remembered(txn, name, &part.dedup_id)?
    {
        return Err(expired.into());
    }
    let available_at_ms = now.saturating_add(part.delay_ms).max(part.deliver_at_ms);
    let mut incoming = IncomingMessage::new(part, content.size(), available_at_ms > now).in_format_of(&txn.header);
    incoming.replaces_acked = replaces_acked;
    let id = find_or_create(txn, name, auto_create, incoming)?;
    let stored = if part.dedup_id.is_empty() { None } else { dedup::stored(txn, id, &part.dedup_id)? };
    if let Some(known) = dedup::unless_free(txn, id, stored)? {
        return Ok(duplicate(txn, id, &known)?);
    }
    let delivering = txn.delivering(id)?;
    // Only read here: a rejected enqueue must not change the queue's record.
    let queue = txn.existing_queue(id)?;
    if queue.config.closed {
        return Err(Rejection::QueueClosed(queue.config.name.clone()).into());
    }
    let is_over_bound =
        bounds::admit(now, delivering, &queue.config, &queue.record, incoming).map_err(Rejection::Full)?;
    let expires_at_ms =
        expiry(part, available_at_ms).or_else(|| after(available_at_ms, queue.config.settings.ttl_ms()));
    let expires_at_ms = expires_at_ms.unwrap_or_default();
    let key = key::source::in_queue(txn, id, |_, source| Ok(source.key(content, &part.group)))?;
    let is_over_key_bound = match key::exceeded_depth(txn, id, &key, incoming.bytes)? {
        Some(full) if !replaces_acked => return Err(Rejection::Full(full).into()),
        full => full.is_some(),
    };
    if (available_at_ms <= now || part.reserve_position)
        && let Some(full) = group_due::exceeded(txn, id, &part.group)?
    {
        return Err(Rejection::Full(full).into());
    }
    if is_over_bound || is_over_key_bound {
        let record = &mut txn.queue_mut(id)?.record;
        record.over_bound = record.over_bound.saturating_add(1);
    }
    let dedup_until_ms = if part.dedup_id.is_empty() { 0 } else { dedup::known_end(txn, id)? };
    let (body, content) = store_content(txn, content);
    let message = MessageRecord {
        enqueued_at_ms: now,
        size: incoming.bytes,
        body,
        group: part.group.clone(),
        dedup_id: part.dedup_id.clone(),
        dedup_until_ms,
        expires_at_ms,
        retry: part.retry,
        dead_letter_queue: part.dead_letter_queue.clone(),
        content,
        key,
        ..MessageRecord::default()
    };
    let place = if available_at_ms > now && part.reserve_position {
        put_reserved(txn, id, incoming.priority, message, available_at_ms)?
    } else if available_at_ms > now {
        put_delayed(txn, id, incoming.priority, &message, available_at_ms)?
    } else {
        put_ready(txn, id, incoming.priority, message, None)?
    };
    if expires_at_ms != 0 {
        index::set_timer(txn, Timer::MessageTtl { due: expires_at_ms, place });
    }
    if !part.dedup_id.is_empty() {
        dedup::remember(txn, place, &part.dedup_id, stored.is_none())?;
    }
    Ok(Enqueued { place: place.into(), available_at_ms, ..Enqueued::default() })
}

/// Whether a queue, if it exists, remembers a dedup id.
fn is_remembered(txn: &mut Txn<'_>, name: Option<&QueueRef>, dedup_id: &str) -> Result<bool, Error> {
    match find(txn, name) {
        Ok(queue) => Ok(!dedup_id.is_empty() && dedup::find(txn, queue, dedup_id)?.is_some()),
        Err(Error::Rejected(Rejection::QueueNotFound(_))) => Ok(false),
        Err(error) => Err(error),
    }
}

/// The answer of a queue that remembers the dedup id.
fn duplicate(txn: &mut Txn<'_>, queue: QueueId, known: &DedupRecord) -> Result<Enqueued, Fault> {
    let record = &mut txn.queue_mut(queue)?.record;
    record.duplicates = record.duplicates.saturating_add(1);
    let origin = message::place(&known.place, &keys::queue(queue))?;
    let found = message::find_by_origin(txn, origin)?;
    let due = found.as_ref().and_then(StoredMessage::due).unwrap_or(txn.header.cluster_ms);
    let first = dedup::first(txn, known, found)?;
    Ok(Enqueued { place: known.place, available_at_ms: due, duplicate: true, first: Some(first) })
}

fn put_delayed(
    txn: &mut Txn<'_>,
    queue: QueueId,
    priority: u8,
    message: &MessageRecord,
    due: u64,
) -> Result<Place, Fault> {
    let found = txn.queue_mut(queue)?;
    let keyed = found.is_keyed();
    apply_transition(&mut found.record, queue, None, Cause::EnqueuedLater, message.size)?;
    let place = index::next_place(txn, queue, Space::Deferred, priority)?;
    index::put_message(txn, place, message)?;
    let grouped = !message.group.is_empty();
    index::put_state(txn, place, &StateRecord { due_ms: Some(due), grouped, keyed, ..StateRecord::default() });
    index::set_timer(txn, Timer::MessageDue { due, place });
    if grouped {
        group_due::add(txn, place, &message.group, due);
    }
    if keyed {
        key::add_waiting(txn, queue, &message.key)?;
    }
    Ok(place)
}

/// Puts a message at the end of its group, where it waits for its time as one that was rescheduled does. Returns its id.
fn put_reserved(
    txn: &mut Txn<'_>,
    queue: QueueId,
    priority: u8,
    message: MessageRecord,
    due: u64,
) -> Result<Place, Fault> {
    let place = put_ready(txn, queue, priority, message, None)?;
    let missing = || broken("a message that was just enqueued", &keys::message(place), "there is none");
    let found = message::find_at(txn, place)?.ok_or_else(missing)?;
    reschedule::delay(txn, found, due)?;
    Ok(place)
}

/// Puts a message on a queue. It is ready, or blocked if its group has a head. A message from another queue brings its `moved`
/// state. If it has a position already, it is the head of its group. The caller has set its [key](key::source::in_queue).
pub(crate) fn put_ready(
    txn: &mut Txn<'_>,
    queue: QueueId,
    priority: u8,
    mut message: MessageRecord,
    moved: Option<StateRecord>,
) -> Result<Place, Fault> {
    let group = message::ordered_group(txn, &message).map(str::to_owned);
    let is_head = match &group {
        Some(_) if message.position != 0 => true,
        Some(group) => {
            group_due::join_overdue(txn, queue, group)?;
            message.position = group::next_position(txn, queue)?;
            group::is_free(txn, queue, group)?
        }
        None => true,
    };
    let cause = match (is_head, moved) {
        (true, None) => Cause::Enqueued,
        (true, Some(_)) => Cause::MovedIn,
        (false, None) => Cause::EnqueuedBehind,
        (false, Some(_)) => Cause::MovedBehind,
    };
    let found = txn.queue_mut(queue)?;
    let is_keyed = found.is_keyed();
    apply_transition(&mut found.record, queue, None, cause, message.size)?;
    let space = if is_head && !is_keyed { Space::Fresh } else { Space::Deferred };
    let place = index::next_place(txn, queue, space, priority)?;
    let (position, stores_state) = (message.position, !is_head || moved.is_some());
    let mut state = StateRecord { position, grouped: group.is_some(), blocked: !is_head, ..moved.unwrap_or_default() };
    if is_keyed && is_head {
        index::push_keyed(txn, place, &message.key, &mut state)?;
    } else if is_keyed {
        state.keyed = true;
        key::add_waiting(txn, queue, &message.key)?;
    }
    message.first_state = (is_keyed && !stores_state).then(|| Box::new(state));
    index::put_message(txn, place, &message)?;
    if let Some(group) = &group {
        group::join(txn, place, group, position, is_head);
    }
    if stores_state {
        index::put_state(txn, place, &state);
    }
    Ok(place)
}

/// Puts a new message without a group into the returned lane, where it goes ahead of the other new ones.
pub(crate) fn put_ahead(
    txn: &mut Txn<'_>,
    queue: QueueId,
    priority: u8,
    message: &MessageRecord,
) -> Result<Place, Fault> {
    apply_transition(&mut txn.queue_mut(queue)?.record, queue, None, Cause::Enqueued, message.size)?;
    let place = index::next_place(txn, queue, Space::Deferred, priority)?;
    index::put_message(txn, place, message)?;
    index::push_returned(txn, place, &mut StateRecord::default())?;
    Ok(place)
}

/// When a message expires by its own time to live, if it is first ready at `available_at_ms`.
pub(crate) fn expiry(part: &Enqueue, available_at_ms: u64) -> Option<u64> {
    let absolute = Some(part.expires_at_ms).filter(|at| *at > 0);
    after(available_at_ms, part.ttl_ms).into_iter().chain(absolute).min()
}

fn after(available_at_ms: u64, ttl_ms: u64) -> Option<u64> {
    (ttl_ms > 0).then(|| available_at_ms.saturating_add(ttl_ms))
}

/// Checks the length of a field.
pub(crate) fn most(field: &str, limit: usize, len: usize) -> Result<(), Rejection> {
    if len > limit { Err(invalid(field, format!("expected at most {limit} bytes, but got {len}"))) } else { Ok(()) }
}

/// Checks what a producer sends against the limits that no setting lifts.
pub(crate) fn check_content(content: &Content) -> Result<(), Rejection> {
    let lengths = |map: &BTreeMap<String, String>| map.iter().flat_map(|(k, v)| [k.len(), v.len()]).collect::<Vec<_>>();
    most("body", limits::BODY_BYTES_CONFIGURABLE, content.body.len())?;
    most("content_type", limits::FIELD_BYTES, content.content_type.len())?;
    most("type", limits::FIELD_BYTES, content.r#type.len())?;
    most("correlation_id", limits::FIELD_BYTES, content.correlation_id.len())?;
    most("reply_to", limits::FIELD_BYTES, content.reply_to.len())?;
    most("headers", limits::HEADERS_BYTES, lengths(&content.headers).iter().sum())?;
    if content.tags.len() > limits::TAGS {
        return Err(invalid("tags", format!("expected at most {}, but got {}", limits::TAGS, content.tags.len())));
    }
    most("tags", limits::TAG_BYTES, lengths(&content.tags).into_iter().max().unwrap_or_default())
}

/// Checks all that can be checked without the queue.
pub(crate) fn check(part: &Enqueue, now: u64) -> Result<&Content, Rejection> {
    let content = check_limits(part, now)?;
    check_expiry(part, now)?;
    Ok(content)
}

/// Checks that a message does not expire before it is ready.
fn check_expiry(part: &Enqueue, now: u64) -> Result<(), Rejection> {
    let available_at_ms = now.saturating_add(part.delay_ms).max(part.deliver_at_ms);
    let Some(expires_at_ms) = expiry(part, available_at_ms).filter(|at| *at <= available_at_ms) else { return Ok(()) };
    let got = other_than(available_at_ms, expires_at_ms);
    let reason = format!("expected a time after the message is ready, at {available_at_ms}, but got {got}");
    Err(invalid("expires_at", reason))
}

/// Checks the content and the times of an enqueue against their limits.
pub(crate) fn check_content_and_times(part: &Enqueue, now: u64) -> Result<&Content, Rejection> {
    let Some(content) = &part.message else {
        return Err(invalid("message", "expected a message, but there is none"));
    };
    check_content(content)?;
    check_times(part.delay_ms, part.deliver_at_ms, now)?;
    let available_at_ms = now.saturating_add(part.delay_ms).max(part.deliver_at_ms);
    for (field, ttl) in [("ttl", part.ttl_ms), ("expires_at", part.expires_at_ms.saturating_sub(available_at_ms))] {
        if ttl > limits::TTL_MAX_MS {
            let reason = format!("expected at most {} ms once it is ready, but got {ttl}", limits::TTL_MAX_MS);
            return Err(invalid(field, reason));
        }
    }
    Ok(content)
}

/// Checks an enqueue against the limits that no setting lifts.
fn check_limits(part: &Enqueue, now: u64) -> Result<&Content, Rejection> {
    let content = check_content_and_times(part, now)?;
    most("group", limits::ID_BYTES, part.group.len())?;
    most("dedup_id", limits::ID_BYTES, part.dedup_id.len())?;
    let highest = u32::from(limits::PRIORITY_MAX);
    if let Some(priority) = part.priority.filter(|priority| *priority > highest) {
        return Err(invalid("priority", format!("expected 0 to {highest}, but got {priority}")));
    }
    if let Some(retry) = &part.retry {
        check_retry("retry", retry)?;
    }
    if !part.dead_letter_queue.is_empty() {
        QueueName::parse(part.dead_letter_queue.as_str()).map_err(|e| invalid("dead_letter_queue", e.to_string()))?;
    }
    Ok(content)
}

/// How a reason names a time beside another one: it does not repeat the same number.
pub(crate) fn other_than(named: u64, got: u64) -> String {
    if got == named { "that very time".to_owned() } else { got.to_string() }
}

/// Checks when a message is to be ready.
pub(crate) fn check_times(delay_ms: u64, deliver_at_ms: u64, now: u64) -> Result<(), Rejection> {
    for (field, delay) in [("delay", delay_ms), ("deliver_at", deliver_at_ms.saturating_sub(now))] {
        if delay > limits::DELAY_MAX_MS {
            let reason = format!("expected at most {} ms from now, but got {delay}", limits::DELAY_MAX_MS);
            return Err(invalid(field, reason));
        }
    }
    Ok(())
}

/// Checks the retry policy of a message, or of the step of a saga, which is in `field`.
pub(crate) fn check_retry(field: &str, retry: &RetryPolicy) -> Result<(), Rejection> {
    let RetryPolicy { max_attempts, backoff_base_ms: base, backoff_cap_ms: cap } = *retry;
    settings::check_range(
        &format!("{field}.max_attempts"),
        max_attempts.map(u64::from),
        0,
        limits::ATTEMPTS_MAX.into(),
    )?;
    settings::check_range(&format!("{field}.backoff_base_ms"), base, 1, limits::BACKOFF_MAX_MS)?;
    settings::check_range(&format!("{field}.backoff_cap_ms"), cap, base.unwrap_or(1), limits::BACKOFF_MAX_MS)
}

/// The queue of an enqueue. A missing queue is created if that is allowed and it has room for the message: a rejected
/// enqueue leaves no queue behind.
pub(crate) fn find_or_create(
    txn: &mut Txn<'_>,
    name: Option<&QueueRef>,
    auto_create: bool,
    incoming: IncomingMessage,
) -> Result<QueueId, Error> {
    match find(txn, name) {
        Err(Error::Rejected(Rejection::QueueNotFound(_))) if auto_create => {
            create::by_enqueue(txn, check_name(name)?, incoming)
        }
        found => found,
    }
}

/// Stores a large body under its own key. Returns the body's id and the encoded content without it.
fn store_content(txn: &mut Txn<'_>, content: &Content) -> (u64, Bytes) {
    if content.body.len() <= limits::BODY_INLINE_BYTES {
        return (0, content.encode_to_vec().into());
    }
    txn.header.last_body = txn.header.last_body.saturating_add(1);
    let id = txn.header.last_body;
    // A copy: the body is a slice of the whole entry, which would otherwise stay in memory with it.
    txn.overlay.put(keys::body(id), Bytes::copy_from_slice(&content.body));
    let rest = Content { body: Bytes::new(), ..content.clone() };
    (id, rest.encode_to_vec().into())
}
