//! Which followers have confirmed this leader since a read began.
//!
//! If a late answer passed for that of a newer request, a leader that was replaced meanwhile could serve a stale read. openraft tells
//! answers apart by log ids and send times. Here each answer counts only for its own request, whatever the clock says.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::peer::members::is_quorum;

/// How many reads have begun. It orders requests and reads, which a clock cannot do within one of its ticks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Round(u64);

/// The confirmations of one Raft group's leader.
#[derive(Debug, Default)]
pub(crate) struct Confirmations {
    reads: AtomicU64,
    /// The term and round of the newest request whose sender each follower has accepted as its leader.
    newest: Mutex<BTreeMap<u64, (u64, Round)>>,
}

impl Confirmations {
    /// Begins a read, and returns the first round whose requests can confirm it.
    pub(crate) fn begin_read(&self) -> Round {
        Round(self.reads.fetch_add(1, Ordering::SeqCst) + 1)
    }

    /// The round of a request that is about to be sent.
    pub(crate) fn round(&self) -> Round {
        Round(self.reads.load(Ordering::SeqCst))
    }

    /// Records that `follower` has answered a request without naming a newer leader.
    pub(crate) fn confirm(&self, follower: u64, term: u64, round: Round) {
        let mut newest = self.newest.lock();
        let newest = newest.entry(follower).or_default();
        *newest = (term, round).max(*newest);
    }

    /// Whether a quorum has confirmed `leader` in `term`, since the read of round `read` began.
    pub(crate) fn has_quorum(&self, voters: &[BTreeSet<u64>], leader: u64, term: u64, read: Round) -> bool {
        let newest = self.newest.lock();
        is_quorum(voters, |id| id == leader || newest.get(&id).is_some_and(|(of, round)| *of == term && *round >= read))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_sent_after_a_read_began_confirms_it() {
        let (confirmations, voters) = (Confirmations::default(), [[1, 2, 3].into()]);
        let before = confirmations.round();
        let read = confirmations.begin_read();
        confirmations.confirm(2, 7, before);
        confirmations.confirm(3, 6, confirmations.round());
        confirmations.confirm(4, 7, confirmations.round());
        assert!(!confirmations.has_quorum(&voters, 1, 7, read), "a late answer, another term and a learner");
        confirmations.confirm(2, 7, confirmations.round());
        confirmations.confirm(2, 7, before);
        assert!(confirmations.has_quorum(&voters, 1, 7, read));
        assert!(!confirmations.has_quorum(&voters, 1, 7, confirmations.begin_read()));
        assert!(confirmations.has_quorum(&[[1].into()], 1, 7, confirmations.begin_read()), "a single node");
    }
}
