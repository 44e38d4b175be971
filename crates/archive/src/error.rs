//! What can go wrong.

/// Why an archive or a backup cannot be written or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A URL, a variable or an option is not valid.
    #[error("{0}")]
    Config(String),
    /// The store has not done what was asked.
    #[error("{0}")]
    Store(String),
    /// The store refuses the credentials.
    #[error("{0}")]
    Denied(String),
    /// The cluster has not done what was asked.
    #[error(transparent)]
    Cluster(#[from] ticketrail_client::Error),
    /// Another cluster answers, with this id.
    #[error("expected the same cluster as before, but cluster {0} answers")]
    OtherCluster(String),
    /// The cluster's log is not the one that the archive continues.
    #[error("{0}")]
    Diverged(String),
    /// There is no such archive, backup, base or time.
    #[error("{0}")]
    NotFound(String),
    /// Something else must change first.
    #[error("{0}")]
    Conflict(String),
    /// Entries were purged before they were archived.
    #[error("{0}")]
    Gap(String),
    /// An object is missing or not as it was written, or its entries give another state than in the cluster.
    #[error("{0}")]
    Damaged(String),
    /// An object or an entry has a format that this version does not know.
    #[error("{0}")]
    TooNew(String),
    /// The local disk cannot be read or written.
    #[error("{0}")]
    Disk(String),
}

impl Error {
    /// Whether the store has failed or refused.
    pub fn is_of_store(&self) -> bool {
        matches!(self, Self::Store(_) | Self::Denied(_))
    }

    /// Whether waiting may end this error of the store. Credentials are renewed, but a wrong bucket or region stays wrong.
    pub(crate) fn may_pass(&self) -> bool {
        let text = self.to_string();
        let lasting = ["NoSuchBucket", "InvalidBucketName", "NotImplemented"];
        self.is_of_store() && !self.is_of_region() && !lasting.iter().any(|code| text.contains(code))
    }

    /// Whether the store says that the bucket is in another region.
    pub(crate) fn is_of_region(&self) -> bool {
        let text = self.to_string();
        ["AuthorizationHeaderMalformed", "IllegalLocationConstraint", "InvalidRegion", "redirect without LOCATION"]
            .iter()
            .any(|sign| text.contains(sign))
    }

    /// Whether a chain cannot be replayed beyond this, however often it is tried.
    pub(crate) fn is_obstacle(&self) -> bool {
        matches!(self, Self::Gap(_) | Self::Damaged(_) | Self::TooNew(_))
    }

    /// The same obstacle with another text. Any other error stays as it is.
    pub(crate) fn reword(mut self, with: impl FnOnce(&str) -> String) -> Self {
        if let Self::Gap(text) | Self::Damaged(text) | Self::TooNew(text) = &mut self {
            *text = with(text);
        }
        self
    }

    pub(crate) fn damaged(object: &str, reason: impl std::fmt::Display) -> Self {
        Self::Damaged(format!("expected {object} as it was written, but {reason}"))
    }

    pub(crate) fn too_new(object: &str, known: u32, found: u32) -> Self {
        Self::TooNew(format!("expected {object} to have format {known} or older, but it has format {found}"))
    }
}
