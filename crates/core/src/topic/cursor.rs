//! Cursors: a subscription reads kept events, to catch up or for a replay. It has one cursor at most, whose record stays after
//! its end, to be shown.

use bytes::Bytes;

use crate::command::{EventFilter, QueueRef};
use crate::fault::{Error, Fault, broken};
use crate::ids::QueueId;
use crate::keys::{Builder, Key, Tag};
use crate::planted::{Bug, is_planted};
use crate::queue::{bounds, freeze};
use crate::records::SharedContent;
use crate::rejection::invalid;
use crate::state::Txn;
use crate::topic::advance::{self, Budget, Job};
use crate::topic::log::{self, EventPosition, KeptEventRecord, LogRecord};
use crate::topic::{self, counters, publish, shared_content};
use crate::{limits, saga};

/// What a cursor does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum CursorState {
    /// It copies events, as fast as its rate allows.
    Moving = 0,
    /// It waits for room in its queue.
    QueueFull = 1,
    /// It waits for room on the disks.
    DiskLow = 2,
    /// It waits until its queue is resumed after a paused restore.
    Frozen = 3,
    /// It has reached its end.
    Completed = 4,
    /// Its replay was cancelled.
    Cancelled = 5,
}

/// The cursor of a subscription.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct CursorRecord {
    /// Whether it replays a fixed range. Otherwise its subscription is behind, until the cursor has reached the end of the log.
    #[prost(bool, tag = "1")]
    pub is_replay: bool,
    /// What it does.
    #[prost(enumeration = "CursorState", tag = "2")]
    pub state: i32,
    /// The sequence number at which it began.
    #[prost(uint64, tag = "3")]
    pub first: u64,
    /// The sequence number that it reads next.
    #[prost(uint64, tag = "4")]
    pub next: u64,
    /// Copies up to this sequence number are marked as replayed. A replay ends with it.
    #[prost(uint64, tag = "5")]
    pub replayed_until: u64,
    /// Copies made.
    #[prost(uint64, tag = "6")]
    pub copied: u64,
    /// Events that were removed before it came to them. Some may not have passed the filter.
    #[prost(uint64, tag = "7")]
    pub missed: u64,
    /// Copies a second; 0: no limit.
    #[prost(uint32, tag = "8")]
    pub rate: u32,
    /// Up to when the rate is used, on cluster time in microseconds.
    #[prost(uint64, tag = "9")]
    pub used_until_us: u64,
    /// When it began, on cluster time.
    #[prost(uint64, tag = "10")]
    pub started_ms: u64,
    /// When it ended, on cluster time; 0: it is running.
    #[prost(uint64, tag = "11")]
    pub ended_ms: u64,
    /// The key of the job that moves it; empty: there is none.
    #[prost(bytes = "bytes", tag = "12")]
    pub job: Bytes,
    /// What earlier cursors of the subscription have missed.
    #[prost(uint64, tag = "13")]
    pub missed_before: u64,
}

pub(crate) fn cursor_key(log: u64, queue: QueueId) -> Key {
    Builder::new(Tag::TopicLog).number(log).number(queue.0).0
}

/// The cursor of a subscription. `log` is 0 for a topic without a retention.
pub(crate) fn find(txn: &Txn<'_>, log: u64, queue: QueueId) -> Result<Option<CursorRecord>, Fault> {
    if log == 0 { Ok(None) } else { txn.record("a cursor", &cursor_key(log, queue)) }
}

/// A subscription ends, and its cursor with it.
pub(crate) fn forget(txn: &mut Txn<'_>, log: u64, queue: QueueId) -> Result<(), Fault> {
    if let Some(mut cursor) = find(txn, log, queue)? {
        advance::cancel(txn, &mut cursor.job);
        txn.overlay.delete(cursor_key(log, queue));
    }
    Ok(())
}

/// The sequence number from which kept events go to a queue, or why none may.
pub(crate) fn first_for(txn: &Txn<'_>, log: &LogRecord, queue: &QueueRef, from: EventPosition) -> Result<u64, Error> {
    if saga::events::is_bound(txn, queue)? {
        let reason = format!(
            "expected a queue that feeds no saga, but {:?} does: an old event could start a saga that has run and was forgotten",
            queue.name
        );
        return Err(invalid("queue", reason).into());
    }
    let first = log.start(txn, from)?;
    if first > log.next {
        let reason = format!("expected a sequence number up to {}, that of the next event, but got {first}", log.next);
        return Err(invalid("from", reason).into());
    }
    Ok(first)
}

/// Whether a kept event passes a filter, and how many bytes of its content were read to tell.
pub(crate) fn passes(txn: &Txn<'_>, filter: &EventFilter, event: &KeptEventRecord) -> Result<(bool, u64), Fault> {
    if filter.types.is_empty() && filter.tags.is_empty() {
        return Ok((true, 0));
    }
    Ok((filter.admits(&shared_content::read(txn, event.shared)?), event.shared.encoded_bytes))
}

impl CursorRecord {
    /// A cursor that begins now, and marks the copies up to `replayed_until`.
    pub(crate) fn new(now: u64, first: u64, replayed_until: u64) -> Self {
        let used_until_us = now.saturating_mul(1_000);
        Self { first, next: first, replayed_until, started_ms: now, used_until_us, ..Self::default() }
    }

    /// Whether it has not ended.
    pub(crate) fn is_running(&self) -> bool {
        !matches!(self.state(), CursorState::Completed | CursorState::Cancelled)
    }

    /// The last sequence number that it must read, as things stand.
    pub(crate) fn last(&self, log: &LogRecord) -> u64 {
        match (self.is_replay, self.is_running()) {
            (true, _) => self.replayed_until,
            (false, true) => log.last(),
            (false, false) => self.next.saturating_sub(1),
        }
    }

    /// Stores it, to go on at `due_ms`.
    pub(crate) fn go_on_at(mut self, txn: &mut Txn<'_>, log: u64, queue: QueueId, due_ms: u64) {
        advance::plan(txn, &mut self.job, due_ms, Job { log, queue: queue.0 });
        txn.put(cursor_key(log, queue), &self);
    }

    /// Ends it, and stores it.
    pub(crate) fn end(mut self, txn: &mut Txn<'_>, log: u64, queue: QueueId, state: CursorState) {
        advance::cancel(txn, &mut self.job);
        self.set_state(state);
        self.ended_ms = txn.header.cluster_ms;
        txn.put(cursor_key(log, queue), &self);
    }

    /// Uses its rate for one copy. If that is used up, returns when to go on, on cluster time.
    fn use_rate(&mut self, now: u64) -> Option<u64> {
        let cost_us = 1_000_000u64.checked_div(self.rate.into())?;
        let used_until_us = self.used_until_us.max(now.saturating_sub(limits::REDRIVE_BURST_MS).saturating_mul(1_000));
        if used_until_us > now.saturating_mul(1_000) {
            return Some(used_until_us.div_ceil(1_000).max(now.saturating_add(limits::REPLAY_GATHER_MS)));
        }
        self.used_until_us = used_until_us.saturating_add(cost_us);
        None
    }

    /// Passes over the events that were removed before it came to them, and counts them.
    fn skip_removed(&mut self, txn: &mut Txn<'_>, log: &mut LogRecord) {
        let missed = log.first.min(self.last(log).saturating_add(1)).saturating_sub(self.next);
        self.next = self.next.saturating_add(missed);
        if missed > 0 && !is_planted(Bug::MissedUncounted) {
            self.missed = self.missed.saturating_add(missed);
            log.missed = log.missed.saturating_add(missed);
            log.put(txn);
        }
    }

    /// Makes it wait. Returns when it looks again.
    fn wait(&mut self, txn: &Txn<'_>, state: CursorState) -> u64 {
        self.set_state(state);
        txn.header.cluster_ms.saturating_add(limits::TOPIC_PAUSE_MS)
    }

    /// Copies the next events. Returns when it goes on, on cluster time.
    fn copy(
        &mut self,
        txn: &mut Txn<'_>,
        log: &LogRecord,
        queue: QueueId,
        filter: &EventFilter,
        budget: &mut Budget,
    ) -> Result<u64, Fault> {
        let now = txn.header.cluster_ms;
        self.set_state(CursorState::Moving);
        // A cursor that waits finds out with one event, and leaves the budget to others.
        for limit in [1, budget.events()] {
            for (sequence, event) in log.events(txn, self.next, self.last(log), limit)? {
                if budget.is_used(txn) {
                    return Ok(now);
                }
                let (is_wanted, read_bytes) = passes(txn, filter, &event)?;
                budget.count(read_bytes);
                if is_wanted {
                    let is_full = is_full(txn, queue, event.size)?;
                    let later = if is_full { Some(self.wait(txn, CursorState::QueueFull)) } else { self.use_rate(now) };
                    if let Some(due_ms) = later {
                        budget.pass_over(limit);
                        return Ok(due_ms);
                    }
                    shared_content::share(txn, event.shared)?;
                    let shared = SharedContent { replayed: sequence <= self.replayed_until, ..event.shared };
                    publish::copy(txn, queue, &event.aggregate, event.size, shared)?;
                    self.copied = self.copied.saturating_add(1);
                }
                self.next = sequence.saturating_add(1);
            }
        }
        Ok(now)
    }
}

/// Whether a copy must wait. An empty queue takes any: one that is larger than its bound would wait for ever.
fn is_full(txn: &mut Txn<'_>, queue: QueueId, size: u64) -> Result<bool, Fault> {
    let queue = txn.existing_queue(queue)?;
    Ok(queue.record.depth() > 0 && bounds::exceeded_capacity(&queue.config, &queue.record, size).is_some())
}

/// Moves a cursor. The entry in which a subscription catches up makes it live, so no event falls between the two.
pub(crate) fn advance(
    txn: &mut Txn<'_>,
    log: u64,
    queue: QueueId,
    disk_low: bool,
    budget: &mut Budget,
) -> Result<(), Fault> {
    let key = cursor_key(log, queue);
    let orphan = || broken("the subscription of a cursor", &key, "there is none");
    let mut cursor: CursorRecord = txn.existing("a cursor", &key)?;
    cursor.job.clear();
    let mut log = log::read(txn, log)?;
    let mut topic = topic::stored(txn, &log.topic)?.ok_or_else(orphan)?;
    let subscription = topic.subscriptions.iter_mut().find(|known| known.queue() == queue).ok_or_else(orphan)?;
    cursor.skip_removed(txn, &mut log);
    let copied_before = cursor.copied;
    let due_ms = if disk_low {
        cursor.wait(txn, CursorState::DiskLow)
    } else if freeze::is_frozen(txn, queue)? {
        cursor.wait(txn, CursorState::Frozen)
    } else {
        cursor.copy(txn, &log, queue, &subscription.filter, budget)?
    };
    let copies = cursor.copied.saturating_sub(copied_before);
    if copies > 0 {
        counters::change(txn, topic.id, |counters| counters.copies = counters.copies.saturating_add(copies))?;
    }
    let last = if is_planted(Bug::LiveTooEarly) { cursor.replayed_until } else { cursor.last(&log) };
    if cursor.next <= last {
        cursor.go_on_at(txn, log.id, queue, due_ms);
        return Ok(());
    }
    cursor.end(txn, log.id, queue, CursorState::Completed);
    if std::mem::take(&mut subscription.behind) {
        topic::put(txn, &log.topic, &topic);
    }
    Ok(())
}
