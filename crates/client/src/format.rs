//! Checks the cluster's format before a request that needs it. An older node drops the fields that it does not know and carries out
//! the rest: it would store a definition without its conditions.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use ticketrail_proto::methods::cluster_service;
use ticketrail_proto::v1;
use tonic::Code;

use crate::{Client, Error, Reason, Refusal};

/// The format of sagas with conditions, items, events, headers and a priority, and of topics with retention.
pub(crate) const ORDERS_FORMAT: u32 = 10;
/// The format in which a step is given up explicitly.
pub(crate) const GIVE_UP_FORMAT: u32 = 11;
/// The format in which a saga is cancelled by force.
pub(crate) const RESTORE_FORMAT: u32 = 11;
/// The format of queues with keys.
pub(crate) const KEYS_FORMAT: u32 = 11;
/// The format of filters by key, of pauses of a key that end by themselves, and of several rules in one request.
pub(crate) const KEY_OPERATIONS_FORMAT: u32 = 12;
/// The format in which sagas move to another version.
pub(crate) const MIGRATIONS_FORMAT: u32 = 12;
/// The format of definitions with `search`.
pub(crate) const PAYLOAD_SEARCH_FORMAT: u32 = 12;

impl Client {
    /// Refuses with [`Reason::Upgrading`] unless the cluster uses at least the format `needs`. `feature` names what needs it, such
    /// as "a step with `when`".
    ///
    /// It needs no permission: every known caller may make both calls. A cluster's format never falls, so once it is high enough,
    /// this asks no more.
    pub(crate) async fn require_format(&self, needs: u32, feature: &str) -> Result<(), Error> {
        if self.reading().known_format().load(Ordering::Relaxed) >= needs || self.ask_format().await? >= needs {
            return Ok(());
        }
        // A node reports the format that it has applied, so it may be behind. After a linearizable read, it is not.
        match self.admin().describe_namespace(self.namespace()).await {
            Ok(_) | Err(Error::Refused(_)) => {}
            Err(error) => return Err(error),
        }
        match self.ask_format().await? {
            uses if uses >= needs => Ok(()),
            uses => Err(too_old(needs, uses, feature).into()),
        }
    }

    /// The format that the cluster uses; 0: the node is too old to report it.
    async fn ask_format(&self) -> Result<u32, Error> {
        let format = self.reading().read(|| v1::GetClusterRequest {}, cluster_service::GET_CLUSTER).await?.entry_format;
        self.reading().known_format().fetch_max(format, Ordering::Relaxed);
        Ok(format)
    }
}

/// The refusal, with the reason and the metadata that an upgraded node would give.
fn too_old(needs: u32, uses: u32, feature: &str) -> Refusal {
    let mut metadata = BTreeMap::from([("needs_format".to_owned(), needs.to_string())]);
    let found = if uses == 0 {
        "the server is too old to report a format".to_owned()
    } else {
        metadata.insert("entry_format".to_owned(), uses.to_string());
        format!("the cluster uses {uses}")
    };
    let text = format!(
        "expected format {needs}, which {feature} needs, but {found}; upgrade all nodes, then run `rail cluster finalize-upgrade`"
    );
    Refusal { code: Code::Unavailable, reason: Reason::Upgrading, text, metadata, retry_after: None }
}
