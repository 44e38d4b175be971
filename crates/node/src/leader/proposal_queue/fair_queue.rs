//! The order in which the requests of different callers are proposed.
//!
//! It is weighted fair queueing (Demers, Keshav and Shenker, 1989), with a clock that counts what each address has been served.
//! A caller's next request is due when the clock has advanced by its size, times the number of waiting callers of its address.
//! So addresses get equal parts, and a small request passes the large ones that wait. A large one is never passed for ever.
//!
//! Small requests also use the room that a large one leaves while it waits. The clock does not count that. Beside many greedy callers,
//! an equal part would be too little for a polite one.

use std::collections::{BTreeMap, VecDeque};

use ticketrail_core::Command;
use ticketrail_core::admission::{Cost, only_produces};

use super::{PendingRequest, RequestGroup, bytes_of};
use crate::call::caller::{Caller, count_down, room_for};

/// A larger group counts as this many bytes. Otherwise it would wait long for a flood of small ones.
const LARGEST_BYTES: usize = 64 << 10;
/// A caller whose new messages in flight write this many bytes must wait. Entries are applied in order, so all other callers wait
/// for those bytes.
pub(super) const CALLER_IN_FLIGHT_BYTES: usize = 256 << 10;
/// The bytes that all new messages in flight may write. A small request may pass this limit. So may a large request
/// while only small requests are in flight.
const IN_FLIGHT_BYTES: usize = 1_536 << 10;
/// The same for their keys.
const IN_FLIGHT_KEYS: usize = 4_096;
/// The keys of all other requests in flight. Each may take half of what is free, so full receives go one at a time.
const SERVING_KEYS: usize = 8_192;
/// A request is small if its caller then has at most so many bytes in flight.
const SMALL_BYTES: usize = 64 << 10;
/// How many callers are looked at to find one that need not wait. Small requests are among the first.
const COMPARED: usize = 64;

/// The kind of requests in a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Class {
    /// Receives, settlements and administration.
    #[default]
    Serving,
    /// New messages and events.
    Entering,
}

/// Groups of requests, by caller.
#[derive(Debug, Default)]
pub(super) struct FairQueue {
    class: Class,
    /// Groups that were put back. They go before all others.
    first: VecDeque<RequestGroup>,
    callers: BTreeMap<Caller, Waiting>,
    /// The callers, by when their next group is due and then by arrival.
    due: BTreeMap<(u64, u64), Caller>,
    /// How many callers each address has here.
    addresses: BTreeMap<u32, usize>,
    /// The clock, in bytes.
    served: u64,
    arrivals: u64,
    /// The bytes that each caller's requests in flight write.
    in_flight: BTreeMap<Caller, usize>,
    /// The cost of all requests in flight.
    all_in_flight: Cost,
    bytes: usize,
}

/// The groups of one caller, in the order in which they came.
#[derive(Debug, Default)]
struct Waiting {
    groups: VecDeque<RequestGroup>,
    bytes: usize,
}

/// Whether a group must wait for requests in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Passage {
    /// The group is small, and never waits.
    Small,
    /// The group fits beside the requests in flight.
    Fits,
    /// The group waits for the requests of its own caller.
    CallerBusy,
    /// The group waits for the requests of all callers.
    NoRoom,
}

/// The caller that sent a group.
fn caller(group: &RequestGroup) -> Caller {
    Caller::of(group.first().and_then(|pending| pending.request.id.as_ref()))
}

/// Whether a request counts for the limits in flight. Of the leader's own commands only expiries do, since clients cause them.
fn is_counted(pending: &PendingRequest) -> bool {
    pending.request.id.is_some() || matches!(pending.request.command, Some(Command::Expire(_)))
}

/// What a group counts on the clock.
fn size(group: &RequestGroup) -> u64 {
    let bytes: usize = group.iter().map(|pending| pending.load.written.max(pending.load.encoded)).sum();
    bytes.min(LARGEST_BYTES) as u64
}

impl FairQueue {
    pub(super) fn new(class: Class) -> Self {
        Self { class, ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.first.is_empty() && self.due.is_empty()
    }

    /// The memory of all groups, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether another group fits. Sessions are cheap, so an address that has nothing here has as much room as a modest caller.
    pub(super) fn has_room(&self, group: &RequestGroup, max_bytes: usize) -> bool {
        let (caller, more) = (caller(group), bytes_of(group));
        let own = self.callers.get(&caller).map_or(0, |waiting| waiting.bytes);
        let counted = if self.addresses.contains_key(&caller.share) { more } else { 0 };
        self.is_empty() || self.bytes.saturating_add(more) <= room_for(own, counted, max_bytes)
    }

    pub(super) fn push_back(&mut self, group: RequestGroup) {
        let (caller, size, bytes) = (caller(&group), size(&group), bytes_of(&group));
        self.bytes += bytes;
        let waiting = self.callers.entry(caller).or_default();
        waiting.bytes += bytes;
        waiting.groups.push_back(group);
        if waiting.groups.len() == 1 {
            *self.addresses.entry(caller.share).or_default() += 1;
            self.schedule(caller, size);
        }
    }

    pub(super) fn push_front(&mut self, group: RequestGroup) {
        self.bytes += bytes_of(&group);
        self.first.push_front(group);
    }

    /// Puts a group back, behind the groups that were put back before.
    pub(super) fn put_back_last(&mut self, group: RequestGroup) {
        self.bytes += bytes_of(&group);
        self.first.push_back(group);
    }

    /// Takes the next group that need not wait for requests in flight.
    pub(super) fn pop_front(&mut self) -> Option<RequestGroup> {
        let group = self.first.pop_front().or_else(|| self.pop_due())?;
        self.bytes -= bytes_of(&group);
        Some(group)
    }

    fn schedule(&mut self, caller: Caller, size: u64) {
        let callers = self.addresses.get(&caller.share).copied().unwrap_or(1);
        self.arrivals += 1;
        self.due.insert((self.served + size * callers as u64, self.arrivals), caller);
    }

    /// Takes a small group that may pass the groups that were put back. It never passes one of its own caller.
    pub(super) fn pop_small(&mut self) -> Option<RequestGroup> {
        let (place, ..) = self.next_groups().find(|(_, of, group)| {
            self.passage(group) == Passage::Small
                && bytes_of(group) <= SMALL_BYTES
                && self.first.iter().all(|put_back| caller(put_back) != *of)
        })?;
        let group = self.pop_at(place, false)?;
        self.bytes -= bytes_of(&group);
        Some(group)
    }

    /// The groups that are due first, each with its place and its caller.
    fn next_groups(&self) -> impl Iterator<Item = ((u64, u64), Caller, &RequestGroup)> {
        let due = self.due.iter().take(COMPARED);
        due.filter_map(|(place, caller)| Some((*place, *caller, self.callers.get(caller)?.groups.front()?)))
    }

    fn pop_due(&mut self) -> Option<RequestGroup> {
        // A group that waits for room in flight is passed only by small ones. Otherwise it might never fit.
        let mut is_room_kept = false;
        let (place, ..) = self.next_groups().find(|(.., group)| {
            let passage = self.passage(group);
            is_room_kept |= passage == Passage::NoRoom;
            passage == Passage::Small || (passage == Passage::Fits && !is_room_kept)
        })?;
        self.pop_at(place, !is_room_kept)
    }

    fn pop_at(&mut self, place: (u64, u64), moves_clock: bool) -> Option<RequestGroup> {
        let caller = self.due.remove(&place)?;
        let waiting = self.callers.get_mut(&caller)?;
        let group = waiting.groups.pop_front()?;
        waiting.bytes -= bytes_of(&group);
        if moves_clock {
            self.served += size(&group).div_ceil(self.addresses.len() as u64);
        }
        match waiting.groups.front().map(size) {
            Some(size) => self.schedule(caller, size),
            None => self.leave(caller),
        }
        Some(group)
    }

    fn leave(&mut self, caller: Caller) {
        self.callers.remove(&caller);
        count_down(&mut self.addresses, &caller.share, 1);
    }

    /// Whether a group need not wait for requests in flight.
    pub(super) fn may_propose(&self, group: &RequestGroup) -> bool {
        matches!(self.passage(group), Passage::Small | Passage::Fits)
    }

    fn passage(&self, group: &RequestGroup) -> Passage {
        let own = self.in_flight.get(&caller(group)).copied().unwrap_or(0);
        let next = group.first().filter(|pending| is_counted(pending));
        let (Cost { written, keys, .. }, all) = (next.map_or_else(Cost::default, |next| next.load), self.all_in_flight);
        let fits = match self.class {
            Class::Serving => all.keys + 2 * keys <= SERVING_KEYS,
            Class::Entering => all.written + written <= IN_FLIGHT_BYTES && all.keys + keys <= IN_FLIGHT_KEYS,
        };
        if own + written <= SMALL_BYTES {
            Passage::Small
        } else if self.class == Class::Entering && own >= CALLER_IN_FLIGHT_BYTES {
            Passage::CallerBusy
        } else if fits || self.in_flight.values().all(|bytes| *bytes <= SMALL_BYTES) {
            Passage::Fits
        } else {
            Passage::NoRoom
        }
    }

    /// Notes that a request is in flight. A receive that has joined an enqueue does not count.
    pub(super) fn proposed(&mut self, pending: &mut PendingRequest) {
        let has_joined = self.class == Class::Entering && !pending.request.command.as_ref().is_some_and(only_produces);
        pending.in_flight_as = (is_counted(pending) && !has_joined).then_some(self.class);
        if pending.in_flight_as.is_some() {
            *self.in_flight.entry(Caller::of(pending.request.id.as_ref())).or_default() += pending.load.written;
            self.all_in_flight = self.all_in_flight.plus(pending.load);
        }
    }

    /// Notes that a request is no longer in flight. It may have been proposed before the queue was drained.
    pub(super) fn finished(&mut self, pending: &PendingRequest) {
        count_down(&mut self.in_flight, &Caller::of(pending.request.id.as_ref()), pending.load.written);
        self.all_in_flight = self.all_in_flight.minus(pending.load);
    }

    /// All groups. Those of one caller are in their order.
    pub(super) fn drain(self) -> impl Iterator<Item = RequestGroup> {
        self.first.into_iter().chain(self.callers.into_values().flat_map(|waiting| waiting.groups))
    }
}
