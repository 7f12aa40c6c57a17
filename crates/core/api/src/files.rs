//! The operations by which `hearth apply` and `hearth key rotate` reach the configuration files of any node.
//!
//! These operations carry passwords and keys. The daemon accepts them only from root, handles them outside the
//! controller so that no recording contains them, and encrypts them on their way to another node. They are internal,
//! and may change between releases.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use hearth_types::ConfigVersion;
use serde::{Deserialize, Serialize};

/// The maximum total size of the files of one version, in bytes.
pub const CONFIG_BYTES_MAX: usize = 256 << 10;

/// The configuration files that make up one configuration version.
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
    /// The scripts and other files that the configuration refers to, by their paths relative to the configuration
    /// directory.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub referenced: BTreeMap<String, ReferencedFile>,
    /// The ha.cf of each node. `ha_cf` is that of the node that holds or receives these files. If the list is empty,
    /// all nodes get `ha_cf`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub variants: Vec<HaCfVariant>,
    /// The haresources and resources.crm of each node, if they differ. They define the same resources, but may have other comments
    /// or fence devices.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub resources: Vec<ResourceVariant>,
}

/// The haresources and resources.crm that some nodes have in a configuration version.
#[derive(Clone, Serialize, Deserialize)]
pub struct ResourceVariant {
    nodes: Vec<String>,
    haresources: Option<String>,
    crm: Option<String>,
}

impl fmt::Debug for ResourceVariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResourceVariant").finish_non_exhaustive()
    }
}

/// The ha.cf that some nodes have in a configuration version.
#[derive(Clone, Serialize, Deserialize)]
pub struct HaCfVariant {
    /// The names of the nodes.
    pub nodes: Vec<String>,
    /// The text of ha.cf.
    pub text: String,
    /// For nodes that were offline, the ha.cf that they were assumed to have before. Such a node applies the
    /// difference between `assumed` and `text` to its real file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assumed: Option<String>,
}

impl fmt::Debug for HaCfVariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HaCfVariant").finish_non_exhaustive()
    }
}

/// A script or another file that the configuration refers to.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ReferencedFile {
    /// The contents of the file, encoded in hexadecimal.
    pub hex: String,
    /// The Unix permission bits of the file.
    pub mode: u32,
    /// The names of the user and the group that own the file, unless both are root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<(String, String)>,
    /// The digests of earlier versions of the file. A node overwrites its own copy only if that copy matches one of
    /// these digests.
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
    /// Sets the ha.cf of `node`. Nodes with equal files share one variant.
    pub fn set_variant(&mut self, node: &str, text: String, assumed: Option<String>) {
        self.variants.iter_mut().for_each(|variant| variant.nodes.retain(|name| name != node));
        self.variants.retain(|variant| !variant.nodes.is_empty());
        match self.variants.iter_mut().find(|variant| variant.text == text && variant.assumed == assumed) {
            Some(variant) => variant.nodes.push(node.into()),
            None => self.variants.push(HaCfVariant { nodes: alloc::vec![node.into()], text, assumed }),
        }
    }

    /// Returns the ha.cf of `node`, or `None` if the version does not list the node.
    pub fn variant(&self, node: &str) -> Option<&HaCfVariant> {
        self.variants.iter().find(|variant| variant.nodes.iter().any(|name| name == node))
    }

    /// Returns these files with the texts of `node`.
    pub fn for_node(&self, node: &str) -> ConfigFiles {
        let ha_cf = self.variant(node).map(|variant| &variant.text).or(self.ha_cf.as_ref()).cloned();
        match self.resources.iter().find(|variant| variant.nodes.iter().any(|name| name == node)).cloned() {
            Some(ResourceVariant { haresources, crm, .. }) => ConfigFiles { ha_cf, haresources, crm, ..self.clone() },
            None => ConfigFiles { ha_cf, ..self.clone() },
        }
    }

    /// Gives each of these nodes the haresources and resources.crm of its own files.
    pub fn set_resource_variants(&mut self, own_files: &[(String, ConfigFiles)]) {
        self.resources.clear();
        if own_files.iter().all(|(_, own)| own.has_same_resources(self)) {
            return;
        }
        for (node, ConfigFiles { haresources, crm, .. }) in own_files.iter().cloned() {
            match self.resources.iter_mut().find(|variant| variant.haresources == haresources && variant.crm == crm) {
                Some(variant) => variant.nodes.push(node),
                None => self.resources.push(ResourceVariant { nodes: alloc::vec![node], haresources, crm }),
            }
        }
    }

    /// Returns true if the texts of haresources and resources.crm are equal.
    pub fn has_same_resources(&self, other: &ConfigFiles) -> bool {
        self.haresources == other.haresources && self.crm == other.crm
    }

    /// Returns the name and text of each file.
    pub fn texts(&self) -> [(&'static str, Option<&str>); 3] {
        let [ha_cf, haresources, crm] = [&self.ha_cf, &self.haresources, &self.crm].map(Option::as_deref);
        [("ha.cf", ha_cf), ("haresources", haresources), ("resources.crm", crm)]
    }

    /// Returns the total size of ha.cf, haresources and resources.crm, in bytes.
    pub fn total_size(&self) -> usize {
        self.texts().iter().filter_map(|(_, text)| text.map(str::len)).sum()
    }

    /// Returns true if `self` and `other` refer to the same files with identical contents.
    pub fn has_same_referenced_files(&self, other: &ConfigFiles) -> bool {
        let [ours, theirs] = [self, other].map(|files| files.referenced.iter().map(|(path, file)| (path, &file.hex)));
        ours.eq(theirs)
    }
}

/// Compares only the texts of ha.cf, haresources and resources.crm, and ignores permissions, referenced files and the
/// variants of other nodes.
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
    /// Adds the node's copies of the scripts and other files that the given configuration refers to. Answered by
    /// [`FileResult::Running`].
    Attach(ConfigFiles),
    /// Asks whether the node has installed a version. Answered by [`FileResult::Progress`].
    Progress(u64),
    /// Starts or continues connecting to this TCP port at the virtual IP of this group. Answered by
    /// [`FileResult::Probed`]. Members of `haclient` may send it too.
    ProbeGroup(String, u16),
    /// Lists the key numbers in authkeys. Answered by [`FileResult::Keys`].
    ListKeys,
    /// Carries out one step of the key rotation with this random id.
    RotateKey(u64, KeyStep),
    /// Runs the node's readiness tests. Answered by [`FileResult::Readiness`].
    TestReadiness,
    /// Asks whether a service of this group is listening on this TCP port. Answered by [`FileResult::OwnsPort`].
    OwnsPort(String, u16),
    /// Runs the network check or test of this group that has this name. Answered by [`FileResult::CheckPassed`].
    RunCheck(String, String),
    /// Lists the groups that have `files::`, and that the node may run. Answered by [`FileResult::Groups`].
    SharingGroups,
    /// Repeats the node's comparisons of shared files. Answered by [`FileResult::CheckPassed`], with false if a result has changed.
    RefreshFiles,
    /// Compares or copies the shared files of this group. Answered by [`FileResult::Shared`].
    Shared(String, crate::SharedOperation),
    /// Makes this running resource read its files again. Answered by [`FileResult::Reloaded`]. Members of `haclient` may send it too.
    ReloadService(String),
    /// Counts the connections that the node forwards to this real server. Answered by [`FileResult::Connections`].
    CountConnections(String),
}

/// One step of a key rotation. Each must be complete on all nodes before the next begins (R-WIRE-3).
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyStep {
    /// Adds a new key, which the node accepts in addition to its existing keys.
    Add {
        /// The key's number in authkeys.
        number: u8,
        /// True for `aes-siv`, false for `sha256`.
        encrypts: bool,
        /// The secret of the new key.
        secret: String,
    },
    /// Signs with the key of this number.
    Sign(u8),
    /// Removes all keys except the one with this number.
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
        /// The configuration files of the requested version.
        files: ConfigFiles,
        /// The files that the node is running, if they have been edited separately since it installed that version.
        newer: Option<ConfigFiles>,
    },
    /// The files that the node is running.
    Running(ConfigFiles),
    /// The node's progress in installing a version.
    Progress(Progress),
    /// The responses that the node has received from a virtual IP.
    Probed(ProbeReport),
    /// The results for the groups that could move to the node.
    Readiness(Vec<crate::GroupReadiness>),
    /// Whether the group is listening on the port.
    OwnsPort(bool),
    /// Whether the check has passed.
    CheckPassed(bool),
    /// The ids of groups.
    Groups(Vec<String>),
    /// The result of an operation on shared files.
    Shared(crate::SharedResult),
    /// True if the service was reloaded, and false if it has no such action.
    Reloaded(bool),
    /// The number of active connections, or `None` if the real server still receives new ones.
    Connections(Option<u64>),
    /// The keys of the node.
    Keys {
        /// The key numbers in authkeys.
        numbers: Vec<u8>,
        /// Whether the signing key also encrypts.
        encrypts: bool,
    },
}

/// The responses that a node has received from a TCP port. All times are milliseconds since it began to probe.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ProbeReport {
    /// The time of this report.
    pub elapsed_ms: u64,
    /// The latest periods of responses, oldest first.
    pub periods: Vec<ResponsePeriod>,
}

/// A period in which a TCP port has responded in the same way without interruption.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ResponsePeriod {
    /// The time of the first attempt to connect.
    pub first_ms: u64,
    /// The time of the last attempt.
    pub last_ms: u64,
    /// True if the connections were accepted, false if they were refused.
    pub is_accepted: bool,
    /// True if the probing node had the address itself.
    pub is_local: bool,
}

/// The effects that loading a set of valid configuration files would have on one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FileCheck {
    /// The reasons why loading the files now would harm the cluster.
    pub objections: Vec<String>,
    /// The changes that take effect only when hearthd is restarted.
    pub needs_restart: Vec<String>,
    /// The changes to the cluster's configuration that this node's files have missed. Loading the checked files would
    /// undo them.
    pub undone: Vec<String>,
    /// The new resources that could not start on this node although a running resource would be stopped to make way for
    /// them. `None` on a witness.
    pub missing: Option<Vec<String>>,
    /// The new or changed resources whose driver's test fails here, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unready: BTreeMap<String, String>,
    /// The new agents that are missing here although one with a similar name exists, as the problem and the advice.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub misspelled: BTreeMap<String, String>,
    /// A message for each running group that the new constraints would not allow on any online node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stranded: Vec<String>,
    /// The files on disk, if they were edited without changing their meaning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub equivalent_files: Option<alloc::boxed::Box<ConfigFiles>>,
    /// The way in which an edited script fails here, although the present one works.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub broken_script: Option<String>,
    /// The new checks of `needs::` that fail here, each with the reason.
    pub failing_checks: BTreeMap<String, String>,
    /// Whether the resources in the running files of this node are those that the cluster runs.
    pub is_current: bool,
    /// Whether the files on disk have edits that were never loaded, and that these files would replace.
    pub overwrites_edits: bool,
    /// Whether authkeys on disk differs from the keys in use.
    pub has_key_edits: bool,
    /// The warnings about the configuration files, formatted for display.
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
    /// The name of the node that sent this history.
    pub local: String,
    /// The members that the answering node can reach, including itself.
    pub online: Vec<String>,
    /// The nodes that are not reachable members.
    pub offline: Vec<String>,
    /// Whether the cluster runs the resources of this node's files.
    pub is_current: bool,
    /// True if, in addition, this node has installed the latest version.
    #[serde(default)]
    pub is_in_effect: bool,
    /// True if the cluster uses this node's resource configuration, and every resource that was removed from it has
    /// stopped.
    pub is_settled: bool,
    /// True while the cluster is verifying the latest configuration change, and has not decided whether to keep or
    /// revert it.
    #[serde(default)]
    pub is_verifying: bool,
    /// The log index of the latest change and the reason, if that change was reverted.
    #[serde(default)]
    pub last_revert: Option<(u64, String)>,
}

impl History {
    /// Returns the online nodes, the local one first.
    pub fn online_nodes(&self) -> impl Iterator<Item = &str> {
        let peers = self.online.iter().filter(|node| **node != self.local);
        [&self.local].into_iter().chain(peers).map(String::as_str)
    }

    /// Returns the version with this number.
    ///
    /// # Errors
    /// The history has no such version.
    pub fn version(&self, number: u64) -> Result<&ConfigVersion, crate::ChangeError> {
        let missing = || {
            crate::ChangeError::failed(alloc::format!("there is no version {number}"))
                .help("`hearth history` lists them")
        };
        self.versions.iter().find(|version| version.number == number).ok_or_else(missing)
    }
}
