//! A change of the configuration files of all nodes, which the daemon reviews and installs. These types are internal.

use crate::{ConfigFiles, FileCheck, History};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The request of `hearth apply`, `rollback` or `configure`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChangeRequest {
    /// The origin of the new files.
    pub source: ChangeSource,
    /// The description for the history.
    pub comment: Option<String>,
    /// The operator's choices.
    pub options: ChangeFlags,
    /// The [`ChangeReview::fingerprint`] that the operator has confirmed. Without it, the change is only reviewed.
    pub confirmed: Option<String>,
}

/// The origin of the files of a change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeSource {
    /// The files that the operator has edited on this node.
    Files(ConfigFiles),
    /// The version with this number, or the one before the latest change that has not been undone.
    Version(Option<u64>),
    /// The running files with another resources.crm. Each node keeps its fence devices, and no edited script is copied.
    Resources {
        /// The digest of the text on which the edit is based.
        before: u64,
        /// The new text, without fence devices.
        text: String,
    },
}

/// The options that all changes share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ChangeFlags {
    /// True to skip the guards against likely mistakes, and the revert.
    pub force: bool,
    /// True to keep the change even if a running group fails with it.
    pub no_revert: bool,
}

/// A change that every online node would accept.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChangeReview {
    /// The history and the nodes at the time of the review.
    pub history: History,
    /// The new files.
    pub files: ConfigFiles,
    /// The files that a revert would restore.
    pub previous: ConfigFiles,
    /// The files that each online node is running, the local ones first.
    pub running: Vec<(String, ConfigFiles)>,
    /// The effects on each online node, in the same order.
    pub checks: Vec<(String, FileCheck)>,
    /// The referenced files that will be written, each with its nodes.
    pub copies: Vec<(String, Vec<String>)>,
    /// False if the cluster is running these files already.
    pub has_changes: bool,
    /// The version that a rollback restores.
    pub restores: Option<u64>,
    /// The description of the intermediate version, if there is one.
    pub first_step: Option<String>,
    /// The refusal for edits that would be overwritten. It does not end the review, so that a dry run can show those edits.
    pub conflict: Option<ChangeError>,
    /// True if a revert is wanted, but is not possible for this change.
    pub is_irreversible: bool,
    /// A digest of the old and the new files.
    pub fingerprint: String,
    /// The number of the new version, once it is installed.
    pub installed: Option<u64>,
}

impl ChangeReview {
    /// Removes the contents of all files, for a user who may not read their passwords.
    pub fn withhold_files(&mut self) {
        (self.files, self.previous, self.running) = Default::default();
        self.checks.iter_mut().for_each(|(_, check)| (check.equivalent_files, check.copies) = Default::default());
    }

    /// Returns false after [`ChangeReview::withhold_files`].
    pub fn has_files(&self) -> bool {
        !self.running.is_empty()
    }
}

/// The reason why a change was refused, or has failed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChangeError {
    /// The category, which determines the exit code.
    pub kind: ChangeErrorKind,
    /// The message.
    pub text: String,
    /// The remedies, one for each line.
    pub help: Vec<String>,
}

/// The category of a [`ChangeError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeErrorKind {
    /// The files have errors, or would do harm.
    Refused,
    /// The cluster cannot decide anything now.
    NoQuorum,
    /// Another change came first.
    Overtaken,
    /// Any other failure.
    Failed,
}

impl ChangeError {
    /// Creates an error of any kind, without a remedy.
    pub fn new(kind: ChangeErrorKind, text: impl Into<String>) -> ChangeError {
        ChangeError { kind, text: text.into(), help: Vec::new() }
    }

    /// Creates an error of the kind [`ChangeErrorKind::Refused`].
    pub fn refused(text: impl Into<String>) -> ChangeError {
        ChangeError::new(ChangeErrorKind::Refused, text)
    }

    /// Creates an error of the kind [`ChangeErrorKind::Failed`].
    pub fn failed(text: impl Into<String>) -> ChangeError {
        ChangeError::new(ChangeErrorKind::Failed, text)
    }

    /// Adds a remedy.
    #[must_use]
    pub fn help(mut self, line: impl Into<String>) -> ChangeError {
        self.help.push(line.into());
        self
    }
}
