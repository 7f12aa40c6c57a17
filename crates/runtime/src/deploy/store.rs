//! The files of each version, in `versions` of the state directory. Only root can read them.
//!
//! `ID.json` holds one version, `installed` the id of the one that this node has installed last, and `replaced/` the files that
//! this has overwritten.

use crate::files::replace;
use hearth_control::ConfigFiles;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// Twice as many as the history lists, since a version may be stored and then not committed.
const KEPT: usize = 64;

/// The directory.
#[derive(Clone, Debug)]
pub(crate) struct Store(PathBuf);

fn create(directory: &Path) -> io::Result<()> {
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

impl Store {
    pub(crate) fn of(state: &Path) -> Store {
        Store(state.join("versions"))
    }

    fn path(&self, id: u64) -> PathBuf {
        self.0.join(format!("{id:016x}.json"))
    }

    /// Returns the files of a version, or `None` if they are missing or damaged.
    pub(super) fn get(&self, id: u64) -> Option<ConfigFiles> {
        serde_json::from_slice(&std::fs::read(self.path(id)).ok()?).ok()
    }

    /// Stores the files of a version, and removes the oldest versions.
    pub(super) fn put(&self, id: u64, files: &ConfigFiles) -> io::Result<()> {
        create(&self.0)?;
        replace(&self.path(id), &serde_json::to_vec(files)?)?;
        let entries = std::fs::read_dir(&self.0)?.filter_map(Result::ok);
        let versions = entries.filter(|entry| entry.path().extension().is_some_and(|it| it == "json"));
        let mut versions: Vec<_> =
            versions.map(|it| (it.metadata().and_then(|it| it.modified()).ok(), it.path())).collect();
        versions.sort();
        let surplus = versions.iter().rev().skip(KEPT).filter(|(_, path)| *path != self.path(id));
        surplus.into_iter().try_for_each(|(_, path)| std::fs::remove_file(path))
    }

    pub(super) fn installed(&self) -> Option<u64> {
        u64::from_str_radix(std::fs::read_to_string(self.0.join("installed")).ok()?.trim(), 16).ok()
    }

    pub(super) fn set_installed(&self, id: u64) -> io::Result<()> {
        create(&self.0)?;
        replace(&self.0.join("installed"), format!("{id:016x}\n").as_bytes())
    }

    /// Keeps a copy of a configuration file that is about to be overwritten.
    pub(super) fn keep_replaced(&self, name: &str, text: &str) -> io::Result<()> {
        create(&self.0.join("replaced"))?;
        replace(&self.0.join("replaced").join(name), text.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    /// Harm: a later release cannot roll back to what an earlier one has stored.
    #[test]
    fn a_stored_version_opens() {
        let store = Store::of(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/cargo/stored/history")));
        let files = store.get(store.installed().unwrap()).unwrap();
        assert!(files.ha_cf.unwrap().contains("node "));
        assert!(files.haresources.is_some() && files.crm.is_none());
        assert_eq!(files.modes["ha.cf"], 0o644);
    }

    #[test]
    fn versions_are_private_and_bounded() {
        let state = tempfile::tempdir().unwrap();
        let store = Store::of(state.path());
        for id in 0..KEPT as u64 + 5 {
            store.put(id, &ConfigFiles { ha_cf: Some(id.to_string()), ..ConfigFiles::default() }).unwrap();
        }
        assert_eq!(std::fs::read_dir(&store.0).unwrap().count(), KEPT);
        assert!(store.get(4).is_none() && store.get(5).is_some());
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&store.0), mode(&store.path(5))), (0o700, 0o600));
    }
}
