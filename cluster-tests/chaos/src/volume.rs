//! The disk of a node.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::statvfs::statvfs;
use ticketrail_disk::LossyDisk;

use crate::program::run;

/// The kind of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disk {
    /// A directory on the disk of this machine.
    Plain,
    /// A disk in memory, with this size in MiB.
    Memory(u32),
    /// A separate file system (ext4) with this size in MiB, in a file on the disk of this machine.
    Own(u32),
    /// A disk that loses everything that was not synced when its power is cut.
    Lossy,
}

/// A disk, mounted on the data directory of a node. The kernel unmounts it together with the last process of the drill.
pub struct Volume {
    dir: PathBuf,
    disk: Disk,
    lossy: Option<LossyDisk>,
}

impl Volume {
    /// Creates a disk and mounts it on `dir`, which is created too.
    ///
    /// # Errors
    /// If it cannot be mounted.
    pub fn make(dir: &Path, disk: Disk) -> anyhow::Result<Self> {
        fs::create_dir_all(dir).with_context(|| format!("make {}", dir.display()))?;
        let place = dir.to_str().context("expected a path that is text")?;
        let mut lossy = None;
        match disk {
            Disk::Plain => {}
            Disk::Lossy => {
                let backing = PathBuf::from(format!("{place}.backing"));
                fs::create_dir_all(&backing)?;
                lossy = Some(LossyDisk::mount(&backing, dir)?);
            }
            Disk::Memory(mib) => {
                run(&["mount", "-t", "tmpfs", "-o", &format!("size={mib}m"), "tmpfs", place])?;
            }
            Disk::Own(mib) => {
                let image = format!("{place}.img");
                run(&["fallocate", "-l", &format!("{mib}MiB"), &image])?;
                run(&["mkfs.ext4", "-q", "-F", "-E", "lazy_itable_init=0,nodiscard", &image])?;
                run(&["mount", "-o", "loop", &image, place])?;
                // A node refuses a data directory with files that are not its own.
                let _ = fs::remove_dir(dir.join("lost+found"));
            }
        }
        Ok(Self { dir: dir.to_owned(), disk, lossy })
    }

    /// Where the disk is mounted.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The kind of the disk.
    pub fn disk(&self) -> Disk {
        self.disk
    }

    /// The disk that loses unsynced data, to cut its power.
    ///
    /// # Errors
    /// If the disk is of another kind.
    pub fn lossy(&self) -> anyhow::Result<&LossyDisk> {
        self.lossy.as_ref().context("expected a disk that forgets what was not synced")
    }

    /// The free space in bytes.
    ///
    /// # Errors
    /// If the disk does not answer.
    pub fn free(&self) -> anyhow::Result<u64> {
        let stat = statvfs(&self.dir).with_context(|| format!("ask {} how much is free", self.dir.display()))?;
        Ok(stat.blocks_available() * stat.fragment_size())
    }

    /// Fills the disk until `left` bytes are free. It first frees the space from an earlier call.
    ///
    /// # Errors
    /// If it cannot be filled.
    pub fn fill(&self, left: u64) -> anyhow::Result<()> {
        self.clear()?;
        let size = i64::try_from(self.free()?.saturating_sub(left))?;
        let filler = fs::File::create(self.filler()).context("create the file that fills the disk")?;
        allocate_up_to(size, |offset, length| fallocate(&filler, FallocateFlags::empty(), offset, length))
            .context("fill the disk")
    }

    /// Frees the space that [`fill`](Self::fill) took.
    ///
    /// # Errors
    /// If the file cannot be removed.
    pub fn clear(&self) -> anyhow::Result<()> {
        match fs::remove_file(self.filler()) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error).context("make room again"),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Freezes the disk. A process that writes to it then waits until the disk is thawed, even if it is killed.
    ///
    /// # Errors
    /// If the disk cannot be frozen.
    pub fn freeze(&self) -> anyhow::Result<Frozen> {
        let note = self.dir.with_extension(FROZEN);
        // This file comes first, so that the next run knows about the frozen disk.
        fs::write(&note, self.dir.to_str().context("expected a path that is text")?)?;
        run(&["fsfreeze", "--freeze", self.dir.to_str().context("expected a path that is text")?])?;
        Ok(Frozen { dir: self.dir.clone(), note, thawed: false })
    }

    /// The number of the block device, as `major:minor`.
    ///
    /// # Errors
    /// If the disk does not answer.
    pub fn device(&self) -> anyhow::Result<String> {
        use std::os::unix::fs::MetadataExt as _;
        let device = fs::metadata(&self.dir)?.dev();
        Ok(format!("{}:{}", nix::sys::stat::major(device), nix::sys::stat::minor(device)))
    }

    fn filler(&self) -> PathBuf {
        self.dir.join("filler")
    }
}

/// Allocates `size` bytes, or all that there is room for. The node writes meanwhile, so the free space may have shrunk since it
/// was measured, and an allocation that does not fit takes nothing.
fn allocate_up_to(size: i64, mut allocate: impl FnMut(i64, i64) -> nix::Result<()>) -> nix::Result<()> {
    let (mut offset, mut length) = (0, size);
    while length > 0 {
        match allocate(offset, length) {
            Ok(()) => offset += length,
            Err(Errno::ENOSPC) => length /= 2,
            Err(Errno::EINTR) => {}
            Err(error) => return Err(error),
        }
        length = length.min(size - offset);
    }
    Ok(())
}

/// The suffix of the file that marks a disk as frozen. The file is next to the mount point.
const FROZEN: &str = "frozen";

/// A frozen disk. Dropping this thaws it.
#[derive(Debug)]
pub struct Frozen {
    dir: PathBuf,
    note: PathBuf,
    thawed: bool,
}

impl Frozen {
    /// Thaws the disk.
    ///
    /// # Errors
    /// If it cannot be thawed.
    pub fn thaw(mut self) -> anyhow::Result<()> {
        self.thawed = true;
        thaw(&self.dir, &self.note)
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        if !self.thawed
            && let Err(error) = thaw(&self.dir, &self.note)
        {
            eprintln!("chaos: {error:#}");
        }
    }
}

fn thaw(dir: &Path, note: &Path) -> anyhow::Result<()> {
    run(&["fsfreeze", "--unfreeze", dir.to_str().context("expected a path that is text")?])?;
    fs::remove_file(note).context("remove the note that a disk is stopped")
}

/// The frozen disks in the directory of a drill.
pub fn frozen(home: &Path) -> Vec<PathBuf> {
    let Ok(nodes) = fs::read_dir(home) else { return Vec::new() };
    let notes = nodes.flatten().map(|node| node.path().join("data").with_extension(FROZEN));
    notes.filter(|note| note.is_file()).map(|note| note.with_extension("")).collect()
}

/// Thaws all frozen disks of a drill. The process is about to end, so errors are ignored.
pub fn thaw_all(home: &Path) {
    for dir in frozen(home) {
        let _ = thaw(&dir, &dir.with_extension(FROZEN));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_filled_to_the_last_byte_even_if_its_room_has_shrunk() {
        for room in [0, 1, 995_904, 1_000_000, 2_000_000] {
            let mut taken = 0;
            let allocate = |offset, length| {
                assert_eq!(offset, taken);
                if offset + length > room {
                    return Err(Errno::ENOSPC);
                }
                taken += length;
                Ok(())
            };
            assert_eq!(allocate_up_to(1_000_000, allocate), Ok(()));
            assert_eq!(taken, room.min(1_000_000));
        }
        assert_eq!(allocate_up_to(1, |_, _| Err(Errno::EIO)), Err(Errno::EIO));
    }
}
