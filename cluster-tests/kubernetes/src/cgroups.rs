//! The control groups of a run. The kubelet takes them for the roots, so it creates nothing beside the machine's own groups.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use ticketrail_poll::{DEADLINE, poll};

const ROOT: &str = "/sys/fs/cgroup";
/// The name of a group, before the id of the process that owns it.
const PREFIX: &str = "ticketrail-kubernetes-";
/// The controllers of version 2 that the kubelet needs.
const CONTROLLERS: [&str; 4] = ["cpu", "cpuset", "memory", "pids"];

/// One group in each hierarchy. Dropping this removes them.
pub(crate) struct Cgroups(Vec<PathBuf>);

impl Cgroups {
    /// Creates the groups, and removes those that killed runs have left.
    pub(crate) fn create() -> anyhow::Result<Self> {
        let mut groups = Self(Vec::new());
        for parent in parents(Path::new(ROOT), &fs::read_to_string("/proc/self/cgroup")?)? {
            let group = parent.join(format!("{PREFIX}{}", std::process::id()));
            sweep(&parent);
            fs::create_dir(&group).with_context(|| format!("create {}", group.display()))?;
            groups.0.push(group.clone());
            // In version 1, a new cpuset is empty and takes no process.
            for key in ["cpuset.cpus", "cpuset.mems"].into_iter().filter(|_| group.join("tasks").exists()) {
                if let Ok(value) = fs::read(parent.join(key)) {
                    fs::write(group.join(key), value)?;
                }
            }
        }
        Ok(groups)
    }

    /// Moves a process into the groups. Its later children are in them too.
    pub(crate) fn hold(&self, process: u32) -> anyhow::Result<()> {
        self.0.iter().try_for_each(|group| move_to(group, &process.to_string()))
    }

    /// In version 2, a group with processes cannot pass controllers on to its children. So this moves them into a child.
    pub(crate) fn vacate(&self) -> anyhow::Result<()> {
        let [group] = &self.0[..] else { return Ok(()) };
        let child = group.join("node");
        fs::create_dir(&child)?;
        fs::read_to_string(group.join("cgroup.procs"))?.lines().try_for_each(|process| move_to(&child, process))
    }
}

impl Drop for Cgroups {
    fn drop(&mut self) {
        for group in &self.0 {
            // A group is busy until the kernel has cleared away its last process.
            if let Err(error) = poll(DEADLINE, || Ok(remove(group).ok())) {
                eprintln!("kubernetes: remove {}: {error}", group.display());
            }
        }
    }
}

fn move_to(group: &Path, process: &str) -> anyhow::Result<()> {
    fs::write(group.join("cgroup.procs"), process).with_context(|| format!("move a process to {}", group.display()))
}

/// Where the groups go, given the text of `/proc/self/cgroup`. In version 1 that is below this process's own groups, so that its
/// limits hold. In version 2 it is the nearest group above that passes the controllers on.
fn parents(root: &Path, own: &str) -> anyhow::Result<Vec<PathBuf>> {
    let hierarchies: Vec<_> = own.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/")).collect();
    if let [("", path)] = hierarchies[..] {
        let passes_on = |group: &&Path| {
            let passed = fs::read_to_string(group.join("cgroup.subtree_control")).unwrap_or_default();
            CONTROLLERS.iter().all(|needed| passed.split_whitespace().any(|controller| controller == *needed))
        };
        let own = root.join(path);
        let parent = own.ancestors().take_while(|group| group.starts_with(root)).find(passes_on);
        let missing = || format!("no group from {} up has {CONTROLLERS:?} in cgroup.subtree_control", own.display());
        return Ok(vec![parent.with_context(missing)?.to_owned()]);
    }
    let place = |(controllers, path): (&str, &str)| match controllers {
        "" => Some(root.join("unified")).filter(|unified| unified.is_dir()).map(|unified| unified.join(path)),
        _ => Some(root.join(controllers.trim_start_matches("name=")).join(path)),
    };
    Ok(hierarchies.into_iter().filter_map(place).collect())
}

fn sweep(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let owner = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        if owner.is_some_and(|owner| !Path::new("/proc").join(owner).exists()) {
            // The kernel refuses if a process is still in it.
            let _ = remove(&entry.path());
        }
    }
}

/// Removes a group and those below it. Their files go with them.
fn remove(group: &Path) -> io::Result<()> {
    for entry in fs::read_dir(group)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove(&entry.path())?;
        }
    }
    fs::remove_dir(group)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_has_a_parent_in_each_mounted_hierarchy() -> anyhow::Result<()> {
        let root = tempfile::tempdir()?;
        let (root, own) = (root.path(), "3:name=systemd:/a\n2:cpu,cpuacct:/\n1:memory:/b/c\n0::/a\n");
        assert_eq!(parents(root, own)?, ["systemd/a", "cpu,cpuacct", "memory/b/c"].map(|path| root.join(path)));
        fs::create_dir(root.join("unified"))?;
        assert_eq!(parents(root, own)?.last(), Some(&root.join("unified/a")));
        Ok(())
    }

    #[test]
    fn version_2_has_the_nearest_parent_that_passes_all_controllers_on() -> anyhow::Result<()> {
        let root = tempfile::tempdir()?;
        let (root, own) = (root.path(), "0::/users/session\n");
        fs::create_dir_all(root.join("users/session"))?;
        fs::write(root.join("users/cgroup.subtree_control"), "cpuset memory pids\n")?;
        assert!(parents(root, own).is_err_and(|error| error.to_string().contains("cgroup.subtree_control")));
        fs::write(root.join("cgroup.subtree_control"), "cpuset cpu io memory pids\n")?;
        assert_eq!(parents(root, own)?, [root]);
        Ok(())
    }
}
