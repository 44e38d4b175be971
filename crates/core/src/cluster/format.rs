//! `UseFormat`: from one entry on, all replicas do what only newer versions can. Before that entry, a new version changes
//! the state as the older ones do: all replicas must agree on it, also while their programs are replaced one by one.

use crate::empty::Empty;
use crate::fault::{Error, Fault};
use crate::feature::ENTRY_FORMATS;
use crate::reply::Answered;

/// Lets the state use a newer format. It is proposed only when all members of the cluster can read that format.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct UseFormat {
    /// The format of entries, one of [`ENTRY_FORMATS`], whose commands are known to all members.
    #[prost(uint32, tag = "1")]
    pub format: u32,
}

impl UseFormat {
    /// The oldest format in which a cluster serves. It keeps this format, and each later one, until its upgrade is finalized. An older
    /// state is only replayed, and then switched to the newest format.
    pub const OLDEST_SERVED: u32 = 12;

    /// The newest format that this version knows.
    pub const fn newest() -> Self {
        Self { format: *ENTRY_FORMATS.end() }
    }
}

/// Carries out a `UseFormat`. The state never goes back to an older format.
pub(crate) fn run(command: UseFormat) -> Result<Answered, Error> {
    if !ENTRY_FORMATS.contains(&command.format) {
        return Err(Fault::Newer(format!("the cluster uses format {}", command.format)).into());
    }
    // `apply` notes the format of each command.
    Ok(Answered::FormatUsed(Empty {}))
}
