//! Small text files that a person can read. A checksum shows whether they are complete:
//!
//! ```text
//! ticketrail-identity 1
//! node = 3
//! crc32 = 1c291ca3
//! ```
//!
//! The first line has the kind of file and its format. The last line is a checksum of everything before it.

use std::fmt::Write as _;
use std::fs;
use std::io;
use std::path::Path;

use crate::error::OpenError;
use crate::files;

/// A kind of file.
pub(crate) struct Kind {
    /// The first word of the file.
    pub(crate) name: &'static str,
    /// The newest format that this program knows. Formats start at 1.
    pub(crate) format: u32,
    /// What to do when the file is damaged.
    pub(crate) way_out: &'static str,
}

/// Writes `lines` to `path` with a first line and a checksum, and syncs the file.
pub(crate) fn write(kind: &Kind, path: &Path, lines: &[String]) -> io::Result<()> {
    files::replace(path, encode(kind, lines).as_bytes())
}

/// Reads the lines between the first line and the checksum. `None`: there is no such file.
pub(crate) fn read(kind: &Kind, path: &Path) -> Result<Option<Vec<String>>, OpenError> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(OpenError::io("read", path, &error)),
    };
    decode(kind, path, &bytes).map(Some)
}

fn encode(kind: &Kind, lines: &[String]) -> String {
    let mut text = format!("{} {}\n", kind.name, kind.format);
    for line in lines {
        text.push_str(line);
        text.push('\n');
    }
    let crc = crc32fast::hash(text.as_bytes());
    // Writing to a String cannot fail.
    let _ = writeln!(text, "crc32 = {crc:08x}");
    text
}

fn decode(kind: &Kind, path: &Path, bytes: &[u8]) -> Result<Vec<String>, OpenError> {
    let corrupt = |reason: String| OpenError::corrupt(path, reason, kind.way_out);
    let Ok(text) = std::str::from_utf8(bytes) else {
        return Err(corrupt("it is not text".into()));
    };
    if text.is_empty() {
        return Err(corrupt("it is empty".into()));
    }
    let head = text.lines().next().unwrap_or_default();
    let Some(format) = head.strip_prefix(kind.name).and_then(|rest| rest.strip_prefix(' ')) else {
        return Err(corrupt(format!("its first line is {head:?} instead of \"{} …\"", kind.name)));
    };
    let Some((body, checksum)) = text.strip_suffix('\n').and_then(|text| text.rsplit_once('\n')) else {
        return Err(corrupt("it is truncated".into()));
    };
    let Some(checksum) = checksum.strip_prefix("crc32 = ") else {
        return Err(corrupt("it is truncated: its last line is not a checksum".into()));
    };
    let body = &text[..=body.len()];
    let crc = format!("{:08x}", crc32fast::hash(body.as_bytes()));
    if checksum != crc {
        return Err(corrupt(format!("its checksum is {crc} instead of {checksum}")));
    }
    match format.parse::<u32>() {
        Ok(found) if found > kind.format => {
            Err(OpenError::Newer { path: path.to_path_buf(), found, known: kind.format })
        }
        Ok(1..) => Ok(body.lines().skip(1).map(str::to_string).collect()),
        Ok(0) | Err(_) => Err(corrupt(format!("its format is {format:?}"))),
    }
}

/// The value in line `index`, which must have the form `key = value`.
pub(crate) fn field<'a>(
    kind: &Kind,
    path: &Path,
    lines: &'a [String],
    index: usize,
    key: &str,
) -> Result<&'a str, OpenError> {
    lines
        .get(index)
        .and_then(|line| line.strip_prefix(key))
        .and_then(|rest| rest.strip_prefix(" = "))
        .ok_or_else(|| OpenError::corrupt(path, format!("it has no line \"{key} = …\""), kind.way_out))
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIND: Kind = Kind { name: "ticketrail-test", format: 2, way_out: "mend it" };

    #[test]
    fn every_flipped_bit_and_every_truncation_is_refused() {
        let path = Path::new("F");
        let whole = encode(&KIND, &["a = 1".into(), "b = 2".into()]).into_bytes();
        assert_eq!(decode(&KIND, path, &whole), Ok(vec!["a = 1".to_string(), "b = 2".to_string()]));
        for cut in 0..whole.len() {
            assert!(decode(&KIND, path, &whole[..cut]).is_err(), "cut at {cut}");
        }
        for at in 0..whole.len() {
            for bit in 0..8 {
                let mut bad = whole.clone();
                bad[at] ^= 1 << bit;
                assert!(decode(&KIND, path, &bad).is_err(), "bit {bit} of byte {at}");
            }
        }
    }

    #[test]
    fn formats() {
        let path = Path::new("F");
        let newer = encode(&Kind { format: 3, ..KIND }, &[]);
        assert_eq!(
            decode(&KIND, path, newer.as_bytes()),
            Err(OpenError::Newer { path: "F".into(), found: 3, known: 2 })
        );
        let older = encode(&Kind { format: 1, ..KIND }, &[]);
        assert_eq!(decode(&KIND, path, older.as_bytes()), Ok(vec![]));
        let other = encode(&Kind { name: "something", ..KIND }, &[]);
        assert!(decode(&KIND, path, other.as_bytes()).is_err());
    }
}
