//! Reads the small files that parameters name.

use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::path::Path;

use crate::Error;

/// The largest file, in bytes. A bundle of all public authorities has a quarter of a MiB; a list of revocations can have more.
const LARGEST: u64 = 16 << 20;

/// The content, without the byte order mark of UTF-8. `None`: there is no such file. `what`: the parameter that names it.
pub(crate) fn read(what: &str, path: &Path) -> Result<Option<Vec<u8>>, Error> {
    let wrong = |expected, why: String| Error::invalid(expected, format!("{what} {path:?}: {why}"));
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(LARGEST + 1).read_to_end(&mut bytes)) {
        Ok(size) if size as u64 > LARGEST => Err(wrong("a file of at most 16 MiB", "it is larger".to_owned())),
        Ok(_) if bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff") => {
            Err(wrong("a file in UTF-8", "it is in UTF-16".to_owned()))
        }
        Ok(_) => Ok(Some(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&bytes).to_vec())),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        Err(error) => Err(wrong("a file that can be read", error.to_string())),
    }
}

/// Whether others than its owner have access. With `group_of_root`, the group may read a file that belongs to root.
#[cfg(unix)]
pub(crate) fn is_exposed(path: &Path, group_of_root: bool) -> bool {
    use std::os::unix::fs::MetadataExt as _;
    path.metadata().is_ok_and(|file| file.mode() & if group_of_root && file.uid() == 0 { 0o037 } else { 0o077 } != 0)
}

#[cfg(not(unix))]
pub(crate) fn is_exposed(_: &Path, _: bool) -> bool {
    false
}
