//! The process that keeps the virtual servers of one file: it looks at real servers, and while this machine has the
//! addresses, it keeps the kernel's table right.
//!
//! The daemon starts it and tells it what it is; it outlives the daemon, and what it was told outlives it (R-LEAVE-2). One
//! file may have more than a thousand real servers: that belongs neither into locked memory nor beside heartbeats.

mod client;
mod files;
mod kernel;
pub mod listing;
mod maintenance;
mod news;
mod place;
mod process;
mod socket;
mod wire;

use client::Directors;
pub use client::{ask_all, views};
pub use files::{File, Read, directors, file_of, is_kept, of_group, read};
pub use hearth_director::balance::{Question, RealServer, VirtualServer};
pub use hearth_lvs::real_server;

use crate::log::Log;
use crate::setup::{Folders, configuration};
use hearth_config::{Config, Logging};
use hearth_control::{BalanceReply, BalanceRequest};
use hearth_types::NodeName;
use place::Place;
use std::io;

/// Lets the daemon of these folders start directors, and ask them. To be called once, before it runs.
///
/// # Errors
/// This program's own path cannot be read.
pub fn begin(folders: &Folders, node: &NodeName) -> io::Result<()> {
    hearth_agents::balance::keep_by(Box::new(Directors::beside(folders, node)?));
    Ok(())
}

/// Lets the directors of this machine read their files again. Needs the tokio runtime; nobody waits for it.
pub(crate) fn reload(folders: &Folders) {
    let run = folders.run.clone();
    tokio::task::spawn_blocking(move || {
        for (name, answer) in ask_all(&run, &BalanceRequest::Reload) {
            match answer {
                Ok(BalanceReply::Refused { reason }) => tracing::error!("{name} was not loaded:\n{reason}"),
                Ok(_) => {}
                Err(error) => tracing::warn!("{name} was not reloaded: {error}"),
            }
        }
    });
}

/// Keeps the virtual servers of the file `name` until it is ended, or not needed any more. Returns at once if another process
/// does so.
///
/// # Errors
/// The run folder cannot be written, or this machine has no more sockets.
pub fn run(folders: &Folders, node: Option<&str>, name: &str) -> io::Result<()> {
    hearth_agents::process::become_ordinary();
    let place = Place::new(&folders.run, name);
    let Some(_lock) = place.lock()? else { return Ok(()) };
    // With bad files of the cluster it goes on by what it knows: the daemon itself says what is wrong.
    let config: Option<Config> = configuration(folders, node).ok().map(|(config, _)| config);
    let logging = config.as_ref().map_or_else(Logging::default, |config| config.cluster.logging.clone());
    let (_log, notes) = Log::start(&logging);
    notes.iter().for_each(|note| tracing::warn!("{note}"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(process::serve(folders.clone(), name, place, config))
}
