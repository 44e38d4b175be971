//! A message comes to a queue, or is known there already.

use ticketrail_core::command::{Commit, Content, Enqueue, QueueRef};
use ticketrail_core::query::DeadReason;
use ticketrail_core::reply::{Empty, Enqueued, First, FirstDead, PlaceRecord, Rejection};
use ticketrail_core::{GroupId, MessageId, Place, QueueId, QueueName, Space};
use ticketrail_history::rules::bounds::Newcomer;
use ticketrail_history::rules::limits;

use super::admin::{check, name_is_legal};
use super::groups::End;
use super::queue::{Due, Message, PRIORITY, Remembered, State, merged};
use super::{Model, invalid};

impl Model {
    /// The queue, and what came of it. `bounded`: a bound may refuse it.
    pub(super) fn enqueue(
        &mut self,
        commit: &Commit,
        enqueue: &Enqueue,
        bounded: bool,
    ) -> Result<(usize, Enqueued), Rejection> {
        let now = self.clock.cluster;
        let content = enqueue.message.clone().ok_or_else(|| invalid("message"))?;
        content_is_legal(&content)?;
        let available_at = limits::ready_at(now, enqueue.delay_ms, enqueue.deliver_at_ms).map_err(invalid)?;
        limits::check_message(&enqueue.group, enqueue.priority, &enqueue.dedup_id, enqueue.ttl_ms).map_err(invalid)?;
        if let Some(retry) = &enqueue.retry {
            limits::check_retry(retry.max_attempts, retry.backoff_base_ms, retry.backoff_cap_ms).map_err(invalid)?;
        }
        let own_target = &enqueue.dead_letter_queue;
        if !own_target.is_empty() && QueueName::parse(own_target.clone()).is_err() {
            return Err(invalid("dead_letter_queue"));
        }
        let name = commit.queues.get(enqueue.queue as usize).ok_or_else(|| invalid("queue"))?;
        name_is_legal(name)?;
        if *own_target == name.name {
            return Err(invalid("dead_letter_queue"));
        }
        let is_known = |index: usize| self.queues[index].remembers(&enqueue.dedup_id, now).is_some();
        // A message that is sent again after its time is a duplicate all the same.
        if enqueue.expires_at_ms != 0
            && enqueue.expires_at_ms <= available_at
            && !self.queue(name).is_some_and(is_known)
        {
            return Err(invalid("expires_at"));
        }
        let known = self.queues.len();
        let index = self.queue_to_fill(name, commit.auto_create)?;
        let result = self.admit(index, enqueue, content, available_at, bounded);
        if result.is_err() {
            // Nothing happened: no queue was made.
            self.queues.truncate(known);
        }
        result.map(|enqueued| (index, enqueued))
    }

    /// The message comes to its queue: a duplicate before all, then what a queue may say against it.
    fn admit(
        &mut self,
        index: usize,
        enqueue: &Enqueue,
        content: Content,
        available_at: u64,
        bounded: bool,
    ) -> Result<Enqueued, Rejection> {
        let now = self.clock.cluster;
        let priority = enqueue.priority.unwrap_or(PRIORITY.into());
        let own_target = &enqueue.dead_letter_queue;
        let queue = &self.queues[index];
        if let Some(known) = queue.remembers(&enqueue.dedup_id, now) {
            // When it is ready, wherever it is now.
            let id = queue.birth(known);
            let due = self.get(id).and_then(|message| message.due).map_or(now, |due| due.0);
            let first = Some(self.first(id, known.ended));
            self.queues[index].counters.duplicates += 1;
            return Ok(Enqueued { place: PlaceRecord::from(id.origin), available_at_ms: due, duplicate: true, first });
        }
        let queue = &mut self.queues[index];
        if queue.closed {
            return Err(Rejection::QueueClosed(queue.name.clone()));
        }
        let sequence = queue.next_sequence;
        let place = |space| Place { queue: QueueId(0), space, priority: priority as u8, sequence };
        let id = |space| MessageId { group: GroupId::FIRST, origin: place(space) };
        let mut message = Message::new(id(Space::Fresh), Space::Fresh, sequence, content, now);
        let is_delayed = available_at > now;
        let newcomer = Newcomer { bytes: message.size(), priority: priority as u8, delayed: is_delayed };
        message.group = enqueue.group.clone();
        match queue.bound_passed(&newcomer, now).or_else(|| queue.key_bound_passed(&message, self.is_safe_by_default)) {
            Some(full) if bounded => return Err(Rejection::Full(full)),
            Some(_) => queue.counters.over_bound += 1,
            None => {}
        }
        let queue_ttl = queue.settings.ttl_ms.unwrap_or(0);
        message.expires_at = limits::expires_at(available_at, enqueue.ttl_ms, enqueue.expires_at_ms, queue_ttl);
        message.dedup_id = enqueue.dedup_id.clone();
        message.born = (queue.number, sequence);
        message.retry = enqueue.retry;
        message.dead_letter_queue = own_target.clone();
        if is_delayed && !enqueue.reserve_position {
            message.state = State::Delayed(Due::At(available_at));
        }
        let space = self.add(index, message);
        if is_delayed
            && enqueue.reserve_position
            && let Some(message) = self.queues[index].message_mut(sequence)
        {
            // It has joined its group, and waits there.
            message.space = Space::Deferred;
            if matches!(message.state, State::Blocked { .. }) {
                message.state = State::Blocked { until: available_at };
            } else {
                self.delay(index, sequence, Due::At(available_at));
            }
        }
        let queue = &mut self.queues[index];
        let until = now + queue.settings.dedup_window_ms.unwrap_or(0);
        if !enqueue.dedup_id.is_empty() {
            let dedup_id = enqueue.dedup_id.clone();
            queue.dedup.retain(|known| known.dedup_id != dedup_id);
            queue.stale.retain(|stale| *stale != dedup_id);
            let priority = priority as u8;
            queue.dedup.push(Remembered {
                dedup_id,
                space,
                priority,
                sequence,
                until,
                ended: None,
                is_held: false,
                kept_until: 0,
            });
        }
        Ok(Enqueued { place: PlaceRecord::from(place(space)), available_at_ms: available_at, ..Enqueued::default() })
    }

    /// A message is the last of its queue: delayed, ready, or blocked behind its group.
    pub(super) fn add(&mut self, index: usize, mut message: Message) -> Space {
        let (sequence, is_delayed) = (message.sequence, matches!(message.state, State::Delayed(_)));
        message.was_delayed_in_13 = self.is_safe_by_default;
        if !is_delayed {
            self.join_overdue(index, &message.group);
        }
        let queue = &mut self.queues[index];
        queue.next_sequence += 1;
        queue.counters.enqueued += 1;
        queue.messages.push(message);
        if !is_delayed && !self.join(index, sequence) {
            self.put(index, sequence, State::Blocked { until: 0 });
        }
        self.give_key(index, sequence);
        let Some(message) = self.queues[index].message_mut(sequence) else { return Space::Fresh };
        // Only what is ready at once, and has no key, is born in the fresh lane.
        if !message.is_ready() || message.key.is_some() {
            message.space = Space::Deferred;
            message.id.origin.space = Space::Deferred;
        }
        let space = message.space;
        self.review(index, sequence);
        space
    }

    /// What a remembered message is doing, wherever it is, or how it ended.
    pub(crate) fn first(&self, id: MessageId, ended: Option<End>) -> First {
        let now = self.clock.cluster;
        for queue in &self.queues {
            let Some(message) = queue.messages.iter().find(|message| message.id == id) else { continue };
            return match (&message.dead_letter, &message.state) {
                (Some(dead), _) => {
                    let reason = match dead.reason {
                        DeadReason::Attempts => 1,
                        DeadReason::Rejected => 2,
                        DeadReason::Expired => 3,
                        DeadReason::Group => 4,
                        DeadReason::Held => 5,
                    };
                    First::DeadLettered(FirstDead { queue: queue.name.name.clone(), reason })
                }
                (None, State::Leased(_)) => First::Leased(Empty {}),
                (None, _) if message.has_expired(now) => First::Expired(Empty {}),
                (None, State::Ready(_)) => First::Ready(Empty {}),
                (None, State::Delayed(_)) => First::Delayed(Empty {}),
                (None, State::Blocked { .. }) => First::Blocked(Empty {}),
            };
        }
        match ended {
            Some(End::Expired) => First::Expired(Empty {}),
            Some(End::Dropped) => First::Dropped(Empty {}),
            Some(End::Acked | End::Moved | End::Cancelled | End::Purged) | None => First::Acked(Empty {}),
        }
    }

    fn put(&mut self, index: usize, sequence: u64, state: State) {
        if let Some(message) = self.queues[index].message_mut(sequence) {
            message.state = state;
        }
    }

    /// The queue of this name, made where commit and namespace allow it.
    pub(super) fn queue_to_fill(&mut self, name: &QueueRef, auto_create: bool) -> Result<usize, Rejection> {
        if let Some(index) = self.queue(name) {
            return Ok(index);
        }
        let namespace = self.namespaces.iter().find(|namespace| namespace.name == name.namespace);
        if !auto_create || namespace.is_some_and(|namespace| !namespace.auto_create) {
            return Err(Rejection::QueueNotFound(name.clone()));
        }
        let settings = merged(&self.defaults_of(&name.namespace), &Default::default());
        check(name, &settings)?;
        Ok(self.make_queue(name.clone(), settings))
    }

    /// Its id names its place, queue id included.
    pub(super) fn name_message(&mut self, index: usize, place: PlaceRecord) {
        let queue = &mut self.queues[index];
        let id = queue.id.unwrap_or_default();
        if let Some(message) = queue.message_mut(place.sequence) {
            message.id.origin.queue = QueueId(id);
        }
    }
}

pub(super) fn content_is_legal(content: &Content) -> Result<(), Rejection> {
    if content.body.len() > 4 << 20 {
        return Err(invalid("body"));
    }
    for (field, text) in [
        ("content_type", &content.content_type),
        ("type", &content.r#type),
        ("correlation_id", &content.correlation_id),
        ("reply_to", &content.reply_to),
    ] {
        if text.len() > 256 {
            return Err(invalid(field));
        }
    }
    if content.headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > 16 << 10 {
        return Err(invalid("headers"));
    }
    if content.tags.len() > 64 || content.tags.iter().any(|(tag, value)| tag.len() > 256 || value.len() > 256) {
        return Err(invalid("tags"));
    }
    Ok(())
}
