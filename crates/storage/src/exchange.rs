//! Replaces the content of a data directory, or fills an empty one. After a crash, either the old or the new content is
//! complete.
//!
//! ```text
//! <dir>/recovering/         the new content while it is made; removed at the next opening
//! <dir>/recovered/          the complete new content, which is valid from now on; each opening moves the rest into place
//! <dir>/before-<cluster>/   the old content, as a data directory of its own, if there was any
//! ```

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::error::OpenError;
use crate::files;
use crate::metadata::{FileMetadata, NodeMetadata as _};

/// The directory in which the new content is made.
const MAKING: &str = "recovering";
/// The directory of the new content once it is complete.
const MADE: &str = "recovered";
/// The files and directories that are replaced. The new content has all of them.
const ITEMS: [&str; 6] = ["raft", "sm", "WATERMARK", "PEERS", "RECOVERED", "IDENTITY"];

/// Creates an empty directory for the new content of `dir`.
pub(crate) fn begin(dir: &Path) -> Result<PathBuf, OpenError> {
    let making = dir.join(MAKING);
    files::remove_dir(&making)
        .and_then(|()| files::create_dir(&making))
        .map_err(|error| OpenError::io("create", &making, &error))?;
    Ok(making)
}

/// Makes the new content of `dir` the valid one. All stores of `dir` must be closed.
pub(crate) fn commit(dir: &Path) -> Result<(), OpenError> {
    let making = dir.join(MAKING);
    if let Some(missing) = ITEMS.iter().find(|item| !making.join(item).exists()) {
        return Err(OpenError::corrupt(&making, format!("it has no {missing}"), "try again: nothing has changed"));
    }
    files::sync_all_in(&making)
        .and_then(|()| fs::rename(&making, dir.join(MADE)))
        .and_then(|()| files::sync_dir(dir))
        .map_err(|error| OpenError::io("put the new content in place in", dir, &error))
}

/// Finishes what a crash has interrupted. Removes new content that is incomplete, and moves complete new content into
/// place.
pub(crate) fn finish_interrupted(dir: &Path) -> Result<(), OpenError> {
    let failed = |error: io::Error| OpenError::io("put the new content in place in", dir, &error);
    files::remove_dir(&dir.join(MAKING)).map_err(failed)?;
    let made = dir.join(MADE);
    if !made.exists() {
        return Ok(());
    }
    let before = before(dir)?;
    if let Some(before) = &before {
        files::create_dir(before).map_err(failed)?;
    }
    while let Some((from, to)) = next_move(dir, before.as_deref())? {
        tracing::info!(from = %from.display(), to = %to.display(), "puts what was recovered in place");
        // The new name is synced before the removal of the old one, and both before the next move.
        fs::rename(&from, &to)
            .and_then(|()| files::sync_dir(files::parent(&to)))
            .and_then(|()| files::sync_dir(files::parent(&from)))
            .map_err(failed)?;
    }
    files::remove_dir(&made).and_then(|()| files::sync_dir(dir)).map_err(failed)
}

/// The directory for the old content, named after its cluster. `None`: there was none, because the new content is that
/// of a backup.
fn before(dir: &Path) -> Result<Option<PathBuf>, OpenError> {
    let made = dir.join(MADE);
    let newest_dir = if made.join("RECOVERED").exists() { made } else { dir.to_path_buf() };
    let recoveries = FileMetadata::open(&newest_dir)?.recoveries()?;
    Ok(recoveries.last().map(|newest| dir.join(format!("before-{}", newest.from))))
}

/// The next file or directory to move. `None`: everything is in place.
fn next_move(dir: &Path, before: Option<&Path>) -> Result<Option<(PathBuf, PathBuf)>, OpenError> {
    let Some(item) = ITEMS.iter().find(|item| dir.join(MADE).join(item).exists()) else { return Ok(None) };
    let (new, live) = (dir.join(MADE).join(item), dir.join(item));
    if !live.exists() {
        return Ok(Some((new, live)));
    }
    // If the new item has not been moved yet, the live one is the old one.
    match before {
        Some(before) => Ok(Some((live, before.join(item)))),
        None => Err(OpenError::corrupt(&live, "it is in the way of the restore", "restore into an empty directory")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{ClusterId, Identity};
    use crate::metadata::Recovery;

    fn identity(cluster: u8) -> Identity {
        Identity { cluster: ClusterId([cluster; 16]), node: 3, incarnation: 1, was_member: true }
    }

    /// Creates a directory of `cluster` with all items.
    fn fill(dir: &Path, cluster: u8) {
        fs::create_dir_all(dir.join("raft")).unwrap();
        fs::create_dir_all(dir.join("sm/1")).unwrap();
        for file in ["raft/000001.sst", "sm/1/CURRENT", "WATERMARK", "PEERS"] {
            fs::write(dir.join(file), [cluster]).unwrap();
        }
        identity(cluster).write(&dir.join("IDENTITY")).unwrap();
    }

    fn check(dir: &Path, cluster: u8) {
        for file in ["raft/000001.sst", "sm/1/CURRENT", "WATERMARK", "PEERS"] {
            assert_eq!(fs::read(dir.join(file)).unwrap(), [cluster], "{file}");
        }
        assert_eq!(Identity::read(&dir.join("IDENTITY")), Ok(Some(identity(cluster))));
    }

    /// A data directory with old content of cluster 1, and new content of cluster 2 that is still being made.
    fn making() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        fill(dir.path(), 1);
        let new = begin(dir.path()).unwrap();
        fill(&new, 2);
        let recovery = Recovery { from: ClusterId([1; 16]), node: 3, at_ms: 7, last: None };
        FileMetadata::open(&new).unwrap().set_recoveries(&[recovery]).unwrap();
        dir
    }

    #[test]
    fn a_crash_after_any_move_leaves_a_directory_that_goes_on_with_the_new_content() {
        for crash_after in 0.. {
            let dir = making();
            let dir = dir.path();
            commit(dir).unwrap();
            let old = before(dir).unwrap().unwrap();
            files::create_dir(&old).unwrap();
            let moved = (0..crash_after)
                .map_while(|_| next_move(dir, Some(&old)).unwrap())
                .map(|(from, to)| fs::rename(from, to));
            let moved = moved.filter(|moved| moved.is_ok()).count();
            finish_interrupted(dir).unwrap();
            check(dir, 2);
            check(&old, 1);
            assert!(old.ends_with("before-01010101010101010101010101010101"));
            assert!(!dir.join(MADE).exists() && !dir.join(MAKING).exists());
            finish_interrupted(dir).unwrap();
            check(dir, 2);
            if moved < crash_after {
                assert_eq!(moved, 11, "the old directory had no RECOVERED");
                return;
            }
        }
    }

    #[test]
    fn a_crash_after_any_move_leaves_an_empty_directory_that_is_filled() {
        for crash_after in 0..=ITEMS.len() {
            let dir = tempfile::tempdir().unwrap();
            let dir = dir.path();
            let new = begin(dir).unwrap();
            fill(&new, 2);
            FileMetadata::open(&new).unwrap().set_recoveries(&[]).unwrap();
            commit(dir).unwrap();
            for _ in 0..crash_after {
                let (from, to) = next_move(dir, None).unwrap().unwrap();
                fs::rename(from, to).unwrap();
            }
            finish_interrupted(dir).unwrap();
            check(dir, 2);
            let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
            assert_eq!(names.filter(|name| !ITEMS.contains(&name.as_str())).count(), 0, "nothing else is left");
        }
    }

    #[test]
    fn a_crash_before_the_new_content_is_whole_leaves_the_old_one() {
        let dir = making();
        fs::remove_file(dir.path().join(MAKING).join("IDENTITY")).unwrap();
        assert!(commit(dir.path()).unwrap_err().to_string().contains("IDENTITY"));
        finish_interrupted(dir.path()).unwrap();
        check(dir.path(), 1);
        assert!(!dir.path().join(MAKING).exists());
    }
}
