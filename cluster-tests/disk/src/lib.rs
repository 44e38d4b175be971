//! A disk that loses data that was not fsynced, as a file system in user space (FUSE). With it, tests check what
//! survives a power loss.
//!
//! What becomes durable, and when:
//! - the content and size of a file: with an fsync or fdatasync of that file, or with O_SYNC or O_DSYNC;
//! - a name: with an fsync of its directory. After a rename between directories, an fsync of the new directory is
//!   needed. An fsync of the old directory makes both sides durable, so that the file itself is never lost;
//! - permissions, owners and times: at once. No test depends on losing them.
//!
//! A command causes a power loss ([`Crash`]). Kill the processes that use the disk first; handles that were open then
//! fail with EIO. A process that waits for an fsync dies only when the fsync has ended. To lose the power in the middle
//! of an fsync, cut the power ([`Command::Cut`]), then kill the process, then crash the disk. There are five kinds of
//! power loss, because real disks and file systems treat unsynced data in different ways: see [`Crash`].
//! `sync(2)` and `syncfs(2)` never reach a file system in user space, so they make nothing durable here.
//!
//! The disk does not keep data unsynced for ever. If a file has more than 65,536 writes or 64 MiB of overwritten bytes
//! since its last fsync, the older half becomes durable, as a kernel writes back old data by itself.
//!
//! The parts: [`mod@mount`] mounts the disk; `fs` translates the kernel's requests into operations of `disk`, which has
//! the inodes; `names` has the directories, and `undo` the bytes that are not durable; `faults` has other errors;
//! `objects` and `rest` manage the backing directory; [`mod@command`], [`mod@control`] and [`mod@stats`] are the
//! interface for tests.

pub mod command;
pub mod control;
mod disk;
mod faults;
mod fs;
pub mod mount;
mod names;
mod objects;
mod rest;
mod rng;
mod shared;
pub mod stats;
mod undo;

pub use command::{Command, Crash, Op};
pub use control::Control;
pub use mount::LossyDisk;
pub use stats::Stats;

/// The number of an inode. Each number is used only once.
type Ino = u64;
