//! Groups: who is the head of a line, and what happens when a message leaves.

use ticketrail_core::command::QueueRef;
use ticketrail_core::query::{DeadLetter, DeadReason};
use ticketrail_core::{QueueName, Space, Timestamp};

use super::queue::{Due, Message, Ready, State};
use super::{Model, redrive};

/// How a message leaves its queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Acked,
    /// To a dead-letter queue.
    Moved,
    Expired,
    Dropped,
    Cancelled,
    /// Its lease ended after a purge.
    Purged,
}

impl End {
    /// Whether the dedup id goes with the message; else it stays until its window is over.
    fn frees(self) -> bool {
        match self {
            End::Cancelled | End::Purged => true,
            End::Acked | End::Moved | End::Expired | End::Dropped => false,
        }
    }
}

impl Model {
    /// The message is no longer here: its dedup id is finished or free, its line goes on, and so does the line that
    /// waited for it.
    pub(super) fn take_out(&mut self, index: usize, sequence: u64, how: End) -> Option<Message> {
        let (now, is_held) = (self.clock.cluster, self.is_safe_by_default && how == End::Moved);
        let queue = &mut self.queues[index];
        let gone = queue.remove(sequence)?;
        if let Some(name) = &gone.key {
            queue.review(name, &self.clock);
        }
        self.end_run(gone.id, how);
        let (home, first) = gone.born;
        if let Some(home) = self.queues.iter_mut().find(|queue| queue.number == home) {
            for known in home.dedup.iter_mut().filter(|known| known.sequence == first) {
                (known.ended, known.is_held) = (Some(how), is_held);
            }
            home.dedup.retain(|known| {
                known.sequence != first || !how.frees() && known.forgotten_at().is_none_or(|at| at > now)
            });
        }
        let counters = &mut self.queues[index].counters;
        match how {
            End::Acked => counters.acked += 1,
            End::Moved => counters.moved_out += 1,
            End::Expired => counters.expired_dropped += 1,
            End::Dropped => counters.dropped += 1,
            End::Cancelled => counters.cancelled += 1,
            End::Purged => counters.purged += 1,
        }
        self.queues[index].discount_cause(&gone);
        if how != End::Moved
            && let Some((number, group)) = gone.awaited_by()
        {
            self.unblock(number, &group);
        }
        Some(gone)
    }

    /// The dead letter for which a line waited is gone.
    pub(super) fn unblock(&mut self, number: u64, group: &str) {
        if let Some(index) = self.queues.iter().position(|queue| queue.number == number) {
            self.queues[index].blocked_groups.retain(|blocked| blocked != group);
            self.promote(index, group);
        }
    }

    /// Whether the line of this group has no head for now.
    pub(super) fn has_no_head(&self, index: usize, group: &str) -> bool {
        let queue = &self.queues[index];
        queue.blocked_groups.iter().any(|blocked| blocked == group)
            || queue.following_groups.iter().any(|(following, ..)| following == group)
    }

    pub(super) fn first_of_line(&self, index: usize, group: &str) -> Option<&Message> {
        let joined = self.queues[index].messages.iter().filter(|message| message.line > 0 && message.group == group);
        joined.min_by_key(|message| message.line)
    }

    /// The first of a line, if it is blocked, becomes ready, or waits for the time to which it was rescheduled.
    pub(super) fn promote(&mut self, index: usize, group: &str) {
        if group.is_empty() || self.has_no_head(index, group) {
            return;
        }
        let Some(first) = self.first_of_line(index, group) else { return };
        let State::Blocked { until } = first.state else { return };
        let sequence = first.sequence;
        if until > self.clock.cluster {
            self.delay(index, sequence, Due::At(until));
        } else {
            self.ready(index, sequence);
        }
    }

    /// The message waits for a time; a head parks its group.
    pub(super) fn delay(&mut self, index: usize, sequence: u64, due: Due) {
        let now = self.clock.cluster;
        let Some(message) = self.queues[index].message_mut(sequence) else { return };
        if !matches!(message.state, State::Delayed(_)) {
            message.parked_at = now;
        }
        message.was_delayed_in_13 = self.is_safe_by_default;
        let was_active = message.is_ready() || message.lease().is_some();
        message.state = State::Delayed(due);
        if was_active {
            self.review(index, sequence);
        }
    }

    /// The message's time has come: it is ready in the returned lane, or blocked behind its group, whose line it joins
    /// now if it has not yet.
    pub(super) fn ready(&mut self, index: usize, sequence: u64) {
        if self.join(index, sequence) {
            self.returns += 1;
            let ready = Ready { returned: Some(self.returns), is_new: false, since: self.clock.cluster };
            let empty_key = self.queues[index].has_keys().then(String::new);
            if let Some(message) = self.queues[index].message_mut(sequence) {
                message.state = State::Ready(ready);
                message.key = message.key.take().or(empty_key);
            }
            self.review(index, sequence);
        } else if let Some(message) = self.queues[index].message_mut(sequence) {
            message.state = State::Blocked { until: 0 };
        }
    }

    /// "A delayed message takes its position at its due time": before anything else joins a group, those join it whose time has come.
    pub(super) fn join_overdue(&mut self, index: usize, group: &str) {
        let is_outside =
            |message: &&Message| message.was_delayed_in_13 && message.line == 0 && message.dead_letter.is_none();
        let members = self.queues[index].messages.iter().filter(|message| !group.is_empty() && message.group == group);
        let mut overdue = Vec::new();
        for message in members.filter(is_outside) {
            if let State::Delayed(Due::At(due)) = message.state
                && due <= self.clock.cluster
            {
                overdue.push((due, message.place(0).space_priority(), message.sequence));
            }
        }
        overdue.sort_unstable();
        overdue.into_iter().for_each(|(_, _, sequence)| self.ready(index, sequence));
    }

    /// Takes its number in the line of its group, if it has none; whether it is at the head, or stands in no line, as what has
    /// no group and dead letters.
    pub(super) fn join(&mut self, index: usize, sequence: u64) -> bool {
        let queue = &mut self.queues[index];
        let next_line = queue.next_line;
        let Some(message) = queue.message_mut(sequence) else { return false };
        if message.group.is_empty() || message.dead_letter.is_some() {
            return true;
        }
        let group = message.group.clone();
        if message.line == 0 {
            message.line = next_line;
            queue.next_line += 1;
        }
        let is_first = self.first_of_line(index, &group).is_some_and(|first| first.sequence == sequence);
        is_first && !self.has_no_head(index, &group)
    }

    /// Where this message's dead letter would go; `None`: it stays where it is.
    pub(super) fn dead_letter_target(&self, index: usize, sequence: u64) -> Option<QueueRef> {
        let queue = &self.queues[index];
        let message = queue.message(sequence)?;
        let mut name = queue.dead_letter_name();
        if !message.dead_letter_queue.is_empty() {
            name.name = message.dead_letter_queue.clone();
        }
        (message.dead_letter.is_none() && QueueName::parse(name.name.clone()).is_ok()).then_some(name)
    }

    /// The message goes to its dead-letter queue, which is made where there is none, whatever its bounds. What comes of
    /// its old line the caller says. Gives the queue and the sequence there.
    pub(super) fn move_to_dead_letters(
        &mut self,
        index: usize,
        sequence: u64,
        reason: DeadReason,
    ) -> Option<(usize, u64)> {
        let now = self.clock.cluster;
        let name = self.dead_letter_target(index, sequence)?;
        let source = self.queues[index].name.clone();
        let old = self.take_out(index, sequence, End::Moved)?;
        let followed = self.queues[index].followed_codes.iter().find(|(group, _)| *group == old.group);
        let code = match (followed, reason) {
            _ if !self.counts_causes => String::new(),
            (Some((_, code)), DeadReason::Group) => code.clone(),
            _ => redrive::code(reason, old.history.last()),
        };
        let target = match self.queue(&name) {
            Some(target) => target,
            None => self.make_queue(name, super::queue::defaults(self.is_safe_by_default)),
        };
        let queue = &mut self.queues[target];
        let sequence = queue.next_sequence;
        queue.next_sequence += 1;
        let mut message = Message::new(old.id, Space::Fresh, sequence, old.content, now);
        message.group = old.group;
        message.dedup_id = old.dedup_id;
        message.born = old.born;
        message.history = old.history;
        message.dead_letter = Some(DeadLetter {
            source,
            reason,
            at: Timestamp(now),
            receive_count: old.receive_count,
            failures: old.failures,
            code,
        });
        message.redrives = old.redrives;
        message.first_enqueued_at = old.first_enqueued_at.or(self.keeps_reports.then_some(old.enqueued_at));
        if self.keeps_policies {
            message.first_line = if old.first_line == 0 { old.line } else { old.first_line };
            message.would_expire_at = old.expires_at;
            message.retry = old.retry;
            message.dead_letter_queue = old.dead_letter_queue;
        }
        queue.count_cause(&message);
        queue.counters.moved_in += 1;
        queue.counters.over_bound += u64::from(queue.is_over_bound(message.size()));
        queue.messages.push(message);
        self.give_key(target, sequence);
        self.review(target, sequence);
        Some((target, sequence))
    }

    /// A message whose time to live is over is gone, or a dead letter.
    pub(super) fn end_expired(&mut self, index: usize, sequence: u64) {
        let group = self.queues[index].message(sequence).map(|message| message.group.clone()).unwrap_or_default();
        let moves =
            self.queues[index].settings.on_expired == Some(1) && self.dead_letter_target(index, sequence).is_some();
        if moves {
            self.move_to_dead_letters(index, sequence, DeadReason::Expired);
        } else {
            self.take_out(index, sequence, End::Expired);
        }
        self.promote(index, &group);
    }
}
