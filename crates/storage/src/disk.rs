//! Watches the free space on the disk. It keeps a ballast file, and deletes that to gain space when the disk is nearly
//! full.
//!
//! ```text
//! free ≥ low + slack     Ok: the ballast is created again if it was deleted and still fits
//! free < low             Low: accept no new messages; settling, deleting and compacting go on
//! free < low / 2         VeryLow: as Low, and settlements store next to nothing
//! free < critical        Critical: as VeryLow, and the ballast is deleted to make room for compactions
//! ```
//!
//! Some file systems, such as ZFS, reserve no blocks for a file that has not been written. There the ballast is tried once.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use nix::errno::Errno;
use nix::fcntl::posix_fallocate;
use nix::sys::statvfs::statvfs;
use parking_lot::Mutex;

use crate::error::OpenError;
use crate::files;

/// How much free space the disk has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskState {
    /// Enough free space.
    Ok,
    /// Less than `low`: accept no new messages.
    Low,
    /// Less than half of `low`: store no outputs of some size, and no texts of failures.
    VeryLow,
    /// Less than `critical`: the ballast has been deleted.
    Critical,
}

/// The limits, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskOptions {
    /// With less free space than this, the disk is low. Must be at least `critical + ballast + slack`. Otherwise the space
    /// that the deleted ballast gives back would look like recovery.
    pub low: u64,
    /// With less free space than this, the ballast is deleted.
    pub critical: u64,
    /// How far the free space must rise above a limit before the state gets better again.
    pub slack: u64,
    /// The size of the ballast. 0: there is none.
    pub ballast: u64,
}

impl Default for DiskOptions {
    fn default() -> Self {
        DiskOptions { low: 1 << 30, critical: 256 << 20, slack: 64 << 20, ballast: 256 << 20 }
    }
}

/// Reports the free bytes of a disk that this process may use.
pub trait FreeSpace: Send + Sync + 'static {
    /// The free bytes.
    fn free(&self) -> io::Result<u64>;
}

/// Reports the free space of the file system that holds a directory.
#[derive(Debug, Clone)]
pub struct FileSystem(pub PathBuf);

impl FreeSpace for FileSystem {
    fn free(&self) -> io::Result<u64> {
        let stat = statvfs(&self.0).map_err(io::Error::from)?;
        Ok(stat.blocks_available().saturating_mul(stat.fragment_size()))
    }
}

/// Watches one disk. It has no thread, so its owner must call `check` regularly.
pub struct DiskGuard {
    ballast: PathBuf,
    options: DiskOptions,
    free: Box<dyn FreeSpace>,
    reserve: Reserve,
    /// Whether the file system has shown that it reserves nothing for the ballast.
    reserves_nothing: AtomicBool,
    /// Held during a check.
    checking: Mutex<()>,
    /// Never held while the disk is asked: each enqueue and each message between nodes reads it.
    state: Mutex<DiskState>,
}

/// Asks the file system for the blocks of a file of this size.
type Reserve = fn(&File, i64) -> nix::Result<()>;

impl DiskGuard {
    /// Watches the disk whose free space `free` reports, and makes a first check. `ballast` is the ballast file.
    pub fn open(ballast: &Path, options: DiskOptions, free: Box<dyn FreeSpace>) -> Result<DiskGuard, OpenError> {
        Self::open_with(ballast, options, free, |file, size| posix_fallocate(file, 0, size))
    }

    fn open_with(
        ballast: &Path,
        options: DiskOptions,
        free: Box<dyn FreeSpace>,
        reserve: Reserve,
    ) -> Result<DiskGuard, OpenError> {
        let least = options.critical.saturating_add(options.ballast).saturating_add(options.slack);
        if options.low < least {
            return Err(OpenError::Io {
                action: "guard the disk by",
                path: ballast.to_path_buf(),
                reason: format!(
                    "its low mark of {} bytes is below critical + ballast + slack = {least} bytes; raise it",
                    options.low
                ),
            });
        }
        let guard = DiskGuard {
            ballast: ballast.to_path_buf(),
            options,
            free,
            reserve,
            reserves_nothing: AtomicBool::new(false),
            checking: Mutex::new(()),
            state: Mutex::new(DiskState::Ok),
        };
        guard.check().map_err(|error| OpenError::io("look after", ballast, &error))?;
        Ok(guard)
    }

    /// The result of the last check.
    pub fn state(&self) -> DiskState {
        *self.state.lock()
    }

    /// Checks the free space. Deletes the ballast or creates it again, as needed.
    pub fn check(&self) -> io::Result<DiskState> {
        let _checking = self.checking.lock();
        let (free, state) = (self.free.free()?, self.state());
        let next = self.options.next(state, free);
        if next != state {
            tracing::warn!(free, from = ?state, to = ?next, "the disk's free space level has changed");
        }
        *self.state.lock() = next;
        match next {
            DiskState::Ok => self.put_back_ballast(free)?,
            DiskState::Low | DiskState::VeryLow => {}
            DiskState::Critical => self.release_ballast()?,
        }
        Ok(next)
    }

    /// Deletes the ballast in any state. It is created again when there is space.
    pub fn release_ballast(&self) -> io::Result<()> {
        match fs::remove_file(&self.ballast) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn put_back_ballast(&self, free: u64) -> io::Result<()> {
        let size = self.options.ballast;
        let fits = free >= self.options.low.saturating_add(self.options.slack).saturating_add(size);
        if size == 0
            || !fits
            || self.reserves_nothing.load(Ordering::Relaxed)
            || is_whole(&fs::metadata(&self.ballast), size)
        {
            return Ok(());
        }
        match allocate(&self.ballast, size, self.reserve) {
            Ok(true) => Ok(()),
            Ok(false) => {
                self.reserves_nothing.store(true, Ordering::Relaxed);
                tracing::warn!(
                    path = %self.ballast.display(),
                    "this file system reserves no space for the ballast, so deleting it will make no room on a full disk; \
                     keep a reserve by the file system's own means, and set ballast_bytes to 0"
                );
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::StorageFull => self.release_ballast(),
            Err(error) => Err(error),
        }
    }
}

impl DiskOptions {
    fn next(&self, now: DiskState, free: u64) -> DiskState {
        let below = |mark: u64, in_it: bool| free < if in_it { mark.saturating_add(self.slack) } else { mark };
        if below(self.critical, now == DiskState::Critical) {
            DiskState::Critical
        } else if below(self.low / 2, now >= DiskState::VeryLow) {
            DiskState::VeryLow
        } else if below(self.low, now >= DiskState::Low) {
            DiskState::Low
        } else {
            DiskState::Ok
        }
    }
}

/// Whether a file has this size, and blocks for all of it.
fn is_whole(file: &io::Result<fs::Metadata>, size: u64) -> bool {
    file.as_ref().is_ok_and(|found| found.len() == size && found.blocks().saturating_mul(512) >= size)
}

/// Creates a file and asks for all of its blocks. Returns whether it got them.
fn allocate(path: &Path, size: u64, reserve: Reserve) -> io::Result<bool> {
    let file = File::create(path)?;
    match reserve(&file, i64::try_from(size).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?) {
        // POSIX has both for a file system that cannot do it.
        Ok(()) | Err(Errno::EOPNOTSUPP | Errno::EINVAL) => {}
        Err(error) => return Err(error.into()),
    }
    file.sync_all()?;
    files::sync_dir(files::parent(path))?;
    Ok(is_whole(&file.metadata(), size))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicU64;

    use super::*;

    const KIB: u64 = 1024;
    const OPTIONS: DiskOptions =
        DiskOptions { low: 1000 * KIB, critical: 200 * KIB, slack: 50 * KIB, ballast: 100 * KIB };

    #[derive(Clone)]
    struct Pretend(Arc<AtomicU64>);

    impl FreeSpace for Pretend {
        fn free(&self) -> io::Result<u64> {
            Ok(self.0.load(Ordering::SeqCst))
        }
    }

    #[test]
    fn marks_ballast_and_recovery() {
        let dir = tempfile::tempdir().unwrap();
        let ballast = dir.path().join("ballast");
        let free = Pretend(Arc::new(AtomicU64::new(5000 * KIB)));
        let guard = DiskGuard::open(&ballast, OPTIONS, Box::new(free.clone())).unwrap();
        let look = |bytes: u64| {
            free.0.store(bytes, Ordering::SeqCst);
            assert_eq!(guard.check().unwrap(), guard.state());
            (guard.state(), ballast.exists())
        };
        assert_eq!((guard.state(), ballast.exists()), (DiskState::Ok, true));
        assert!(fs::metadata(&ballast).unwrap().blocks() * 512 >= OPTIONS.ballast);
        assert_eq!(look(1000 * KIB), (DiskState::Ok, true));
        assert_eq!(look(999 * KIB), (DiskState::Low, true));
        assert_eq!(look(1020 * KIB), (DiskState::Low, true));
        assert_eq!(look(499 * KIB), (DiskState::VeryLow, true));
        assert_eq!(look(199 * KIB), (DiskState::Critical, false));
        assert_eq!(look(240 * KIB), (DiskState::Critical, false));
        assert_eq!(look(299 * KIB), (DiskState::VeryLow, false));
        assert_eq!(look(549 * KIB), (DiskState::VeryLow, false));
        assert_eq!(look(550 * KIB), (DiskState::Low, false));
        assert_eq!(look(1049 * KIB), (DiskState::Low, false));
        assert_eq!(look(1050 * KIB), (DiskState::Ok, false), "the ballast does not fit yet");
        assert_eq!(look(1150 * KIB), (DiskState::Ok, true));
        guard.release_ballast().unwrap();
        assert_eq!(look(1100 * KIB), (DiskState::Ok, false));
    }

    #[test]
    fn a_ballast_that_reserves_nothing_is_made_once() {
        let sparse: Reserve = |file, size| nix::unistd::ftruncate(file, size);
        let unsupported: Reserve = |_, _| Err(Errno::EOPNOTSUPP);
        for reserve in [sparse, unsupported] {
            let dir = tempfile::tempdir().unwrap();
            let ballast = dir.path().join("ballast");
            let free = Pretend(Arc::new(AtomicU64::new(5000 * KIB)));
            let guard = DiskGuard::open_with(&ballast, OPTIONS, Box::new(free.clone()), reserve).unwrap();
            // To make it again would empty it.
            fs::write(&ballast, "the first").unwrap();
            assert_eq!(guard.check().unwrap(), DiskState::Ok);
            assert_eq!(fs::read(&ballast).unwrap(), b"the first");
            for (bytes, state) in [(100 * KIB, DiskState::Critical), (5000 * KIB, DiskState::Ok)] {
                free.0.store(bytes, Ordering::SeqCst);
                assert_eq!((guard.check().unwrap(), ballast.exists()), (state, false));
            }
        }
    }

    #[test]
    fn the_state_can_be_read_while_a_check_waits_for_the_disk() {
        static GUARD: std::sync::OnceLock<DiskGuard> = std::sync::OnceLock::new();
        let reserve: Reserve = |file, size| {
            assert!(GUARD.get().is_none_or(|guard| !guard.state.is_locked()));
            posix_fallocate(file, 0, size)
        };
        let dir = tempfile::tempdir().unwrap();
        let ballast = dir.path().join("ballast");
        let free = Box::new(Pretend(Arc::new(AtomicU64::new(5000 * KIB))));
        let opened = DiskGuard::open_with(&ballast, OPTIONS, free, reserve).unwrap();
        let guard = GUARD.get_or_init(|| opened);
        guard.release_ballast().unwrap();
        assert_eq!((guard.check().unwrap(), ballast.exists()), (DiskState::Ok, true));
    }

    #[test]
    fn marks_that_flap_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let options = DiskOptions { low: 300 * KIB, ..OPTIONS };
        let free = Pretend(Arc::new(AtomicU64::new(5000 * KIB)));
        let refused = DiskGuard::open(&dir.path().join("ballast"), options, Box::new(free)).err().unwrap();
        assert!(refused.to_string().contains("raise it"), "{refused}");
    }

    #[test]
    fn a_real_file_system_tells_its_room() {
        let dir = tempfile::tempdir().unwrap();
        assert!(FileSystem(dir.path().to_path_buf()).free().unwrap() > 0);
        assert!(FileSystem(dir.path().join("absent")).free().is_err());
    }
}
