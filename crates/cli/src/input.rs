//! The files that commands read. The name `-` stands for stdin.

use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::os::fd::AsFd as _;
use std::path::Path;

use bytes::Bytes;
use ticketrail_input::{ReadError, limits, text};

use crate::exit::{Exit, Failure};
use crate::output;

/// Whether `path` stands for stdin.
pub fn is_stdin(path: &Path) -> bool {
    path == Path::new("-")
}

/// What errors call the file.
pub fn name(path: &Path) -> String {
    if is_stdin(path) { "stdin".to_owned() } else { path.display().to_string() }
}

/// Opens a file.
pub fn open(path: &Path) -> Result<File, Failure> {
    let opened = if is_stdin(path) {
        if io::stdin().is_terminal() {
            output::say("reading from the terminal; Ctrl-D on an empty line ends it");
        }
        io::stdin().as_fd().try_clone_to_owned().map(File::from)
    } else {
        File::open(path)
    };
    let is_directory = |file: &File| file.metadata().is_ok_and(|it| it.is_dir());
    let file =
        opened.and_then(|file| if is_directory(&file) { Err(io::ErrorKind::IsADirectory.into()) } else { Ok(file) });
    file.map_err(|error| {
        let what = format!("{}: {}", name(path), ReadError::Io(error));
        Failure::new(Exit::NotFound, what, "name another file, or `-` for stdin")
    })
}

fn read(path: &Path, limit: u64, next: &str) -> Result<Vec<u8>, Failure> {
    ticketrail_input::read(open(path)?, limit).map_err(|error| Failure::usage(format!("{}: {error}", name(path)), next))
}

/// Reads a body, or another payload. Its bytes stay as they are.
pub fn body(path: &Path) -> Result<Bytes, Failure> {
    read(path, limits::BODY, "store larger data elsewhere, and send its address").map(Bytes::from)
}

/// Reads a text in any encoding. A file that is missing is a usage error.
pub fn text(path: &Path) -> Result<String, Failure> {
    let bytes = read(path, limits::DOCUMENT, "check that it is the right file, or split it");
    text::decode(&bytes.map_err(as_usage)?).map_err(|mistake| Failure::plain(Exit::Usage, mistake.in_file(name(path))))
}

/// The same failure with the exit code of a usage error.
pub fn as_usage(failure: Failure) -> Failure {
    Failure { exit: Exit::Usage, ..failure }
}
