//! Whether this machine permits a run.

use std::fs::{self, File};
use std::process::Command;

use anyhow::{Context as _, ensure};
use nix::unistd::geteuid;

use crate::cgroups::Cgroups;

/// The arguments of `unshare`. When the first process in the namespaces ends, the kernel ends all others, and drops their mounts,
/// links and firewall rules.
pub(crate) const NAMESPACES: [&str; 10] = [
    "--net",
    "--mount",
    "--propagation=private",
    "--uts",
    "--ipc",
    "--cgroup",
    "--pid",
    "--fork",
    "--kill-child",
    "--mount-proc",
];

/// What must work in the namespaces, with a command that tries it.
const NEEDS: [(&str, &str); 4] = [
    ("namespaces", "true"),
    ("mounts", "mount -t tmpfs tmpfs /run"),
    ("a network bridge", "ip link add pods type bridge"),
    ("the kernel module br_netfilter", "ls /proc/sys/net/bridge"),
];

/// The error says what is missing.
pub(crate) fn check() -> anyhow::Result<()> {
    ensure!(geteuid().is_root(), "needs root, for namespaces and cgroups");
    Command::new("apt-get").arg("--version").output().context("needs Debian or a derivative, for its packages")?;
    for (what, trial) in NEEDS {
        let tried =
            Command::new("unshare").args(NAMESPACES).args(["sh", "-c", trial]).output().context("needs unshare")?;
        ensure!(tried.status.success(), "needs {what}: {}", String::from_utf8_lossy(&tried.stderr).trim());
    }
    ensure!(fs::read_to_string("/proc/filesystems")?.contains("\toverlay\n"), "needs the kernel module overlay");
    File::open("/dev/kmsg").context("needs /dev/kmsg, which the kubelet reads")?;
    Cgroups::create().map(drop).context("needs cgroups of its own")
}
