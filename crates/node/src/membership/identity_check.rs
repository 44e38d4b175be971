//! Checks with the other members that this node has the right disk. It sends them a hello at each start, before it votes or
//! campaigns, and from time to time afterwards.
//!
//! **Cleared.** A node is cleared once a majority of the members, itself included, recognise its disk and none objects.
//! This costs no availability, since without a majority nothing can be done anyway. It finds disks that were swapped,
//! copied or rolled back before they can do harm.
//!
//! **Which members count.** A node that was away may know members that have since been replaced. The membership that counts
//! is the newest that it has, or that a member reports.
//!
//! **Objections of members.** A member may be faulty itself. Its objection ends this node only if that member leads, or if
//! most of the others object, too. Any other objection only delays the start: that member may be the only one that
//! remembers.
//!
//! **Objections of other clusters.** A node of another cluster may itself be the one in the wrong place. Its objection
//! counts only if half of the named peers object like this, and not against a cleared node that other members of its own
//! cluster recognise. One foreign disk must not end the nodes around it. Nor may nodes that now run where a member once
//! was.
//!
//! **Recovered clusters.** A cluster that was recovered from one disk, after it had lost its majority, is a new cluster.
//! Nodes of the old cluster have no say in it, unless one of them serves clients before the new cluster has begun. In turn,
//! one node of the new cluster is enough to end an old node that comes back.
//!
//! Each round asks at every address where a member may be, over connections of its own. So it finds members that have
//! moved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use ticketrail_core::{GroupId, limits};
use ticketrail_proto::raft as pb;
use ticketrail_proto::raft::member_service_client::MemberServiceClient;
use ticketrail_storage::log::RaftLog;
use ticketrail_storage::metadata::Recovery;
use ticketrail_storage::{Identity, OpenError};
use tokio::time::timeout;

use super::{ASK, Peering, RunningNode, from_wire, membership_from_wire, recoveries_from_wire};
use crate::peer::addresses::Found;
use crate::peer::connections::PROTOCOL;
use crate::peer::members::{Members, is_quorum};
use crate::raft::log_id_to_wire;

/// How long the first round waits for a peer, so that a silent one does not hold up the start. Each round without success
/// waits this much longer, up to `ASK`, because the network may be slow.
const ROUND: Duration = Duration::from_millis(500);
/// The pause between two rounds until the node is cleared.
const SOON: Duration = Duration::from_millis(50);
/// The pause while the others do not yet know this node as it is now.
const OFTEN: Duration = Duration::from_millis(500);
/// The pause after that.
const SELDOM: Duration = Duration::from_secs(5);
/// How often it logs a warning while something is wrong.
const TELL_EVERY: Duration = Duration::from_secs(10);

/// The task that checks this node's disk with the other members.
pub(crate) struct IdentityCheck {
    pub(crate) peering: Peering,
    pub(crate) log: Arc<dyn RaftLog>,
    pub(crate) identity: Identity,
}

impl IdentityCheck {
    /// Runs until it is dropped.
    pub(crate) async fn run(self) {
        let Ok(node) = self.peering.node() else { return };
        let mut was_member = self.identity.was_member;
        let mut leaders = BTreeSet::new();
        let mut told = Members::default();
        let (mut longest, mut tell_at) = (ROUND, node.clock_now() + TELL_EVERY);
        loop {
            let members = node.members.borrow().clone();
            let mine = self.identity.node;
            if !was_member && members.ever.contains(&mine) {
                if let Err(error) = self.remember_membership().await {
                    return node.broken.report(error.to_string());
                }
                was_member = true;
            }
            let cleared = *node.cleared.borrow();
            let mut elsewhere = leaders.clone();
            elsewhere.extend(node.peers.addresses.to_ask());
            if !was_member {
                // A node that the list does not name may have let this one in.
                elsewhere.extend(self.peering.discovered().await.unwrap_or_default());
            }
            let mut answers = self.say_hello(longest, [&members, &told], &elsewhere, was_member, cleared).await;
            longest = if cleared { ROUND } else { (longest + ROUND).min(ASK) };
            node.peers.addresses.found(std::mem::take(&mut answers.found));
            let revived = answers.revived.take().filter(|_| !cleared && has_not_begun(node));
            if let Some(refusal) = answers.superseded.take().or(revived) {
                return node.broken.report(refusal);
            }
            if let Err(error) = self.peering.learn(std::mem::take(&mut answers.recoveries)).await {
                return node.broken.report(error.to_string());
            }
            leaders = answers.leaders.clone();
            if let Some(newer) = answers.members.clone().filter(|newer| newer.at > told.at) {
                told = newer;
            }
            if (!cleared || answers.confirmed_by.is_empty())
                && let Some(refusal) = answers.foreign.first()
                && answers.foreign.len() * 2 >= self.peering.config().peers.len()
            {
                return node.broken.report(refusal.clone());
            }
            // A node without a log goes by its own list, which is empty: the member that let it in is enough.
            let newest = if members.at.is_some() && told.at > members.at { &told } else { &*members };
            if let Some(refusal) = self.final_refusal(newest, &answers) {
                return node.broken.report(refusal.clone());
            }
            if node.clock_now() >= tell_at && (!cleared || !answers.refusals.is_empty()) {
                tell_at = node.clock_now() + TELL_EVERY;
                let refusals = answers.refusals.values().map(|(_, refusal)| refusal.as_str());
                let why: Vec<&str> = refusals.chain(answers.silent.iter().map(String::as_str)).collect();
                tracing::warn!(cleared, why = why.join("; "), "some members do not know this disk");
            }
            if !cleared && answers.refusals.is_empty() && self.is_enough(newest, &answers) {
                tracing::info!(node = mine, confirmed_by = ?answers.confirmed_by, "the others know this disk");
                node.cleared.send_replace(true);
                node.membership.allow_elections(true);
            }
            let is_as_configured = members.nodes.get(&mine) == Some(self.peering.member())
                && (members.is_voter(mine) || !self.peering.config().wants_vote);
            // The pause is short until the disk records that this node is a member. Until then, only a leader that has seen
            // its removal would keep it from coming back.
            let pause = match (cleared, is_as_configured && was_member) {
                (false, _) => SOON,
                (true, false) => OFTEN,
                (true, true) => SELDOM,
            };
            // When a member says that it has moved, it is looked for at once.
            let _ = timeout(pause, node.peers.addresses.news()).await;
        }
    }

    async fn remember_membership(&self) -> Result<(), OpenError> {
        self.peering
            .keep(|metadata| match metadata.identity() {
                Some(identity) => metadata.set_identity(Identity { was_member: true, ..identity }),
                None => Ok(()),
            })
            .await
    }

    fn is_enough(&self, members: &Members, answers: &Answers) -> bool {
        let confirmed_by = &answers.confirmed_by;
        if confirmed_by.is_empty() && !answers.foreign.is_empty() {
            // Without members to ask, this voter would start on its own in the middle of another cluster.
            return false;
        }
        if members.voters.is_empty() {
            // This node has no log yet. The member that let it in, or that founds the cluster with it, is enough.
            return !confirmed_by.is_empty() || self.peering.config().others().next().is_none();
        }
        is_quorum(&members.voters, |node| node == self.identity.node || confirmed_by.contains(&node))
    }

    /// The objection that ends this node, if there is one.
    fn final_refusal<'a>(&self, members: &Members, answers: &'a Answers) -> Option<&'a String> {
        let is_other = |voter: &&u64| **voter != self.identity.node;
        let others = match members.voters.last() {
            Some(voters) => voters.iter().filter(is_other).count(),
            None => self.peering.config().others().count(),
        };
        let agreed = answers.refusals.len() > others / 2;
        answers.refusals.values().find(|(leads, _)| *leads || agreed).map(|(_, refusal)| refusal)
    }

    async fn say_hello(
        &self,
        longest: Duration,
        members: [&Members; 2],
        elsewhere: &BTreeSet<String>,
        was_member: bool,
        cleared: bool,
    ) -> Answers {
        // The newest addresses come from the log and from other members. The named peers are asked as well, because the log
        // may be another cluster's. The leader is also asked: a new node may have it neither in its list nor in its log,
        // and only the leader lets new nodes in.
        let named: BTreeSet<&str> = self.peering.config().others().map(|(_, address)| address.as_str()).collect();
        let known = members.into_iter().flat_map(|members| &members.nodes);
        let known = known.filter(|(node, _)| **node != self.identity.node);
        let mut addresses: BTreeSet<&str> = named
            .iter()
            .copied()
            .chain(known.map(|(_, member)| member.peer_address.as_str()))
            .chain(elsewhere.iter().map(String::as_str))
            .collect();
        addresses.remove(self.peering.member().peer_address.as_str());
        let asked = addresses.into_iter().map(|address| {
            let request = pb::HelloRequest {
                protocol: PROTOCOL,
                identity: self.peering.wire_identity(),
                member: Some(self.peering.wire_member()),
                last_log: self.log.state(GroupId::FIRST).last.as_ref().map(log_id_to_wire),
                added_logs: GroupId::added()
                    .filter_map(|group| {
                        Some(pb::GroupLog { group: group.0, last_index: self.log.state(group).last?.index })
                    })
                    .collect(),
                was_member,
                wants_vote: self.peering.config().wants_vote,
                cleared,
            };
            async move {
                let asked = async move |mut client: MemberServiceClient<_>| client.hello(request).await;
                (address, self.peering.ask_for(longest, address, asked).await)
            }
        });
        let mut answers = Answers::default();
        let before = self.peering.recoveries();
        for (address, answer) in join_all(asked).await {
            let answer = match answer {
                Ok(answer) => answer,
                Err(why) => {
                    answers.silent.push(why);
                    continue;
                }
            };
            let theirs = answer.identity.unwrap_or_default();
            let mine = self.identity.cluster;
            let same_cluster = theirs.cluster == mine.0.as_slice();
            let recoveries = recoveries_from_wire(&theirs.recoveries);
            if let Some(recovery) = before.iter().find(|recovery| theirs.cluster == recovery.from.0.as_slice()) {
                if answer.serves {
                    answers.revived = Some(format!(
                        "expected the majority of cluster {} to be lost, of which this disk was recovered as cluster {mine}, but \
                         {} serves it: nothing had to be recovered. Empty the data directory, and the node rejoins it \
                         automatically; what the disk held before the recovery is kept in its directory before-{}",
                        recovery.from, answer.name, recovery.from
                    ));
                }
            } else if recoveries.iter().any(|recovery| recovery.from == mine) && !answer.refusal.is_empty() {
                answers.superseded = Some(answer.refusal);
            } else if !answer.refusal.is_empty() {
                if same_cluster {
                    answers.refusals.insert(theirs.node, (answer.leader == theirs.node, answer.refusal));
                } else if named.is_empty() || named.contains(address) {
                    answers.foreign.push(answer.refusal);
                }
            } else if same_cluster && theirs.node != self.identity.node {
                answers.confirmed_by.insert(theirs.node);
                if recoveries.len() > answers.recoveries.len() {
                    answers.recoveries = recoveries;
                }
                if !self.peering.is_outdated(&theirs)
                    && let Ok(says) = from_wire(answer.member)
                {
                    answers.found.push((theirs.node, Found { at: address.to_owned(), says }));
                }
                answers.leaders.extend(Some(answer.leader_address).filter(|address| !address.is_empty()));
                let ours =
                    |told: &Members| [theirs.node, self.identity.node].iter().all(|id| told.nodes.contains_key(id));
                let told = answer.membership.and_then(membership_from_wire).filter(ours);
                answers.members = answers.members.take().into_iter().chain(told).max_by_key(|members| members.at);
            }
        }
        answers
    }
}

/// Whether this node's cluster was recovered and nothing was written to it since.
fn has_not_begun(node: &RunningNode) -> bool {
    node.membership.last_log_index().is_some_and(|last| last > 0 && last.is_multiple_of(limits::RECOVERY_STEP))
}

/// The answers of one round.
#[derive(Default)]
struct Answers {
    /// Members of the same cluster that know this disk.
    confirmed_by: BTreeSet<u64>,
    /// Where each of them answered.
    found: Vec<(u64, Found)>,
    /// The addresses at which they say the leader is.
    leaders: BTreeSet<String>,
    /// The newest membership that a member reported.
    members: Option<Members>,
    /// Objections of members of this cluster: by node id, whether that node leads, and the reason.
    refusals: BTreeMap<u64, (bool, String)>,
    /// For each node that did not answer, the reason.
    silent: Vec<String>,
    /// The objection of a cluster that was recovered from this one.
    superseded: Option<String>,
    /// An error if the cluster from which this one was recovered still serves clients: it has its majority.
    revived: Option<String>,
    /// The recoveries that members know of.
    recoveries: Vec<Recovery>,
    /// Objections of nodes of other clusters.
    foreign: Vec<String>,
}

impl RunningNode {
    /// The leader's id and address for peers, if it is known.
    pub(super) fn other_leader(&self) -> Option<(u64, String)> {
        let leader = self.raft_status.borrow().leader?;
        Some((leader, self.peers.member(leader)?.peer_address))
    }

    /// Whether this node leads.
    pub(super) fn leads(&self) -> bool {
        self.raft_status.borrow().leading.is_some()
    }
}
