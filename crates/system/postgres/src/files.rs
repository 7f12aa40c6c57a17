//! Durable writes, and the stamp in the data directory.

use anyhow::Context;
use hearth_types::NodeName;
use hearth_types::replication::DataStamp;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// The name of the stamp in the data directory. A copy or a rewind brings the stamp of its source along with the data.
pub(crate) const STAMP_FILE: &str = "hearth.stamp";

/// The content of [`STAMP_FILE`], which is a stored format.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StampFile {
    /// The primary that has written the stamp.
    pub node: NodeName,
    #[serde(flatten)]
    pub stamp: DataStamp,
}

impl StampFile {
    pub(crate) fn write(&self, data: &Path) -> anyhow::Result<()> {
        write_if_changed(&data.join(STAMP_FILE), &serde_json::to_vec(self)?).map(drop)
    }

    /// Returns the stamp as it applies to `node`. A node has never acted on the revision that it has copied from another.
    pub(crate) fn stamp_of(&self, node: &NodeName) -> DataStamp {
        if self.node == *node { self.stamp } else { DataStamp { lineage: self.stamp.lineage, ..DataStamp::default() } }
    }
}

/// Replaces a file atomically and durably, unless it already has this content. Returns true if it has changed. A new file is
/// private, and an existing one keeps its mode.
pub(crate) fn write_if_changed(path: &Path, content: &[u8]) -> anyhow::Result<bool> {
    if fs::read(path).is_ok_and(|current| current == content) {
        return Ok(false);
    }
    let write = || -> io::Result<()> {
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let temporary = path.with_added_extension("hearth-new");
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
        if let Ok(existing) = fs::metadata(&path) {
            file.set_permissions(existing.permissions())?;
        }
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(temporary, &path)?;
        sync_parent(&path)
    };
    write().map(|()| true).with_context(|| format!("cannot write {}", path.display()))
}

/// Removes a file durably, if it exists.
pub(crate) fn remove(path: &Path) -> anyhow::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result.and_then(|()| sync_parent(path)).with_context(|| format!("cannot remove {}", path.display())),
    }
}

/// Makes the directory entry of `path` durable.
pub(crate) fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: after an upgrade, no node can prove that it was the last primary. A copy claims to have been the primary.
    #[test]
    fn a_stored_stamp_counts_only_on_the_node_that_wrote_it() {
        let stored = include_str!("../tests/stored/hearth.stamp").trim_end();
        let file: StampFile = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&file).unwrap(), stored);
        assert_eq!(
            file.stamp_of(&"db1".into()),
            DataStamp { lineage: u64::MAX - 6, revision: (1 << 32) + 5, is_alone: true }
        );
        assert_eq!(file.stamp_of(&"db2".into()), DataStamp { lineage: u64::MAX - 6, revision: 0, is_alone: false });
    }
}
