//! Refuses messages of peers that cannot be true.
//!
//! Peers know the cluster's secret, but one of them may be faulty or run another version. openraft believes them. It would
//! keep an impossibly high term for good, and it would end the process if a log contradicts committed entries. So each vote
//! and each log position is compared with what this node knows, before openraft sees it.

use std::fmt;

use openraft::AsyncRuntime;
use openraft::raft::{
    AppendEntriesRequest, StreamAppendError, StreamAppendResult, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use tonic::Status;

use super::leader_id::{Elected, LeaderId};
use super::types::{LogId, SnapshotMeta, Types, Vote};

/// By how many terms a peer may be ahead. Each election takes a term, and there are at most two a second, so a node may
/// have been away for 68 years. From the first term to the last there are 2^32 such steps.
const TERMS: u64 = 1 << 32;
/// By how many entries a peer may be ahead: 89 years at 100,000 entries a second.
const ENTRIES: u64 = 1 << 48;
/// No node has this id, so a vote for it helps no candidate.
const NO_NODE: u64 = 0;

/// A peer's message cannot be true.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected {expected} from node {from}, but got {got}: that node is broken or of another version")]
pub(crate) struct Implausible {
    from: u64,
    expected: String,
    got: String,
}

impl From<Implausible> for Status {
    fn from(error: Implausible) -> Self {
        Status::invalid_argument(error.to_string())
    }
}

/// What this node knows. Messages of peers are compared with it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LocalState {
    /// This node's id.
    pub(crate) node: u64,
    /// The highest term that it has heard of.
    pub(crate) term: u64,
    /// The index of the last entry in its log.
    pub(crate) last: u64,
    /// A committed entry. All entries before it are committed too.
    pub(crate) committed: Option<LogId>,
}

/// Which entries a leader sent to a follower.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SentUpTo {
    /// The entry before the sent ones.
    pub(crate) previous: Option<LogId>,
    /// The last sent entry. If none was sent, `previous`.
    pub(crate) last: Option<LogId>,
}

impl SentUpTo {
    pub(crate) fn of<R: AsyncRuntime>(request: &AppendEntriesRequest<Types<R>>) -> Self {
        let previous = request.prev_log_id;
        Self { previous, last: request.entries.last().map(|entry| entry.log_id).or(previous) }
    }
}

/// Whether one log can hold both entries. A later entry never has an earlier leader.
fn fit(one: &LogId, other: &LogId) -> bool {
    one.index.cmp(&other.index) == one.cmp(other)
}

impl LocalState {
    /// Starts to check a message of node `from`.
    fn said_by(&self, from: u64) -> Said<'_> {
        Said { known: self, from }
    }

    /// Checks entries or a heartbeat of a leader.
    pub(crate) fn check_append<R: AsyncRuntime>(
        &self,
        from: u64,
        request: &AppendEntriesRequest<Types<R>>,
    ) -> Result<(), Implausible> {
        let said = self.said_by(from);
        let leader = said.leader(&request.vote)?;
        let mut next = 0;
        let sent = request.entries.iter().map(|entry| &entry.log_id);
        let mut before: Option<&LogId> = None;
        for id in request.prev_log_id.iter().chain(sent) {
            said.position(id, leader)?;
            let follows = before.is_none_or(|before| before.leader_id <= id.leader_id);
            let is_first = before.is_none() && request.prev_log_id.is_some();
            said.expect(follows && (is_first || id.index == next), || {
                (format!("entry {next} after {}", Shown(before)), Shown(Some(id)).to_string())
            })?;
            next = id.index.saturating_add(1);
            before = Some(id);
        }
        match &request.leader_commit {
            Some(committed) => said.position(committed, leader),
            None => Ok(()),
        }
    }

    /// Checks the start of a leader's snapshot.
    pub(crate) fn check_snapshot(&self, from: u64, vote: &Vote, meta: &SnapshotMeta) -> Result<(), Implausible> {
        let said = self.said_by(from);
        let leader = said.leader(vote)?;
        let Some(last) = &meta.last_log_id else {
            return said.expect(false, || ("a snapshot of some entries".into(), "an empty one".into()));
        };
        said.position(last, leader)?;
        let membership = meta.last_membership.log_id().as_ref();
        said.expect(membership.is_some_and(|at| at.index <= last.index && fit(at, last)), || {
            (format!("a membership before {}", Shown(Some(last))), Shown(membership).to_string())
        })
    }

    /// Checks a request for a vote, or for a pre-vote.
    pub(crate) fn check_vote_request<R: AsyncRuntime>(
        &self,
        from: u64,
        request: &VoteRequest<Types<R>>,
    ) -> Result<(), Implausible> {
        let said = self.said_by(from);
        said.author(&request.vote, false)?;
        said.log_end(request.last_log_id.as_ref())
    }

    /// Checks a leader's request that another node take over.
    pub(crate) fn check_transfer<R: AsyncRuntime>(
        &self,
        from: u64,
        request: &TransferLeaderRequest<Types<R>>,
    ) -> Result<(), Implausible> {
        let said = self.said_by(from);
        said.leader(request.from_leader())?;
        said.log_end(request.last_log_id())
    }

    /// Checks the answer to a request for a vote.
    pub(crate) fn check_vote_response<R: AsyncRuntime>(
        &self,
        from: u64,
        response: &VoteResponse<Types<R>>,
    ) -> Result<(), Implausible> {
        let said = self.said_by(from);
        said.vote(&response.vote)?;
        said.log_end(response.last_log_id.as_ref())
    }

    /// Checks a vote that a node says it has given.
    pub(crate) fn check_vote(&self, from: u64, vote: &Vote) -> Result<(), Implausible> {
        self.said_by(from).vote(vote)
    }

    /// Takes this node's name out of a follower's vote, if the node has not stood in that term. A faulty peer can have asked for such a
    /// vote. Its term still counts: the follower takes no entries until a leader has passed it.
    pub(crate) fn disown<R: AsyncRuntime>(&self, result: &mut StreamAppendResult<Types<R>>) {
        if let Err(StreamAppendError::HigherVote(vote)) = result
            && vote.leader_id.node_id == self.node
            && vote.leader_id.term > self.term
        {
            *vote = Vote::new(vote.leader_id.term, NO_NODE);
        }
    }

    /// Checks the answer to sent entries.
    pub(crate) fn check_appended<R: AsyncRuntime>(
        &self,
        from: u64,
        asked: SentUpTo,
        result: &StreamAppendResult<Types<R>>,
    ) -> Result<(), Implausible> {
        let said = self.said_by(from);
        match result {
            Ok(last) => said.expect(*last <= asked.last && *last >= asked.previous, || {
                (format!("entries up to {} on its disk", Shown(asked.last.as_ref())), Shown(last.as_ref()).to_string())
            }),
            Err(StreamAppendError::Conflict(at)) => said.expect(Some(*at) == asked.previous, || {
                (format!("a conflict at {}", Shown(asked.previous.as_ref())), Shown(Some(at)).to_string())
            }),
            Err(StreamAppendError::HigherVote(vote)) => said.vote(vote),
        }
    }
}

/// A message of one node, while it is checked.
struct Said<'k> {
    known: &'k LocalState,
    from: u64,
}

impl Said<'_> {
    fn expect(&self, holds: bool, otherwise: impl FnOnce() -> (String, String)) -> Result<(), Implausible> {
        if holds {
            return Ok(());
        }
        let (expected, got) = otherwise();
        Err(Implausible { from: self.from, expected, got })
    }

    fn term(&self, term: u64) -> Result<(), Implausible> {
        let most = self.known.term.saturating_add(TERMS);
        // The highest number of all is refused, because no term could follow it.
        self.expect(term <= most && term < u64::MAX, || {
            (format!("a term up to {most}, since {} is the highest known here", self.known.term), term.to_string())
        })
    }

    fn index(&self, index: u64) -> Result<(), Implausible> {
        let most = self.known.last.saturating_add(ENTRIES);
        self.expect(index <= most && index < u64::MAX, || {
            (format!("an entry up to {most}, since the log here ends at {}", self.known.last), index.to_string())
        })
    }

    /// Checks a vote that the node has given to any candidate.
    fn vote(&self, vote: &Vote) -> Result<(), Implausible> {
        let LeaderId { term, node_id } = vote.leader_id;
        self.term(term)?;
        self.expect(node_id != self.known.node || term <= self.known.term, || {
            (format!("no vote for node {node_id} after its term {}", self.known.term), format!("one in term {term}"))
        })
    }

    /// Checks a vote that the node asks for, or with which it was elected.
    fn author(&self, vote: &Vote, elected: bool) -> Result<(), Implausible> {
        self.term(vote.leader_id.term)?;
        let is_its_own = vote.leader_id.node_id == self.from && self.from != self.known.node;
        self.expect(is_its_own && vote.committed == elected, || {
            (format!("its own vote as a {}", if elected { "leader" } else { "candidate" }), vote.to_string())
        })
    }

    fn leader(&self, vote: &Vote) -> Result<Elected, Implausible> {
        self.author(vote, true)?;
        Ok(Elected { term: vote.leader_id.term, node_id: vote.leader_id.node_id })
    }

    /// Checks an entry in the log of a leader. A leader has every committed entry.
    fn position(&self, id: &LogId, leader: Elected) -> Result<(), Implausible> {
        self.index(id.index)?;
        self.expect(id.leader_id <= leader, || (format!("no entry after {leader}"), Shown(Some(id)).to_string()))?;
        // A message of an earlier leader is let through: openraft refuses it by its vote, and tells that leader so.
        let committed = self.known.committed.as_ref().filter(|_| leader.term >= self.known.term);
        self.expect(committed.is_none_or(|committed| fit(id, committed)), || {
            (format!("a log that has {}, which is committed", Shown(committed)), Shown(Some(id)).to_string())
        })
    }

    /// Checks the end of a log. Its last entries may be on no other node.
    fn log_end(&self, id: Option<&LogId>) -> Result<(), Implausible> {
        let Some(id) = id else { return Ok(()) };
        self.term(id.leader_id.term)?;
        self.index(id.index)
    }
}

/// Formats an entry's id for an error message.
struct Shown<'i>(Option<&'i LogId>);

impl fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(id) => write!(f, "entry {} of {}", id.index, id.leader_id),
            None => f.write_str("nothing"),
        }
    }
}
