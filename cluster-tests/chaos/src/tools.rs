//! The programs that drills need.

use std::path::PathBuf;

/// A program.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tool {
    /// Creates network namespaces and links.
    Ip,
    /// Limits the speed of a link.
    Tc,
    /// Starts a process in new namespaces.
    Unshare,
    /// Starts a process in an existing namespace.
    Nsenter,
    /// Mounts a node's disk.
    Mount,
    /// Creates a file of a given size.
    Fallocate,
    /// Drops packets.
    Nft,
    /// Makes system calls fail, or kills a process at its n-th call.
    Strace,
    /// Creates a file system.
    Mkfs,
    /// Freezes a file system.
    Fsfreeze,
    /// Moves the wall clock of a process.
    Faketime,
}

impl Tool {
    /// The programs that every drill needs.
    pub const ALWAYS: &[Tool] = &[Tool::Ip, Tool::Unshare, Tool::Nsenter, Tool::Mount];

    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Tool::Ip => "ip",
            Tool::Tc => "tc",
            Tool::Unshare => "unshare",
            Tool::Nsenter => "nsenter",
            Tool::Mount => "mount",
            Tool::Fallocate => "fallocate",
            Tool::Nft => "nft",
            Tool::Strace => "strace",
            Tool::Mkfs => "mkfs.ext4",
            Tool::Fsfreeze => "fsfreeze",
            Tool::Faketime => "faketime",
        }
    }

    /// Whether it is installed.
    pub fn is_there(self) -> bool {
        let path = std::env::var_os("PATH").unwrap_or_default();
        std::env::split_paths(&path)
            .chain(["/usr/sbin", "/sbin"].map(PathBuf::from))
            .any(|dir| dir.join(self.name()).is_file())
    }
}

/// The instructions for a machine that lacks some of `tools`. `None`: it has all of them.
pub fn missing(tools: impl IntoIterator<Item = Tool>) -> Option<String> {
    let mut missing: Vec<Tool> = tools.into_iter().filter(|tool| !tool.is_there()).collect();
    missing.sort_unstable();
    missing.dedup();
    if missing.is_empty() {
        return None;
    }
    let names: Vec<&str> = missing.iter().map(|tool| tool.name()).collect();
    Some(format!("{} not found on PATH; `.ci/install debian` installs them", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_missing_is_named() {
        assert_eq!(missing([]), None);
        let tools = [Tool::Strace, Tool::Nft, Tool::Strace];
        let absent: Vec<Tool> = tools.into_iter().filter(|tool| !tool.is_there()).collect();
        match missing(tools) {
            None => assert!(absent.is_empty()),
            Some(text) => {
                assert!(text.contains(".ci/install"), "{text}");
                assert!(absent.iter().all(|tool| text.contains(tool.name())), "{text}");
            }
        }
    }
}
