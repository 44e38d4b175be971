//! The archive with the program.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::VERSION;
use super::node::Node;
use super::notices::{self, Notices};
use crate::files::{self, Scratch, expect, output};
use crate::workspace::Workspace;

/// Each shell, and the name under which it looks for completions.
const COMPLETIONS: [(&str, &str); 3] = [("bash", "rail.bash"), ("fish", "rail.fish"), ("zsh", "_rail")];

/// The name of the archive without its ending, and of the one folder in it.
fn name() -> String {
    format!("ticketrail-{VERSION}-{}-{}", std::env::consts::ARCH, std::env::consts::OS)
}

/// Writes the archive into `dist`, and returns its path.
pub(super) fn build(workspace: &Workspace, rail: &Path, notices: &Notices, dist: &Path) -> Result<PathBuf, String> {
    let scratch = Scratch::new("archive")?;
    let folder = scratch.0.join(name());
    files::copy(rail, &folder.join("rail"))?;
    notices::FILES.iter().try_for_each(|file| files::copy(&notices.folder.join(file), &folder.join(file)))?;
    for file in ["README.md", "CHANGELOG.md"] {
        files::copy(&workspace.root().join(file), &folder.join(file))?;
    }
    for (shell, file) in COMPLETIONS {
        files::write(
            &folder.join("completions").join(file),
            &output(Command::new(rail).args(["completions", shell]))?,
        )?;
    }
    let archive = dist.join(format!("{}.tar.gz", name()));
    files::pack(&scratch.0, &[&name()], &archive)?;
    Ok(archive)
}

/// The folder that the archive unpacks to.
pub(super) struct Unpacked(PathBuf);

impl Unpacked {
    pub(super) fn of(archive: &Path, folder: &Path) -> Result<Unpacked, String> {
        files::unpack(archive, folder)?;
        Ok(Unpacked(folder.join(name())))
    }

    /// The program, without the settings in the caller's environment.
    fn rail(&self) -> Command {
        let mut rail = Command::new(self.0.join("rail"));
        rail.env_clear().current_dir(&self.0);
        rail
    }

    /// Checks that the program has the version in the archive's name, and that bash takes its completions.
    pub(super) fn describes_itself(&self) -> Result<(), String> {
        expect("the program's version", &output(self.rail().arg("--version"))?, &format!("rail {VERSION}"))?;
        let script = "source completions/rail.bash && complete -p rail";
        output(Command::new("bash").args(["-c", script]).current_dir(&self.0)).map(drop)
    }

    /// The folder with the program.
    pub(super) fn folder(&self) -> &Path {
        &self.0
    }

    /// Starts `rail dev` in `folder`.
    pub(super) fn serve_in(&self, folder: &Path) -> Result<Node, String> {
        Node::start(self.rail().current_dir(folder).arg("dev"), folder)
    }

    /// Starts `rail dev`, and passes a message through it.
    pub(super) fn serve(&self) -> Result<Node, String> {
        let node = self.serve_in(&self.0)?;
        node.send_and_receive(|| self.rail())?;
        Ok(node)
    }
}
