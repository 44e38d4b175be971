//! Dead letters: why they are there, and how they go back.

use ticketrail_core::Timestamp;
use ticketrail_core::command::{CancelRedrive, DeadLetterFilter, QueueRef, StartRedrive};
use ticketrail_core::query::{
    CauseInfo, DeadReason, EXPIRED, FailureClass, FailureInfo, LEASE_EXPIRED, NO_CODE, RedriveInfo, RedriveState,
    Stayed,
};
use ticketrail_core::reply::{Answered, RedriveChanged, RedriveRef, Rejection};

use super::groups::End;
use super::queue::{Message, Queue, Ready, Remembered, State};
use super::{Answer, Model, invalid};

/// How often a message may come back, if the redrive says nothing else.
const TIMES: u32 = 10;
/// How much of its rate a redrive may save.
const SAVED_MS: u64 = 200;

/// A redrive of a queue's dead letters.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Redrive {
    pub(crate) info: RedriveInfo,
    /// The messages that it may take, by their sequences.
    range: (u64, u64),
    /// When it goes on.
    pub(crate) due: u64,
    /// The time, in microseconds, up to which its rate is used.
    used_until: u64,
    /// Groups of which a message came back and died again.
    failed_groups: Vec<String>,
}

/// What becomes of a dead letter.
enum Fate {
    Goes(usize),
    Discarded,
    Stays(fn(&mut Stayed) -> &mut u64),
}

/// The code of a dead letter.
pub(super) fn code(reason: DeadReason, last: Option<&FailureInfo>) -> String {
    let code = match last {
        _ if reason == DeadReason::Expired => EXPIRED,
        Some(failure) if !failure.code.is_empty() => &failure.code,
        Some(failure) if failure.class == FailureClass::LeaseExpired => LEASE_EXPIRED,
        Some(_) | None => NO_CODE,
    };
    code.into()
}

impl Queue {
    /// Counts a dead letter that has come.
    pub(super) fn count_cause(&mut self, message: &Message) {
        let Some(dead) = message.dead_letter.as_ref().filter(|dead| !dead.code.is_empty()) else { return };
        let index = self.causes.iter().position(|cause| cause.code == dead.code);
        let known = index.map(|index| self.causes.remove(index));
        let last = message.history.last().cloned();
        self.causes.push(CauseInfo {
            code: dead.code.clone(),
            count: known.as_ref().map_or(0, |known| known.count) + 1,
            first_at: known.map_or(dead.at, |known| known.first_at),
            last_at: dead.at,
            example: Some(message.id),
            source: dead.source.clone(),
            worker: last.as_ref().map(|last| last.worker.clone()).unwrap_or_default(),
            text: last.map(|last| last.text).unwrap_or_default(),
        });
        self.causes.sort_by(|one, other| one.code.cmp(&other.code));
    }

    /// A dead letter is gone.
    pub(super) fn discount_cause(&mut self, message: &Message) {
        let is_purged = message.lease().is_some_and(|lease| lease.purged);
        let Some(dead) = message.dead_letter.as_ref().filter(|_| !is_purged) else { return };
        for cause in self.causes.iter_mut().filter(|cause| cause.code == dead.code) {
            cause.count -= 1;
        }
        self.causes.retain(|cause| cause.count > 0);
    }

    pub(crate) fn running_redrive(&self) -> Option<&Redrive> {
        self.redrives.last().filter(|redrive| redrive.info.state == RedriveState::Running)
    }
}

impl Model {
    pub(super) fn start_redrive(&mut self, start: &StartRedrive) -> Answer {
        let filter = start.filter.clone().unwrap_or_default();
        if start.rate > 100_000 {
            return Err(invalid("rate"));
        }
        if start.discard && !start.destination.is_empty() {
            return Err(invalid("destination"));
        }
        let index = self.wanted(&start.queue)?;
        let name = self.queues[index].name.clone();
        if !start.destination.is_empty()
            && self.wanted(&Some(QueueRef { name: start.destination.clone(), ..name.clone() }))? == index
        {
            return Err(invalid("destination"));
        }
        if let Some(running) = self.queues[index].running_redrive() {
            return Err(Rejection::RedriveRunning(RedriveRef { queue: name, number: running.info.number }));
        }
        let now = self.clock.cluster;
        let queue = &mut self.queues[index];
        let named = queue.messages.iter().filter(|message| filter.ids.contains(&message.id.origin.into()));
        let named: Vec<u64> = named.map(|message| message.sequence).collect();
        let newest = queue.next_sequence - 1;
        let newest = if start.up_to == 0 { newest } else { newest.min(start.up_to) };
        let range = match (named.first(), named.last()) {
            _ if filter.ids.is_empty() => (1, newest),
            (Some(first), Some(last)) => (*first, newest.min(*last)),
            (None, _) | (_, None) => (1, 0),
        };
        let number = queue.redrives.last().map_or(0, |last| last.info.number) + 1;
        let info = RedriveInfo {
            number,
            task: start.clone(),
            state: RedriveState::Running,
            done: 0,
            stayed: Stayed::default(),
            started_at: Timestamp(now),
            ended_at: None,
            waits_for: None,
        };
        let failed_groups = Vec::new();
        queue.redrives.push(Redrive { info, range, due: now + 1, used_until: now * 1_000, failed_groups });
        if queue.redrives.len() > 16 {
            queue.redrives.remove(0);
        }
        Ok(Answered::RedriveStarted(RedriveChanged { number }))
    }

    pub(super) fn cancel_redrive(&mut self, cancel: &CancelRedrive) -> Answer {
        let index = self.wanted(&cancel.queue)?;
        let Some(number) = self.queues[index].running_redrive().map(|running| running.info.number) else {
            return Err(Rejection::RedriveNotFound(self.queues[index].name.clone()));
        };
        self.end_redrive(index, RedriveState::Cancelled);
        Ok(Answered::RedriveCancelled(RedriveChanged { number }))
    }

    fn end_redrive(&mut self, index: usize, state: RedriveState) {
        let now = self.clock.cluster;
        if let Some(redrive) = self.queues[index].redrives.last_mut() {
            redrive.info.state = state;
            redrive.info.ended_at = Some(Timestamp(now));
            redrive.info.waits_for = None;
        }
    }

    /// A redrive goes on, as far as it can: message by message, in the order in which they came.
    pub(super) fn go_on(&mut self, number: u64) {
        let now = self.clock.cluster;
        let Some(index) = self.queues.iter().position(|queue| queue.number == number) else { return };
        let Some(mut redrive) = self.queues[index].running_redrive().cloned() else { return };
        redrive.info.waits_for = None;
        let mut then = None;
        while let Some(oldest) = self.takeable(index, &redrive).into_iter().min() {
            let sequence = self.first_of_its_group(index, oldest, &redrive);
            if redrive.info.task.max != 0 && redrive.info.done >= redrive.info.task.max {
                break;
            }
            match self.fate(index, sequence, &redrive.info.task) {
                Fate::Stays(why) => *why(&mut redrive.info.stayed) += 1,
                Fate::Goes(to) if self.follows_failed(index, sequence, &redrive) => {
                    if self.is_following(to, index, sequence) {
                        then = Some(now + 1);
                        break;
                    }
                    redrive.info.stayed.group_failed += 1;
                    self.put_last(index, sequence);
                }
                Fate::Goes(to) if self.holds_up(index, sequence, to) => {
                    redrive.info.waits_for = Some(self.queues[to].name.clone());
                    then = Some(now + 1_000);
                    break;
                }
                Fate::Discarded | Fate::Goes(_) if redrive.must_wait(now) => {
                    then = Some(redrive.used_until.div_ceil(1_000));
                    break;
                }
                Fate::Discarded => {
                    self.take_out(index, sequence, End::Cancelled);
                    redrive.info.done += 1;
                }
                Fate::Goes(to) => {
                    self.take_back(index, sequence, to);
                    redrive.info.done += 1;
                }
            }
            redrive.range.0 = oldest + u64::from(sequence == oldest);
        }
        if let Some(due) = then {
            redrive.due = due;
        }
        if let Some(last) = self.queues[index].redrives.last_mut() {
            *last = redrive;
        }
        if then.is_none() {
            self.end_redrive(index, RedriveState::Completed);
        }
    }

    /// If this dead letter goes back: the first of its group that does.
    fn first_of_its_group(&self, index: usize, sequence: u64, redrive: &Redrive) -> u64 {
        let goes = |sequence: &u64| {
            matches!(self.fate(index, *sequence, &redrive.info.task), Fate::Goes(_))
                && !self.follows_failed(index, *sequence, redrive)
        };
        let queue = &self.queues[index];
        let Some(one) = queue.message(sequence).filter(|one| one.first_line != 0 && goes(&sequence)) else {
            return sequence;
        };
        let all = self.takeable(index, redrive).into_iter().filter(goes).filter_map(|sequence| queue.message(sequence));
        let group = all.filter(|other| other.first_line != 0 && other.group == one.group && other.born.0 == one.born.0);
        group.min_by_key(|other| (other.first_line, other.sequence)).map_or(sequence, |first| first.sequence)
    }

    /// The dead letters of a queue that a redrive may still take.
    fn takeable(&self, index: usize, redrive: &Redrive) -> Vec<u64> {
        let filter = redrive.info.task.filter.clone().unwrap_or_default();
        let mut found: Vec<u64> = Vec::new();
        for message in &self.queues[index].messages {
            let is_purged = message.lease().is_some_and(|lease| lease.purged);
            if (redrive.range.0..=redrive.range.1).contains(&message.sequence)
                && message.matches(&filter)
                && filter.key.as_ref().is_none_or(|key| self.came_with_key(message, key))
                && !is_purged
            {
                found.push(message.sequence);
            }
        }
        found
    }

    fn fate(&self, index: usize, sequence: u64, task: &StartRedrive) -> Fate {
        let Some(message) = self.queues[index].message(sequence) else { return Fate::Discarded };
        let Some(dead) = &message.dead_letter else { return Fate::Discarded };
        if message.lease().is_some() {
            return Fate::Stays(|stayed| &mut stayed.leased);
        }
        if task.discard {
            return Fate::Discarded;
        }
        if message.redrives >= if task.max_redrives == 0 { TIMES } else { task.max_redrives } {
            return Fate::Stays(|stayed| &mut stayed.redriven_too_often);
        }
        let mut to = dead.source.clone();
        if !task.destination.is_empty() {
            to.name = task.destination.clone();
        }
        let Some(to) = self.queue(&to) else { return Fate::Stays(|stayed| &mut stayed.queue_missing) };
        if self.queues[to].closed {
            return Fate::Stays(|stayed| &mut stayed.queue_closed);
        }
        let is_awaited = message.blocks.as_ref().is_some_and(|(number, ..)| *number == self.queues[to].number);
        let max_bytes = self.queues[to].settings.max_bytes.filter(|most| *most > 0);
        if !is_awaited && max_bytes.is_some_and(|most| message.size() > most) {
            return Fate::Stays(|stayed| &mut stayed.too_large);
        }
        let is_taken = |queue: &&Queue| {
            let holder = queue.remembers(&message.dedup_id, self.clock.cluster);
            holder.is_some_and(|holder| (queue.number, holder.sequence) != message.born)
        };
        let may_know = |queue: &&Queue| queue.number == message.born.0 || queue.number == self.queues[to].number;
        if self.queues.iter().filter(may_know).any(|queue| is_taken(&queue)) {
            return Fate::Stays(|stayed| &mut stayed.superseded);
        }
        Fate::Goes(to)
    }

    /// Whether this dead letter had followed one of its group that came back and has died again.
    fn follows_failed(&self, index: usize, sequence: u64, redrive: &Redrive) -> bool {
        self.queues[index].message(sequence).is_some_and(|message| {
            let follows = message.dead_letter.as_ref().is_some_and(|dead| dead.reason == DeadReason::Group);
            follows && redrive.failed_groups.contains(&message.group)
        })
    }

    /// Whether messages of its group are on their way to the dead letters.
    fn is_following(&self, to: usize, index: usize, sequence: u64) -> bool {
        let group = self.queues[index].message(sequence).map(|message| &message.group);
        self.queues[to].following_groups.iter().any(|(following, ..)| Some(following) == group)
    }

    /// A dead letter stays in its queue, but behind all others. As in every move, its attempts are counted anew.
    fn put_last(&mut self, index: usize, sequence: u64) {
        let queue = &mut self.queues[index];
        let Some(mut message) = queue.remove(sequence) else { return };
        if let Some(name) = message.key.take() {
            queue.review(&name, &self.clock);
        }
        message.space = ticketrail_core::Space::Fresh;
        (message.receive_count, message.failures, message.holds, message.expiries) = (0, 0, 0, 0);
        (message.held_since, message.window_opened) = (0, None);
        message.sequence = queue.next_sequence;
        message.state = State::Ready(Ready { returned: None, is_new: true, since: message.enqueued_at });
        queue.next_sequence += 1;
        queue.counters.moved_out += 1;
        queue.counters.moved_in += 1;
        let sequence = message.sequence;
        queue.messages.push(message);
        self.give_key(index, sequence);
        self.review(index, sequence);
    }

    /// A message has failed for good, and its group follows it. A running redrive that had brought it back leaves the group.
    pub(super) fn failed_again(&mut self, from: Option<u64>, group: &str) {
        let queue = self.queues.iter_mut().find(|queue| Some(queue.number) == from);
        let redrive = queue.and_then(|queue| queue.redrives.last_mut());
        if let Some(redrive) = redrive.filter(|redrive| redrive.info.state == RedriveState::Running) {
            redrive.failed_groups.push(group.into());
        }
    }

    /// Whether a message must wait for room. One for which its group waits never does.
    fn holds_up(&self, index: usize, sequence: u64, to: usize) -> bool {
        let queue = &self.queues[to];
        self.queues[index].message(sequence).is_some_and(|message| {
            let is_awaited = message.blocks.as_ref().is_some_and(|(number, ..)| *number == queue.number);
            !is_awaited && queue.is_over_bound(message.size())
        })
    }

    /// A dead letter is a message of a queue again.
    fn take_back(&mut self, index: usize, sequence: u64, to: usize) {
        let now = self.clock.cluster;
        let Some(old) = self.take_out(index, sequence, End::Moved) else { return };
        self.remember_again(&old);
        let (from, number) = (self.queues[index].number, self.queues[to].number);
        let mut line = 0;
        match &old.blocks {
            Some((waits, group, place)) if *waits == number && self.queues[to].blocked_groups.contains(group) => {
                self.queues[to].blocked_groups.retain(|blocked| blocked != group);
                line = *place;
            }
            Some((waits, group, _)) => self.unblock(*waits, group),
            None => {}
        }
        if line == 0 {
            self.join_overdue(to, &old.group);
        }
        let queue = &mut self.queues[to];
        let sequence = queue.next_sequence;
        queue.next_sequence += 1;
        queue.counters.moved_in += 1;
        queue.counters.redriven += 1;
        queue.counters.over_bound += u64::from(queue.is_over_bound(old.size()));
        let mut message = Message::new(old.id, ticketrail_core::Space::Fresh, sequence, old.content, now);
        message.group = old.group;
        message.line = line;
        message.dedup_id = old.dedup_id;
        message.born = old.born;
        message.history = old.history;
        message.expires_at = old.would_expire_at.filter(|at| *at > now);
        message.first_line = old.first_line;
        message.retry = old.retry;
        message.dead_letter_queue = old.dead_letter_queue;
        message.redrives = old.redrives + 1;
        message.first_enqueued_at = old.first_enqueued_at;
        message.redriven_from = Some(from);
        message.state = State::Ready(Ready { returned: None, is_new: true, since: now });
        queue.messages.push(message);
        if !self.join(to, sequence)
            && let Some(message) = self.queues[to].message_mut(sequence)
        {
            message.state = State::Blocked { until: 0 };
            message.space = ticketrail_core::Space::Deferred;
        }
        self.give_key(to, sequence);
        self.review(to, sequence);
    }

    /// The dedup id of a message that is unfinished again is held at least until it has finished.
    fn remember_again(&mut self, message: &Message) {
        let now = self.clock.cluster;
        let (home, sequence) = message.born;
        let Some(home) = self.queues.iter_mut().find(|queue| queue.number == home) else { return };
        if message.dedup_id.is_empty() {
            return;
        }
        let place = message.id.origin;
        let known = home.dedup.iter().find(|known| known.sequence == sequence);
        let until = known.map_or(now, |known| known.until);
        home.dedup.retain(|known| known.dedup_id != message.dedup_id);
        home.stale.retain(|stale| *stale != message.dedup_id);
        home.dedup.push(Remembered {
            dedup_id: message.dedup_id.clone(),
            space: place.space,
            priority: place.priority,
            sequence,
            until,
            ended: None,
            is_held: false,
            kept_until: 0,
        });
    }

    /// What a redrive of all dead letters would do now: how many would go, and how many stay.
    pub(crate) fn dry_run(&self, index: usize) -> (u64, Stayed) {
        let (mut goes, mut stayed) = (0, Stayed::default());
        let task = StartRedrive::default();
        for message in &self.queues[index].messages {
            let is_purged = message.lease().is_some_and(|lease| lease.purged);
            if message.dead_letter.is_none() || is_purged {
                continue;
            }
            match self.fate(index, message.sequence, &task) {
                Fate::Goes(_) | Fate::Discarded => goes += 1,
                Fate::Stays(why) => *why(&mut stayed) += 1,
            }
        }
        (goes, stayed)
    }
}

impl Redrive {
    /// Takes the time of one message, or says that it must wait for that.
    fn must_wait(&mut self, now: u64) -> bool {
        if self.info.task.rate == 0 {
            return false;
        }
        self.used_until = self.used_until.max((now - SAVED_MS) * 1_000);
        if self.used_until > now * 1_000 {
            return true;
        }
        self.used_until += 1_000_000 / u64::from(self.info.task.rate);
        false
    }
}

impl Message {
    fn matches(&self, filter: &DeadLetterFilter) -> bool {
        let Some(dead) = &self.dead_letter else { return false };
        let reason = match dead.reason {
            DeadReason::Attempts => 1,
            DeadReason::Rejected => 2,
            DeadReason::Expired => 3,
            DeadReason::Group => 4,
            DeadReason::Held => 5,
        };
        (filter.reasons.is_empty() || filter.reasons.contains(&reason))
            && (filter.code.is_empty() || filter.code == dead.code)
            && filter.tags.iter().all(|(tag, value)| self.content.tags.get(tag) == Some(value))
            && (filter.dead_until_ms == 0 || dead.at.0 <= filter.dead_until_ms)
            && dead.at.0 >= filter.dead_from_ms
            && (filter.ids.is_empty() || filter.ids.contains(&self.id.origin.into()))
            && (filter.group.is_empty() || filter.group == self.group)
            && (filter.source.is_empty() || filter.source == dead.source.name)
    }
}
