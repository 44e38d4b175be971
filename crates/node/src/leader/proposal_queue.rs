//! Requests that wait to be proposed, each with the caller that waits for its answer. The queue is limited in bytes.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use parking_lot::Mutex;
use ticketrail_core::admission::{Cost, only_enqueues};
use ticketrail_core::command::Command;
use ticketrail_core::{Rejection, Reply, Request, RequestId, limits};
use tokio::sync::{Notify, oneshot};

use crate::call::Unavailable;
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
    pub(crate) reply: oneshot::Sender<RequestOutcome>,
    /// Its slot in a session of this node, unless the caller has given a request id. It is freed when the outcome is known.
    pub(crate) slot: Option<Slot>,
    /// What it needs from its queues. It is freed when the outcome is known.
    pub(crate) reservation: Option<Reservation>,
    own: bool,
    cost: Cost,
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
}

/// Makes the two ends that carry a request's outcome to its caller.
pub(crate) fn reply_channel() -> (ReplySender, ReplyReceiver) {
    let (reply, outcome) = oneshot::channel();
    let cancel_state = CancelState::default();
    (ReplySender { cancel_state: cancel_state.clone(), reply }, ReplyReceiver { cancel_state, outcome })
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
        let ReplySender { cancel_state, reply } = reply_channel;
        Self { request, repeat, doubted: false, cancel_state, reply, slot, reservation, own: false, cost }
    }

    /// Its caller, if it is an enqueue of a client.
    fn producer(&self) -> Option<Caller> {
        let id = self.request.id.filter(|_| self.request.command.as_ref().is_some_and(only_enqueues))?;
        Some(caller_of(&id))
    }

    fn is_wanted(&self) -> bool {
        self.own || !self.reply.is_closed()
    }

    /// Sends the outcome to the caller. Returns the outcome if the caller has gone.
    pub(crate) fn resolve(self, resolution: RequestOutcome) -> Result<(), RequestOutcome> {
        drop(self.reservation);
        drop(self.slot);
        self.reply.send(resolution)
    }
}

/// Whether a cost fits into a share of an entry.
fn fits(cost: Cost, share: EntryShare) -> bool {
    cost.encoded <= share.of(limits::ENTRY_TARGET_BYTES)
        && cost.keys <= share.of(limits::ENTRY_KEYS)
        && cost.written <= share.of(limits::ENTRY_BYTES)
}

/// Requests that go into one entry if they fit, such as an enqueue and the receives that its messages can serve.
pub(crate) type RequestGroup = Vec<PendingRequest>;

/// The requests that wait to be proposed, in two classes. Pure enqueues are one class, and everything else goes first:
/// receives, settlements and administration. Otherwise producers at full speed would delay every ack and every receive
/// behind all that they have sent. While both classes wait, a part of each entry is kept for enqueues.
#[derive(Debug)]
pub(crate) struct ProposalQueue {
    inner: Mutex<Inner>,
    /// The limit of each class.
    max_bytes: usize,
    filled: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    serving: RequestClass,
    entering: RequestClass,
    /// Whether the next entry begins with `entering`, because the last one had no room for it.
    owes_entering: bool,
}

/// The waiting requests of one class. Callers take turns, so a caller that sends at full speed does not delay the others.
#[derive(Debug, Default)]
struct RequestClass {
    /// Groups that were put back. They go before all others.
    first: VecDeque<RequestGroup>,
    /// Each caller's groups, in the order in which they came.
    callers: BTreeMap<Caller, VecDeque<RequestGroup>>,
    /// The callers in the order of their turns. The first one has its turn now.
    turns: VecDeque<Caller>,
    /// Bytes taken in the current turn.
    turn_bytes: usize,
    /// What the enqueues of each caller write that were taken and are not finished, in bytes.
    in_flight: BTreeMap<Caller, usize>,
    bytes: usize,
}

/// After this many bytes a caller's turn ends.
const TURN_BYTES: usize = 64 << 10;
/// A caller whose enqueues in flight write this many bytes gets no turn. Entries are applied in order, so all other callers
/// wait for those bytes.
const CALLER_IN_FLIGHT_BYTES: usize = 256 << 10;
/// A caller is modest while its waiting requests take up no more than one part in this many of the queue.
const MODEST_SHARE: usize = 512;
/// Requests that are taken before a group of so many bytes get an entry of their own. In the same entry, they would wait for it.
const LARGE_BYTES: usize = 2 * CALLER_IN_FLIGHT_BYTES;

/// The share of an address, and a number for a session or a connection.
type Caller = (u32, u64);

/// The share and the port tell apart the clients that have no session of their own. Session ids are random, so sums do not collide.
fn caller_of(id: &RequestId) -> Caller {
    (id.share, id.session.wrapping_add(id.port.into()))
}

/// All callers of an address.
fn callers_at(share: u32) -> RangeInclusive<Caller> {
    (share, 0)..=(share, u64::MAX)
}

/// The caller that sent a group.
fn caller(unit: &RequestGroup) -> Caller {
    let id = unit.first().and_then(|pending| pending.request.id.as_ref());
    id.map_or((0, 0), caller_of)
}

/// While enqueues wait, one part in this many of each entry is kept for them.
const ENTERING_SHARE: usize = 4;

impl Inner {
    /// The class of a group. Its first request decides.
    fn class(&mut self, unit: &RequestGroup) -> &mut RequestClass {
        let first = unit.first().and_then(|pending| pending.request.command.as_ref());
        let enters = first.is_some_and(only_enqueues);
        if enters { &mut self.entering } else { &mut self.serving }
    }

    fn bytes(&self) -> usize {
        self.serving.bytes + self.entering.bytes
    }
}

impl RequestClass {
    fn is_empty(&self) -> bool {
        self.first.is_empty() && self.turns.is_empty()
    }

    /// Whether another group fits into `max_bytes`. A caller that has nothing waiting may use up to twice as much, so that
    /// the others cannot shut it out. An address that has nothing waiting may use three times as much, because sessions are cheap.
    /// So may a caller that has very little waiting, because many greedy ones together can use up the rest.
    fn has_room(&self, unit: &RequestGroup, max_bytes: usize) -> bool {
        let bytes = self.bytes.saturating_add(bytes_of(unit));
        let fits = bytes <= max_bytes || self.is_empty();
        let is_new_address = || self.callers.range(callers_at(caller(unit).0)).next().is_none();
        let is_modest = || {
            let mut own = self.callers.get(&caller(unit)).into_iter().flatten().chain([unit]);
            own.try_fold(max_bytes / MODEST_SHARE, |left, unit| left.checked_sub(bytes_of(unit))).is_some()
        };
        fits || (bytes <= max_bytes.saturating_mul(2) && !self.callers.contains_key(&caller(unit)))
            || (bytes <= max_bytes.saturating_mul(3) && (is_new_address() || is_modest()))
    }

    fn push_back(&mut self, unit: RequestGroup) {
        self.bytes += bytes_of(&unit);
        let caller = caller(&unit);
        let units = self.callers.entry(caller).or_default();
        if units.is_empty() {
            self.turns.push_back(caller);
        }
        units.push_back(unit);
    }

    fn push_front(&mut self, unit: RequestGroup) {
        self.bytes += bytes_of(&unit);
        self.first.push_front(unit);
    }

    fn pop_front(&mut self) -> Option<RequestGroup> {
        let unit = match self.first.pop_front() {
            Some(unit) => unit,
            None => self.pop_in_turn()?,
        };
        self.bytes -= bytes_of(&unit);
        Some(unit)
    }

    fn may_propose(&self, caller: &Caller) -> bool {
        self.in_flight.get(caller).is_none_or(|bytes| *bytes < CALLER_IN_FLIGHT_BYTES)
    }

    /// The addresses that have as much in flight as one caller may, if another address waits. They let it go first.
    fn yielding_addresses(&self) -> Vec<u32> {
        let first_from = |share| self.callers.range((share, 0)..).next().map(|(caller, _)| caller.0);
        if first_from(0) == self.callers.keys().next_back().map(|caller| caller.0) {
            return Vec::new();
        }
        let mut busy: Vec<(u32, usize)> = Vec::new();
        for ((share, _), bytes) in &self.in_flight {
            match busy.last_mut() {
                Some((last, sum)) if last == share => *sum += bytes,
                Some(_) | None => busy.push((*share, *bytes)),
            }
        }
        let busy: Vec<u32> =
            busy.into_iter().filter(|(_, sum)| *sum >= CALLER_IN_FLIGHT_BYTES).map(|(share, _)| share).collect();
        let mut waiting = std::iter::successors(first_from(0), |share| first_from(share.checked_add(1)?));
        if waiting.all(|share| busy.contains(&share)) { Vec::new() } else { busy }
    }

    fn pop_in_turn(&mut self) -> Option<RequestGroup> {
        let yielding = self.yielding_addresses();
        let passed_over =
            self.turns.iter().position(|caller| !yielding.contains(&caller.0) && self.may_propose(caller))?;
        if passed_over > 0 {
            self.turns.rotate_left(passed_over);
            self.turn_bytes = 0;
        }
        let caller = *self.turns.front()?;
        let units = self.callers.get_mut(&caller)?;
        let unit = units.pop_front()?;
        self.turn_bytes += unit.iter().map(|pending| pending.cost.written.max(pending.cost.encoded)).sum::<usize>();
        let is_done = units.is_empty();
        if is_done {
            self.callers.remove(&caller);
        }
        if is_done || self.turn_bytes >= TURN_BYTES {
            self.turns.pop_front();
            self.turns.extend((!is_done).then_some(caller));
            self.turn_bytes = 0;
        }
        Some(unit)
    }

    /// All groups, in the order in which they would be proposed.
    fn drain(mut self) -> impl Iterator<Item = RequestGroup> {
        self.in_flight.clear();
        std::iter::from_fn(move || self.pop_front())
    }

    /// Moves groups into an entry until `share` of it is full. An empty entry gets at least one request, however large.
    fn fill(&mut self, entry: &mut EntryBuilder, share: EntryShare) {
        while !entry.full
            && let Some(mut unit) = self.pop_front()
        {
            unit.retain(PendingRequest::is_wanted);
            let cost = unit.iter().fold(entry.cost, |cost, pending| cost.plus(pending.cost));
            let fits = fits(cost, share) && entry.taken.len() + unit.len() <= share.of(limits::ENTRY_REQUESTS);
            if (!fits || bytes_of(&unit) >= LARGE_BYTES) && !entry.taken.is_empty() {
                self.push_front(unit);
                break;
            }
            entry.full = !fits;
            if entry.full {
                // This group is too large for one entry. The entry takes as many of its requests as fit, but at least one.
                let rest = split(&mut unit);
                if !rest.is_empty() {
                    self.push_front(rest);
                }
            }
            for pending in unit.into_iter().filter(|pending| pending.cancel_state.take()) {
                if let Some(producer) = pending.producer() {
                    *self.in_flight.entry(producer).or_default() += pending.cost.written;
                }
                entry.taken.push(pending);
            }
            entry.cost = cost;
            if entry.taken.is_empty() {
                // Every request of the group was cancelled.
                (entry.full, entry.cost) = (false, Cost::default());
            }
        }
    }
}

/// The requests of the next entry, while it is put together.
#[derive(Default)]
struct EntryBuilder {
    taken: Vec<PendingRequest>,
    cost: Cost,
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
        let mut unit = vec![pending];
        let class = inner.class(&unit);
        if !class.has_room(&unit, self.max_bytes) {
            return Err(inner.bytes());
        }
        // Behind the backlog of producers, a receive would miss the messages that are ready meanwhile. `apply` wakes it instead.
        if class.may_propose(&caller(&unit)) && class.bytes < CALLER_IN_FLIGHT_BYTES {
            unit.extend(served());
        }
        class.push_back(unit);
        drop(inner);
        self.filled.notify_one();
        Ok(())
    }

    /// Adds a group without checking the limit. It is for the leader's own commands, which are few, and for receives that
    /// waited for messages, which have a limit of their own.
    pub(crate) fn push_own(&self, unit: RequestGroup) {
        let mut inner = self.inner.lock();
        inner.class(&unit).push_back(unit);
        drop(inner);
        self.filled.notify_one();
    }

    /// Puts groups back before all others of their class, in their order.
    pub(crate) fn push_front(&self, units: Vec<RequestGroup>) {
        let mut inner = self.inner.lock();
        for unit in units.into_iter().rev() {
            inner.class(&unit).push_front(unit);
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
        let RequestClass { in_flight, turns, .. } = &mut self.inner.lock().entering;
        for pending in requests {
            let Some(producer) = pending.producer() else { continue };
            if let Some(bytes) = in_flight.get_mut(&producer) {
                *bytes = bytes.saturating_sub(pending.cost.written);
            }
            // The callers that came meanwhile have waited for this large request. They go before the next one.
            if pending.cost.encoded >= LARGE_BYTES
                && let Some(at) = turns.iter().position(|caller| *caller == producer)
            {
                turns.remove(at);
                turns.push_back(producer);
            }
        }
        in_flight.retain(|_, bytes| *bytes > 0);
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

fn bytes_of(unit: &RequestGroup) -> usize {
    unit.iter().map(|pending| pending.cost.encoded).sum()
}

/// Cuts a group after the last request that fits into an entry. Returns the rest.
fn split(unit: &mut RequestGroup) -> RequestGroup {
    let mut cost = Cost::default();
    let mut keep = 0;
    for pending in unit.iter().take(limits::ENTRY_REQUESTS) {
        cost = cost.plus(pending.cost);
        if keep > 0 && !fits(cost, EntryShare::All) {
            break;
        }
        keep += 1;
    }
    unit.split_off(keep)
}

#[cfg(test)]
mod tests;
