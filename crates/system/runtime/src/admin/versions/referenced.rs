//! Distributes the files below the configuration directory that the configuration refers to, such as scripts and `.balance` files.
//!
//! Such a file may differ between nodes on purpose. A node therefore writes it only if it is missing, or if the local copy has
//! contents that the version is known to replace.

use super::discovery::{find_referenced_files, is_distributable};
use super::store::VersionStore;
use crate::config::files::{FileReplacement, replace_together};
use crate::config::setup::Directories;
use hearth_api::{CONFIG_BYTES_MAX, ConfigFiles, ReferencedFile};
use nix::unistd::{Group, User};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The number of digests of earlier contents that are kept for each file.
const MAX_REPLACED_DIGESTS: usize = 32;

/// The effect that installing a version would have on the referenced files of this node.
#[derive(Default)]
pub(crate) struct FileComparison {
    /// The files that would be written, each with its present contents.
    pub(crate) files_to_write: BTreeMap<String, Option<ReferencedFile>>,
    /// The files that have different contents on this node and would be kept.
    pub(crate) differing_files: Vec<String>,
}

/// Reads a regular file that is small enough to be distributed.
fn read_referenced_file(directory: &Path, path: &str) -> Option<ReferencedFile> {
    let path = directory.join(path);
    let metadata = path
        .symlink_metadata()
        .ok()
        .filter(|metadata| metadata.is_file() && metadata.len() <= CONFIG_BYTES_MAX as u64)?;

    // The directories of another node may be more open, so the copy itself must exclude those whom these directories exclude.
    let (mut mode, mut uid) = (metadata.mode() & 0o777, metadata.uid());
    let parents = path.ancestors().skip(1).take_while(|parent| parent.starts_with(directory));
    for parent in parents.filter_map(|parent| parent.metadata().ok()).filter(|parent| parent.mode() & 0o001 == 0) {
        let admits_group = parent.mode() & 0o010 != 0 && parent.gid() == metadata.gid();
        mode &= if admits_group { 0o770 } else { 0o700 };
        uid = if admits_group || parent.uid() == uid { uid } else { 0 };
    }

    let owner = ((uid, metadata.gid()) != (0, 0)).then(|| {
        let user = User::from_uid(uid.into()).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name);
        let group = Group::from_gid(metadata.gid().into()).ok().flatten();
        (user, group.map_or_else(|| metadata.gid().to_string(), |group| group.name))
    });
    Some(ReferencedFile { hex: hex::encode(std::fs::read(&path).ok()?), mode, owner, ..ReferencedFile::default() })
}

/// Returns the replacement that writes a copy. If this node lacks the user or the group, root takes its place.
pub(crate) fn replacement_for<'a>(name: &'a str, file: &ReferencedFile, bytes: &'a [u8]) -> FileReplacement<'a> {
    let owner = file.owner.as_ref().map(|(user, group)| {
        let uid = User::from_name(user).ok().flatten().map(|user| user.uid.as_raw()).or(user.parse().ok());
        let gid = Group::from_name(group).ok().flatten().map(|group| group.gid.as_raw()).or(group.parse().ok());
        (uid.unwrap_or(0), gid.unwrap_or(0))
    });
    FileReplacement { name, bytes: Some(bytes), mode: file.mode & 0o777, owner }
}

pub(crate) fn content_digest(file: &ReferencedFile) -> String {
    hex::encode(Sha256::digest(&file.hex))
}

/// Returns the bytes of a file, or `None` if a peer has sent something that is not hexadecimal.
pub fn decode_contents(file: &ReferencedFile) -> Option<Vec<u8>> {
    hex::decode(&file.hex).ok()
}

/// Returns `files` with the local copies of the files that they refer to, as far as those fit into a version.
pub(crate) fn attach_local_copies(directories: &Directories, files: ConfigFiles) -> ConfigFiles {
    let store = VersionStore::new(&directories.state);
    let (baseline, installed) = (store.baseline(), store.installed_files().unwrap_or_default().referenced);
    let mut found: Vec<_> = find_referenced_files(&directories.config, &files)
        .into_iter()
        .filter_map(|path| Some((read_referenced_file(&directories.config, &path)?, path)))
        .collect();
    found.sort_by_key(|(file, _)| file.hex.len());

    let mut files = ConfigFiles { referenced: BTreeMap::new(), ..files };
    let mut size = files.total_size();
    for (mut file, path) in found {
        size += file.hex.len() / 2;
        if size > CONFIG_BYTES_MAX {
            break;
        }

        let current = content_digest(&file);
        let earlier = baseline.get(&path).unwrap_or(&current);
        // A file inherits the installed version's list of replaceable digests only if its baseline matches that
        // version. A copy that has always been specific to this node must not overwrite the copies of other nodes.
        let inherited = installed
            .get(&path)
            .filter(|version_copy| content_digest(version_copy) == *earlier)
            .map(|version_copy| version_copy.replaces.clone());
        file.replaces = inherited.unwrap_or_default();
        file.is_edited = *earlier != current;
        file.replaces.extend(file.is_edited.then(|| earlier.clone()));

        file.replaces.drain(..file.replaces.len().saturating_sub(MAX_REPLACED_DIGESTS));
        files.referenced.insert(path, file);
    }
    files
}

/// Returns `files` with the files that they refer to, as those were before any edit that has not been applied.
pub(crate) fn attach_unedited_copies(directories: &Directories, files: ConfigFiles) -> ConfigFiles {
    let (store, mut files) = (VersionStore::new(&directories.state), attach_local_copies(directories, files));
    let installed = store.installed_files().unwrap_or_default().referenced;
    for (path, file) in files.referenced.iter_mut().filter(|(_, file)| file.is_edited) {
        let saved = store.unedited_copy(path).map(|bytes| ReferencedFile {
            hex: hex::encode(bytes),
            is_edited: false,
            ..file.clone()
        });
        let mut candidates = installed.get(path).cloned().into_iter().chain(saved);
        if let Some(unedited) = candidates.find(|copy| file.replaces.last() == Some(&content_digest(copy))) {
            *file = unedited;
        }
    }
    files
}

/// Compares the referenced files of a version with the local ones.
pub(crate) fn compare_with_local(directories: &Directories, files: &ConfigFiles) -> FileComparison {
    let mut comparison = FileComparison::default();
    let installed = VersionStore::new(&directories.state).installed_files().unwrap_or_default().referenced;
    for (path, new) in files.referenced.iter().filter(|(path, _)| is_distributable(path)) {
        let is_rollback = |local: &ReferencedFile| {
            installed
                .get(path)
                .is_some_and(|current| current.hex == local.hex && current.replaces.contains(&content_digest(new)))
        };
        match read_referenced_file(&directories.config, path) {
            Some(local) if local.hex == new.hex => {}
            Some(local) if new.replaces.contains(&content_digest(&local)) || is_rollback(&local) => {
                comparison.files_to_write.insert(path.clone(), Some(local));
            }
            None if directories.config.join(path).symlink_metadata().is_err() => {
                comparison.files_to_write.insert(path.clone(), None);
            }
            _ => comparison.differing_files.push(path.clone()),
        }
    }
    comparison
}

/// Writes the referenced files that this node lacks, before their version is committed. Another node may install that
/// version first, and this node must then be able to probe and start the new resources.
pub(crate) fn write_missing_files(directories: &Directories, files: &ConfigFiles) {
    for (name, _) in
        compare_with_local(directories, files).files_to_write.iter().filter(|(_, present)| present.is_none())
    {
        let file = &files.referenced[name];
        let Some(bytes) = decode_contents(file) else { continue };
        // The installation tries again, and reports the error.
        let _ = replace_together(&directories.config, &[replacement_for(name, file, &bytes)]);
    }
}

/// Records the baseline digests, which are later used to detect local edits of referenced files. If the local copy
/// matches the version `files`, its digest becomes the baseline. Otherwise the first digest that was recorded is kept.
pub(crate) fn update_baseline(directories: &Directories, files: &ConfigFiles) -> std::io::Result<()> {
    let store = VersionStore::new(&directories.state);
    let old = store.baseline();
    // The script of a reverted change stays on all nodes. Its correction must count as an edit, or the others would keep theirs.
    let mut new = old.clone();
    new.retain(|path, _| directories.config.join(path).exists());
    for path in find_referenced_files(&directories.config, files) {
        let Some(local) = read_referenced_file(&directories.config, &path) else { continue };
        let is_installed = files.referenced.get(&path).is_some_and(|file| file.hex == local.hex);
        let earlier = old.get(&path).filter(|_| !is_installed).cloned();
        let digest = earlier.unwrap_or_else(|| content_digest(&local));
        if let Some(bytes) = decode_contents(&local).filter(|_| digest == content_digest(&local)) {
            store.save_unedited_copy(&path, &bytes)?;
        }
        new.insert(path, digest);
    }
    if new == old { Ok(()) } else { store.set_baseline(&new) }
}
