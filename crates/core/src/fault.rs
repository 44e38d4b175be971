//! Why a request does not succeed: it is rejected, which is an answer, or this replica is broken, which stops the node.

use crate::rejection::Rejection;

/// This replica's data is broken: the node stops. A user's mistake is never a fault.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The store failed.
    #[error("{0}")]
    View(#[from] ViewError),
    /// A record does not decode, or breaks an invariant.
    #[error("expected {expected} under key {key}, but {found}")]
    Broken {
        /// What should be stored under the key.
        expected: &'static str,
        /// The key, in hexadecimal.
        key: String,
        /// What is stored there.
        found: String,
    },
    /// An entry or a record holds something that this version does not know.
    #[error("expected an entry that this version knows, but {0}; upgrade this node")]
    Newer(String),
    /// The entry does not follow the last one applied.
    #[error("expected an entry after index {applied}, but got index {got}")]
    Order {
        /// The index of the last entry applied.
        applied: u64,
        /// The index of the new entry.
        got: u64,
    },
}

/// The store failed. The node stops.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected to read the applied state, but the store failed: {0}")]
pub struct ViewError(pub String);

/// A fault about the record under `key`.
pub(crate) fn broken(expected: &'static str, key: &[u8], found: impl Into<String>) -> Fault {
    let key = base16ct::lower::encode_string(key);
    Fault::Broken { expected, key, found: found.into() }
}

/// Why a command ends early.
#[derive(Debug)]
pub(crate) enum Error {
    /// The user gets this answer, and nothing happens.
    Rejected(Rejection),
    /// The node stops.
    Fault(Fault),
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        Error::Rejected(rejection)
    }
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Self {
        Error::Fault(fault)
    }
}
