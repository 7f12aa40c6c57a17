//! A version of the configuration files, as `hearth history` lists it.

use crate::NodeName;
use alloc::string::String;
use serde::{Deserialize, Serialize};

/// The metadata of one configuration version. Each node stores the configuration files themselves under `id`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigVersion {
    /// The version number.
    ///
    /// The first version has the number 1.
    pub number: u64,
    /// A random identifier.
    ///
    /// A hash of the files would let a reader of the cluster state guess their passwords.
    pub id: u64,
    /// The kind of version.
    pub kind: VersionKind,
    /// The operator.
    pub by: String,
    /// The node that the files came from.
    pub node: NodeName,
    /// The wall time of the change, in milliseconds since 1970.
    pub wall_ms: u64,
    /// A one-line comment on the change.
    pub comment: String,
}

/// The prefix of the comment of a version that lost a conflict. It is part of the stored format.
const SUPERSEDED_PREFIX: &str = "not in force after a conflict: ";

impl ConfigVersion {
    /// Returns this version as the history stores it after a conflicting change on another node has superseded it.
    pub fn to_superseded(&self) -> ConfigVersion {
        let comment = [SUPERSEDED_PREFIX, &self.comment].concat();
        ConfigVersion { kind: VersionKind::Saved, comment, ..self.clone() }
    }

    /// Returns true if a conflicting change on another node has superseded this version.
    pub fn is_superseded(&self) -> bool {
        self.kind == VersionKind::Saved && self.comment.starts_with(SUPERSEDED_PREFIX)
    }
}

/// The origin of a configuration version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VersionKind {
    /// Installed by a command.
    ///
    /// The commands are `hearth apply` and `hearth rollback`.
    Applied,
    /// An intermediate step of a change.
    Step,
    /// Only saved for a rollback.
    ///
    /// The cluster was running these files already.
    Saved,
}

impl VersionKind {
    /// Returns true if the nodes install a version of this kind.
    pub fn is_installed(self) -> bool {
        self != VersionKind::Saved
    }
}
