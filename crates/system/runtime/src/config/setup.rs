//! The daemon's directories and errors, and the loading of the configuration at a start or a reload.

use crate::admin::versions::comments::read_with_known_comments;
use crate::config::files::{self, LocalEnvironment};
use crate::config::host_names::{self, HostNames, Occasion};
use crate::config::tools;
use crate::persistence::storage::StorageError;
use hearth_agents::named_script::NamedScripts;
use hearth_agents::script::Scripts;
use hearth_config::{Config, KeyMethod, Level, Sources};
use hearth_types::named_script::STAND_IN_CHECK;
use hearth_wire::{AuthMethod, KeyRing};
use std::io;
use std::path::PathBuf;

/// The daemon's directories.
#[derive(Clone, Debug)]
pub struct Directories {
    /// The directory of ha.cf, haresources and authkeys: `/etc/ha.d`.
    pub config: PathBuf,
    /// The directory for data that survives a reboot: `/var/lib/hearth`.
    pub state: PathBuf,
    /// The directory for data that survives a daemon restart: `/run/hearth`.
    pub run: PathBuf,
}

impl Directories {
    /// Returns the parser's view of this node, with the last known addresses of the host names in ha.cf. Blocks.
    pub(crate) fn environment(&self, occasion: Occasion) -> LocalEnvironment {
        LocalEnvironment::new(&self.config)
            .with_known_names(occasion, HostNames::read(&self.state.join(host_names::FILE_NAME)))
    }
}

/// The reason why the daemon failed to start, to reload or to keep running.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The configuration files have errors. Holds all diagnostics, rendered for the operator.
    #[error("{0}")]
    Diagnostics(String),
    /// The configuration files are valid, but cannot be used for another reason.
    #[error("{0}")]
    Configuration(String),
    /// The state directory cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The stored state was written by another program, or its content is damaged.
    #[error("the state in {directory} cannot be used: {error}; it is left as it is")]
    State {
        /// The state directory.
        directory: String,
        /// The description of the problem.
        error: String,
    },
    /// The operating system refused something that the daemon cannot run without.
    #[error("{context}: {error}")]
    System {
        /// A description for the error message.
        context: String,
        /// The error from the operating system.
        error: io::Error,
    },
}

impl DaemonError {
    /// Creates a [`DaemonError::Configuration`] whose message includes all causes of `error`.
    pub(crate) fn configuration(error: anyhow::Error) -> DaemonError {
        DaemonError::Configuration(format!("{error:#}"))
    }
}

/// A configuration with which the daemon can start.
pub struct StartConfig {
    /// The parsed configuration.
    pub config: Config,
    /// The warnings and notes, as text.
    pub notes: String,
    pub(crate) sources: Sources,
    pub(crate) names: HostNames,
}

/// Reads and checks the configuration files. `node` overrides the host name, as the file nodeinfo does.
///
/// # Errors
/// [`DaemonError::Diagnostics`] with the diagnostics of all files.
pub fn load_config(dirs: &Directories, node: Option<&str>) -> Result<StartConfig, DaemonError> {
    parse_sources(read_sources(dirs, node)?, &dirs.environment(Occasion::Reload))
}

/// Reads the configuration files, after completing an installation that was interrupted.
pub(crate) fn read_sources(dirs: &Directories, node: Option<&str>) -> Result<Sources, DaemonError> {
    let read = files::complete_replacement(&dirs.config).and_then(|()| read_with_known_comments(dirs));
    let mut sources = read.map_err(|error| DaemonError::Diagnostics(format!("error: {error}\n")))?;
    if let Some(node) = node {
        sources.nodeinfo = Some(node.to_owned());
    }
    Ok(sources)
}

/// Parses the files.
pub(crate) fn parse_sources(sources: Sources, environment: &LocalEnvironment) -> Result<StartConfig, DaemonError> {
    let (config, notes) = accept_parsed(&sources, hearth_config::parse(&sources, environment))?;
    Ok(StartConfig { config, notes, sources, names: environment.host_names() })
}

/// Returns the configuration with its rendered warnings, or all diagnostics if any is an error.
pub(crate) fn accept_parsed(
    sources: &Sources,
    parsed: hearth_config::ParseResult,
) -> Result<(Config, String), DaemonError> {
    let text = files::render_diagnostics(sources, &parsed.diagnostics, false);
    if let Some(config) = &parsed.config {
        crate::secrets::collect_config(config);
    }
    match parsed.config {
        Some(config) if parsed.diagnostics.iter().all(|diagnostic| diagnostic.level < Level::Error) => {
            Ok((config, text))
        }
        _ => Err(DaemonError::Diagnostics(text)),
    }
}

pub(crate) fn key_ring(config: &Config) -> anyhow::Result<KeyRing> {
    let method = |method| match method {
        KeyMethod::Crc => AuthMethod::Crc,
        KeyMethod::Md5 => AuthMethod::Md5,
        KeyMethod::Sha1 => AuthMethod::Sha1,
        KeyMethod::Sha256 => AuthMethod::Sha256,
        KeyMethod::AesSiv => AuthMethod::AesSiv,
    };

    let keys = config.keys.keys.iter().map(|(index, key)| (*index, method(key.method), key.text.clone()));
    let ring = KeyRing::new(&config.cluster.name, config.keys.signing, keys)?;
    Ok(ring)
}

/// Returns the search directories and the environment for resource scripts.
pub(crate) fn script_settings(config: &Config, dirs: &Directories) -> Scripts {
    let shipped = std::env::var_os("HEARTH_RESOURCE_DIR").unwrap_or_else(|| "/usr/lib/hearth/resource.d".into());
    let logging = &config.cluster.logging;
    let scripts = Scripts::with_default_dirs(&dirs.config, shipped.as_ref(), config.cluster.local.clone())
        .with_env(&config.cluster.env)
        .with_logging(
            logging.debug,
            logging.logfile.as_deref(),
            logging.debugfile.as_deref(),
            logging.facility.as_deref(),
        );

    let tools = tools::prepare_tool_directory(&dirs.run).map(|directory| (directory, dirs.run.join("control")));
    let preceding_nodes = || config.cluster.nodes.iter().take_while(|node| **node != config.cluster.local);
    let clone_number = preceding_nodes().filter(|node| !config.resources.witnesses.contains(node)).count();
    let configured_timeouts = config.configured_timeouts.clone().into();
    let (node_id, named) = (preceding_nodes().count() + 1, named_scripts(config));
    Scripts { configured_timeouts, tools, node_id, clone_number, named, ..scripts }
}

/// Returns the `script` lines that apply to this node.
pub(crate) fn named_scripts(config: &Config) -> std::sync::Arc<NamedScripts> {
    let (local, graph) = (&config.cluster.local, &config.model.graph);
    let lines = config.scripts.iter().filter(|line| line.node.as_ref().is_none_or(|node| node == local));
    let has_stand_in = graph.checks().values().flatten().any(|check| check.attribute == STAND_IN_CHECK);
    NamedScripts::new(lines.cloned().collect(), has_stand_in)
}
