//! The end of an upgrade.

use ticketrail_proto::methods::cluster_service;
use ticketrail_proto::v1;

use crate::{Admin, Error};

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
