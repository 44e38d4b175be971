//! A request that comes again gets its first outcome, as it is now.

use super::{Model, State, Step, same, wrong};
use crate::format::{
    Applied, AuditLine, CancelOutcome, Command, EnqueueOutcome, Grant, Position, Rid, SettleOutcome, TimeOutcome,
};
use crate::rules::sessions::{Numbered, fingerprint};

/// A request as its session knows it.
pub(super) fn numbered(rid: Rid, seen_below: u64, command: &Command, index: u64) -> Numbered {
    // A node lowers the limits of an attempt whose client has little room.
    let command = if let Command::Receive { q, then, max, bytes: _, first: _, lease, auto } = command {
        fingerprint(&(q, then, max, lease, auto))
    } else {
        fingerprint(command)
    };
    Numbered { rid, seen_below, command, index }
}

/// Refusals without effect and empty receives are not stored.
pub(crate) fn has_effect(applied: &Applied) -> bool {
    match applied {
        Applied::Committed { s, c, t, e } => {
            s.iter().any(|outcome| !matches!(outcome, SettleOutcome::No(_)))
                || c.iter().any(|outcome| matches!(outcome, CancelOutcome::Cancelled { .. }))
                || t.iter().any(|outcome| matches!(outcome, TimeOutcome::Moved { .. }))
                || e.iter().any(|outcome| matches!(outcome, EnqueueOutcome::In { .. }))
        }
        Applied::Granted { g } => !g.is_empty(),
        Applied::Taken { d } => !d.is_empty(),
        Applied::Apart { kept, .. } => *kept,
        Applied::Refused(_) | Applied::Nothing => false,
        Applied::Expired { .. }
        | Applied::Ticked { .. }
        | Applied::Initialized { .. }
        | Applied::Session { .. }
        | Applied::Ended
        | Applied::Changed { .. }
        | Applied::Removed { .. }
        | Applied::Namespace
        | Applied::Published { .. }
        | Applied::Topic
        | Applied::Scheduled
        | Applied::Noted
        | Applied::Singleton
        | Applied::Fired { .. } => true,
    }
}

impl Model {
    /// A repeat gets the first outcome; of a receive, the leases that are still live.
    pub(super) fn replay(&mut self, line: &AuditLine, first: Position, applied: Applied) -> Step {
        let rule = "a repeat gets the first outcome";
        same(rule, "the first position", Some(first), line.replay)?;
        let expected = self.live_part(first.index, applied);
        if without_tokens(&expected) != without_tokens(&line.r) {
            return wrong(rule, format!("expected {expected:?}, but it is {:?}", line.r));
        }
        Ok(())
    }

    /// Of leases that were granted at the index `at`, those that are still live; of messages that were taken none; any other
    /// outcome as it is.
    pub(super) fn live_part(&mut self, at: u64, applied: Applied) -> Applied {
        if let Applied::Taken { .. } = applied {
            return Applied::Taken { d: Vec::new() };
        }
        let Applied::Granted { g } = applied else { return applied };
        Applied::Granted { g: g.into_iter().filter_map(|grant| self.still(grant, at)).collect() }
    }

    /// A lease as it is now, if it is still live. One more reply carries it then.
    fn still(&mut self, grant: Grant, at: u64) -> Option<Grant> {
        let message = self.queues.get_mut(&grant.q)?.messages.get_mut(&grant.seq)?;
        match message.state {
            State::Leased { granted, end, ref mut replies, .. } if granted == at && end > self.clock.lease => {
                *replies += 1;
                Some(Grant { end, ..grant })
            }
            State::Leased { .. } | State::Delayed { .. } | State::Ready { .. } | State::Blocked => None,
        }
    }
}

/// Tokens are told where they can still be read, so a repeat may lack them.
fn without_tokens(applied: &Applied) -> Applied {
    let Applied::Granted { g } = applied else { return applied.clone() };
    Applied::Granted { g: g.iter().map(|grant| Grant { tok: None, ..grant.clone() }).collect() }
}
