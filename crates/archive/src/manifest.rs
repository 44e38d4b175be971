//! The file that says what belongs in a backup:
//!
//! ```text
//! MANIFEST.json   written last, so a backup without it is not complete
//! state/          the files of a checkpoint, as the node has sent them
//! ```

use std::collections::BTreeSet;
use std::path::{Component, Path};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use ticketrail_client::BackupInfo;

use crate::{Error, text};

/// The newest format that this program knows. A new field needs a new format: the checksum covers all fields.
const FORMAT: u32 = 1;
/// The manifest's name in a backup.
pub const NAME: &str = "MANIFEST.json";
/// The folder with the other files.
pub const STATE: &str = "state";

/// What a backup is of, and its files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Manifest {
    /// The cluster's id, in hexadecimal.
    pub cluster_id: String,
    /// The Raft id of the node that gave it.
    pub node_id: u64,
    /// The version of that node.
    pub version: String,
    /// The term of the last log entry whose effects are in it.
    pub term: u64,
    /// The index of that entry.
    pub index: u64,
    /// The cluster time of the state, as RFC 3339.
    pub cluster_time: String,
    /// The files in `state`.
    pub files: Vec<SavedFile>,
}

/// A file of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SavedFile {
    /// Its name.
    pub name: String,
    /// Its size in bytes.
    pub size: u64,
    /// Its SHA-256, as `sha256sum` prints it.
    pub sha256: String,
}

impl SavedFile {
    /// A file with these fields.
    pub fn new(name: String, size: u64, sha256: String) -> Self {
        Self { name, size, sha256 }
    }

    /// Fails unless this is the size and the SHA-256 of the file, which people know as `shown`.
    pub fn check(&self, shown: &str, size: u64, sha256: &str) -> Result<(), Error> {
        if size != self.size {
            return Err(Error::damaged(shown, format!("it has {size} bytes instead of {}", self.size)));
        }
        if sha256 != self.sha256 {
            return Err(Error::damaged(shown, format!("its checksum is {sha256} instead of {}", self.sha256)));
        }
        Ok(())
    }
}

/// The content of `MANIFEST.json`.
#[derive(Serialize, Deserialize)]
struct Sealed {
    format: u32,
    /// The SHA-256 of `backup` as JSON without spaces.
    sha256: String,
    backup: Manifest,
}

/// Reads a JSON object whose field `format` is at most `known`. The format comes first: a newer one may have another shape.
pub fn from_json<T: DeserializeOwned>(shown: &str, bytes: &[u8], known: u32) -> Result<T, Error> {
    #[derive(Deserialize)]
    struct Format {
        format: u32,
    }
    let damaged = |error| Error::damaged(shown, error);
    match serde_json::from_slice(bytes).map_err(damaged)? {
        Format { format } if format > known => Err(Error::too_new(shown, known, format)),
        Format { .. } => serde_json::from_slice(bytes).map_err(damaged),
    }
}

/// The SHA-256 of a value as JSON without spaces.
pub(crate) fn checksum(value: &impl Serialize) -> String {
    // Numbers, texts and lists always have a JSON form.
    text::sha256(&serde_json::to_vec(value).unwrap_or_default())
}

/// Refuses a value whose checksum is not `expected`.
pub(crate) fn check_seal(shown: &str, value: &impl Serialize, expected: &str) -> Result<(), Error> {
    let found = checksum(value);
    if found == expected {
        Ok(())
    } else {
        Err(Error::damaged(shown, format!("its checksum is {found} instead of {expected}")))
    }
}

/// A value as the content of a file.
pub(crate) fn pretty(value: &impl Serialize) -> String {
    serde_json::to_string_pretty(value).unwrap_or_default() + "\n"
}

impl Manifest {
    /// The manifest of a backup that begins. Its files have no checksums yet.
    pub fn of(info: &BackupInfo) -> Self {
        let BackupInfo { cluster_id, node_id, version, term, index, cluster_time, files } = info.clone();
        let files = files.into_iter().map(|file| SavedFile::new(file.name, file.size, String::new())).collect();
        let cluster_time = text::time(text::unix_ms(cluster_time));
        Self { cluster_id, node_id, version, term, index, cluster_time, files }
    }

    /// The content of its file.
    pub fn encode(&self) -> String {
        pretty(&Sealed { format: FORMAT, sha256: checksum(self), backup: self.clone() })
    }

    /// Reads the content of a file that people know as `shown`.
    pub fn decode(shown: &str, bytes: &[u8]) -> Result<Self, Error> {
        let Sealed { sha256, backup, .. } = from_json(shown, bytes, FORMAT)?;
        check_seal(shown, &backup, &sha256)?;
        backup.check().map_err(|reason| Error::damaged(shown, reason))?;
        Ok(backup)
    }

    /// Checks what no node would send: a file outside the directory, two files of one name, or more bytes than can be counted.
    fn check(&self) -> Result<(), String> {
        let mut names = BTreeSet::new();
        let mut bytes = 0u64;
        for SavedFile { name, size, .. } in &self.files {
            let mut parts = Path::new(name).components();
            if !matches!((parts.next(), parts.next()), (Some(Component::Normal(part)), None) if part == name.as_str()) {
                return Err(format!("it names {name:?}, which is not a file in the backup"));
            }
            if !names.insert(name) {
                return Err(format!("it names {name:?} twice"));
            }
            bytes = bytes.checked_add(*size).ok_or("its files are larger than any disk")?;
        }
        Ok(())
    }

    /// The size of all files, in bytes.
    pub fn bytes(&self) -> u64 {
        self.files.iter().fold(0, |bytes, file| bytes.saturating_add(file.size))
    }
}
