//! A log has exactly the events that it counts, in the order of their times, each also under its aggregate. A subscription is
//! behind exactly while its cursor catches up. Whatever is not finished has its one job, or waits for a queue that has no room for
//! it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Image, number, read};
use crate::topic::advance::Job;
use crate::topic::cursor::CursorRecord;
use crate::topic::gone::GoneRecord;
use crate::topic::log::{KeptEventRecord, LogRecord, aggregate_key};

/// The records of topics with a retention.
#[derive(Default)]
pub(super) struct Logs {
    logs: BTreeMap<u64, LogRecord>,
    gone: BTreeMap<u64, GoneRecord>,
    /// By log and queue.
    cursors: BTreeMap<(u64, u64), CursorRecord>,
    /// By log and sequence number.
    pub(super) events: BTreeMap<(u64, u64), KeptEventRecord>,
    of_aggregates: BTreeSet<Vec<u8>>,
    jobs: BTreeMap<Bytes, Job>,
}

impl Logs {
    pub(super) fn read(&mut self, key: &Bytes, value: &Bytes) -> Result<(), String> {
        match key.first() {
            Some(b'1') if key.len() == 9 => _ = self.logs.insert(number(key, 0)?, read(key, value)?),
            Some(b'1') if number(key, 0)? == 0 => _ = self.gone.insert(number(key, 1)?, read(key, value)?),
            Some(b'1') => _ = self.cursors.insert((number(key, 1)?, number(key, 0)?), read(key, value)?),
            Some(b'2') => _ = self.events.insert((number(key, 1)?, number(key, 0)?), read(key, value)?),
            Some(b'3') => _ = self.of_aggregates.insert(key.to_vec()),
            _ => _ = self.jobs.insert(key.clone(), read(key, value)?),
        }
        Ok(())
    }
}

pub(super) fn check(image: &Image) -> Result<(), String> {
    events(&image.logs)?;
    gone(&image.logs)?;
    topics(image)?;
    jobs(image)
}

fn events(all: &Logs) -> Result<(), String> {
    for (id, log) in &all.logs {
        let events = || all.events.range((*id, 0)..=(*id, u64::MAX));
        let bytes: u64 = events().map(|(_, event)| event.bytes()).sum();
        if !events().map(|((_, sequence), _)| *sequence).eq(log.first..log.next) || bytes != log.bytes {
            return Err(format!("{} events with {bytes} bytes are kept, but counted {log:?}", events().count()));
        }
        if !events().map(|(_, event)| event.at_ms).is_sorted() {
            return Err(format!("the times of the events go back in {log:?}"));
        }
    }
    if let Some(at) = all.events.keys().find(|(log, _)| !all.logs.contains_key(log)) {
        return Err(format!("the event {at:?} is kept, but its log is gone"));
    }
    let named = all.events.iter().filter(|(_, event)| !event.aggregate.is_empty());
    let expected: BTreeSet<_> =
        named.map(|((log, sequence), event)| aggregate_key(*log, &event.aggregate, *sequence)).collect();
    match expected.symmetric_difference(&all.of_aggregates).next() {
        Some(key) => Err(format!("the events and their aggregates disagree on the key {key:?}")),
        None => Ok(()),
    }
}

fn gone(all: &Logs) -> Result<(), String> {
    for (id, GoneRecord { spans }) in &all.gone {
        let log = all.logs.get(id).ok_or_else(|| format!("log {id} is gone, but the times of its events are not"))?;
        let is_in_order = spans.is_sorted_by(|older, newer| older.last < newer.last && older.until_ms <= newer.from_ms);
        let is_whole = log.retention.is_none() || spans.last().map(|span| span.last + 1) == Some(log.first);
        if !is_in_order || !is_whole || spans.len() > crate::limits::GONE_SPANS {
            return Err(format!("the events before those of {log:?} have the times {spans:?}"));
        }
    }
    Ok(())
}

fn topics(image: &Image) -> Result<(), String> {
    let all = &image.logs;
    let (mut logs, mut cursors) = (0, 0);
    for ((namespace, name), topic) in &image.topics {
        if topic.log != 0 {
            let next = image.topic_counters.get(&topic.id).map(|counters| counters.published + 1);
            let log = all.logs.get(&topic.log);
            let is_its = |log: &LogRecord| (&log.topic.namespace, &log.topic.name) == (namespace, name);
            if !log.is_some_and(|log| is_its(log) && log.retention.is_some() && Some(log.next) == next) {
                return Err(format!("topic {name:?} gives the number {next:?} next, but has the log {log:?}"));
            }
            logs += 1;
        }
        for subscription in &topic.subscriptions {
            let cursor = all.cursors.get(&(topic.log, subscription.queue));
            cursors += usize::from(cursor.is_some());
            if subscription.behind != cursor.is_some_and(|cursor| !cursor.is_replay && cursor.is_running()) {
                return Err(format!("topic {name:?} has {subscription:?}, but with the cursor {cursor:?}"));
            }
        }
    }
    let found = (all.logs.values().filter(|log| log.retention.is_some()).count(), all.cursors.len());
    if found != (logs, cursors) {
        return Err(format!("topics know {logs} logs and {cursors} cursors, but there are {found:?}"));
    }
    Ok(())
}

fn jobs(image: &Image) -> Result<(), String> {
    let all = &image.logs;
    let mut expected = BTreeMap::new();
    for (id, log) in &all.logs {
        if log.first < log.next || log.retention.is_none() || !log.job.is_empty() {
            expected.insert(log.job.clone(), Job { log: *id, queue: 0 });
        }
    }
    let mut without_job = Vec::new();
    for ((log, queue), cursor) in all.cursors.iter().filter(|(_, cursor)| cursor.is_running()) {
        match cursor.job.is_empty() {
            true => without_job.push((*log, *queue)),
            false => _ = expected.insert(cursor.job.clone(), Job { log: *log, queue: *queue }),
        }
    }
    let mut waiting = Vec::new();
    for (queue, record) in &image.queues {
        for cursor in &record.waiting_cursors {
            if image.configs.get(queue).is_some_and(|config| cursor.may_go_on(config, record)) {
                return Err(format!("queue {queue} has room, but {cursor:?} still waits"));
            }
            waiting.push((cursor.log, *queue));
        }
    }
    waiting.sort_unstable();
    if waiting != without_job {
        return Err(format!("the cursors {without_job:?} have no job, but {waiting:?} wait for their queues"));
    }
    if expected != all.jobs {
        return Err(format!("topics need the jobs {expected:?}, but there are {:?}", all.jobs));
    }
    match all.jobs.keys().find(|key| **key <= image.header.topic_jobs_done) {
        Some(key) => Err(format!("the job {key:?} lies before the position up to which jobs have run")),
        None => Ok(()),
    }
}
