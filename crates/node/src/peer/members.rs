//! The members of a group, as the newest membership has them.

use std::collections::{BTreeMap, BTreeSet};

use ticketrail_core::GroupId;
use ticketrail_storage::log::LogId;
use ticketrail_storage::metadata::Recovery;

use crate::peer::program::Program;

/// A member: its name and addresses.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Member {
    /// Its name, which stays when its disk is replaced: a new node with a member's name takes its place. Empty in a group
    /// of one.
    pub name: String,
    /// Where its peers reach it, as `HOST:PORT`.
    pub peer_address: String,
    /// Where clients reach it, as `HOST:PORT`. Empty: unknown.
    pub client_address: String,
}

/// The newest membership in this node's log, committed or not.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Members {
    /// The sets of voters. There are two while one replaces the other.
    pub voters: Vec<BTreeSet<u64>>,
    /// All members by Raft id, with or without a vote.
    pub nodes: BTreeMap<u64, Member>,
    /// Whether it is known to be committed.
    pub committed: bool,
    /// The log entry that it came from.
    pub at: Option<LogId>,
    /// The nodes that have certainly been members at some time since this process started, the present ones included.
    pub ever: BTreeSet<u64>,
}

/// A member, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberView {
    /// Its Raft id.
    pub node: u64,
    /// Its name and addresses.
    pub member: Member,
    /// Whether it has a vote.
    pub voter: bool,
    /// Whether it was heard within the last 3 s: by the leader, or by this node if it knows no leader.
    pub alive: bool,
    /// The last log entry that it has on its disk. Only the leader knows this.
    pub matched_index: Option<u64>,
    /// The last log entry that it has applied, as it last said.
    pub applied_index: Option<u64>,
    /// Whether its disk is nearly full.
    pub disk_low: bool,
    /// The program that it runs, as last reported.
    pub program: Option<Program>,
}

/// A cluster, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClusterView {
    /// The leader's Raft id, if known.
    pub leader: Option<u64>,
    /// The newest term that this node knows.
    pub term: u64,
    /// The members, in the order of their ids.
    pub members: Vec<MemberView>,
    /// Whether a change of the membership is in progress.
    pub changing: bool,
    /// The last recovery after a lost majority, if there was one.
    pub recovery: Option<Recovery>,
    /// The Raft groups, in their order.
    pub raft_groups: Vec<RaftGroupView>,
}

/// A Raft group, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftGroupView {
    /// The group.
    pub group: GroupId,
    /// Its leader's Raft id, if known.
    pub leader: Option<u64>,
    /// How far each member is in this group.
    pub members: Vec<MemberView>,
}

/// Whether the nodes for which `counts` holds are a majority of each set of `voters`. There are two sets while the voters change.
pub(crate) fn is_quorum(voters: &[BTreeSet<u64>], counts: impl Fn(u64) -> bool) -> bool {
    voters.iter().all(|set| set.iter().filter(|id| counts(**id)).count() > set.len() / 2)
}

impl Members {
    /// This membership as the successor of `before`, with [`Members::ever`] filled in.
    pub(crate) fn after(mut self, before: &Self) -> Self {
        // An entry that is not committed may be dropped. But a node gets its vote only after it was added for good, unless the
        // entry founds the group.
        let follows_founding = self.at.is_some_and(|at| at.index > 0);
        let certain = self.nodes.keys().filter(|node| self.committed || (follows_founding && self.is_voter(**node)));
        self.ever = before.ever.iter().chain(certain).copied().collect();
        self
    }

    /// Whether this process has seen `node` leave. An id is never given out twice, so it must not come back.
    pub(crate) fn was_removed(&self, node: u64) -> bool {
        self.ever.contains(&node) && !self.nodes.contains_key(&node)
    }

    /// Whether no change is in progress.
    pub(crate) fn is_stable(&self) -> bool {
        self.committed && self.voters.len() < 2
    }

    /// Whether `node` has a vote.
    pub fn is_voter(&self, node: u64) -> bool {
        self.voters.iter().any(|set| set.contains(&node))
    }

    /// The member of this name, if there is one. If several have it, a voter comes first.
    pub fn named(&self, name: &str) -> Option<(u64, &Member)> {
        let of_name = || self.nodes.iter().filter(|(_, member)| member.name == name);
        of_name().find(|(id, _)| self.is_voter(**id)).or_else(|| of_name().next()).map(|(id, member)| (*id, member))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(index: u64, committed: bool, voters: &[u64], learners: &[u64]) -> Members {
        Members {
            voters: vec![voters.iter().copied().collect()],
            nodes: voters.iter().chain(learners).map(|node| (*node, Member::default())).collect(),
            committed,
            at: Some(LogId { leader: ticketrail_storage::log::LeaderId { term: 1, node: 1 }, index }),
            ever: BTreeSet::new(),
        }
    }

    #[test]
    fn only_a_node_that_was_certainly_a_member_counts_as_removed() {
        let founding = members(0, false, &[1], &[]).after(&Members::default());
        assert!(founding.ever.is_empty(), "the founder's log may not be on its disk yet");
        let committed = members(5, true, &[1], &[101]).after(&founding);
        let uncommitted = members(9, false, &[1, 102], &[101, 103]).after(&committed);
        let alone = members(12, true, &[1], &[]).after(&uncommitted);
        assert_eq!([1, 101, 102, 103].map(|node| alone.was_removed(node)), [false, true, true, false]);
    }
}
