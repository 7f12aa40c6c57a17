//! Files of one director in the run folder: its socket, its lock, and what it is to its virtual servers.

use crate::spare;
use hearth_director::Role;
use hearth_director::balance::Service;
use nix::fcntl::{Flock, FlockArg};
use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

/// Where one director's files lie.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    folder: PathBuf,
    name: String,
}

impl Place {
    /// That of the director with this file.
    pub(crate) fn new(run: &Path, name: &str) -> Place {
        // The file may be named by its whole path.
        Place { folder: run.join("director"), name: name.replace('/', "_") }
    }

    /// Every director of this machine.
    pub(crate) fn all(run: &Path) -> Vec<Place> {
        let folder = run.join("director");
        let entries = std::fs::read_dir(&folder).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| Some(entry.file_name().to_str()?.strip_suffix(".role")?.to_owned()));
        let mut names: Vec<String> = names.collect();
        names.sort();
        names.into_iter().map(|name| Place { folder: folder.clone(), name }).collect()
    }

    fn file(&self, suffix: &str) -> PathBuf {
        self.folder.join(format!("{}.{suffix}", self.name))
    }

    /// Its name: that of its file.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Where it listens.
    pub(crate) fn socket(&self) -> PathBuf {
        self.file("sock")
    }

    /// Makes the folder, and sees to it that there is one process only; none: there is one.
    ///
    /// # Errors
    /// The folder cannot be written.
    pub(crate) fn lock(&self) -> io::Result<Option<Flock<File>>> {
        std::fs::create_dir_all(&self.folder)?;
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(self.file("lock"))?;
        Ok(Flock::lock(file, FlockArg::LockExclusiveNonblock).ok())
    }

    /// What the last process was told to be in this boot; none: nothing.
    pub(crate) fn role(&self) -> Option<Role> {
        match std::fs::read_to_string(self.file("role")).ok()?.trim() {
            "own" | "" => Some(Role::Own),
            "watch" => Some(Role::Watch),
            _ => None,
        }
    }

    /// Returns true unless it is certain that this director has no virtual servers in the kernel's table.
    pub(crate) fn may_be_active(&self) -> bool {
        match std::fs::read_to_string(self.file("role")) {
            Ok(role) => role.trim() != "watch",
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        }
    }

    /// Returns the services that the previous process left in the kernel's table, as far as they were saved.
    pub(crate) fn load_services(&self) -> BTreeSet<Service> {
        let text = std::fs::read_to_string(self.file("services")).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).collect()
    }

    /// Saves the installed services, one per line, so that the next process can remove them even if the file has changed.
    pub(crate) fn save_services(&self, services: &BTreeSet<Service>) -> io::Result<()> {
        let text: String = services.iter().map(|service| format!("{service}\n")).collect();
        spare::replace_text(&self.file("services"), &text, 0)
    }

    /// Notes it for the next process. The folder is in memory: a new boot begins without it, as the kernel's table does.
    ///
    /// # Errors
    /// Those of the file system.
    pub(crate) fn note(&self, role: Role) -> io::Result<()> {
        let path = self.file("role");
        // If the directory was already full when this process started, the presence of an empty file is enough.
        spare::replace_text(&path, if role == Role::Own { "own\n" } else { "watch\n" }, 0).or_else(|error| match role {
            Role::Own => File::create(&path).map(drop),
            Role::Watch => std::fs::remove_file(&path).map_err(|_| error),
        })
    }
}

/// A shared lock that keeps the kernel's backup sync daemon running on an owner. All directors of a node and
/// `LVSSyncDaemonSwap` control that one daemon, and a takeover scan needs it until the end.
pub(super) struct ListenerGuard {
    _lock: Flock<File>,
}

impl ListenerGuard {
    pub(super) fn acquire(run: &Path) -> io::Result<ListenerGuard> {
        let lock = Flock::lock(File::open(run.join("director"))?, FlockArg::LockShared).map_err(|(_, errno)| errno)?;
        Ok(ListenerGuard { _lock: lock })
    }

    /// Returns true if a director of this node holds a guard.
    pub(super) fn is_held(run: &Path) -> bool {
        let directory = File::open(run.join("director"));
        directory.is_ok_and(|directory| Flock::lock(directory, FlockArg::LockExclusiveNonblock).is_err())
    }
}
