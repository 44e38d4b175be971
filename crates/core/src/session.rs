//! Sessions: they give the requests of a client their ids (docs/semantics.md "Request ids").

pub(crate) mod outcomes;
pub(crate) mod request_token;

use std::hash::Hasher;

use siphasher::sip::SipHasher13;

use crate::empty::Empty;
use crate::entry::RequestId;
use crate::fault::{Error, Fault};
use crate::first_release::leftovers;
use crate::first_release::rules::{self as first_release, Rules};
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::rejection::{LimitReached, Rejection, invalid};
use crate::reply::Answered;
use crate::state::Txn;

/// Opens a session, or renews one.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct OpenSession {
    /// The session to renew; 0 opens a new one.
    #[prost(uint64, tag = "1")]
    pub renew: u64,
    /// The id of the new session. The node draws it at random, because any client that knows it can use the session.
    /// Neither 0 nor the largest number.
    #[prost(fixed64, tag = "2")]
    pub session: u64,
    /// The share of all sessions that the new one counts on: [`share_of`] the caller's address.
    /// Absent: the session is a node's own, which counts on no share.
    #[prost(uint32, optional, tag = "3")]
    pub share: Option<u32>,
}

/// Ends a session and forgets its outcomes. It is no error if there is no such session.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct CloseSession {
    /// The session.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
}

/// A session was opened or renewed.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SessionOpened {
    /// Its id.
    #[prost(uint64, tag = "1")]
    pub session: u64,
}

/// A session. An entry that touches it writes it once.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct SessionRecord {
    /// When it was last used, on the lease clock.
    #[prost(uint64, tag = "1")]
    pub active_ms: u64,
    /// Outcomes below this number are forgotten.
    #[prost(uint64, tag = "2")]
    pub seen_below: u64,
    /// Outcomes stored.
    #[prost(uint64, tag = "3")]
    pub stored: u64,
    /// The records that hold the outcomes, oldest first.
    #[prost(message, repeated, tag = "4")]
    pub rows: Vec<OutcomesRow>,
    /// The share that it counts on; absent: it is a node's own.
    #[prost(uint32, optional, tag = "5")]
    pub share: Option<u32>,
    /// Its last use as its idle key says: at most [`crate::limits::SESSION_ORDER_MS`] before `active_ms`.
    #[prost(uint64, tag = "6")]
    pub idle_since_ms: u64,
}

/// The shares of the clients' sessions. The index is the share.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct SharesRecord {
    /// How many sessions each holds.
    #[prost(uint64, repeated, tag = "1")]
    pub held: Vec<u64>,
    /// The last use of the session that each gave up last. All its other sessions were used later.
    #[prost(uint64, repeated, tag = "2")]
    pub idle_from: Vec<u64>,
}

/// Says which outcomes an [`OutcomesRecord`](crate::session::outcomes::OutcomesRecord) holds.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct OutcomesRow {
    /// The entry's index.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The lowest request number.
    #[prost(uint64, tag = "2")]
    pub lowest: u64,
    /// The highest request number.
    #[prost(uint64, tag = "3")]
    pub highest: u64,
    /// How many there are.
    #[prost(uint64, tag = "4")]
    pub count: u64,
}

pub(crate) fn session_key(session: u64) -> Key {
    Builder::new(Tag::Session).number(session).0
}

/// The key of a session's timer, on the lease clock.
pub(crate) fn session_timer_key(due: u64, session: u64) -> Key {
    Builder::new(Tag::SessionTimer).number(due).number(session).0
}

/// All session timers up to and with `due`, on the lease clock.
pub(crate) fn session_timers_until(due: u64) -> (Key, Key) {
    (Builder::new(Tag::SessionTimer).0, Builder::new(Tag::SessionTimer).number(due.saturating_add(1)).0)
}

pub(crate) fn shares_key() -> Key {
    Builder::new(Tag::SessionShares).0
}

/// The key that orders the sessions of a share by their last use, on the lease clock.
pub(crate) fn idle_key(share: u32, since: u64, session: u64) -> Key {
    Builder::new(Tag::IdleSession).number(share.into()).number(since).number(session).0
}

/// The idle keys of a share's sessions that were last used at `since` or later.
pub(crate) fn idle_since(share: u32, since: u64) -> (Key, Key) {
    let next = u64::from(share).saturating_add(1);
    (Builder::new(Tag::IdleSession).number(share.into()).number(since).0, Builder::new(Tag::IdleSession).number(next).0)
}

/// The share of a client, by the bytes of its address.
pub fn share_of(address: &[u8]) -> u32 {
    let mut hasher = SipHasher13::new();
    hasher.write(address);
    let share = hasher.finish().checked_rem(limits::SESSION_SHARES.into());
    share.and_then(|share| u32::try_from(share).ok()).unwrap_or_default()
}

/// Opens a session, or renews one.
pub(crate) fn open(txn: &mut Txn<'_>, open: OpenSession) -> Result<Answered, Error> {
    if open.renew != 0 {
        if !is_live(txn, open.renew)? {
            return Err(Rejection::SessionExpired(Empty {}).into());
        }
        // The first release let a renewal stand that was refused for a full entry.
        if txn.rules == Rules::Current {
            txn.save_session(open.renew)?;
        }
        touch(txn, &RequestId { session: open.renew, ..RequestId::default() })?;
        return Ok(Answered::SessionOpened(SessionOpened { session: open.renew }));
    }
    let OpenSession { renew: _, session, share } = open;
    if session == 0 || session == u64::MAX {
        return Err(invalid("session", "expected a random number, but got the first or the last of all").into());
    }
    if share.is_some_and(|share| share >= limits::SESSION_SHARES) {
        return Err(invalid("share", format!("expected a share below {}", limits::SESSION_SHARES)).into());
    }
    if is_live(txn, session)? {
        return Err(Rejection::SessionExists(Empty {}).into());
    }
    // An expired session with this id may still wait for its timer.
    end(txn, session)?;
    let now = txn.header.lease_ms;
    match share {
        Some(share) => {
            if !make_room(txn, share)? {
                return Err(Rejection::SessionsFull(LimitReached { limit: limits::SESSIONS }).into());
            }
            txn.header.sessions = txn.header.sessions.saturating_add(1);
            let mut shares = shares(txn)?;
            if let Some(held) = shares.held.get_mut(at(share)) {
                *held = held.saturating_add(1);
            }
            txn.put(keys::shares(), &shares);
            txn.overlay.put(keys::idle(share, now, session), Vec::new());
        }
        None if txn.header.node_sessions >= limits::NODE_SESSIONS => {
            return Err(Rejection::SessionsFull(LimitReached { limit: limits::NODE_SESSIONS }).into());
        }
        None => txn.header.node_sessions = txn.header.node_sessions.saturating_add(1),
    }
    let record = SessionRecord { active_ms: now, seen_below: 1, share, idle_since_ms: now, ..SessionRecord::default() };
    txn.set_session(session, Some(record));
    txn.overlay.put(keys::session_timer(now.saturating_add(limits::SESSION_IDLE_MS), session), Vec::new());
    Ok(Answered::SessionOpened(SessionOpened { session }))
}

/// Ends a session, if there is one.
pub(crate) fn close(txn: &mut Txn<'_>, close: CloseSession) -> Result<Answered, Error> {
    end(txn, close.session)?;
    Ok(Answered::SessionClosed(Empty {}))
}

/// The index of a share.
fn at(share: u32) -> usize {
    usize::try_from(share).unwrap_or(usize::MAX)
}

fn shares(txn: &Txn<'_>) -> Result<SharesRecord, Fault> {
    let mut shares: SharesRecord = txn.record("the shares of sessions", &keys::shares())?.unwrap_or_default();
    shares.held.resize(at(limits::SESSION_SHARES), 0);
    shares.idle_from.resize(at(limits::SESSION_SHARES), 0);
    Ok(shares)
}

/// Makes room for another session of a share. A share may hold as many sessions as are free, so there is always room
/// for the other shares. Past that, it gives up its own session that has been idle longest. Returns false if that one
/// is in use.
///
/// Switches whose ports share one memory use the same rule: Choudhury and Hahne, "Dynamic queue length thresholds"
/// (1998).
fn make_room(txn: &mut Txn<'_>, share: u32) -> Result<bool, Fault> {
    let mut shares = shares(txn)?;
    let held = shares.held.get(at(share)).copied().unwrap_or_default();
    if held < limits::SESSIONS.saturating_sub(txn.header.sessions) {
        return Ok(true);
    }
    let idle_from = shares.idle_from.get(at(share)).copied().unwrap_or_default();
    let (first, end_of_share) = keys::idle_since(share, idle_from);
    let Some((key, _)) = txn.overlay.scan(&first, &end_of_share, 1)?.into_iter().next() else { return Ok(false) };
    let (since, idlest) = keys::last_two_numbers(&key)?;
    let now = txn.header.lease_ms;
    if txn.session(idlest)?.is_some_and(|s| now.saturating_sub(s.record.active_ms) < limits::SESSION_BUSY_MS) {
        return Ok(false);
    }
    if let Some(idle_from) = shares.idle_from.get_mut(at(share)) {
        *idle_from = since;
    }
    txn.put(keys::shares(), &shares);
    end(txn, idlest)?;
    Ok(true)
}

/// Ends a session and forgets its outcomes, if there is one. Its timer fires later and finds nothing to do.
fn end(txn: &mut Txn<'_>, id: u64) -> Result<(), Fault> {
    let Some(SessionRecord { rows, share, idle_since_ms, .. }) = txn.session(id)?.map(|s| s.record.clone()) else {
        return Ok(());
    };
    for row in rows {
        txn.overlay.delete(keys::outcomes(id, row.index));
    }
    txn.set_session(id, None);
    let Some(share) = share else {
        let in_shares = shares(txn)?.held.into_iter().fold(0, u64::saturating_add);
        leftovers::recount_sessions(&mut txn.header, in_shares);
        txn.header.node_sessions = txn.header.node_sessions.saturating_sub(1);
        return Ok(());
    };
    txn.header.sessions = txn.header.sessions.saturating_sub(1);
    txn.overlay.delete(keys::idle(share, idle_since_ms, id));
    let mut shares = shares(txn)?;
    if let Some(held) = shares.held.get_mut(at(share)) {
        *held = held.saturating_sub(1);
    }
    txn.put(keys::shares(), &shares);
    Ok(())
}

/// Whether there is a session that has not been idle for too long.
pub(super) fn is_live(txn: &mut Txn<'_>, id: u64) -> Result<bool, Fault> {
    let now = txn.header.lease_ms;
    Ok(txn.session(id)?.is_some_and(|s| now.saturating_sub(s.record.active_ms) < limits::SESSION_IDLE_MS))
}

/// Notes that a session is in use, and deletes the records whose outcomes the client has all seen.
pub(super) fn touch(txn: &mut Txn<'_>, id: &RequestId) -> Result<(), Fault> {
    let now = txn.header.lease_ms;
    let session = txn.session_mut(id.session)?;
    session.record.active_ms = now;
    session.record.seen_below = session.record.seen_below.max(id.seen_below);
    let below = session.record.seen_below;
    let place = session.record.share.map(|share| (share, session.record.idle_since_ms));
    let moved = place.filter(|(_, since)| now.saturating_sub(*since) >= limits::SESSION_ORDER_MS);
    if moved.is_some() {
        session.record.idle_since_ms = now;
    }
    let gone: Vec<OutcomesRow> = session.record.rows.extract_if(.., |row| row.highest < below).collect();
    let forgotten = gone.iter().map(|row| row.count).fold(0, u64::saturating_add);
    session.record.stored = session.record.stored.saturating_sub(forgotten);
    for row in gone {
        txn.overlay.delete(keys::outcomes(id.session, row.index));
    }
    if let Some((share, since)) = moved {
        txn.overlay.delete(keys::idle(share, since, id.session));
        txn.overlay.put(keys::idle(share, now, id.session), Vec::new());
    }
    Ok(())
}

/// Moves the last use of a session along with a lease clock that skips `step_ms`. Its timer fires early, and is set again.
pub(crate) fn shift(txn: &mut Txn<'_>, id: u64, step_ms: u64) -> Result<(), Fault> {
    if txn.session(id)?.is_none() {
        return Ok(());
    }
    txn.save_session(id)?;
    let record = &mut txn.session_mut(id)?.record;
    let (share, before) = (record.share, record.idle_since_ms);
    let after = before.saturating_add(step_ms);
    (record.active_ms, record.idle_since_ms) = (record.active_ms.saturating_add(step_ms), after);
    if let Some(share) = share {
        txn.overlay.delete(keys::idle(share, before, id));
        txn.overlay.put(keys::idle(share, after, id), Vec::new());
    }
    Ok(())
}

/// Ends a session that was idle for too long, or sets its timer again.
pub(crate) fn fire_timer(txn: &mut Txn<'_>, id: u64) -> Result<(), Fault> {
    let now = txn.header.lease_ms;
    let Some(session) = txn.session(id)? else { return Ok(()) };
    let ends = session.record.active_ms.saturating_add(limits::SESSION_IDLE_MS);
    if ends <= now {
        return match txn.rules {
            Rules::FirstRelease => first_release::end_session(txn, id),
            Rules::Current => end(txn, id),
        };
    }
    txn.overlay.put(keys::session_timer(ends, id), Vec::new());
    Ok(())
}
