//! Files whose space is reserved, so that they can be written on a full file system.
//!
//! No file ever shrinks, because another program could immediately claim the freed blocks. Shorter content is padded with
//! spaces instead. In the run directory, new content goes into a spare file, which then swaps names with the target.

use crate::os::sys;
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, FallocateFlags, RenameFlags, fallocate, renameat2};
use nix::sys::statfs::{BTRFS_SUPER_MAGIC, fstatfs};
use nix::sys::statvfs::fstatvfs;
use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// The byte that fills the part of a file that its content does not need.
pub(crate) const PADDING: u8 = b' ';
/// The mode of the files, which may hold passwords.
const FILE_MODE: u32 = 0o600;
/// The attribute that makes Btrfs overwrite data in place (`chattr +C`).
const FS_NOCOW_FL: i32 = 0x0080_0000;
/// The attributes that force or forbid compression (`chattr +c` and `+m`). Btrfs refuses [`FS_NOCOW_FL`] while either is set.
const COMPRESSION_FLAGS: i32 = 0x0004 | 0x0400;
/// The magic numbers of the file systems that never overwrite a block: ZFS, bcachefs, NILFS, UBIFS and JFFS2.
const ALWAYS_COPY_ON_WRITE: [u32; 5] = [0x2fc1_2fc1, 0xca45_1a4e, 0x3434, 0x2405_1905, 0x72b6];

/// Opens a file for writing, and creates it if necessary.
pub(crate) fn open_unchanged(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(false).mode(FILE_MODE).open(path)
}

/// Opens or creates a file whose contents are no longer needed. Empties it if Btrfs would not overwrite it in place.
pub(crate) fn open(path: &Path) -> io::Result<File> {
    let file = open_unchanged(path)?;
    restrict_permissions(&file);
    if is_copy_on_write(&file) {
        // Only an empty file accepts the attribute. If Btrfs refuses it, `reserve_space` requires free space instead.
        file.set_len(0)?;
        let _ = sys::file_attributes(&file).and_then(|flags| {
            sys::set_file_attributes(&file, flags & !COMPRESSION_FLAGS)?;
            sys::set_file_attributes(&file, flags & !COMPRESSION_FLAGS | FS_NOCOW_FL)
        });
    }
    Ok(file)
}

/// Makes a file readable only by its owner, if the file system has modes.
pub(crate) fn restrict_permissions(file: &File) {
    if file.metadata().is_ok_and(|metadata| metadata.mode() & 0o777 != FILE_MODE) {
        let _ = file.set_permissions(Permissions::from_mode(FILE_MODE));
    }
}

/// Returns true if Btrfs needs new blocks to overwrite this file.
fn is_copy_on_write(file: &File) -> bool {
    fstatfs(file).is_ok_and(|stats| stats.filesystem_type() == BTRFS_SUPER_MAGIC)
        && sys::file_attributes(file).is_ok_and(|flags| flags & FS_NOCOW_FL == 0)
}

/// Returns true if a snapshot or a copy shares blocks with this file, so that overwriting them needs new ones.
fn has_shared_blocks(file: &File) -> bool {
    const FIEMAP_EXTENT_SHARED: u32 = 0x2000;
    sys::extent_flags(file).is_ok_and(|flags| flags & FIEMAP_EXTENT_SHARED != 0)
}

/// Returns true if overwriting this file needs new blocks, for a reason that writing it anew may remove.
pub(crate) fn needs_new_blocks(file: &File) -> bool {
    is_copy_on_write(file) || has_shared_blocks(file)
}

/// Returns true if the first `bytes` of this file can be overwritten on a full file system.
pub(crate) fn is_reserved(file: &File, bytes: u64) -> bool {
    fstatfs(file).is_ok_and(|stats| !ALWAYS_COPY_ON_WRITE.contains(&(stats.filesystem_type().0 as u32)))
        && file.metadata().is_ok_and(|metadata| metadata.blocks() * 512 >= bytes)
        && !needs_new_blocks(file)
}

/// Overwrites all of a spare file with `bytes`, and as much padding as its length requires.
fn overwrite_padded(spare: &Path, bytes: &[u8]) -> io::Result<File> {
    let mut file = open(spare)?;
    let gap = file.metadata()?.len().saturating_sub(bytes.len() as u64);
    file.write_all(bytes)?;
    io::copy(&mut io::repeat(PADDING).take(gap), &mut file)?;
    Ok(file)
}

/// Gives the spare file the name `target`. The previous target, if any, becomes the spare where the file system can swap names.
fn swap_with_target(spare: &Path, target: &Path) -> io::Result<()> {
    match renameat2(AT_FDCWD, spare, AT_FDCWD, target, RenameFlags::RENAME_EXCHANGE) {
        Err(Errno::ENOENT | Errno::EINVAL | Errno::ENOSYS | Errno::EOPNOTSUPP) => std::fs::rename(spare, target),
        result => Ok(result?),
    }
}

/// Allocates blocks so that the file can grow to `bytes`. Its length and content stay the same.
///
/// # Errors
/// The disk is full. Where the file system cannot reserve space, it is enough that the space is free now.
pub(crate) fn reserve_space(file: &File, bytes: u64) -> io::Result<()> {
    if !needs_new_blocks(file) {
        // XFS requires free space even for a range that is already allocated.
        if file.metadata()?.blocks() * 512 >= bytes {
            return Ok(());
        }
        match fallocate(file, FallocateFlags::FALLOC_FL_KEEP_SIZE, 0, bytes.try_into().map_err(|_| Errno::EFBIG)?) {
            Err(Errno::EOPNOTSUPP | Errno::ENOSYS | Errno::EINVAL) => {}
            result => return Ok(result?),
        }
    }

    let space = fstatvfs(file)?;
    // File systems without a limit report a size of zero.
    let is_full = space.blocks() > 0 && space.blocks_available().saturating_mul(space.fragment_size()) < bytes;
    if is_full { Err(Errno::ENOSPC.into()) } else { Ok(()) }
}

/// Replaces a file in the run directory, and reserves at least `capacity` bytes for later versions. The text may get trailing
/// blanks, and is not flushed to disk.
pub(crate) fn replace_text(path: &Path, text: &str, capacity: u64) -> io::Result<()> {
    let mut spare = path.as_os_str().to_owned();
    spare.push(".new");
    let spare = Path::new(&spare);
    let file = overwrite_padded(spare, text.as_bytes())?;
    swap_with_target(spare, path)?;

    let bytes = capacity.max(2 * text.len() as u64).next_power_of_two();
    // A failure is ignored: this version is already in place, and the next call tries again.
    let _ = open(spare).and_then(|spare| reserve_space(&spare, bytes)).and_then(|()| reserve_space(&file, bytes));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// Harm: on a full disk, the blocks or the inode of the old version go to another program.
    #[test]
    fn replacing_a_file_frees_and_allocates_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("note");
        let allocated = || -> BTreeMap<u64, u64> {
            let files = std::fs::read_dir(directory.path()).unwrap().map(|entry| entry.unwrap().metadata().unwrap());
            files.map(|metadata| (metadata.ino(), metadata.blocks())).collect()
        };
        replace_text(&path, "first", 1 << 16).unwrap();
        let before = allocated();
        for text in ["long".repeat(5000), "a".to_owned(), "b".to_owned(), "c".to_owned()] {
            replace_text(&path, &text, 1 << 16).unwrap();
            assert_eq!(std::fs::read_to_string(&path).unwrap().trim_end(), text);
            assert_eq!(allocated(), before);
        }
    }
}
