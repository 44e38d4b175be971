//! Sessions: they give each request its id, and tell the server which outcomes the client has seen.
//!
//! The first change opens a session. Each request takes the next number; `seen_below` is the lowest unfinished number.
//! A long poll stays unfinished for long and holds `seen_below` back. When a session's window is full, requests use
//! another session.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ticketrail_proto::v1;
use tokio::sync::Notify;

use crate::retry;

/// The most sessions of one client. With 512 numbers each, that allows some 8,000 requests in flight.
const SESSIONS: usize = 16;
/// A session is renewed after this time, also a busy one: it ends after 10 minutes in each Raft group that it does not use.
pub(crate) const RENEW_AFTER: Duration = Duration::from_secs(3 * 60);
/// The window if the server names none.
const WINDOW_DEFAULT: u64 = 512;

/// The unfinished request numbers of a session.
#[derive(Debug)]
pub(crate) struct Numbers {
    next: u64,
    unfinished: BTreeSet<u64>,
}

impl Numbers {
    pub(crate) fn new() -> Self {
        Self { next: 1, unfinished: BTreeSet::new() }
    }

    /// All numbers below this one are finished.
    pub(crate) fn seen_below(&self) -> u64 {
        self.unfinished.first().copied().unwrap_or(self.next)
    }

    /// Takes the next number, unless it is `window` or more above `seen_below`.
    pub(crate) fn take(&mut self, window: u64) -> Option<u64> {
        if self.next - self.seen_below() >= window {
            return None;
        }
        let seq = self.next;
        self.next += 1;
        self.unfinished.insert(seq);
        Some(seq)
    }

    /// Finishes `seq`: its outcome has been seen, or the caller has given up.
    pub(crate) fn finish(&mut self, seq: u64) {
        self.unfinished.remove(&seq);
    }
}

#[derive(Debug)]
pub(crate) struct Session {
    id: u64,
    window: u64,
    over: AtomicBool,
    state: Mutex<State>,
    /// Wakes callers that wait for a free number in any session.
    freed: Arc<Notify>,
}

#[derive(Debug)]
struct State {
    numbers: Numbers,
    renewed_at: Instant,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Session {
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Ends the session, because the server does not know it any more. No request takes a number from it.
    pub(crate) fn end(&self) {
        self.over.store(true, Ordering::Relaxed);
    }

    fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    /// Notes that the server has renewed the session now.
    pub(crate) fn renewed(&self) {
        lock(&self.state).renewed_at = retry::now();
    }

    fn unrenewed_for(&self) -> Duration {
        retry::now().saturating_duration_since(lock(&self.state).renewed_at)
    }

    fn take(self: &Arc<Self>) -> Option<Ticket> {
        let mut state = lock(&self.state);
        let seq = state.numbers.take(self.window)?;
        drop(state);
        Some(Ticket { session: Arc::clone(self), seq })
    }
}

/// A request's number. Dropping it finishes the request: its outcome has been seen, or the caller has given up.
#[derive(Debug)]
pub(crate) struct Ticket {
    session: Arc<Session>,
    seq: u64,
}

impl Ticket {
    /// The request id for an attempt made now.
    pub(crate) fn id(&self, repeat: bool) -> v1::RequestId {
        let state = lock(&self.session.state);
        let seen_below = state.numbers.seen_below();
        v1::RequestId { session_id: self.session.id, seq: self.seq, seen_below, repeat, ..Default::default() }
    }

    pub(crate) fn session(&self) -> &Session {
        &self.session
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        lock(&self.session.state).numbers.finish(self.seq);
        self.session.freed.notify_one();
    }
}

/// The sessions of one client.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    open: Mutex<Vec<Arc<Session>>>,
    freed: Arc<Notify>,
    /// Locked while a session is being opened, so that a hundred first calls at the same time open one session and not
    /// a hundred.
    pub(crate) opening: tokio::sync::Mutex<()>,
}

/// The answer to a caller that wants a number.
pub(crate) enum Taken {
    /// A number.
    Ticket(Ticket),
    /// No session has a free number: open another one.
    Open,
    /// No session has a free number, and no more may be opened: wait.
    Wait,
}

impl Sessions {
    pub(crate) fn take(&self) -> Taken {
        let mut open = lock(&self.open);
        open.retain(|session| !session.is_over());
        if let Some(ticket) = open.iter().find_map(Session::take) {
            return Taken::Ticket(ticket);
        }
        if open.len() < SESSIONS { Taken::Open } else { Taken::Wait }
    }

    /// Waits until a number may be free.
    pub(crate) async fn freed(&self) {
        self.freed.notified().await;
    }

    /// Adds a session that the server has opened.
    pub(crate) fn add(&self, opened: &v1::OpenSessionResponse) {
        let window = if opened.window == 0 { WINDOW_DEFAULT } else { u64::from(opened.window) };
        let session = Session {
            id: opened.session_id,
            // One number stays free for the request that finally raises `seen_below`.
            window: window.saturating_sub(1).max(1),
            over: AtomicBool::new(false),
            state: Mutex::new(State { numbers: Numbers::new(), renewed_at: retry::now() }),
            freed: Arc::clone(&self.freed),
        };
        lock(&self.open).push(Arc::new(session));
    }

    /// Takes out the sessions without unfinished requests, to close them.
    pub(crate) fn take_unused(&self) -> Vec<Arc<Session>> {
        let is_unused = |session: &mut Arc<Session>| lock(&session.state).numbers.unfinished.is_empty();
        lock(&self.open).extract_if(.., is_unused).filter(|session| !session.is_over()).collect()
    }

    /// The sessions to renew now.
    pub(crate) fn due(&self) -> Vec<Arc<Session>> {
        let open = lock(&self.open);
        open.iter().filter(|session| !session.is_over() && session.unrenewed_for() >= RENEW_AFTER).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acked_below_is_the_lowest_unfinished() {
        let mut numbers = Numbers::new();
        assert_eq!(numbers.seen_below(), 1);
        assert_eq!((numbers.take(10), numbers.take(10), numbers.take(10)), (Some(1), Some(2), Some(3)));
        assert_eq!(numbers.seen_below(), 1);
        numbers.finish(2);
        assert_eq!(numbers.seen_below(), 1, "1 is unfinished still");
        numbers.finish(1);
        assert_eq!(numbers.seen_below(), 3);
        numbers.finish(3);
        assert_eq!(numbers.seen_below(), 4, "all are finished");
    }

    #[test]
    fn an_old_request_holds_the_window() {
        let mut numbers = Numbers::new();
        for seq in 1..=4 {
            assert_eq!(numbers.take(4), Some(seq));
        }
        for seq in 2..=4 {
            numbers.finish(seq);
        }
        assert_eq!(numbers.take(4), None, "1 is unfinished, four numbers are out");
        numbers.finish(1);
        assert_eq!(numbers.take(4), Some(5));
    }

    fn opened(session: u64) -> v1::OpenSessionResponse {
        v1::OpenSessionResponse { session_id: session, window: 3, ..Default::default() }
    }

    fn ticket(sessions: &Sessions) -> Ticket {
        match sessions.take() {
            Taken::Ticket(ticket) => ticket,
            Taken::Open => panic!("expected a number, but none is free"),
            Taken::Wait => panic!("expected a number, but all sessions are in use"),
        }
    }

    #[test]
    fn a_session_past_its_window_makes_room_for_another() {
        let sessions = Sessions::default();
        assert!(matches!(sessions.take(), Taken::Open));
        sessions.add(&opened(7));
        let old = ticket(&sessions);
        let second = ticket(&sessions);
        let repeated = v1::RequestId { session_id: 7, seq: 2, seen_below: 1, repeat: true, ..Default::default() };
        assert_eq!(second.id(true), repeated);
        drop(second);
        assert!(matches!(sessions.take(), Taken::Open), "the old request holds session 7");
        sessions.add(&opened(8));
        assert_eq!(ticket(&sessions).id(false).session_id, 8);
        drop(old);
        let third = ticket(&sessions);
        assert_eq!(third.id(false), v1::RequestId { session_id: 7, seq: 3, seen_below: 3, ..Default::default() });
    }

    #[test]
    fn a_session_is_closed_when_no_request_of_it_is_unfinished() {
        let sessions = Sessions::default();
        for id in [7, 8, 9] {
            sessions.add(&opened(id));
        }
        let held = ticket(&sessions);
        lock(&sessions.open).last().expect("three are open").end();
        let ids = |taken: Vec<Arc<Session>>| taken.iter().map(|session| session.id()).collect::<Vec<_>>();
        assert_eq!(ids(sessions.take_unused()), [8], "7 is in use, and 9 is over");
        drop(held);
        assert_eq!(ids(sessions.take_unused()), [7]);
        assert!(matches!(sessions.take(), Taken::Open));
    }

    #[test]
    fn an_ended_session_gives_no_numbers() {
        let sessions = Sessions::default();
        sessions.add(&opened(7));
        let held = ticket(&sessions);
        held.session().end();
        assert!(matches!(sessions.take(), Taken::Open));
        assert_eq!(held.id(true).seq, 1, "a request in flight keeps its id");
    }

    #[test]
    fn a_session_is_renewed_whether_it_is_used_or_not() {
        let sessions = Sessions::default();
        sessions.add(&opened(7));
        sessions.add(&opened(8));
        assert!(sessions.due().is_empty(), "both are new");
        let long_ago = retry::now().checked_sub(RENEW_AFTER).expect("the machine runs for longer");
        for session in lock(&sessions.open).iter() {
            lock(&session.state).renewed_at = long_ago;
        }
        let used = ticket(&sessions);
        assert_eq!(used.id(false).session_id, 7);
        let due = sessions.due();
        assert_eq!(due.iter().map(|session| session.id()).collect::<Vec<_>>(), [7, 8]);
        due.iter().for_each(|session| session.renewed());
        assert!(sessions.due().is_empty());
    }

    #[test]
    fn sessions_are_bounded() {
        let sessions = Sessions::default();
        let mut held = Vec::new();
        for id in 0..SESSIONS as u64 {
            assert!(matches!(sessions.take(), Taken::Open));
            sessions.add(&opened(id));
            held.push(ticket(&sessions));
            held.push(ticket(&sessions));
        }
        assert!(matches!(sessions.take(), Taken::Wait));
        held.clear();
        assert!(matches!(sessions.take(), Taken::Ticket(_)));
    }
}
