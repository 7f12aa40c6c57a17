//! The daemon's directories, and what a start or a reload builds from the configuration files.

use crate::files::{self, System};
use crate::ops::tools;
use crate::storage::StorageError;
use hearth_agents::script::Scripts;
use hearth_config::{Config, KeyMethod, Level, Sources};
use hearth_wire::{KeyRing, Method};
use std::io;
use std::path::PathBuf;

/// The daemon's directories.
#[derive(Clone, Debug)]
pub struct Folders {
    /// ha.cf, haresources, authkeys: `/etc/ha.d`.
    pub config: PathBuf,
    /// The directory for data that survives a reboot: `/var/lib/hearth`.
    pub state: PathBuf,
    /// The directory for data that survives a daemon restart: `/run/hearth`.
    pub run: PathBuf,
}

/// Why a run did not begin, or ended badly.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The files have errors; all complaints, rendered for people.
    #[error("{0}")]
    Complaints(String),
    /// The files are good in themselves, and something else speaks against them.
    #[error("{0}")]
    Configuration(String),
    /// The state cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The state was written by something else, or is damaged inside.
    #[error("the state in {folder} cannot be used: {error}; it is left as it is")]
    State {
        /// Folder.
        folder: String,
        /// Why.
        error: String,
    },
    /// The machine refuses something that nothing goes without.
    #[error("{what}: {error}")]
    Machine {
        /// A description for the error message.
        what: String,
        /// Why.
        error: io::Error,
    },
}

/// Reads and checks the files of a folder; warnings and notes come with the value, rendered. `node` replaces the host's
/// name, as a file nodeinfo does.
///
/// # Errors
/// [`DaemonError::Complaints`] with every complaint of all three files.
pub fn configuration(folders: &Folders, node: Option<&str>) -> Result<(Config, String), DaemonError> {
    parsed(&sources(folders, node)?, folders)
}

/// Reads the configuration files, after completing an installation that was interrupted.
pub(crate) fn sources(folders: &Folders, node: Option<&str>) -> Result<Sources, DaemonError> {
    let read = files::complete_replacement(&folders.config).and_then(|()| files::read(&folders.config));
    let mut sources = read.map_err(|error| DaemonError::Complaints(format!("error: {error}\n")))?;
    if let Some(node) = node {
        sources.nodeinfo = Some(node.to_owned());
    }
    Ok(sources)
}

/// Parses the files. Returns the configuration, and its warnings and notes as text.
pub(crate) fn parsed(sources: &Sources, folders: &Folders) -> Result<(Config, String), DaemonError> {
    evaluated(sources, hearth_config::parse(sources, &System::new(&folders.config)))
}

/// Returns the configuration with its rendered warnings, or all diagnostics if any is an error.
pub(crate) fn evaluated(sources: &Sources, parsed: hearth_config::Parsed) -> Result<(Config, String), DaemonError> {
    let text = files::render(sources, &parsed.complaints, false);
    if let Some(config) = &parsed.config {
        crate::secrets::collect_config(config);
    }
    match parsed.config {
        Some(config) if parsed.complaints.iter().all(|complaint| complaint.level < Level::Error) => Ok((config, text)),
        _ => Err(DaemonError::Complaints(text)),
    }
}

pub(crate) fn ring(config: &Config) -> Result<KeyRing, String> {
    let method = |method| match method {
        KeyMethod::Crc => Method::Crc,
        KeyMethod::Md5 => Method::Md5,
        KeyMethod::Sha1 => Method::Sha1,
        KeyMethod::Sha256 => Method::Sha256,
        KeyMethod::AesSiv => Method::AesSiv,
    };
    let keys = config.keys.keys.iter().map(|(index, key)| (*index, method(key.method), key.text.clone()));
    let ring = KeyRing::new(&config.cluster.name, config.keys.signing, keys).map_err(|error| error.to_string())?;
    Ok(ring.held_at(config.cluster.wire_version))
}

pub(crate) fn scripts(config: &Config, folders: &Folders) -> Scripts {
    let shipped = std::env::var_os("HEARTH_RESOURCE_DIR").unwrap_or_else(|| "/usr/lib/hearth/resource.d".into());
    let logging = &config.cluster.logging;
    let scripts = Scripts::usual(&folders.config, shipped.as_ref(), config.cluster.local.clone())
        .with_env(&config.cluster.env)
        .with_logging(
            logging.debug,
            logging.logfile.as_deref(),
            logging.debugfile.as_deref(),
            logging.facility.as_deref(),
        );
    let tools = tools::folder(&folders.run).map(|folder| (folder, folders.run.join("control")));
    let before = || config.cluster.nodes.iter().take_while(|node| **node != config.cluster.local);
    let clone_number = before().filter(|node| !config.resources.witnesses.contains(node)).count();
    Scripts { tools, node_id: before().count() + 1, clone_number, ..scripts }
}
