//! Messages go to a receiver: leased, or taken for good.

use bytes::Bytes;
use prost::Message as _;
use ticketrail_core::Timestamp;
use ticketrail_core::command::{QueueRef, Receive};
use ticketrail_core::query::{LimitKind, RetainedOutcome};
use ticketrail_core::reply::{Answered, DeadLetterRecord, Handle, Received, Rejection, Taken};
use ticketrail_history::rules::limits::LEASES;

use super::admin::name_is_legal;
use super::groups::End;
use super::keys::Next;
use super::queue::{Lease, Message, State};
use super::{ANY_FIELD, Answer, Model, invalid};

/// Expired messages that one receive ends.
const LOOKS: u32 = 200;

/// A receive skips at most this many keys that are held.
const TURNS: u32 = 200;

/// What an answer holds beside its messages.
const ENVELOPE: u64 = 128;

/// What a message takes of the answer that hands it out.
fn delivered_size(message: &Message, queue: &QueueRef) -> u64 {
    let mut told = message.content.clone();
    // An event is stored whole, and its length is known.
    let large = told.body.len() > 4_096 && told.event.is_none();
    if large {
        told.body.clear();
    }
    let names = queue.namespace.len() + queue.name.len() + message.group.len();
    let dead = message.dead_letter.as_ref().map_or(0, |dead| 448 + dead.code.len());
    let first_enqueued = message.first_enqueued_at.map_or(0, |_| 16);
    (told.encoded_len() + names + 160 + dead + first_enqueued) as u64 + if large { message.size() } else { 0 }
}

impl Model {
    pub(super) fn receive(&mut self, receive: &Receive, heard: Option<&Answered>) -> Result<Answer, String> {
        if let Some(Answered::Received(Received { handles, taken, .. })) = heard {
            // A queue that this very entry has made may be named first here.
            for taken in taken {
                let name = QueueRef { namespace: taken.queue.namespace.clone(), name: taken.queue.name.clone() };
                if let Some(index) = self.queue(&name) {
                    self.bind_queue_id(index, taken.handle.place.queue)?;
                }
            }
            let unnamed: Vec<usize> = receive
                .queues
                .iter()
                .filter_map(|name| self.queue(name))
                .filter(|i| self.queues[*i].id.is_none())
                .collect();
            let strange = handles.iter().map(|handle| handle.place.queue).find(|id| !self.knows_queue_id(*id));
            if let (Some(index), Some(id)) = (unnamed.first(), strange) {
                self.bind_queue_id(*index, id)?;
            }
        }
        Ok(self.deliver(receive))
    }

    fn deliver(&mut self, receive: &Receive) -> Answer {
        if receive.max == 0 || receive.max > 1_000 {
            return Err(invalid("max"));
        }
        if receive.queues.is_empty() || receive.queues.len() > 16 {
            return Err(invalid(ANY_FIELD));
        }
        if receive.lease_ms != 0 && !LEASES.contains(&receive.lease_ms) {
            return Err(invalid("lease"));
        }
        if receive.worker.len() > 256 {
            return Err(invalid("worker"));
        }
        for name in &receive.queues {
            name_is_legal(name)?;
        }
        if receive.queues.iter().any(|name| name.namespace != receive.queues[0].namespace) {
            return Err(invalid(ANY_FIELD));
        }
        if receive.queues.iter().all(|name| self.queue(name).is_none()) {
            return Err(Rejection::QueueNotFound(receive.queues[0].clone()));
        }
        // Nobody would hear how the work has ended.
        let needs = |name| self.queue(name).is_some_and(|i| !self.queues[i].settings.dependency_names().is_empty());
        if receive.auto_ack && receive.queues.iter().any(needs) {
            return Err(invalid("auto_ack"));
        }
        let max_bytes = if receive.max_bytes == 0 { 3_584 << 10 } else { receive.max_bytes };
        let mut received = Received::default();
        let (mut count, mut bytes, mut looks, mut turns) = (0, ENVELOPE, 0, 0);
        // Those that are there when the receive begins.
        let indexes: Vec<usize> = receive.queues.iter().filter_map(|name| self.queue(name)).collect();
        'queues: for index in indexes {
            if self.queues[index].paused.is_some() {
                continue;
            }
            // Each key is asked at its turn, and may have more room by then than it has offered.
            let limits = self.limits(index).into_iter().filter(|limit| limit.kind != LimitKind::Keys);
            let free = limits.map(|limit| limit.free).min().unwrap_or(u64::MAX);
            let mut taken = Vec::new();
            while count < receive.max && (taken.len() as u64) < free {
                let (sequence, contested) = match self.queues[index].next(self.clock.lease) {
                    None => break,
                    Some(Next::Message(sequence, contested)) => (sequence, contested),
                    Some(Next::Held(name)) => {
                        turns += 1;
                        self.queues[index].keys.found_held += 1;
                        self.queues[index].review(&name, &self.clock);
                        if turns < TURNS {
                            continue;
                        }
                        self.spend(index, &taken);
                        break 'queues;
                    }
                };
                let Some(message) = self.queues[index].message(sequence) else { break };
                if message.has_expired(self.clock.cluster) {
                    if looks == LOOKS {
                        self.spend(index, &taken);
                        break 'queues;
                    }
                    looks += 1;
                    self.end_expired(index, sequence);
                    continue;
                }
                let size = delivered_size(message, &self.queues[index].name);
                if count > 0 && bytes + size > max_bytes {
                    self.spend(index, &taken);
                    break 'queues;
                }
                bytes += size;
                count += 1;
                taken.push(sequence);
                let handle = self.grant(index, sequence, receive);
                self.queues[index].count_delivery(sequence, contested, &self.clock);
                if receive.auto_ack {
                    received.taken.extend(self.taken(index, sequence, handle));
                    self.ack(index, sequence, Bytes::new());
                } else {
                    received.handles.push(handle);
                }
            }
            self.spend(index, &taken);
        }
        Ok(Answered::Received(received))
    }

    fn grant(&mut self, index: usize, sequence: u64, receive: &Receive) -> Handle {
        let (now, lease_now, granted_index) = (self.clock.cluster, self.clock.lease, self.index);
        let queue = &mut self.queues[index];
        let lease_ms = if receive.lease_ms == 0 { queue.settings.lease_ms.unwrap_or(0) } else { receive.lease_ms };
        let deadline = lease_now + lease_ms;
        let id = queue.id.unwrap_or_default();
        queue.counters.received += 1;
        let Some(message) = queue.message_mut(sequence) else { return Handle::default() };
        message.receive_count += 1;
        message.state = State::Leased(Lease {
            signalled: false,
            granted_index,
            granted_at: now,
            granted_lease: lease_now,
            deadline,
            worker: receive.worker.clone(),
            token: None,
            purged: false,
        });
        let handle = Handle {
            place: message.place(id).into(),
            receive_count: message.receive_count,
            failures: message.failures,
            granted_index,
            deadline_ms: deadline,
        };
        queue.counters.redelivered += u64::from(handle.receive_count > 1);
        handle
    }

    fn taken(&self, index: usize, sequence: u64, handle: Handle) -> Option<Taken> {
        let queue = &self.queues[index];
        let message: &Message = queue.message(sequence)?;
        Some(Taken {
            handle,
            id: message.id.origin.into(),
            queue: queue.name.clone(),
            enqueued_at_ms: message.enqueued_at,
            group: message.group.clone(),
            content: message.content.encode_to_vec().into(),
            dead_letter: message.dead_letter.as_ref().map(|dead| DeadLetterRecord {
                expires_at_ms: message.would_expire_at.unwrap_or(0),
                source: dead.source.clone(),
                reason: dead.reason.into(),
                at_ms: dead.at.0,
                receive_count: dead.receive_count,
                failures: dead.failures,
                blocks: 0,
                code: dead.code.clone(),
                counted_as_other: false,
            }),
        })
    }

    /// Done. What came of it can be read for a while, where the queue says so.
    pub(super) fn ack(&mut self, index: usize, sequence: u64, output: Bytes) {
        let (now, always) = (self.clock.cluster, self.counts_idle());
        let queue = &mut self.queues[index];
        let keep = queue.settings.outcome_retention_ms.unwrap_or(0);
        let name = queue.name.clone();
        let Some(message) = queue.message(sequence) else { return };
        let (group, (home, born)) = (message.group.clone(), message.born);
        if keep > 0 {
            let outcome = RetainedOutcome {
                id: message.id,
                queue: name,
                finished_at: Timestamp(now),
                kept_until: Timestamp(now + keep),
                output,
                receive_count: message.receive_count,
                worker: message.lease().map(|lease| lease.worker.clone()).unwrap_or_default(),
            };
            queue.outcomes.push(outcome);
        }
        queue.drain.finish(now, always);
        let home = self.queues.iter_mut().filter(|queue| queue.number == home && keep > 0 && self.is_safe_by_default);
        for known in home.flat_map(|queue| &mut queue.dedup).filter(|known| known.sequence == born) {
            known.kept_until = now + keep;
        }
        self.take_out(index, sequence, End::Acked);
        self.promote(index, &group);
    }
}
