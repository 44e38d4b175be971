//! A base: a backup in the archive, and where each chain goes on from it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::chunk::{EntryId, index_after};
use crate::manifest::{check_seal, checksum, from_json, pretty};
use crate::{Error, text};

/// The object that completes a base. It is written after the backup's manifest.
pub(crate) const NAME: &str = "BASE.json";
/// The newest format that this program knows. A new field of [`Base`] needs a new format: the checksum covers all its fields.
const FORMAT: u32 = 1;

/// A complete base.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Base {
    /// The name of its folder.
    pub name: String,
    /// No Raft group's state has passed this cluster time, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// It has all that was acknowledged before this cluster time.
    pub until_ms: u64,
    /// The size of its files.
    pub bytes: u64,
    /// The cluster's version when it was begun.
    pub version: String,
    /// The cluster's entry format then.
    pub entry_format: u32,
    pub(crate) groups: Vec<BaseGroup>,
    /// The CRC-32 of each Raft group's last entry, where it is known. After a rollback, another entry can have the same id.
    #[serde(skip)]
    pub(crate) last_crc32: BTreeMap<u32, u32>,
}

/// One Raft group in a base.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BaseGroup {
    pub(crate) number: u32,
    /// The last entry whose effects are in the base.
    pub(crate) last: EntryId,
    /// The newest chunk when the base was begun. A replay goes on after it. `None`: the group had no chain yet.
    pub(crate) after: Option<Link>,
}

/// A chunk that a base follows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Link {
    pub(crate) number: u64,
    pub(crate) sha256: String,
    pub(crate) chain_bytes: u64,
    /// The chunk's time, which may be later than that of the base; 0: unknown. An absent field must stay out of the base's hash.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) until_ms: u64,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

#[derive(Serialize, Deserialize)]
struct Sealed {
    format: u32,
    /// The SHA-256 of `base` as JSON without spaces.
    sha256: String,
    base: Base,
    /// Outside `base`, as stored bases have it.
    last_entries: Option<LastEntries>,
}

#[derive(Serialize, Deserialize)]
struct LastEntries {
    /// The SHA-256 of `crc32` as JSON without spaces.
    sha256: String,
    crc32: BTreeMap<u32, u32>,
}

/// What the name of a base begins with. Names sort by this time.
pub(crate) fn stamp(ms: u64) -> String {
    let time = text::time(ms).replace(['-', ':'], "");
    format!("{}Z", time.split('.').next().unwrap_or_default())
}

/// Whether the folder has the name of a base from before `stamp`. Pruning leaves a folder with any other name alone.
pub(crate) fn is_before(name: &str, stamp: &str) -> bool {
    name.split_once('-').is_some_and(|(time, _)| time.len() == stamp.len() && time.starts_with('2') && time < stamp)
}

impl Base {
    pub(crate) fn group(&self, number: u32) -> Option<&BaseGroup> {
        self.groups.iter().find(|group| group.number == number)
    }

    pub(crate) fn link(&self, group: u32) -> Option<&Link> {
        self.group(group)?.after.as_ref()
    }

    /// The index of the first entry of a Raft group that it lacks.
    pub(crate) fn end(&self, group: u32) -> u64 {
        index_after(self.group(group).map(|group| group.last))
    }

    pub(crate) fn encode(&self) -> String {
        let last_entries = Some(LastEntries { sha256: checksum(&self.last_crc32), crc32: self.last_crc32.clone() });
        pretty(&Sealed { format: FORMAT, sha256: checksum(self), base: self.clone(), last_entries })
    }

    /// Reads the object of the base `name`, which people know as `shown`.
    pub(crate) fn decode(name: &str, shown: &str, bytes: &[u8]) -> Result<Self, Error> {
        let Sealed { sha256, mut base, last_entries, .. } = from_json(shown, bytes, FORMAT)?;
        check_seal(shown, &base, &sha256)?;
        if let Some(LastEntries { sha256, crc32 }) = last_entries {
            check_seal(shown, &crc32, &sha256)?;
            base.last_crc32 = crc32;
        }
        if base.name != name {
            return Err(Error::damaged(shown, format!("it belongs to the base {:?}", base.name)));
        }
        Ok(base)
    }
}
