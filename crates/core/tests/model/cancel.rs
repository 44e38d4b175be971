//! Cancel and reschedule: by id, or by the dedup id that a queue remembers.

use ticketrail_core::Space;
use ticketrail_core::command::{Reschedule, Target};
use ticketrail_core::reply::{CancelOutcome, Empty, Enqueued, LeaseLost, Rejection, RescheduleOutcome};
use ticketrail_history::rules::limits;

use super::admin::name_is_legal;
use super::groups::End;
use super::queue::{Due, State};
use super::{ANY_FIELD, Model, invalid, refused};

/// What a target means.
enum Found {
    Here(usize, u64),
    /// Its dedup id is remembered, the message is finished.
    Finished,
    Nowhere,
}

impl Model {
    fn find(&self, target: &Target) -> Result<Found, Rejection> {
        if let Some(place) = &target.id {
            let id = place.message_id().ok_or_else(|| invalid(ANY_FIELD))?;
            for (index, queue) in self.queues.iter().enumerate() {
                if let Some(message) = queue.messages.iter().find(|message| message.id == id) {
                    return Ok(Found::Here(index, message.sequence));
                }
            }
            return Ok(Found::Nowhere);
        }
        let name = target.queue.as_ref().ok_or_else(|| invalid(ANY_FIELD))?;
        name_is_legal(name)?;
        if target.dedup_id.is_empty() || target.dedup_id.len() > 256 {
            return Err(invalid("dedup_id"));
        }
        let Some(index) = self.queue(name) else { return Ok(Found::Nowhere) };
        let known = self.queues[index].remembers(&target.dedup_id, self.clock.cluster);
        Ok(match known {
            None => Found::Nowhere,
            Some(known) if known.ended.is_some() => Found::Finished,
            Some(known) => {
                // It may have come back from a dead-letter queue, to a new place.
                let born = (self.queues[index].number, known.sequence);
                let all =
                    self.queues.iter().enumerate().flat_map(|(at, queue)| queue.messages.iter().map(move |m| (at, m)));
                let mut its = all.filter(|(_, message)| message.born == born);
                its.next().map_or(Found::Nowhere, |(at, message)| Found::Here(at, message.sequence))
            }
        })
    }

    /// Gives the namespace too, where something happened.
    pub(super) fn cancel(&mut self, target: &Target) -> (CancelOutcome, Option<String>) {
        let rejected = |why| (CancelOutcome::Rejected(refused(why)), None);
        let (index, sequence) = match self.find(target) {
            Err(rejection) => return rejected(rejection),
            Ok(Found::Nowhere) => return (CancelOutcome::Gone(Empty {}), None),
            Ok(Found::Finished) => return rejected(Rejection::TooLate(LeaseLost { receive_count: None })),
            Ok(Found::Here(index, sequence)) => (index, sequence),
        };
        let namespace = self.queues[index].name.namespace.clone();
        let Some(message) = self.queues[index].message(sequence) else {
            return (CancelOutcome::Gone(Empty {}), None);
        };
        if message.lease().is_some() {
            return rejected(Rejection::TooLate(LeaseLost { receive_count: Some(message.receive_count) }));
        }
        let (id, group) = (message.id, message.group.clone());
        self.take_out(index, sequence, End::Cancelled);
        self.promote(index, &group);
        (CancelOutcome::Cancelled(id.origin.into()), Some(namespace))
    }

    /// Gives the namespace too, where it has a new time.
    pub(super) fn reschedule(&mut self, reschedule: &Reschedule) -> (RescheduleOutcome, Option<String>) {
        match self.rescheduled(reschedule) {
            Ok((enqueued, namespace)) => (RescheduleOutcome::Rescheduled(enqueued), Some(namespace)),
            Err(why) => (RescheduleOutcome::Rejected(refused(why)), None),
        }
    }

    fn rescheduled(&mut self, reschedule: &Reschedule) -> Result<(Enqueued, String), Rejection> {
        let now = self.clock.cluster;
        let target = reschedule.target.as_ref().ok_or_else(|| invalid(ANY_FIELD))?;
        let at = limits::ready_at(now, reschedule.delay_ms, reschedule.deliver_at_ms).map_err(invalid)?;
        let (index, sequence) = match self.find(target)? {
            Found::Nowhere => return Err(Rejection::MessageNotFound(Empty {})),
            Found::Finished => return Err(Rejection::TooLate(LeaseLost { receive_count: None })),
            Found::Here(index, sequence) => (index, sequence),
        };
        let queue = &mut self.queues[index];
        let namespace = queue.name.namespace.clone();
        let Some(message) = queue.message_mut(sequence) else {
            return Err(Rejection::MessageNotFound(Empty {}));
        };
        if message.lease().is_some() {
            return Err(Rejection::TooLate(LeaseLost { receive_count: Some(message.receive_count) }));
        }
        if message.has_expired(at) {
            return Err(invalid(ANY_FIELD));
        }
        let enqueued = Enqueued { place: message.id.origin.into(), available_at_ms: at, ..Enqueued::default() };
        match message.state {
            State::Blocked { .. } => message.state = State::Blocked { until: if at > now { at } else { 0 } },
            State::Ready(ready) if at > now => {
                // It cannot wait in the fresh lane.
                if ready.returned.is_none() {
                    message.space = Space::Deferred;
                }
                self.delay(index, sequence, Due::At(at));
            }
            State::Ready(_) => {}
            State::Delayed(_) if at > now => self.delay(index, sequence, Due::At(at)),
            State::Delayed(_) => {
                message.was_delayed_in_13 = false;
                let group = if message.line == 0 && message.dead_letter.is_none() {
                    message.group.clone()
                } else {
                    String::new()
                };
                self.join_overdue(index, &group);
                self.ready(index, sequence);
            }
            State::Leased(_) => {}
        }
        Ok((enqueued, namespace))
    }
}
