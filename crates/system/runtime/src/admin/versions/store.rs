//! The files of each version, in `versions` of the state directory. Only root can read them.
//!
//! `ID.json` holds one version, `installed` the id of the version that this node installed last, `replaced/` the files
//! that installations have overwritten, `unedited/` the referenced files before any local edit, and `baseline` their digests.

use crate::config::files::replace_atomically;
use hearth_api::ConfigFiles;
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// The number of stored versions. This is twice as many as the history lists, because a version may be stored and then
/// not committed.
const MAX_VERSIONS: usize = 64;

/// The directory in which the versions are stored.
#[derive(Clone, Debug)]
pub(crate) struct VersionStore(PathBuf);

impl VersionStore {
    pub(crate) fn new(state: &Path) -> VersionStore {
        VersionStore(state.join("versions"))
    }

    fn path(&self, id: u64) -> PathBuf {
        self.0.join(format!("{id:016x}.json"))
    }

    /// Returns the files of a version, or `None` if they are missing or damaged.
    pub(crate) fn read_version(&self, id: u64) -> Option<ConfigFiles> {
        serde_json::from_slice(&std::fs::read(self.path(id)).ok()?).ok()
    }

    /// Stores the files of a version, and removes the oldest versions.
    pub(crate) fn write_version(&self, id: u64, files: &ConfigFiles) -> io::Result<()> {
        write_file(&self.path(id), &serde_json::to_vec(files)?)?;

        let entries = std::fs::read_dir(&self.0)?.filter_map(Result::ok);
        let versions = entries.filter(|entry| entry.path().extension().is_some_and(|extension| extension == "json"));
        let modified_at = |entry: &std::fs::DirEntry| entry.metadata().and_then(|metadata| metadata.modified()).ok();
        let mut versions: Vec<_> = versions.map(|entry| (modified_at(&entry), entry.path())).collect();
        versions.sort();
        let surplus = versions.iter().rev().skip(MAX_VERSIONS).filter(|(_, path)| *path != self.path(id));
        // Another change may have removed it already, and the next one tries again.
        surplus.for_each(|(_, path)| _ = std::fs::remove_file(path));
        Ok(())
    }

    pub(crate) fn installed_id(&self) -> Option<u64> {
        u64::from_str_radix(std::fs::read_to_string(self.0.join("installed")).ok()?.trim(), 16).ok()
    }

    pub(crate) fn installed_files(&self) -> Option<ConfigFiles> {
        self.read_version(self.installed_id()?)
    }

    /// Returns the baseline digests of the referenced files, by relative path. Returns an empty map if the baseline
    /// file is damaged.
    pub(crate) fn baseline(&self) -> BTreeMap<String, String> {
        let bytes = std::fs::read(self.0.join("baseline")).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    pub(crate) fn set_baseline(&self, digests: &BTreeMap<String, String>) -> io::Result<()> {
        write_file(&self.0.join("baseline"), &serde_json::to_vec(digests)?)
    }

    pub(crate) fn set_installed(&self, id: u64) -> io::Result<()> {
        write_file(&self.0.join("installed"), format!("{id:016x}\n").as_bytes())
    }

    /// Keeps a copy of a configuration file that is about to be overwritten.
    pub(crate) fn back_up_replaced(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        write_file(&self.0.join("replaced").join(name), bytes)
    }

    /// Returns a referenced file as it was before any local edit.
    pub(crate) fn unedited_copy(&self, name: &str) -> Option<Vec<u8>> {
        std::fs::read(self.0.join("unedited").join(name)).ok()
    }

    pub(crate) fn save_unedited_copy(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        if self.unedited_copy(name).as_deref() == Some(bytes) {
            Ok(())
        } else {
            write_file(&self.0.join("unedited").join(name), bytes)
        }
    }
}

/// Replaces a file, and creates its private directory. Concurrent changes store the same version, and would otherwise rename each
/// other's half-written copy.
fn write_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    static WRITE_LOCK: Mutex<()> = Mutex::new(());
    let _writing = WRITE_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    path.parent().map_or(Ok(()), |parent| std::fs::DirBuilder::new().recursive(true).mode(0o700).create(parent))?;
    replace_atomically(path, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    /// Harm: a later release cannot roll back to what an earlier one has stored.
    #[test]
    fn a_version_stored_by_an_earlier_release_is_readable() {
        let store = VersionStore::new(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stored/history")));
        let files = store.read_version(store.installed_id().unwrap()).unwrap();
        assert!(files.ha_cf.unwrap().contains("node "));
        assert!(files.haresources.is_some() && files.crm.is_none());
        assert_eq!(files.modes["ha.cf"], 0o644);
    }

    #[test]
    fn a_stored_version_with_a_script_is_readable() {
        let store = VersionStore::new(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stored/history-2")));
        let script = &store.installed_files().unwrap().referenced["resource.d/web"];
        assert_eq!(super::super::referenced::decode_contents(script).unwrap(), b"#!/bin/sh\nexit 0\n");
        assert_eq!((script.mode, script.replaces.len(), script.is_edited), (0o755, 1, true));
        assert_eq!(store.baseline()["resource.d/web"], super::super::referenced::content_digest(script));
    }

    #[test]
    fn a_stored_version_with_variants_is_readable() {
        let store = VersionStore::new(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stored/history-3")));
        let files = store.installed_files().unwrap();
        assert_eq!(files.for_node("b").ha_cf.unwrap(), "node a b c\nserial /dev/ttyUSB0\n");
        assert_eq!(files.variant("c").unwrap().assumed.as_deref(), Some("node a b c\nserial /dev/ttyS1\n"));
    }

    #[test]
    fn a_stored_version_with_owners_and_resource_variants_is_readable() {
        let store = VersionStore::new(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stored/history-4")));
        let files = store.installed_files().unwrap();
        assert_eq!(files.for_node("b").crm.unwrap(), "# b\n");
        assert_eq!(files.referenced["resource.d/web"].owner, Some(("root".into(), "adm".into())));
    }

    /// Harm: one of two simultaneous commands fails, or leaves a truncated fallback.
    #[test]
    fn concurrent_changes_can_store_the_same_version() {
        let state = tempfile::tempdir().unwrap();
        let (store, files) = (VersionStore::new(state.path()), ConfigFiles::default());
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..10).for_each(|_| store.write_version(1, &files).unwrap()));
            }
        });
        assert_eq!(store.read_version(1), Some(files));
    }

    #[test]
    fn versions_are_private_and_bounded() {
        let state = tempfile::tempdir().unwrap();
        let store = VersionStore::new(state.path());
        for id in 0..MAX_VERSIONS as u64 + 5 {
            store.write_version(id, &ConfigFiles { ha_cf: Some(id.to_string()), ..ConfigFiles::default() }).unwrap();
        }
        assert_eq!(std::fs::read_dir(&store.0).unwrap().count(), MAX_VERSIONS);
        assert!(store.read_version(4).is_none() && store.read_version(5).is_some());
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&store.0), mode(&store.path(5))), (0o700, 0o600));
    }
}
