//! What is done to queues and namespaces: make, change, delete, purge, pause, close.

use std::ops::RangeInclusive;

use ticketrail_core::command::{
    CloseQueue, CreateQueue, DeleteNamespace, DeleteQueue, PauseQueue, PurgeQueue, QueueRef, QueueSettings,
    SetNamespace, UpdateQueue,
};
use ticketrail_core::query::NamespaceInfo;
use ticketrail_core::reply::{Answered, Empty, QueueChanged, Rejection, Removed};
use ticketrail_core::{Namespace, QueueName};
use ticketrail_history::rules::limits::{self, DELAY};

use super::groups::End;
use super::queue::{Message, Queue, Remembered, defaults, merged};
use super::{Answer, Model, invalid, key_rules};

impl Model {
    pub(crate) fn queue(&self, name: &QueueRef) -> Option<usize> {
        self.queues.iter().position(|queue| queue.name == *name)
    }

    pub(super) fn wanted(&self, name: &Option<QueueRef>) -> Result<usize, Rejection> {
        let name = name.as_ref().ok_or_else(|| invalid("queue"))?;
        name_is_legal(name)?;
        self.queue(name).ok_or_else(|| Rejection::QueueNotFound(name.clone()))
    }

    pub(super) fn changed(&self, index: usize) -> Answered {
        Answered::QueueChanged(QueueChanged { queue: self.queues[index].id.unwrap_or_default() })
    }

    pub(super) fn create(&mut self, create: &CreateQueue, heard: Option<&Answered>) -> Result<Answer, String> {
        match self.wanted(&create.queue) {
            Ok(index) => return Ok(Err(Rejection::QueueExists(self.queues[index].name.clone()))),
            Err(Rejection::QueueNotFound(_)) => {}
            Err(other) => return Ok(Err(other)),
        }
        let name = create.queue.clone().unwrap_or_default();
        let given = create.settings.clone().unwrap_or_default();
        let settings = merged(&self.defaults_of(&name.namespace), &given);
        let inherited = self.defaults_of(&name.namespace);
        if let Err(rejection) = check(&name, &settings).and(key_rules::check_change(&inherited, &settings, false)) {
            return Ok(Err(rejection));
        }
        let index = self.make_queue(name, settings.clone());
        if let Err(rejection) = self.rebind(index, &settings) {
            self.queues.pop();
            self.queues_made -= 1;
            return Ok(Err(rejection));
        }
        if let Some(Answered::QueueChanged(QueueChanged { queue })) = heard {
            self.bind_queue_id(index, *queue)?;
        }
        Ok(Ok(self.changed(index)))
    }

    /// A new queue; the machine names its id.
    pub(super) fn make_queue(&mut self, name: QueueRef, settings: QueueSettings) -> usize {
        self.queues_made += 1;
        self.queues.push(Queue::new(self.queues_made, name, settings, self.clock.cluster));
        self.queues.len() - 1
    }

    pub(super) fn update(&mut self, update: &UpdateQueue) -> Answer {
        let index = self.wanted(&update.queue)?;
        let settings = merged(&self.queues[index].settings, &update.settings.clone().unwrap_or_default());
        // Its name is as it is: only a dead-letter queue of its own can be missing.
        check(&self.queues[index].name, &settings).map_err(|rejection| {
            let of_name = matches!(&rejection, Rejection::Invalid(wrong) if wrong.field == "queue");
            if of_name { invalid("dead_letter_queue") } else { rejection }
        })?;
        key_rules::check_change(&self.queues[index].settings, &settings, self.queues[index].keeps_keys())?;
        self.rebind(index, &settings)?;
        let changes = update.settings.clone().unwrap_or_default();
        if [changes.max_leased, changes.dispatch_rate_milli, changes.dispatch_burst, changes.max_hold_ms]
            .iter()
            .any(Option::is_some)
            || changes.dependencies.is_some()
        {
            self.keep_credit(index);
        }
        self.queues[index].settings = settings;
        self.review_held_keys(index, &changes);
        self.queues[index].set += 1;
        self.forget_probes();
        Ok(self.changed(index))
    }

    pub(super) fn delete(&mut self, delete: &DeleteQueue) -> Answer {
        let index = self.wanted(&delete.queue)?;
        let gone = self.queues.remove(index);
        self.forget_probes();
        for topic in &mut self.topics {
            topic.subscriptions.retain(|subscription| subscription.queue != gone.name);
        }
        // Ticks sweep it; a line elsewhere that waits for one of its dead letters goes on then.
        self.lifted.extend(gone.messages.iter().filter_map(Message::awaited_by));
        self.free_dedup_ids(&gone.messages);
        gone.messages.iter().for_each(|message| self.end_run(message.id, End::Purged));
        Ok(Answered::QueueDeleted(Removed { count: gone.depth() }))
    }

    /// What is not leased is gone at once; what is leased may finish.
    pub(super) fn purge(&mut self, purge: &PurgeQueue) -> Answer {
        let index = self.wanted(&purge.queue)?;
        let queue = &mut self.queues[index];
        queue.set += 1;
        let before = queue.depth();
        let (left, taken) = queue.messages.drain(..).partition(|message| message.lease().is_some());
        queue.messages = left;
        self.lifted.extend(taken.iter().filter_map(Message::awaited_by));
        queue.causes.clear();
        queue.purge_keys(&taken);
        let count = before - queue.depth();
        queue.counters.purged += count;
        for message in &mut queue.messages {
            if let Some(lease) = message.lease_mut() {
                lease.purged = true;
            }
        }
        self.free_dedup_ids(&taken);
        taken.iter().for_each(|message| self.end_run(message.id, End::Purged));
        Ok(Answered::QueuePurged(Removed { count }))
    }

    /// The dedup ids of messages that are gone are free, wherever those were enqueued.
    fn free_dedup_ids(&mut self, gone: &[Message]) {
        for queue in &mut self.queues {
            let is_free =
                |known: &Remembered| gone.iter().any(|message| message.born == (queue.number, known.sequence));
            queue.stale.extend(queue.dedup.iter().filter(|known| is_free(known)).map(|known| known.dedup_id.clone()));
            queue.dedup.retain(|known| !is_free(known));
        }
    }

    pub(super) fn pause(&mut self, pause: &PauseQueue) -> Answer {
        let index = self.wanted(&pause.queue)?;
        if let Some(pause) = &pause.pause {
            if pause.reason.len() > 512 {
                return Err(invalid("reason"));
            }
            if pause.author.len() > 512 {
                return Err(invalid("author"));
            }
            if pause.until_ms != 0 && pause.until_ms <= self.clock.cluster {
                return Err(invalid("until"));
            }
        }
        self.queues[index].paused = pause.pause.clone();
        self.queues[index].set += 1;
        Ok(self.changed(index))
    }

    pub(super) fn close(&mut self, close: &CloseQueue) -> Answer {
        let index = self.wanted(&close.queue)?;
        self.queues[index].closed = close.closed;
        self.queues[index].set += 1;
        Ok(self.changed(index))
    }

    /// What queues of a namespace get that are made now.
    pub(super) fn defaults_of(&self, namespace: &str) -> QueueSettings {
        let own = self.namespaces.iter().find(|known| known.name == namespace);
        merged(&defaults(self.is_safe_by_default), &own.map(|own| own.defaults.clone()).unwrap_or_default())
    }

    pub(super) fn set_namespace(&mut self, set: &SetNamespace) -> Answer {
        if Namespace::parse(set.namespace.clone()).is_err() {
            return Err(invalid("namespace"));
        }
        let known = self.namespaces.iter().find(|known| known.name == set.namespace).cloned();
        let (before, makes) = known.map_or((QueueSettings::default(), true), |own| (own.defaults, own.auto_create));
        let own = set.defaults.clone().unwrap_or(before);
        limits_are_kept(&merged(&defaults(self.is_safe_by_default), &own))?;
        if !own.dependency_names().is_empty() {
            return Err(invalid("dependencies"));
        }
        // One queue cannot be the dead-letter queue of all.
        if own.dead_letter_queue.as_ref().is_some_and(|name| !name.is_empty()) {
            return Err(invalid("dead_letter_queue"));
        }
        self.namespaces.retain(|known| known.name != set.namespace);
        self.namespaces.push(NamespaceInfo {
            name: set.namespace.clone(),
            defaults: own,
            auto_create: set.auto_create.unwrap_or(makes),
        });
        Ok(Answered::NamespaceChanged(Empty {}))
    }

    pub(super) fn delete_namespace(&mut self, delete: &DeleteNamespace) -> Answer {
        if Namespace::parse(delete.namespace.clone()).is_err() {
            return Err(invalid("namespace"));
        }
        let before = self.namespaces.len();
        self.namespaces.retain(|known| known.name != delete.namespace);
        if self.namespaces.len() == before {
            let name = QueueRef { namespace: delete.namespace.clone(), name: String::new() };
            return Err(Rejection::NamespaceNotFound(name));
        }
        Ok(Answered::NamespaceChanged(Empty {}))
    }
}

/// Every setting within its limits, and a dead-letter queue whose name fits and is another.
pub(super) fn check(name: &QueueRef, settings: &QueueSettings) -> Result<(), Rejection> {
    limits_are_kept(settings)?;
    let target = Queue::new(0, name.clone(), settings.clone(), 0).dead_letter_name();
    if QueueName::parse(target.name.clone()).is_err() || target == *name {
        let is_derived = settings.dead_letter_queue.as_ref().is_none_or(String::is_empty);
        return Err(invalid(if is_derived { "queue" } else { "dead_letter_queue" }));
    }
    Ok(())
}

fn limits_are_kept(settings: &QueueSettings) -> Result<(), Rejection> {
    let within = |field, value: Option<u64>, range: RangeInclusive<u64>| {
        value.filter(|value| range.contains(value)).ok_or_else(|| invalid(field))
    };
    within("lease_ms", settings.lease_ms, limits::LEASES)?;
    limits::check_retry(settings.max_attempts, None, None).map_err(invalid)?;
    if settings.failure_window_ms != Some(0) {
        within("failure_window_ms", settings.failure_window_ms, limits::FAILURE_WINDOWS)?;
    }
    limits::check_retry(None, settings.backoff_base_ms, None).map_err(invalid)?;
    within("max_wait_ms", settings.max_wait_ms, 0..=DELAY)?;
    within("expected_rate_milli", settings.expected_rate_milli, 0..=1_000_000_000)?;
    within("ttl_ms", settings.ttl_ms, 0..=DELAY)?;
    within("outcome_retention_ms", settings.outcome_retention_ms, limits::RETENTIONS)?;
    within("age_slo_ms", settings.age_slo_ms, 0..=DELAY)?;
    within("dedup_window_ms", settings.dedup_window_ms, limits::DEDUP_WINDOWS)?;
    for (field, value, last) in [
        ("on_group_failure", settings.on_group_failure, 2),
        ("on_expired", settings.on_expired, 1),
        ("on_exhausted", settings.on_exhausted, 1),
    ] {
        if !value.is_some_and(|value| (0..=last).contains(&value)) {
            return Err(invalid(field));
        }
    }
    for (field, value, high) in [
        ("max_leased", settings.max_leased, 1_000_000),
        ("dispatch_rate", settings.dispatch_rate_milli, 1_000_000_000),
        ("dispatch_burst", settings.dispatch_burst, 1_000_000),
        ("max_hold_ms", settings.max_hold_ms, DELAY),
    ] {
        if value.is_some_and(|value| value > high) {
            return Err(invalid(field));
        }
    }
    let names = settings.dependency_names();
    let is_twice = |(n, name): (usize, &String)| names[..n].contains(name);
    if names.len() > 4 || names.iter().enumerate().any(is_twice) {
        return Err(invalid("dependencies"));
    }
    let rules = settings.shed.clone().unwrap_or_default().rules;
    limits::check_shed(rules.iter().map(|rule| (rule.above_percent, rule.below_priority))).map_err(invalid)?;
    for (field, text) in [("owner", &settings.owner), ("runbook_url", &settings.runbook_url)] {
        if text.as_ref().is_some_and(|text| text.len() > 512) {
            return Err(invalid(field));
        }
    }
    key_rules::check(settings)?;
    limits::check_retry(None, settings.backoff_base_ms, settings.backoff_cap_ms).map_err(invalid)
}

pub(super) fn name_is_legal(queue: &QueueRef) -> Result<(), Rejection> {
    if Namespace::parse(queue.namespace.clone()).is_err() {
        return Err(invalid("namespace"));
    }
    if QueueName::parse(queue.name.clone()).is_err() {
        return Err(invalid("queue"));
    }
    Ok(())
}
