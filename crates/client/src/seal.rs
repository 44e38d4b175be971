//! Seals, with which `rail archive hand-over` stops a cluster for a planned switchover.

use ticketrail_proto::methods::cluster_service;
use ticketrail_proto::v1;

use crate::{Admin, Error};

/// The seal of a cluster, and how far its logs go.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterSeal {
    /// The seal's number; 0: no Raft group is sealed.
    pub number: u64,
    /// For each Raft group, in their order: a log index that covers its seal and all changes that were acknowledged before the call.
    pub indexes: Vec<u64>,
}

impl Admin {
    /// Seals the cluster with this id: it accepts no changes and fires no timers until it is unsealed.
    ///
    /// # Errors
    /// As for [`Admin::check_seal`]. After any error, some Raft groups may be sealed: repeat the call.
    pub async fn seal(&self, cluster_id: &str) -> Result<ClusterSeal, Error> {
        self.call_seal(cluster_id, false).await
    }

    /// Checks that the cluster with this id can be sealed, and returns the seal that it has.
    ///
    /// # Errors
    /// As for [`Admin::seal`].
    pub async fn check_seal(&self, cluster_id: &str) -> Result<ClusterSeal, Error> {
        self.call_seal(cluster_id, true).await
    }

    async fn call_seal(&self, cluster_id: &str, validate_only: bool) -> Result<ClusterSeal, Error> {
        let make = || v1::SealClusterRequest { cluster_id: cluster_id.to_owned(), validate_only };
        let send = self.client().changing().explained(cluster_service::SEAL_CLUSTER);
        let answer = self.client().reading().read(make, send).await?;
        Ok(ClusterSeal { number: answer.seal, indexes: answer.indexes })
    }

    /// Lifts the seal with this number. If a successor has taken over, both clusters then deliver the same messages.
    ///
    /// # Errors
    /// [`Reason::ClusterUnsafe`](crate::Reason::ClusterUnsafe) if the cluster has a later seal. Otherwise as for [`Admin::seal`].
    pub async fn unseal(&self, cluster_id: &str, number: u64) -> Result<(), Error> {
        let make = || v1::UnsealClusterRequest { cluster_id: cluster_id.to_owned(), seal: number };
        let send = self.client().changing().explained(cluster_service::UNSEAL_CLUSTER);
        self.client().reading().read(make, send).await.map(drop)
    }
}
