//! The members of the cluster, as the leader sees them. A node that is down tells nothing of itself.

use ticketrail_node::{ClusterView, MemberView};

use super::page::{Family, Labels};

pub(super) fn families(cluster: &ClusterView) -> [Family; 2] {
    let behind =
        |member: &MemberView| cluster.raft_groups.iter().filter_map(|group| lag(&group.members, member.node)).max();
    [
        Family::gauges(
            "ticketrail_member_alive",
            "1 while the member responds to the leader; 0 after 3 s without a response. Reported by the leader only.",
            cluster.members.iter().map(|member| (labels(member), member.alive)),
        ),
        Family::gauges(
            "ticketrail_member_behind_entries",
            "Log entries that the member has yet to store or apply. Reported by the leader only.",
            cluster.members.iter().map(|member| (labels(member), behind(member))),
        ),
    ]
}

/// By how many entries a member is behind in one Raft group. What it has on its disk counts only once it is applied.
fn lag(members: &[MemberView], node: u64) -> Option<u64> {
    let newest = members.iter().filter_map(|member| member.matched_index).max()?;
    let member = members.iter().find(|member| member.node == node)?;
    let matched = member.matched_index?;
    Some(newest.saturating_sub(member.applied_index.map_or(matched, |applied| applied.min(matched))))
}

/// While one member replaces another, both have the same name.
fn labels(member: &MemberView) -> Labels {
    vec![("member", member.member.name.clone()), ("node_id", member.node.to_string())]
}
