//! The directory of a backup, and the file that says what belongs in it:
//!
//! ```text
//! <dir>/MANIFEST.json   written last, so a backup without it is not complete
//! <dir>/state/          the files of a checkpoint, as the node has sent them
//! ```

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Component, Path, PathBuf};

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::exit::{Exit, Failure};
use crate::output::hex;

/// The newest format that this program knows. A new field needs a new format: the checksum covers all fields.
const FORMAT: u32 = 1;
const NAME: &str = "MANIFEST.json";
const STATE: &str = "state";
/// Bytes that are read at one time.
const READ_BYTES: usize = 1 << 20;

/// What a backup is of, and its files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// The cluster's id, in hexadecimal.
    pub(super) cluster_id: String,
    /// The Raft id of the node that gave it.
    pub(super) node_id: u64,
    /// The version of that node.
    pub(super) version: String,
    /// The term of the last log entry whose effects are in it.
    pub(super) term: u64,
    /// The index of that entry.
    pub(super) index: u64,
    /// The cluster time of the state, as RFC 3339.
    pub(super) cluster_time: String,
    /// The files in `state`.
    pub(super) files: Vec<SavedFile>,
}

/// A file of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedFile {
    /// Its name.
    pub(super) name: String,
    /// Its size in bytes.
    pub(super) size: u64,
    /// Its SHA-256, as `sha256sum` prints it.
    pub(super) sha256: String,
}

/// The content of `MANIFEST.json`.
#[derive(Serialize, Deserialize)]
struct Sealed {
    format: u32,
    /// The SHA-256 of `backup` as JSON without spaces.
    sha256: String,
    backup: Manifest,
}

/// What every format has.
#[derive(Deserialize)]
struct Format {
    format: u32,
}

/// What to do about a damaged backup.
const DAMAGED: &str = "use another backup, or another copy of this one";

/// A file is not as it was written.
fn changed(path: &Path, reason: impl Display) -> Failure {
    Failure::new(Exit::Failed, format!("expected {} as it was written, but {reason}", path.display()), DAMAGED)
}

/// A file cannot be read.
fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::plain(Exit::Failed, format!("expected to read {}, but {error}", path.display()))
}

/// Why a directory without a manifest is no backup.
fn not_complete(dir: &Path) -> Failure {
    let path = dir.display();
    let other = "name a directory created by `rail backup create`";
    if !dir.is_dir() {
        return Failure::new(
            Exit::NotFound,
            format!("expected a backup in {path}, but there is no such directory"),
            other,
        );
    }
    if !dir.join(STATE).is_dir() {
        let what = format!("expected a backup in {path}, but it has neither {NAME} nor {STATE}");
        return Failure::new(Exit::NotFound, what, other);
    }
    let what =
        format!("expected a complete backup in {path}, but it has no {NAME}: `rail backup create` was interrupted");
    Failure::new(Exit::Failed, what, "delete it, and make a new one")
}

/// The directory with the files of the state.
pub(super) fn state_dir(dir: &Path) -> PathBuf {
    dir.join(STATE)
}

impl Manifest {
    /// Completes the backup in `dir`, whose files are synced. After a crash, the backup is either complete or has no
    /// manifest.
    pub(super) fn write(&self, dir: &Path) -> io::Result<()> {
        let sealed = Sealed { format: FORMAT, sha256: self.checksum()?, backup: self.clone() };
        let aside = dir.join(format!("{NAME}.tmp"));
        let mut file = File::create_new(&aside)?;
        file.write_all((serde_json::to_string_pretty(&sealed)? + "\n").as_bytes())?;
        file.sync_all()?;
        fs::rename(&aside, dir.join(NAME))?;
        File::open(dir)?.sync_all()
    }

    /// Reads the manifest of the backup in `dir`.
    pub(super) fn read(dir: &Path) -> Result<Self, Failure> {
        let path = dir.join(NAME);
        let text = match open_file(&path).and_then(io::read_to_string) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(not_complete(dir)),
            Err(error) => return Err(unreadable(&path, &error)),
        };
        let Format { format } = serde_json::from_str(&text).map_err(|error| changed(&path, error))?;
        if format > FORMAT {
            let what = format!(
                "expected a backup of format {FORMAT} or older in {}, but it has format {format}",
                dir.display()
            );
            return Err(Failure::new(Exit::Failed, what, "use the version of rail that made it, or a later one"));
        }
        let Sealed { sha256, backup, .. } = serde_json::from_str(&text).map_err(|error| changed(&path, error))?;
        let found = backup.checksum()?;
        if found != sha256 {
            return Err(changed(&path, format!("its checksum is {found} instead of {sha256}")));
        }
        backup.check().map_err(|reason| changed(&path, reason))?;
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

    /// Compares each file in `dir` with its size and its checksum. After each read, calls `progress` with the number of bytes.
    pub(super) fn verify(&self, dir: &Path, mut progress: impl FnMut(u64)) -> Result<(), Failure> {
        for file in &self.files {
            let path = state_dir(dir).join(&file.name);
            let found = match hash_of(&path, &mut progress) {
                Ok(found) => found,
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(changed(&path, "it is missing")),
                Err(error) => return Err(unreadable(&path, &error)),
            };
            let reason = match found {
                (size, _) if size != file.size => format!("it has {size} bytes instead of {}", file.size),
                (_, sha256) if sha256 != file.sha256 => format!("its checksum is {sha256} instead of {}", file.sha256),
                _ => continue,
            };
            return Err(changed(&path, reason));
        }
        Ok(())
    }

    /// The size of all files, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.size).sum()
    }

    fn checksum(&self) -> io::Result<String> {
        Ok(hex(&Sha256::digest(serde_json::to_vec(self)?)))
    }
}

/// Opens a file. A pipe would never end, and is refused.
fn open_file(path: &Path) -> io::Result<File> {
    if fs::metadata(path)?.is_file() { File::open(path) } else { Err(io::Error::other("it is not a file")) }
}

/// The size and the SHA-256 of a file.
fn hash_of(path: &Path, progress: &mut impl FnMut(u64)) -> io::Result<(u64, String)> {
    let (mut file, mut hasher) = (open_file(path)?, Sha256::new());
    let (mut buffer, mut size) = (vec![0; READ_BYTES], 0);
    loop {
        let read = file.read(&mut buffer)?;
        if read == 0 {
            return Ok((size, hex(&hasher.finalize())));
        }
        hasher.update(&buffer[..read]);
        size += read as u64;
        progress(read as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A complete backup of two files.
    fn backup() -> (tempfile::TempDir, Manifest) {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir(state_dir(dir.path())).expect("a directory");
        let file = |name: &str, content: &[u8]| {
            fs::write(state_dir(dir.path()).join(name), content).expect("a file");
            SavedFile { name: name.to_owned(), size: content.len() as u64, sha256: hex(&Sha256::digest(content)) }
        };
        let files = vec![file("000007.sst", b"messages"), file("CURRENT", b"MANIFEST-000005\n")];
        let manifest = Manifest {
            cluster_id: "5b1a0aeea77a1fff54c0e013e7e929c9".to_owned(),
            node_id: 3,
            version: "0.1.0".to_owned(),
            term: 4,
            index: 1_234,
            cluster_time: "2026-12-24T12:00:00.000Z".to_owned(),
            files,
        };
        manifest.write(dir.path()).expect("a manifest");
        (dir, manifest)
    }

    /// What verify says of a backup after `harm` was done to it.
    fn after(harm: impl FnOnce(&Path)) -> String {
        let (dir, _) = backup();
        harm(dir.path());
        let read = Manifest::read(dir.path());
        read.and_then(|manifest| manifest.verify(dir.path(), |_| {})).expect_err("damage").what
    }

    #[test]
    fn a_whole_backup_is_read_as_it_was_written() {
        let (dir, manifest) = backup();
        let read = Manifest::read(dir.path()).expect("a manifest");
        assert_eq!((&read, read.bytes()), (&manifest, 24));
        let mut seen = 0;
        read.verify(dir.path(), |bytes| seen += bytes).expect("whole");
        assert_eq!(seen, 24);
    }

    #[test]
    fn each_kind_of_damage_is_named() {
        let table = state_dir(Path::new("")).join("000007.sst");
        let missing = after(|dir| fs::remove_file(dir.join(&table)).expect("a file"));
        assert!(missing.contains("000007.sst") && missing.ends_with("it is missing"), "{missing}");
        let flipped = after(|dir| fs::write(dir.join(&table), b"messagez").expect("a file"));
        assert!(flipped.contains("000007.sst") && flipped.contains("checksum"), "{flipped}");
        let truncated = after(|dir| fs::write(dir.join(&table), b"mess").expect("a file"));
        assert!(truncated.ends_with("it has 4 bytes instead of 8"), "{truncated}");
        let interrupted = after(|dir| fs::remove_file(dir.join(NAME)).expect("a file"));
        assert!(interrupted.contains("interrupted"), "{interrupted}");
        let foreign = after(|dir| {
            fs::remove_file(dir.join(NAME)).expect("a file");
            fs::remove_dir_all(dir.join(STATE)).expect("a directory");
        });
        assert!(foreign.contains("neither MANIFEST.json nor state"), "{foreign}");
        let gone = after(|dir| fs::remove_dir_all(dir).expect("a directory"));
        assert!(gone.contains("no such directory"), "{gone}");
    }

    #[test]
    fn what_no_node_sends_is_refused() {
        let refused = |change: &dyn Fn(&mut Vec<SavedFile>)| {
            let (dir, mut manifest) = backup();
            change(&mut manifest.files);
            fs::remove_file(dir.path().join(NAME)).expect("a file");
            manifest.write(dir.path()).expect("a manifest");
            Manifest::read(dir.path()).expect_err("not from a node").what
        };
        for (name, said) in [
            ("../CURRENT", "not a file in the backup"),
            ("a/b", "not a file"),
            ("", "not a file"),
            ("CURRENT", "twice"),
        ] {
            let error = refused(&|files| name.clone_into(&mut files[0].name));
            assert!(error.contains(said), "{error}");
        }
        let large = refused(&|files| files.iter_mut().for_each(|file| file.size = u64::MAX));
        assert!(large.contains("larger than any disk"), "{large}");
        let pipe = after(|dir| {
            let table = state_dir(dir).join("CURRENT");
            fs::remove_file(&table).expect("a file");
            fs::create_dir(&table).expect("a directory");
        });
        assert!(pipe.contains("it is not a file"), "{pipe}");
    }

    #[test]
    fn a_changed_manifest_and_a_newer_one_are_refused() {
        let change = |from: &'static str, to: &'static str| {
            after(|dir| {
                let text = fs::read_to_string(dir.join(NAME)).expect("a manifest");
                assert!(text.contains(from), "{text}");
                fs::write(dir.join(NAME), text.replacen(from, to, 1)).expect("a manifest");
            })
        };
        let later = change("\"index\": 1234", "\"index\": 1235");
        assert!(later.contains("MANIFEST.json") && later.contains("checksum"), "{later}");
        let newer = change("\"format\": 1", "\"format\": 2");
        assert!(newer.contains("format 1 or older") && newer.contains("has format 2"), "{newer}");
        let cut = after(|dir| fs::write(dir.join(NAME), "{\"format\": 1").expect("a manifest"));
        assert!(cut.contains("MANIFEST.json"), "{cut}");
    }
}
