//! Replaces one file, or several together, so that a crash or a full disk leaves either all old contents or all new ones.
//!
//! New contents are first staged under hidden names. A journal then lists the files, and the next reader completes the renames if
//! the writer could not. The journal is a stored format: one line for each file, `replace NAME` or `remove NAME`.

use super::with_path;
use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};
use std::sync::{Mutex, PoisonError};

const JOURNAL_FILE: &str = ".hearth-install";
/// The mode of a new file, unless the caller chooses another.
const PRIVATE_MODE: u32 = 0o600;

/// Held while a journal is in use, because a second writer would overwrite it.
static JOURNAL_LOCK: Mutex<()> = Mutex::new(());

/// The change of one file in a directory.
pub(crate) struct FileReplacement<'a> {
    /// The file's relative path. Missing subdirectories are created.
    pub(crate) name: &'a str,
    /// The new contents, or `None` to remove the file.
    pub(crate) bytes: Option<&'a [u8]>,
    /// The mode that the file gets if it does not exist yet.
    pub(crate) mode: u32,
}

/// Returns the file that a path leads to, and the hidden file beside it that holds its next contents.
fn target_and_staged(path: &Path) -> io::Result<(PathBuf, PathBuf)> {
    let target = if path.symlink_metadata().is_ok() { path.canonicalize()? } else { path.to_owned() };
    let staged = target.with_file_name(format!(".{}.hearth-new", target.file_name().unwrap_or_default().display()));
    Ok((target, staged))
}

fn sync_directory_of(path: &Path) -> io::Result<()> {
    File::open(path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")))?.sync_all()
}

/// Writes the next contents of a file to its staged copy, with the file's current owner and mode.
fn stage_contents(path: &Path, bytes: &[u8], mode_if_new: u32) -> io::Result<()> {
    let (target, staged) = target_and_staged(path)?;
    let old = target.exists().then(|| std::fs::metadata(&target)).transpose()?;

    // Permissions are checked when a file is opened, so the copy must never have been readable by others.
    let _ = std::fs::remove_file(&staged);
    let mut file = File::options().write(true).create_new(true).mode(PRIVATE_MODE).open(&staged)?;
    file.set_permissions(old.as_ref().map_or(Permissions::from_mode(mode_if_new), |old| old.permissions()))?;
    if let Some(old) = old {
        std::os::unix::fs::fchown(&file, Some(old.uid()), Some(old.gid()))?;
    }

    file.write_all(bytes)?;
    file.sync_all()
}

fn discard_staged(path: &Path) {
    // A leftover copy is hidden, and the next attempt removes it.
    let _ = target_and_staged(path).and_then(|(_, staged)| std::fs::remove_file(staged));
}

fn rename_staged(path: &Path) -> io::Result<()> {
    let (target, staged) = target_and_staged(path)?;
    std::fs::rename(staged, &target)?;
    sync_directory_of(&target)
}

/// Replaces the contents of a file atomically and durably. Keeps the file's mode and owner, and follows a symbolic
/// link. A new file is readable only by its owner.
///
/// # Errors
/// Fails on an I/O error. The old file is then unchanged, and the message includes its path.
pub fn replace_atomically(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let result = stage_contents(path, bytes, PRIVATE_MODE).and_then(|()| rename_staged(path));
    result.inspect_err(|_| discard_staged(path)).map_err(|error| with_path(path, &error))
}

/// Carries out all replacements in a directory, or none.
pub(crate) fn replace_together(directory: &Path, replacements: &[FileReplacement<'_>]) -> io::Result<()> {
    let prepare = || {
        let mut journal = String::new();
        for FileReplacement { name, bytes, mode } in replacements {
            let path = directory.join(name);
            if let Some(bytes) = bytes {
                let subdirectory = path.parent().unwrap_or(directory);
                let created = std::fs::DirBuilder::new().recursive(true).mode(0o755).create(subdirectory);
                let staged = created
                    .and_then(|()| stage_contents(&path, bytes, *mode))
                    .and_then(|()| sync_directory_of(&target_and_staged(&path)?.1));
                staged.map_err(|error| with_path(&path, &error))?;
            }
            journal += &format!("{} {name}\n", if bytes.is_some() { "replace" } else { "remove" });
        }
        replace_atomically(&directory.join(JOURNAL_FILE), journal.as_bytes())
    };

    if replacements.is_empty() {
        return Ok(());
    }

    let _writing = JOURNAL_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    prepare().inspect_err(|_| {
        replacements.iter().for_each(|replacement| discard_staged(&directory.join(replacement.name)))
    })?;
    complete_replacement(directory)
}

/// Completes the replacements that the journal of a directory lists, if there is one.
pub(crate) fn complete_replacement(directory: &Path) -> io::Result<()> {
    // A step that is already complete fails with `NotFound`.
    let ignore_not_found = |path: &Path, result: io::Result<()>| match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(with_path(path, &error)),
        _ => Ok(()),
    };

    let journal = directory.join(JOURNAL_FILE);
    if !journal.is_file() {
        return Ok(());
    }

    for line in super::read_text(&journal)?.unwrap_or_default().lines() {
        let is_inside =
            |name: &str| Path::new(name).components().all(|component| matches!(component, Component::Normal(_)));
        let Some((action, name)) = line.split_once(' ').filter(|(_, name)| is_inside(name)) else { continue };
        let path = directory.join(name);
        match action {
            "replace" => ignore_not_found(&path, rename_staged(&path))?,
            "remove" => ignore_not_found(&path, std::fs::remove_file(&path).and_then(|()| sync_directory_of(&path)))?,
            _ => {}
        }
    }
    ignore_not_found(&journal, std::fs::remove_file(&journal).and_then(|()| sync_directory_of(&journal)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory_with(files: &[(&str, &str)]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        files.iter().for_each(|(name, text)| std::fs::write(directory.path().join(name), text).unwrap());
        directory
    }

    fn contents(directory: &Path) -> Vec<String> {
        let describe = |path: PathBuf| {
            format!("{}={}", path.file_name().unwrap().display(), std::fs::read_to_string(&path).unwrap_or_default())
        };
        let mut files: Vec<String> =
            std::fs::read_dir(directory).unwrap().map(|entry| describe(entry.unwrap().path())).collect();
        files.sort();
        files
    }

    /// Harm: a node has the new ha.cf and the old haresources after a crash, and its daemon refuses to start.
    #[test]
    fn a_stored_journal_is_completed() {
        let directory = directory_with(&[
            (".hearth-install", "replace ha.cf\nreplace haresources\nremove resources.crm\n"),
            ("ha.cf", "new"),
            ("haresources", "old"),
            (".haresources.hearth-new", "new"),
            ("resources.crm", "old"),
        ]);
        complete_replacement(directory.path()).unwrap();
        assert_eq!(contents(directory.path()), ["ha.cf=new", "haresources=new"]);
    }

    #[test]
    fn no_file_changes_if_one_cannot_be_written() {
        let directory = directory_with(&[("ha.cf", "old"), ("ha.cf.new", "draft")]);
        std::fs::create_dir(directory.path().join(".haresources.hearth-new")).unwrap();
        let both = ["ha.cf", "haresources"].map(|name| FileReplacement { name, bytes: Some(b"new"), mode: 0o644 });
        assert!(replace_together(directory.path(), &both).unwrap_err().to_string().contains("haresources"));
        assert_eq!(contents(directory.path()), [".haresources.hearth-new=", "ha.cf.new=draft", "ha.cf=old"]);
    }
}
