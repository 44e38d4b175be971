//! Opens a log, or refuses it, and reads its positions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fs, io};

use parking_lot::Mutex;
use prost::Message as _;
use ticketrail_core::GroupId;

use super::files::{Segments, Writer, list, path};
use super::group::{Counted, Found, Group};
use super::index::{Batch, FORMAT, GroupIndex, Index};
use super::{LogOptions, delete, frame, torn};
use crate::error::{OpenError, TREAT_AS_LOST};
use crate::files;
use crate::log::{LogId, Vote};
use crate::watermark::{self, Watermark, Watermarks};

pub(super) struct Opened {
    pub(super) writer: Writer,
    pub(super) groups: BTreeMap<GroupId, Group>,
    pub(super) marks: Watermarks,
}

/// What the newest segment holds.
struct Newest {
    /// The index of the whole log.
    index: Index,
    /// The segment up to the first frame that is torn.
    content: Vec<u8>,
    /// How many bytes follow.
    torn_bytes: usize,
}

/// Opens the log, or creates it if there is none, and compares it with its watermark.
pub(super) fn open(options: &LogOptions) -> Result<Opened, OpenError> {
    let dir = &options.dir;
    let marks = watermark::read(&options.watermark)?;
    let fresh = !dir.exists();
    if fresh {
        if let Some((group, mark)) = marks.iter().flatten().find(|(_, mark)| **mark != Watermark::default()) {
            return Err(behind(options, *group, mark.to_string(), "there is no log at all".into()));
        }
        if marks.is_none() {
            watermark::write(&options.watermark, &Watermarks::new())
                .map_err(|error| OpenError::io("write", &options.watermark, &error))?;
        }
        create(options).map_err(|error| OpenError::io("create", dir, &error))?;
    } else if marks.is_none() {
        return Err(watermark::missing(&options.watermark));
    }
    let (marks, numbers) = (marks.unwrap_or_default(), list(dir).map_err(|error| OpenError::io("list", dir, &error))?);
    let corrupt = |reason: String| OpenError::corrupt(dir, reason, TREAT_AS_LOST);
    let newest = *numbers.iter().max().ok_or_else(|| corrupt("it holds no file of a log".into()))?;
    let Newest { index, content, torn_bytes } = read_newest(options, newest)?;
    for (segment, length) in &index.closed {
        let path = path(dir, *segment);
        let reason = match fs::metadata(&path).map(|found| found.len()) {
            Ok(found) if found == *length => continue,
            Ok(found) => format!("it has {found} bytes instead of {length}"),
            Err(error) if error.kind() == io::ErrorKind::NotFound => format!("it is missing: {error}"),
            Err(error) => return Err(OpenError::io("read", &path, &error)),
        };
        return Err(OpenError::corrupt(&path, reason, TREAT_AS_LOST));
    }
    let segments = Arc::new(Segments { dir: dir.clone(), index: Mutex::new(index.clone()) });
    let mut found = BTreeMap::new();
    for (group, held) in &index.groups {
        found.insert(GroupId(*group), find(&segments, GroupId(*group), held).map_err(corrupt)?);
    }
    for (group, mark) in &marks {
        check_mark(options, &segments, *group, mark, found.get(group))?;
    }
    if torn_bytes > 0 {
        tracing::warn!(
            file = %path(dir, newest).display(),
            bytes = torn_bytes,
            "the last write of the raft log is incomplete and is dropped; that is normal after a crash"
        );
    }
    // All that was read counts as synced from now on, purges included.
    let writer = Writer::resume(segments, &content, options.segment_bytes)
        .map_err(|error| OpenError::io("write", &path(dir, newest), &error))?;
    let unused = numbers.into_iter().filter(|segment| *segment != newest && !index.closed.contains_key(segment));
    unused.for_each(|segment| delete(path(dir, segment)));
    let groups = found.iter().map(|(group, found)| (*group, Group::recover(found))).collect();
    Ok(Opened { writer, groups, marks })
}

/// Creates an empty log under another name, then renames it. So a log that is only half created is never mistaken for one
/// that has lost data.
fn create(options: &LogOptions) -> io::Result<()> {
    let aside = options.dir.with_extension("new");
    files::remove_dir(&aside)?;
    Writer::create(&aside, owner(options), options.segment_bytes)?;
    fs::rename(&aside, &options.dir)?;
    files::sync_dir(files::parent(&options.dir))
}

fn owner(options: &LogOptions) -> String {
    options.owner.map(|owner| owner.owner()).unwrap_or_default()
}

/// Reads the newest segment. Its first frame was synced before the file got its name, so that one is never torn.
fn read_newest(options: &LogOptions, newest: u64) -> Result<Newest, OpenError> {
    let path = path(&options.dir, newest);
    let corrupt = |at: usize, error: io::Error| {
        OpenError::corrupt(&path, format!("it is damaged at byte {at}: {error}"), TREAT_AS_LOST)
    };
    let mut content = fs::read(&path).map_err(|error| OpenError::io("read", &path, &error))?;
    let mut rest = content.as_slice();
    let first = frame::read(&mut rest).map_err(|error| corrupt(0, error))?;
    // A number decodes as the first field of a message, whatever else a later format holds.
    if let Some(found) = u32::decode(first.clone()).ok().filter(|format| *format > FORMAT) {
        return Err(OpenError::Newer { path, found, known: FORMAT });
    }
    let mut index = Index::decode(first).map_err(|error| corrupt(0, error.into()))?;
    if index.newest != newest {
        return Err(OpenError::corrupt(&path, format!("it holds segment {}", index.newest), TREAT_AS_LOST));
    }
    if index.owner != owner(options) {
        let name = |owner: String| if owner.is_empty() { "nobody".into() } else { owner };
        return Err(OpenError::Foreign {
            path: options.dir.clone(),
            expected: name(owner(options)),
            found: name(index.owner),
            way_out: "put back the directory that belongs to this identity",
        });
    }
    let complete = loop {
        let at = content.len() - rest.len();
        match frame::read(&mut rest).and_then(|body| Ok(Batch::decode(body)?)) {
            Ok(batch) => index.add(&batch, at as u64),
            // The log ends here, or a crash has left parts of its last writes. The watermark tells if more is missing.
            Err(_) if torn::is_torn(&content, at) => break at,
            Err(error) => return Err(corrupt(at, error)),
        }
    };
    let torn_bytes = content.len() - complete;
    content.truncate(complete);
    index.take_unused();
    Ok(Newest { index, content, torn_bytes })
}

/// The positions of a group, with its first and last entry.
fn find(segments: &Segments, group: GroupId, held: &GroupIndex) -> Result<Found, String> {
    let purged = held.purged.map(|purged| (LogId::from(purged.last), purged.total));
    let first = held.extents.first().map(|extent| extent.first);
    if let (Some(first), Some((purged, _))) = (first, purged)
        && first != purged.index.saturating_add(1)
    {
        return Err(format!(
            "group {} was purged up to entry {}, but its first entry is {first}: those between are missing",
            group.0, purged.index
        ));
    }
    let last = held.extents.last().map(|extent| segments.entry(group, extent.end - 1)).transpose()?.flatten();
    let (vote, committed) = (held.vote.map(Into::into), held.committed.map(Into::into));
    Ok(Found { purged, first, last: last.as_ref().map(Counted::place), vote, committed })
}

/// Refuses a log that has lost synced entries or votes.
fn check_mark(
    options: &LogOptions,
    segments: &Segments,
    group: GroupId,
    mark: &Watermark,
    found: Option<&Found>,
) -> Result<(), OpenError> {
    let vote = found.and_then(|found| found.vote);
    if mark.vote > vote {
        let tell = |vote: Option<Vote>| {
            vote.map_or("no vote".into(), |Vote { leader, committed }| {
                let role = if committed { "leader" } else { "candidate" };
                format!("the vote for {role} {} in term {}", leader.node, leader.term)
            })
        };
        return Err(behind(options, group, tell(mark.vote), format!("it has {}", tell(vote))));
    }
    let Some(last) = mark.last else { return Ok(()) };
    if found.and_then(|found| found.purged).is_some_and(|(purged, _)| purged.index >= last.index) {
        return Ok(());
    }
    let corrupt = |reason: String| OpenError::corrupt(&options.dir, reason, TREAT_AS_LOST);
    let there = segments.entry(group, last.index).map_err(corrupt)?.map(|counted| counted.record.id);
    if there == Some(last) {
        return Ok(());
    }
    let expected = format!("entry {} of term {}", last.index, last.leader.term);
    let found = match (there, found.and_then(|found| found.last).and_then(|place| place.id)) {
        (Some(other), _) => format!("that entry is of term {}", other.leader.term),
        (None, Some(end)) => format!("it ends with entry {}", end.index),
        (None, None) => "it holds no entry".into(),
    };
    Err(behind(options, group, expected, found))
}

fn behind(options: &LogOptions, group: GroupId, expected: String, found: String) -> OpenError {
    OpenError::Behind { path: options.dir.clone(), watermark: options.watermark.clone(), group, expected, found }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_and_a_renamed_segment_are_refused() {
        let temp = tempfile::tempdir().unwrap();
        let options = LogOptions::new(temp.path().join("raft"), temp.path().join("WATERMARK"));
        drop(open(&options).unwrap());
        let second = path(&options.dir, 2);
        fs::copy(path(&options.dir, 1), &second).unwrap();
        assert!(open(&options).err().unwrap().to_string().contains("it holds segment 1"));
        let mut content = Vec::new();
        frame::encode(&Index { format: 3, newest: 2, ..Index::default() }, &mut content).unwrap();
        fs::write(&second, content).unwrap();
        assert_eq!(open(&options).err(), Some(OpenError::Newer { path: second, found: 3, known: 2 }));
    }

    #[test]
    fn a_creation_that_was_cut_off_starts_anew() {
        let temp = tempfile::tempdir().unwrap();
        let options = LogOptions::new(temp.path().join("raft"), temp.path().join("WATERMARK"));
        watermark::write(&options.watermark, &Watermarks::new()).unwrap();
        fs::create_dir(temp.path().join("raft.new")).unwrap();
        fs::write(temp.path().join("raft.new/0000000001.log"), "half").unwrap();
        drop(open(&options).unwrap());
        assert!(!temp.path().join("raft.new").exists());
        drop(open(&options).unwrap());
    }
}
