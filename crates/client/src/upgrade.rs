//! The versions in a cluster, and the end of an upgrade.

use std::collections::BTreeMap;

use ticketrail_proto::methods::cluster_service;
use ticketrail_proto::v1;

use crate::{Admin, Error, Reason};

/// The versions of a cluster's members, its format and its seals. A node of 0.1.0 reports none of these.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ClusterVersions {
    /// The version of each member, such as `0.2.0`, by its Raft id. A member whose version is unknown is left out.
    pub members: BTreeMap<u64, String>,
    /// The format of log entries that the cluster uses. `None`: unknown.
    pub entry_format: Option<u32>,
    /// The newest format that a member can read, if the cluster does not use it yet: see [`Admin::finalize_upgrade`].
    pub pending_format: Option<u32>,
    /// The Raft ids of the members that cannot read the cluster's format, and so replicate nothing until they are upgraded.
    pub outdated: Vec<u64>,
    /// The numbers of the Raft groups that are [sealed](Admin::seal) for a switchover.
    pub sealed_raft_groups: Vec<u32>,
}

impl ClusterVersions {
    pub(crate) fn from_wire(info: &v1::GetClusterResponse) -> Self {
        let known = info.members.iter().filter(|member| !member.version.is_empty());
        let outdated = known.clone().filter(|member| member.newest_entry_format < info.entry_format);
        let entry_format = Some(info.entry_format).filter(|format| *format != 0);
        let newest =
            info.members.iter().map(|member| member.newest_entry_format).fold(info.newest_entry_format, u32::max);
        Self {
            members: known.map(|member| (member.node_id, member.version.clone())).collect(),
            outdated: outdated.map(|member| member.node_id).collect(),
            sealed_raft_groups: info
                .raft_groups
                .iter()
                .filter(|group| group.sealed)
                .map(|group| group.number)
                .collect(),
            entry_format,
            pending_format: entry_format.filter(|format| *format < newest).and(Some(newest)),
        }
    }
}

/// What [`Admin::finalize_upgrade`] has done. The two formats are equal if there was nothing to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpgradeFinalized {
    /// The format of log entries that the cluster uses now.
    pub entry_format: u32,
    /// The format that it used before.
    pub previous_entry_format: u32,
}

impl Admin {
    /// Whether the cluster uses this format or a newer one, and so has the features that need it. It needs no permission.
    ///
    /// # Errors
    /// As for every read.
    pub async fn has_format(&self, format: u32) -> Result<bool, Error> {
        match self.client().require_format(format, "the caller").await {
            Err(error) if error.reason() == Some(&Reason::Upgrading) => Ok(false),
            checked => checked.map(|()| true),
        }
    }

    /// Switches an upgraded cluster to the newest format, which enables the features that need it. After that, no node can be rolled
    /// back to a version that cannot read the format.
    ///
    /// # Errors
    /// [`Reason::ClusterUnsafe`](crate::Reason::ClusterUnsafe) if a member is down or runs an older version.
    pub async fn finalize_upgrade(&self) -> Result<UpgradeFinalized, Error> {
        let make = || v1::FinalizeUpgradeRequest {};
        let send = self.client().changing().explained(cluster_service::FINALIZE_UPGRADE);
        let answer = self.client().reading().read(make, send).await?;
        Ok(UpgradeFinalized { entry_format: answer.entry_format, previous_entry_format: answer.previous_entry_format })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_member_is_outdated_only_once_the_upgrade_is_finalized() {
        let member = |node_id, version: &str, newest_entry_format| v1::ClusterMember {
            node_id,
            version: version.to_owned(),
            newest_entry_format,
            ..v1::ClusterMember::default()
        };
        let seen = |entry_format| {
            let members = vec![member(1, "0.2.0", 9), member(2, "0.1.0", 8), member(3, "", 0)];
            let info = v1::GetClusterResponse { members, entry_format, newest_entry_format: 9, ..Default::default() };
            let versions = ClusterVersions::from_wire(&info);
            (versions.members.len(), versions.pending_format, versions.outdated)
        };
        assert_eq!(seen(8), (2, Some(9), vec![]));
        assert_eq!(seen(9), (2, None, vec![2]));
    }
}
