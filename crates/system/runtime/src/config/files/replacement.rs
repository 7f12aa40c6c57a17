//! Replaces one file, or several together, so that a crash or a full disk leaves either all old contents or all new ones.
//!
//! The old and the new contents are first staged under hidden names. A journal then lists the files, and the next reader completes
//! the renames if the writer could not. If a rename fails, the journal gets another name, and its changes are undone.
//!
//! The journal is a stored format: a line `replace NAME` or `remove NAME` for each file, and `created NAME` for one that is new.

use super::with_path;
use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};
use std::sync::{Mutex, PoisonError};

const JOURNAL_FILE: &str = ".hearth-install";
const UNDO_JOURNAL_FILE: &str = ".hearth-undo";
/// The suffixes of the staged copies.
const NEW: &str = "new";
const OLD: &str = "old";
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
    /// The user and the group that the file gets if it does not exist yet, in place of those of this process.
    pub(crate) owner: Option<(u32, u32)>,
}

/// Returns the file that a path leads to, and the hidden file beside it that holds its [`NEW`] or [`OLD`] contents.
fn target_and_staged(path: &Path, side: &str) -> io::Result<(PathBuf, PathBuf)> {
    let target = if path.symlink_metadata().is_ok() { path.canonicalize()? } else { path.to_owned() };
    let staged = target.with_file_name(format!(".{}.hearth-{side}", target.file_name().unwrap_or_default().display()));
    Ok((target, staged))
}

fn sync_directory_of(path: &Path) -> io::Result<()> {
    File::open(path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")))?.sync_all()
}

/// Writes a staged copy of a file, with the file's current owner and mode.
fn stage_contents(
    path: &Path,
    side: &str,
    bytes: &[u8],
    mode_if_new: u32,
    owner_if_new: Option<(u32, u32)>,
) -> io::Result<()> {
    let (target, staged) = target_and_staged(path, side)?;
    let old = target.exists().then(|| std::fs::metadata(&target)).transpose()?;

    // Permissions are checked when a file is opened, so the copy must never have been readable by others.
    let _ = std::fs::remove_file(&staged);
    let mut file = File::options().write(true).create_new(true).mode(PRIVATE_MODE).open(&staged)?;
    file.set_permissions(old.as_ref().map_or(Permissions::from_mode(mode_if_new), |old| old.permissions()))?;
    if let Some((uid, gid)) = old.map(|old| (old.uid(), old.gid())).or(owner_if_new) {
        std::os::unix::fs::fchown(&file, Some(uid), Some(gid))?;
    }

    file.write_all(bytes)?;
    file.sync_all()
}

fn discard_staged(path: &Path, side: &str) {
    // A leftover copy is hidden, and the next attempt removes it.
    let _ = target_and_staged(path, side).and_then(|(_, staged)| std::fs::remove_file(staged));
}

fn rename_staged(path: &Path, side: &str) -> io::Result<()> {
    let (target, staged) = target_and_staged(path, side)?;
    std::fs::rename(staged, &target)?;
    sync_directory_of(&target)
}

/// Replaces the contents of a file atomically and durably. Keeps the file's mode and owner, and follows a symbolic
/// link. A new file is readable only by its owner.
///
/// # Errors
/// Fails on an I/O error. The old file is then unchanged, and the message includes its path.
pub fn replace_atomically(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let result = stage_contents(path, NEW, bytes, PRIVATE_MODE, None).and_then(|()| rename_staged(path, NEW));
    result.inspect_err(|_| discard_staged(path, NEW)).map_err(|error| with_path(path, &error))
}

impl FileReplacement<'_> {
    /// Stages both sides of the change, and returns its lines for the journal.
    fn stage(&self, path: &Path) -> io::Result<String> {
        let FileReplacement { name, bytes, mode, owner } = *self;
        let mut lines = format!("{} {name}\n", if bytes.is_some() { "replace" } else { "remove" });
        match std::fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => lines += &format!("created {name}\n"),
            old => stage_contents(path, OLD, &old?, PRIVATE_MODE, None)?,
        }
        if let Some((bytes, subdirectory)) = bytes.zip(path.parent()) {
            std::fs::DirBuilder::new().recursive(true).mode(0o755).create(subdirectory)?;
            stage_contents(path, NEW, bytes, mode, owner)?;
        }
        sync_directory_of(&target_and_staged(path, NEW)?.1).map(|()| lines)
    }
}

/// Carries out all replacements in a directory, or none.
pub(crate) fn replace_together(directory: &Path, replacements: &[FileReplacement<'_>]) -> io::Result<()> {
    if replacements.is_empty() {
        return Ok(());
    }

    let _writing = JOURNAL_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    let files = || replacements.iter().map(|replacement| (replacement, directory.join(replacement.name)));
    let journal = files().map(|(replacement, path)| replacement.stage(&path).map_err(|error| with_path(&path, &error)));
    let journal = journal.collect::<io::Result<String>>();
    let written = journal.and_then(|journal| replace_atomically(&directory.join(JOURNAL_FILE), journal.as_bytes()));
    written.inspect_err(|_| files().for_each(|(_, path)| discard_both(&path)))?;
    complete_or_undo(directory)?
}

/// Completes or undoes the replacements that the journal of a directory lists, if there is one.
pub(crate) fn complete_replacement(directory: &Path) -> io::Result<()> {
    let _writing = JOURNAL_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    complete_or_undo(directory).map(drop)
}

/// Leaves the files either all new or all old. The inner error is the reason why the replacements were undone.
fn complete_or_undo(directory: &Path) -> io::Result<io::Result<()>> {
    let result = run_journal(directory, JOURNAL_FILE, |action, path| match action {
        "replace" => rename_staged(path, NEW),
        "remove" => remove_durably(path),
        _ => Ok(()),
    });
    if result.is_err() {
        let undo = directory.join(UNDO_JOURNAL_FILE);
        let renamed = std::fs::rename(directory.join(JOURNAL_FILE), &undo).and_then(|()| sync_directory_of(&undo));
        renamed.map_err(|error| with_path(&undo, &error))?;
    }

    run_journal(directory, UNDO_JOURNAL_FILE, |action, path| match action {
        "replace" if !target_and_staged(path, NEW)?.1.exists() => rename_staged(path, OLD),
        "remove" if !path.exists() => rename_staged(path, OLD),
        "created" => remove_durably(path),
        _ => Ok(()),
    })?;
    Ok(result)
}

/// Calls `step` for each line of a journal, if that exists, and then removes the journal and the staged copies.
fn run_journal(directory: &Path, name: &str, step: impl Fn(&str, &Path) -> io::Result<()>) -> io::Result<()> {
    // A step that is already complete fails with `NotFound`.
    let ignore_not_found = |path: &Path, result: io::Result<()>| match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(with_path(path, &error)),
        _ => Ok(()),
    };

    let journal = directory.join(name);
    if !journal.is_file() {
        return Ok(());
    }

    let text = super::read_text(&journal)?.unwrap_or_default();
    let is_inside =
        |name: &str| Path::new(name).components().all(|component| matches!(component, Component::Normal(_)));
    let steps = text.lines().filter_map(|line| line.split_once(' ')).filter(|(_, name)| is_inside(name));
    let steps = steps.map(|(action, name)| (action, directory.join(name)));
    steps.clone().try_for_each(|(action, path)| ignore_not_found(&path, step(action, &path)))?;
    ignore_not_found(&journal, remove_durably(&journal))?;
    steps.for_each(|(_, path)| discard_both(&path));
    Ok(())
}

fn discard_both(path: &Path) {
    [NEW, OLD].into_iter().for_each(|side| discard_staged(path, side));
}

fn remove_durably(path: &Path) -> io::Result<()> {
    std::fs::remove_file(path).and_then(|()| sync_directory_of(path))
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

    /// Harm: one file cannot be replaced, and the daemon never starts again.
    #[test]
    fn a_stored_journal_that_cannot_be_completed_is_undone() {
        for journal in [".hearth-install", ".hearth-undo"] {
            let directory = directory_with(&[
                (journal, "replace db\ncreated db\nreplace ha.cf\nremove resources.crm\nreplace haresources\n"),
                ("db", "new"),
                ("ha.cf", "new"),
                (".ha.cf.hearth-old", "old"),
                (".resources.crm.hearth-old", "old"),
                (".haresources.hearth-new", "new"),
            ]);
            std::fs::create_dir(directory.path().join("haresources")).unwrap();
            complete_replacement(directory.path()).unwrap();
            assert_eq!(contents(directory.path()), ["ha.cf=old", "haresources=", "resources.crm=old"]);
        }
    }

    #[test]
    fn no_file_changes_if_one_cannot_be_written() {
        let directory = directory_with(&[("ha.cf", "old"), ("ha.cf.new", "draft")]);
        std::fs::create_dir(directory.path().join(".haresources.hearth-new")).unwrap();
        let both = ["ha.cf", "haresources"].map(|name| FileReplacement {
            name,
            bytes: Some(b"new"),
            mode: 0o644,
            owner: None,
        });
        assert!(replace_together(directory.path(), &both).unwrap_err().to_string().contains("haresources"));
        assert_eq!(contents(directory.path()), [".haresources.hearth-new=", "ha.cf.new=draft", "ha.cf=old"]);
    }
}
