//! Files, folders and programs, with errors that name them.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// An empty folder outside the checkout. Dropping this removes it.
pub(crate) struct Scratch(pub(crate) PathBuf);

impl Scratch {
    /// `name` must differ from those of the others that this process has.
    pub(crate) fn new(name: &str) -> Result<Scratch, String> {
        let folder = std::env::temp_dir().join(format!("ticketrail-{name}-{}", std::process::id()));
        fs::create_dir(&folder).map_err(failed("create", &folder))?;
        Ok(Scratch(folder))
    }

    /// The same for secrets: other users cannot enter it.
    pub(crate) fn private(name: &str) -> Result<Scratch, String> {
        let scratch = Scratch::new(name)?;
        fs::set_permissions(&scratch.0, fs::Permissions::from_mode(0o700)).map_err(failed("protect", &scratch.0))?;
        Ok(scratch)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            eprintln!("{}", failed("remove", &self.0)(error));
        }
    }
}

/// The error for a file that could not be read, written, and so on.
pub(crate) fn failed(verb: &str, path: &Path) -> impl Fn(std::io::Error) -> String {
    move |error| format!("expected to {verb} {}, but {error}", path.display())
}

pub(crate) fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(failed("read", path))
}

/// Creates the folder of `path`, too.
pub(crate) fn write(path: &Path, text: &str) -> Result<(), String> {
    create_parent(path)?;
    fs::write(path, text).map_err(failed("write", path))
}

/// Creates the folder of `to`, too.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<(), String> {
    create_parent(to)?;
    fs::copy(from, to).map(drop).map_err(failed("copy", from))
}

pub(crate) fn create_parent(path: &Path) -> Result<(), String> {
    path.parent().map_or(Ok(()), |folder| fs::create_dir_all(folder).map_err(failed("create", folder)))
}

/// All files in `folder` and in its folders, sorted, with paths relative to it.
pub(crate) fn below(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let (mut names, mut folders) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(inner) = folders.pop() {
        let place = folder.join(&inner);
        for entry in fs::read_dir(&place).map_err(failed("read", &place))? {
            let name = inner.join(entry.map_err(failed("read", &place))?.file_name());
            if folder.join(&name).is_dir() { folders.push(name) } else { names.push(name) }
        }
    }
    names.sort();
    Ok(names)
}

/// What `command` prints on stdout. The error has its stderr, too.
pub(crate) fn output(command: &mut Command) -> Result<String, String> {
    let result = command.stdin(Stdio::null()).output();
    let output = result.map_err(|error| format!("expected to start {command:?}, but it failed: {error}"))?;
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    if !output.status.success() {
        return Err(format!("expected {command:?} to succeed, but it ended with {}:\n{stdout}{stderr}", output.status));
    }
    Ok(stdout.into_owned())
}

/// Fails unless `text`, which is `what`, contains `part`.
pub(crate) fn expect(what: &str, text: &str, part: &str) -> Result<(), String> {
    if text.contains(part) { Ok(()) } else { Err(format!("expected `{part}` in {what}, but got:\n{text}")) }
}

/// The SHA-256 of a file, in hexadecimal digits.
pub(crate) fn sha256(file: &Path) -> Result<String, String> {
    let line = output(Command::new("sha256sum").arg("--zero").arg(file))?;
    Ok(line.chars().take_while(char::is_ascii_hexdigit).collect())
}

/// Writes `members` of `folder` to `archive`, without this machine's users and times. The name of `archive` says whether
/// it is compressed.
pub(crate) fn pack(folder: &Path, members: &[&str], archive: &Path) -> Result<(), String> {
    create_parent(archive)?;
    let mut tar = Command::new("tar");
    tar.args(["--create", "--auto-compress", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
    tar.args(["--mode=u+rw,go=rX", "--mtime=2000-01-01 00:00Z", "--file"]).arg(archive);
    output(tar.arg("--directory").arg(folder).args(members)).map(drop)
}

/// Extracts `archive` into `folder`, which it creates.
pub(crate) fn unpack(archive: &Path, folder: &Path) -> Result<(), String> {
    fs::create_dir_all(folder).map_err(failed("create", folder))?;
    output(Command::new("tar").arg("--extract").arg("--file").arg(archive).arg("--directory").arg(folder)).map(drop)
}
