//! The kinds of reload: which texts each one reads, and whether its resources replace the cluster's.

use crate::config::host_names::HostNames;
use hearth_api::{ConfigFiles, FileCheck, KeyStep};
use hearth_controller::ReloadPrecedence;

/// The edit that is applied to the files before they are parsed.
#[derive(Clone, Debug)]
pub(crate) enum ConfigEdit {
    /// Replaces all files except authkeys, only to check them.
    Check(ConfigFiles),
    /// Replaces all files except authkeys, to install a version.
    Version {
        files: ConfigFiles,
        number: u64,
        /// The digest for [`ReloadPrecedence::Over`].
        base: u64,
        /// True to leave locally edited files on disk. The edited files hold the final configuration, and this version
        /// is only an intermediate step towards it.
        keeps_edits: bool,
    },
    /// Applies one step of a key rotation to authkeys.
    Keys(KeyStep),
    /// Keeps the running files, and gives their host names these addresses.
    Addresses(HostNames),
}

/// A request to reload the configuration files.
#[derive(Clone, Debug)]
pub(crate) struct ReloadJob {
    /// The edit to apply, or `None` to read the files as they are.
    pub(crate) edit: Option<ConfigEdit>,
    /// True to load the result; false to check it only.
    pub(crate) commit: bool,
    /// True for `hearth reload --force`.
    pub(crate) force: bool,
}

/// The result of a [`ReloadJob`] that was not refused.
pub(crate) struct ReloadOutcome {
    pub(crate) check: FileCheck,
}

impl ReloadJob {
    /// Returns the job of `hearth reload`.
    pub(crate) fn without_edit(force: bool) -> ReloadJob {
        ReloadJob { edit: None, commit: true, force }
    }

    /// Returns the cause of this reload, for the log.
    pub(crate) fn title(&self) -> String {
        match &self.edit {
            None | Some(ConfigEdit::Check(_)) => "a check".to_owned(),
            Some(ConfigEdit::Version { number, .. }) => format!("configuration version {number}"),
            Some(ConfigEdit::Keys(_)) => "hearth key rotate".to_owned(),
            Some(ConfigEdit::Addresses(_)) => "a host name that has resolved".to_owned(),
        }
    }

    pub(super) fn precedence(&self) -> ReloadPrecedence {
        match &self.edit {
            Some(ConfigEdit::Version { base, .. }) => ReloadPrecedence::Over(*base),
            Some(ConfigEdit::Keys(_) | ConfigEdit::Addresses(_)) => ReloadPrecedence::Never,
            _ if self.force => ReloadPrecedence::Always,
            _ => ReloadPrecedence::UnlessOutdated,
        }
    }
}
