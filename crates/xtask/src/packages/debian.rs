//! Debian's packages, unpacked instead of installed, so that the machine gets no new service.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{MARK, empty, is_installed, run_quietly};

/// Unpacks `packages` in `folder`, unless they are there.
pub(super) fn unpack(packages: &[&str], folder: &Path) -> Result<(), String> {
    let wanted = packages.join("\n");
    if is_installed(folder, &wanted) {
        return Ok(());
    }
    eprintln!("unpacking {} in {}", packages.join(", "), folder.display());
    empty(folder)?;
    let archives = folder.join("archives");
    let failed = |error| format!("{} can't be filled: {error}", folder.display());
    fs::create_dir_all(&archives).map_err(failed)?;
    let download = || run_quietly(Command::new("apt-get").arg("download").args(packages).current_dir(&archives));
    // The lists of packages may be old or missing.
    download().or_else(|_| run_quietly(Command::new("apt-get").arg("update")).and_then(|()| download()))?;
    for archive in fs::read_dir(&archives).map_err(failed)? {
        run_quietly(Command::new("dpkg-deb").arg("--extract").arg(archive.map_err(failed)?.path()).arg(folder))?;
    }
    empty(&archives)?;
    fs::write(folder.join(MARK), wanted).map_err(failed)
}
