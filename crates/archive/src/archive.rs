//! The objects of one cluster.

use crate::chain::Chain;
use crate::{Error, Store};

/// The archive of one cluster.
#[derive(Debug, Clone)]
pub struct Archive {
    pub(crate) store: Store,
    /// The folder that it shares with the archives of other clusters.
    pub(crate) root: Store,
    cluster_id: String,
}

impl Archive {
    /// The archive of a cluster in `store`, whether it exists or not.
    pub fn of(store: &Store, cluster_id: &str) -> Self {
        Self { store: store.below(cluster_id), root: store.clone(), cluster_id: cluster_id.to_owned() }
    }

    /// The ids of the clusters that have an archive in `store`.
    pub(crate) async fn clusters(store: &Store) -> Result<Vec<String>, Error> {
        let is_id = |name: &String| name.len() == 32 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        Ok(store.folders().await?.into_iter().filter(is_id).collect())
    }

    /// The archive of the cluster `id`, or the only one in `store`.
    pub async fn find(store: &Store, id: Option<&str>) -> Result<Self, Error> {
        let all = Self::clusters(store).await?;
        match (id, all.as_slice()) {
            (_, []) => Err(Error::NotFound(format!("expected an archive in {store}, but it has none"))),
            (None, [only]) => Ok(Self::of(store, only)),
            (Some(id), _) if all.iter().any(|found| found == id) => Ok(Self::of(store, id)),
            (Some(id), _) => {
                Err(Error::NotFound(format!("expected cluster {id:?} in {store}, but it has {}", all.join(", "))))
            }
            (None, _) => {
                let mut described = Vec::new();
                for id in &all {
                    let until_ms = Self::of(store, id).tip(1).await?.map_or(0, |tip| tip.header.until_ms);
                    described.push(format!("{id} (until {})", crate::text::time(until_ms)));
                }
                let all = described.join(", ");
                Err(Error::Config(format!(
                    "expected one cluster in {store}, but it has {all}; choose one with --cluster-id"
                )))
            }
        }
    }

    /// The cluster's id, in hexadecimal.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    pub(crate) fn chain(&self, group: u32) -> Chain {
        Chain::new(self.store.below(&format!("log/{group}")), self.cluster_id.clone(), group)
    }

    /// The Raft groups that have a chain.
    pub(crate) async fn groups(&self) -> Result<Vec<u32>, Error> {
        Ok(self.store.below("log").folders().await?.iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// Whether the store works in general. Some report a damaged object as an error of their own.
    pub(crate) async fn answers(&self) -> bool {
        self.read_bases().await.is_ok()
    }

    pub(crate) fn bases(&self) -> Store {
        self.store.below("base")
    }
}

impl std::fmt::Display for Archive {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.store.fmt(f)
    }
}
