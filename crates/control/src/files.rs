//! The operations by which `hearth apply` and `hearth key rotate` reach the configuration files of any node.
//!
//! They hold passwords and keys. The daemon accepts them only from root, handles them outside the controller so that no recording
//! contains them, and encrypts them on their way to another node. They are internal, and may change between releases.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use hearth_types::ConfigVersion;
use serde::{Deserialize, Serialize};

/// The maximum total size of the files of one version, in bytes.
pub const CONFIG_BYTES_MAX: usize = 256 << 10;

/// The files that a version consists of.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct ConfigFiles {
    /// The text of ha.cf; `None` if the file does not exist.
    pub ha_cf: Option<String>,
    /// The text of haresources.
    pub haresources: Option<String>,
    /// The text of resources.crm.
    pub crm: Option<String>,
    /// The permission bits by file name, so that a file with a password stays private on every node.
    pub modes: BTreeMap<String, u32>,
    /// The other files that these refer to, by their paths relative to the configuration directory.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub referenced: BTreeMap<String, ReferencedFile>,
}

/// A script or another file that the configuration refers to.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ReferencedFile {
    /// The contents, in hexadecimal.
    pub hex: String,
    /// The permission bits.
    pub mode: u32,
    /// The digests of the file's earlier contents. A node whose copy has any other contents keeps its copy.
    pub replaces: Vec<String>,
    /// True if the file was edited on the node that applied the version.
    pub is_edited: bool,
}

impl fmt::Debug for ReferencedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReferencedFile").finish_non_exhaustive()
    }
}

impl ConfigFiles {
    /// Returns the name and text of each file.
    pub fn texts(&self) -> [(&'static str, Option<&str>); 3] {
        let [ha_cf, haresources, crm] = [&self.ha_cf, &self.haresources, &self.crm].map(Option::as_deref);
        [("ha.cf", ha_cf), ("haresources", haresources), ("resources.crm", crm)]
    }

    /// Returns the total size of the texts, in bytes.
    pub fn size(&self) -> usize {
        self.texts().iter().filter_map(|(_, text)| text.map(str::len)).sum()
    }

    /// Returns true if both have the same referenced files with the same bytes.
    pub fn has_same_referenced_files(&self, other: &ConfigFiles) -> bool {
        let [ours, theirs] = [self, other].map(|files| files.referenced.iter().map(|(path, file)| (path, &file.hex)));
        ours.eq(theirs)
    }
}

/// Compares the texts only.
impl PartialEq for ConfigFiles {
    fn eq(&self, other: &ConfigFiles) -> bool {
        self.texts() == other.texts()
    }
}

impl fmt::Debug for ConfigFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfigFiles").finish_non_exhaustive()
    }
}

/// An operation on the files of one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileOperation {
    /// Checks whether the node would load these files. Changes nothing. Answered by [`FileResult::Checked`].
    Check(ConfigFiles),
    /// Stores files under the id of a version that is about to be committed.
    Store(u64, ConfigFiles),
    /// Reads the files of a version. Answered by [`FileResult::Fetched`].
    Fetch(u64),
    /// Reads the files that the node is running, or has installed for its next start. Answered by [`FileResult::Running`].
    Running,
    /// Adds the node's copies of the files that these refer to. Answered by [`FileResult::Running`].
    Attach(ConfigFiles),
    /// Asks whether the node has installed a version. Answered by [`FileResult::Progress`].
    Progress(u64),
    /// Lists the numbers in authkeys. Answered by [`FileResult::Keys`].
    ListKeys,
    /// Carries out one step of the key rotation with this random id.
    RotateKey(u64, KeyStep),
}

/// One step of a key rotation. Each must be complete on all nodes before the next begins (R-WIRE-3).
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyStep {
    /// Accepts a new key as well.
    Add {
        /// The key's number in authkeys.
        number: u8,
        /// True for `aes-siv`, false for `sha256`.
        encrypts: bool,
        /// The key.
        secret: String,
    },
    /// Signs with the key of this number.
    Sign(u8),
    /// Removes all other keys.
    RemoveOthers(u8),
}

impl fmt::Debug for KeyStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyStep").finish_non_exhaustive()
    }
}

/// The result of a [`FileOperation`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileResult {
    /// The operation succeeded.
    Done,
    /// The operation failed for this reason.
    Failed(String),
    /// The files have no errors.
    Checked(FileCheck),
    /// The files of a version.
    Fetched {
        /// The files.
        files: ConfigFiles,
        /// The files that the node is running, if they have been edited separately since it installed that version.
        newer: Option<ConfigFiles>,
    },
    /// The files that the node is running.
    Running(ConfigFiles),
    /// The node's progress in installing a version.
    Progress(Progress),
    /// The keys of the node.
    Keys {
        /// The key numbers in authkeys.
        numbers: Vec<u8>,
        /// Whether the signing key also encrypts.
        encrypts: bool,
    },
}

/// The effects on one node of files that have no errors.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FileCheck {
    /// The reasons why loading the files now would harm the cluster.
    pub objections: Vec<String>,
    /// The changes that take effect only when hearthd is restarted.
    pub needs_restart: Vec<String>,
    /// Newer changes in the cluster that this node's files have missed, and that these files would undo.
    pub undone: Vec<String>,
    /// New resources that could not start here, and for which a running resource would be stopped. `None` on a witness.
    pub missing: Option<Vec<String>>,
    /// The new checks of `needs::` that fail here, each with the reason.
    pub failing_checks: BTreeMap<String, String>,
    /// Whether the resources in the running files of this node are those that the cluster runs.
    pub is_current: bool,
    /// Whether the files on disk have edits that were never loaded, and that these files would replace.
    pub overwrites_edits: bool,
    /// Whether authkeys on disk differs from the keys in use.
    pub has_key_edits: bool,
    /// The warnings about the files, rendered.
    pub warnings: Vec<String>,
    /// The referenced files that would be written, each with its present contents.
    #[serde(default)]
    pub copies: BTreeMap<String, Option<ReferencedFile>>,
    /// The referenced files that have other contents here, and would be kept.
    #[serde(default)]
    pub differing: Vec<String>,
}

/// A node's progress in installing a version.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Progress {
    /// The node has not tried yet.
    Pending,
    /// The last attempt failed for this reason. The node keeps trying.
    Failed(String),
    /// The files are installed.
    Installed,
}

/// The history of the configuration, and the nodes that a change would reach now.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct History {
    /// The versions, oldest first.
    pub versions: Vec<ConfigVersion>,
    /// The answering node.
    pub local: String,
    /// The members that the answering node can reach, including itself.
    pub online: Vec<String>,
    /// The other nodes.
    pub offline: Vec<String>,
    /// Whether the cluster runs the resources of this node's files.
    pub is_current: bool,
    /// Whether, in addition, every removed resource has stopped.
    pub is_settled: bool,
    /// Whether the protocol version in use verifies and reverts changes.
    #[serde(default)]
    pub can_revert: bool,
    /// Whether the cluster has yet to keep or revert the latest change.
    #[serde(default)]
    pub is_verifying: bool,
    /// The log index of the latest change and the reason, if that change was reverted.
    #[serde(default)]
    pub last_revert: Option<(u64, String)>,
}
