//! The files of one director in the run directory: its socket, its lock, its role and its installed services.

use crate::os::spare;
use hearth_director::DirectorRole;
use hearth_director::balance::Service;
use nix::fcntl::{Flock, FlockArg};
use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

/// The paths of one director's files in the run directory.
#[derive(Clone, Debug)]
pub(crate) struct RunFiles {
    directory: PathBuf,
    name: String,
}

impl RunFiles {
    /// Returns the paths for the director of the file `name`.
    pub(crate) fn new(run: &Path, name: &str) -> RunFiles {
        // The name may be a full path.
        RunFiles { directory: run.join("director"), name: name.replace('/', "_") }
    }

    /// Returns the paths of every director that has a role file on this node, sorted by name.
    pub(crate) fn list_all(run: &Path) -> Vec<RunFiles> {
        let directory = run.join("director");
        let entries = std::fs::read_dir(&directory).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| Some(entry.file_name().to_str()?.strip_suffix(".role")?.to_owned()));
        let mut names: Vec<String> = names.collect();
        names.sort();
        names.into_iter().map(|name| RunFiles { directory: directory.clone(), name }).collect()
    }

    fn path_with_suffix(&self, suffix: &str) -> PathBuf {
        self.directory.join(format!("{}.{suffix}", self.name))
    }

    /// Returns the director's name, which is its file name with `_` in place of `/`.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the path of the socket on which the director listens.
    pub(crate) fn socket(&self) -> PathBuf {
        self.path_with_suffix("sock")
    }

    /// Creates the directory and takes the lock that allows only one process per file. Returns `None` if another
    /// process holds the lock.
    ///
    /// # Errors
    /// Fails if the directory cannot be written.
    pub(crate) fn lock(&self) -> io::Result<Option<Flock<File>>> {
        std::fs::create_dir_all(&self.directory)?;
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(self.path_with_suffix("lock"))?;
        Ok(Flock::lock(file, FlockArg::LockExclusiveNonblock).ok())
    }

    /// Returns the role that was last saved in this boot, or `None` if there is none.
    pub(crate) fn role(&self) -> Option<DirectorRole> {
        match std::fs::read_to_string(self.path_with_suffix("role")).ok()?.trim() {
            "own" | "" => Some(DirectorRole::Active),
            "watch" => Some(DirectorRole::Standby),
            _ => None,
        }
    }

    /// Returns true unless it is certain that this director has no virtual servers in the kernel's table.
    pub(crate) fn may_be_active(&self) -> bool {
        match std::fs::read_to_string(self.path_with_suffix("role")) {
            Ok(role) => role.trim() != "watch",
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        }
    }

    /// Returns the services that the previous process left in the kernel's table, as far as they were saved.
    pub(crate) fn load_services(&self) -> BTreeSet<Service> {
        let text = std::fs::read_to_string(self.path_with_suffix("services")).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).collect()
    }

    /// Saves the installed services, one per line, so that the next process can remove them even if the file has changed.
    pub(crate) fn save_services(&self, services: &BTreeSet<Service>) -> io::Result<()> {
        let text: String = services.iter().map(|service| format!("{service}\n")).collect();
        spare::replace_text(&self.path_with_suffix("services"), &text, 0)
    }

    /// Saves the role for the next process. The run directory is in memory, so a reboot clears the role together with
    /// the kernel's table.
    ///
    /// # Errors
    /// Returns the error of the file system.
    pub(crate) fn save_role(&self, role: DirectorRole) -> io::Result<()> {
        let path = self.path_with_suffix("role");
        let text = if role == DirectorRole::Active { "own\n" } else { "watch\n" };
        // If the directory was already full when this process started, the presence of an empty file is enough.
        spare::replace_text(&path, text, 0).or_else(|error| match role {
            DirectorRole::Active => File::create(&path).map(drop),
            DirectorRole::Standby => std::fs::remove_file(&path).map_err(|_| error),
        })
    }
}

/// A shared lock that keeps the kernel's backup sync daemon running on the owner. The connection scan after a takeover
/// needs that daemon until the scan finishes. Without the lock, another director or `LVSSyncDaemonSwap` could stop it,
/// because they all share one daemon.
pub(super) struct BackupDaemonGuard {
    _lock: Flock<File>,
}

impl BackupDaemonGuard {
    pub(super) fn acquire(run: &Path) -> io::Result<BackupDaemonGuard> {
        let lock = Flock::lock(File::open(run.join("director"))?, FlockArg::LockShared).map_err(|(_, errno)| errno)?;
        Ok(BackupDaemonGuard { _lock: lock })
    }

    /// Returns true if a director of this node holds a guard.
    pub(super) fn is_held(run: &Path) -> bool {
        let directory = File::open(run.join("director"));
        directory.is_ok_and(|directory| Flock::lock(directory, FlockArg::LockExclusiveNonblock).is_err())
    }
}
