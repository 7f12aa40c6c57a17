//! Tracks the processes of each resource in a control group, if this node supports them. A process cannot leave its
//! control group by starting a new session or changing its environment.
//!
//! The groups are created below the daemon's own, in the unified hierarchy or else in systemd's named one. Under
//! systemd, that is the subtree that the unit delegates. A restarted daemon finds the groups by name.

use super::procfs::{ProcessStat, read_error};
use crate::hash::stable_hash;
use nix::unistd::{AccessFlags, Pid, access};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{fs, io};

/// The control group of one resource. It is created when a process is added, and removed when it is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cgroup {
    path: PathBuf,
}

impl Cgroup {
    /// Returns the control group of `resource` in the named cluster, or `None` if this daemon cannot create control
    /// groups.
    pub fn for_resource(cluster: &str, resource: &str) -> Option<Cgroup> {
        static BASE: OnceLock<Option<PathBuf>> = OnceLock::new();
        let base = BASE.get_or_init(daemon_cgroup).as_ref()?;

        // Nodes that share a kernel may share the hierarchy, but each has its own pid namespace.
        let pid_namespace = fs::read_link("/proc/self/ns/pid").unwrap_or_default();
        let cluster = stable_hash(format!("{cluster} {}", pid_namespace.display()));
        let directory = base.join(format!("hearth-{cluster:016x}"));

        // Every user can read the name of a control group, and the arguments of a resource may be passwords.
        let path = directory.join(file_name(resource.split("::").next().unwrap_or_default(), resource));
        // A service that release 0.2.0 or earlier has started is in a group whose name includes the arguments.
        let legacy = directory.join(file_name(resource, resource));
        Some(Cgroup { path: if legacy != path && legacy.exists() { legacy } else { path } })
    }

    /// Returns the processes of the group at a path from the top of the hierarchy, as systemd names it.
    pub(crate) fn members_at(path: &str) -> io::Result<Vec<ProcessStat>> {
        let table = Path::new("/proc/self/mountinfo");
        let mounts = fs::read(table).map_err(|error| read_error(table, &error))?;
        let (mounts, cgroup_file) = (String::from_utf8_lossy(&mounts), format!("1:name=systemd:{path}\n0::{path}"));
        // Where there are both hierarchies, systemd may use either.
        for path in [Hierarchy::Unified, Hierarchy::Named]
            .into_iter()
            .filter_map(|kind| locate_cgroup(&mounts, &cgroup_file, kind))
        {
            let members = Cgroup { path }.members()?;
            if !members.is_empty() {
                return Ok(members);
            }
        }
        Ok(Vec::new())
    }

    /// Returns the control group at `dir`, which includes all groups below it.
    pub(crate) fn from_dir(dir: PathBuf) -> Cgroup {
        Cgroup { path: dir }
    }

    /// Moves a process into the group. The processes that it starts will be members too.
    ///
    /// # Errors
    /// Fails without any change if the kernel refuses.
    pub fn add_process(&self, pid: Pid) -> io::Result<()> {
        fs::create_dir_all(&self.path)?;
        fs::write(self.path.join("cgroup.procs"), pid.to_string())
    }

    /// Returns the directory that contains all control groups of the cluster.
    pub fn cluster_dir(&self) -> Option<PathBuf> {
        self.path.parent().map(Path::to_owned)
    }

    /// Returns true if a process was added since the group was last removed.
    pub fn exists(&self) -> bool {
        self.path.is_dir()
    }

    /// Returns the live processes in the group and in those below it; none if the group does not exist.
    ///
    /// # Errors
    /// The group or /proc cannot be read.
    pub fn members(&self) -> io::Result<Vec<ProcessStat>> {
        let mut found = Vec::new();
        collect_members(&self.path, &mut found)?;
        Ok(found)
    }

    /// Removes the group if it is empty.
    pub fn remove(&self) {
        // The kernel refuses while the group has members. The next stop then removes it.
        remove_recursively(&self.path);
        if let Some(cluster) = self.path.parent() {
            let _ = fs::remove_dir(cluster);
        }
    }
}

fn collect_members(path: &Path, found: &mut Vec<ProcessStat>) -> io::Result<()> {
    let (pids, children) =
        match fs::read_to_string(path.join("cgroup.procs")).and_then(|pids| Ok((pids, child_groups(path)?))) {
            Ok(read) => read,
            // The group is gone, is being removed, or is threaded: then its parent lists its processes.
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENODEV | libc::EOPNOTSUPP)) => {
                return Ok(());
            }
            Err(error) => return Err(read_error(path, &error)),
        };

    // The pid 0 represents a process outside our pid namespace.
    for pid in pids.lines().filter_map(|line| line.parse().ok()).filter(|pid| *pid > 0) {
        found.extend(ProcessStat::read(pid)?.filter(ProcessStat::is_alive));
    }
    children.iter().try_for_each(|path| collect_members(path, found))
}

fn remove_recursively(path: &Path) {
    child_groups(path).iter().flatten().for_each(|path| remove_recursively(path));
    let _ = fs::remove_dir(path);
}

fn child_groups(path: &Path) -> io::Result<Vec<PathBuf>> {
    let mut entries = fs::read_dir(path)?.collect::<io::Result<Vec<fs::DirEntry>>>()?;
    entries.retain(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    Ok(entries.iter().map(fs::DirEntry::path).collect())
}

/// Returns this daemon's control group, in a hierarchy that only tracks processes.
fn daemon_cgroup() -> Option<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let cgroup_file = fs::read_to_string("/proc/self/cgroup").ok()?;
    let usable = |path: &PathBuf| {
        path.join("cgroup.procs").is_file() && access(path, AccessFlags::W_OK | AccessFlags::X_OK).is_ok()
    };
    [Hierarchy::Unified, Hierarchy::Named]
        .into_iter()
        .find_map(|kind| locate_cgroup(&mounts, &cgroup_file, kind).filter(usable))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Hierarchy {
    /// The unified hierarchy of cgroup v2.
    Unified,
    /// The `name=systemd` hierarchy of cgroup v1.
    Named,
}

/// Returns the directory of a process's control group, given the contents of /proc/PID/mountinfo and /proc/PID/cgroup.
fn locate_cgroup(mounts: &str, cgroup_file: &str, kind: Hierarchy) -> Option<PathBuf> {
    let path = cgroup_file.lines().find_map(|line| {
        let (_, tail) = line.split_once(':')?;
        let (controllers, path) = tail.split_once(':')?;
        let wanted = if kind == Hierarchy::Unified { "" } else { "name=systemd" };
        (controllers == wanted).then_some(path)
    })?;

    mounts.lines().find_map(|line| {
        let (head, tail) = line.split_once(" - ")?;
        let (mut head, mut tail) = (head.split(' ').skip(3), tail.split(' '));
        let (root, mount_point) = (head.next()?, head.next()?);
        let (fstype, _, options) = (tail.next()?, tail.next()?, tail.next()?);
        let is_match = match kind {
            Hierarchy::Unified => fstype == "cgroup2",
            Hierarchy::Named => fstype == "cgroup" && options.split(',').any(|option| option == "name=systemd"),
        };

        // A container sees only its subtree of the hierarchy, but its path may be given from the top.
        let inside = Path::new(path).strip_prefix(root).ok().filter(|_| is_match)?;
        Some(Path::new(mount_point).join(inside))
    })
}

/// Returns a file name that begins with `label` and is different for different resources.
fn file_name(label: &str, resource: &str) -> String {
    let is_safe = |character: char| character.is_ascii_alphanumeric() || "-_:".contains(character);
    let readable: String =
        label.chars().map(|character| if is_safe(character) { character } else { '_' }).take(100).collect();
    format!("{readable}.{:08x}", stable_hash(resource) as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HYBRID_MOUNTINFO: &str = "32 23 0:29 / /sys/fs/cgroup rw,relatime - tmpfs tmpfs rw,mode=755\n\
        39 32 0:36 / /sys/fs/cgroup/pids rw,relatime shared:7 - cgroup cgroup rw,pids\n\
        41 32 0:38 / /sys/fs/cgroup/systemd rw,relatime shared:9 - cgroup cgroup rw,xattr,name=systemd\n\
        42 32 0:39 / /sys/fs/cgroup/unified rw,relatime - cgroup2 cgroup2 rw";
    const CGROUP_FILE: &str =
        "8:pids:/system.slice\n1:name=systemd:/system.slice/hearthd.service\n0::/system.slice/hearthd.service";

    #[test]
    fn daemon_cgroup_is_found_in_either_hierarchy() {
        let locate_path =
            |kind| locate_cgroup(HYBRID_MOUNTINFO, CGROUP_FILE, kind).map(|path| path.display().to_string());
        assert_eq!(
            locate_path(Hierarchy::Unified).as_deref(),
            Some("/sys/fs/cgroup/unified/system.slice/hearthd.service")
        );
        assert_eq!(
            locate_path(Hierarchy::Named).as_deref(),
            Some("/sys/fs/cgroup/systemd/system.slice/hearthd.service")
        );
    }

    #[test]
    fn container_finds_its_cgroup_below_the_mounted_subtree() {
        let mounts = "9 8 0:39 /lxc/web /sys/fs/cgroup rw - cgroup2 cgroup rw";
        let locate_path =
            |cgroup_file| locate_cgroup(mounts, cgroup_file, Hierarchy::Unified).map(|path| path.display().to_string());
        assert_eq!(locate_path("0::/lxc/web/hearthd").as_deref(), Some("/sys/fs/cgroup/hearthd"));
        assert_eq!(locate_path("0::/lxc/other"), None, "outside the mounted subtree");
        assert_eq!(locate_cgroup(mounts, "0::/lxc/web", Hierarchy::Named), None, "no such hierarchy");
    }

    #[test]
    fn resources_with_similar_names_get_separate_cgroups() {
        assert_ne!(file_name("db", "db::a/b"), file_name("db", "db::a_b"));
        assert!(file_name("db::/srv", "db::/srv").starts_with("db::_srv."));
        assert!(file_name(&"x".repeat(4000), "x").len() < 255);
    }
}
