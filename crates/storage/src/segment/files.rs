//! Reads and writes the segment files of a log: `0000000001.log`, and so on. Only the newest file grows.

use std::fs::{self, File};
use std::io::{self, BufReader, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::fcntl::{FallocateFlags, PosixFadviseAdvice, fallocate, posix_fadvise};
use parking_lot::Mutex;
use prost::Message as _;
use ticketrail_core::GroupId;

use super::frame;
use super::group::{Budget, Counted};
use super::index::{Batch, Change, Extent, FORMAT, Index, Kind, Written};
use crate::files;

/// The newest segment leaves the page cache in pieces of so many bytes. No page of the kernel is larger.
const UNCACHE_BYTES: u64 = 2 << 20;

/// The path of a segment.
pub(super) fn path(dir: &Path, segment: u64) -> PathBuf {
    dir.join(format!("{segment:010}.log"))
}

/// The numbers of the segments in `dir`, in no order.
pub(crate) fn list(dir: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for file in fs::read_dir(dir)? {
        let file = file?.path();
        let number = file.file_stem().and_then(|stem| stem.to_str()?.parse().ok());
        numbers.extend(number.filter(|number| path(dir, *number) == file));
    }
    Ok(numbers)
}

/// The files of a log, for any number of readers.
pub(super) struct Segments {
    pub(super) dir: PathBuf,
    pub(super) index: Mutex<Index>,
}

impl Segments {
    /// Reads entries from the first of `range` on. Stops early at an entry that was removed.
    pub(super) fn read(&self, group: GroupId, range: Range<u64>, budget: &mut Budget) -> Result<Vec<Counted>, String> {
        let extents = self.index.lock().groups.get(&group.0).map(|held| held.within(range.clone()));
        let mut out = Vec::new();
        for extent in extents.unwrap_or_default() {
            if budget.is_spent() || extent.first != range.start + out.len() as u64 {
                break;
            }
            let path = path(&self.dir, extent.segment);
            match File::open(&path).and_then(|file| read_extent(file, group, extent, budget, &mut out)) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::NotFound => break,
                Err(error) => {
                    return Err(format!("{} is damaged after byte {}: {error}", path.display(), extent.offset));
                }
            }
        }
        Ok(out)
    }

    /// Reads one entry. `None`: the files do not hold it.
    pub(super) fn entry(&self, group: GroupId, index: u64) -> Result<Option<Counted>, String> {
        Ok(self.read(group, index..index.saturating_add(1), &mut Budget::new(0))?.pop())
    }
}

fn read_extent(
    mut file: File,
    group: GroupId,
    extent: Extent,
    budget: &mut Budget,
    out: &mut Vec<Counted>,
) -> io::Result<()> {
    file.seek(SeekFrom::Start(extent.offset))?;
    let mut file = BufReader::new(file);
    let (mut next, mut skip) = (extent.first, extent.skip as usize);
    loop {
        let batch = Batch::decode(frame::read(&mut file)?)?;
        for change in batch.changes.into_iter().skip(std::mem::take(&mut skip)) {
            let Some(Kind::Append(entry)) = change.kind else { continue };
            if (change.group, entry.index) != (group.0, next) {
                continue;
            }
            let (record, total) = entry.record.at(next).map_err(io::Error::other)?;
            if !budget.take(record.payload.len()) {
                return Ok(());
            }
            out.push(Counted { record, total });
            next += 1;
            if next == extent.end {
                return Ok(());
            }
        }
    }
}

/// The one writer of a log's files. After an error it must not be used again.
pub(crate) struct Writer {
    pub(super) segments: Arc<Segments>,
    file: File,
    /// Bytes in the newest segment.
    length: u64,
    /// So many of them are synced.
    synced: u64,
    /// So many of them have left the page cache.
    uncached: u64,
    /// A segment is closed once it has so many bytes.
    segment_bytes: u64,
    /// Kept between writes, to save its allocation.
    frame: Vec<u8>,
}

impl Writer {
    /// Creates the directory `dir` with an empty log.
    pub(crate) fn create(dir: &Path, owner: String, segment_bytes: u64) -> io::Result<Writer> {
        // The directory above may be a volume that is open to others.
        fs::DirBuilder::new().mode(0o700).create(dir)?;
        let index = Index { format: FORMAT, owner, newest: 1, ..Index::default() };
        let mut content = Vec::new();
        frame::encode(&index, &mut content)?;
        Writer::start(Arc::new(Segments { dir: dir.to_owned(), index: Mutex::new(index) }), &content, segment_bytes)
    }

    /// Makes `content` the newest segment, durably and at once, and goes on behind it.
    fn start(segments: Arc<Segments>, content: &[u8], segment_bytes: u64) -> io::Result<Writer> {
        let path = path(&segments.dir, segments.index.lock().newest);
        files::replace(&path, content)?;
        let mut file = File::options().write(true).open(path)?;
        let length = file.seek(SeekFrom::End(0))?;
        Ok(Writer::at(segments, file, length, segment_bytes))
    }

    /// Goes on behind `content`, which was read from the newest segment, and makes it durable. A sync is not enough for that:
    /// after a failed sync, Linux keeps pages in its cache that it never writes. So the same bytes are written again. That is
    /// done in place, because the disk may be full.
    pub(super) fn resume(segments: Arc<Segments>, content: &[u8], segment_bytes: u64) -> io::Result<Writer> {
        let mut file = File::options().write(true).open(path(&segments.dir, segments.index.lock().newest))?;
        let length = content.len() as u64;
        file.write_all(content)?;
        file.set_len(length)?;
        file.sync_all()?;
        files::sync_dir(&segments.dir)?;
        Ok(Writer::at(segments, file, length, segment_bytes))
    }

    fn at(segments: Arc<Segments>, file: File, length: u64, segment_bytes: u64) -> Writer {
        // If something else fills the disk, the reserved space carries the log until the ballast is given up. The log also
        // works without it, so an error does not matter.
        let _ = fallocate(&file, FallocateFlags::FALLOC_FL_KEEP_SIZE, 0, segment_bytes.cast_signed());
        Writer { segments, file, length, synced: length, uncached: 0, segment_bytes, frame: Vec::new() }
    }

    /// Writes `changes` as one batch, without a sync. Returns its size in bytes.
    pub(crate) fn write(&mut self, changes: Vec<Change>) -> io::Result<usize> {
        if self.length >= self.segment_bytes {
            self.start_next()?;
        }
        let batch = Batch { changes, written: Some(Written { synced: self.synced, offset: self.length }) };
        frame::encode(&batch, &mut self.frame)?;
        self.file.write_all(&self.frame)?;
        self.segments.index.lock().add(&batch, self.length);
        self.length += self.frame.len() as u64;
        Ok(self.frame.len())
    }

    /// Syncs all that was written.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        self.synced = self.length;
        Ok(())
    }

    /// Takes what is synced out of the page cache. The newest entries are in memory anyway, and older ones are seldom read.
    /// Left there, they would push out the pages of the state, and each write would need pages that no processor has cached.
    pub(super) fn uncache(&mut self) {
        let end = self.length - self.length % UNCACHE_BYTES;
        if end > self.uncached {
            let (from, bytes) = (self.uncached.cast_signed(), (end - self.uncached).cast_signed());
            // This is advice, so an error does not matter.
            let _ = posix_fadvise(&self.file, from, bytes, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
            self.uncached = end;
        }
    }

    fn start_next(&mut self) -> io::Result<()> {
        // The next segment records the length of this one.
        self.sync()?;
        let mut index = self.segments.index.lock();
        let closed = index.newest;
        index.closed.insert(closed, self.length);
        index.newest += 1;
        frame::encode(&*index, &mut self.frame)?;
        drop(index);
        *self = Writer::start(Arc::clone(&self.segments), &self.frame, self.segment_bytes)?;
        Ok(())
    }

    /// The files that can be deleted now, because their entries are removed for good.
    pub(super) fn take_unused(&mut self) -> io::Result<Vec<PathBuf>> {
        let unused = self.segments.index.lock().take_unused();
        if !unused.is_empty() {
            // If a crash undid the purge, the log would miss these files.
            self.sync()?;
        }
        Ok(unused.into_iter().map(|segment| path(&self.segments.dir, segment)).collect())
    }
}
