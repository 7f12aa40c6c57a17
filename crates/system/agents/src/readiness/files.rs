//! Tests whether files exist, and whether programs can run.

use super::ReadinessContext;
use hearth_types::{Readiness, ReadinessError};
use nix::unistd::{AccessFlags, access};
use std::fs::{self, File};
use std::io::Read;
use std::path::{Component, Path, PathBuf};

/// The number of symbolic links that the kernel follows in one path.
const MAX_LINKS: usize = 40;
/// The number of bytes in which the kernel looks for an interpreter.
const INTERPRETER_LINE_BYTES: u64 = 256;

impl ReadinessContext<'_> {
    /// Fails if `path` leads into a file system that the cluster has not mounted here.
    pub(crate) fn require_visible(&self, path: &Path) -> Readiness {
        let is_below = |mount: &&PathBuf| path.is_absolute() && resolve_links(path).starts_with(resolve_links(mount));
        self.absent_mounts.iter().find(is_below).map_or(Ok(()), |mount| {
            Err(ReadinessError::NotTested(format!("it needs {}, which is not mounted here", mount.display())))
        })
    }

    /// Fails if `path` may change before the resource starts: by a mount, by an earlier resource, or because it is in /run.
    pub(crate) fn require_settled(&self, path: &Path) -> Readiness {
        self.require_visible(path)?;
        match self.follows_script || resolve_links(path).starts_with("/run") {
            true => Err(ReadinessError::NotTested(format!("{} may be provided before the start", path.display()))),
            false => Ok(()),
        }
    }

    /// Tests whether a file or directory exists.
    pub(crate) fn test_path(&self, path: &Path) -> Readiness {
        self.require_visible(path)?;
        let reason = format!("{} does not exist", path.display());
        match path.try_exists() {
            Ok(true) => Ok(()),
            Ok(false) if resolve_links(path).starts_with("/run") => Err(ReadinessError::NotTested(reason + " yet")),
            Ok(false) if resolve_links(path).parent().is_some_and(is_populated) => Err(ReadinessError::Failed(reason)),
            Ok(false) => Err(self.missing_unless_created(reason)),
            Err(error) => Err(ReadinessError::Failed(format!("{}: {error}", path.display()))),
        }
    }

    /// Tests whether a program and its interpreter are installed. A name without a slash is searched in the `PATH` of scripts.
    ///
    /// # Errors
    /// The program could not run, or is not visible on this node.
    pub fn test_program(&self, program: impl AsRef<Path>) -> Readiness {
        let path = self.find_executable(program.as_ref())?;
        let mut start = Vec::new();
        let read = File::open(&path).and_then(|file| file.take(INTERPRETER_LINE_BYTES).read_to_end(&mut start));
        let failed = |reason: &str| ReadinessError::Failed(format!("{} {reason}", path.display()));
        read.map_err(|error| failed(&format!("cannot be read: {error}")))?;

        let start = String::from_utf8_lossy(&start);
        let Some(line) = start.split('\n').next().and_then(|line| line.strip_prefix("#!")) else { return Ok(()) };
        if line.ends_with('\r') {
            return Err(failed("has Windows line endings"));
        }
        let interpreter = match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["/usr/bin/env", name] | [name, ..] => name,
            [] => return Ok(()),
        };
        match self.find_executable(interpreter.as_ref()) {
            Err(ReadinessError::Failed(reason)) => Err(failed(&format!("lacks its interpreter: {reason}"))),
            result => result.map(drop),
        }
    }

    fn find_executable(&self, program: &Path) -> Readiness<PathBuf> {
        let search_path = self.scripts.base_environment().remove("PATH").unwrap_or_default();
        let candidates = || std::env::split_paths(&search_path).map(|directory| directory.join(program));
        let Some(path) = candidates().find(|path| program.is_absolute() || path.is_file()) else {
            candidates().try_for_each(|path| self.require_visible(&path))?;
            return Err(ReadinessError::Failed(format!("{} is not installed", program.display())));
        };

        self.test_path(&path)?;
        match path.is_file() && access(&path, AccessFlags::X_OK).is_ok() {
            true => Ok(path),
            false => Err(ReadinessError::Failed(format!("{} is not executable", path.display()))),
        }
    }
}

/// Returns false for a directory that is missing or looks like an unused mount point.
fn is_populated(directory: &Path) -> bool {
    fs::read_dir(directory).is_ok_and(|mut entries| directory.starts_with("/usr") || entries.next().is_some())
}

/// Follows the symbolic links in an absolute path. Unlike [`fs::canonicalize`], it accepts a target that does not exist.
fn resolve_links(path: &Path) -> PathBuf {
    let (mut resolved, mut remaining, mut links) = (PathBuf::new(), path.to_owned(), 0);
    loop {
        let mut components = remaining.components();
        match components.next() {
            None => return resolved,
            Some(Component::ParentDir) => _ = resolved.pop(),
            Some(component) => resolved.push(component),
        }
        remaining = components.as_path().to_owned();
        if let Some(target) = fs::read_link(&resolved).ok().filter(|_| links < MAX_LINKS) {
            resolved.pop();
            (remaining, links) = (target.join(remaining), links + 1);
        }
    }
}
