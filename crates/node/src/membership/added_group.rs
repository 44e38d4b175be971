//! Keeps an added Raft group in step with the first one: the same members, the same voters, the same leader. Nodes join,
//! leave and are recognised through the first group alone, so operators and clients see one cluster (ADR 0038).

use std::collections::BTreeSet;
use std::time::Duration;

use ticketrail_core::GroupId;
use tokio::time::{sleep, timeout};

use super::change::transfer_to;
use super::controller::{self, EVERY, has_applied, is_alive, is_caught_up};
use super::{Peering, RunningNode};
use crate::peer::members::{Member, Members, is_quorum};
use crate::raft::consensus::MembershipChange;

/// The pause after leadership was not taken over. Each attempt holds up the group's writes.
const HAND_OVER_AGAIN: Duration = Duration::from_secs(10);

/// Runs until it is dropped. `catch_up` returns whether this node has applied all that the first group has committed.
pub(crate) async fn follow<F: Future<Output = bool>>(peering: Peering, group: GroupId, catch_up: impl Fn() -> F) {
    let (Ok(first), Ok(node)) = (peering.node(), peering.node_in(group)) else { return };
    let (started, mut first_status) = (node.clock_now(), first.raft_status.clone());
    let mut hand_over_at = started;
    let next = || next_change(&first.peers.members(), &node.peers.members(), |id| is_caught_up(node, id));
    loop {
        node.membership.allow_elections(*node.cleared.borrow() && !controller::yields(node, started));
        if node.leads() {
            // A node that is behind in the first group would bring an older membership back.
            if next().is_some()
                && timeout(5 * EVERY, catch_up()).await == Ok(true)
                && let Some(change) = next()
            {
                controller::apply(node, change).await;
            }
            if node.clock_now() >= hand_over_at && !hand_over(first, node).await {
                hand_over_at = node.clock_now() + HAND_OVER_AGAIN;
            }
        }
        tokio::select! {
            Ok(()) = first_status.changed() => {}
            () = sleep(EVERY) => {}
        }
    }
}

/// Hands leadership to the first group's leader, if that is another node and it can take over. Returns false if that was
/// tried in vain.
pub(super) async fn hand_over(first: &RunningNode, node: &RunningNode) -> bool {
    let (me, leader) = (node.peers.me(), first.raft_status.borrow().leader);
    let can_lead = |id: &u64| {
        node.peers.members().is_voter(*id) && is_alive(node, *id) && is_caught_up(node, *id) && has_applied(node, *id)
    };
    // A node that was removed hears of no leader any more.
    let any_other = || controller::successor(node).filter(|_| !first.peers.members().nodes.contains_key(&me));
    match leader.filter(|leader| *leader != me).filter(can_lead).or_else(any_other) {
        Some(to) if node.leads() => transfer_to(node, to).await,
        Some(_) | None => true,
    }
}

/// The next step from the members of an added group towards those of the first.
fn next_change(first: &Members, added: &Members, is_caught_up: impl Fn(u64) -> bool) -> Option<MembershipChange> {
    if !(first.committed && added.committed) {
        return None;
    }
    let (wanted, voters) = match (first.voters.as_slice(), added.voters.as_slice()) {
        // An earlier leader began this change of voters.
        (_, [_, begun]) => return Some(MembershipChange::Voters(begun.clone())),
        ([wanted], [voters]) => (wanted, voters),
        _ => return None,
    };
    if let Some(new) = first.nodes.keys().find(|id| !added.nodes.contains_key(id)) {
        // Names and addresses are kept by the first group.
        return Some(MembershipChange::Set(*new, Member::default()));
    }
    let ready: BTreeSet<u64> = wanted.iter().copied().filter(|id| voters.contains(id) || is_caught_up(*id)).collect();
    if ready != *voters && ready.len() > wanted.len() / 2 {
        return Some(MembershipChange::Voters(ready));
    }
    let is_gone = |id: &u64| !first.nodes.contains_key(id) && !voters.contains(id);
    let gone: BTreeSet<u64> = added.nodes.keys().copied().filter(is_gone).collect();
    (!gone.is_empty()).then_some(MembershipChange::Remove(gone))
}

/// Refuses to remove the voter `id` if an added group could not follow. The node stops once the first group has removed it,
/// so the other voters alone must be a majority of each added group. A healthy voter also stays until new ones vote everywhere.
pub(super) fn check_removal(peering: &Peering, first: &RunningNode, id: u64) -> Result<(), String> {
    let stays = |voter: u64| voter != id && first.peers.members().is_voter(voter) && is_alive(first, voter);
    for added in first.state.added_groups().map_err(|fault| fault.to_string())? {
        if first.peers.members().voters.iter().any(|voters| voters.len() == 2) {
            let why = "expected three voters or more, but there are two: a cluster with several Raft groups cannot shrink to one node";
            return Err(why.to_owned());
        }
        let group = GroupId(added.group);
        let members = peering.node_in(group).map(|node| node.peers.members()).unwrap_or_default();
        let learner =
            first.peers.members().nodes.keys().copied().find(|voter| stays(*voter) && !members.is_voter(*voter));
        if let Some(learner) = learner.filter(|_| is_alive(first, id)) {
            return Err(format!(
                "expected node {learner} among the voters of Raft group {group}, but it is still catching up: wait until \
                 `rail cluster status` shows a stable membership"
            ));
        }
        if members.voters.is_empty() || !members.committed || !is_quorum(&members.voters, stays) {
            return Err(format!(
                "expected a majority of the voters of Raft group {group} to be alive without node {id}, but there is none: \
                 add a node or bring one back, and wait until `rail cluster status` shows a stable membership"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(voters: &[u64], learners: &[u64]) -> Members {
        let nodes = voters.iter().chain(learners).map(|id| (*id, Member::default())).collect();
        Members { voters: vec![voters.iter().copied().collect()], nodes, committed: true, ..Members::default() }
    }

    #[test]
    fn a_new_node_learns_before_it_votes_and_an_old_one_leaves() {
        let first = members(&[1, 2, 4], &[]);
        let next = |added: Members, caught_up: bool| next_change(&first, &added, |_| caught_up);
        assert_eq!(next(members(&[1, 2, 3], &[]), true), Some(MembershipChange::Set(4, Member::default())));
        assert_eq!(next(members(&[1, 2, 3], &[4]), true), Some(MembershipChange::Voters([1, 2, 4].into())));
        assert_eq!(next(members(&[1, 2], &[4]), false), None);
        assert_eq!(next(members(&[1, 3], &[2, 4]), false), None, "one voter would be left");
        assert_eq!(next(members(&[1, 2, 4], &[3]), true), Some(MembershipChange::Remove([3].into())));
        assert_eq!(next(first.clone(), true), None);
        let uncommitted = Members { committed: false, ..first.clone() };
        assert_eq!(next_change(&uncommitted, &members(&[1, 2, 3], &[]), |_| true), None);
    }
}
