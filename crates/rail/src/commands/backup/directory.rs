//! A backup in a directory of this machine. [`ticketrail_archive::manifest`] describes its files.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};
use ticketrail_archive::Error;
use ticketrail_archive::manifest::{Manifest, NAME, STATE};

use crate::exit::{Exit, Failure};

/// Bytes that are read at one time.
const READ_BYTES: usize = 1 << 20;

/// What to do about a damaged backup.
const DAMAGED: &str = "use another backup, or another copy of this one";

/// The failure, with advice if it is damage.
pub(super) fn advised(error: Error) -> Failure {
    if let Error::Damaged(what) = error { Failure::new(Exit::Failed, what, DAMAGED) } else { error.into() }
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

/// Completes the backup in `dir`, whose files are synced. After a crash, the backup is either complete or has no
/// manifest.
pub(super) fn write(manifest: &Manifest, dir: &Path) -> io::Result<()> {
    let aside = dir.join(format!("{NAME}.tmp"));
    let mut file = File::create_new(&aside)?;
    file.write_all(manifest.encode().as_bytes())?;
    file.sync_all()?;
    fs::rename(&aside, dir.join(NAME))?;
    File::open(dir)?.sync_all()
}

/// Reads the manifest of the backup in `dir`.
pub(super) fn read(dir: &Path) -> Result<Manifest, Failure> {
    let path = dir.join(NAME);
    match open_file(&path).and_then(io::read_to_string) {
        Ok(text) => Manifest::decode(&path.display().to_string(), text.as_bytes()).map_err(advised),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(not_complete(dir)),
        Err(error) => Err(unreadable(&path, &error)),
    }
}

/// Compares each file in `dir` with its size and its checksum. After each read, calls `progress` with the number of bytes.
pub(super) fn verify(manifest: &Manifest, dir: &Path, mut progress: impl FnMut(u64)) -> Result<(), Failure> {
    for file in &manifest.files {
        let path = state_dir(dir).join(&file.name);
        let shown = path.display().to_string();
        match hash_of(&path, &mut progress) {
            Ok((size, sha256)) => file.check(&shown, size, &sha256).map_err(advised)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(Failure::new(
                    Exit::Failed,
                    format!("expected {shown} as it was written, but it is missing"),
                    DAMAGED,
                ));
            }
            Err(error) => return Err(unreadable(&path, &error)),
        }
    }
    Ok(())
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
            return Ok((size, base16ct::lower::encode_string(&hasher.finalize())));
        }
        hasher.update(&buffer[..read]);
        size += read as u64;
        progress(read as u64);
    }
}

#[cfg(test)]
mod tests {
    use ticketrail_archive::manifest::SavedFile;

    use super::*;

    /// A complete backup of two files.
    fn backup() -> (tempfile::TempDir, Manifest) {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir(state_dir(dir.path())).expect("a directory");
        let file = |name: &str, content: &[u8]| {
            fs::write(state_dir(dir.path()).join(name), content).expect("a file");
            SavedFile::new(
                name.to_owned(),
                content.len() as u64,
                base16ct::lower::encode_string(&Sha256::digest(content)),
            )
        };
        let files = vec![file("000007.sst", b"messages"), file("CURRENT", b"MANIFEST-000005\n")];
        let mut manifest = Manifest::default();
        (manifest.term, manifest.index, manifest.files) = (4, 1_234, files);
        write(&manifest, dir.path()).expect("a manifest");
        (dir, manifest)
    }

    /// What verify says of a backup after `harm` was done to it.
    fn after(harm: impl FnOnce(&Path)) -> String {
        let (dir, _) = backup();
        harm(dir.path());
        let read = super::read(dir.path());
        read.and_then(|manifest| verify(&manifest, dir.path(), |_| {})).expect_err("damage").what
    }

    #[test]
    fn a_whole_backup_is_read_as_it_was_written() {
        let (dir, manifest) = backup();
        let read = super::read(dir.path()).expect("a manifest");
        assert_eq!((&read, read.bytes()), (&manifest, 24));
        let mut seen = 0;
        verify(&read, dir.path(), |bytes| seen += bytes).expect("whole");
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
            write(&manifest, dir.path()).expect("a manifest");
            super::read(dir.path()).expect_err("not from a node").what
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
