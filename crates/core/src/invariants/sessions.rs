//! A session lists all of its stored outcomes and no others, and stores no more than it may. Each share counts its
//! sessions, and orders them by their last use.

use std::collections::BTreeSet;

use super::Image;
use crate::first_release::leftovers;
use crate::limits;

pub(super) fn check(image: &Image) -> Result<(), String> {
    shares(image)?;
    for (id, session) in &image.sessions {
        let mut stored = 0;
        for row in &session.rows {
            let Some(record) = image.outcomes.get(&(*id, row.index)) else {
                return Err(format!("session {id}: the outcomes of entry {} are gone", row.index));
            };
            let seqs: Vec<u64> = record.outcomes.iter().map(|o| o.seq).collect();
            let found = (seqs.iter().min().copied(), seqs.iter().max().copied(), u64::try_from(seqs.len()).ok());
            if found != (Some(row.lowest), Some(row.highest), Some(row.count)) {
                return Err(format!("session {id}: it lists {row:?}, but the record holds {seqs:?}"));
            }
            stored += row.count;
        }
        if stored != session.stored || stored > limits::SESSION_OUTCOMES {
            return Err(format!("session {id}: {} outcomes counted, {stored} stored", session.stored));
        }
    }
    for (id, index) in image.outcomes.keys() {
        let known = image.sessions.get(id).is_some_and(|s| s.rows.iter().any(|row| row.index == *index));
        if !known {
            return Err(format!("the outcomes of session {id} in entry {index} are not listed"));
        }
    }
    Ok(())
}

fn shares(image: &Image) -> Result<(), String> {
    let mut held = vec![0; image.shares.held.len()];
    let mut idle = BTreeSet::new();
    let (mut clients, mut nodes) = (0, 0);
    for (id, session) in &image.sessions {
        let Some(share) = session.share else {
            nodes += 1;
            continue;
        };
        clients += 1;
        let at = usize::try_from(share).unwrap_or(usize::MAX);
        *held.get_mut(at).ok_or_else(|| format!("session {id} counts on share {share}, which does not exist"))? += 1;
        idle.insert((u64::from(share), session.idle_since_ms, *id));
        let behind = session.active_ms.checked_sub(session.idle_since_ms);
        if behind.is_none_or(|behind| behind >= limits::SESSION_ORDER_MS) {
            return Err(format!(
                "session {id} was last used at {}, but its idle key says {}",
                session.active_ms, session.idle_since_ms
            ));
        }
        if image.shares.idle_from.get(at).is_none_or(|from| session.idle_since_ms < *from) {
            return Err(format!("session {id} was last used before the session that share {share} gave up last"));
        }
    }
    // Those of the first release have no share, and may still be counted with the sessions of clients.
    let may_be_old = image
        .sessions
        .values()
        .filter(|session| image.is_from_first_release && leftovers::may_be_old_session(session))
        .count();
    let old = image.header.sessions.saturating_sub(clients).min(u64::try_from(may_be_old).unwrap_or(0));
    if (clients + old, nodes - old) != (image.header.sessions, image.header.node_sessions) {
        let (said, own) = (image.header.sessions, image.header.node_sessions);
        return Err(format!("{said} sessions and {own} of nodes counted, but found {clients} and {nodes}"));
    }
    if held != image.shares.held {
        return Err(format!("the shares count {:?} sessions, but found {held:?}", image.shares.held));
    }
    if idle != image.idle {
        return Err(format!("expected the idle keys {idle:?}, but found {:?}", image.idle));
    }
    Ok(())
}
