//! Requests that wait to be proposed, each with the caller that waits for its answer. The queue is limited in bytes.

mod fair_queue;

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use parking_lot::Mutex;
use prost::Message as _;
use ticketrail_core::admission::{Cost, only_produces};
use ticketrail_core::command::{Command, Receive};
use ticketrail_core::{Rejection, Reply, Request, limits};
use tokio::sync::{Notify, oneshot};

use self::fair_queue::{CALLER_IN_FLIGHT_BYTES, Class, FairQueue};
use crate::call::Unavailable;
use crate::call::room::{Room, shrink};
use crate::call::sessions::Slot;
use crate::leader::in_flight::Reservation;

/// How a request ended at this node.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum RequestOutcome {
    /// It took effect in `term`.
    Replied { reply: Reply, term: u64 },
    /// `apply` rejected it.
    Rejected(Rejection),
    /// It was never in the log.
    Unavailable(Unavailable),
    /// It may be in the log, and cannot be proposed again here.
    Unknown,
}

/// Whether a request can still be cancelled. The proposer and the waiting caller share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct CancelState(Arc<AtomicU8>);

impl CancelState {
    const WAITING: u8 = 0;
    const TAKEN: u8 = 1;
    const WITHDRAWN: u8 = 2;

    /// Cancels the request. Returns false if it may already be in the log.
    pub(crate) fn withdraw(&self) -> bool {
        let taken = self.0.compare_exchange(Self::WAITING, Self::WITHDRAWN, Ordering::SeqCst, Ordering::SeqCst);
        !matches!(taken, Err(Self::TAKEN))
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        self.0.load(Ordering::SeqCst) == Self::WITHDRAWN
    }

    /// Marks the request as proposed. Returns false if it was cancelled.
    fn take(&self) -> bool {
        let taken = self.0.compare_exchange(Self::WAITING, Self::TAKEN, Ordering::SeqCst, Ordering::SeqCst);
        !matches!(taken, Err(Self::WITHDRAWN))
    }

    /// Makes the request cancellable again, after the proposer has learned that it is not in the log.
    pub(crate) fn put_back(&self) {
        self.0.store(Self::WAITING, Ordering::SeqCst);
    }
}

/// A request that waits to be proposed, or for its outcome.
#[derive(Debug)]
pub(crate) struct PendingRequest {
    pub(crate) request: Request,
    /// Whether an earlier attempt may have been proposed.
    pub(crate) repeat: bool,
    /// Whether the proposer itself has queued it again after an unknown outcome. The caller does not know of that attempt.
    pub(crate) doubted: bool,
    pub(crate) cancel_state: CancelState,
    /// Its slot in a session of this node, unless the caller has given a request id. It is freed when the outcome is known.
    pub(crate) slot: Option<Slot>,
    /// What it needs from its queues. It is freed when the outcome is known.
    pub(crate) reservation: Option<Reservation>,
    /// This field follows `reservation`, so the reservation is freed before the caller learns of a withdrawal.
    pub(crate) reply: oneshot::Sender<RequestOutcome>,
    own: bool,
    room: Option<Room>,
    tries_small: bool,
    /// The most bytes that it acks and returns at once.
    taking: usize,
    /// The most that the request may cost. It decides what fits into an entry.
    cost: Cost,
    /// What the request will probably cost. It decides the order, and counts for the limits in flight.
    load: Cost,
    /// The class for which it counts while it is in flight.
    in_flight_as: Option<Class>,
}

/// The caller's end: it receives the outcome.
#[derive(Debug)]
pub(crate) struct ReplyReceiver {
    pub(crate) cancel_state: CancelState,
    pub(crate) outcome: oneshot::Receiver<RequestOutcome>,
}

/// The proposer's end: it sends the outcome.
#[derive(Debug)]
pub(crate) struct ReplySender {
    pub(crate) cancel_state: CancelState,
    pub(crate) reply: oneshot::Sender<RequestOutcome>,
    /// Without room, the request is withdrawn instead of proposed.
    pub(crate) room: Option<Room>,
    /// Whether room for a small reply is enough.
    pub(crate) tries_small: bool,
    /// The largest body that a message of the reply may have.
    pub(crate) body_bytes: usize,
}

/// Makes the two ends that carry a request's outcome to its caller.
pub(crate) fn reply_channel() -> (ReplySender, ReplyReceiver) {
    let (reply, outcome) = oneshot::channel();
    let cancel_state = CancelState::default();
    (
        ReplySender {
            cancel_state: cancel_state.clone(),
            reply,
            room: None,
            tries_small: false,
            body_bytes: limits::BODY_BYTES,
        },
        ReplyReceiver { cancel_state, outcome },
    )
}

impl PendingRequest {
    /// A command that the leader itself proposes. It has no request id, and it is proposed even if no task waits for the
    /// outcome.
    pub(crate) fn own(command: Command) -> (Self, ReplyReceiver) {
        let (reply_channel, waiting) = reply_channel();
        let pending = Self::new(Request::anonymous(command), false, reply_channel, None, None);
        (Self { own: true, ..pending }, waiting)
    }

    /// A request whose outcome goes to `reply_channel`.
    pub(crate) fn new(
        request: Request,
        repeat: bool,
        reply_channel: ReplySender,
        slot: Option<Slot>,
        reservation: Option<Reservation>,
    ) -> Self {
        let cost = Cost::of(&request);
        let ReplySender { cancel_state, reply, room, tries_small, body_bytes } = reply_channel;
        Self {
            taking: taking_of(&request, body_bytes),
            room,
            tries_small,
            request,
            repeat,
            doubted: false,
            cancel_state,
            reply,
            slot,
            reservation,
            own: false,
            cost,
            load: cost,
            in_flight_as: None,
        }
    }

    /// Notes that a receive will probably get no more than so many `messages`.
    pub(crate) fn expecting(mut self, messages: u64) -> Self {
        if let Some(Command::Receive(receive)) = &self.request.command {
            let part = |all: usize| (all as u64 * messages.min(receive.max.into())).div_ceil(receive.max.max(1).into());
            self.load =
                Cost { keys: part(self.cost.keys) as usize, written: part(self.cost.written) as usize, ..self.cost };
        }
        self
    }

    /// Notes that a receive has waited for the messages of its own group. Those are in memory anyway.
    pub(crate) fn joined(self) -> Self {
        Self { taking: 0, ..self }
    }

    /// Whether it is to be proposed. If its caller has no room for the reply, this withdraws it.
    fn is_wanted(&self) -> bool {
        let needed = if self.tries_small { 1 } else { usize::MAX };
        let lacks_room = || self.room.as_ref().is_some_and(|room| !room.fits(needed));
        self.own || !(self.reply.is_closed() || (lacks_room() && self.cancel_state.withdraw()))
    }

    /// Sends the outcome to the caller. Returns the outcome if the caller has gone.
    pub(crate) fn resolve(self, resolution: RequestOutcome) -> Result<(), RequestOutcome> {
        drop(self.reservation);
        drop(self.slot);
        if let (Some(room), RequestOutcome::Replied { reply, .. }) = (self.room, &resolution)
            && receive_of(&self.request).is_some_and(|receive| receive.auto_ack)
        {
            room.fill(reply.encoded_len());
        }
        self.reply.send(resolution)
    }
}

fn receive_of(request: &Request) -> Option<&Receive> {
    if let Some(Command::Receive(receive)) = &request.command { Some(receive) } else { None }
}

/// The most bytes that the receives of one entry may ack and return at once. `apply` holds them all in memory.
const TAKING_BYTES: usize = 32 << 20;

/// The most bytes that a request acks and returns at once, with bodies of up to `body_bytes`.
fn taking_of(request: &Request, body_bytes: usize) -> usize {
    match &request.command {
        Some(Command::Receive(receive)) if receive.auto_ack => {
            let asked = usize::try_from(receive.max_bytes).ok().filter(|bytes| *bytes > 0);
            let messages = (receive.max as usize).saturating_mul(body_bytes);
            // One message always fits.
            asked.unwrap_or(limits::ANSWER_BYTES).min(messages).max(body_bytes)
        }
        Some(_) | None => 0,
    }
}

/// What requests take of an entry.
#[derive(Debug, Clone, Copy, Default)]
struct EntrySize {
    cost: Cost,
    taking: usize,
    requests: usize,
}

impl EntrySize {
    fn plus(self, pending: &PendingRequest) -> Self {
        Self { cost: self.cost.plus(pending.cost), taking: self.taking + pending.taking, requests: self.requests + 1 }
    }

    fn fits(self, share: EntryShare) -> bool {
        self.cost.encoded <= share.of(limits::ENTRY_TARGET_BYTES)
            && self.cost.keys <= share.of(limits::ENTRY_KEYS)
            && self.cost.written <= share.of(limits::ENTRY_BYTES)
            && self.requests <= share.of(limits::ENTRY_REQUESTS)
            && self.taking <= TAKING_BYTES
    }
}

/// Requests that go into one entry if they fit, such as an enqueue and the receives that its messages can serve.
pub(crate) type RequestGroup = Vec<PendingRequest>;

/// The requests that wait to be proposed, in two classes. New messages and events are one class, and everything else goes first:
/// receives, settlements and administration. Otherwise producers at full speed would delay every ack and every receive
/// behind all that they have sent. While both classes wait, a part of each entry is kept for enqueues.
#[derive(Debug)]
pub(crate) struct ProposalQueue {
    inner: Mutex<Inner>,
    /// The limit of each class.
    max_bytes: usize,
    filled: Notify,
}

#[derive(Debug)]
struct Inner {
    serving: FairQueue,
    entering: FairQueue,
    /// Whether the next entry begins with `entering`, because the last one had no room for it.
    owes_entering: bool,
}

/// A group of requests with this many bytes begins a new entry. So the requests before it need not wait while it is written.
const LARGE_BYTES: usize = 2 * CALLER_IN_FLIGHT_BYTES;

/// While enqueues wait, one part in this many of each entry is kept for them.
const ENTERING_SHARE: usize = 4;

impl Default for Inner {
    fn default() -> Self {
        Self {
            serving: FairQueue::new(Class::Serving),
            entering: FairQueue::new(Class::Entering),
            owes_entering: false,
        }
    }
}

impl Inner {
    /// The class of a group. Its first request decides.
    fn class(&mut self, group: &RequestGroup) -> &mut FairQueue {
        let first = group.first().and_then(|pending| pending.request.command.as_ref());
        let enters = first.is_some_and(only_produces);
        if enters { &mut self.entering } else { &mut self.serving }
    }

    fn bytes(&self) -> usize {
        self.serving.bytes() + self.entering.bytes()
    }
}

impl FairQueue {
    /// Moves groups into an entry until `share` of it is full. An empty entry gets at least one request, however large.
    fn fill(&mut self, entry: &mut EntryBuilder, share: EntryShare) {
        // Once a group must wait for the next entry, only small ones are added to this one.
        let mut only_small = false;
        while !entry.full
            && let Some(mut group) = if only_small { self.pop_small() } else { self.pop_front() }
        {
            group.retain(PendingRequest::is_wanted);
            let fits = group.iter().fold(entry.size, EntrySize::plus).fits(share);
            if only_small && !fits {
                self.put_back_last(group);
                break;
            }
            if (!fits || bytes_of(&group) >= LARGE_BYTES) && !entry.taken.is_empty() {
                self.push_front(group);
                only_small = true;
                continue;
            }
            entry.full = !fits;
            if entry.full {
                // This group is too large for one entry. The entry takes as many of its requests as fit, but at least one.
                let rest = split(&mut group);
                if !rest.is_empty() {
                    self.push_front(rest);
                }
            }
            for mut pending in group.into_iter().filter(|pending| pending.cancel_state.take()) {
                if let Some(Command::Receive(receive)) = &mut pending.request.command {
                    shrink(receive, pending.room.as_ref());
                }
                self.proposed(&mut pending);
                entry.size = entry.size.plus(&pending);
                entry.taken.push(pending);
            }
            // Every request of the group may have been cancelled.
            entry.full &= !entry.taken.is_empty();
        }
    }
}

/// The requests of the next entry, while it is put together.
#[derive(Default)]
struct EntryBuilder {
    taken: Vec<PendingRequest>,
    size: EntrySize,
    full: bool,
}

/// How much of an entry may be filled.
#[derive(Debug, Clone, Copy)]
enum EntryShare {
    All,
    /// All but the part that is kept for enqueues.
    Most,
}

impl EntryShare {
    fn of(self, all: usize) -> usize {
        match self {
            EntryShare::All => all,
            EntryShare::Most => all - all / ENTERING_SHARE,
        }
    }
}

impl ProposalQueue {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self { inner: Mutex::default(), max_bytes, filled: Notify::new() }
    }

    /// Adds a request, and puts the receives that `served` returns into the same group. If the queue is full, returns how
    /// many bytes wait.
    pub(crate) fn push(
        &self,
        pending: PendingRequest,
        served: impl FnOnce() -> Vec<PendingRequest>,
    ) -> Result<(), usize> {
        let mut inner = self.inner.lock();
        let mut group = vec![pending];
        let class = inner.class(&group);
        if !class.has_room(&group, self.max_bytes) {
            return Err(inner.bytes());
        }
        // Behind the backlog of producers, a receive would miss the messages that are ready meanwhile. `apply` wakes it instead.
        if class.may_propose(&group) && class.bytes() < CALLER_IN_FLIGHT_BYTES {
            group.extend(served());
        }
        class.push_back(group);
        drop(inner);
        self.filled.notify_one();
        Ok(())
    }

    /// Adds a group without checking the limit. It is for the leader's own commands, which are few, and for receives that
    /// waited for messages, which have a limit of their own.
    pub(crate) fn push_own(&self, group: RequestGroup) {
        let mut inner = self.inner.lock();
        inner.class(&group).push_back(group);
        drop(inner);
        self.filled.notify_one();
    }

    /// Puts groups back before all others of their class, in their order.
    pub(crate) fn push_front(&self, groups: Vec<RequestGroup>) {
        let mut inner = self.inner.lock();
        for group in groups.into_iter().rev() {
            inner.class(&group).push_front(group);
        }
        drop(inner);
        self.filled.notify_one();
    }

    /// Takes the requests for the next entry. Requests whose callers have gone are dropped.
    pub(crate) fn take(&self) -> Vec<PendingRequest> {
        let mut inner = self.inner.lock();
        let mut entry = EntryBuilder::default();
        let owed = std::mem::take(&mut inner.owes_entering);
        if owed {
            inner.entering.fill(&mut entry, EntryShare::All);
        }
        let share = if inner.entering.is_empty() { EntryShare::All } else { EntryShare::Most };
        inner.serving.fill(&mut entry, share);
        let taken = entry.taken.len();
        inner.entering.fill(&mut entry, EntryShare::All);
        // A large request of either class may leave no room for an enqueue that waits. Each class then gets every other entry.
        inner.owes_entering = !owed && entry.taken.len() == taken && !inner.entering.is_empty();
        entry.taken
    }

    /// Notes that the requests of an entry are no longer in flight.
    pub(crate) fn finished(&self, requests: &[PendingRequest]) {
        let Inner { serving, entering, .. } = &mut *self.inner.lock();
        for pending in requests {
            match pending.in_flight_as {
                Some(Class::Serving) => serving.finished(pending),
                Some(Class::Entering) => entering.finished(pending),
                None => {}
            }
        }
    }

    /// Takes all waiting requests, to refuse them.
    pub(crate) fn drain(&self) -> Vec<PendingRequest> {
        let Inner { serving, entering, .. } = std::mem::take(&mut *self.inner.lock());
        serving.drain().chain(entering.drain()).flatten().collect()
    }

    /// Waits until a request may have been added.
    pub(crate) async fn filled(&self) {
        self.filled.notified().await;
    }

    /// Bytes of all waiting requests.
    pub(crate) fn bytes(&self) -> usize {
        self.inner.lock().bytes()
    }

    /// Whether no request waits.
    pub(crate) fn is_empty(&self) -> bool {
        let inner = self.inner.lock();
        inner.serving.is_empty() && inner.entering.is_empty()
    }
}

fn bytes_of(group: &RequestGroup) -> usize {
    group.iter().map(|pending| pending.cost.memory).sum()
}

/// Cuts a group after the last request that fits into an entry. Returns the rest.
fn split(group: &mut RequestGroup) -> RequestGroup {
    let mut size = EntrySize::default();
    let fitting = group.iter().take_while(|pending| {
        size = size.plus(pending);
        size.fits(EntryShare::All)
    });
    let keep = fitting.count().max(1).min(group.len());
    group.split_off(keep)
}

#[cfg(test)]
mod tests;
