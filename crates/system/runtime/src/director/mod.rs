//! The director: a process that manages the virtual servers of one file. It checks the real servers, and maintains the
//! kernel's IPVS table while this node has the virtual IPs.
//!
//! The daemon starts the director and assigns its role. The director outlives the daemon, and its role outlives the
//! director (R-LEAVE-2). It is a separate process because one file may have more than a thousand real servers, which
//! belong neither in locked memory nor in the process that sends heartbeats.

mod client;
mod events;
mod files;
mod host_prober;
mod kernel;
pub mod listing;
mod maintenance;
mod process;
mod run_files;
mod socket;
mod weights;

use client::DirectorBackend;
pub use client::{director_processes, director_views, query_all};
pub use files::{
    DIRECTOR_AGENTS, DirectorConfig, DirectorFile, configured_directors, director_file_name, group_warnings,
    is_built_in, read_director_config,
};
pub use hearth_director::balance::{CheckKind, RealServer, VirtualServer};
pub use hearth_lvs::real_server;
pub use maintenance::parse_target;
pub(crate) use weights::{count_connections, spawn_weight_forwarder};

use crate::config::fallback::load_start_config;
use crate::config::setup::Directories;
use crate::report::log::Log;
use hearth_api::{BalanceReply, BalanceRequest};
use hearth_config::{Config, Logging};
use hearth_types::NodeName;
use run_files::RunFiles;
use std::io;

/// Registers the backend through which the daemon starts and queries directors. Call this once, before the daemon runs.
///
/// # Errors
/// Fails if the path of the current executable cannot be read.
pub fn install_backend(directories: &Directories, node: &NodeName) -> io::Result<()> {
    hearth_agents::balance::set_backend(Box::new(DirectorBackend::new(directories, node)?));
    Ok(())
}

/// Makes the directors of this node reload their files, without waiting for the result. Must be called inside the tokio
/// runtime.
pub(crate) fn reload_directors(directories: &Directories) {
    let run = directories.run.clone();
    tokio::task::spawn_blocking(move || {
        for (name, reply) in query_all(&run, &BalanceRequest::Reload) {
            match reply {
                Ok(BalanceReply::Refused { reason }) => tracing::error!("{name} was not loaded:\n{reason}"),
                Ok(_) => {}
                Err(error) => tracing::warn!("{name} was not reloaded: {error}"),
            }
        }
    });
}

/// Runs the director for the file `name` until it is terminated or no longer needed. Returns at once if another process
/// is already the director for that file.
///
/// # Errors
/// Fails if the run directory cannot be written or no socket can be created.
pub fn run_director(directories: &Directories, node: Option<&str>, name: &str) -> io::Result<()> {
    hearth_agents::process::reset_to_service_defaults();
    let run_files = RunFiles::new(&directories.run, name);
    let Some(_lock) = run_files.lock()? else { return Ok(()) };

    // If the cluster's configuration is invalid, the director continues without it. The daemon reports the errors.
    let config: Option<Config> = load_start_config(directories, node).ok().map(|loaded| loaded.config);
    let logging = config.as_ref().map_or_else(Logging::default, |config| config.cluster.logging.clone());
    let (_log, warnings) = Log::start(&logging);
    warnings.iter().for_each(|note| tracing::warn!("{note}"));

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(process::run_main_loop(directories.clone(), name, run_files, config))
}
