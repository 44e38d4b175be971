//! Long polls that wait until there are messages for them. A waiting receive is not in the log, so an empty poll writes
//! nothing.
//!
//! A waiting receive is proposed in one of three cases: an enqueue brings messages, and both go into the same log entry;
//! `apply` reports that messages became ready; or an earlier receive left messages over. For queues with limits, see
//! [`limited`].

mod limited;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use ticketrail_core::admission::Demand;
use ticketrail_core::command::{QueueRef, Receive};
use ticketrail_core::{Command, Rejection, Request, RequestId, limits};
use tokio::sync::{Notify, watch};
use tokio::time::sleep_until;

pub(crate) use self::limited::TURN;
use self::limited::{HeldBy, Lines};
use crate::call::Unavailable;
use crate::call::sessions::Slot;
use crate::leader::in_flight::InFlight;
use crate::leader::leadership::LedTerm;
use crate::leader::proposal_queue::{PendingRequest, ProposalQueue, ReplySender, RequestOutcome};
use crate::raft::apply_hints::{ApplyHints, Woken};
use crate::raft::consensus::AppliedState;
use crate::system::broken::Broken;
use crate::system::clock::{Clock, Instant};

/// Waiting receives, by queue and in order of arrival. A receive that names several queues waits at each of them.
pub(crate) struct WaitingReceives {
    inner: Mutex<Inner>,
    again: Notify,
    limit: usize,
    hints: Arc<ApplyHints>,
    in_flight: Arc<InFlight>,
    state: Arc<dyn AppliedState>,
    queue: Arc<ProposalQueue>,
    broken: Arc<Broken>,
    clock: Clock,
    lead: watch::Receiver<Option<LedTerm>>,
}

#[derive(Default)]
struct Inner {
    /// All waiting receives, by their number in the order of arrival.
    by_arrival: BTreeMap<u64, WaitingReceive>,
    queues: HashMap<QueueRef, BTreeSet<u64>>,
    /// Those that are refused if none of their queues exists, by arrival. There are few: most wait for their queue to appear.
    strict: BTreeSet<u64>,
    arrivals: u64,
    again: BTreeSet<QueueRef>,
    lines: Lines,
    closed: Option<Unavailable>,
}

/// A receive that waits for messages.
pub(crate) struct WaitingReceive {
    pub(crate) receive: Receive,
    /// The caller's request id, or a slot in a session of this node.
    pub(crate) id: ReceiveId,
    /// Whether to wait for a queue that does not exist yet. Otherwise the receive is rejected.
    pub(crate) auto_create: bool,
    /// How long it waits, from its arrival on.
    pub(crate) wait: Duration,
    pub(crate) asked: ReplySender,
    /// When it was proposed.
    pub(crate) proposed_at: Arc<OnceLock<Instant>>,
}

/// The request id under which a receive is proposed.
pub(crate) enum ReceiveId {
    /// The caller's id, with the fingerprint of this receive.
    Caller(RequestId),
    /// An id of this node's session. It is assigned when the receive is proposed.
    Node(Slot),
}

/// A receive's position among the waiting ones. Dropping the ticket removes the receive if it still waits.
pub(crate) struct Ticket {
    waiting_receives: Arc<WaitingReceives>,
    arrival: u64,
}

impl WaitingReceives {
    #[expect(clippy::too_many_arguments, reason = "each is another part of the node")]
    pub(crate) fn new(
        limit: usize,
        hints: Arc<ApplyHints>,
        in_flight: Arc<InFlight>,
        state: Arc<dyn AppliedState>,
        queue: Arc<ProposalQueue>,
        broken: Arc<Broken>,
        clock: Clock,
        lead: watch::Receiver<Option<LedTerm>>,
    ) -> Self {
        let (inner, again) = (Mutex::default(), Notify::new());
        Self { inner, again, limit, hints, in_flight, state, queue, broken, clock, lead }
    }

    /// Registers a receive to wait, behind all others of its queue. `before` is its earlier position if it has waited here
    /// before: it gets that back. Otherwise it may get the place that another one has left, see [`limited`].
    pub(crate) fn register(
        self: &Arc<Self>,
        waiter: WaitingReceive,
        before: Option<u64>,
    ) -> Result<Ticket, Unavailable> {
        let mut inner = self.inner.lock();
        if let Some(why) = &inner.closed {
            return Err(why.clone());
        }
        let before = before.or_else(|| inner.lines.take_kept(&waiter.receive.queues, waiter.wait));
        let arrival = before.unwrap_or_else(|| {
            inner.arrivals += 1;
            inner.arrivals
        });
        // This must come before the state is read. Then messages that become ready after that read wake this receive.
        self.hints.add_waiting_receive();
        for queue in &waiter.receive.queues {
            inner.queues.entry(queue.clone()).or_default().insert(arrival);
        }
        if !waiter.auto_create {
            inner.strict.insert(arrival);
        }
        inner.by_arrival.insert(arrival, waiter);
        Ok(Ticket { waiting_receives: self.clone(), arrival })
    }

    /// Whether a receive still waits, although too many do. One that found messages at once needs no place here.
    pub(crate) fn is_one_too_many(&self, ticket: &Ticket) -> bool {
        let inner = self.inner.lock();
        inner.by_arrival.len() > self.limit && inner.by_arrival.contains_key(&ticket.arrival)
    }

    /// Whether a receive waits because of a limit, and not too many do. Then messages are ready for it, and its turn comes.
    pub(crate) fn is_held_back(&self, ticket: &Ticket) -> bool {
        let inner = self.inner.lock();
        let waiter = inner.by_arrival.get(&ticket.arrival).filter(|_| inner.by_arrival.len() <= self.limit);
        waiter.is_some_and(|waiter| inner.lines.in_line(&waiter.receive.queues).is_some())
    }

    /// Proposes waiting receives of a queue: as many as its ready messages and those in flight can serve.
    pub(crate) fn serve(&self, queue: &QueueRef) {
        let info = match self.state.queue(queue) {
            Ok(info) => info,
            Err(fault) => return self.broken.report(fault.to_string()),
        };
        let ready = match &info {
            Some(info) if info.paused.is_some() => return,
            Some(info) if info.is_limited() => return self.serve_limited(queue),
            Some(info) => info.stats.ready,
            None => 0,
        };
        let mut inner = self.inner.lock();
        let in_flight = self.in_flight.demand(queue);
        let available = ready.saturating_add(in_flight.ready).saturating_sub(in_flight.requested);
        // An answer holds few large messages. If one receive counted on all that it asks for, the others would wait in vain.
        let size = info.as_ref().and_then(|info| info.stats.bytes.checked_div(info.stats.depth())).unwrap_or(0);
        let served = self.take(&mut inner, queue, available, (limits::ANSWER_BYTES as u64).div_ceil(size.max(1)));
        let without_queue = if info.is_none() { self.take_strict(&mut inner, queue) } else { Vec::new() };
        drop(inner);
        for pending in served {
            self.queue.push_own(vec![pending]);
        }
        for waiter in without_queue {
            let rejection = Rejection::QueueNotFound(waiter.receive.queues.first().unwrap_or(queue).clone());
            // The caller may have gone. Then it needs no answer.
            let _ = waiter.asked.reply.send(RequestOutcome::Rejected(rejection));
        }
    }

    /// Takes waiting receives of a queue: as many as `ready` messages, which are about to be proposed, can serve.
    pub(crate) fn join(&self, queue: &QueueRef, ready: u64) -> Vec<PendingRequest> {
        self.take(&mut self.inner.lock(), queue, ready, u64::MAX).into_iter().map(PendingRequest::joined).collect()
    }

    /// Proposes a receive at once, whether or not there are messages. An earlier attempt of it may have been proposed.
    pub(crate) fn propose_now(&self, ticket: &Ticket) {
        let mut inner = self.inner.lock();
        let Some(waiter) = self.remove(&mut inner, ticket.arrival) else { return };
        drop(inner);
        let asked_for = u64::from(waiter.receive.max);
        let queue = waiter.receive.queues.first().cloned().unwrap_or_default();
        let mut pending = self.request_for(waiter, &queue, asked_for, BTreeSet::new());
        pending.repeat = true;
        self.queue.push_own(vec![pending]);
    }

    fn take(&self, inner: &mut Inner, queue: &QueueRef, mut available: u64, most_each: u64) -> Vec<PendingRequest> {
        let mut taken = Vec::new();
        while available > 0 {
            let Some(waiter) = inner.first(queue).and_then(|first| self.remove(inner, first)) else { break };
            let asked_for = u64::from(waiter.receive.max).min(most_each);
            taken.push(self.request_for(waiter, queue, asked_for, BTreeSet::new()).expecting(asked_for.min(available)));
            available = available.saturating_sub(asked_for);
        }
        taken
    }

    /// The request for a receive that may get `asked_for` messages, which count as leases of these `dependencies`.
    fn request_for(
        &self,
        waiter: WaitingReceive,
        queue: &QueueRef,
        asked_for: u64,
        dependencies: BTreeSet<u64>,
    ) -> PendingRequest {
        // This is set only once, because each wait has a cell of its own.
        let _ = waiter.proposed_at.set(self.clock.now());
        let command = Command::Receive(waiter.receive);
        let (request, slot) = match waiter.id {
            ReceiveId::Caller(id) => (Request { id: Some(id), ..Request::anonymous(command) }, None),
            ReceiveId::Node(slot) => {
                (Request { id: Some(slot.assign(self.clock.now())), ..Request::anonymous(command) }, Some(slot))
            }
        };
        let demand = Demand { requested: asked_for, ..Demand::default() };
        let reservation = self.in_flight.reservation(vec![(queue.clone(), demand)], Vec::new(), request.id);
        let reservation = reservation.with_leases(dependencies, asked_for);
        PendingRequest::new(request, false, waiter.asked, slot, Some(reservation)).expecting(asked_for)
    }

    /// Takes the receives that must be rejected because none of their queues exists. Receives that may wait for a new queue
    /// stay.
    fn take_strict(&self, inner: &mut Inner, queue: &QueueRef) -> Vec<WaitingReceive> {
        let Some(arrivals) = inner.queues.get(queue) else { return Vec::new() };
        let strict: Vec<u64> = inner.strict.intersection(arrivals).copied().collect();
        let mut taken = Vec::new();
        for arrival in strict {
            let others = inner.by_arrival.get(&arrival).map_or(&[][..], |waiter| &waiter.receive.queues);
            let any_is_there =
                others.iter().filter(|other| *other != queue).any(|other| match self.state.queue(other) {
                    Ok(info) => info.is_some(),
                    Err(fault) => {
                        self.broken.report(fault.to_string());
                        true
                    }
                });
            if !any_is_there {
                taken.extend(self.remove(inner, arrival));
            }
        }
        taken
    }

    fn remove(&self, inner: &mut Inner, arrival: u64) -> Option<WaitingReceive> {
        let removed = inner.remove(arrival);
        if removed.is_some() {
            self.hints.remove_waiting_receive();
        }
        removed
    }

    /// Checks queues again soon, because receives from them have finished and may have left messages.
    pub(crate) fn look_again(&self, queues: BTreeSet<QueueRef>) {
        if queues.is_empty() {
            return;
        }
        let mut inner = self.inner.lock();
        let waited_for: Vec<QueueRef> = queues.into_iter().filter(|queue| inner.queues.contains_key(queue)).collect();
        if waited_for.is_empty() && !self.in_flight.has_freed_leases() {
            return;
        }
        inner.again.extend(waited_for);
        drop(inner);
        self.again.notify_one();
    }

    /// Ends all waiting receives.
    pub(crate) fn refuse_all(&self, why: &Unavailable) {
        self.end_all(|| RequestOutcome::Unavailable(why.clone()));
    }

    /// Ends all waiting receives if the group is sealed, so that their workers look for its successor.
    pub(crate) fn end_if_sealed(&self) {
        if self.hints.seal.is_sealed() {
            self.end_all(|| RequestOutcome::Rejected(Rejection::Sealed(Default::default())));
        }
    }

    fn end_all(&self, outcome: impl Fn() -> RequestOutcome) {
        let mut inner = self.inner.lock();
        inner.queues.clear();
        inner.strict.clear();
        inner.lines = Lines::default();
        let all = std::mem::take(&mut inner.by_arrival);
        drop(inner);
        for waiter in all.into_values() {
            self.hints.remove_waiting_receive();
            // The caller may have gone. Then it needs no answer.
            let _ = waiter.asked.reply.send(outcome());
        }
    }

    /// Ends all waiting receives, and refuses new ones.
    pub(crate) fn close(&self, why: &Unavailable) {
        self.inner.lock().closed = Some(why.clone());
        self.refuse_all(why);
    }

    /// How many receives wait for messages of a queue.
    pub(crate) fn waiting(&self, queue: &QueueRef) -> usize {
        self.inner.lock().queues.get(queue).map_or(0, BTreeSet::len)
    }

    /// How many receives wait for messages, in all queues.
    pub(crate) fn count(&self) -> usize {
        self.inner.lock().by_arrival.len()
    }

    /// The task that proposes waiting receives when messages become ready.
    pub(crate) async fn run(self: Arc<Self>, mut stop: watch::Receiver<bool>) {
        loop {
            let look_at = self.inner.lock().lines.first_due();
            tokio::select! {
                Woken { queues, dependencies } = self.hints.woken() => {
                    for id in dependencies {
                        self.serve_line(&HeldBy::Dependency(id));
                    }
                    for queue in queues {
                        match self.state.queue_by_id(queue) {
                            Ok(Some(info)) if self.has(&info.name) => self.serve(&info.name),
                            Ok(Some(_) | None) => {}
                            Err(fault) => self.broken.report(fault.to_string()),
                        }
                    }
                }
                () = self.again.notified() => {
                    let again = std::mem::take(&mut self.inner.lock().again);
                    for id in self.in_flight.take_freed_leases() {
                        self.serve_line(&HeldBy::Dependency(id));
                    }
                    for queue in again {
                        self.serve(&queue);
                    }
                }
                () = sleep_until(look_at.unwrap_or_else(|| self.clock.now())), if look_at.is_some() => {
                    let due = self.inner.lock().lines.due(self.clock.now());
                    for line in due {
                        self.serve_line(&line);
                    }
                }
                // The sender lives as long as the node.
                _ = stop.wait_for(|stop| *stop) => return,
            }
        }
    }

    fn has(&self, queue: &QueueRef) -> bool {
        self.inner.lock().queues.contains_key(queue)
    }
}

impl Inner {
    /// The receive that has waited longest at a queue.
    fn first(&self, queue: &QueueRef) -> Option<u64> {
        self.queues.get(queue)?.first().copied()
    }

    fn remove(&mut self, arrival: u64) -> Option<WaitingReceive> {
        let removed = self.by_arrival.remove(&arrival)?;
        self.strict.remove(&arrival);
        for queue in &removed.receive.queues {
            if let Some(waiting) = self.queues.get_mut(queue) {
                waiting.remove(&arrival);
                if waiting.is_empty() {
                    self.queues.remove(queue);
                }
            }
        }
        Some(removed)
    }
}

impl Ticket {
    /// Its number in the order of arrival.
    pub(crate) fn arrival(&self) -> u64 {
        self.arrival
    }

    /// Removes the receive. Returns false if it was already taken, to be proposed or refused.
    pub(crate) fn leave(&self) -> bool {
        let mut inner = self.waiting_receives.inner.lock();
        self.waiting_receives.remove(&mut inner, self.arrival).is_some()
    }

    /// The same at the end of its wait: if a limit has held it back, it leaves its place to the next one.
    pub(crate) fn give_up(&self) -> bool {
        let WaitingReceives { inner, clock, .. } = &*self.waiting_receives;
        let mut inner = inner.lock();
        let Some(waiter) = self.waiting_receives.remove(&mut inner, self.arrival) else { return false };
        inner.lines.keep(&waiter.receive.queues, waiter.wait, self.arrival, clock.now());
        true
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.leave();
    }
}
