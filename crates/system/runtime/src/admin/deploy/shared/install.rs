//! Replaces shared files all or nothing, and keeps the old ones.
//!
//! A journal lists the steps before the first one begins. Each old file stays in its directory under a temporary name until the end,
//! so undoing the steps needs no free space. After a crash, the next daemon undoes them before it starts any resource.

use super::scan::{TEMPORARY_PREFIX, modified_ms};
use anyhow::{Context, Result, bail, ensure};
use hearth_api::{EntryKind, SharedEntry};
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;
use nix::unistd::{Group, User, syncfs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The journal of a copy that must be undone, in the state directory.
const PENDING_JOURNAL: &str = "sync-pending";
/// The journal of a copy that has succeeded, and whose temporary files must be removed.
const FINISHED_JOURNAL: &str = "sync-finished";
/// The directory in the state directory that holds the files that each copy has replaced.
const KEPT_DIRECTORY: &str = "replaced-files";
/// The number of copies whose replaced files are kept.
const KEPT_COPIES: usize = 10;

/// An entry with its new contents.
pub(super) type StagedFile = (SharedEntry, Vec<u8>);

/// A change of one path, with the facts that are needed to undo it. This is a stored format.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Step {
    /// Creates or replaces a file or link. The time tells the new file from one that somebody has edited since.
    Write {
        is_new: bool,
        modified_ms: i64,
    },
    Delete,
    CreateDirectory,
    /// Changes the mode or the owner of a directory, which had these.
    ChangeDirectory {
        mode: u32,
        uid: u32,
        gid: u32,
    },
    DeleteDirectory,
}

/// The names of one path, and of its temporary files, in a directory that was opened without following any link.
struct Location {
    directory: File,
    path: PathBuf,
    new: PathBuf,
    old: PathBuf,
}

fn open_directory(path: &Path) -> io::Result<File> {
    let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    path.iter().skip(1).try_fold(File::open("/")?, |parent, name| match openat(parent, name, flags, Mode::empty()) {
        Err(nix::Error::ENOTDIR | nix::Error::ELOOP) => {
            let text = format!("{} is a link or a file, and a copy writes only into real directories", name.display());
            Err(io::Error::new(ErrorKind::NotADirectory, text))
        }
        Err(nix::Error::ENOENT) => {
            Err(io::Error::new(ErrorKind::NotFound, format!("its directory {} does not exist there", path.display())))
        }
        opened => Ok(opened?.into()),
    })
}

impl Location {
    fn open(path: &str, index: usize) -> io::Result<Location> {
        let (parent, name) = path.rsplit_once('/').unwrap_or_default();
        let directory = open_directory(Path::new(parent))?;
        let within = |name: &str| PathBuf::from(format!("/proc/self/fd/{}/{name}", directory.as_raw_fd()));
        let [new, old] = ["new", "old"].map(|suffix| within(&format!("{TEMPORARY_PREFIX}{index}.{suffix}")));
        Ok(Location { path: within(name), new, old, directory })
    }
}

fn exists(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok()
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    if exists(path) { fs::remove_file(path) } else { Ok(()) }
}

fn set_attributes(file: &File, mode: u32, (uid, gid): (u32, u32)) -> io::Result<()> {
    fchown(file, Some(uid), Some(gid))?;
    file.set_permissions(Permissions::from_mode(mode))
}

fn look_up_owner((user, group): &(String, String)) -> Result<(u32, u32)> {
    let uid = User::from_name(user)?.map(|user| user.uid.as_raw()).or(user.parse().ok());
    let gid = Group::from_name(group)?.map(|group| group.gid.as_raw()).or(group.parse().ok());
    uid.zip(gid).with_context(|| format!("its owner {user}:{group} does not exist on this node"))
}

fn create_private(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

/// The steps of one copy, in the order of their paths.
struct Journal(Vec<(String, Step)>);

impl Journal {
    /// Calls `action` for the steps in this order, and makes its changes durable. If `is_lenient`, skips the steps whose directory
    /// cannot be reached, because those have never begun.
    fn run(
        &self,
        order: impl Iterator<Item = usize>,
        is_lenient: bool,
        mut action: impl FnMut(usize, Step, &Location) -> Result<()>,
    ) -> Result<()> {
        let mut file_systems = BTreeMap::new();
        for index in order {
            let (path, step) = &self.0[index];
            let location = match Location::open(path, index) {
                Err(error) if is_lenient && matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                    continue;
                }
                location => location.with_context(|| format!("cannot write {path}"))?,
            };
            action(index, *step, &location).with_context(|| format!("cannot write {path}"))?;
            file_systems.entry(location.directory.metadata()?.dev()).or_insert(location.directory);
        }
        Ok(file_systems.values().try_for_each(syncfs).map_err(io::Error::from)?)
    }

    fn apply(&self, files: &[StagedFile]) -> Result<()> {
        // Everything that needs space comes first, so that the files then change within a moment.
        self.run(0..files.len(), false, |index, step, location| prepare(&files[index], step, location))?;
        self.run(0..files.len(), false, |_, step, Location { path, new, old, .. }| match step {
            Step::Write { .. } => Ok(fs::rename(new, path)?),
            Step::Delete => Ok(fs::rename(path, old)?),
            _ => Ok(()),
        })
    }

    fn undo(&self) -> Result<()> {
        self.run((0..self.0.len()).rev(), true, |index, step, location| {
            let Location { path, new, old, .. } = location;
            let present = fs::symlink_metadata(path).ok();
            let is_copy = |time: i64| {
                present.as_ref().is_none_or(|file| file.is_symlink() || file.mtime() == time.div_euclid(1000))
            };
            let is_directory = present.as_ref().is_some_and(Metadata::is_dir);
            match step {
                Step::Write { is_new: true, modified_ms } if is_copy(modified_ms) => remove_if_present(path)?,
                Step::Write { modified_ms, .. } if is_copy(modified_ms) && exists(old) => fs::rename(old, path)?,
                Step::Delete if present.is_none() && exists(old) => fs::rename(old, path)?,
                // This fails if somebody has put a file into it since.
                Step::CreateDirectory => drop(fs::remove_dir(path)),
                Step::ChangeDirectory { mode, uid, gid } if is_directory => {
                    set_attributes(&open_directory(Path::new(&self.0[index].0))?, mode, (uid, gid))?
                }
                _ => {}
            }
            Ok(remove_if_present(new).and(remove_if_present(old))?)
        })
    }

    fn clean_up(&self) -> Result<()> {
        self.run((0..self.0.len()).rev(), true, |_, step, location| {
            if let Step::DeleteDirectory = step {
                // A directory that still holds something remains a difference.
                let _ = fs::remove_dir(&location.path);
            }
            Ok(remove_if_present(&location.old)?)
        })
    }
}

/// Does the part of a step that leaves the present files in place.
fn prepare((entry, contents): &StagedFile, step: Step, Location { path, new, old, .. }: &Location) -> Result<()> {
    remove_if_present(new).and(remove_if_present(old))?;
    if let Step::CreateDirectory = step {
        DirBuilder::new().mode(0o700).create(path)?;
    }
    match (step, &entry.link) {
        (Step::Write { .. }, Some(text)) => symlink(text, new)?,
        (Step::Write { modified_ms, .. }, None) => {
            let mut file = create_private(new)?;
            file.write_all(contents)?;
            set_attributes(&file, entry.mode, look_up_owner(&entry.owner)?)?;
            file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_millis(modified_ms as u64))?;
        }
        (Step::CreateDirectory | Step::ChangeDirectory { .. }, _) => {
            set_attributes(&open_directory(Path::new(&entry.path))?, entry.mode, look_up_owner(&entry.owner)?)?
        }
        _ => {}
    }
    if let Step::Write { is_new: false, .. } = step {
        fs::hard_link(path, old)?;
    }
    Ok(())
}

/// Returns the step for an entry, and copies the file that it will replace below `kept`.
fn plan_step(entry: &SharedEntry, kept: &Path) -> Result<Step> {
    let location = match Location::open(&entry.path, 0) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        location => Some(location?),
    };
    let present = location.as_ref().and_then(|it| Some((&it.path, fs::symlink_metadata(&it.path).ok()?)));
    let write = |is_new| Step::Write { is_new, modified_ms: entry.modified_ms.max(0) };
    let Some((path, file)) = present else {
        ensure!(entry.kind != EntryKind::Deleted, "it has disappeared meanwhile");
        return Ok(if entry.kind == EntryKind::Directory { Step::CreateDirectory } else { write(true) });
    };
    let step = match (entry.kind, file.is_dir()) {
        (EntryKind::Deleted, true) => return Ok(Step::DeleteDirectory),
        (EntryKind::Directory, true) => {
            return Ok(Step::ChangeDirectory { mode: file.mode() & 0o7777, uid: file.uid(), gid: file.gid() });
        }
        (EntryKind::Deleted, false) => Step::Delete,
        (EntryKind::File | EntryKind::Link, false) if file.is_file() || file.is_symlink() => write(false),
        _ => bail!("it has another type on each node; remove it on one of them"),
    };

    let copy = kept.join(entry.path.trim_start_matches('/'));
    let keep = || {
        DirBuilder::new().recursive(true).mode(0o700).create(copy.parent().unwrap_or(kept))?;
        if file.is_symlink() {
            return symlink(fs::read_link(path)?, &copy);
        }
        let mut source = File::options().read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)?;
        let mut target = create_private(&copy)?;
        io::copy(&mut source, &mut target)?;
        set_attributes(&target, file.mode() & 0o777, (file.uid(), file.gid()))?;
        target.set_modified(SystemTime::UNIX_EPOCH + Duration::from_millis(modified_ms(&file).max(0) as u64))
    };
    keep().with_context(|| format!("the old file cannot be kept in {}", kept.display()))?;
    Ok(step)
}

/// Installs `files`, which must be in the order of their paths, and undoes that unless `verify` succeeds. Returns the directory
/// that holds the replaced files, if there are any. Blocks.
///
/// # Errors
/// The old files are in place, unless the message says otherwise.
pub(super) fn install(
    state: &Path,
    files: &[StagedFile],
    verify: impl FnOnce() -> Result<()>,
) -> Result<Option<PathBuf>> {
    recover(state)?;
    let all_kept = state.join(KEPT_DIRECTORY);
    let kept = all_kept.join(jiff::Timestamp::now().strftime("%Y%m%d-%H%M%S%.6f").to_string());
    let (pending, draft) = (state.join(PENDING_JOURNAL), state.join(PENDING_JOURNAL).with_extension("new"));
    let attempt = || {
        let plan = |(entry, _): &StagedFile| {
            let step = plan_step(entry, &kept).with_context(|| format!("cannot write {}", entry.path))?;
            Ok((entry.path.clone(), step))
        };
        let journal = Journal(files.iter().map(plan).collect::<Result<_>>()?);
        let publish = |from: &Path, to: &Path| {
            let directory = File::open(state)?;
            syncfs(&directory)?;
            fs::rename(from, to).and_then(|()| directory.sync_all())
        };
        let written = fs::write(&draft, serde_json::to_vec(&journal.0)?).and_then(|()| publish(&draft, &pending));
        written.with_context(|| format!("cannot write {}", pending.display()))?;
        journal.apply(files)?;
        verify()?;
        anyhow::Ok(publish(&pending, &state.join(FINISHED_JOURNAL))?)
    };

    let (result, recovered) = (attempt(), recover(state));
    match (result, recovered) {
        (Err(error), Err(cause)) => bail!("{error:#}. The old files are in {}, but {cause:#}", kept.display()),
        (Err(error), Ok(())) => {
            let _ = fs::remove_dir_all(&kept);
            bail!("{error:#}. The old files are in place")
        }
        (Ok(()), recovered) => recovered?,
    }
    let mut copies = Vec::from_iter(fs::read_dir(all_kept).into_iter().flatten().flatten().map(|entry| entry.path()));
    // The clock may have been set back.
    copies.sort_by_key(|path| (*path == kept, path.clone()));
    copies.iter().rev().skip(KEPT_COPIES).for_each(|old| drop(fs::remove_dir_all(old)));
    Ok(exists(&kept).then_some(kept))
}

/// Undoes a copy that has not succeeded, or removes the temporary files of one that has. Blocks.
///
/// # Errors
/// The journal stays for another attempt.
pub(crate) fn recover(state: &Path) -> Result<()> {
    for name in [PENDING_JOURNAL, FINISHED_JOURNAL] {
        let path = state.join(name);
        let finish = || {
            let journal = Journal(serde_json::from_slice(&fs::read(&path)?)?);
            if name == PENDING_JOURNAL {
                tracing::warn!("restoring the {} files of a `hearth sync` that has not succeeded", journal.0.len());
                journal.undo()?
            } else {
                journal.clean_up()?
            }
            fs::remove_file(&path)?;
            anyhow::Ok(File::open(state)?.sync_all()?)
        };
        if exists(&path) {
            finish().with_context(|| format!("the copy in {} cannot be ended", path.display()))?;
        }
    }
    Ok(())
}
