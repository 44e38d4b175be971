//! What the leader refuses without a log entry: requests that are too large, enqueues and events while a disk is nearly
//! full, and enqueues into a full queue.
//!
//! A refusal promises that nothing happened. So the leader refuses only after it has applied the first entry of its
//! term, and only if no earlier attempt of the request can have been proposed. The rules themselves are in
//! `ticketrail_core::admission`.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message as _;
use ticketrail_core::admission::{self, Demand, Room};
use ticketrail_core::command::{Commit, Fence, QueueRef, Receive};
use ticketrail_core::reply::Invalid;
use ticketrail_core::{Command, Rejection, RequestId, limits};

use crate::call::CallError;
use crate::request::shared::Shared;
use crate::system::clock::Instant;

/// How long the free room of a queue is cached. A refusal always reads the queue again.
const FRESH: Duration = Duration::from_millis(100);
/// How many queues are cached at one time.
const REMEMBERED: usize = 10_000;
/// The next steps are forecast for a commit with at most so many settlements and changes of sagas,
const FORECAST_PARTS: usize = 4;
/// and so many bytes.
const FORECAST_BYTES: usize = 16 << 10;

/// The leader's cache of each queue's free room.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    queues: Mutex<HashMap<QueueRef, Known>>,
}

#[derive(Debug, Clone, Copy)]
struct Known {
    at: Instant,
    room: Room,
    /// Whether an enqueue may take waiting receives along: its messages are delivered at once.
    delivers: bool,
}

/// What admission found out about a commit.
pub(crate) struct Admitted {
    /// What the commit needs from each of its queues.
    pub(crate) demands: Vec<(QueueRef, Demand)>,
    /// The queues that deliver its messages at once, because they are not paused and have no limits, with the numbers of those.
    pub(crate) ready: Vec<(QueueRef, u64)>,
    /// The deduplication ids of its enqueues.
    pub(crate) dedup_ids: Vec<(QueueRef, String)>,
    /// Whether it is known to be new, and so claims room. That costs a read for each dedup id, so it is found out only near a bound.
    pub(crate) claims: bool,
}

impl Shared {
    /// Checks a receive before it waits, as `apply` would.
    pub(crate) fn check_receive(receive: &Receive) -> Result<(), CallError> {
        admission::check_receive(receive).map_err(CallError::Rejected)
    }

    /// Checks what does not depend on the state. Every node does it, since the leader would decide the same.
    pub(crate) fn check_shape(command: &Command) -> Result<(), CallError> {
        if matches!(command, Command::Receive(_)) {
            let (field, reason) = ("command".into(), "expected a receive to come as one".into());
            return Err(CallError::Rejected(Rejection::Invalid(Invalid { field, reason })));
        }
        admission::check_encoded(command).map_err(CallError::Rejected)
    }

    /// Refuses a request whose fences do not hold, if the refusal is sure to be what `apply` would say. Once a fence is lost,
    /// it stays lost.
    pub(crate) fn check_fences(&self, fences: &[Fence], id: Option<&RequestId>, repeat: bool) -> Result<(), CallError> {
        if fences.is_empty() || !self.may_refuse(id, repeat, &[])? {
            return Ok(());
        }
        let now = self.lead.borrow().as_ref().map(|lead| lead.clock.stamp());
        let Some(now) = now else { return Ok(()) };
        let lost = self.state.lost_fence(fences, now).map_err(|fault| self.fault(&fault))?;
        lost.map_or(Ok(()), |lost| Err(CallError::Rejected(lost)))
    }

    /// Refuses a new request while the group is sealed, so that clients which keep trying do not fill the log.
    pub(crate) fn check_seal(&self, id: Option<&RequestId>, repeat: bool) -> Result<(), CallError> {
        if self.hints.seal.is_sealed() && self.may_refuse(id, repeat, &[])? {
            return Err(CallError::Rejected(Rejection::Sealed(Default::default())));
        }
        Ok(())
    }

    /// Checks a command before it enters the proposal queue.
    pub(crate) fn admit(&self, command: &Command, id: Option<&RequestId>, repeat: bool) -> Result<Admitted, CallError> {
        if !command.passes_seal() {
            self.check_seal(id, repeat)?;
        }
        let Command::Commit(commit) = command else {
            let starts_runs = matches!(command, Command::PutSchedule(_) | Command::TriggerSchedule(_));
            if self.lacks_room(command, starts_runs) {
                if self.may_refuse(id, repeat, &[])? {
                    return Err(CallError::DiskLow);
                }
                self.refuse_on_very_low_disk(id, repeat)?;
            }
            return Ok(Admitted { demands: Vec::new(), ready: Vec::new(), dedup_ids: Vec::new(), claims: false });
        };
        let demands = admission::demands(commit);
        let dedup_ids = admission::dedup_ids(commit);
        let mut ready = self.ready_steps(commit)?;
        let mut may_pass_a_bound = false;
        for (queue, demand) in &demands {
            let (known, admits) = self.take_room(queue, demand)?;
            if known.delivers && demand.ready > 0 {
                ready.push((queue.clone(), demand.ready));
            }
            may_pass_a_bound |= !admits;
        }
        let lacks_room = self.lacks_room(command, admission::adds_data(commit));
        let refusal = if lacks_room {
            Some(CallError::DiskLow)
        } else if let Err(too_large) = admission::check_batch(commit) {
            Some(CallError::Rejected(too_large))
        } else if may_pass_a_bound && dedup_ids.iter().collect::<HashSet<_>>().len() == dedup_ids.len() {
            self.full(commit)?.map(CallError::Rejected)
        } else {
            None
        };
        let is_new = (refusal.is_some() || may_pass_a_bound) && self.may_refuse(id, repeat, &dedup_ids)?;
        if let Some(refusal) = refusal.filter(|_| is_new) {
            // `apply` looks at the fences first. A holder that has lost its singleton must not wait for room.
            self.check_fences(&commit.fences, id, repeat)?;
            return Err(refusal);
        }
        if lacks_room {
            self.refuse_on_very_low_disk(id, repeat)?;
        }
        Ok(Admitted { demands, ready, dedup_ids, claims: is_new })
    }

    /// The steps of sagas that a commit will probably make ready for delivery, in other queues than those of its enqueues. To find out,
    /// it is applied once more. That pays only while the log is idle: otherwise their receives go with the next entry anyway.
    fn ready_steps(&self, commit: &Commit) -> Result<Vec<(QueueRef, u64)>, CallError> {
        let mut ready = Vec::new();
        if (1..=FORECAST_PARTS).contains(&(commit.saga.len() + commit.settle.len()))
            && self.progress.in_flight() == 0
            && self.waiting_receives.count() > 0
            && commit.encoded_len() <= FORECAST_BYTES
        {
            for (queue, messages) in self.state.ready_after(commit) {
                if !commit.queues.contains(&queue) && self.take_room(&queue, &Demand::default())?.0.delivers {
                    ready.push((queue, messages));
                }
            }
        }
        Ok(ready)
    }

    /// A low disk lets repeats and known dedup ids pass, so that they get their true answers. But any request can claim to be a
    /// repeat, or carry one known dedup id. So a very low disk lets only known request ids pass.
    fn refuse_on_very_low_disk(&self, id: Option<&RequestId>, repeat: bool) -> Result<(), CallError> {
        if self.disk.is_very_low() && self.may_refuse(id, false, &[])? {
            return Err(self.final_error(CallError::DiskLow, repeat));
        }
        Ok(())
    }

    /// Whether the disks are too full for a command (ADR 0044).
    fn lacks_room(&self, command: &Command, adds_messages: bool) -> bool {
        if self.disk.is_very_low() {
            return adds_messages || admission::large_records(command, limits::TINY_RECORD_BYTES) > 0;
        }
        let bytes = admission::large_records(command, limits::SMALL_RECORD_BYTES);
        if !adds_messages && bytes == 0 {
            return false;
        }
        if !self.has_no_room() {
            self.disk.has_room_again();
            return false;
        }
        adds_messages || !self.disk.try_add(bytes, limits::LOW_DISK_RECORD_BYTES)
    }

    /// Whether a refusal would be true when it says that nothing happened.
    fn may_refuse(
        &self,
        id: Option<&RequestId>,
        repeat: bool,
        dedup_ids: &[(QueueRef, String)],
    ) -> Result<bool, CallError> {
        if repeat || !self.leads() || self.in_flight.has_any_dedup_id(dedup_ids) {
            return Ok(false);
        }
        for (queue, dedup_id) in dedup_ids {
            if self.state.remembers(queue, dedup_id).map_err(|fault| self.fault(&fault))? {
                return Ok(false);
            }
        }
        let Some(id) = id else { return Ok(true) };
        if self.in_flight.has(id) {
            return Ok(false);
        }
        self.state.seen(id).map(|seen| !seen).map_err(|fault| self.fault(&fault))
    }

    /// Reserves room in the cached queue. Returns what is known of the queue, and whether the demand certainly fits.
    fn take_room(&self, queue: &QueueRef, demand: &Demand) -> Result<(Known, bool), CallError> {
        let now = self.config.clock.now();
        if let Some(known) = self.admission.queues.lock().get_mut(queue)
            && now.saturating_duration_since(known.at) < FRESH
            && known.room.admits(demand)
        {
            known.room.take(demand);
            return Ok((*known, true));
        }
        let info = self.state.queue(queue).map_err(|fault| self.fault(&fault))?;
        let mut room = Room::of(info.as_ref(), &self.in_flight.demand(queue));
        let admits = room.admits(demand);
        room.take(demand);
        let delivers = info.is_none_or(|info| info.paused.is_none() && !info.is_limited());
        let known = Known { at: now, room, delivers };
        let mut queues = self.admission.queues.lock();
        if queues.len() >= REMEMBERED {
            queues.clear();
        }
        queues.insert(queue.clone(), known);
        Ok((known, admits))
    }

    /// The rejection of a commit for lack of room, if `apply` would reject the whole commit.
    fn full(&self, commit: &Commit) -> Result<Option<Rejection>, CallError> {
        let mut queues = Vec::with_capacity(commit.queues.len());
        for queue in &commit.queues {
            let info = self.state.queue(queue).map_err(|fault| self.fault(&fault))?;
            queues.push((info, self.in_flight.claims(queue)));
        }
        Ok(admission::refusal(commit, queues))
    }
}
