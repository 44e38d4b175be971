//! Topics of the model: an event comes to each queue whose subscription wants it.

use ticketrail_core::command::{
    Content, CreateTopic, DeleteTopic, EventFilter, EventHeader, OnFull, Publish, QueueRef, Subscribe, TopicRef,
    Unsubscribe,
};
use ticketrail_core::query::{SubscriptionInfo, TopicInfo, TopicStats};
use ticketrail_core::reply::{
    Answered, Empty, LimitReached, Published, Rejection, Subscribed, TopicCreated, TopicDeleted, TopicFull,
};
use ticketrail_core::{GroupId, MessageId, Namespace, Place, QueueId, QueueName, Space, Timestamp, TopicName};
use ticketrail_history::rules::bounds::Newcomer;

use super::enqueue::content_is_legal;
use super::groups::End;
use super::queue::{Message, PRIORITY, State};
use super::{Answer, Model, invalid};

/// An event id that a topic remembers.
#[derive(Debug, Clone)]
struct Remembered {
    id: String,
    until: u64,
    copies: u32,
    /// Where its copies were born, from format 13.
    born: Vec<(u64, u64)>,
    is_over: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct Topic {
    pub(crate) name: TopicRef,
    created_at: u64,
    window: u64,
    pub(crate) subscriptions: Vec<SubscriptionInfo>,
    pub(crate) stats: TopicStats,
    ids: Vec<Remembered>,
}

impl Topic {
    pub(crate) fn info(&self) -> TopicInfo {
        TopicInfo {
            name: self.name.clone(),
            created_at: Timestamp(self.created_at),
            dedup_window_ms: self.window,
            subscriptions: self.subscriptions.len(),
            stats: TopicStats { event_ids: self.ids.len() as u64, ..self.stats },
            kept: None,
        }
    }
}

fn name_is_legal(topic: &Option<TopicRef>) -> Result<TopicRef, Rejection> {
    let topic = topic.clone().ok_or_else(|| invalid("topic"))?;
    if Namespace::parse(topic.namespace.clone()).is_err() {
        return Err(invalid("namespace"));
    }
    if TopicName::parse(topic.name.clone()).is_err() {
        return Err(invalid("topic"));
    }
    Ok(topic)
}

fn passes(filter: &EventFilter, event: &Content) -> bool {
    if !filter.types.is_empty() && !filter.types.contains(&event.r#type) {
        return false;
    }
    for condition in &filter.tags {
        let Some(value) = event.tags.get(&condition.tag) else { return false };
        let begins = condition.prefixes.iter().any(|prefix| value.starts_with(prefix.as_str()));
        if !begins && !condition.any_of.contains(value) {
            return false;
        }
    }
    true
}

impl Model {
    pub(crate) fn topic(&self, name: &TopicRef) -> Option<usize> {
        self.topics.iter().position(|topic| topic.name == *name)
    }

    fn known_topic(&self, name: &Option<TopicRef>) -> Result<usize, Rejection> {
        let name = name_is_legal(name)?;
        self.topic(&name).ok_or(Rejection::TopicNotFound(name))
    }

    fn add_topic(&mut self, name: TopicRef) -> usize {
        self.topics.push(Topic {
            name,
            created_at: self.clock.cluster,
            window: 3_600_000,
            subscriptions: Vec::new(),
            stats: TopicStats::default(),
            ids: Vec::new(),
        });
        self.topics.len() - 1
    }

    pub(super) fn create_topic(&mut self, create: &CreateTopic) -> Answer {
        let name = name_is_legal(&create.topic)?;
        if create.dedup_window_ms.is_some_and(|window| !(1_000..=30 * 24 * 3_600_000).contains(&window)) {
            return Err(invalid("dedup_window_ms"));
        }
        let known = self.topic(&name);
        let index = known.unwrap_or_else(|| self.add_topic(name));
        let topic = &mut self.topics[index];
        topic.window = create.dedup_window_ms.unwrap_or(topic.window);
        Ok(Answered::TopicCreated(TopicCreated { is_new: known.is_none() }))
    }

    pub(super) fn delete_topic(&mut self, delete: &DeleteTopic) -> Answer {
        let index = self.known_topic(&delete.topic)?;
        let gone = self.topics.remove(index);
        for queue in self.queues.iter_mut().filter(|queue| gone.subscriptions.iter().any(|s| s.queue == queue.name)) {
            queue.set += 1;
        }
        Ok(Answered::TopicDeleted(TopicDeleted { subscriptions: gone.subscriptions.len() as u32 }))
    }

    pub(super) fn subscribe(&mut self, subscribe: &Subscribe, heard: Option<&Answered>) -> Result<Answer, String> {
        let (topics, queues) = (self.topics.len(), self.queues.len());
        match self.subscribed(subscribe) {
            Ok((index, is_new)) => {
                if let Some(Answered::Subscribed(Subscribed { queue, .. })) = heard {
                    self.bind_queue_id(index, *queue)?;
                }
                let queue = self.queues[index].id.unwrap_or_default();
                Ok(Ok(Answered::Subscribed(Subscribed { queue, is_new, gap: None })))
            }
            Err(rejection) => {
                // Nothing happened: neither was made.
                self.topics.truncate(topics);
                self.queues.truncate(queues);
                Ok(Err(rejection))
            }
        }
    }

    fn subscribed(&mut self, subscribe: &Subscribe) -> Result<(usize, bool), Rejection> {
        let name = name_is_legal(&subscribe.topic)?;
        if QueueName::parse(subscribe.queue.clone()).is_err() {
            return Err(invalid("queue"));
        }
        let filter = subscribe.filter.clone().unwrap_or_default();
        let says_nothing = |c: &ticketrail_core::command::TagCondition| c.any_of.is_empty() && c.prefixes.is_empty();
        if filter.tags.iter().any(|condition| condition.tag.is_empty() || says_nothing(condition)) {
            return Err(invalid("filter"));
        }
        let on_full = OnFull::try_from(subscribe.on_full).map_err(|_| invalid("on_full"))?;
        let allowed = self.namespaces.iter().find(|known| known.name == name.namespace).is_none_or(|n| n.auto_create);
        let makes = allowed && subscribe.auto_create;
        let topic = match self.topic(&name) {
            Some(topic) => topic,
            None if makes => self.add_topic(name.clone()),
            None => return Err(Rejection::TopicNotFound(name)),
        };
        let queue = QueueRef { namespace: name.namespace, name: subscribe.queue.clone() };
        let index = self.queue_to_fill(&queue, subscribe.auto_create)?;
        let subscription = SubscriptionInfo { queue: queue.clone(), filter, on_full, cursor: None };
        let count = self.topics[topic].subscriptions.len();
        if let Some(known) = self.topics[topic].subscriptions.iter_mut().find(|known| known.queue == queue) {
            *known = subscription;
            return Ok((index, false));
        }
        if count == 64 {
            let topic = self.topics[topic].name.clone();
            return Err(Rejection::TopicFull(TopicFull { topic, bound: "subscriptions".into(), limit: 64 }));
        }
        if self.topics.iter().filter(|topic| topic.subscriptions.iter().any(|s| s.queue == queue)).count() == 64 {
            return Err(Rejection::QueueTopicsFull(LimitReached { limit: 64 }));
        }
        self.topics[topic].subscriptions.push(subscription);
        self.queues[index].set += 1;
        Ok((index, true))
    }

    pub(super) fn unsubscribe(&mut self, unsubscribe: &Unsubscribe) -> Answer {
        let topic = self.known_topic(&unsubscribe.topic)?;
        if QueueName::parse(unsubscribe.queue.clone()).is_err() {
            return Err(invalid("queue"));
        }
        let namespace = self.topics[topic].name.namespace.clone();
        let queue = QueueRef { namespace, name: unsubscribe.queue.clone() };
        let before = self.topics[topic].subscriptions.len();
        self.topics[topic].subscriptions.retain(|known| known.queue != queue);
        if self.topics[topic].subscriptions.len() == before {
            return Err(Rejection::SubscriptionNotFound(queue));
        }
        if let Some(index) = self.queue(&queue) {
            self.queues[index].set += 1;
        }
        Ok(Answered::Unsubscribed(Empty {}))
    }

    /// When the timer of each event id fires, with the index of its topic.
    pub(super) fn event_id_timers(&self) -> impl Iterator<Item = (u64, usize, &String)> {
        let topics = self.topics.iter().enumerate();
        topics.flat_map(|(index, topic)| topic.ids.iter().map(move |known| (known.until, index, &known.id)))
    }

    fn has_copy(&self, known: &Remembered) -> bool {
        self.queues.iter().flat_map(|queue| &queue.messages).any(|message| known.born.contains(&message.born))
    }

    /// An event id is forgotten, unless a copy is left. Then it is looked at again in an hour.
    pub(super) fn fire_event_id(&mut self, index: usize, id: &str) {
        let Some(at) = self.topics[index].ids.iter().position(|known| known.id == id) else { return };
        let known = self.topics[index].ids.remove(at);
        if self.has_copy(&known) {
            self.topics[index].ids.push(Remembered { until: self.clock.cluster + 3_600_000, is_over: true, ..known });
        }
    }

    /// What came of an event. `bounded`: a subscription may refuse it.
    pub(super) fn publish(&mut self, publish: &Publish, bounded: bool) -> Result<Published, Rejection> {
        let now = self.clock.cluster;
        let event = publish.message.clone().ok_or_else(|| invalid("event"))?;
        content_is_legal(&event)?;
        if publish.event_id.len() > 256 {
            return Err(invalid("event_id"));
        }
        if publish.aggregate_id.len() > 256 {
            return Err(invalid("aggregate_id"));
        }
        let index = self.known_topic(&publish.topic)?;
        let id = publish.event_id.clone();
        let is_kept = |known: &&Remembered| (!known.is_over && known.until > now) || self.has_copy(known);
        let known =
            self.topics[index].ids.iter().find(|known| known.id == id).filter(is_kept).map(|known| known.copies);
        let topic = &mut self.topics[index];
        if let Some(copies) = known {
            topic.stats.duplicates += 1;
            return Ok(Published { copies, duplicate: true });
        }
        let wanting: Vec<SubscriptionInfo> =
            topic.subscriptions.iter().filter(|s| passes(&s.filter, &event)).cloned().collect();
        let header = EventHeader {
            topic: topic.name.name.clone(),
            id: id.clone(),
            version: publish.version,
            ..EventHeader::default()
        };
        let content = Content { event: Some(header), ..event };
        for subscription in wanting.iter().filter(|s| s.on_full == OnFull::Refuse && bounded) {
            let Some(queue) = self.queue(&subscription.queue) else { continue };
            let mut copy = Message::new(nowhere(), Space::Fresh, 0, content.clone(), now);
            copy.group = publish.aggregate_id.clone();
            let newcomer = Newcomer { bytes: copy.size(), priority: PRIORITY, delayed: false };
            let queue = &self.queues[queue];
            let by_key = || queue.key_bound_passed(&copy, true).filter(|_| self.is_safe_by_default);
            if let Some(full) = queue.bound_passed(&newcomer, now).or_else(by_key) {
                self.topics[index].stats.refused += 1;
                return Err(Rejection::Full(full));
            }
        }
        let mut born = Vec::new();
        for subscription in &wanting {
            let Some(queue) = self.queue(&subscription.queue) else { continue };
            if self.is_safe_by_default {
                born.push((self.queues[queue].number, self.queues[queue].next_sequence));
            }
            let shed = self.copy(queue, content.clone(), &publish.aggregate_id, subscription.on_full);
            self.topics[index].stats.shed += shed;
        }
        let copies = wanting.len() as u32;
        let topic = &mut self.topics[index];
        topic.stats.published += 1;
        topic.stats.copies += u64::from(copies);
        if !id.is_empty() {
            topic.ids.retain(|known| known.id != id);
            topic.ids.push(Remembered { id, until: now + topic.window, copies, born, is_over: false });
        }
        Ok(Published { copies, duplicate: false })
    }

    /// A copy comes to a queue, whatever that holds. Gives how many messages were dropped for it.
    fn copy(&mut self, index: usize, content: Content, group: &str, on_full: OnFull) -> u64 {
        let now = self.clock.cluster;
        let queue = &self.queues[index];
        let (sequence, ttl) = (queue.next_sequence, queue.settings.ttl_ms.unwrap_or(0));
        let place =
            Place { queue: QueueId(queue.id.unwrap_or_default()), space: Space::Fresh, priority: PRIORITY, sequence };
        let mut message =
            Message::new(MessageId { group: GroupId::FIRST, origin: place }, Space::Fresh, sequence, content, now);
        message.group = group.to_owned();
        message.born = (queue.number, sequence);
        message.expires_at = (ttl > 0).then_some(now + ttl);
        let mut shed = 0;
        while self.queues[index].is_over_bound(message.size()) {
            let oldest = self.queues[index].oldest_ready().filter(|_| on_full == OnFull::Shed && shed < 4);
            let Some(oldest) = oldest else {
                self.queues[index].counters.over_bound += 1;
                break;
            };
            let group = self.queues[index].message(oldest).map(|message| message.group.clone()).unwrap_or_default();
            self.take_out(index, oldest, End::Dropped);
            self.promote(index, &group);
            shed += 1;
        }
        self.add(index, message);
        shed
    }
}

fn nowhere() -> MessageId {
    let origin = Place { queue: QueueId(0), space: Space::Fresh, priority: PRIORITY, sequence: 0 };
    MessageId { group: GroupId::FIRST, origin }
}

impl super::Queue {
    /// Ready longest; of several the least important, then the first enqueued. Of each lane only the next one counts.
    fn oldest_ready(&self) -> Option<u64> {
        let mut candidates: Vec<(u64, u8, u64)> = Vec::new();
        for priority in 0..10 {
            let ready = self.messages.iter().filter(|message| message.priority == priority);
            let ready: Vec<_> = ready
                .filter_map(|message| match message.state {
                    State::Ready(ready) => Some((ready.returned, ready.since, message.sequence)),
                    State::Delayed(_) | State::Blocked { .. } | State::Leased(_) => None,
                })
                .collect();
            let returned = ready.iter().filter(|(returned, ..)| returned.is_some()).min();
            let fresh = ready.iter().filter(|(returned, ..)| returned.is_none()).min_by_key(|(.., sequence)| *sequence);
            candidates
                .extend(returned.into_iter().chain(fresh).map(|(_, since, sequence)| (*since, priority, *sequence)));
        }
        candidates.into_iter().min().map(|(.., sequence)| sequence)
    }
}
