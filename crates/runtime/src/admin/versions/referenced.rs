//! Distributes the files below the configuration directory that the configuration refers to, such as scripts and `.balance` files.
//!
//! Such a file may differ between nodes on purpose. A node therefore writes it only if it is missing, or if the local copy has
//! contents that the version is known to replace.

use super::store::VersionStore;
use crate::config::files::{FileReplacement, replace_together};
use crate::config::setup::Directories;
use hearth_control::{CONFIG_BYTES_MAX, ConfigFiles, ReferencedFile};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path};

/// The files that are never distributed as referenced files, because they are distributed separately or are specific to
/// one node.
const EXCLUDED_FILES: [&str; 5] = ["ha.cf", "haresources", "resources.crm", "authkeys", "nodeinfo"];
/// The number of directory levels that are searched.
const MAX_DEPTH: usize = 4;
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

/// Returns true if `path` is a relative path that stays inside the directory, and names no hidden or excluded file.
fn is_distributable(path: &str) -> bool {
    let is_plain =
        |part: Component<'_>| matches!(part, Component::Normal(name) if !name.as_encoded_bytes().starts_with(b"."));
    let is_canonical =
        !path.is_empty() && !path.ends_with('/') && !path.contains("/.") && !path.contains(char::is_control);
    is_canonical && Path::new(path).components().all(is_plain) && !EXCLUDED_FILES.contains(&path)
}

/// Adds the regular files below `directory`/`prefix`. Links are not followed, because they lead to files of other packages.
fn list_files(directory: &Path, prefix: &str, depth: usize, found: &mut Vec<String>) {
    for entry in std::fs::read_dir(directory.join(prefix)).into_iter().flatten().flatten() {
        let (Ok(name), Ok(kind)) = (entry.file_name().into_string(), entry.file_type()) else { continue };
        let path = format!("{prefix}{name}");
        if is_distributable(&path) && kind.is_file() {
            found.push(path);
        } else if is_distributable(&path) && kind.is_dir() && depth > 1 {
            list_files(directory, &format!("{path}/"), depth - 1, found);
        }
    }
}

/// Returns the words and arguments of a configuration file, without its comment lines.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.flat_map(|line| line.split(|character: char| character.is_whitespace() || ":=,\"'".contains(character)))
}

/// Returns the relative paths of the files that the configuration refers to, either directly or through a `.balance`
/// file.
pub fn find_referenced_files(directory: &Path, files: &ConfigFiles) -> BTreeSet<String> {
    let mut present = Vec::new();
    list_files(directory, "", MAX_DEPTH, &mut present);
    let files_named_by = |words: BTreeSet<&str>| -> BTreeSet<String> {
        let is_named = |path: &&String| {
            let absolute = directory.join(path).display().to_string();
            let short = ["resource.d/", "conf/"].iter().find_map(|prefix| path.strip_prefix(prefix)).unwrap_or(path);
            [absolute.as_str(), short].iter().any(|name| words.contains(name.strip_suffix(".balance").unwrap_or(name)))
        };
        present.iter().filter(is_named).cloned().collect()
    };

    let mut found = files_named_by(files.texts().into_iter().filter_map(|(_, text)| text).flat_map(words).collect());
    let balancers = found.iter().filter(|path| path.ends_with(".balance"));
    let texts: Vec<String> =
        balancers.filter_map(|path| crate::config::files::read_text(&directory.join(path)).ok()?).collect();
    found.extend(files_named_by(texts.iter().flat_map(|text| words(text)).collect()));
    found
}

/// Reads a regular file that is small enough to be distributed.
fn read_referenced_file(directory: &Path, path: &str) -> Option<ReferencedFile> {
    let path = directory.join(path);
    let metadata = path
        .symlink_metadata()
        .ok()
        .filter(|metadata| metadata.is_file() && metadata.len() <= CONFIG_BYTES_MAX as u64)?;
    let (hex, mode) = (hex::encode(std::fs::read(&path).ok()?), metadata.permissions().mode() & 0o777);
    Some(ReferencedFile { hex, mode, ..ReferencedFile::default() })
}

pub(crate) fn content_digest(file: &ReferencedFile) -> String {
    hex::encode(Sha256::digest(&file.hex))
}

/// Returns the bytes of a file, or `None` if a peer has sent something that is not hexadecimal.
pub(crate) fn decode_contents(file: &ReferencedFile) -> Option<Vec<u8>> {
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
        let _ = replace_together(
            &directories.config,
            &[FileReplacement { name, bytes: Some(&bytes), mode: file.mode & 0o777 }],
        );
    }
}

/// Records the baseline digests, which are later used to detect local edits of referenced files. If the local copy
/// matches the version `files`, its digest becomes the baseline. Otherwise the first digest that was recorded is kept.
pub(crate) fn update_baseline(directories: &Directories, files: &ConfigFiles) -> std::io::Result<()> {
    let store = VersionStore::new(&directories.state);
    let (old, mut new) = (store.baseline(), BTreeMap::new());
    for path in find_referenced_files(&directories.config, files) {
        let Some(local) = read_referenced_file(&directories.config, &path) else { continue };
        let is_installed = files.referenced.get(&path).is_some_and(|file| file.hex == local.hex);
        let earlier = old.get(&path).filter(|_| !is_installed).cloned();
        new.insert(path, earlier.unwrap_or_else(|| content_digest(&local)));
    }
    if new == old { Ok(()) } else { store.set_baseline(&new) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_named_regular_files_are_found() {
        let directory = tempfile::tempdir().unwrap();
        let at = |path: &str| directory.path().join(path);
        let root = directory.path().display();
        for name in ["resource.d", "conf", "checks"] {
            std::fs::create_dir(at(name)).unwrap();
        }
        for path in [
            "resource.d/db",
            "resource.d/old",
            "resource.d/db.bak",
            "checks/up",
            "checks/real",
            "switch.cfg",
            "authkeys",
        ] {
            std::fs::write(at(path), "").unwrap();
        }
        std::fs::write(at("conf/web.balance"), format!("check={root}/checks/real\n")).unwrap();
        std::os::unix::fs::symlink("/bin/true", at("resource.d/mail")).unwrap();

        let ha_cf = Some(format!("stonith apc {root}/switch.cfg\nalert {root}/authkeys\n"));
        let haresources = Some(format!("# a old\na db::x mail balance::web needs::{root}/checks/up\n"));
        let found =
            find_referenced_files(directory.path(), &ConfigFiles { ha_cf, haresources, ..ConfigFiles::default() });
        assert_eq!(
            Vec::from_iter(found),
            ["checks/real", "checks/up", "conf/web.balance", "resource.d/db", "switch.cfg"]
        );
    }

    /// Harm: a version writes outside the configuration directory, or replaces the keys.
    #[test]
    fn a_version_names_no_path_outside_the_directory() {
        for path in
            ["", "/etc/passwd", "../passwd", "a/../authkeys", "./authkeys", "authkeys", "authkeys/", ".x", "a\nb"]
        {
            assert!(!is_distributable(path), "{path:?}");
        }
        assert!(is_distributable("resource.d/db"));
    }
}
