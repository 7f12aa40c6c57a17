//! A version of the configuration files, as `hearth history` lists it.

use crate::NodeName;
use alloc::string::String;
use serde::{Deserialize, Serialize};

/// The description of one version. Each node stores the files under `id`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigVersion {
    /// Its number, counted from 1.
    pub number: u64,
    /// A random identifier. A hash of the files would let a reader of the cluster state guess their passwords.
    pub id: u64,
    /// How it came about.
    pub kind: VersionKind,
    /// The user who applied it.
    pub by: String,
    /// The node whose files it holds.
    pub node: NodeName,
    /// When it was applied, in milliseconds since 1970.
    pub wall_ms: u64,
    /// A one-line summary of the change.
    pub comment: String,
}

/// The beginning of the comment of a version that was set aside. It is a stored format.
const SET_ASIDE: &str = "not in force after a conflict: ";

impl ConfigVersion {
    /// Returns this version as the history keeps it after it has lost against a change on another node.
    pub fn set_aside(&self) -> ConfigVersion {
        let comment = [SET_ASIDE, &self.comment].concat();
        ConfigVersion { kind: VersionKind::Saved, comment, ..self.clone() }
    }

    /// Returns true if this version has lost against a change on another node.
    pub fn is_set_aside(&self) -> bool {
        self.kind == VersionKind::Saved && self.comment.starts_with(SET_ASIDE)
    }
}

/// How a version came about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VersionKind {
    /// `hearth apply` or `hearth rollback` installed it.
    Applied,
    /// It is an intermediate step of a change.
    Step,
    /// The cluster was running these files already. They were saved so that `hearth rollback` can return to them.
    Saved,
}

impl VersionKind {
    /// Returns true if the nodes install a version of this kind.
    pub fn is_installed(self) -> bool {
        self != VersionKind::Saved
    }
}
