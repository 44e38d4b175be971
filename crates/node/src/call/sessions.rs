//! The node's own sessions, for calls without a request id. With an id from such a session, a call that is proposed again
//! after a change of leader still takes effect only once.
//!
//! A call reserves a slot before it waits for anything, but gets its request number only when it is proposed. So a receive
//! that waits for messages holds no number. Otherwise it would hold back the number below which all outcomes are known.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use ticketrail_core::{Rejection, RequestId};
use tokio::sync::{Notify, oneshot, watch};

use crate::call::caller::Source;
use crate::system::clock::Instant;

/// Numbers of one session that may be reserved or without a known outcome. This is half of what a session stores: outcomes
/// that share an entry with an unseen one are kept, too, and must fit.
const WINDOW: u64 = 512;
/// Sessions of one node. They allow 512,000 calls at a time.
const SESSIONS: usize = 1_000;
/// How often an idle session is renewed, well before it expires.
pub(crate) const RENEW_EVERY: Duration = Duration::from_secs(180);

/// The sessions of one node for one kind of call.
#[derive(Debug)]
pub(crate) struct Sessions {
    pool: Mutex<Pool>,
    /// How many sessions are kept open even if no call needs one.
    ready: usize,
    /// Notified when a call needs another session.
    wanted: Notify,
    /// Counts the sessions that were opened.
    opened: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct Pool {
    sessions: Vec<Session>,
    /// Where the search for a free slot starts.
    next: usize,
    /// Calls that wait for a slot. Some may have given up.
    waiting: VecDeque<oneshot::Sender<Slot>>,
}

#[derive(Debug)]
struct Session {
    id: u64,
    /// The next number to assign.
    next: u64,
    /// The outcomes of all numbers below this are known.
    floor: u64,
    /// Numbers from `floor` on whose outcomes are known.
    seen: BTreeSet<u64>,
    reserved: u64,
    used_at: Instant,
}

impl Session {
    fn has_room(&self) -> bool {
        self.next - self.floor + self.reserved < WINDOW
    }

    fn is_idle(&self) -> bool {
        self.next == self.floor && self.reserved == 0
    }
}

/// A call's slot in a session. Clones are held by every task that may still repeat the call or waits for its outcome. When
/// the last clone is dropped, the outcome counts as known.
#[derive(Debug, Clone)]
pub(crate) struct Slot(Arc<Claim>, Source);

#[derive(Debug)]
struct Claim {
    sessions: Arc<Sessions>,
    session: u64,
    seq: OnceLock<u64>,
}

impl Sessions {
    /// Keeps `ready` sessions open even if no call needs one. More are opened when a call waits.
    pub(crate) fn new(ready: usize) -> Self {
        Self { pool: Mutex::default(), ready, wanted: Notify::new(), opened: watch::Sender::new(0) }
    }

    /// Reserves a slot. Waits until there is one.
    pub(crate) async fn reserve(self: &Arc<Self>) -> Slot {
        loop {
            if let Some(slot) = self.try_reserve() {
                return slot;
            }
            let (sender, slot) = oneshot::channel();
            self.pool.lock().waiting.push_back(sender);
            self.hand_out();
            if let Ok(slot) = slot.await {
                return slot;
            }
        }
    }

    fn try_reserve(self: &Arc<Self>) -> Option<Slot> {
        let session = self.pool.lock().reserve()?;
        Some(self.slot(session))
    }

    fn slot(self: &Arc<Self>, session: u64) -> Slot {
        Slot(Arc::new(Claim { sessions: self.clone(), session, seq: OnceLock::new() }), Source::default())
    }

    /// Gives free slots to the calls that wait. If the calls took their slots one after the other, a call of a busy
    /// connection would hold up the calls behind it.
    fn hand_out(self: &Arc<Self>) {
        loop {
            let mut pool = self.pool.lock();
            if !pool.has_waiting() {
                return;
            }
            let Some(session) = pool.reserve() else { return self.wanted.notify_one() };
            let call = pool.waiting.pop_front();
            drop(pool);
            // If the call has just given up, its slot is dropped and goes to the next one.
            drop(call.map(|call| call.send(self.slot(session))));
        }
    }

    /// Whether there is any session. Without one, calls without a request id must wait.
    pub(crate) fn has_any(&self) -> bool {
        !self.pool.lock().sessions.is_empty()
    }

    /// Notifies each time a session is opened.
    pub(crate) fn opened(&self) -> watch::Receiver<u64> {
        self.opened.subscribe()
    }

    /// Waits until a call finds no room in any session.
    pub(crate) async fn wanted(&self) {
        self.wanted.notified().await;
    }

    /// Whether to open another session: no session has a free slot, one may be needed, and the limit is not reached.
    pub(crate) fn is_short(&self) -> bool {
        let mut pool = self.pool.lock();
        let needed = self.ready > 0 || pool.has_waiting();
        needed && pool.sessions.len() < SESSIONS && !pool.sessions.iter().any(Session::has_room)
    }

    /// Adds a session that was opened.
    pub(crate) fn add(self: &Arc<Self>, id: u64, now: Instant) {
        let session = Session { id, next: 1, floor: 1, seen: BTreeSet::new(), reserved: 0, used_at: now };
        self.pool.lock().sessions.push(session);
        self.opened.send_modify(|count| *count += 1);
        self.hand_out();
    }

    /// Removes a session that has ended. Calls that still hold a slot in it must get another one.
    pub(crate) fn remove(&self, id: u64) {
        let mut pool = self.pool.lock();
        pool.sessions.retain(|session| session.id != id);
        let needed = pool.sessions.is_empty() && self.ready > 0;
        drop(pool);
        if needed {
            self.wanted.notify_one();
        }
    }

    /// The sessions to renew, because they were not used for a while. Idle ones that are not needed are dropped instead and
    /// left to expire, except for those that are kept open.
    pub(crate) fn stale(&self, now: Instant) -> Vec<u64> {
        let mut pool = self.pool.lock();
        let old = |session: &Session| now.saturating_duration_since(session.used_at) >= RENEW_EVERY;
        let mut kept = 0;
        pool.sessions.retain(|session| {
            let keep = kept < self.ready || !(old(session) && session.is_idle());
            kept += usize::from(keep);
            keep
        });
        pool.sessions.iter().filter(|session| old(session)).map(|session| session.id).collect()
    }

    /// Records that a session was renewed.
    pub(crate) fn renewed(&self, id: u64, now: Instant) {
        if let Some(session) = self.pool.lock().find(id) {
            session.used_at = now;
        }
    }
}

impl Pool {
    fn find(&mut self, id: u64) -> Option<&mut Session> {
        self.sessions.iter_mut().find(|session| session.id == id)
    }

    /// Reserves a slot. Returns its session.
    fn reserve(&mut self) -> Option<u64> {
        let count = self.sessions.len();
        self.next = (0..count).map(|step| (self.next + step) % count).find(|at| self.sessions[*at].has_room())?;
        let session = &mut self.sessions[self.next];
        session.reserved += 1;
        Some(session.id)
    }

    fn has_waiting(&mut self) -> bool {
        while self.waiting.pop_front_if(|call| call.is_closed()).is_some() {}
        !self.waiting.is_empty()
    }
}

/// Whether a rejection says that one of this node's own sessions has ended, or that another client has used it. This node
/// itself never gives one number to two requests, and never reports an outcome as known that is not. Another session then
/// takes its place.
pub(crate) fn is_spoiled(rejection: &Rejection) -> bool {
    matches!(
        rejection,
        Rejection::SessionExpired(_)
            | Rejection::SessionWindow(_)
            | Rejection::RequestIdOld(_)
            | Rejection::RequestIdReused(_)
    )
}

impl Slot {
    /// Many clients are in one session. The request id names the `source`, so that the leader can tell them apart.
    pub(crate) fn used_by(self, source: Source) -> Self {
        Self(self.0, source)
    }

    /// Gives the call its request number, just before it is proposed. The call keeps the number in all attempts.
    pub(crate) fn assign(&self, now: Instant) -> RequestId {
        let Claim { sessions, session: id, seq } = &*self.0;
        let mut pool = sessions.pool.lock();
        let Some(session) = pool.find(*id) else {
            // The session has ended. `apply` will say so, and the call gets another slot. Until then the id must match no
            // other call, and must not look like a call without a session. No session ever has the highest id.
            let (session, seq) = seq.get().map_or((u64::MAX, 1), |seq| (*id, *seq));
            return RequestId { session, seq, seen_below: 1, ..RequestId::default() };
        };
        let seq = *seq.get_or_init(|| {
            let next = session.next;
            session.next += 1;
            session.reserved = session.reserved.saturating_sub(1);
            next
        });
        session.used_at = now;
        // No fingerprint is needed, because the node never gives one number to two commands.
        let Source { share, port } = self.1;
        RequestId { session: *id, seq, seen_below: session.floor, share, port, ..RequestId::default() }
    }

    /// Whether the slot belongs to one of `sessions`.
    pub(crate) fn is_of(&self, sessions: &Arc<Sessions>) -> bool {
        Arc::ptr_eq(&self.0.sessions, sessions)
    }

    /// Removes the session, because `apply` says that it has ended or was used by another client. No other call gets a slot
    /// in it.
    pub(crate) fn spoiled(&self) {
        self.0.sessions.remove(self.0.session);
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut pool = self.sessions.pool.lock();
        let Some(session) = pool.find(self.session) else { return };
        let was_full = !session.has_room();
        match self.seq.get() {
            None => session.reserved = session.reserved.saturating_sub(1),
            Some(seq) => {
                session.seen.insert(*seq);
                while session.seen.remove(&session.floor) {
                    session.floor += 1;
                }
            }
        }
        let has_room = session.has_room();
        drop(pool);
        if was_full && has_room {
            self.sessions.hand_out();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pool() -> Arc<Sessions> {
        let sessions = Arc::new(Sessions::new(1));
        sessions.add(7, Instant::now());
        sessions
    }

    #[test]
    fn what_is_seen_moves_on_without_gaps() {
        let sessions = pool();
        let now = Instant::now();
        let mut slots: Vec<Slot> = (0..4).filter_map(|_| sessions.try_reserve()).collect();
        let seqs: Vec<u64> = slots.iter().map(|slot| slot.assign(now).seq).collect();
        assert_eq!(seqs, [1, 2, 3, 4]);
        drop(slots.remove(1));
        let seen_below = || {
            let probe = sessions.try_reserve().expect("room");
            probe.assign(now).seen_below
        };
        assert_eq!(seen_below(), 1);
        drop(slots.remove(0));
        assert_eq!(seen_below(), 3);
        drop(slots);
        assert_eq!(seen_below(), 7);
    }

    #[test]
    fn a_session_is_full_at_its_window() {
        let sessions = pool();
        let mut slots: Vec<Slot> = (0..WINDOW).filter_map(|_| sessions.try_reserve()).collect();
        assert_eq!(slots.len() as u64, WINDOW);
        assert!(sessions.try_reserve().is_none());
        assert!(sessions.is_short());
        // One unknown outcome holds the window back, no matter how many later ones are known.
        for slot in &slots {
            slot.assign(Instant::now());
        }
        let first = slots.remove(0);
        drop(slots);
        assert!(sessions.try_reserve().is_none());
        drop(first);
        assert!(sessions.try_reserve().is_some());
    }

    #[tokio::test]
    async fn a_call_waits_for_a_session() {
        let sessions = Arc::new(Sessions::new(1));
        let waiting = sessions.clone();
        let call = tokio::spawn(async move { waiting.reserve().await.0.session });
        sessions.wanted().await;
        sessions.add(9, Instant::now());
        assert_eq!(call.await.ok(), Some(9));
    }

    #[test]
    fn unneeded_sessions_are_let_go_but_for_one() {
        let sessions = pool();
        let start = Instant::now();
        sessions.add(8, start);
        sessions.add(9, start);
        let held = sessions.try_reserve();
        assert_eq!(held.as_ref().map(|slot| slot.0.session), Some(7));
        assert!(sessions.stale(start).is_empty());
        assert_eq!(sessions.stale(start + RENEW_EVERY * 2), [7]);
        sessions.renewed(7, start + RENEW_EVERY * 2);
        assert!(sessions.stale(start + RENEW_EVERY * 2).is_empty());
    }

    #[test]
    fn a_call_keeps_its_number_and_holds_it_until_the_last_who_may_repeat_it_has_gone() {
        let sessions = pool();
        let now = Instant::now();
        let slot = sessions.try_reserve().expect("room");
        let repeats = slot.clone();
        assert_eq!(slot.assign(now), repeats.assign(now));
        drop(slot);
        let probe = || sessions.try_reserve().expect("room").assign(now).seen_below;
        assert_eq!(probe(), 1);
        drop(repeats);
        assert_eq!(probe(), 3);
    }

    #[tokio::test]
    async fn without_one_held_ready_a_session_is_opened_for_who_waits_and_let_go_when_idle() {
        let sessions = Arc::new(Sessions::new(0));
        assert!(!sessions.is_short());
        let waiting = sessions.clone();
        let call = tokio::spawn(async move { waiting.reserve().await.0.session });
        sessions.wanted().await;
        assert!(sessions.is_short());
        let now = Instant::now();
        sessions.add(9, now);
        assert_eq!(call.await.ok(), Some(9));
        assert!(!sessions.is_short());
        assert!(sessions.stale(now + RENEW_EVERY * 2).is_empty());
        assert!(sessions.try_reserve().is_none());
    }

    #[test]
    fn a_slot_of_a_session_that_has_ended_passes_for_no_other_call() {
        let sessions = pool();
        let now = Instant::now();
        let (numbered, unnumbered) = (sessions.try_reserve().expect("room"), sessions.try_reserve().expect("room"));
        let id = numbered.assign(now);
        sessions.remove(7);
        assert_eq!((numbered.assign(now).session, numbered.assign(now).seq), (7, id.seq));
        assert_eq!(unnumbered.assign(now).session, u64::MAX);
    }

    #[tokio::test]
    async fn a_free_slot_wakes_one_of_the_calls_that_wait() {
        use std::sync::atomic::{AtomicUsize, Ordering};
        use std::task::{Context, Wake, Waker};

        struct Wakes(AtomicUsize);
        impl Wake for Wakes {
            fn wake(self: Arc<Self>) {
                self.0.fetch_add(1, Ordering::Relaxed);
            }
        }
        let (sessions, wakes) = (pool(), Arc::new(Wakes(0.into())));
        let mut slots: Vec<Slot> = std::iter::from_fn(|| sessions.try_reserve()).collect();
        let (waker, mut calls) = (Waker::from(wakes.clone()), [(); 10].map(|()| Box::pin(sessions.reserve())));
        let mut context = Context::from_waker(&waker);
        assert!(calls.iter_mut().all(|call| call.as_mut().poll(&mut context).is_pending()));
        slots.pop();
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
        slots.pop();
        assert!(calls[1].as_mut().poll(&mut context).is_ready(), "it need not wait until the first call has run");
        assert!(calls[0].as_mut().poll(&mut context).is_ready());
    }
}
