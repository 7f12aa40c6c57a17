//! A control group for what each resource leaves running, where this machine has them: neither a session of its own nor
//! another environment takes a process out of it.
//!
//! Groups lie below this daemon's own one, in the unified hierarchy or, where there is none, in systemd's named one; under
//! systemd that is the part which the unit delegates. The next daemon finds them by name.

use super::census::{Stat, unreadable};
use nix::unistd::{AccessFlags, Pid, access};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The control group of one resource. It is made when something is put in, and taken away when it is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    path: PathBuf,
}

impl Group {
    /// The one of `resource`, for a cluster of that name; none where this machine has none that we may make.
    pub fn of(cluster: &str, resource: &str) -> Option<Group> {
        static BASE: OnceLock<Option<PathBuf>> = OnceLock::new();
        let base = BASE.get_or_init(base).as_ref()?;
        // Machines that share a kernel may share the hierarchy; their processes have numbers of their own.
        let machine = fs::read_link("/proc/self/ns/pid").unwrap_or_default();
        let cluster = hash(&format!("{cluster} {}", machine.display()));
        let directory = base.join(format!("hearth-{cluster:016x}"));
        // Every user can read the name of a control group, and the arguments of a resource may be passwords.
        let path = directory.join(file_name(resource.split("::").next().unwrap_or_default(), resource));
        // A service that release 0.2.0 or earlier has started is in a group whose name includes the arguments.
        let former = directory.join(file_name(resource, resource));
        Some(Group { path: if former != path && former.exists() { former } else { path } })
    }

    /// Returns the processes of the group at a path from the top of the hierarchy, as systemd names it.
    pub(crate) fn members_at(path: &str) -> io::Result<Vec<Stat>> {
        let table = Path::new("/proc/self/mountinfo");
        let mounts = fs::read(table).map_err(|error| unreadable(table, &error))?;
        let (mounts, own) = (String::from_utf8_lossy(&mounts), format!("1:name=systemd:{path}\n0::{path}"));
        // Where there are both hierarchies, systemd may use either.
        for path in [Hierarchy::Unified, Hierarchy::Named].into_iter().filter_map(|kind| place(&mounts, &own, kind)) {
            let members = Group { path }.members()?;
            if !members.is_empty() {
                return Ok(members);
            }
        }
        Ok(Vec::new())
    }

    /// All that lie in such a folder.
    pub(crate) fn whole(folder: PathBuf) -> Group {
        Group { path: folder }
    }

    /// Puts a process in, and with it all that it will start.
    ///
    /// # Errors
    /// The kernel refuses; nothing was changed.
    pub fn take(&self, pid: Pid) -> io::Result<()> {
        fs::create_dir_all(&self.path)?;
        fs::write(self.path.join("cgroup.procs"), pid.to_string())
    }

    /// Where all groups of its cluster lie.
    pub fn folder(&self) -> Option<PathBuf> {
        self.path.parent().map(Path::to_owned)
    }

    /// Whether something was put in since it was last taken away.
    pub fn is_made(&self) -> bool {
        self.path.is_dir()
    }

    /// Returns the live processes in the group and in those below it; none if the group does not exist.
    ///
    /// # Errors
    /// The group or /proc cannot be read.
    pub fn members(&self) -> io::Result<Vec<Stat>> {
        let mut found = Vec::new();
        members(&self.path, &mut found)?;
        Ok(found)
    }

    /// Takes it away if nobody is in it.
    pub fn remove(&self) {
        // The kernel refuses as long as somebody is in it: then the next stop does it.
        remove(&self.path);
        if let Some(cluster) = self.path.parent() {
            let _ = fs::remove_dir(cluster);
        }
    }
}

fn members(path: &Path, found: &mut Vec<Stat>) -> io::Result<()> {
    let (pids, children) = match fs::read_to_string(path.join("cgroup.procs")).and_then(|it| Ok((it, below(path)?))) {
        Ok(read) => read,
        // The group is gone, is being removed, or is threaded: then its parent lists its processes.
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENODEV | libc::EOPNOTSUPP)) => {
            return Ok(());
        }
        Err(error) => return Err(unreadable(path, &error)),
    };
    // 0 stands for a process that this machine cannot see.
    for pid in pids.lines().filter_map(|line| line.parse().ok()).filter(|pid| *pid > 0) {
        found.extend(Stat::read(pid)?.filter(Stat::is_alive));
    }
    children.iter().try_for_each(|path| members(path, found))
}

fn remove(path: &Path) {
    below(path).iter().flatten().for_each(|path| remove(path));
    let _ = fs::remove_dir(path);
}

fn below(path: &Path) -> io::Result<Vec<PathBuf>> {
    let mut entries = fs::read_dir(path)?.collect::<io::Result<Vec<fs::DirEntry>>>()?;
    entries.retain(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    Ok(entries.iter().map(fs::DirEntry::path).collect())
}

/// This daemon's own control group, in a hierarchy that tracks processes and nothing else.
fn base() -> Option<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let own = fs::read_to_string("/proc/self/cgroup").ok()?;
    let usable = |path: &PathBuf| {
        path.join("cgroup.procs").is_file() && access(path, AccessFlags::W_OK | AccessFlags::X_OK).is_ok()
    };
    [Hierarchy::Unified, Hierarchy::Named].into_iter().find_map(|kind| place(&mounts, &own, kind).filter(usable))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Hierarchy {
    /// cgroup2.
    Unified,
    /// `name=systemd` of the first version.
    Named,
}

/// Where the own group of `own` (/proc/PID/cgroup) stands by `mounts` (/proc/PID/mountinfo).
fn place(mounts: &str, own: &str, kind: Hierarchy) -> Option<PathBuf> {
    let path = own.lines().find_map(|line| {
        let (_, rest) = line.split_once(':')?;
        let (controllers, path) = rest.split_once(':')?;
        let wanted = if kind == Hierarchy::Unified { "" } else { "name=systemd" };
        (controllers == wanted).then_some(path)
    })?;
    mounts.lines().find_map(|line| {
        let (head, tail) = line.split_once(" - ")?;
        let (mut head, mut tail) = (head.split(' ').skip(3), tail.split(' '));
        let (root, point) = (head.next()?, head.next()?);
        let (fstype, _, options) = (tail.next()?, tail.next()?, tail.next()?);
        let ours = match kind {
            Hierarchy::Unified => fstype == "cgroup2",
            Hierarchy::Named => fstype == "cgroup" && options.split(',').any(|it| it == "name=systemd"),
        };
        // A container sees its own part of the hierarchy, and may be told its path from the top.
        let inside = Path::new(path).strip_prefix(root).ok().filter(|_| ours)?;
        Some(Path::new(point).join(inside))
    })
}

/// Returns a file name that begins with `label` and is different for different resources.
fn file_name(label: &str, resource: &str) -> String {
    let plain = |letter: char| letter.is_ascii_alphanumeric() || "-_:".contains(letter);
    let readable: String = label.chars().map(|letter| if plain(letter) { letter } else { '_' }).take(100).collect();
    format!("{readable}.{:08x}", hash(resource) as u32)
}

/// FNV-1a: the next daemon, of whatever version, must come to the same.
pub(crate) fn hash(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HYBRID: &str = "32 23 0:29 / /sys/fs/cgroup rw,relatime - tmpfs tmpfs rw,mode=755\n\
        39 32 0:36 / /sys/fs/cgroup/pids rw,relatime shared:7 - cgroup cgroup rw,pids\n\
        41 32 0:38 / /sys/fs/cgroup/systemd rw,relatime shared:9 - cgroup cgroup rw,xattr,name=systemd\n\
        42 32 0:39 / /sys/fs/cgroup/unified rw,relatime - cgroup2 cgroup2 rw";
    const OWN: &str =
        "8:pids:/system.slice\n1:name=systemd:/system.slice/hearthd.service\n0::/system.slice/hearthd.service";

    #[test]
    fn the_own_group_is_found_in_either_hierarchy() {
        let at = |kind| place(HYBRID, OWN, kind).map(|path| path.display().to_string());
        assert_eq!(at(Hierarchy::Unified).as_deref(), Some("/sys/fs/cgroup/unified/system.slice/hearthd.service"));
        assert_eq!(at(Hierarchy::Named).as_deref(), Some("/sys/fs/cgroup/systemd/system.slice/hearthd.service"));
    }

    #[test]
    fn a_container_finds_its_own_group_below_what_it_was_given() {
        let mounts = "9 8 0:39 /lxc/web /sys/fs/cgroup rw - cgroup2 cgroup rw";
        let at = |own| place(mounts, own, Hierarchy::Unified).map(|path| path.display().to_string());
        assert_eq!(at("0::/lxc/web/hearthd").as_deref(), Some("/sys/fs/cgroup/hearthd"));
        assert_eq!(at("0::/lxc/other"), None, "outside of what it sees");
        assert_eq!(place(mounts, "0::/lxc/web", Hierarchy::Named), None, "no such hierarchy");
    }

    #[test]
    fn resources_whose_names_look_alike_have_groups_of_their_own() {
        assert_ne!(file_name("db", "db::a/b"), file_name("db", "db::a_b"));
        assert!(file_name("db::/srv", "db::/srv").starts_with("db::_srv."));
        assert!(file_name(&"x".repeat(4000), "x").len() < 255);
    }
}
